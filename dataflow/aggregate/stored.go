package aggregate

import (
	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// GroupRows reconstructs the output of an aggregate with plan.Aggregate.Rows from its state. It is not safe for concurrent
// use.
type GroupRows struct {
	a    *Operator
	keys int
}

// NewGroupRows returns a reader for the operator with the given index in its stage.
func NewGroupRows(index int, op *plan.Op) (*GroupRows, error) {
	a, err := newDecoder(index, op)
	if err != nil {
		return nil, err
	}
	return &GroupRows{a: a, keys: len(a.keys)}, nil
}

// newDecoder returns an operator with one slot, which can only load and store entries and compute their results.
func newDecoder(index int, op *plan.Op) (*Operator, error) {
	p := op.Aggregate
	a := &Operator{
		index: byte(index), phase: p.Phase, keys: p.Keys, aggs: p.Aggs, errs: kernel.NewFaults(kernel.Live), buf: record.NewDelta(op.Schema, 0),
		whole: p.Panes != nil || p.Session != nil,
	}
	if err := a.makeAccumulators(&operator.Builder{Op: op}); err != nil {
		return nil, err
	}
	a.rows = buffer.Extend(a.rows, 1)
	for _, acc := range a.accs {
		acc.grow(1)
	}
	return a, nil
}

// Prefix returns the prefix of the groups' state keys. The ordered encoding of the key columns follows it.
func (r *GroupRows) Prefix() []byte { return []byte{r.a.index} }

// Reset discards the rows.
func (r *GroupRows) Reset() {
	r.a.buf.Reset()
	r.a.buf.Weights = r.a.buf.Weights[:0]
}

// Rows returns the rows that were added since Reset. They are valid until the next call of any method.
func (r *GroupRows) Rows() *record.Delta { return r.a.buf }

// Add appends the row of a group, if it has one. group is the state key without Prefix, and stored is its value.
func (r *GroupRows) Add(group, stored []byte) error {
	a := r.a
	if err := a.decode(stored, 0); err != nil || a.rows[0] <= 0 {
		return err
	}
	var err error
	for k := range r.keys {
		if group, err = record.DecodeOrdered(group, &a.buf.Cols[k]); err != nil {
			return err
		}
	}
	if len(group) > 0 {
		return opstate.Corrupted("the key of a group of operator %d cannot be decoded", a.index)
	}
	return a.appendResults(0, 1)
}

// neverFails tells whether an aggregate has a result whatever its values are.
func neverFails(a plan.Agg) bool {
	switch a.Func {
	case plan.AggCountStar, plan.AggCount, plan.AggMin, plan.AggMax, plan.AggBoolAnd, plan.AggBoolOr, plan.AggBitAnd, plan.AggBitOr, plan.AggBitXor:
		return true
	case plan.AggSum, plan.AggAvg:
		return a.ArgType == record.BigInt
	}
	return false
}

// Mute makes a Readable aggregate update its groups without emitting rows.
func (a *Operator) Mute() { a.quiet, a.appeared = true, 0 }

// Unmute ends Mute, and returns the net change in the number of result rows since then.
func (a *Operator) Unmute() int64 {
	a.quiet = false
	return a.appeared
}
