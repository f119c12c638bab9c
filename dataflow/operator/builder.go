package operator

import (
	"slices"

	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// Defect returns an internal error that only an invalid plan, state or caller can cause.
func Defect(format string, args ...any) error {
	return fault.New(fault.Internal, "internal error in dataflow: "+format, args...)
}

// EachAggColumn calls fn for every column that a reads in phases single and partial; -1 for none.
func EachAggColumn(a *plan.Agg, fn func(col int)) {
	fn(a.Arg)
	fn(a.Filter - 1)
	for _, c := range a.More {
		fn(c)
	}
	for _, k := range a.Order {
		fn(k.Col)
	}
}

// EachColumn calls fn for every column that e reads.
func EachColumn(e *plan.Expr, fn func(col int)) {
	if e.Kind == plan.ExprCol {
		fn(e.Col)
	}
	for i := range e.Args {
		EachColumn(&e.Args[i], fn)
	}
}

// Builder holds the arguments of an operator's constructor. An operator that wraps another one passes on a modified copy.
type Builder struct {
	// Env is the fragment's environment. Its State is never nil.
	Env Env
	// Persistent is set if state must be kept between ticks.
	Persistent bool
	// Faults collects the fragment's errors and late rows.
	Faults *kernel.Faults
	// Op is the operator's plan.
	Op *plan.Op
	// Index is the operator's position in the stage, and the first byte of its state keys.
	Index byte
	// Filling is the operator's entry of Env.Filling.
	Filling []int
	// Inputs has a link for each of Op.Inputs.
	Inputs []*Link
	// In is the input that the Check methods examine, initially the first one.
	In *Link
	// Out receives the operator's rows.
	Out *Link
	// Phase points to the current phase, which is valid during EndTick.
	Phase *Phase
}

// CheckColumn checks that c is a column of the input, of type t unless that is Unknown.
func (b *Builder) CheckColumn(c int, t record.Type) error {
	if c < 0 || c >= len(b.In.Schema) {
		return Defect("operator %d (%s) reads column %d of %d", b.Index, b.Op.Kind, c, len(b.In.Schema))
	}
	if t != record.Unknown && b.In.Schema[c].Type != t {
		return Defect("operator %d (%s) reads column %d as %s, which is %s", b.Index, b.Op.Kind, c, t, b.In.Schema[c].Type)
	}
	return nil
}

// CheckTimeColumn checks that column c of the input is a timestamp, with or without time zone.
func (b *Builder) CheckTimeColumn(c int) error {
	if err := b.CheckColumn(c, record.Unknown); err != nil {
		return err
	}
	if t := b.In.Schema[c].Type; !t.IsInstant() {
		return Defect("operator %d (%s) reads column %d as a time, which is %s", b.Index, b.Op.Kind, c, t)
	}
	return nil
}

// CheckSchema checks that the output has the input's columns, followed by the given number of additional ones.
func (b *Builder) CheckSchema(more int) error {
	in, out := b.In.Schema, b.Out.Schema
	if len(out) != len(in)+more {
		return Defect("operator %d (%s) has %d columns over an input of %d", b.Index, b.Op.Kind, len(out), len(in))
	}
	for i := range in {
		if in[i].Type != out[i].Type {
			return Defect("operator %d (%s) declares column %d as %s, but its input is %s", b.Index, b.Op.Kind, i, out[i].Type, in[i].Type)
		}
	}
	return nil
}

// SameTypes reports whether two schemas have the same column types.
func SameTypes(a, b record.Schema) bool {
	return slices.EqualFunc(a, b, func(x, y record.Field) bool { return x.Type == y.Type })
}
