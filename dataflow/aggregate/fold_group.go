package aggregate

import (
	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// groupFold is the accumulator of a user-defined aggregate in a grouping. A multiset keeps the group's rows in order. Once that has
// moved them to its index, the group's entry holds checkpoints.
type groupFold struct {
	folder *Fold
	set    *multiset
	filter int  // of the set
	first  bool // it emits the set's partials
	saved  []Checkpoints
}

func newGroupFold(a *plan.Agg, set *multiset, first bool, errs *kernel.Faults) (*groupFold, error) {
	f, err := NewFold(a, errs)
	g := &groupFold{folder: f, set: set, filter: set.filter(a.Filter - 1), first: first}
	set.folds = append(set.folds, g)
	return g, err
}

func (g *groupFold) update([]int32, *record.Delta) error     { return nil }
func (g *groupFold) merge([]int32, *record.Delta, int) error { return nil }
func (g *groupFold) grow(n int)                              { g.saved = buffer.Extend(g.saved, n) }
func (g *groupFold) clear(s int)                             { g.saved[s] = nil }
func (g *groupFold) empty(int) bool                          { return true }
func (g *groupFold) store(dst []byte, s int) []byte          { return g.saved[s].Append(dst) }

// memory is negligible: only groups with an index have checkpoints, and only while they are being flushed.
func (g *groupFold) memory() int64 { return 0 }

// add is called with the tick's slot and the stored group. Sets without an index, which are also added in other ways, have no checkpoints.
func (g *groupFold) add(dst, src int) { g.saved[dst] = g.saved[src] }

func (g *groupFold) reset() {
	clear(g.saved)
	g.saved = buffer.Shrink(g.saved, len(g.saved))
}

func (g *groupFold) load(s int, src []byte) (rest []byte, ok bool) {
	g.saved[s], rest, ok = ReadCheckpoints(src)
	return rest, ok
}

func (g *groupFold) partial(s, round int, out []record.Column) bool {
	if g.first {
		return g.set.partial(s, round, out)
	}
	out[0].AppendNull()
	return false
}

// changedFrom discards the checkpoints that a change of the value with this key invalidates.
func (g *groupFold) changedFrom(s int, key []byte) { g.saved[s] = g.saved[s].Before(key) }

func (g *groupFold) result(_ plan.AggFunc, s int, out *record.Column) error {
	if !g.set.spilled[s] { // a list is always read from its beginning
		g.saved[s] = nil
	}
	m, f, from := g.set, g.folder, g.saved[s].Last()
	if err := f.Resume(from.State); err != nil {
		return err
	}
	next, rows := NewCheckpointer(g.saved[s], m.totalsOf(s)[g.filter]), from.Rows
	err := m.eachFrom(s, g.filter, from.Key, func(key []byte, n int64) (bool, error) {
		if m.spilled[s] {
			next.Offer(f, key, rows, n)
		}
		if err := m.decode(key); err != nil {
			return false, err
		}
		for range n {
			f.Add(m.one.Cols, m.oneCols, 0)
		}
		rows += n
		return !f.failed(), nil
	})
	if err != nil {
		return err
	}
	g.saved[s] = next.list
	return f.Result(out)
}
