package remedies

import (
	"errors"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/millrace/millrace/test/kit/process"
)

// Each case provokes an error, checks that it suggests the remedy, and follows it. The last statement of the remedy does what the user wanted.
func TestSuggestedStatementsWork(t *testing.T) {
	n := process.Start(t)
	run := func(statements string) {
		t.Helper()
		for statement := range strings.SplitSeq(statements, "; ") {
			if _, err := n.Try(statement); err != nil {
				t.Errorf("%s: %v", statement, err)
			}
		}
	}
	run(`CREATE STREAM s (a BIGINT); CREATE TABLE t (id SERIAL PRIMARY KEY, a INT DEFAULT 1, b TEXT DEFAULT 'x'); INSERT INTO t (a) VALUES (1); ` +
		`CREATE MATERIALIZED VIEW v AS SELECT count(*) AS n FROM s; CREATE VIEW plain AS SELECT a, count(*) AS n FROM s GROUP BY a; ` +
		`CREATE FUNCTION f(x INT) RETURNS INT LANGUAGE sql AS 'SELECT x'; CREATE TABLE u (id INT PRIMARY KEY, a INT CONSTRAINT once UNIQUE)`)
	run(`CREATE MATERIALIZED VIEW bare AS SELECT a FROM s; CREATE MATERIALIZED VIEW dated AS SELECT a, _time AS arrived FROM s; CREATE VIEW some_rows AS SELECT a, _time AS seen FROM s; ` +
		`CREATE STREAM timed (a BIGINT, at TIMESTAMPTZ, WATERMARK FOR at AS at); CREATE MATERIALIZED VIEW copied AS SELECT * FROM timed`)
	const newest, recent = "SELECT DISTINCT ON (a) * FROM dated ORDER BY a, arrived DESC", "WHERE arrived > now() - INTERVAL '5 minutes'"
	const receiver = "RECEIVER r WITH (type = 'alertmanager', url = 'http://"
	for _, c := range []struct{ fails, suggests, remedy string }{
		{"DELETE FROM s", "TRUNCATE", "TRUNCATE s; ALTER STREAM s SET (retention = '1 day')"},
		{"DROP TABLE v", "DROP MATERIALIZED VIEW", "CREATE MATERIALIZED VIEW w AS SELECT * FROM t; DROP MATERIALIZED VIEW w"},
		{"DROP INDEX once", "ALTER TABLE ... DROP CONSTRAINT", "ALTER TABLE u DROP CONSTRAINT once"},
		{"ALTER TABLE t ALTER id RESTART", "ALTER SEQUENCE table_column_seq RESTART WITH", "ALTER SEQUENCE t_id_seq RESTART WITH 100"},
		{"ALTER TABLE t ALTER b TYPE INT USING 0", "DROP DEFAULT first", "ALTER TABLE t ALTER b DROP DEFAULT; ALTER TABLE t ALTER b TYPE INT USING 0; ALTER TABLE t ALTER b SET DEFAULT 0"},
		{"CREATE OR REPLACE FUNCTION f(x INT) RETURNS TEXT LANGUAGE sql AS 'SELECT x::text'", "DROP FUNCTION f", "DROP FUNCTION f; CREATE FUNCTION f(x INT) RETURNS TEXT LANGUAGE sql AS 'SELECT x::text'"},
		{"SELECT (SELECT 1 INTO x)", "CREATE TABLE ... AS SELECT", "CREATE TABLE x AS SELECT 1 AS one"},
		{"CREATE STREAM derived AS SELECT * FROM s", "CREATE MATERIALIZED VIEW", "CREATE MATERIALIZED VIEW derived AS SELECT * FROM s"},
		{"SELECT * FROM s EMIT CHANGES", "omit EMIT CHANGES", "SELECT * FROM s"},
		{"SELECT * FROM t WHERE a::text @@ 'words'", "websearch_to_tsquery('simple', 'words')", "SELECT * FROM t WHERE to_tsvector('simple', a::text) @@ websearch_to_tsquery('simple', 'words')"},
		{"SELECT * FROM t WHERE to_tsvector(a) @@ to_tsquery('1')", "cast the value to text", "SELECT * FROM t WHERE to_tsvector(a::text) @@ to_tsquery('1')"},
		{"USE other", "SET search_path", "SET search_path = public"},
		{"CREATE STREAM more (a BIGINT) WITH (topic = 'absent', format = 'json')", "CREATE STREAM absent WITH (format = 'raw')", "CREATE STREAM absent WITH (format = 'raw'); CREATE STREAM more (a BIGINT) WITH (topic = 'absent', format = 'json')"},
		{"ALTER STREAM absent RENAME COLUMN value TO v", "CREATE STREAM ... WITH (topic = ", "CREATE STREAM typed (a INT) WITH (topic = 'absent', format = 'json')"},
		{"CREATE SINK out FROM v WITH (connection = c)", "CREATE CONNECTION", "CREATE CONNECTION c WITH (type = 'webhook', url = 'http://" + n.HTTP + "/ingest/hooks')"},
		{"CREATE SINK out FROM plain WITH (connection = c)", "CREATE MATERIALIZED VIEW", "CREATE MATERIALIZED VIEW kept AS SELECT * FROM plain; CREATE SINK out FROM kept WITH (connection = c)"},
		{"CREATE CONNECTION d WITH (type = 'webhook', url = 'http://" + n.HTTP + "', token = SECRET k)", "CREATE SECRET k FROM FILE", "CREATE SECRET k FROM FILE '/proc/sys/kernel/ostype'"},
		{"DROP CONNECTION c", "CREATE OR REPLACE CONNECTION", "CREATE OR REPLACE CONNECTION c WITH (type = 'webhook', url = 'http://" + n.HTTP + "/ingest/hooks')"},
		{"CREATE ALERT a WITH (notify = 'r') AS SELECT a FROM s WHERE a < 0 GROUP BY a", "CREATE RECEIVER", "CREATE " + receiver + n.HTTP + "'); CREATE ALERT a WITH (notify = 'r') AS SELECT a FROM s WHERE a < 0 GROUP BY a"},
		{"CREATE ALERT a1 AS SELECT a FROM bare", "add a time to bare, such as _time AS arrived", "CREATE OR REPLACE MATERIALIZED VIEW bare AS SELECT a, _time AS arrived FROM s; " +
			"ALTER MATERIALIZED VIEW bare WAIT FOR REPLACEMENT; CREATE ALERT a1 AS SELECT DISTINCT ON (a) a FROM bare ORDER BY a, arrived DESC"},
		{"CREATE ALERT a2 AS SELECT a AS renamed FROM dated", newest, "CREATE ALERT a2 AS SELECT a AS renamed FROM (" + newest + ") x"},
		{"CREATE ALERT a3 WITH (labels = 'a') AS SELECT a FROM dated", recent, "CREATE ALERT a3 WITH (labels = 'a') AS SELECT a FROM dated " + recent},
		{"CREATE ALERT a4 AS SELECT a FROM dated " + recent, "WITH (labels = 'a')", "CREATE ALERT a4 WITH (labels = 'a') AS SELECT a FROM dated " + recent},
		{"CREATE ALERT a5 AS SELECT a FROM some_rows", "with DISTINCT ON and ORDER BY a time", "CREATE ALERT a5 AS SELECT DISTINCT ON (a) a FROM some_rows ORDER BY a, seen DESC"},
		{"CREATE ALERT a6 AS SELECT a + 1 AS next FROM s", "SELECT DISTINCT ON (a) * FROM s ORDER BY a, _time DESC",
			"CREATE ALERT a6 AS SELECT a, a + 1 AS next FROM (SELECT DISTINCT ON (a) * FROM s ORDER BY a, _time DESC) x"},
		{"CREATE MATERIALIZED VIEW j1 AS SELECT c.a FROM copied c JOIN t FOR SYSTEM_TIME AS OF c.at ON t.id = c.a", "use now()",
			"CREATE MATERIALIZED VIEW j1 AS SELECT c.a FROM copied c JOIN t FOR SYSTEM_TIME AS OF now() ON t.id = c.a"},
		{"CREATE MATERIALIZED VIEW j2 AS SELECT c.a FROM (SELECT a, at FROM timed) c JOIN t FOR SYSTEM_TIME AS OF c.at ON t.id = c.a", "use now()",
			"CREATE MATERIALIZED VIEW j2 AS SELECT c.a FROM (SELECT a, at FROM timed) c JOIN t FOR SYSTEM_TIME AS OF now() ON t.id = c.a"},
		{"ALTER RECEIVER r SET (url = 'x')", "CREATE OR REPLACE RECEIVER", "CREATE OR REPLACE " + receiver + n.HTTP + "/other')"},
		{"DROP RECEIVER r", "ALTER ALERT ... SET (notify = ", "CREATE RECEIVER r2 WITH (type = 'alertmanager', url = 'http://" + n.HTTP + "'); ALTER ALERT a SET (notify = 'r2'); DROP RECEIVER r"},
		{"CREATE ROLE old; ALTER TABLE u OWNER TO old; DROP ROLE old", "REASSIGN OWNED BY old TO", "CREATE ROLE heir; REASSIGN OWNED BY old TO heir; DROP OWNED BY old; DROP ROLE old"},
	} {
		i := strings.LastIndex(c.fails, "; ")
		if i >= 0 {
			run(c.fails[:i])
		}
		_, err := n.Try(c.fails[i+1:])
		var refusal *pgconn.PgError
		if !errors.As(err, &refusal) || !strings.Contains(refusal.Message+" "+refusal.Hint, c.suggests) {
			t.Errorf("%s: got %v, want an error that suggests %s", c.fails, err, c.suggests)
		}
		run(c.remedy)
	}
	// SHOW PROBLEMS and the alerting rules suggest these.
	run("ALTER STREAM s SET (quiet_after = '1 hour'); EXPLAIN ANALYZE v; SELECT * FROM dead_letters('s'); SELECT * FROM dead_letters('t'); SELECT * FROM dead_letters('out'); ALTER SINK out RESUME")
	// test/features/viewstate follows these on views that differ.
	run("VERIFY VIEW v; ALTER MATERIALIZED VIEW v RESYNC; ALTER MATERIALIZED VIEW v RECOMPUTE WHERE true; ALTER MATERIALIZED VIEW derived REBUILD")
}
