package eventtime

import (
	"encoding/binary"

	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/dataflow/timeindex"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
)

// EmitFinal holds rows back until the stage's watermark reaches their window's end.
//
// State: (op, 0) is the highest watermark so far; (op, 1, ...) is the rows that are held, by their window's end.
type EmitFinal struct {
	index  byte
	state  opstate.State
	held   timeindex.Rows
	rows   *record.Delta // scratch space for the consolidated input
	col    int
	out    *operator.Link
	errs   *kernel.Faults
	merge  *batch.Consolidator
	passed int64 // the highest watermark so far
	value  []byte
}

const emitPassed = 0

// NewEmitFinal builds the operator for a plan.EmitFinal.
func NewEmitFinal(b *operator.Builder) (*EmitFinal, error) {
	if err := b.CheckSchema(0); err != nil {
		return nil, err
	}
	if err := b.CheckTimeColumn(b.Op.EmitFinal.WindowEnd); err != nil {
		return nil, err
	}
	e := &EmitFinal{
		index: b.Index, state: b.Env.State, held: timeindex.NewRows(b, timeindex.SpaceHeld), col: b.Op.EmitFinal.WindowEnd, out: b.Out, errs: b.Faults,
		merge: batch.NewConsolidator(b.In.Schema, true), passed: operator.NoWatermark,
	}
	e.rows = e.held.Scratch()
	// What was held has other window ends than what is passed on at once.
	b.Out.Distinct = batch.AllColumns(len(b.In.Schema))
	v, ok, err := e.state.Get([]byte{e.index, emitPassed})
	if err != nil {
		return nil, err
	}
	if ok {
		n, size := binary.Varint(v)
		if size <= 0 {
			return nil, opstate.Corrupted("the watermark of operator %d cannot be decoded", e.index)
		}
		e.passed = n
	}
	return e, e.held.Load()
}

// Push implements operator.Port.
func (e *EmitFinal) Push(in *record.Delta) error { return e.merge.Add(in) }

// EndTick implements operator.Operator.
func (e *EmitFinal) EndTick(_ ids.Tick, marks operator.Marks) error {
	watermark := marks.Watermark
	if e.merge.Len() > 0 {
		e.rows.Weights = []int64{}
		if err := e.merge.Drain(e.rows, e.take); err != nil {
			return err
		}
	}
	if watermark <= e.passed {
		return nil
	}
	e.passed = watermark
	e.value = binary.AppendVarint(e.value[:0], watermark)
	if err := e.state.Set([]byte{e.index, emitPassed}, e.value); err != nil {
		return err
	}
	return e.held.Release(watermark, e.out.Emit)
}

// Passed returns the time up to which rows have been released.
func (e *EmitFinal) Passed() int64 { return e.passed }

// NextDue implements operator.WatermarkDriven.
func (e *EmitFinal) NextDue() (int64, bool) { return e.held.Due(), e.held.HasDue() }

// take passes on the rows of windows that were emitted before and holds the others.
func (e *EmitFinal) take(in *record.Delta) error {
	ends := &in.Cols[e.col]
	now := make([]int32, 0, in.N)
	for i := range in.N {
		switch {
		case ends.Null(i):
			e.errs.Fail(errNoWindowEnd, in.Appears(i))
		case ends.Ints[i] <= e.passed:
			now = append(now, int32(i))
		default:
			if err := e.held.Add(in, i, ends.Ints[i]); err != nil {
				return err
			}
		}
	}
	if len(now) == 0 {
		return nil
	}
	if len(now) == in.N {
		return e.out.Emit(in)
	}
	var part record.Delta
	part.Gather(in, now, e.out.Need)
	return e.out.Emit(&part)
}
