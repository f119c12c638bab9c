package projects

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

const protectedCluster = `
CREATE ROLE ana; CREATE ROLE bob; CREATE ROLE "Ops Team"; CREATE ROLE sales; CREATE ROLE interns; CREATE ROLE app;
GRANT sales TO ana, bob; GRANT interns TO bob; GRANT pg_read_all_data TO "Ops Team"; GRANT CREATE ON SCHEMA public TO app;
CREATE RESOURCE GROUP slow WITH (cpu_weight = 5, memory_share = 20, hold = '90 minutes'); ALTER ROLE app SET resource_group = slow;
CREATE SCHEMA hr; GRANT USAGE ON SCHEMA hr TO sales;
CREATE TABLE hr.people (name TEXT PRIMARY KEY, region TEXT, salary INT); GRANT SELECT (name, region) ON hr.people TO sales;
CREATE TABLE old_orders (id INT GENERATED ALWAYS AS IDENTITY (MAXVALUE 1000) PRIMARY KEY, region TEXT, total INT);
GRANT SELECT, INSERT, UPDATE (total) ON old_orders TO sales; GRANT USAGE ON SEQUENCE old_orders_id_seq TO ana; GRANT SELECT ON old_orders TO app WITH GRANT OPTION;
CREATE FUNCTION is_small(n INT) RETURNS BOOLEAN RETURN n < 100; ALTER FUNCTION is_small(INT) OWNER TO app;
ALTER TABLE old_orders ENABLE ROW LEVEL SECURITY, ENABLE READ AUDIT;
CREATE POLICY by_region ON old_orders TO sales USING (old_orders.region IN (SELECT region FROM hr.people WHERE people.name = current_user));
CREATE POLICY small ON old_orders AS RESTRICTIVE TO interns USING (is_small(total)) WITH CHECK (false);
CREATE POLICY west ON old_orders FOR SELECT TO app USING (region = 'west');
ALTER TABLE old_orders RENAME TO orders; ALTER TABLE hr.people RENAME TO staff; ALTER FUNCTION is_small(INT) RENAME TO is_minor;
CREATE VIEW by_app WITH (security_barrier) AS SELECT id FROM orders; ALTER VIEW by_app OWNER TO app; GRANT SELECT ON by_app TO PUBLIC;
CREATE MATERIALIZED VIEW totals AS SELECT region, sum(total) FROM orders GROUP BY region; ALTER MATERIALIZED VIEW totals SET (resource_group = slow);
GRANT SELECT ON totals TO sales; ALTER TABLE totals ENABLE ROW LEVEL SECURITY; CREATE POLICY east ON totals TO ana USING (region = 'east');
CREATE MATERIALIZED VIEW history AS WITH c AS CHANGELOG FROM orders SELECT count(*) > 0 AS changed FROM c; GRANT SELECT ON orders_changelog TO app;
CREATE TABLE notes (text TEXT); ALTER TABLE notes OWNER TO app; ALTER TABLE notes ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY;
CREATE STREAM tasks (n INT); CREATE QUEUE work ON tasks; GRANT INSERT ON tasks TO app; ALTER QUEUE work OWNER TO app; GRANT SELECT, UPDATE ON work TO bob;
CREATE FUNCTION visible() RETURNS BIGINT LANGUAGE sql SECURITY DEFINER SET search_path = '' AS 'SELECT count(*) FROM public.orders';
ALTER FUNCTION visible() OWNER TO app; REVOKE EXECUTE ON FUNCTION visible() FROM PUBLIC; GRANT EXECUTE ON FUNCTION visible() TO interns;
CREATE FUNCTION payroll() RETURNS BIGINT LANGUAGE sql AS 'SELECT sum(salary) FROM hr.staff'; ALTER FUNCTION payroll() SECURITY DEFINER;
CREATE VIEW as_reader AS SELECT id FROM orders; ALTER VIEW as_reader SET (security_invoker); GRANT SELECT ON as_reader TO PUBLIC;
CREATE DOMAIN positive AS INT CHECK (VALUE > 0); ALTER DOMAIN positive OWNER TO app`

const protectedRows = `INSERT INTO hr.staff VALUES ('ana', 'east', 1), ('bob', 'west', 2); INSERT INTO notes VALUES ('secret');
INSERT INTO orders (region, total) VALUES ('east', 10), ('east', 500), ('west', 20), ('west', 700)`

// abilities returns the outcome of some statements for each role.
func abilities(n *process.Node) (out string) {
	for _, role := range []string{"ana", "bob", `"Ops Team"`, "interns", "app"} {
		for _, statement := range []string{
			"SELECT * FROM orders ORDER BY 1", "SELECT * FROM by_app ORDER BY 1", "SELECT * FROM totals ORDER BY 1", "SELECT * FROM notes", "SELECT count(*) FROM history",
			"SELECT name FROM hr.staff ORDER BY 1", "SELECT salary FROM hr.staff ORDER BY 1", "UPDATE orders SET total = total WHERE total < 100 RETURNING id",
			"UPDATE orders SET region = region", "INSERT INTO orders (region, total) VALUES ('north', 1)", "INSERT INTO tasks VALUES (1)", "CREATE VIEW mine AS SELECT 1",
			"SELECT visible()", "SELECT payroll()", "SELECT * FROM as_reader ORDER BY 1", "COMMENT ON FUNCTION is_minor(INT) IS NULL", "ALTER QUEUE work SET (max_attempts = 3)",
		} {
			rows, err := n.Try("SET ROLE " + role + "; " + statement)
			out += fmt.Sprintf("%s: %s: %v %v\n", role, statement, rows, err)
		}
	}
	return out + lines(n.SQL("SHOW POLICIES"))
}

