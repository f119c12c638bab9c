package retention

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/millrace/millrace/test/kit/process"
)

// text writes rows as "a|b, c|d".
func text(rows [][]string) string {
	var lines []string
	for _, row := range rows {
		lines = append(lines, strings.Join(row, "|"))
	}
	return strings.Join(lines, ", ")
}

// await waits until a query returns the given rows.
func await(t *testing.T, n *process.Node, query, want string) {
	t.Helper()
	process.Eventually(t, func() error {
		rows, err := n.Try(query)
		if got := text(rows); err == nil && got != want {
			err = fmt.Errorf("%s: got %q, want %q", query, got, want)
		}
		return err
	})
}

// figure returns a number from a view's row of SHOW VIEWS.
func figure(t *testing.T, n *process.Node, view, column string) int {
	t.Helper()
	rows := n.Show("SHOW VIEWS")
	at := slices.IndexFunc(rows, func(row map[string]string) bool { return row["name"] == view })
	if at < 0 {
		t.Fatalf("SHOW VIEWS lacks %s", view)
	}
	value, err := strconv.Atoi(rows[at][column])
	if err != nil {
		t.Fatal(err)
	}
	return value
}

// notices runs a statement and returns its notices.
func notices(t *testing.T, n *process.Node, statement string) (out []string) {
	t.Helper()
	config, err := pgconn.ParseConfig(n.URL())
	if err != nil {
		t.Fatal(err)
	}
	config.OnNotice = func(_ *pgconn.PgConn, notice *pgconn.Notice) { out = append(out, notice.Message) }
	ctx, cancel := context.WithTimeout(context.Background(), process.Timeout)
	defer cancel()
	conn, err := pgconn.ConnectConfig(ctx, config)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(ctx)
	if _, err := conn.Exec(ctx, statement).ReadAll(); err != nil {
		t.Fatalf("%s: %v", statement, err)
	}
	return out
}

const firstByTime = "SELECT id, v FROM (SELECT *, row_number() OVER (PARTITION BY id ORDER BY _time) AS n FROM s) f WHERE n = 1"

func TestNoticesAndDefinition(t *testing.T) {
	t.Parallel()
	n := process.Start(t)
	n.SQL("CREATE STREAM s (id BIGINT, v BIGINT, at TIMESTAMPTZ, WATERMARK FOR at AS at); CREATE TABLE d (id BIGINT PRIMARY KEY, name TEXT)")
	for i, c := range []struct{ rest, want string }{
		{"AS SELECT id, count(*) FROM s GROUP BY id", "state_ttl"},
		{"AS " + firstByTime, "state_ttl"},
		{"AS SELECT lag(v) OVER (PARTITION BY id ORDER BY at) FROM s", "emit = 'final'"},
		{"AS SELECT v, name FROM s JOIN d USING (id)", "FOR SYSTEM_TIME"},
		{"WITH (state_ttl = '1 hour') AS SELECT id, count(*) FROM s GROUP BY id", ""},
		{"WITH (emit = 'final') AS SELECT lag(v) OVER (PARTITION BY id ORDER BY at) FROM s", ""},
		{"AS SELECT a.v FROM s a ASOF JOIN s b ON a.id = b.id AND a.at > b.at", "for ASOF JOIN"},
		{"AS SELECT a.v FROM s a ASOF JOIN s b ON a.id = b.id AND a.at > b.at AND b.at > now() - INTERVAL '2 hours' WHERE a.at > now() - INTERVAL '1 hour'", ""},
		{"AS SELECT * FROM s MATCH_RECOGNIZE (PARTITION BY id ORDER BY at PATTERN (a+ b) DEFINE b AS v = 0)", "WITHIN"},
		{"WITH (emit = 'final') AS SELECT window_start, lag(count(*)) OVER (ORDER BY window_start) FROM TUMBLE(s, at, INTERVAL '1 minute') GROUP BY window_start, window_end", ""},
		{"WITH (emit = 'final') AS SELECT window_start, rank() OVER (ORDER BY count(*)) FROM TUMBLE(s, at, INTERVAL '1 minute') GROUP BY window_start, window_end", "no option applies"},
		{"AS SELECT id, count(*) FROM SESSION((TABLE s UNION ALL TABLE s), at, INTERVAL '1 minute') GROUP BY id, window_start, window_end", "retention"},
		{"AS SELECT name, count(*) FROM d GROUP BY name", ""},
		{"AS SELECT id FROM s WHERE v > 0", ""},
	} {
		got := notices(t, n, fmt.Sprintf("CREATE MATERIALIZED VIEW v%d %s", i, c.rest))
		if (len(got) == 0) != (c.want == "") || len(got) > 0 && !strings.Contains(got[0], c.want) {
			t.Errorf("%s: notices %q, want %q", c.rest, got, c.want)
		}
	}
	if got := notices(t, n, "SET 'table.exec.state.ttl' = '1 h'"); len(got) != 1 || !strings.Contains(got[0], "state_ttl") {
		t.Errorf("SET: notices %q", got)
	}
	if got := text(n.SQL("SHOW CREATE MATERIALIZED VIEW v4")); !strings.Contains(got, "state_ttl = '1 hour'") {
		t.Errorf("SHOW CREATE: %s", got)
	}
	if got := text(n.SQL("EXPLAIN v4")); !strings.Contains(got, "state: bounded by state_ttl") {
		t.Errorf("EXPLAIN: %s", got)
	}
}

