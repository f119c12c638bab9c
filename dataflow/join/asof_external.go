package join

import (
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/rowtree"
	"github.com/millrace/millrace/dataflow/sorting"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
)

// externalAsOf joins the rows of a single key that do not fit in memory. It sorts both sides together on disk, in the order of asOfJoin's trees.
type externalAsOf struct {
	*asOfJoin
	sorter *sorting.KeySorter
}

// NewExternalAsOf builds the operator for a plan.AsOfJoin of an ad hoc query that receives a single key. It requires Env.Spill.
func NewExternalAsOf(b *operator.Builder) (operator.Operator, error) {
	j, err := NewAsOf(b)
	if err != nil {
		return nil, err
	}
	return &externalAsOf{j.(*asOfJoin), sorting.NewKeySorter(b, b.Env.SpillAfter)}, nil
}

// Port implements operator.MultiInput. It moves the changes of each chunk to the sorter.
func (x *externalAsOf) Port(side int) operator.Port {
	return operator.PortFunc(func(in *record.Delta) error {
		if err := x.sides[side].Push(in); err != nil || len(x.groups) == 0 {
			return err
		}
		changes := &x.groups[0].changes[side]
		for _, c := range *changes {
			if err := x.sorter.Add(c.Key(), c.Weight); err != nil {
				return err
			}
		}
		*changes, x.arena = (*changes)[:0], x.arena[:0]
		return nil
	})
}

// EndTick emits each left row with the last right row that precedes it.
func (x *externalAsOf) EndTick(ids.Tick, operator.Marks) error {
	var match rowtree.Entry
	err := x.sorter.Drain(func(k rowtree.Key, weight int64) error {
		if k.Order[len(k.Order)-1] != asOfRankRight {
			return x.emit(k.Row, match, weight)
		}
		if weight > 0 {
			match.Row, match.Weight, x.matched = append(match.Row[:0], k.Row...), weight, nil
		}
		return nil
	})
	if err != nil {
		return err
	}
	return x.out.Finish()
}