// A cluster that is built from a dump lets each role do and see what its origin does.
func TestDumpIsAsProtectedAsItsOrigin(t *testing.T) {
	t.Parallel()
	origin, built := process.Start(t, "--partitions", "2"), process.Start(t, "--partitions", "2")
	origin.SQL(protectedCluster)
	u := newUser(t, origin)
	u.run("dump", ".")
	u.run("plan", "--check")
	u.run("apply", "--addr", built.GRPC)
	u.run("plan", "--check", "--addr", built.GRPC)
	if got, want := lines(built.SQL("DUMP PROJECT")), lines(origin.SQL("DUMP PROJECT")); got != want {
		t.Errorf("the new cluster has\n%s\nwant\n%s", got, want)
	}
	origin.SQL(protectedRows)
	built.SQL(protectedRows)
	got, want := abilities(built), strings.ReplaceAll(abilities(origin), "old_orders", "orders")
	for line := range strings.Lines(got + want) {
		if inNew := strings.Contains(got, line); inNew != strings.Contains(want, line) {
			t.Errorf("only one cluster (the new one: %v) has %s", inNew, line)
		}
	}
	for _, known := range []string{
		"bob: SELECT * FROM orders ORDER BY 1: [[3 west 20]] <nil>", "interns: SELECT * FROM by_app ORDER BY 1: [[3] [4]] <nil>",
		"interns: SELECT visible(): [[2]] <nil>", "ana: SELECT visible(): [] ERROR: permission denied", "ana: SELECT * FROM as_reader ORDER BY 1: [[1] [2]] <nil>",
	} {
		if !strings.Contains(got, known) {
			t.Errorf("%s\nlacks %s", got, known)
		}
	}
	u.write("rules.test", "sql\nSELECT count(*) FROM orders\n----\n")
	u.run("test", "--rewrite")
}

// While views are built, and after the job is canceled, no role reads more than both the old and the new project allow.
func TestAccessDuringApply(t *testing.T) {
	t.Parallel()
	n := process.Start(t, "--partitions", "2")
	u := newUser(t, n)
	u.write("a.sql", `CREATE ROLE ana; CREATE ROLE bob; CREATE ROLE eve; CREATE ROLE late; CREATE ROLE readers;
		CREATE TABLE t (k TEXT PRIMARY KEY, v INT); INSERT INTO t VALUES ('ana', 1), ('bob', 2), ('eve', 3);
		CREATE MATERIALIZED VIEW base AS SELECT k, v FROM t;
		CREATE MATERIALIZED VIEW shown AS SELECT k FROM base WHERE v < 3;
		GRANT SELECT ON shown TO ana, eve, readers; GRANT SELECT ON t TO ana;`)
	u.run("apply")
	u.edit("a.sql", "v < 3", "v > 1")
	u.edit("a.sql", "shown TO ana, eve, readers; GRANT SELECT ON t TO ana;", `shown TO bob, eve, readers; GRANT SELECT ON t TO bob; GRANT readers TO late;
		ALTER TABLE shown ENABLE ROW LEVEL SECURITY; CREATE POLICY own ON shown USING (k = current_user);`)
	expect := func(when string, want ...string) func() error {
		return func() error {
			var got []string
			for _, role := range []string{"ana", "bob", "eve", "late"} {
				for _, relation := range []string{"shown", "t"} {
					if rows, err := n.Try("SET ROLE " + role + "; SELECT count(*) FROM " + relation); err == nil {
						got = append(got, role+" "+relation+" "+rows[0][0])
					} else if !strings.Contains(err.Error(), "permission denied") {
						return err
					}
				}
			}
			if fmt.Sprint(got) != fmt.Sprint(want) {
				return fmt.Errorf("%s, the roles read %q, want %q", when, got, want)
			}
			return nil
		}
	}
	must(t, expect("before", "ana shown 2", "ana t 3", "eve shown 2")())

	n.SQL("CREATE MATERIALIZED VIEW gate AS SELECT count(*) AS n FROM t; ALTER MATERIALIZED VIEW gate PAUSE")
	u.write("b.sql", "CREATE MATERIALIZED VIEW waits AS SELECT n FROM gate;")
	u.edit("a.sql", "CREATE ROLE ana;", "CREATE ROLE ana; CREATE MATERIALIZED VIEW gate AS SELECT count(*) AS n FROM t;")
	u.run("apply", "--detach")
	job := ""
	process.Eventually(t, func() error {
		for _, j := range n.Show("SHOW JOBS") {
			if j["step"] == "build views" && j["state"] == "running" {
				job = j["id"]
				return nil
			}
		}
		return fmt.Errorf("no job builds views: %v", n.Show("SHOW JOBS"))
	})
	must(t, expect("during the build", "bob t 3", "eve shown 0")())
	n.SQL("CANCEL JOB " + job)
	must(t, expect("after the cancellation", "bob t 3", "eve shown 0")())

	n.SQL("ALTER MATERIALIZED VIEW gate RESUME")
	process.Eventually(t, func() error {
		_, err := u.try("apply")
		return err
	})
	must(t, expect("afterwards", "bob shown 1", "bob t 3", "eve shown 1", "late shown 0")())
}
