package projects

import (
	"errors"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

// expect runs a command, and checks whether it succeeds and that its output matches a pattern.
func (u *user) expect(succeeds bool, pattern string, args ...string) {
	u.t.Helper()
	if out, err := u.try(args...); (err == nil) != succeeds || !regexp.MustCompile("(?s)"+pattern).MatchString(out) {
		u.t.Errorf("millrace %q: %v, want %q in:\n%s", args, err, pattern, out)
	}
}

func exitStatus(t *testing.T, err error) int {
	t.Helper()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return exit.ExitCode()
	}
	must(t, err)
	return 0
}

// The script of the generated workflow runs as GitHub would run it.
func TestWorkflowStopsALoss(t *testing.T) {
	t.Parallel()
	u := newUser(t, process.Start(t, "--partitions", "1"))
	u.run("init")
	_, script, _ := strings.Cut(u.read(".github/workflows/millrace.yml"), `ca.crt"`+"\n")
	expect := func(event, allowed string, want int) {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), "sh", "-ec", `millrace() { "$BINARY" "$@"; }; `+script)
		cmd.Dir, cmd.Env = u.dir, slices.Concat(os.Environ(), u.env, []string{"BINARY=" + process.Binary(t), "GITHUB_EVENT_NAME=" + event, "ALLOW_DATA_LOSS=" + allowed})
		if out, err := cmd.CombinedOutput(); exitStatus(t, err) != want {
			t.Fatalf("%s, allowing %q: %v, want status %d:\n%s", event, allowed, err, want, out)
		}
	}
	u.write("extra.sql", "CREATE STREAM extra (v BIGINT);")
	expect("pull_request", "", 0)
	expect("push", "", 0)
	u.write("extra.sql", "")
	expect("pull_request", "", 3)
	expect("push", "", 1)
	expect("pull_request", "extra", 0)
	expect("push", "extra", 0)
	u.run("plan", "--check")
}

func TestDropsNeedConsent(t *testing.T) {
	t.Parallel()
	n := process.Start(t, "--partitions", "1")
	u := newUser(t, n)
	const adopted = "CREATE VIEW adopted AS SELECT 1 AS one;"
	n.SQL("CREATE ROLE ana; ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO ana; " + adopted)
	u.write("b.sql", "CREATE STREAM s (who TEXT);")
	u.write("a.sql", adopted)
	u.expect(true, "create +stream s", "apply")
	u.write("a.sql", "CREATE MATERIALIZED VIEW mine AS SELECT DISTINCT who FROM s;")
	u.expect(true, "drop +view adopted", "apply")

	n.SQL(adopted + "CREATE FUNCTION f(a TEXT, b TEXT) RETURNS TEXT RETURN a")
	out, _ := u.try("apply")
	consent := regexp.MustCompile(`--allow-data-loss='(f.*,adopted)' .*--keep`).FindStringSubmatch(out)
	if consent == nil {
		t.Fatal(out)
	}
	for flags, want := range map[string]int{
		"": 0, "--check": 1, "--fail-on-loss": 3, "--fail-on-loss --check --format=json": 3, "--fail-on-loss --keep": 0, "--allow-data-loss": 2,
		"--fail-on-loss --allow-data-loss": 0, "--fail-on-loss --allow-data-loss=adopted": 3,
	} {
		out, err := u.try(append([]string{"plan"}, strings.Fields(flags)...)...)
		if got := exitStatus(t, err); got != want {
			t.Errorf("plan %s exits with %d, want %d:\n%s", flags, got, want, out)
		}
	}
	u.run("plan", "--fail-on-loss", "--allow-data-loss="+consent[1])
	u.run("apply", "--allow-data-loss="+consent[1])

	n.SQL("ALTER TABLE mine ENABLE ROW LEVEL SECURITY; CREATE POLICY own ON mine USING (who = current_user)")
	u.edit("a.sql", "mine", "totals")
	u.expect(false, `LOSES its row-level security; its policy "own"`, "apply")
	u.expect(true, "default privileges do not apply", "apply", "--allow-data-loss=mine")
	u.expect(false, "permission denied", "sql", "-c", "SET ROLE ana; TABLE totals")
	n.SQL("ALTER TABLE totals ENABLE ROW LEVEL SECURITY; SET ROLE ana; TABLE totals")
}

func TestProjectsOfOneRole(t *testing.T) {
	t.Parallel()
	n := process.Start(t, "--partitions", "1")
	one, two := newUser(t, n), newUser(t, n)
	one.write("a.sql", "CREATE SCHEMA app; CREATE VIEW a AS SELECT 1; CREATE VIEW b AS SELECT 1;")
	two.write("a.sql", "CREATE SCHEMA app; CREATE VIEW c AS SELECT 1; CREATE VIEW d AS SELECT 1;")
	one.run("apply")
	two.expect(false, "another project.*--allow-data-loss=b,a ", "apply")
	two.run("apply", "--keep")
	one.edit("a.sql", "VIEW b", "VIEW e")
	one.expect(false, "--allow-data-loss=d,c ", "apply")

	// An object that both define does not make them one project.
	two.edit("a.sql", "VIEW d", "VIEW a")
	two.run("apply", "--keep")
	one.edit("a.sql", "VIEW e", "VIEW b")
	one.expect(false, "--allow-data-loss=d,c ", "apply")
	two.expect(false, "--allow-data-loss=d,b ", "apply")
}

