package privileges

import (
	"bufio"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

// filteringRoutes are the routes of the matrix that apply policies. All others must refuse a role that has any.
var filteringRoutes = []string{"PostgreSQL", "COPY TO", "gRPC SQL", "console worksheet", "console download", "gRPC Subscribe"}

func TestMatrixUnderRestrictions(t *testing.T) {
	t.Parallel()
	c := start(t)
	c.admin.do(createAcc + "; ALTER TABLE acc ENABLE ROW LEVEL SECURITY; CREATE POLICY own ON acc USING (id = 0); INSERT INTO acc VALUES (0, 0), (1, 0)")
	byRows, byColumns := c.role("by_rows", "ALL ON acc"), c.role("by_columns", "ALL (id) ON acc")
	c.admin.do("ALTER ROLE by_columns BYPASSRLS")
	for _, r := range routes {
		for _, op := range operations {
			if r.records && op.record == "" || !r.records && op.sql == "" || r.only != nil && !slices.Contains(r.only, op.name) {
				continue
			}
			key := map[bool]int{true: 1, false: 2}[op.exists]
			harmless := slices.Contains(filteringRoutes, r.name) && op.name != "insert" && op.name != "upsert" // it finds no row
			if err := r.do(byRows, op, key); (err == nil) != harmless {
				t.Errorf("%s of a hidden row by %s: %v", op.name, r.name, err)
			}
			if r.do(byColumns, op, key) == nil {
				t.Errorf("%s of a hidden column by %s has succeeded", op.name, r.name)
			}
		}
	}
	if got := fmt.Sprint(c.rows()); got != "map[0:0 1:0]" {
		t.Errorf("the rows have changed: %s", got)
	}
}

// hidden and visible are in the rows of notes. No statement of the tests contains the first.
const hidden, visible = "kumquat", "parsnip"

// startWithNotes returns a cluster with the stream s, the table t and the materialized view v, in each of which ann sees one row.
func startWithNotes(t *testing.T) (*cluster, *user) {
	c := start(t)
	c.admin.do(`CREATE STREAM s (id BIGINT, who TEXT, note TEXT, at TIMESTAMPTZ, WATERMARK FOR at AS at) WITH (key = 'note');
		CREATE TABLE t (id BIGINT PRIMARY KEY, who TEXT, note TEXT); CREATE INDEX ON t (note);
		CREATE MATERIALIZED VIEW v AS SELECT id, who, max(note) AS note FROM s GROUP BY 1, 2; CREATE QUEUE q ON s;
		CREATE VIEW recorded AS WITH c AS CHANGELOG FROM t SELECT 1 AS one FROM c`)
	ann := c.role("ann", "ALL ON ALL TABLES IN SCHEMA public", "CREATE ON SCHEMA public")
	ann.do("CREATE VIEW earlier AS TABLE t; CREATE MATERIALIZED VIEW earlier_copy AS TABLE earlier")
	c.admin.do("INSERT INTO t VALUES (1, 'ann', '%s'), (2, 'bob', '%s'), (3, NULL, '%[2]s'); INSERT INTO s SELECT *, now() FROM t", visible, hidden)
	c.admin.http("/ingest/s", `{"id": "`+hidden+`"}`)
	for _, name := range []string{"s", "t", "v"} {
		c.admin.do("ALTER TABLE %s ENABLE ROW LEVEL SECURITY; CREATE POLICY own ON %[1]s USING (lower(who) = current_user)", name)
	}
	c.admin.awaits("TABLE v", hidden, true)
	return c, ann
}

// watch opens a dashboard until the test ends, and returns its first event with the visible row.
func (u *user) watch(dashboard string) (event string) {
	req, err := http.NewRequestWithContext(u.context(), http.MethodGet, "http://"+u.c.HTTP+"/dashboards/"+dashboard+"?live="+u.name+dashboard, nil)
	must(u.t, err)
	req.SetBasicAuth(u.name, u.password)
	resp, err := http.DefaultClient.Do(req)
	must(u.t, err)
	u.t.Cleanup(func() { resp.Body.Close() })
	for lines := bufio.NewScanner(resp.Body); lines.Scan() && (lines.Text() != "" || !strings.Contains(event, visible)); {
		event += lines.Text()
	}
	return event
}

func TestHiddenRowsAppearNowhere(t *testing.T) {
	t.Parallel()
	c, ann := startWithNotes(t)
	judge := func(what, got string, filters bool) {
		t.Helper()
		if strings.Contains(got, hidden) || filters && !strings.Contains(got, visible) {
			t.Errorf("%s: %.600s", what, got[max(0, strings.Index(got, hidden)-300):])
		}
	}
	for _, name := range []string{"s", "t", "v"} {
		for _, sql := range []string{
			"TABLE @", "SELECT * FROM @ AS OF TICK " + ann.do("SELECT current_tick()"), "SELECT note FROM @ WHERE CASE WHEN id = 1 THEN true ELSE note::int > 0 END",
			"SELECT b.note FROM @ a JOIN @ b ON a.note = b.note AND replace(a.note, 'parsnip', '1')::int = b.id", "SELECT min(note) FROM @",
			"CREATE TABLE copy_@ AS TABLE @; TABLE copy_@", "CREATE FUNCTION f_@() RETURNS TEXT LANGUAGE sql AS 'SELECT min(note) FROM @'; SELECT f_@()",
			"CREATE METRIC m_@ AS SELECT note, id AS value FROM @; SELECT series FROM promql('m_@')",
		} {
			sql = strings.ReplaceAll(sql, "@", name)
			_, _ = c.admin.try("%s", strings.TrimPrefix(sql, "CREATE")) // its plan, which is not filtered, enters the cache
			judge(sql, fmt.Sprint(ann.try("%s", sql)), true)
		}
		var copied strings.Builder
		_, err := ann.postgres().CopyTo(ann.context(), &copied, "COPY "+name+" TO STDOUT")
		judge("COPY "+name, fmt.Sprint(copied.String(), err), true)
		c.admin.do("CREATE DASHBOARD d_%s (PANEL p AS (SELECT note FROM %[1]s)); GRANT SELECT ON DASHBOARD d_%[1]s TO ann", name)
		c.admin.watch("d_" + name)
		judge("dashboard over "+name, ann.watch("d_"+name), true)
		for _, page := range []string{"/", "/streams/@", "/streams/@/search?q=kum", "/streams/@/columns", "/streams/@/partitions", "/streams/@/dead", "/views/@", "/metrics/views/@", "/queues", "/queues/q"} {
			judge(page, fmt.Sprint(ann.http(strings.ReplaceAll(page, "@", name), "")), false)
		}
		probe := func(id string) string {
			return strings.ReplaceAll(ann.do("EXPLAIN ANALYZE SELECT note FROM %s WHERE id + 1000 = %s", name, id), id, "")
		}
		if present, absent := probe("1002"), probe("1009"); present != absent || !strings.HasPrefix(present, "0 rows") {
			t.Errorf("EXPLAIN ANALYZE differs for a hidden row:\n%s\n%s", present, absent)
		}
		ann.refused("42501", "row-level security", "CREATE MATERIALIZED VIEW mine AS TABLE "+name)
		ann.refused("42501", "row-level security", "CREATE QUEUE mine ON "+name)
	}
	for name := range strings.Lines(c.admin.do("SELECT relname FROM pg_class WHERE relnamespace = 'public'::regnamespace")) {
		judge(name, fmt.Sprint(ann.try("TABLE %s", name)), false)
	}
	ann.expect("SELECT note FROM earlier", visible)
	ann.expect("SELECT note FROM queue_jobs('q')", visible)
	ann.expect("RECEIVE 9 FROM q RETURNING note", visible)
	ann.expect("SELECT count(*) FROM TUMBLE(s, at, INTERVAL '1 day') GROUP BY window_start, window_end", "1")
	for _, sql := range []string{"TABLE earlier_copy", "TABLE q_dead", "SELECT * FROM dead_letters('s')", "WITH c AS CHANGELOG FROM t TABLE c", "CREATE SINK k FROM earlier WITH (connection = x)",
		"CREATE ALERT a AS TABLE t", "INSERT INTO s VALUES (9, 'bob')", "INSERT INTO t VALUES (2, 'ann') ON CONFLICT (id) DO UPDATE SET who = 'ann' WHERE t.note::int > 0", "SET row_security = off; TABLE t",
	} {
		ann.refused("42501", "row-level security", sql)
	}
}

// Column files evaluate conditions on their dictionaries, which have the values of hidden rows too.
func TestPoliciesOverColumnFiles(t *testing.T) {
	t.Parallel()
	c := start(t)
	c.admin.do(`CREATE STREAM s (who TEXT, note TEXT) WITH (key = 'who', seal_after = '1 second', partitions = 1);
		INSERT INTO s SELECT (ARRAY['ann', 'bob'])[g %% 2 + 1], (ARRAY['7', '%s'])[g %% 2 + 1] FROM generate_series(1, 40000) g;
		ALTER STREAM s ENABLE ROW LEVEL SECURITY; CREATE POLICY own ON s USING (who || length(note) = 'ann1')`, hidden)
	c.admin.awaits("EXPLAIN ANALYZE SELECT max(note) FROM s", "column file", true)
	ann := c.role("ann", "SELECT ON s")
	for _, sql := range []string{"SELECT count(*) FROM s", "SELECT count(*) FROM s WHERE note::int = 7", "SELECT count(*) FROM s GROUP BY note::int", "SELECT count(*) FROM s WHERE note NOT LIKE 'k\\'"} {
		ann.expect(sql, "20000")
	}
	ann.expect("SELECT note FROM s ORDER BY note::int DESC LIMIT 1", "7")
}

func TestSubscriptionsFollowPolicies(t *testing.T) {
	t.Parallel()
	c, _ := startWithNotes(t)
	subscribe := func(to string) *user {
		u := c.as("ann")
		u.do("BEGIN; DECLARE c CURSOR FOR SUBSCRIBE TO %s", to)
		return u
	}
	next := func(u *user, want string) {
		t.Helper()
		if got := u.do("FETCH 1 FROM c"); !strings.HasSuffix(got, want) {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	readers := []*user{subscribe("t"), subscribe("earlier")}
	for _, step := range [][2]string{
		{"SELECT 1", "|1|1|ann|" + visible}, {"UPDATE t SET who = 'bob'", "|-1|1|ann|" + visible},
		{"CREATE POLICY writes ON t FOR INSERT WITH CHECK (true); INSERT INTO t VALUES (4, 'bob', 'x'), (5, 'ann', 'y')", "|1|5|ann|y"},
	} {
		c.admin.do("%s", step[0])
		for _, u := range readers {
			next(u, step[1])
		}
	}
	c.admin.do("ALTER POLICY own ON t USING (false)")
	for _, u := range readers {
		u.refused("42501", "subscribe again", "FETCH 1 FROM c")
	}
	c.admin.do("ALTER TABLE t DISABLE ROW LEVEL SECURITY; DELETE FROM t WHERE id <> 5")
	whole := subscribe("t")
	next(whole, "|y")
	c.admin.do("ALTER TABLE t ENABLE ROW LEVEL SECURITY")
	whole.refused("42501", "subscribe again", "FETCH 1 FROM c")
}

func TestRestrictionsSurviveChanges(t *testing.T) {
	t.Parallel()
	c := start(t)
	keeper, ann := c.role("keeper", "CREATE ON SCHEMA public"), c.role("ann")
	keeper.do(`CREATE TABLE teams (team INT PRIMARY KEY); INSERT INTO teams VALUES (1); GRANT SELECT ON teams TO ann;
		CREATE TABLE t (id SERIAL PRIMARY KEY, team INT, n INT, secret TEXT, UNIQUE (n, secret), CHECK (n < length(secret))); INSERT INTO t (team, n, secret) VALUES (1, 1, '%s'), (2, NULL, '%[1]s'), (2, 3, '%[1]s');
		GRANT SELECT (id, n), UPDATE (n), INSERT (team) ON t TO ann; CREATE FUNCTION same(a BIGINT) RETURNS BIGINT RETURN a`, hidden)
	keeper.do("BEGIN; ALTER TABLE t ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY; CREATE POLICY p ON t TO ann USING (same(t.team) IN (TABLE teams)); COMMIT")
	for _, sql := range []string{"UPDATE t SET n = 3", "UPDATE t SET n = 99"} {
		if _, err := ann.try("%s", sql); !strings.HasPrefix(process.SQLState(err), "23") || strings.Contains(fmt.Sprintf("%#v", err), hidden) {
			t.Errorf("%s: %#v", sql, err)
		}
	}
	// The owner sees no row, but its changes of the table must.
	keeper.expect("SELECT count(*) FROM t", "0")
	keeper.refused("23502", "", "ALTER TABLE t ALTER n SET NOT NULL")
	keeper.refused("23505", "", "ALTER TABLE t ADD UNIQUE (team)")
	keeper.refused("23514", "", "ALTER TABLE t ADD CHECK (team = 1)")
	keeper.refused("23503", "", "ALTER TABLE t ADD FOREIGN KEY (team) REFERENCES teams")
	keeper.do("ALTER TABLE t ADD extra UUID DEFAULT gen_random_uuid()")
	c.admin.expect("SELECT count(DISTINCT extra) FROM t", "3")
	for _, sql := range []string{"DROP TABLE teams", "DROP FUNCTION same", "ALTER TABLE t DROP team", "DROP ROLE ann"} {
		c.admin.refused("2BP01", `policy "p"`, sql)
	}
	for _, sql := range []string{
		"ALTER TABLE t RENAME TO u", "ALTER TABLE teams RENAME TO groups", "CREATE TABLE teams AS SELECT 2 AS team", "ALTER FUNCTION same RENAME TO other",
		"ALTER TABLE u ALTER team TYPE BIGINT", "ALTER TABLE u DROP extra", "ALTER TABLE groups ADD label TEXT", "ALTER POLICY p ON u RENAME TO q",
	} {
		keeper.do("%s", sql)
		ann.expect("SELECT id, n FROM u", "1|1")
	}
	keeper.do("ALTER TABLE u RENAME n TO m; ALTER TABLE u ADD n INT")
	c.Restart()
	admin, ann := c.as("admin"), c.as("ann")
	ann.expect("INSERT INTO u (team) VALUES (1); SELECT count(id), max(m) FROM u", "2|1")
	ann.refused("42501", "GRANT SELECT (n) ON u", "SELECT n FROM u")
	ann.refused("42501", "must be owner", "DROP POLICY q ON u")
	admin.expect("SELECT tablename, policyname, roles, cmd FROM pg_policies", "u|q|{ann}|ALL")
	admin.expect("SHOW POLICIES", "u|t|t|q|f")
	admin.do("ALTER POLICY q ON u USING (EXISTS (SELECT FROM u))")
	ann.refused("42P17", "infinite recursion", "SELECT id FROM u")
	admin.expect("DROP OWNED BY ann; DROP ROLE ann; SELECT count(*) FROM pg_policy", "0")
	admin.expect("CREATE POLICY p ON u USING (true); DROP TABLE u; CREATE TABLE u (id INT); SHOW POLICIES", "")
}

func TestPolicyWithSettingAndEnum(t *testing.T) {
	t.Parallel()
	c := start(t)
	c.admin.do(`CREATE TYPE stage AS ENUM ('draft', 'final'); CREATE TABLE t (tenant INT, s stage, unused INT); INSERT INTO t VALUES (1, 'final'), (1, 'draft'), (2, 'final');
		ALTER TABLE t ENABLE ROW LEVEL SECURITY; CREATE POLICY p ON t USING (tenant = current_setting('app.tenant')::int AND s = 'final'::stage)`)
	c.admin.do("ALTER TABLE t DROP unused")
	app := c.role("app", "SELECT ON t")
	app.refused("42704", "ERROR: unrecognized configuration parameter", "TABLE t")
	for _, tenant := range []string{"1", "2"} {
		app.expect("BEGIN; SET LOCAL app.tenant = "+tenant+"; TABLE t", tenant+"|final")
		app.do("COMMIT")
	}
}

func TestPolicyOfReplacedView(t *testing.T) {
	t.Parallel()
	c, ann := startWithNotes(t)
	c.admin.do("CREATE OR REPLACE MATERIALIZED VIEW v AS SELECT id, who, min(note) AS note, count(*) AS n FROM s GROUP BY 1, 2")
	ann.awaits("SELECT n FROM v", "1", true)
	ann.expect("SELECT note FROM v", visible)
	if _, err := c.admin.try("CREATE OR REPLACE MATERIALIZED VIEW v AS SELECT note FROM s"); err == nil {
		t.Error("a replacement has removed a policy's column")
	}
}

func TestFailedViewQuotesNothing(t *testing.T) {
	t.Parallel()
	c := start(t)
	c.admin.do(`CREATE STREAM s (id BIGINT); CREATE FUNCTION loops(n BIGINT) RETURNS BIGINT LANGUAGE javascript AS $$ for (;;) {} $$;
		CREATE MATERIALIZED VIEW old AS SELECT sum(loops(id)) FROM s; ALTER MATERIALIZED VIEW old ENABLE ROW LEVEL SECURITY;
		CREATE POLICY p ON old USING (sum > 0); ALTER MATERIALIZED VIEW old RENAME TO v`)
	ann := c.role("ann", "SELECT ON v")
	c.admin.do("INSERT INTO s VALUES (1)")
	c.admin.awaits("SHOW VIEWS", "CPU time", true)
	if _, err := ann.try("TABLE v"); err == nil || !strings.Contains(err.Error(), "SHOW VIEWS has the cause") {
		t.Errorf("a restricted reader got %v", err)
	}
}

func TestReadAudit(t *testing.T) {
	t.Parallel()
	c := start(t)
	c.admin.do(createAcc + "; INSERT INTO acc SELECT generate_series(1, 50), 0; CREATE TABLE other (id INT); CREATE VIEW through AS TABLE acc; ALTER TABLE acc ENABLE READ AUDIT")
	writer, want := c.role("writer", "INSERT ON acc", "SELECT ON other"), []string{"viewer"}
	writer.do("INSERT INTO acc VALUES (0, 0); TABLE other")
	writer.refused("42501", "", "TABLE acc")
	writer.refused("42501", "superuser", "ALTER TABLE acc DISABLE READ AUDIT")
	c.role("viewer", "SELECT ON through").do("TABLE through")
	for i, r := range routes {
		if name := fmt.Sprint("reader", i); !r.records && (r.only == nil || r.only[0] == "read") {
			must(t, r.do(c.role(name, "SELECT ON acc"), operations[0], 1))
			want = append(want, name)
		}
	}
	slices.Sort(want)
	c.admin.awaits("SELECT array_agg(DISTINCT role ORDER BY role), max(object) FROM _audit WHERE action = 'READ'", "{"+strings.Join(want, ",")+"}|acc", true)
}
