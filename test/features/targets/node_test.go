package targets

import (
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/millrace/millrace/test/kit/poll"
	"github.com/millrace/millrace/test/kit/process"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func await(t *testing.T, what string, done func() bool) {
	t.Helper()
	process.Eventually(t, poll.Condition(what, done))
}

func contains(t *testing.T, got any, want string) {
	t.Helper()
	if !strings.Contains(fmt.Sprint(got), want) {
		t.Errorf("got %v, want %s", got, want)
	}
}

// notices runs a statement and returns its notices.
func notices(t *testing.T, n *process.Node, format string, args ...any) (texts []string) {
	t.Helper()
	config, err := pgconn.ParseConfig(n.URL())
	must(t, err)
	config.OnNotice = func(_ *pgconn.PgConn, notice *pgconn.Notice) { texts = append(texts, notice.Message) }
	conn, err := pgconn.ConnectConfig(t.Context(), config)
	must(t, err)
	defer conn.Close(t.Context())
	must(t, conn.Exec(t.Context(), fmt.Sprintf(format, args...)).Close())
	return texts
}

// verify returns the numbers of rows, and of missing, extra and different rows.
func verify(n *process.Node, object string) []string { return n.SQL("VERIFY %s", object)[0][:4] }

// replacedRows creates the append-only view seen, in which the last of ten rows of each key has (a, b) = (9, 0). The stream is partitioned by a column.
func replacedRows(n *process.Node, partitionKey string) {
	n.SQL("CREATE STREAM moves (k INT, a INT, b INT) WITH (key = '%s'); CREATE MATERIALIZED VIEW seen AS SELECT k, a, b FROM moves", partitionKey)
	for a := range 10 {
		n.SQL("INSERT INTO moves SELECT x, %d, %d FROM generate_series(1, 2000) x", a, 9-a)
		n.SQL("SELECT count(*) FROM seen") // the next rows get a later tick
	}
}
