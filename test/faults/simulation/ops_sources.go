package simulation

import (
	"fmt"
	"slices"
)

// sourceOperations read the external system into streams.
var sourceOperations = []operation{
	{name: "create-source", weight: 1, run: createSource, draw: func(g *generator) string { return "new=" + g.fresh(source) }},
	{
		name: "feed", weight: 5, essential: true, run: feed,
		draw: func(g *generator) string {
			return fmt.Sprintf("of=%s rows=%d paused=%v", g.pick(source), 1+g.IntN(g.rows), g.chance(20))
		},
	},
}

func createSource(w *world, _ Step) {
	o := w.fresh()
	w.do("CREATE STREAM %s (id BIGINT, k BIGINT, v BIGINT) WITH (connector = '%s', log = '%[1]s')", o.name, connectorType)
	w.add(o)
}

// feed appends to the log that a source reads, and waits until the rows have arrived, each once.
func feed(w *world, s Step) {
	o := w.arg("of")
	if s.flag("paused") {
		w.do("ALTER STREAM %s PAUSE", w.qualified(o))
	}
	rows := w.newRows(o, s.number("rows"))
	w.external.setLog(o.handle, slices.Concat(o.rows, rows))
	if s.flag("paused") {
		w.do("ALTER STREAM %s RESUME", w.qualified(o))
	}
	defer w.disturb(nil)()
	w.awaitRows(o, rows)
}

// awaitRows adds rows to the model that were written without SQL, and waits until queries see them.
func (w *world) awaitRows(o *object, rows []row) {
	o.rows = slices.Concat(o.rows, rows)
	w.eventually("rows", func() string {
		out := w.query("SELECT id, k, v, _tick FROM " + w.qualified(o))
		if text := compare(out.rows(), w.current(o), w.current(o)); text != "" {
			return o.handle + ": " + text
		}
		for _, tick := range out.column("_tick") {
			w.raiseMinTick(integer(tick))
		}
		return ""
	})
}
