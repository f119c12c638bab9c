package privileges

import (
	"fmt"
	"strings"
	"testing"
)

func TestMaterializedViewsOverDefiners(t *testing.T) {
	t.Parallel()
	c := start(t)
	keeper, ann := c.role("keeper", "CREATE ON SCHEMA public"), c.role("ann", "CREATE ON SCHEMA public")
	c.admin.do("CREATE TABLE t (id INT PRIMARY KEY, note TEXT); INSERT INTO t VALUES (1, '%s'), (2, '%s'); GRANT SELECT ON t TO keeper", visible, hidden)
	keeper.do(`CREATE FUNCTION notes() RETURNS SETOF TEXT LANGUAGE sql SECURITY DEFINER BEGIN ATOMIC SELECT note FROM t WHERE id = 1; END;
		CREATE VIEW shown AS SELECT note FROM t WHERE id = 1; CREATE VIEW as_caller WITH (security_invoker) AS TABLE t; GRANT SELECT ON shown, as_caller TO ann`)
	ann.do("CREATE MATERIALIZED VIEW by_function AS SELECT * FROM notes(); CREATE MATERIALIZED VIEW by_view AS TABLE shown")
	ann.refused("42501", "permission denied for table t", "CREATE MATERIALIZED VIEW mine AS TABLE as_caller")
	ann.refused("42501", "permission denied for table t", "CREATE MATERIALIZED VIEW mine AS SELECT note FROM notes(), t")
	ann.awaits("TABLE by_function", visible, true)
	if plan := ann.do("EXPLAIN ANALYZE SELECT * FROM notes()"); !strings.Contains(plan, "hides the other measurements") {
		t.Errorf("EXPLAIN ANALYZE shows what the function reads: %s", plan)
	}
	for _, step := range []struct{ view, lose, regain string }{
		{"by_function", "REVOKE EXECUTE ON FUNCTION notes FROM PUBLIC", "GRANT EXECUTE ON FUNCTION notes TO ann"},
		{"by_function", "REVOKE SELECT ON t FROM keeper", "GRANT SELECT ON t TO keeper"},
		{"by_function", "ALTER TABLE t ENABLE ROW LEVEL SECURITY", "ALTER TABLE t DISABLE ROW LEVEL SECURITY"},
		{"by_function", "ALTER FUNCTION notes SECURITY INVOKER", "ALTER FUNCTION notes SECURITY DEFINER"},
		{"by_function", "ALTER FUNCTION notes OWNER TO ann", "ALTER FUNCTION notes OWNER TO keeper; GRANT EXECUTE ON FUNCTION notes TO ann"},
		{"by_view", "ALTER VIEW shown SET (security_invoker)", "ALTER VIEW shown RESET (security_invoker)"},
	} {
		c.admin.do("%s", step.lose)
		ann.refused("42501", "permission denied", "TABLE "+step.view)
		c.admin.do("%s", step.regain)
		ann.expect("TABLE "+step.view, visible)
	}
	c.admin.do("ALTER TABLE t RENAME TO u; ALTER FUNCTION notes SECURITY DEFINER")
	c.Restart()
	ann = c.as("ann")
	ann.expect("SELECT notes()", visible)
	ann.expect("TABLE by_function", visible)
	if text := ann.do("SHOW CREATE FUNCTION notes") + c.as("keeper").do("SHOW CREATE VIEW as_caller"); strings.Count(text, "SECURITY DEFINER") != 1 || !strings.Contains(text, "security_invoker") {
		t.Errorf("SHOW CREATE returned %s", text)
	}
	ann.do("CREATE FUNCTION boss() RETURNS TEXT SECURITY DEFINER RETURN current_user")
	ann.refused("0A000", "function's owner", "CREATE TABLE stamped (who TEXT DEFAULT boss()); INSERT INTO stamped DEFAULT VALUES")
}

func TestNewDefinerWaitsForCommit(t *testing.T) {
	t.Parallel()
	c := start(t)
	ann := c.role("ann")
	for i, end := range []string{"COMMIT", "REVOKE ALL ON FUNCTION f1 FROM PUBLIC; COMMIT", "ROLLBACK"} {
		call := fmt.Sprintf("SELECT f%d()", i)
		c.admin.do("BEGIN; CREATE FUNCTION f%d() RETURNS TEXT SECURITY DEFINER RETURN current_user; CREATE FUNCTION g%[1]d() RETURNS INT RETURN 1", i)
		ann.expect(fmt.Sprintf("SELECT g%d()", i), "1")
		ann.refused("42501", "GRANT EXECUTE ON FUNCTION f", call)
		if c.admin.do("%s", end); i > 0 {
			ann.refused("42501", "permission denied for function", call)
			c.admin.do("GRANT EXECUTE ON FUNCTION f%d() TO PUBLIC", i)
		}
		ann.expect(call, "admin")
	}
}

func TestDefinerIgnoresOtherRolesObjects(t *testing.T) {
	t.Parallel()
	c := start(t)
	ann := c.role("ann", "CREATE ON SCHEMA public")
	ann.do("CREATE FUNCTION lower(t TEXT) RETURNS TEXT RETURN 'redirected'")
	c.admin.do(`CREATE TABLE t (note TEXT); INSERT INTO t VALUES ('Ab');
		CREATE FUNCTION f() RETURNS TEXT LANGUAGE sql SECURITY DEFINER SET search_path = '' AS 'SELECT lower(note) || upper(note) || note::tsvector::text FROM public.t'`)
	ann.do("CREATE FUNCTION upper(t TEXT) RETURNS TEXT RETURN 'redirected'; CREATE DOMAIN tsvector AS TEXT CHECK (VALUE::int > 0); CREATE TEMP TABLE t (note TEXT)")
	ann.expect("SELECT f()", "abAB'Ab'")
}
