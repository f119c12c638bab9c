package aggregate

import (
	"slices"

	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// This file implements plan.AggDedup. A group is one bucket of a key, and is stored as in phase final. Its row count is always 0, and only the sets
// of the split aggregates write to its entry. The entries can therefore be converted, selected and expired like those of any grouping.

// forwarded is an accumulator whose partials are merged within a tick and passed on. It stores nothing.
type forwarded struct{ accumulator }

func (*forwarded) load(_ int, src []byte) ([]byte, bool) { return src, true }
func (*forwarded) store(dst []byte, _ int) []byte        { return dst }

// valueChanges is a split aggregate. Its partial covers the values that have entered or left its set in the tick.
type valueChanges struct {
	*valueAgg
	count int64 // the change of the number of values in the current group
}

func (*valueChanges) load(_ int, src []byte) ([]byte, bool) { return src, true }
func (*valueChanges) store(dst []byte, _ int) []byte        { return dst }

func (v *valueChanges) partial(s, round int, out []record.Column) bool {
	if v.inner != nil {
		return v.inner.partial(s, round, out)
	}
	out[0].AppendInt(v.count * rowOf(round == 0))
	return false
}

// checkSplit checks that the phase, the buckets and the aggregates of a grouping agree on whether it is split.
func checkSplit(b *operator.Builder) error {
	p := b.Op.Aggregate
	valid := p.Buckets == 0 && p.Phase != plan.AggDedup || p.Buckets > 0 && p.WritesPartials() && p.Panes == nil && p.Session == nil
	for _, g := range p.Aggs {
		valid = valid && (!g.Split || p.Buckets > 0 && g.CanSplit() || p.Phase == plan.AggFinal && !g.Distinct)
	}
	if !valid {
		return operator.Defect("operator %d is not a valid phase %s of a split grouping", b.Index, p.Phase)
	}
	return nil
}

// storeOnlySplitValues adapts the accumulators of a final phase to phase dedup.
func (a *Operator) storeOnlySplitValues() {
	stored := map[int]bool{}
	for i, g := range a.aggs {
		if g.Split {
			v := a.accs[a.of[i]].(*valueAgg)
			a.accs[a.of[i]], stored[a.of[i]], stored[int(v.set.number)] = &valueChanges{valueAgg: v}, true, true
		}
	}
	for i, acc := range a.accs {
		if !stored[i] {
			a.accs[i] = &forwarded{acc}
		}
	}
	a.sets = slices.DeleteFunc(a.sets, func(m *multiset) bool { return !stored[int(m.number)] })
}

// dedupGroup is flushGroup for phase dedup.
func (a *Operator) dedupGroup(s, stored int) error {
	hasValues := slices.ContainsFunc(a.sets, func(m *multiset) bool { return m.touched[s] })
	if hasValues {
		if err := a.applyValues(s, stored); err != nil {
			return err
		}
	}
	changed := a.rows[s] != 0
	for _, acc := range a.accs {
		switch acc := acc.(type) {
		case *forwarded:
			changed = changed || !acc.empty(s)
		case *valueChanges:
			if acc.count = 0; hasValues {
				acc.count = acc.set.totalsOf(s)[acc.filter] - acc.set.totalsOf(stored)[acc.filter]
			}
			changed = changed || acc.count != 0 || !acc.empty(s)
		}
	}
	for round, more := 0, changed; more; round++ {
		for k := range a.keys {
			a.buf.Cols[k].AppendFrom(&a.keyCols.Cols[k], s-a.first)
		}
		more, a.buf.Weights = a.appendRound(s, round), append(a.buf.Weights, 1)
	}
	return nil
}

// applyValues adds the tick's values of slot s to the stored sets of its group, whose earlier totals remain in slot stored.
func (a *Operator) applyValues(s, stored int) error {
	had, err := a.load(stored)
	if err != nil {
		return err
	}
	empty := true
	for _, m := range a.sets {
		m.bind(a.state, a.key)
		if err := m.apply(s, stored); err != nil {
			return err
		}
		empty = empty && m.empty(s)
	}
	switch {
	case !a.keep, empty && !had:
		return nil
	case empty:
		return a.state.Delete(a.key)
	}
	rows := a.rows[s]
	a.rows[s] = 0
	err = a.store(s, had)
	a.rows[s] = rows
	return err
}
