package dataflow

import (
	"slices"

	"github.com/millrace/millrace/dataflow/aggregate"
	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/dataflow/join"
	"github.com/millrace/millrace/dataflow/multijoin"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/dataflow/pattern"
	"github.com/millrace/millrace/dataflow/sorting"
	"github.com/millrace/millrace/dataflow/timeindex"
	"github.com/millrace/millrace/dataflow/ttl"
	"github.com/millrace/millrace/dataflow/window"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// LayoutOf describes the state of a valid operator whose first input has some columns. ok is false if the state is not divided by keys.
func LayoutOf(op *plan.Op, in record.Schema) (l opstate.Layout, ok bool) {
	seen := SeenColumns(op, len(in))
	all, held := [][]int{batch.AllColumns(len(seen))}, opstate.Space{Content: opstate.HeldRows}
	switch op.Kind {
	case plan.OpAggregate:
		l = aggregate.Layout(op.Aggregate)
	case plan.OpDistinct:
		l = opstate.Layout{Keys: all, Direct: true}
	case plan.OpSetOp:
		l = opstate.Layout{Keys: slices.Repeat(all, 2), Direct: true}
	case plan.OpDeduplicate:
		l = opstate.Layout{Keys: [][]int{op.Deduplicate.Keys}}
	case plan.OpJoin, plan.OpTemporalJoin, plan.OpAsOfJoin:
		l = join.Layout(op)
	case plan.OpMultiJoin:
		return multijoin.Layout(op.MultiJoin)
	case plan.OpTopN:
		l = sorting.Layout(op.TopN)
	case plan.OpWindow, plan.OpSession:
		l = window.Layout(op)
	case plan.OpMatch:
		l = pattern.Layout(op.Match)
	case plan.OpEmitFinal:
		l = opstate.Layout{Keys: all, Spaces: map[byte]opstate.Space{0: {}, timeindex.SpaceHeld: held}}
	case plan.OpRetain:
		l = ttl.RetainLayout(len(in))
	case plan.OpReached:
		l = opstate.Layout{Keys: all, Spaces: map[byte]opstate.Space{0: held, 1: {Content: opstate.HeldBlocks}}}
	default:
		return l, false
	}
	if op.HasTTL() {
		l = ttl.Layout(l, seen)
	}
	return l, true
}

// StoredInput returns a reader for the rows that an operator of a view's stage has stored of an input, or nil; see operator.InputStorer.
func StoredInput(ops []plan.Op, op, input int) (*operator.StoredInput, error) {
	f, err := New(ops, operator.Env{Mode: Live}) // the operators after it decide which columns it stores
	if err != nil {
		return nil, err
	}
	if storer, ok := f.ops[op].(operator.InputStorer); ok {
		return storer.StoredInput(input), nil
	}
	return nil, nil
}

// SeenColumns returns the columns of its first input to which an operator's plan refers by their position in the result. A grouping or a top-N
// with a TTL does not see the arrival times.
func SeenColumns(op *plan.Op, columns int) []int {
	all := batch.AllColumns(columns)
	if !op.HasTTL() || op.Kind == plan.OpDeduplicate || op.Kind == plan.OpJoin {
		return all
	}
	stamp := op.TTL.Stamps[0]
	return slices.DeleteFunc(slices.Clone(all), func(c int) bool { return c == stamp.Tick || c == stamp.Time })
}
