package simulation

import (
	"fmt"
)

// pauseOperations pause views, and move them between resource groups.
var pauseOperations = []operation{
	{
		name: "pause-view", weight: 3, concurrent: true, run: pauseView,
		draw: func(g *generator) string {
			return fmt.Sprintf("of=%s rows=%d during=%s", g.pick(view, total, recent), 1+g.IntN(g.rows), oneOf(g, "pause", "write", "write", "resume"))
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
