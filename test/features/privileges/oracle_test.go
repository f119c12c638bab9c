package privileges

import (
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/systems"
)

// statements run as every subject on both servers, in a transaction that is rolled back.
var statements = []string{
	"SELECT count(*) FROM acc",
	"SELECT 1 WHERE EXISTS (SELECT FROM acc)",
	"WITH a AS (SELECT * FROM acc) SELECT * FROM a",
	"SELECT * FROM acc FOR UPDATE",
	"SELECT * FROM acc FOR SHARE",
	"SELECT * FROM through",
	"EXPLAIN SELECT * FROM acc",
	"EXPLAIN UPDATE acc SET v = 1",
	"INSERT INTO acc VALUES (1, 1)",
	"INSERT INTO acc VALUES (1, 1) ON CONFLICT DO NOTHING",
	"INSERT INTO acc VALUES (1, 1) ON CONFLICT (id) DO NOTHING",
	"INSERT INTO acc VALUES (1, 1) ON CONFLICT ON CONSTRAINT acc_pkey DO NOTHING",
	"INSERT INTO acc VALUES (1, 1) ON CONFLICT (id) DO UPDATE SET v = excluded.v",
	"INSERT INTO acc VALUES (7, 1) RETURNING id",
	"INSERT INTO acc SELECT id + 100, v FROM acc",
	"UPDATE acc SET v = 1",
	"UPDATE acc SET v = DEFAULT",
	"UPDATE acc SET v = v + 1",
	"UPDATE acc SET v = 1 RETURNING v",
	"UPDATE acc SET v = (SELECT max(v) FROM acc)",
	"DELETE FROM acc",
	"DELETE FROM acc RETURNING id",
	"WITH gone AS (DELETE FROM acc RETURNING id) SELECT * FROM gone",
	"WITH fresh AS (INSERT INTO acc VALUES (8, 1)) SELECT 1",
	"MERGE INTO acc USING (VALUES (1)) AS s (id) ON acc.id = s.id WHEN MATCHED THEN UPDATE SET v = 2",
	"MERGE INTO acc USING (VALUES (1)) AS s (id) ON acc.id = s.id WHEN MATCHED THEN DELETE",
	"MERGE INTO acc USING (VALUES (9)) AS s (id) ON acc.id = s.id WHEN NOT MATCHED THEN INSERT VALUES (s.id, 0)",
	"TRUNCATE acc",
	"LOCK TABLE acc IN SHARE MODE",
	"LOCK TABLE acc",
	"DROP VIEW through",
	"SET ROLE keeper",
	"ALTER ROLE nobody SUPERUSER",
	"GRANT pg_read_all_data TO nobody",
	"SELECT has_table_privilege('acc', 'SELECT'), has_table_privilege('acc', 'INSERT'), has_table_privilege('acc', 'UPDATE'), has_table_privilege('acc', 'DELETE')",
}

// sessions are sequences of statements on one connection of the superuser.
var sessions = [][]string{
	{"CREATE TEMP TABLE a (n int) ON COMMIT DELETE ROWS", "SET ROLE nobody", "SELECT 1", "SELECT * FROM a", "RESET ROLE", "INSERT INTO a VALUES (1)", "SELECT count(*) FROM a"},
	{"CREATE TEMP TABLE a (n int)", "CREATE TEMP VIEW b AS SELECT * FROM a", "DISCARD TEMP", "SELECT * FROM a", "SELECT * FROM b", "CREATE TEMP TABLE a (m int)"},
	{"CREATE TEMP TABLE a (n int)", "SET ROLE nobody", "DISCARD TEMPORARY", "RESET ROLE", "SELECT * FROM a"},
	{"CREATE TEMP TABLE a (n int)", "SET ROLE nobody", "DISCARD ALL", "SELECT current_user = session_user", "SELECT * FROM a"},
	{"CREATE TEMP TABLE a (n int)", "BEGIN", "DISCARD TEMP", "ROLLBACK", "SELECT * FROM a", "BEGIN", "DISCARD TEMP", "COMMIT", "SELECT * FROM a"},
	{"CREATE TEMP TABLE a (n int)", "ALTER TABLE a RENAME TO b", "SELECT * FROM b", "ALTER TABLE b SET SCHEMA public", "DISCARD TEMP", "SELECT * FROM b"},
	{"CREATE SEQUENCE numbers", "SELECT nextval('numbers')", "DISCARD SEQUENCES", "SELECT currval('numbers')", "SELECT lastval()"},
	{"SET ROLE nobody", "CREATE TEMP TABLE a (n serial PRIMARY KEY, m serial UNIQUE)", "INSERT INTO a DEFAULT VALUES", "CREATE INDEX ON a (m)", "SELECT * FROM a", "CREATE TABLE b (n int)"},
	{"SET ROLE nobody", "RESET ALL", "SELECT current_user"},
	{"SET ROLE has_insert", "ALTER TABLE acc RENAME TO b", "ALTER TABLE acc ADD w int", "CREATE INDEX ON acc (v)", "COMMENT ON TABLE acc IS 'x'", "DROP TABLE acc", "CREATE ROLE r"},
	{"GRANT CREATE ON SCHEMA public TO nobody", "SET ROLE nobody", "CREATE TABLE copied (LIKE acc)", "CREATE TABLE child (id bigint PRIMARY KEY REFERENCES acc)",
		"CREATE TABLE taken AS SELECT * FROM acc", "CREATE MATERIALIZED VIEW seen AS SELECT * FROM acc"},
}

