package aggregate

import (
	"slices"

	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// Forget implements operator.Forgetter.
func (a *Operator) Forget(keys *record.Delta) error {
	own := a.keyCols
	a.keyCols = keys
	defer func() { a.keyCols = own }()
	a.beginRows()
	a.clearSlot(0, 1)
	for i := range keys.N {
		a.key = append(a.key[:0], a.index)
		for c := range keys.Cols {
			a.key = record.AppendOrdered(a.key, &keys.Cols[c], i)
		}
		if err := a.forgetGroup(i); err != nil {
			return err
		}
	}
	a.resetSlots()
	return a.endRows()
}

// forgetGroup forgets the group at a.key, which is row i of a.keyCols.
func (a *Operator) forgetGroup(i int) error {
	if had, err := a.load(0); err != nil || !had {
		return err
	}
	for _, m := range a.sets {
		m.bind(a.state, a.key)
	}
	listed, err := a.isWithheld(0)
	switch {
	case err != nil:
	case listed:
		err = a.state.Delete(a.withheldKey())
	default:
		err = a.appendResult(i, 0, -1)
	}
	if err != nil {
		return err
	}
	if err := a.flushBuf(); err != nil {
		return err
	}
	if slices.ContainsFunc(a.sets, func(m *multiset) bool { return m.spilled[0] }) {
		return opstate.DeleteRange(a.state, a.key, opstate.PrefixEnd(a.key))
	}
	return a.state.Delete(a.key)
}

// ExpirableKeys implements operator.Forgetter.
func (a *Operator) ExpirableKeys() []int {
	if a.variant != nil || a.expiry != nil || a.phase == plan.AggPartial {
		return nil
	}
	return a.keys
}
