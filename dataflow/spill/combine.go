package spill

import (
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
)

// combiner runs an operator whose results for parts of its input are combined by a later stage. Instead of spilling, it emits its result so
// far and restarts.
type combiner struct {
	w          *wrapper // builds the instances
	pieceBytes int64    // the input between two checks of the memory
}

// newCombiner builds the operator for b.Op so that it holds about Env.CombineBytes at most.
func newCombiner(b *operator.Builder, build Constructor) (operator.Operator, error) {
	w := &wrapper{base: *b, build: build, limit: b.Env.CombineBytes, inputs: []layout{newLayout(b.In.Schema, b.In.Need)}, tick: b.Env.NowTick, marks: operator.NoMarks}
	copies := int64(0) // each aggregate that retains values may copy the whole input
	if a := b.Op.Aggregate; a != nil {
		for _, agg := range a.Aggs {
			if agg.KeepsValues() {
				copies++
			}
		}
	}
	c := &combiner{w, w.limit / 4 / max(1, copies)}
	if err := c.restart(); err != nil {
		return nil, err
	}
	b.Out.Distinct, b.Out.Ordered = w.collector.out.Distinct, w.collector.out.Ordered
	return c, nil
}

func (c *combiner) restart() (err error) {
	c.w.collector, err = c.w.newInstance(c.w.base.Op, c.w.base.Inputs, c.emit)
	return err
}

// emit divides a result, because the sink copies what it receives.
func (c *combiner) emit(rows *record.Delta) error {
	return rows.Pieces(int(c.w.limit/4), c.w.base.Out.Emit)
}

func (c *combiner) Push(in *record.Delta) error {
	if in.Bytes() <= c.pieceBytes {
		return c.collect(in)
	}
	l := &c.w.inputs[0]
	return inChunks(in.Only(l.used), c.pieceBytes, func(d *record.Delta) error { return c.collect(l.widen(d)) })
}

func (c *combiner) collect(in *record.Delta) error {
	x := c.w.collector
	if err := x.push(0, in); err != nil || x.held <= c.w.limit {
		return err
	}
	if err := x.finish(); err != nil {
		return err
	}
	return c.restart()
}

func (c *combiner) EndTick(ids.Tick, operator.Marks) error { return c.w.collector.finish() }

// Cutoff returns that of a sort, or nil.
func (c *combiner) Cutoff() *record.Delta {
	if s, ok := c.w.collector.op.(interface{ Cutoff() *record.Delta }); ok {
		return s.Cutoff()
	}
	return nil
}
