package simulation

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/cmd/projectdir"
	"github.com/millrace/millrace/sql/syntax"
)

// projectOperations apply generated projects to a schema of their own, one over another, and rehearse alerts.
var projectOperations = []operation{
	{name: "apply-project", weight: 4, run: applyProject, draw: func(g *generator) string { return fmt.Sprintf("seed=%d", 1+g.IntN(1e6)) }},
	{name: "dump", weight: 1, calm: true, run: planDump, draw: func(*generator) string { return "" }},
	{name: "rehearse", weight: 2, run: rehearseAlerts, draw: func(g *generator) string { return fmt.Sprintf("seed=%d", g.IntN(1e6)) }},
}

// project is a generated project. Each relation has the columns k and v, and one row.
type project struct {
	definitions []string         // as DUMP PROJECT returns them, but on one line
	undumped    []string         // initial rows and renames
	renamed     string           // the stream that addRename has added
	values      map[string]int64 // of v, by relation
}

// generateProject gives the same names other kinds, columns and inputs for each seed.
func generateProject(seed int) *project {
	r, p := rand.New(rand.NewPCG(uint64(seed), 0)), &project{values: map[string]int64{"app.s": 3, "app.t": 5}}
	define := func(format string, args ...any) {
		p.definitions = append(p.definitions, "CREATE "+fmt.Sprintf(format, args...))
	}
	pick := func(texts ...string) string { return texts[r.IntN(len(texts))] }
	define("SCHEMA app")
	define("STREAM app.s ( k bigint, v bigint%s )%s", pick("", "", ", w bigint", ", w text"), pick("", "", " WITH (retention = '30 days')", " WITH (key = 'k')"))
	define("TABLE app.t ( k bigint, v bigint%s, PRIMARY KEY (k)%s )", pick("", " NOT NULL", ", w bigint DEFAULT 1"), pick("", ", CONSTRAINT t_v UNIQUE (v)"))
	p.undumped = []string{"INSERT INTO app.s (k, v) VALUES (1, 3)", "INSERT INTO app.t (k, v) VALUES (1, 5)"}
	added := r.Int64N(2)
	define("OR REPLACE FUNCTION app.f(x %s) RETURNS bigint LANGUAGE sql RETURN x + %d", pick("bigint", "bigint", "numeric"), added)
	for _, name := range []string{"first", "second"} { // they share no input, and must switch together
		define("MATERIALIZED VIEW app.%s AS SELECT %d AS version", name, seed)
	}
	relations := []string{"app.s", "app.t"}
	for _, i := range r.Perm(6)[:r.IntN(7)] {
		name, a, b := fmt.Sprintf("app.v%d", i), pick(relations...), pick(relations...)
		query := fmt.Sprintf("SELECT %s FROM %s GROUP BY k", pick("k, max(app.f(v)) AS v", "count(*), max(app.f(v)) AS v, k"), a)
		if p.values[name] = p.values[a] + added; r.IntN(2) == 0 {
			query, p.values[name] = fmt.Sprintf("SELECT a.k, a.v + b.v AS v FROM %s a JOIN %s b USING (k)", a, b), p.values[a]+p.values[b]
		}
		kind := pick("VIEW", "MATERIALIZED VIEW", "MATERIALIZED VIEW", "MATERIALIZED VIEW")
		if define("%s %s AS %s", kind, name, query); kind != "VIEW" && r.IntN(3) == 0 {
			define("INDEX v%d_v ON %s (v)", i, name)
		}
		relations = append(relations, name)
	}
	if input := pick(relations...); r.IntN(2) == 0 {
		define("ALERT app.high WITH (notify = ''%s) AS SELECT k, max(v) AS v FROM %s GROUP BY k", pick("", ", severity = 'info', records = 2"), input)
		p.values["app.high"] = p.values[input]
	}
	if seed%4 != 0 {
		p.addAccess(r, relations)
		p.addRename(r)
	}
	r.Shuffle(len(p.definitions), reflect.Swapper(p.definitions))
	return p
}

// addAccess adds a privilege and a policy that refers to another relation, so that both are in the way of the next project.
func (p *project) addAccess(r *rand.Rand, relations []string) {
	if r.IntN(3) == 0 {
		return
	}
	p.definitions = append(p.definitions, "GRANT SELECT ON "+relations[r.IntN(len(relations))]+" TO PUBLIC")
	if r.IntN(2) == 0 {
		p.definitions = append(p.definitions, "ALTER TABLE app.t ENABLE ROW LEVEL SECURITY",
			fmt.Sprintf("CREATE POLICY known ON app.t%s USING (app.f(v) IN (SELECT v FROM %s))", []string{"", " AS RESTRICTIVE"}[r.IntN(2)], relations[r.IntN(len(relations))]))
	}
}

