package dashboards

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

// role runs statements as a role whose password is its name.
type role struct {
	t    testing.TB
	node *process.Node
	name string
}

func (r role) try(sql string) (string, error) {
	rows, err := process.Query(fmt.Sprintf("postgres://%s:%s@%s/millrace?sslmode=disable", r.name, r.name, r.node.PG), sql)
	return fmt.Sprint(rows), err
}

func (r role) do(statements ...string) {
	r.t.Helper()
	for _, sql := range statements {
		if _, err := r.try(sql); err != nil {
			r.t.Fatalf("%s: %s: %v", r.name, sql, err)
		}
	}
}

func (r role) gets(sql, want string) {
	r.t.Helper()
	if got, err := r.try(sql); err != nil || got != want {
		r.t.Errorf("%s: %s: got %s (%v), want %s", r.name, sql, got, err, want)
	}
}

func (r role) fails(sql, part string) {
	r.t.Helper()
	if _, err := r.try(sql); err == nil || !strings.Contains(err.Error(), part) {
		r.t.Errorf("%s: %s: got %v, want an error with %q", r.name, sql, err, part)
	}
}

// office starts a node with authentication. Ann owns the table sales and may create objects. Bob has no privileges.
func office(t *testing.T) (admin, ann, bob role) {
	n := process.Start(t, "--partitions", "2")
	n.SQL("ALTER ROLE admin PASSWORD 'admin'")
	admin, ann, bob = role{t, n, "admin"}, role{t, n, "ann"}, role{t, n, "bob"}
	admin.do("CREATE ROLE ann LOGIN PASSWORD 'ann'", "CREATE ROLE bob LOGIN PASSWORD 'bob'", "GRANT CREATE ON SCHEMA public TO ann")
	ann.do("CREATE TABLE sales (id BIGINT PRIMARY KEY, amount BIGINT)", "INSERT INTO sales VALUES (1, 4711)")
	return admin, ann, bob
}

func TestPrivilegesAndOwnership(t *testing.T) {
	admin, ann, bob := office(t)
	ann.do("CREATE DASHBOARD shop (PANEL total AS (SELECT sum(amount) FROM sales))", "CREATE SCHEMA private")
	bob.fails("CREATE DASHBOARD mine", "permission denied for schema public")
	bob.gets("SHOW DASHBOARDS", "[]")
	bob.fails("SHOW CREATE DASHBOARD shop", "permission denied for dashboard shop")

	ann.do("GRANT SELECT ON DASHBOARD shop TO bob")
	bob.do("SHOW CREATE DASHBOARD shop")
	bob.fails("ALTER DASHBOARD shop DROP PANEL total", "permission denied for dashboard shop")
	ann.fails("GRANT INSERT ON DASHBOARD shop TO bob", "valid privileges are SELECT, UPDATE")
	ann.do("GRANT UPDATE ON DASHBOARD shop TO bob", "ALTER DASHBOARD shop RENAME TO store", "CREATE OR REPLACE DASHBOARD store")
	ann.gets("SHOW GRANTS ON DASHBOARD store", "[[store dashboard ann OWNER  ] [store dashboard bob SELECT, UPDATE  ann]]")
	bob.do("ALTER DASHBOARD store ADD PANEL one AS (SELECT 1)")
	bob.fails("ALTER DASHBOARD store ADD PANEL two AS (SELECT * FROM sales)", "permission denied for table sales")

	admin.do("GRANT CREATE ON SCHEMA public TO bob")
	for _, sql := range []string{
		"DROP DASHBOARD store", "ALTER DASHBOARD store RENAME TO x", "ALTER DASHBOARD store OWNER TO bob", "CREATE OR REPLACE DASHBOARD store",
		// An unknown name must not exempt the names after it from the check.
		"DROP DASHBOARD IF EXISTS nothing, store", "DROP TABLE IF EXISTS nothing, sales", "DROP SCHEMA IF EXISTS nothing, private",
	} {
		bob.fails(sql, "must be owner")
	}
	bob.fails("LOCK TABLE nothing, sales", "permission denied for table sales")

	admin.fails("DROP ROLE bob", "privileges for dashboard store")
	admin.fails("DROP ROLE ann", "owner of dashboard store")
	admin.do("REASSIGN OWNED BY ann TO bob", "DROP OWNED BY ann", "DROP ROLE ann")
	bob.gets("SHOW GRANTS ON DASHBOARD store", "[[store dashboard bob OWNER  ]]")
	admin.do("DROP OWNED BY bob")
	admin.gets("SHOW DASHBOARDS", "[]")

	process.Eventually(t, func() error {
		audit, err := admin.try("SELECT role, action, object, outcome FROM _audit WHERE action <> 'LOGIN'")
		for _, want := range []string{
			"ann CREATE DASHBOARD shop ok", "ann GRANT SELECT ON DASHBOARD shop TO bob ok", "ann ALTER DASHBOARD shop RENAME TO store ok",
			"bob ALTER DASHBOARD store ADD PANEL one ok", "bob ALTER DASHBOARD shop permission denied", "GRANT UPDATE ON DASHBOARD shop TO bob]",
		} {
			if !strings.Contains(audit, want) {
				return fmt.Errorf("the audit log lacks %q: %s (%v)", want, audit, err)
			}
		}
		return nil
	})
}

func TestExportSurvivesImportRestartAndRestore(t *testing.T) {
	n := process.Start(t, "--partitions", "1")
	n.SQL(`CREATE STREAM "odd ""name" (at TIMESTAMPTZ, note TEXT)`)
	n.SQL(`%s`, `CREATE DASHBOARD "Sales / ""EU""" WITH (title = 'it''s <b>\', time_range = '7 days') (
		PANEL "select" WITH (unit = '%', width = 12) AS (SELECT at, 'two
 lines)' FROM "odd ""name" WHERE at >= $1 /* ( */ ORDER BY 1), PANEL b AS (VALUES (1)))`)
	n.SQL(`ALTER STREAM "odd ""name" RENAME TO notes`)
	export := func(n *process.Node) string { return n.SQL(`SHOW CREATE DASHBOARD "Sales / ""EU"""`)[0][1] }
	want := export(n)
	if !strings.Contains(want, "'two\n lines)' FROM notes WHERE") {
		t.Fatalf("the export has another query:\n%s", want)
	}
	same := func(after string, n *process.Node) {
		if got := export(n); got != want {
			t.Errorf("after %s:\n%s\nwant:\n%s", after, got, want)
		}
	}
	n.Kill()
	n.Restart()
	same("a restart", n)

	archive, restored := t.TempDir(), process.New(t, "--partitions", "1")
	for _, args := range [][]string{{"backup", archive, "--addr", n.GRPC}, {"restore", archive, "--data", restored.Dir}} {
		process.Output(t, n.Program, args...)
	}
	restored.Restart()
	same("a restore", restored)

	n.SQL(`DROP DASHBOARD "Sales / ""EU"""`)
	n.SQL("%s", want)
	same("an import", n)
}
