package webhook_test

import (
	"bytes"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/sinkcheck"
)

// TestDeadLetters checks that refused rows are visible, also after a restart, and that a row which is too large to be stored does not stop the sink.
func TestDeadLetters(t *testing.T) {
	t.Parallel()
	r, address := startReceiver(t)
	r.answer(func(m message) int {
		if !bytes.Contains(m.Row, []byte(`"v":null`)) {
			return http.StatusUnprocessableEntity
		}
		return 0
	})
	n := process.Start(t)
	n.SQL("CREATE TABLE t (k0 bigint PRIMARY KEY, v text); CREATE MATERIALIZED VIEW wide AS SELECT k0, repeat(v, 9000000) AS v FROM t")
	n.SQL("CREATE SINK s FROM wide WITH (connector = 'webhook', url = 'http://%s/t', commit = '50ms')", address)
	n.SQL("INSERT INTO t VALUES (1, NULL), (2, ''), (3, 'x')")
	sinkcheck.CatchUp(t, n)
	for range 2 {
		process.Eventually(t, func() error {
			sink, problems := n.Show("SHOW SINKS")[0], fmt.Sprint(n.SQL("SHOW PROBLEMS"))
			if !strings.Contains(sink["last_error"], "422") || !strings.Contains(problems, "dead_letters s warning") {
				return fmt.Errorf("the sink is %v, and the problems are %s", sink, problems)
			}
			return nil
		})
		got := fmt.Sprint(n.SQL(`SELECT coalesce("row"->>'k0', left("row"->>'truncated', 8)) FROM dead_letters('s') ORDER BY 1`))
		if want := `[[2] [{"k0":3,]]`; got != want || len(r.rows("/t")) != 1 {
			t.Fatalf("the dead letters are %s, want %s; %d rows arrived", got, want, len(r.rows("/t")))
		}
		n.Restart()
	}

	n.SQL("CREATE STREAM events (a bigint); CREATE SINK log FROM events WITH (connector = 'webhook', url = 'http://%s/log')", address)
	for statement, want := range map[string]string{
		"VERIFY SINK s":         "the webhook connector cannot read its target by key",
		"ALTER SINK s RESYNC":   "the webhook connector cannot read its target by key",
		"VERIFY SINK log":       "it reads a stream",
		"VERIFY SINK t":         "not a sink",
		"VERIFY SINK none":      "does not exist",
		"ALTER STREAM t RESYNC": "is not supported",
		"VERIFY s":              "syntax error",
	} {
		if _, err := n.Try(statement); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want an error with %q", statement, err, want)
		}
	}
	n.SQL("ALTER SINK IF EXISTS none RESYNC")
}
