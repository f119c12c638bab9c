package privileges

import (
	"fmt"
	"strings"
	"testing"
)

func TestTenantSettings(t *testing.T) {
	t.Parallel()
	c := start(t)
	c.admin.do(`CREATE SCHEMA auth; CREATE FUNCTION auth.uid() RETURNS UUID LANGUAGE sql STABLE AS $$ SELECT (nullif(current_setting('app.claims', true), '')::jsonb ->> 'sub')::uuid $$;
		CREATE TABLE docs (id INT PRIMARY KEY, tenant TEXT DEFAULT current_setting('app.tenant'), author UUID DEFAULT auth.uid()); INSERT INTO docs VALUES (1, 'a'), (2, 'b');
		ALTER TABLE docs ENABLE ROW LEVEL SECURITY; CREATE POLICY own ON docs USING (tenant = current_setting('app.tenant', true)); CREATE ROLE support`)
	app := c.role("app", "ALL ON ALL TABLES IN SCHEMA public", "support")
	const local, read = "SELECT set_config('app.tenant', 'a', true)", "SELECT id FROM docs"
	for _, pipelined := range []bool{false, true} {
		for _, step := range [][2]string{
			{local + "; " + read, "a|\n1|\nI"}, {"SET LOCAL app.tenant = 'b'; " + read, "2|\nI"}, {"SELECT set_config('role', 'support', true)", "support|\nI"},
			{"SET app.tenant = 'a'; SELECT 1 / 0", "22012I"}, {"SET app.tenant = 'a'; SELECT set_config('app.tenant', NULL, false)", "|\nI"},
			{"SET app.tenant = 'a'; BEGIN; ROLLBACK", "I"}, {local + "; BEGIN; " + read + "; COMMIT", "a|\n1|\nI"},
		} {
			if got := exchange(t, app.postgres(), pipelined, strings.Split(step[0], "; ")...); got != step[1] {
				t.Errorf("%s: got %q, want %q", step[0], got, step[1])
			}
			app.expect("SELECT count(*), current_user FROM docs", "0|app")
		}
	}
	for _, request := range []string{local, "BEGIN; SET app.tenant = 'a'; SELECT 1 / 0", "BEGIN; SET LOCAL app.tenant = 'a'"} {
		_, _ = app.grpc().Exec(t.Context(), request) // all but the first fail
		rows, err := app.grpc().Query(t.Context(), read)
		if must(t, err); rows.Next() {
			t.Errorf("a gRPC client keeps the tenant after %s", request)
		}
		must(t, rows.Err())
		rows.Close()
	}

	const author = "00000000-0000-0000-0000-000000000007"
	app.do(`SET app.claims = '{"sub": "%s"}'`, author)
	for i, tenant := range []string{"c", "d"} { // the second round has cached plans
		app.do("SET app.tenant = '%s'", tenant)
		for _, insert := range []string{"VALUES (%d1, current_setting('app.tenant'), auth.uid())", "VALUES (%d2)", "SELECT %d3"} {
			app.do("INSERT INTO docs "+insert, i+1)
		}
		app.do("UPDATE docs SET tenant = DEFAULT")
		app.expect("SELECT count(*), author FROM docs GROUP BY author", "3|"+author)
	}
	c.admin.do("SET app.tenant = 'e'; ALTER TABLE docs ADD origin TEXT DEFAULT current_setting('app.tenant', true)")
	_, err := c.admin.postgres().CopyFrom(t.Context(), strings.NewReader("99\n"), "COPY docs (id) FROM STDIN")
	must(t, err)
	c.admin.expect("SELECT DISTINCT origin FROM docs", "e")

	c.admin.do("ALTER POLICY own ON docs USING (id = current_setting('app.id')::int)")
	_, err = app.postgres().Prepare(t.Context(), "early", read, nil)
	must(t, err)
	app.expect("SET LOCAL app.id = 2; EXECUTE early", "2")
	c.admin.do("REVOKE ALL ON ALL TABLES IN SCHEMA public FROM app")
	app.refused("42501", "", read)
}

