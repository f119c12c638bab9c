package trace

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/millrace/millrace/test/kit/process"
)

// client is a connection that keeps the warnings of its last statement.
type client struct {
	*pgx.Conn
	t        testing.TB
	warnings string
}

func connect(t testing.TB, n *process.Node) *client {
	t.Helper()
	c := &client{t: t}
	config, err := pgx.ParseConfig(n.URL())
	if err == nil {
		config.OnNotice = func(_ *pgconn.PgConn, n *pgconn.Notice) { c.warnings += n.Code + " " + n.Message + "\n" }
		c.Conn, err = pgx.ConnectConfig(t.Context(), config)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close(context.Background()) })
	return c
}

func (c *client) try(sql string) (rows [][]string, err error) {
	ctx, cancel := context.WithTimeout(c.t.Context(), process.Timeout)
	defer cancel()
	c.warnings = ""
	results, err := c.PgConn().Exec(ctx, sql).ReadAll()
	if err != nil {
		return nil, err
	}
	for _, values := range results[len(results)-1].Rows {
		var row []string
		for _, v := range values {
			row = append(row, string(v))
		}
		rows = append(rows, row)
	}
	return rows, nil
}

func (c *client) run(sql string) [][]string {
	c.t.Helper()
	rows, err := c.try(sql)
	if err != nil {
		c.t.Fatalf("%s: %v", sql, err)
	}
	return rows
}

// expect checks the IDs of a trace's records, and that it has a warning with a text, or none.
func expect(t *testing.T, c *client, sql, ids, warning string) {
	t.Helper()
	got := fmt.Sprint(idsOf(t, c.run(sql)))
	if got != "["+ids+"]" || !strings.Contains(c.warnings, warning) || (warning == "") != (c.warnings == "") {
		t.Errorf("%s: got %s with %q, want [%s] with %q", sql, got, c.warnings, ids, warning)
	}
}

// expectStep checks the outcome and the step of a statement's only record.
func expectStep(t *testing.T, c *client, sql, want string) {
	t.Helper()
	if rows := c.run(sql); len(rows) != 1 || strings.TrimSpace(rows[0][4]+" "+rows[0][6]) != want {
		t.Errorf("%s: got %v, want %s", sql, rows, want)
	}
}

func TestWarnings(t *testing.T) {
	t.Parallel()
	c := connect(t, process.Start(t))
	c.run(`CREATE STREAM s (id BIGINT, k BIGINT, v BIGINT); CREATE TABLE names (k BIGINT PRIMARY KEY, id BIGINT); INSERT INTO names VALUES (1, 100);
		CREATE VIEW large AS SELECT * FROM s WHERE v > 10;
		CREATE MATERIALIZED VIEW counts AS SELECT k, count(*) AS n FROM s GROUP BY k;
		CREATE MATERIALIZED VIEW peaks AS SELECT k, max(v) AS peak FROM s GROUP BY k;
		CREATE MATERIALIZED VIEW larges AS SELECT k, count(*) AS n FROM large GROUP BY k;
		CREATE MATERIALIZED VIEW copies AS SELECT * FROM s;
		CREATE MATERIALIZED VIEW steps AS SELECT id, v - lag(v) OVER (PARTITION BY k ORDER BY id) AS step FROM s;
		CREATE MATERIALIZED VIEW named AS SELECT s.id FROM s JOIN names FOR SYSTEM_TIME AS OF s._time n ON n.k = s.k;
		CREATE MATERIALIZED VIEW nothing AS SELECT count(*) FROM s WHERE v < 0;
		CREATE MATERIALIZED VIEW common AS SELECT count(*) FROM (SELECT k FROM s INTERSECT SELECT k FROM names) q;
		CREATE ALERT many AS SELECT k, count(*) FROM names GROUP BY k`)
	c.run("INSERT INTO s VALUES (1, 1, 10), (2, 1, 20), (3, 2, 30)")
	expect(t, c, "TRACE counts WHERE k = 1", "1 2", "")
	expect(t, c, "TRACE counts WHERE k = 1 LIMIT 2", "1 2", "")
	expect(t, c, "TRACE counts WHERE k = 2 LIMIT 0", "", "01000 the result is incomplete: LIMIT 0")
	expect(t, c, "TRACE counts WHERE k = 7", "", "")
	expect(t, c, "TRACE nothing", "", "")
	expect(t, c, "TRACE common", "1 2 100", "")
	expect(t, c, "TRACE steps WHERE id = 1", "1 2", "01000 the result is a superset")
	expect(t, c, "TRACE named WHERE id = 1", "1 100", "TRACE joins those of now")
	expect(t, c, "TRACE s WHERE id = 9 TO counts", "", "no record of \"s\" satisfies the condition")

	before := c.run("SELECT current_tick() FROM many")[0][0]
	c.run("DELETE FROM names")
	expect(t, c, "TRACE many", "", "AS OF the time in _fired_at")
	expect(t, c, "TRACE many AS OF TICK "+before, "100", "")

	c.run("CREATE OR REPLACE VIEW large AS SELECT * FROM s WHERE v > 0")
	expect(t, c, "TRACE larges WHERE k = 1", "1 2", `"larges" keeps a plan from before`)
	expect(t, c, "TRACE larges WHERE k = 2", "3", "")

	c.run("TRUNCATE s")
	c.run("INSERT INTO s VALUES (4, 1, 40), (5, 3, 50)")
	expect(t, c, "TRACE counts WHERE k = 1", "4", "the result is incomplete: input has expired")
	expect(t, c, "TRACE counts WHERE k = 3", "5", "")
	expect(t, c, "TRACE peaks WHERE k = 1", "4", "the result may be incomplete: input has expired")
	expect(t, c, "TRACE copies WHERE k = 1", "4", "does not produce 2 of the selected rows")
	expect(t, c, "TRACE copies WHERE id = 4", "4", "")
}

