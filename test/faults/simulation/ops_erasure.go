package simulation

import (
	"fmt"
	"slices"
	"strings"
)

// erasureOperations erase rows, and restore backups from before an erasure.
var erasureOperations = []operation{
	{name: "erase", weight: 3, concurrent: true, run: erase, draw: drawErasure},
	{name: "erase-and-restore", weight: 1, calm: true, run: eraseAndRestore, draw: drawErasure},
}

func drawErasure(g *generator) string {
	return fmt.Sprintf("of=%s k=%d", g.pick(table, stream), g.IntN(3))
}

// erasable reports whether the model knows the effect of an erasure. It does not track which readers have received a stream's records, or
// which views cannot be rebuilt. All readers of a table receive the deletions.
func (w *world) erasable(o *object) bool {
	if o.kind == table {
		return true
	}
	for _, s := range w.subscribers {
		if s.relation == o.handle {
			return false
		}
	}
	return o.truncated == 0 && len(w.users(o, sink, queue)) == 0 && !slices.ContainsFunc(w.dependents(o), func(d *object) bool {
		return d.kind == recent || d.kind == opaque || d.kind == queue || d.how == "hysteresis" || d.how == "keyless" || d.how == "session" ||
			slices.ContainsFunc(d.inputs, func(h string) bool { return w.find(h).truncated > 0 || w.find(h).kind == plain })
	})
}

func erase(w *world, s Step) {
	o, k := w.arg("of"), int64(s.number("k"))
	w.skipIf(!w.erasable(o))
	// A list of ids spares the rows of a concurrent writer.
	matches := where(o.rows, func(r row) bool { return r.k == k })
	ids := []string{"-1"}
	for _, r := range matches {
		ids = append(ids, fmt.Sprint(r.id))
	}
	w.do("ERASE FROM %s WHERE id IN (%s)", w.qualified(o), strings.Join(ids, ", "))
	o.rows = minus(o.rows, matches)
	for _, d := range w.dependents(o) {
		d.erased = d.kind == queue
	}
	if visible := w.query(w.selectStatement(o) + " WHERE id IN (" + strings.Join(ids, ", ") + ")").rows(); len(visible) > 0 {
		w.fail("rows", "%s still has the erased rows %v", o.handle, visible)
	}
	clear(w.backups) // whether their restores repeat the erasure depends on later backups
	w.settle()
	for _, m := range w.machines() {
		m.earlier = nil // a node refuses to run on a disk from before an erasure
	}
}

func eraseAndRestore(w *world, s Step) {
	w.skipIf(!w.erasable(w.arg("of")))
	before := w.backUp()
	erase(w, s)
	after := w.backUp()
	after.id, after.contents = before.id, nil
	w.restore(after)
}