func TestPolicyConditions(t *testing.T) {
	t.Parallel()
	c := start(t)
	c.admin.do(`CREATE TABLE t (id INT PRIMARY KEY, who TEXT, at TIMESTAMPTZ); INSERT INTO t VALUES (1, 'ann', '2026-03-02 03:00Z'), (2, 'bob', '2026-04-01');
		CREATE TABLE staff (who TEXT, name TEXT); INSERT INTO staff VALUES ('ann'); CREATE ROLE board; ALTER TABLE t ENABLE ROW LEVEL SECURITY; CREATE POLICY p ON t;
		CREATE FUNCTION lowest() RETURNS INT LANGUAGE sql AS 'SELECT 1'; CREATE FUNCTION allowed() RETURNS INT LANGUAGE sql AS 'SELECT 1'`)
	ann := c.role("ann", "ALL ON t, staff", "board")
	ann.do("SET TIME ZONE 'America/New_York'; SET datestyle = 'dmy'")
	for _, literal := range []string{"'2026-03-02'", "TIMESTAMPTZ '2026-03-02'", "'01/12/2026'::timestamptz", "ANY ('{2026-03-02}')"} {
		c.admin.do("ALTER POLICY p ON t USING (at < %s)", literal)
		ann.expect("SELECT count(*) FROM t", "0")
		ann.refused("42501", "", "INSERT INTO t VALUES (3, 'ann', '2026-03-02 03:00Z')")
	}
	c.admin.do("SET LOCAL TIME ZONE 'America/Lima'; ALTER POLICY p ON t USING (at < '2026-03-02')")
	ann.expect("RESET ALL; SELECT id FROM t", "1")

	for _, step := range [][3]string{
		{"pg_has_role('board', 'member')", "", "REVOKE board FROM ann"},
		{"has_table_privilege('staff', 'INSERT')", "", "REVOKE INSERT ON staff FROM ann"},
		{"id = (SELECT allowed())", "CREATE OR REPLACE FUNCTION allowed() RETURNS INT LANGUAGE sql AS 'SELECT lowest()'", "CREATE OR REPLACE FUNCTION lowest() RETURNS INT LANGUAGE sql AS 'SELECT 0'"},
	} {
		c.admin.do("ALTER POLICY p ON t USING (who = (SELECT current_user) AND %s); %s", step[0], step[1])
		u := c.as("ann")
		u.do("BEGIN; DECLARE c CURSOR FOR SUBSCRIBE TO t; FETCH 1 FROM c")
		c.admin.do("GRANT SELECT ON t TO board; UPDATE t SET at = now()")
		u.do("FETCH 1 FROM c; FETCH 1 FROM c")
		c.admin.do("%s; UPDATE t SET at = now()", step[2])
		u.refused("42501", "subscribe again", "FETCH 1 FROM c")
	}

	c.admin.do("ALTER POLICY p ON t USING (who IN (SELECT who FROM staff WHERE who = t.who AND id > 0)) WITH CHECK (who <> 'who')")
	c.admin.do(`ALTER TABLE t RENAME who TO "Owner"; ALTER TABLE staff RENAME who TO login`)
	c.admin.expect("SELECT qual ~ 'Owner.*login.*login.*Owner', with_check ~ 'Owner.*who' FROM pg_policies", "t|t")
	c.admin.refused("2BP01", "policy", "ALTER TABLE t RENAME id TO name") // the subquery has such a column
	for _, statement := range []string{`BEGIN; DROP POLICY p ON t; ALTER TABLE t RENAME "Owner" TO who`, "CREATE POLICY p ON t USING (who = current_user); COMMIT"} {
		c.admin.do("%s", statement)
		ann.expect("SELECT id FROM t", "1")
	}
	c.admin.do(`CREATE STREAM s (a TEXT); INSERT INTO s VALUES ('ann'), ('bob'); ALTER STREAM s ENABLE ROW LEVEL SECURITY; GRANT SELECT ON s TO ann;
		CREATE POLICY p ON s USING (a = current_user); ALTER STREAM s RENAME a TO b`)
	ann.expect("SELECT b FROM s", "ann")

	c.admin.do("DROP POLICY p ON t; CREATE POLICY i ON t FOR INSERT WITH CHECK (true); CREATE POLICY d ON t FOR DELETE USING (id > 1)")
	ann.expect("INSERT INTO t VALUES (3) RETURNING 1", "1")
	for _, column := range []string{"id", "*", "t", "to_jsonb(t)", "(t).id"} {
		ann.refused("42501", "", "INSERT INTO t VALUES (4) RETURNING "+column)
		ann.expect("DELETE FROM t RETURNING "+column, "")
	}
	ann.expect("DELETE FROM t WHERE EXISTS (SELECT FROM staff WHERE id > 0) RETURNING 7", "")
	ann.expect("DELETE FROM t WHERE 1 = 1 RETURNING 7", "7\n7")
}

