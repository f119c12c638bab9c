package aggregate

import (
	"errors"
	"fmt"
	"strings"

	"github.com/millrace/millrace/dataflow/expr"
	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// Fold computes one user-defined aggregate row by row; see plan.Fold.
type Fold struct {
	def         *plan.Fold
	step, final kernel.Expression
	errs        *kernel.Faults // the fragment's
	own         *kernel.Faults // of step and final, whose failure fails the result instead of becoming a NULL state
	row         record.Delta   // one row: the state, then the arguments
	next        record.Column
	started     bool  // a strict fold without an initial state has seen its first row
	failure     error // of a step; later rows are ignored
}

// NewFold compiles a user-defined aggregate. Call Resume before adding rows.
func NewFold(a *plan.Agg, errs *kernel.Faults) (*Fold, error) {
	def := a.Fold
	if def == nil || def.Final.Type != a.Type || def.Step.Type != def.Init.Type || def.Strict && def.Init.Null && def.Init.Type != a.ArgType {
		return nil, operator.Defect("a user-defined aggregate has no definition that matches its types")
	}
	schema := record.Schema{{Type: def.Init.Type}, {Type: a.ArgType}}
	for _, t := range a.MoreTypes {
		schema = append(schema, record.Field{Type: t})
	}
	f := &Fold{def: def, errs: errs, own: errs.Nested(), row: *record.NewDelta(schema, 1), next: record.NewColumn(def.Init.Type, 1)}
	f.row.N, f.row.Weights = 1, nil
	var err error
	if f.step, err = expr.Compile(&def.Step, schema, expr.Statement{}, f.own); err != nil {
		return nil, err
	}
	f.final, err = expr.Compile(&def.Final, schema, expr.Statement{}, f.own)
	return f, err
}

// Resume restores a state that Save returned, or the initial state if saved is nil.
func (f *Fold) Resume(saved []byte) error {
	f.failure = nil
	f.row.Cols[0].Reset()
	if saved == nil {
		f.row.Cols[0].AppendValue(f.def.Init)
		f.started = !f.def.Strict || !f.def.Init.Null
		return nil
	}
	if len(saved) == 0 {
		return opstate.Corrupted("the state of a user-defined aggregate is empty")
	}
	if saved[0] == foldFailed {
		state, message, _ := strings.Cut(string(saved[1:]), " ")
		f.failure = fault.SQL(fault.Invalid, state, "%s", message)
		return nil
	}
	f.started = saved[0] != 0
	return record.DecodeRow(saved[1:], &f.row, []int{0})
}

// foldFailed is the first byte of a saved state after a failed step. The SQLSTATE, a space and the message follow.
const foldFailed = 2

// Save encodes the state.
func (f *Fold) Save() []byte {
	if f.failure != nil {
		var state string
		if e := (*fault.Error)(nil); errors.As(f.failure, &e) {
			state = e.GetSQLState()
		}
		return fmt.Appendf([]byte{foldFailed}, "%s %s", state, f.failure)
	}
	return record.AppendRow([]byte{byte(rowOf(f.started))}, &f.row, []int{0}, 0)
}

// failed reports whether further rows cannot change the result.
func (f *Fold) failed() bool { return f.failure != nil || f.errs.Failed() != nil }

// stepWork is the least work of one step; see kernel.Faults.Work.
const stepWork = 1 << 10

// Add folds in the row whose arguments are value i of the given columns.
func (f *Fold) Add(from []record.Column, args []int, i int) {
	if f.failed() {
		return
	}
	for k, c := range args {
		if f.def.Strict && from[c].Null(i) {
			return
		}
		f.row.Cols[1+k].Reset()
		f.row.Cols[1+k].AppendFrom(&from[c], i)
	}
	f.errs.Work(stepWork)
	// The step may return the state's own column, so the next state is built in another one.
	f.next.Reset()
	if f.started {
		// The step's result is counted. The copy and the previous state are as large.
		if next := f.step.Eval(&f.row).Col; f.own.Building(len(next.Bytes) + len(f.row.Cols[0].Bytes)) {
			f.keepNext(next)
		} else {
			f.next.AppendNull()
		}
		f.failure = f.takeFailure()
	} else {
		f.next.AppendFrom(&f.row.Cols[1], 0)
		f.started = true
	}
	f.row.Cols[0], f.next = f.next, f.row.Cols[0]
}

// keepNext copies the result of a step.
func (f *Fold) keepNext(from *record.Column) {
	if !from.Type.Varlen() || from.Null(0) {
		f.next.AppendFrom(from, 0)
		return
	}
	f.next.AppendBytes(nil)
	f.next.Bytes = f.own.Append(f.next.Bytes, from.At(0))
	f.next.Offsets[1] = int32(len(f.next.Bytes))
}

// Result appends the aggregate of the rows so far, or returns the error of a step or of the final function.
func (f *Fold) Result(out *record.Column) error {
	if f.failure != nil {
		return f.failure
	}
	if f.errs.Failed() != nil { // the fragment ends, and its output is discarded
		out.AppendNull()
		return nil
	}
	v := f.final.Eval(&f.row)
	if err := f.takeFailure(); err != nil {
		return err
	}
	out.AppendFrom(v.Col, 0)
	return nil
}

// takeFailure returns the error of the last evaluation as that of a failed call, which the operators distinguish from an error of the state by its kind.
func (f *Fold) takeFailure() error {
	err := f.own.Transfer(f.errs)
	var e *fault.Error
	if errors.As(err, &e) && e.Kind != fault.Invalid && e.Kind != fault.TooLarge {
		return fault.SQL(fault.Invalid, e.GetSQLState(), "%s", err)
	}
	return err
}
