package simulation

import (
	"fmt"
	"slices"
)

// pauseOperations pause views, set keys aside, and move views between resource groups.
var pauseOperations = []operation{
	{
		name: "pause-view", weight: 3, concurrent: true, run: pauseView,
		draw: func(g *generator) string {
			return fmt.Sprintf("of=%s rows=%d during=%s", g.pick(view, total, recent), 1+g.IntN(g.rows), oneOf(g, "pause", "write", "write", "resume"))
		},
	},
	{
		name: "large-key", weight: 1, run: addLargeKey,
		draw: func(g *generator) string {
			return fmt.Sprintf("query=%s during=%s", oneOf(g, "window", "join"), oneOf(g, "before", "large", "large", "after"))
		},
	},
	{
		name: "set-group", weight: 1, concurrent: true, run: setGroup,
		draw: func(g *generator) string {
			return fmt.Sprintf("of=%s weight=%d drop=%v", g.pick(view, total, alert), 1+g.IntN(1000), g.chance(30))
		},
	},
}

// pauseView pauses a view, adds rows below it, and resumes it. The argument "during" names the phase that gets the step's fault.
func pauseView(w *world, s Step) {
	o := w.arg("of")
	enter := func(phase string) { w.disturbed = s.text("during") != phase }
	enter("pause")
	w.do("ALTER MATERIALIZED VIEW %s PAUSE", w.qualified(o))
	w.eventually("pause", func() string {
		if !w.rejects(w.selectStatement(o), "VIEW_PAUSED") {
			return o.handle + " is paused, but can be read"
		}
		return ""
	})
	base := o
	for len(base.inputs) > 0 {
		base = w.find(base.inputs[0])
	}
	// The model does not have the concurrent writer's rows yet, which an interrupted write would then seem to have added.
	if enter("write"); (base.kind == table || base.kind == stream) && s.text("writer") == "" {
		insertInto(w, base, s)
	}
	enter("resume")
	w.do("ALTER MATERIALIZED VIEW %s RESUME", w.qualified(o))
}

// setGroup moves a view to a resource group of its own, which must not affect any rows.
func setGroup(w *world, s Step) {
	o := w.arg("of")
	group := "group_" + o.handle
	w.do("CREATE RESOURCE GROUP IF NOT EXISTS %s", group)
	w.do("ALTER RESOURCE GROUP %s SET (cpu_weight = %d, memory_share = 50, disk_quota = '1GB')", group, s.number("weight"))
	w.do("ALTER %s %s SET (resource_group = %s)", keyword(o), w.qualified(o), group)
	if s.text("drop") == "true" {
		w.do("ALTER %s %s RESET (resource_group)", keyword(o), w.qualified(o))
		w.do("DROP RESOURCE GROUP %s", group)
	}
}

// addLargeKey gives one key more rows than a view has memory for. Depending on the fault, the view sets the key aside or is paused. Once the limit has
// been raised, the other keys must be exact, and so must that key unless the view is reported as incomplete.
func addLargeKey(w *world, s Step) {
	query := map[string]string{
		"window": "SELECT k, id, length(string_agg(repeat(md5(id::text), 4), '') OVER (PARTITION BY k ORDER BY id)) AS n FROM skewed",
		"join":   "SELECT k, a.id, b.id AS n FROM skewed a JOIN skewed b USING (k)",
	}[s.text("query")]
	const totals = "SELECT k, count(*) AS size, sum(n) AS total FROM "
	insert := func(phase string, busyRows int) {
		w.disturbed = s.text("during") != phase
		w.do("INSERT INTO skewed SELECT g, %[1]d FROM generate_series(1, 8) g UNION ALL SELECT 0, g FROM generate_series(1, %[1]d) g", busyRows)
	}
	w.disturbed = true
	w.do("CREATE RESOURCE GROUP IF NOT EXISTS tight WITH (memory_share = 1)")
	w.do("CREATE STREAM IF NOT EXISTS skewed (k BIGINT, id BIGINT)")
	w.do("CREATE MATERIALIZED VIEW IF NOT EXISTS skewed_rows AS %s", query)
	w.do("CREATE MATERIALIZED VIEW IF NOT EXISTS skewed_totals AS %s skewed_rows GROUP BY k", totals)
	w.do("ALTER MATERIALIZED VIEW skewed_rows SET (resource_group = tight)")
	w.query("SELECT * FROM skewed_totals") // a backfill could divide the key's rows, and stay below the limit
	insert("before", 2)
	insert("large", 300)
	hasState := func(states ...string) bool {
		for _, fields := range w.query("SHOW VIEWS") {
			if fields["name"] == "skewed_totals" {
				return slices.Contains(states, fields["state"])
			}
		}
		return false
	}
	w.eventually("pause", func() string {
		if !hasState("incomplete", "paused") {
			return "the large key has not reached the limit"
		}
		return ""
	})
	insert("after", 1)
	w.do("ALTER RESOURCE GROUP tight RESET (memory_share)")
	want := w.query(totals + "(" + query + ") q GROUP BY k ORDER BY k")
	w.eventually("pause", func() string {
		exactFrom := 0
		if hasState("incomplete") { // before the rows are read, because the key can return at any moment
			exactFrom = 1
		} else if !hasState("live") {
			return "the view is neither live nor incomplete"
		}
		got, err := w.tryQuery("SELECT * FROM skewed_totals ORDER BY k")
		stored, storedErr := w.tryQuery(totals + "skewed_rows GROUP BY k ORDER BY k")
		if err != nil || storedErr != nil || len(got) != len(want) || fmt.Sprint(got) != fmt.Sprint(stored) {
			return fmt.Sprintf("the totals are %v (%v), and those of the rows %v (%v)", got, err, stored, storedErr)
		}
		if fmt.Sprint(got[exactFrom:]) != fmt.Sprint(want[exactFrom:]) {
			w.fail("pause", "the totals are %v, want %v", got, want)
		}
		return ""
	})
	w.do("DROP STREAM IF EXISTS skewed CASCADE")
	w.do("DROP RESOURCE GROUP IF EXISTS tight")
}