// The cluster creates its own tables when it needs them, which can be after ALTER DEFAULT PRIVILEGES.
func TestDefaultPrivilegesOmitInternalTables(t *testing.T) {
	t.Parallel()
	c := start(t)
	ann := c.role("ann")
	c.admin.do(`ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO ann; CREATE TABLE open (a INT PRIMARY KEY, b INT UNIQUE); INSERT INTO open VALUES (1, 2);
		CREATE STREAM jobs (a INT); CREATE QUEUE q ON jobs`)
	ann.expect("SELECT b FROM open", "2")
	if grants := c.admin.do("SHOW GRANTS"); strings.Contains("\n"+grants, "\n_") {
		t.Errorf("an internal table has got default privileges:\n%s", grants)
	}
}

func TestProtectionPrecedesDefaultPrivileges(t *testing.T) {
	t.Parallel()
	c := start(t)
	ann := c.role("ann")
	c.admin.do(`ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO ann; CREATE TABLE pay (who TEXT PRIMARY KEY); INSERT INTO pay VALUES ('ann'), ('bob');
		CREATE TABLE open AS TABLE pay`)
	const protect = "ALTER TABLE %s ENABLE ROW LEVEL SECURITY; CREATE POLICY own ON %[1]s USING (who = current_user)"
	c.admin.do(protect, "pay")
	for i, create := range []string{"MATERIALIZED VIEW %s AS TABLE pay", "MATERIALIZED VIEW %s AS TABLE open", "TABLE %s AS TABLE open"} {
		for _, end := range []string{"commit", "rollback"} {
			name := fmt.Sprint(end, i)
			c.admin.do("BEGIN; CREATE "+create+"; CREATE STREAM %[1]s_other (a INT)", name)
			c.admin.do(protect, name)
			ann.refused("42501", "", "TABLE "+name)
			if c.admin.do("%s", end); end == "commit" {
				ann.expect("TABLE "+name+"_other; TABLE "+name, "ann")
			} else {
				ann.refused("42501", "", "TABLE "+name)
			}
		}
	}
	c.admin.do(`CREATE VIEW plain AS TABLE pay; CREATE MATERIALIZED VIEW copy AS TABLE plain; CREATE TABLE filled AS TABLE copy; SELECT * INTO selected FROM pay;
		CREATE MATERIALIZED VIEW trail AS WITH c AS CHANGELOG FROM pay SELECT who FROM c; CREATE QUEUE q ON copy; CREATE VIEW failed AS TABLE q_dead;
		BEGIN; CREATE TABLE private (a INT); REVOKE ALL ON private FROM ann; COMMIT`)
	for _, name := range []string{"plain", "copy", "filled", "selected", "trail", "q_dead", "failed", "private"} {
		ann.refused("42501", "", "TABLE "+name)
	}
	c.admin.do(protect+"; CREATE OR REPLACE MATERIALIZED VIEW copy AS SELECT DISTINCT who FROM pay", "copy")
	c.admin.do("ALTER TABLE filled DISABLE ROW LEVEL SECURITY; GRANT SELECT ON plain TO ann")
	ann.expect("SELECT copy.who, count(*) FROM copy, filled, plain GROUP BY 1", "ann|4")

	backups := t.TempDir()
	command := func(args ...string) {
		if out, err := run(t, []string{"MILLRACE_PASSWORD=" + password}, append(args, "--addr", c.GRPC, "--user", "admin")...); err != nil {
			t.Fatal(err, out)
		}
	}
	command("backup", backups)
	c.admin.do(protect+"; DROP TABLE pay CASCADE", "open")
	for _, name := range []string{"pay", "open"} {
		command("restore", backups, "--only", name, "--as", name+"_old")
		ann.expect("SELECT count(*) FROM "+name+"_old", "0")
		c.admin.expect("SELECT count(*) FROM "+name+"_old", "2")
	}
}