func TestFailedApplyNamesDroppedObjects(t *testing.T) {
	t.Parallel()
	n := process.Start(t, "--partitions", "1")
	u := newUser(t, n)
	u.write("a.sql", "CREATE TABLE t (id INT PRIMARY KEY, zip TEXT); INSERT INTO t VALUES (1, '1'); CREATE MATERIALIZED VIEW v AS SELECT zip FROM t;")
	u.run("apply")
	u.edit("a.sql", "zip TEXT)", "zip INT CHECK (large(zip))); CREATE FUNCTION large(n INT) RETURNS BOOL IMMUTABLE RETURN n > 9")
	u.expect(false, "violated.*stay dropped: v;", "apply", "--allow-data-loss")
}

func TestChangesOfTables(t *testing.T) {
	t.Parallel()
	n := process.Start(t, "--partitions", "1")
	u := newUser(t, n)
	u.write("a.sql", `CREATE DOMAIN code AS TEXT CHECK (VALUE <> 'x'); CREATE TABLE t (id INT PRIMARY KEY, zip TEXT, price NUMERIC(6,2), c code);
		INSERT INTO t VALUES (1, '123', 5), (2, 'n/a', 5); CREATE MATERIALIZED VIEW v AS SELECT zip, count(*) FROM t GROUP BY zip;
		CREATE STREAM s (at TIMESTAMPTZ) WITH (format = 'json'); CREATE MATERIALIZED VIEW w AS SELECT count(*) FROM s;`)
	u.run("apply")
	n.SQL("INSERT INTO s VALUES (now())")
	original := u.read("a.sql")
	for _, edit := range [][3]string{
		{"zip TEXT", "zip INT", "n/a"}, {"(6,2)", "(6,2) CHECK (price > 9)", "violated"}, {"(6,2)", "(6,2) UNIQUE", "duplicated"},
		{"c code", "c code, more INT DEFAULT 1 CHECK (more > id)", "violated"}, {"c code", "c code, more INT NOT NULL", "null values"},
		{"<> 'x'", "<> 'y'", "another name"},
	} {
		u.write("a.sql", strings.NewReplacer(edit[0], edit[1], "'json'", "'csv'", "'n/a'", "'4'").Replace(original))
		u.expect(false, edit[2], "apply", "--allow-data-loss")
		if got := lines(n.SQL("SELECT count(*) FROM s, v, w")); got != "2\n" {
			t.Errorf("after the failure of %s: %s", edit[1], got)
		}
	}
	u.write("a.sql", original)
	for _, edit := range [][3]string{
		{"(6,2)", "(10,2)", "alter"}, {"'123', 5", "'123', 6", "initial rows .* have changed"},
		{"price", "fee INT, price", `differs .*\(id, zip, price, c, fee\)`},
	} {
		u.edit("a.sql", edit[0], edit[1])
		u.expect(true, edit[2], "apply")
	}
	u.expect(true, "differs", "apply")
	u.expect(false, "differs", "plan", "--check")
	u.edit("a.sql", "fee INT, ", "")
	u.expect(true, "No changes", "apply", "--keep")

	u.write("a.sql", "CREATE STREAM s (a INT) WITH (retention = :'KEEP_FOR');")
	u.write("a.test", "query\nSELECT 1\n----\n")
	u.expect(false, "not set.*KEEP_FOR", "test")
}

func TestChangesKeepHistory(t *testing.T) {
	t.Parallel()
	n := process.Start(t, "--partitions", "2")
	u := newUser(t, n)
	u.write("a.sql", `CREATE STREAM s (k BIGINT, v BIGINT, at TIMESTAMPTZ, WATERMARK FOR at AS at - INTERVAL '5 seconds');
		CREATE MATERIALIZED VIEW sums AS SELECT k, count(*) AS n, sum(v) AS total FROM s GROUP BY k;
		CREATE MATERIALIZED VIEW above AS SELECT sum(total) AS total FROM sums;`)
	u.run("apply")
	n.SQL("INSERT INTO s VALUES (1, 10, '2026-01-01Z'); SELECT * FROM above")
	n.SQL("TRUNCATE s")
	n.SQL("INSERT INTO s VALUES (1, 20, '2026-01-01Z')")

	u.edit("a.sql", "5 seconds", "30 seconds")
	u.edit("a.sql", "sum(v) AS total", "sum(v) AS total, 2 * sum(v) AS twice")
	u.expect(true, "SET WATERMARK.*rebuild +materialized view sums", "apply")
	n.Expect("SELECT * FROM sums, above, (SELECT count(*) FROM s) s", "[[1 2 30 60 30 1]]")
	u.expect(true, "No changes", "plan")

	u.edit("a.sql", "v BIGINT", "v NUMERIC")
	u.expect(true, "ALTER COLUMN v TYPE", "apply")
	n.SQL("INSERT INTO s VALUES (1, 0.5, '2026-01-01Z')")
	n.Expect("SELECT * FROM sums, above", "[[1 3 30.5 61.0 30.5]]")
	u.expect(true, "No changes", "plan")

	u.edit("a.sql", "sum(v) AS total", "sum(v + 1) AS total")
	u.expect(false, `LOSES the values of column "total"`, "apply")
}