// addRename adds a stream that has one of two names.
func (p *project) addRename(r *rand.Rand) {
	name, former := "log_a", "log_b"
	if r.IntN(2) == 0 {
		name, former = former, name
	}
	p.renamed = "app." + name
	p.definitions, p.values[p.renamed] = append(p.definitions, "CREATE STREAM "+p.renamed+" ( k bigint, v bigint )"), 7
	p.undumped = append(p.undumped, "INSERT INTO "+p.renamed+" VALUES (1, 7)", "ALTER STREAM app."+former+" RENAME TO "+name)
}

func (p *project) statement(verb syntax.ProjectVerb, allowed string) string {
	files := projectdir.Files{"app.sql": strings.Join(slices.Concat(p.definitions, p.undumped), "; ")}
	return files.Statement(verb, map[string]string{"schemas": "app", "allow_data_loss": allowed})
}

func applyProject(w *world, s Step) {
	p := generateProject(s.number("seed"))
	if w.project != 0 {
		defer w.watchVersions()()
	}
	var written []string
	if former := generateProject(w.project).renamed; former != "" && p.renamed != "" {
		written = w.query("SELECT _time FROM " + former).column("_time")
	}
	earlier := w.query("SHOW JOBS").column("id")
	w.apply(change{sql: p.statement(syntax.ApplyProject, syntax.AllObjects), happened: func() bool {
		// The job must not need its statement, or the node that started it.
		jobs := slices.DeleteFunc(w.query("SHOW JOBS"), func(job map[string]string) bool { return slices.Contains(earlier, job["id"]) })
		for _, job := range jobs {
			if job["kind"] == "apply project" {
				if job["state"] == "failed" {
					w.fail("project", "job %s has failed: %s", job["id"], job["error"])
				}
				// As after CREATE INDEX, an index is built by a job of its own, and canceling that job drops the index.
				return job["state"] == "succeeded" && !slices.ContainsFunc(jobs, canceledIndex)
			}
		}
		return false
	}})
	w.project = s.number("seed")
	w.checkProject()
	if written != nil && !slices.Equal(w.query("SELECT _time FROM "+p.renamed).column("_time"), written) {
		w.fail("project", "%s has not kept its record", p.renamed)
	}
}

func canceledIndex(job map[string]string) bool {
	return job["kind"] == "build index" && job["state"] == "canceled"
}

// watchVersions checks until stop is called that no query sees the views of two projects.
func (w *world) watchVersions() (stop func()) {
	var stopped atomic.Bool
	var watching sync.WaitGroup
	watching.Go(func() {
		for i := 0; !stopped.Load(); i++ {
			if c, err := w.dial(w.members[i%len(w.members)], "watcher"); err == nil {
				rows, err := c.send("SELECT a.version AS a, b.version AS b FROM app.first a, app.second b", time.Second)
				if c.close(); err == nil && (len(rows) != 1 || rows[0]["a"] != rows[0]["b"]) {
					w.fail("project", "the views have not switched together: %v", rows)
				}
			}
			time.Sleep(time.Duration(i) * time.Millisecond)
		}
	})
	return func() {
		stopped.Store(true)
		watching.Wait()
	}
}

// defaultWidth matches the option that a dump has for relations which were created after the cluster had grown.
var defaultWidth = regexp.MustCompile(` WITH \(partitions = \d+\)|partitions = \d+, `)

// checkProject checks that the dump equals the last project, that its plan is empty, and that its views have the right rows.
func (w *world) checkProject() {
	if w.project == 0 {
		return
	}
	p := generateProject(w.project)
	text := strings.Join(strings.Fields(strings.Join(w.query("DUMP PROJECT WITH (schemas = 'app')").column("sql"), "")), " ")
	got := strings.Split(strings.TrimSuffix(defaultWidth.ReplaceAllString(text, ""), ";"), "; ")
	if slices.Sort(got); !slices.Equal(got, slices.Sorted(slices.Values(p.definitions))) {
		w.fail("project", "the dump is %q, want %q", got, slices.Sorted(slices.Values(p.definitions)))
	}
	if changes := w.query(p.statement(syntax.PlanProject, "")); len(changes) > 0 {
		w.fail("project", "a second plan has %v", changes)
	}
	for _, name := range slices.Sorted(maps.Keys(p.values)) {
		if got := w.query("SELECT v FROM " + name).column("v"); len(got) != 1 || integer(got[0]) != p.values[name] {
			w.fail("project", "%s has %v, want %d", name, got, p.values[name])
		}
	}
}