// TestSystemPrivilegesMatchPostgreSQL checks the matrix's model against PostgreSQL, and compares further statements on both servers.
func TestSystemPrivilegesMatchPostgreSQL(t *testing.T) {
	server := systems.Start(t, "postgresql", "SETTINGS=-c fsync=off").Get("POSTGRESQL_URL")
	oracle := func(role string) *pgconn.PgConn { return connect(t, strings.Replace(server, "postgres@", role+"@", 1)) }
	c := start(t)
	for _, conn := range []*pgconn.PgConn{oracle("postgres"), c.admin.postgres()} {
		for _, sql := range []string{createAcc, "INSERT INTO acc VALUES (1, 0), (2, 0)", setUp(subjects()), "CREATE VIEW through AS SELECT id FROM acc", "GRANT SELECT ON through TO has_insert"} {
			_, err := query(t.Context(), conn, sql)
			must(t, err)
		}
	}
	for _, s := range subjects() {
		theirs, ours := oracle(s.name), c.as(s.name).postgres()
		for _, op := range operations {
			if op.sql != "" {
				checkModel(t, theirs, s, op.sqlNeeds, fmt.Sprintf(op.sql, 3))
			}
		}
		// A record is an INSERT, combined with a change that reads no column.
		for i, sql := range []string{"", "; UPDATE acc SET v = 1", "; UPDATE acc SET v = 1", "; DELETE FROM acc", "; DELETE FROM acc"} {
			checkModel(t, theirs, s, operations[i+1].recordNeeds, "INSERT INTO acc VALUES (3, 1)"+sql)
		}
		for _, sql := range statements {
			if got, want := rolledBack(t, ours, sql), rolledBack(t, theirs, sql); got != want {
				t.Errorf("%s: %s: got %s, PostgreSQL has %s", s.name, sql, got, want)
			}
		}
	}
	for _, steps := range sessions {
		theirs, ours := oracle("postgres"), c.as("admin").postgres()
		for i, sql := range steps {
			if got, want := outcome(t, ours, sql), outcome(t, theirs, sql); got != want {
				t.Errorf("%s: got %s, PostgreSQL has %s", strings.Join(steps[:i+1], "; "), got, want)
			}
		}
	}
}

func checkModel(t *testing.T, oracle *pgconn.PgConn, s subject, needs access.Privilege, sql string) {
	t.Helper()
	if got := rolledBack(t, oracle, sql); (got == "error 42501") != (needs&^s.has != 0) {
		t.Errorf("%s: %s: the model requires %s, but PostgreSQL has %s", s.name, sql, needs, got)
	}
}

// outcome returns a statement's SQLSTATE, its only row, or the number of its rows.
func outcome(t *testing.T, conn *pgconn.PgConn, sql string) string {
	rows, err := query(t.Context(), conn, sql)
	switch {
	case err != nil:
		return "error " + process.SQLState(err)
	case strings.HasPrefix(sql, "EXPLAIN"):
		return "a plan"
	case strings.Contains(rows, "\n"):
		return fmt.Sprint(strings.Count(rows, "\n")+1, " rows")
	}
	return fmt.Sprintf("%q", rows)
}

func rolledBack(t *testing.T, conn *pgconn.PgConn, sql string) string {
	outcome(t, conn, "BEGIN")
	defer outcome(t, conn, "ROLLBACK")
	return outcome(t, conn, sql)
}
