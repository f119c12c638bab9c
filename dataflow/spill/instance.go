package spill

import (
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// instance is a real operator with its own account of memory. It is used once: it either ends its tick or is evicted.
type instance struct {
	of       *wrapper
	op       operator.Operator
	ports    []operator.Port
	out      operator.Link
	held     int64 // bytes that were reported to Env.Watch
	buffered int64 // the part of held that is due to Evictable.Buffered
	pushing  bool
}

// newInstance builds an operator whose rows are passed to emit.
func (w *wrapper) newInstance(op *plan.Op, inputs []*operator.Link, emit operator.PortFunc) (*instance, error) {
	return w.buildInstance(w.build, op, inputs, emit)
}

func (w *wrapper) buildInstance(build Constructor, op *plan.Op, inputs []*operator.Link, emit operator.PortFunc) (*instance, error) {
	x := &instance{of: w, out: operator.Link{Schema: op.Schema, Need: w.base.Out.Need}}
	x.out.Connect(emit)
	x.out.SetWatch(x.reserve)
	b := w.base
	// Aggregates put large groups into the state even if it is not persistent, so the state must be freed with the instance.
	b.Op, b.Inputs, b.In, b.Out, b.Env.State = op, inputs, inputs[0], &x.out, &opstate.MemState{}
	built, err := build(&b)
	if err != nil {
		return nil, err
	}
	x.op = built
	for i := range inputs {
		x.ports = append(x.ports, portOf(built, i))
	}
	return x, nil
}

func portOf(op operator.Operator, input int) operator.Port {
	if m, ok := op.(operator.MultiInput); ok {
		return m.Port(input)
	}
	return op
}

func (x *instance) reserve(more int64) error {
	x.held += more
	return x.of.base.Out.Reserve(more)
}

// push passes rows to an input, and reports the memory that the operator needs for them.
func (x *instance) push(input int, rows *record.Delta) error {
	x.pushing = true
	err := x.ports[input].Push(rows)
	op, evictable := x.op.(operator.Evictable)
	if x.pushing = false; err != nil || !evictable {
		return err
	}
	more := max(0, op.Buffered()-x.buffered)
	x.buffered += more
	return operator.BlameClause(operator.Clause(x.of.base.Op.Kind), x.reserve(more))
}

// finish makes the operator emit its result, and releases its memory.
func (x *instance) finish() error {
	if err := x.op.EndTick(x.of.tick, x.of.marks); err != nil {
		return err
	}
	if err := x.of.base.Faults.Failed(); err != nil {
		return err
	}
	return x.reserve(-x.held)
}

// evict moves the operator's rows to partitions, and releases its memory.
func (x *instance) evict(to *partitioner) error {
	op, ok := x.op.(operator.Evictable)
	if !ok {
		return operator.Defect("operator %d (%s) cannot spill", x.of.base.Index, x.of.base.Op.Kind)
	}
	if err := op.Evict(to.add); err != nil {
		return err
	}
	if err := to.flush(); err != nil {
		return err
	}
	return x.reserve(-x.held)
}
