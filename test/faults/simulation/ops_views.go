package simulation

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// viewOperations create and replace views and alerts.
var viewOperations = []operation{
	{
		name: "create-view", weight: 8, essential: true, concurrent: true, run: createView,
		draw: func(g *generator) string {
			how, k, more := oneOf(g, "filter", "filter", "call", "union", "sum", "sum", "join", "lookup", "indexed", "star", "top", "hop", "session", "distinct"), view, ""
			inputs := inputKinds
			switch how {
			case "call":
				more = " f=" + g.pick(function)
			case "union", "join":
				more = " b=" + g.pick(inputKinds...)
			case "lookup", "indexed", "star":
				more = " b=" + g.pick(table, total)
			case "sum":
				k = total
			case "hop":
				k, inputs = total, []kind{stream}
			}
			if g.chance(20) {
				k = plain
			}
			return fmt.Sprintf("new=%s how=%s a=%s p=%d%s", g.fresh(k), how, g.pick(inputs...), 2+g.IntN(4), more)
		},
	},
	{
		name: "create-recent", weight: 2, concurrent: true, run: createView,
		draw: func(g *generator) string {
			return fmt.Sprintf("new=%s how=all a=%s retention=%s", g.fresh(recent), g.pick(stream), drawRetention(g))
		},
	},
	{
		name: "create-opaque", weight: 2, concurrent: true, run: createView,
		draw: func(g *generator) string {
			if g.chance(50) {
				return fmt.Sprintf("new=%s how=since a=%s", g.fresh(opaque), g.pick(stream, view, total))
			}
			return fmt.Sprintf("new=%s how=temporal a=%s b=%s", g.fresh(opaque), g.pick(stream), g.pick(total))
		},
	},
	{
		name: "create-alert", weight: 2, concurrent: true, run: createView,
		draw: func(g *generator) string {
			return fmt.Sprintf("new=%s how=%s a=%s p=%d", g.fresh(alert), oneOf(g, "threshold", "hysteresis"), g.pick(table, total), 2+g.IntN(4))
		},
	},
	{
		name: "replace", weight: 6, concurrent: true, run: replace,
		draw: func(g *generator) string {
			of := g.pick(view, total, plain, recent, alert)
			if kindOf(of) == recent {
				return fmt.Sprintf("of=%s retention=%s", of, drawRetention(g))
			}
			return fmt.Sprintf("of=%s p=%d", of, 2+g.IntN(4))
		},
	},
	{name: "rebuild", weight: 1, concurrent: true, run: rebuild, draw: func(g *generator) string { return "of=" + g.pick(view, total) }},
	{
		name: "recompute", weight: 2, concurrent: true, run: recompute,
		draw: func(g *generator) string { return fmt.Sprintf("of=%s p=%d", g.pick(view, total, total), 1+g.IntN(3)) },
	},
	{name: "revert", weight: 2, concurrent: true, run: revert, draw: func(g *generator) string { return "of=" + g.pick(total) }},
	{
		name: "set-option", weight: 1, run: setOption,
		draw: func(g *generator) string { return "of=" + g.pick(plain, alert, stream) },
	},
}

func drawRetention(g *generator) string { return oneOf(g, "0s", "2s", "2s", "20s", "1h") }

const allowLoss = "allow_data_loss = true"

// definition returns the part of a view's CREATE statement that follows OR REPLACE.
func (w *world) definition(o *object, options ...string) string {
	if d := w.step.duration("retention"); d > 0 {
		options = append(options, fmt.Sprintf("retention = '%d seconds'", int(d.Seconds())))
	}
	if o.kind == alert {
		options = append(options, "labels = 'id'")
	}
	switch o.how {
	case "since":
		options = append(options, "start = 'now'")
	case "hysteresis":
		options = append(options, "until = 'v < 10'")
	}
	return fmt.Sprintf("%s %s%s AS %s", keyword(o), w.qualified(o), with(options...), w.queryOf(o))
}

// newCondition makes the next definition of a view differ from the earlier ones below all its operators.
func (w *world) newCondition(o *object) {
	o.condition = fmt.Sprintf("a.id <> -%d", 1+w.position.Load())
}