func TestExpiry(t *testing.T) {
	t.Parallel()
	n := process.Start(t)
	c := connect(t, n)
	c.run(`CREATE STREAM s (id BIGINT, k BIGINT); CREATE STREAM other (id BIGINT, k BIGINT);
		CREATE MATERIALIZED VIEW counts WITH (state_ttl = '1 second', history = '10 minutes') AS SELECT k, count(*) AS n FROM s GROUP BY k;
		CREATE MATERIALIZED VIEW firsts WITH (state_ttl = '1 second') AS SELECT DISTINCT ON (k) id, k FROM s ORDER BY k, _time;
		CREATE MATERIALIZED VIEW pairs WITH (state_ttl = '1 second') AS SELECT s.id FROM s JOIN other USING (k);
		CREATE MATERIALIZED VIEW recent WITH (retention = '1 second') AS SELECT id, k FROM s;
		CREATE MATERIALIZED VIEW copies AS SELECT id, k FROM s;
		CREATE MATERIALIZED VIEW again WITH (state_ttl = '1 second', history = '10 minutes') AS SELECT k, count(*) AS n FROM copies GROUP BY k`)
	c.run("INSERT INTO s VALUES (1, 1)")
	process.Eventually(t, func() error {
		if rows := c.run("SELECT k FROM counts UNION ALL SELECT k FROM recent"); len(rows) > 0 {
			return fmt.Errorf("%v have not expired", rows)
		}
		return nil
	})
	expectStep(t, c, "TRACE s TO counts", "dropped state_ttl")
	expectStep(t, c, "TRACE s TO recent", "dropped retention")
	c.run("BEGIN; INSERT INTO s VALUES (2, 1), (3, 1); INSERT INTO other VALUES (100, 1); COMMIT")
	tick := c.run("SELECT max(_tick) FROM s")[0][0]
	expect(t, c, "TRACE counts AS OF TICK "+tick, "2 3", "")
	expect(t, c, "TRACE again AS OF TICK "+tick, "1 2 3", "superset")
	expect(t, c, "TRACE firsts", "1 2", "")
	expect(t, c, "TRACE pairs", "2 3 100", "")
	expectStep(t, c, "TRACE s WHERE id = 1 TO pairs", "dropped state_ttl")
	expectStep(t, c, "TRACE s WHERE id = 2 TO firsts", "included")
	expectStep(t, c, "TRACE s WHERE id = 3 TO firsts", "dropped deduplication")
}

func TestLargeTraces(t *testing.T) {
	t.Parallel()
	c := connect(t, process.Start(t))
	c.run(`CREATE STREAM s (id BIGINT, k BIGINT); INSERT INTO s SELECT i, i % 2 FROM generate_series(1, 100001) i;
		CREATE MATERIALIZED VIEW each AS SELECT id, count(*) AS n FROM s GROUP BY id; CREATE MATERIALIZED VIEW total AS SELECT count(*) FROM each`)
	if _, err := c.try("TRACE each"); process.SQLState(err) != "54000" {
		t.Errorf("tracing too many rows: %v", err)
	}
	if rows := c.run("TRACE each LIMIT 3"); len(rows) != 3 || !strings.Contains(c.warnings, "only 100000 rows were followed") {
		t.Errorf("with LIMIT: %v, %s", rows, c.warnings)
	}
	var it item
	if err := c.QueryRow(t.Context(), "TRACE each WHERE id = $1 LIMIT $2", 77, 5).Scan(nil, nil, nil, &it); err != nil || it.ID != 77 {
		t.Errorf("with parameters: %v, %v", it, err)
	}

	// A driver with a fetch size reads a part of the result. No step has to list the rows of the view in between.
	c.run("BEGIN")
	wire, rows := c.PgConn().Frontend(), 0
	for _, m := range []pgproto3.FrontendMessage{&pgproto3.Parse{Query: "TRACE total"}, &pgproto3.Bind{}, &pgproto3.Execute{MaxRows: 10}, &pgproto3.Execute{}, &pgproto3.Sync{}} {
		wire.Send(m)
	}
	for err, suspendedAt := wire.Flush(), 0; ; {
		var m pgproto3.BackendMessage
		if err == nil {
			m, err = wire.Receive()
		}
		switch m := m.(type) {
		case nil, *pgproto3.ErrorResponse:
			t.Fatal(m, err)
		case *pgproto3.DataRow:
			rows++
		case *pgproto3.PortalSuspended:
			suspendedAt = rows
		case *pgproto3.ReadyForQuery:
			if suspendedAt != 10 || rows != 100001 {
				t.Errorf("the portal was suspended after %d of %d rows", suspendedAt, rows)
			}
			return
		}
	}
}