// Keys and rows expire on an idle stream and across a crash, their state is deleted, and a view above keeps what it has seen.
func TestExpiryOnAnIdleStream(t *testing.T) {
	t.Parallel()
	n := process.Start(t)
	n.SQL(`CREATE STREAM s (id BIGINT, v BIGINT);
		CREATE MATERIALIZED VIEW counts WITH (state_ttl = '2 seconds', history = '1 second') AS SELECT id, count(*) FROM s GROUP BY id;
		CREATE MATERIALIZED VIEW pairs WITH (state_ttl = '2 seconds', retention = '1 second', history = '1 second') AS SELECT a.id FROM s a JOIN s b USING (id);
		CREATE MATERIALIZED VIEW once WITH (state_ttl = '2 seconds') AS ` + firstByTime + `;
		CREATE MATERIALIZED VIEW recent WITH (retention = '2 seconds', history = '1 second') AS SELECT id, v FROM s;
		CREATE INDEX ON recent (id);
		CREATE MATERIALIZED VIEW total AS SELECT count(*) FROM recent;
		CREATE MATERIALIZED VIEW seconds WITH (emit = 'final') AS SELECT window_end, count(*) AS n FROM TUMBLE(s, _time, INTERVAL '1 second') GROUP BY window_end`)
	n.SQL("INSERT INTO s SELECT i / 2, i FROM generate_series(0, 9999) i")
	await(t, n, "SELECT count(*) FROM once", "5000")
	n.Restart()
	await(t, n, "SELECT (SELECT count(*) FROM counts), (SELECT count(*) FROM recent), (SELECT count(*) FROM recent WHERE id = 7), (SELECT count(*) FROM pairs)", "0|0|0|0")
	await(t, n, "SELECT sum(n) FROM seconds", "10000")
	process.Eventually(t, func() error {
		for _, view := range []string{"counts", "pairs"} {
			if rows, bytes := figure(t, n, view, "rows"), figure(t, n, view, "state_bytes"); rows > 0 || bytes > 10_000 {
				return fmt.Errorf("%s still has %d rows and %d bytes", view, rows, bytes)
			}
		}
		return nil
	})
	n.SQL("INSERT INTO s VALUES (7, -1)")
	n.SQL("CREATE MATERIALIZED VIEW later WITH (state_ttl = '2 seconds') AS " + firstByTime)
	await(t, n, "SELECT * FROM total", "10001")
	for _, view := range []string{"once", "later"} {
		await(t, n, "SELECT v FROM "+view+" WHERE id = 7 ORDER BY v", "-1, 14")
	}
}