func (w *world) queryOf(o *object) string {
	pairs := []string{"{p}", strconv.FormatInt(o.parameter, 10), "{true}", o.condition}
	for i, h := range o.inputs {
		pairs = append(pairs, []string{"{a}", "{b}"}[i], w.qualified(w.find(h)))
	}
	if o.function != "" {
		pairs = append(pairs, "{f}", w.find(o.function).name)
	}
	return strings.NewReplacer(pairs...).Replace(templates[o.how].sql)
}

func createView(w *world, s Step) {
	o := w.fresh(w.arg("a"))
	if s.text("b") != "" {
		o.uses = append(o.uses, w.arg("b").handle)
	}
	o.inputs, o.parameter, o.expiring = slices.Clone(o.uses), int64(s.number("p")), s.duration("retention") > 0
	if s.text("f") != "" {
		o.function = w.arg("f").handle
		o.uses = append(o.uses, o.function)
	}
	w.newCondition(o)
	if o.how == "indexed" {
		defer w.indexMeanwhile(w.arg("b"))()
	}
	var options []string
	if o.kind != plain && o.kind != alert {
		options = w.widthOption(o)
	}
	w.do("CREATE %s", w.definition(o, options...))
	w.add(o)
	w.replan(o)
}

// indexMeanwhile creates an index on k that the model does not know, and returns the function that drops it. The step's fault is left for later.
func (w *world) indexMeanwhile(o *object) (drop func()) {
	was := w.disturbed
	w.disturbed = true
	w.do("CREATE INDEX %s_meanwhile ON %s (k)", o.name, w.qualified(o))
	w.disturbed = was
	return func() { w.do("DROP INDEX %s_meanwhile", w.qualified(o)) }
}

func (w *world) replan(o *object) {
	if o.kind != plain && templates[o.how] != nil && len(o.inputs) > 0 && predictable(o) {
		o.plan = w.planned(o)
	}
}

func replace(w *world, s Step) {
	o := w.arg("of")
	// After TRUNCATE, a replacement retracts those of the removed rows that have not expired, which depends on timing.
	w.skipIf(o.kind == recent && o.plan.inputs[0].truncated != w.find(o.inputs[0]).truncated)
	w.skipIf(o.kind != plain && w.mayKeepSomeHistory(o))
	if w.keepHistory(o, int64(s.number("p"))) {
		return
	}
	w.newCondition(o)
	o.parameter = int64(s.number("p"))
	o.expiring = o.expiring || s.duration("retention") > 0
	w.syncSubscribers()
	if o.kind == plain {
		w.do("CREATE OR REPLACE %s", w.definition(o))
		return
	}
	w.swap(o, "CREATE OR REPLACE "+w.definition(o), "CREATE OR REPLACE "+w.definition(o, allowLoss), w.readsTruncatedStream(o))
	w.replan(o) // the new query calls the current definition of its function
}

// mayKeepSomeHistory reports whether a replacement of a view could keep the results of truncated records in some operators, of the view or of
// those above it, and lose them in others. The model does not have operators.
func (w *world) mayKeepSomeHistory(o *object) bool {
	return slices.ContainsFunc(append(w.dependents(o), o), func(d *object) bool {
		nested := len(d.inputs) > 1 || slices.ContainsFunc(d.inputs, func(h string) bool { return w.find(h).kind == plain })
		return d.plan != nil && nested && w.hasTruncatedRows(d.plan)
	})
}

// hasTruncatedRows reports whether a plan covers records that have been truncated since it was made.
func (w *world) hasTruncatedRows(p *plan) bool {
	if p.template == nil {
		return p.truncated != w.find(p.leaf).truncated
	}
	return slices.ContainsFunc(p.inputs, w.hasTruncatedRows)
}

// keepHistory changes a total in a way that keeps its state, and reports whether it has. An odd parameter selects such a change: a new select
// list, or CONTINUE AS with another condition that always holds.
func (w *world) keepHistory(o *object, parameter int64) bool {
	if o.kind != total || parameter%2 == 0 || parameter == o.parameter || w.find(o.inputs[0]).kind == plain {
		return false
	}
	w.do("ALTER MATERIALIZED VIEW %s SET (history = '%d seconds')", w.qualified(o), 60+parameter)
	inputs := o.plan.inputs
	o.parameter = parameter
	w.syncSubscribers()
	if parameter == 5 && w.hasTruncatedRows(o.plan) {
		w.newCondition(o)
		w.alterAndSwap(o, "CONTINUE AS "+w.queryOf(o), false)
	} else {
		w.swap(o, "CREATE OR REPLACE "+w.definition(o), "CREATE OR REPLACE "+w.definition(o, allowLoss), false)
	}
	o.plan.inputs = inputs
	return true
}