// planDump checks that a dump of all objects is valid, and describes them. Only views whose functions or plain views were replaced may differ.
func planDump(w *world, _ Step) {
	files := projectdir.Files{"empty.sql": ""}
	for _, file := range w.query("DUMP PROJECT") {
		if !strings.Contains(file["file"], "dashboards/") { // their relations may have been dropped
			files[file["file"]] = strings.ReplaceAll(file["sql"], "\n", " ")
		}
	}
	drifts := len(w.all(function, plain)) > 0
	for _, c := range w.query(files.Statement(syntax.PlanProject, map[string]string{"keep": "true"})) {
		if c["action"] != "rebuild" || !drifts {
			w.fail("dump", "its plan has %v", c)
		}
	}
}

// rehearseAlerts feeds live alerts, and compares their history with a rehearsal.
func rehearseAlerts(w *world, s Step) {
	r, name := rand.New(rand.NewPCG(uint64(s.number("seed")), 0)), fmt.Sprintf("probe_%d", w.position.Load())
	expand := strings.NewReplacer("{p}", name, "{for}", fmt.Sprintf("notify = '', for = '%d ms', keep = '%d ms'", 1+r.IntN(1500), 1+r.IntN(1500))).Replace
	alerts := []string{
		"CREATE ALERT {p}_recent WITH ({for}) AS SELECT k, sum(v) FROM {p} WHERE _time > now() - INTERVAL '3 seconds' GROUP BY k HAVING sum(v) > 6",
		"CREATE ALERT {p}_closed WITH ({for}, until = 'v < 3') AS SELECT k, v FROM {p}_windows WHERE v > 5",
		"CREATE ALERT {p}_joined WITH (notify = '') AS SELECT k, max(s.v) FROM {p} s JOIN {p}_limits l USING (k) WHERE s.v > l.v GROUP BY k",
	}
	w.disturbed = true // the fault is for later
	for _, sql := range append([]string{
		"CREATE STREAM {p} (k BIGINT, v BIGINT, at TIMESTAMPTZ, WATERMARK FOR at AS at - INTERVAL '500 ms') WITH (key = 'k', idle = '2 seconds'" +
			[]string{")", ", max_behind = '4 seconds')"}[r.IntN(2)],
		"CREATE TABLE {p}_limits (k BIGINT PRIMARY KEY, v BIGINT)",
		"CREATE MATERIALIZED VIEW {p}_windows WITH (emit = 'final') AS SELECT k, window_end, sum(v) AS v FROM TUMBLE({p}, at, INTERVAL '1 second') GROUP BY k, window_start, window_end",
	}, alerts...) {
		w.do("%s", expand(sql))
	}
	for _, sql := range alerts { // unlike _alert_history, these views are current at every tick
		alert := strings.Fields(expand(sql))[2]
		w.do("CREATE MATERIALIZED VIEW %s_rows AS SELECT k, _fired_at AS fired, _resolved_at AS resolved FROM %[1]s", alert)
		w.do("CREATE MATERIALIZED VIEW %s_history AS WITH c AS CHANGELOG FROM %[1]s_rows SELECT k, fired, resolved FROM c", alert)
	}
	const records = 12
	faulty := r.IntN(2 * records) // beyond the records, it strikes a rehearsal
	for i := range records {
		w.disturbed = i != faulty
		w.do("INSERT INTO %s VALUES (%d, %d, now() - INTERVAL '%d ms')", name, r.IntN(3), r.IntN(10), r.IntN(2000))
		w.do("INSERT INTO %s_limits VALUES (%d, %d) ON CONFLICT (k) DO UPDATE SET v = excluded.v", name, r.IntN(3), r.IntN(10))
		time.Sleep(time.Duration(r.IntN(1500)) * time.Millisecond)
	}
	w.settle()
	w.disturbed = faulty < records
	defer w.disturb(nil)()
	for _, sql := range alerts {
		w.eventually("rehearsal", func() string { return w.compareRehearsal(expand(sql)) })
	}
	w.do("DROP TABLE %s, %[1]s_limits CASCADE", name)
}

func (w *world) compareRehearsal(create string) string {
	var rehearsed, live []string
	for _, e := range w.query("REHEARSE " + create) {
		rehearsed = append(rehearsed, fmt.Sprintln(e["time"], e["event"], e["key"]))
	}
	for _, e := range w.query(fmt.Sprintf(`SELECT DISTINCT time, event, '{"k":' || k || '}' AS key FROM %s_history, `+
		`LATERAL (VALUES (fired, 'firing'), (resolved, 'resolved')) e (time, event) WHERE time IS NOT NULL`, strings.Fields(create)[2])) {
		live = append(live, fmt.Sprintln(e["time"], e["event"], e["key"]))
	}
	slices.Sort(rehearsed)
	if slices.Sort(live); !slices.Equal(rehearsed, live) {
		return fmt.Sprintf("%s\nis rehearsed as\n%v\nbut its history is\n%v", create, rehearsed, live)
	}
	w.logf("  %d events agree", len(live))
	return ""
}
