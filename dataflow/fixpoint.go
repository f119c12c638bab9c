package dataflow

import (
	"slices"

	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// fixpoint maintains WITH RECURSIVE in a view: see plan.Recursive with Incremental. The recursive term runs as a nested
// fragment, the step, whose state holds all rows of the result and of the other inputs. For any change to those, the step
// returns the change in derivations: rows, each with the rank of the row from which it is derived. A solver turns that
// into changes of the result, which go back into the step until nothing changes.
//
// State: (op, fixpointStep) is the prefix of the step's state. The other spaces belong to setSolver.
type fixpoint struct {
	ops    []plan.Op
	inputs []*batch.Buffer
	step   *Fragment
	solver solver
	out    *operator.Emitter
	errs   *kernel.Faults
	cols   []int         // of the result
	rows   *record.Delta // changes for the step's next round: the result's columns, then the rank
}

const (
	fixpointStep = iota
	fixpointRank
	fixpointRows
)

// solver decides which rows are in the result of a fixpoint.
type solver interface {
	// derive records that the derivations of row i from rows of a rank change by the row's weight. The rows of the
	// non-recursive term are derived from rank 0.
	derive(d *record.Delta, i int, rank int64) error
	// round passes the next changes of the result to fixpoint.feed, and none once the fixed point is reached.
	round() error
	// finish ends the tick.
	finish() error
}

// rowOverheadBytes is about what a solver needs for each row that a tick touches, besides the row's bytes.
const rowOverheadBytes = 160

func newFixpoint(b *operator.Builder) (operator.Operator, error) {
	p, schema := b.Op.Recursive, b.Out.Schema
	ranked := append(slices.Clone(schema), record.Field{Type: record.BigInt})
	if len(p.Ops) == 0 || !operator.SameTypes(b.Inputs[0].Schema, schema) || !operator.SameTypes(p.Ops[len(p.Ops)-1].Schema, ranked) {
		return nil, operator.Defect("operator %d is recursive, and its terms do not have its columns", b.Index)
	}
	f := &fixpoint{ops: p.Ops, out: operator.NewEmitter(b.Out), errs: b.Faults, cols: batch.AllColumns(len(schema)), rows: record.NewDelta(ranked, 0)}
	for _, in := range b.Inputs {
		f.inputs = append(f.inputs, batch.NewBuffer(b.Env.Room, in.Schema, batch.AllNeeded(in.Schema)))
	}
	for _, op := range p.Ops {
		if op.Input != nil && (op.Input.Stage < 0 || op.Input.Stage >= len(f.inputs)) {
			return nil, operator.Defect("the recursive term of operator %d reads input %d of %d", b.Index, op.Input.Stage, len(f.inputs))
		}
	}
	var err error
	if f.step, err = New(p.Ops, operator.NestedEnv(b.Env, opstate.WithPrefix(b.Env.State, []byte{b.Index, fixpointStep}))); err != nil {
		return nil, err
	}
	if p.All {
		f.solver = &bagSolver{of: f, levels: map[int64]*bagLevel{}}
		return f, nil
	}
	f.solver, err = newSetSolver(b, f)
	return f, err
}

func (f *fixpoint) Port(i int) operator.Port { return f.inputs[i] }

func (f *fixpoint) Push(*record.Delta) error { return operator.Defect("a recursion has ports") }

func (f *fixpoint) EndTick(tick ids.Tick, _ operator.Marks) error {
	if !slices.ContainsFunc(f.inputs, func(g *batch.Buffer) bool { return g.Rows.N > 0 }) {
		return nil
	}
	base := &f.inputs[0].Rows
	for i := range base.N {
		if err := f.solver.derive(base, i, 0); err != nil {
			return err
		}
	}
	// The first round has the changes of the other inputs, and no changes of the result.
	for first := true; first || f.rows.N > 0; first = false {
		if err := f.runStep(tick, first); err != nil {
			return err
		}
		if err := f.solver.round(); err != nil {
			return err
		}
	}
	for _, g := range f.inputs {
		g.Reset()
	}
	for c := range f.rows.Cols {
		f.rows.Cols[c].Trim()
	}
	f.step.Release()
	operator.AdoptCounts(f.errs, f.step.TakeCounts())
	if err := f.solver.finish(); err != nil {
		return err
	}
	return f.out.Finish()
}

// runStep runs one round of the recursive term and passes its derivations to the solver.
func (f *fixpoint) runStep(tick ids.Tick, withInputs bool) error {
	for i := range f.ops {
		var err error
		switch in := f.ops[i].Input; {
		case in == nil:
		case in.Stage == 0:
			err = f.step.Push(i, f.rows)
		case withInputs:
			err = f.step.Push(i, &f.inputs[in.Stage].Rows)
		}
		if err != nil {
			return err
		}
	}
	derived, err := f.step.EndTick(tick, operator.NoMarks)
	if err != nil {
		return err
	}
	f.rows.Reset()
	for i, rank := range derived.Cols[len(f.cols)].Ints[:derived.N] {
		if err := f.solver.derive(derived, i, rank); err != nil {
			return err
		}
	}
	return nil
}

// feed adds an encoded row of the result to the step's next round.
func (f *fixpoint) feed(row []byte, rank, weight int64) error {
	if err := record.DecodeRow(row, f.rows, f.cols); err != nil {
		return err
	}
	f.rows.Cols[len(f.cols)].AppendInt(rank)
	f.rows.Weights = append(f.rows.Weights, weight)
	f.rows.N++
	return nil
}

// emit writes an encoded row to the operator's output.
func (f *fixpoint) emit(row []byte, weight int64) error {
	if err := record.DecodeRow(row, f.out.Rows(), f.cols); err != nil {
		return err
	}
	return f.out.EndRow(weight)
}

// touch accounts for a row that the solver holds until the end of the tick.
func (f *fixpoint) touch(bytes int) error {
	return f.out.Link().Reserve(int64(bytes + rowOverheadBytes))
}

func errEndlessRecursion() error {
	return fault.SQL(fault.TooLarge, "54000", "WITH RECURSIVE did not finish after %d iterations; add a termination condition, or use UNION if the data has cycles", plan.MaxRounds)
}