func rebuild(w *world, _ Step) {
	o := w.arg("of")
	w.alterAndSwap(o, "REBUILD", w.readsTruncatedStream(o))
}

// recompute computes some keys of a view again, which changes no row. A dependent may be planned again with it.
func recompute(w *world, s Step) {
	o := w.arg("of")
	w.skipIf(o.plan == nil || w.hasOutdatedDependent(o))
	w.syncSubscribers()
	sql := fmt.Sprintf("ALTER MATERIALIZED VIEW %s RECOMPUTE WHERE id %% %d = 0", w.qualified(o), s.number("p"))
	w.apply(change{sql: sql, refusals: []string{"0A000", "55000"}})
}

// hasOutdatedDependent reports whether the rows of a view's dependents could change if they were planned and computed again.
func (w *world) hasOutdatedDependent(o *object) bool {
	return slices.ContainsFunc(w.dependents(o), func(d *object) bool {
		return d.kind == opaque || d.kind == alert || d.kind == plain || d.function != "" || d.how == "keyless" ||
			slices.ContainsFunc(d.inputs, func(h string) bool { return w.find(h).kind == plain })
	})
}

// revert rebuilds a total whose input has been truncated, and brings the old one back.
func revert(w *world, _ Step) {
	o := w.arg("of")
	w.skipIf(o.plan == nil || w.find(o.inputs[0]).kind != stream || !w.hasTruncatedRows(o.plan) || w.hasOutdatedDependent(o) ||
		slices.ContainsFunc(w.dependents(o), func(d *object) bool { return len(d.inputs) > 1 }))
	name := "ALTER MATERIALIZED VIEW " + w.qualified(o)
	w.disturbed = true
	w.do("%s SET (history = '61 seconds')", name) // completes an upgrade
	w.syncSubscribers()
	w.do("%s REBUILD WITH (%s); %[1]s WAIT FOR REPLACEMENT", name, allowLoss)
	w.syncSubscribers()
	w.disturbed = false
	reverted := func() bool {
		w.query(name + " WAIT FOR REPLACEMENT")
		return w.rejects("EXPLAIN "+name+" REVERT", "55000")
	}
	if !w.apply(change{sql: name + " REVERT", refusals: []string{"55000"}, happened: reverted}) { // nothing was lost, or a replica of the old view was
		w.alterAndSwap(o, "REBUILD", false)
	}
}

// readsTruncatedStream reports whether a view has results of truncated records of its first input.
func (w *world) readsTruncatedStream(o *object) bool {
	return o.plan != nil && w.find(o.inputs[0]).kind == stream && w.hasTruncatedRows(o.plan.inputs[0])
}

func (w *world) alterAndSwap(o *object, action string, loses bool) {
	sql := "ALTER MATERIALIZED VIEW " + w.qualified(o) + " " + action
	w.swap(o, sql, sql+" WITH ("+allowLoss+")", loses)
}

// swap runs a statement that replaces a materialized view, and with it the views above. If that is refused, it runs the form that permits a loss.
// With loses, it must be refused.
func (w *world) swap(o *object, sql, permitted string, loses bool) {
	wait := fmt.Sprintf("; ALTER %s %s WAIT FOR REPLACEMENT", keyword(o), w.qualified(o))
	if loses && !w.rejects(sql, "DATA_LOSS") {
		w.fail("loss", "%s has discarded results without permission", sql)
	}
	if loses || !w.apply(change{sql: sql + wait, refusals: []string{"DATA_LOSS"}}) {
		w.do("%s", permitted+wait)
	}
	for _, d := range append(w.dependents(o), o) {
		if d.kind == sink {
			d.loose = d.loose || d.how == "keyless" && o.kind != recent
		} else if d.kind != changelog && d.kind != queue {
			before := d.plan
			w.replan(d)
			if before != nil { // a stored query keeps the definition of the function that it calls
				d.plan.added = before.added
			}
		}
	}
}

// setOption changes an option that must not affect any rows.
func setOption(w *world, _ Step) {
	o := w.arg("of")
	option := map[kind]string{plain: "security_barrier", alert: "severity = 'critical', records = 3", stream: "retention = '30 days'"}[o.kind]
	w.do("ALTER %s %s SET (%s)", keyword(o), w.qualified(o), option)
}
