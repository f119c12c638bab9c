package aggregate

import (
	"bytes"
	"slices"

	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// spaceWithheld is a space of an aggregate's state that no key of a group begins with.
const spaceWithheld = 0xe0

// releaseBytes is about how many bytes of values an aggregate reads for withheld results at a time.
const releaseBytes = 1 << 20

// withheld lists the groups of an aggregate whose results wait for the end of the backfill. The result of string_agg, a
// percentile and the like is computed from all values of a group. Retracting and emitting it with every piece of the backfill
// would take quadratic time, and would hold the results of all groups in memory at once.
//
// State, during the backfill only: (op, spaceWithheld, ordered encoding of the key) is the key of such a group as a row.
type withheld struct {
	sets  []*multiset // that the results are computed from; nil: the aggregate withholds nothing
	phase *operator.Phase
	may   bool  // see Env.Withhold
	any   bool  // the state may list a group
	cols  []int // all columns of the key
	key   []byte
}

// readsAllValues reports whether the cost of a function's result grows with the number of the group's values.
func readsAllValues(f plan.AggFunc) bool {
	switch f {
	case plan.AggStringAgg, plan.AggJSONBAgg, plan.AggArrayAgg, plan.AggJSONBObjectAgg, plan.AggPercentileCont, plan.AggPercentileDisc, plan.AggMode:
		return true
	}
	return false
}

// findWithheld prepares an aggregate whose groups are single entries of the state.
func (a *Operator) findWithheld(b *operator.Builder) error {
	w := &a.withheld
	for i, g := range a.aggs {
		if v, ok := a.accs[a.of[i]].(*valueAgg); ok && readsAllValues(g.Func) && a.keep && a.phase != plan.AggPartial {
			w.sets = append(w.sets, v.set)
		}
	}
	if w.phase, w.may = b.Phase, b.Env.Withhold; w.sets == nil {
		return nil
	}
	w.cols = batch.AllColumns(len(a.keys))
	first, err := a.firstWithheld(1)
	w.any = len(first) > 0
	return err
}

// firstWithheld returns the list's first entries.
func (a *Operator) firstWithheld(most int) (keys [][]byte, err error) {
	lo := []byte{a.index, spaceWithheld}
	err = a.state.Scan(lo, opstate.PrefixEnd(lo), func(key, _ []byte) (bool, error) {
		keys = append(keys, bytes.Clone(key))
		return len(keys) < most, nil
	})
	return keys, err
}

// Backlog implements operator.Backlogged.
func (a *Operator) Backlog() bool { return a.withheld.any }

// large reports whether the values of slot s are too many for the group's entry.
func (w *withheld) large(s int) bool {
	return slices.ContainsFunc(w.sets, func(m *multiset) bool { return m.spilled[s] })
}

// withheldKey returns the list's entry for the group at a.key.
func (a *Operator) withheldKey() []byte {
	a.withheld.key = append(append(a.withheld.key[:0], a.index, spaceWithheld), a.key[1:]...)
	return a.withheld.key
}

// isWithheld reports whether the result of the group at a.key, which is loaded into slot s, has not been emitted.
func (a *Operator) isWithheld(s int) (bool, error) {
	if !a.withheld.any || !a.withheld.large(s) {
		return false, nil
	}
	_, listed, err := a.state.Get(a.withheldKey())
	return listed, err
}

// withhold decides whether the new result of the group at a.key, which is in slot s, waits. It updates the list.
func (a *Operator) withhold(s int, listed bool) (bool, error) {
	w := &a.withheld
	switch waits := w.may && *w.phase != operator.PhaseLive && a.rows[s] > 0 && w.large(s); {
	case waits == listed:
		return waits, nil
	case waits:
		w.any = true
		return true, a.state.Set(a.withheldKey(), record.AppendRow(nil, a.keyCols, w.cols, s-a.first))
	}
	return false, a.state.Delete(a.withheldKey())
}

// release emits some of the withheld results.
func (a *Operator) release() error {
	const most = 256
	keys, err := a.firstWithheld(most)
	if err != nil {
		return err
	}
	a.withheld.any = len(keys) == most
	a.beginRows()
	a.clearSlot(0, 1)
	size := int64(0)
	for _, key := range keys {
		if size >= releaseBytes {
			a.withheld.any = true
			break
		}
		before := a.buf.Bytes()
		if err := a.releaseGroup(key); err != nil {
			return err
		}
		size += a.buf.Bytes() - before
		for _, m := range a.withheld.sets {
			size += 8 * m.size[0]
		}
	}
	err = a.endRows()
	a.reset()
	return err
}

// releaseGroup appends the result of the group that has the given entry in the list.
func (a *Operator) releaseGroup(listed []byte) error {
	a.key = append(append(a.key[:0], a.index), listed[2:]...)
	had, err := a.load(0)
	if err != nil {
		return err
	}
	if !had {
		return opstate.Corrupted("operator %d withholds the result of a group that it does not store", a.index)
	}
	key, _, err := a.state.Get(listed)
	if err != nil {
		return err
	}
	if err := record.DecodeRow(key, a.buf, a.withheld.cols); err != nil {
		return err
	}
	for _, m := range a.sets {
		m.bind(a.state, a.key)
	}
	if err := a.appendResults(0, 1); err != nil {
		return err
	}
	return a.state.Delete(listed)
}
