package expr

import (
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// Expression is a compiled plan.Expr. What eval returns belongs to the expression or to in, and is valid until the
// next eval or trim.
//
// A call that fails gives NULL for its row, which is told to the fragment's faults; what uses the call goes on with
// that NULL.
type Expression interface {
	Typ() record.Type
	Eval(in *record.Delta) Vector
	// safe tells whether eval can't fail and costs so little that it may as well be done for rows that don't need it.
	safe() bool
	// Columns calls fn for each column that eval reads.
	Columns(fn func(col int))
	// Trim gives back unusually large buffers.
	Trim()
}

// maxExprDepth bounds the nesting of expressions; sql has a lower bound of its own.
const maxExprDepth = 2000

// compiler compiles the expressions over rows of one schema.
type compiler struct {
	schema record.Schema
	bound  int // the columns of schema from there on are the values of an ExprBind's arguments
	of     Statement
	errs   *Faults
}

// Statement is what expressions may ask of the ad-hoc statement that they belong to.
type Statement struct {
	Now    ids.Tick        // the tick that it reads: current_tick() and now()
	System SystemFunctions // nil: there are none
	locale *record.Locale  // of the expression, which its plan tells
}

// SystemFunctions gives the functions of plan.ExprSystem by their names, or nil. They may be called with NULLs.
type SystemFunctions = func(name string) func(args []record.Value) (record.Value, error)

// Compile makes e an expression over rows of schema in.
func Compile(e *plan.Expr, in record.Schema, of Statement, errs *Faults) (Expression, error) {
	c := compiler{schema: in, bound: len(in), of: of, errs: errs}
	return c.compile(e, 0)
}

func (c *compiler) compile(e *plan.Expr, depth int) (Expression, error) {
	if depth > maxExprDepth {
		return nil, fault.New(fault.TooLarge, "expression nesting exceeds %d levels", maxExprDepth)
	}
	if e.Locale != nil {
		of, err := localeOf(e.Locale)
		if err != nil {
			return nil, err
		}
		within := *c
		within.of.locale = of
		c = &within
	}
	switch e.Kind {
	case plan.ExprCol:
		if e.Col < 0 || e.Col >= len(c.schema) {
			return nil, badPlan("an expression reads column %d of %d", e.Col, len(c.schema))
		}
		if c.schema[e.Col].Type != e.Type {
			return nil, badPlan("an expression reads column %d as %s, which is %s", e.Col, e.Type, c.schema[e.Col].Type)
		}
		return &columnRef{e.Col, e.Type}, nil
	case plan.ExprConst:
		if e.Const == nil {
			return nil, badPlan("a constant has no value")
		}
		v := *e.Const
		if v.Type != e.Type && !v.Null {
			return nil, badPlan("a constant of type %s has a value of type %s", e.Type, v.Type)
		}
		return newConstant(e.Type, v), nil
	case plan.ExprCall:
		if _, ok := plan.Volatile(e.Func); ok {
			return newVolatile(e, c.errs.mode)
		}
	case plan.ExprBind:
		return c.bind(e, depth)
	case plan.ExprArg:
		return c.argument(e)
	case plan.ExprTick:
		return newConstant(record.BigInt, record.Value{Type: record.BigInt, Int: int64(c.of.Now)}), nil
	case plan.ExprNow:
		// A tick is a time in microseconds.
		return newConstant(record.TimestampTZ, record.Value{Type: record.TimestampTZ, Int: int64(c.of.Now)}), nil
	}
	args := make([]Expression, len(e.Args))
	for i := range e.Args {
		var err error
		if args[i], err = c.compile(&e.Args[i], depth+1); err != nil {
			return nil, err
		}
	}
	return c.combine(e, args)
}

// combine makes the expression of e over its compiled arguments.
func (c *compiler) combine(e *plan.Expr, args []Expression) (Expression, error) {
	if e.ParsesGeoJSON() && !e.Altitudes {
		args[0] = newCall(unaryBytes(getBytes, rejectAltitude), args[0].Typ(), []Expression{args[0]}, true, c.errs)
	}
	switch e.Kind {
	case plan.ExprAnd, plan.ExprOr:
		return newLogic(e, args)
	case plan.ExprNot:
		if len(args) != 1 || args[0].Typ() != record.Boolean {
			return nil, badPlan("NOT takes one boolean")
		}
		return c.fold(newCall(implNot, record.Boolean, args, true, c.errs))
	case plan.ExprIsNil:
		if len(args) != 1 {
			return nil, badPlan("IS NULL takes one argument")
		}
		return &isNull{arg: args[0]}, nil
	case plan.ExprCase:
		return newCase(e, args, c.errs)
	case plan.ExprCoal:
		return newCoalesce(e, args, c.errs)
	case plan.ExprCast:
		if len(args) != 1 {
			return nil, badPlan("a cast takes one argument")
		}
		if args[0].Typ() == e.Type {
			return args[0], nil
		}
		impl, ok := castOf(args[0].Typ(), e.Type, c.of.locale)
		if !ok {
			return nil, fault.SQL(fault.Invalid, "42846", "cannot cast type %s to %s", args[0].Typ(), e.Type)
		}
		cast := newCall(impl, e.Type, args, true, c.errs)
		cast.older = c.olderValues(e)
		cast.fromInt = args[0].Typ() == record.BigInt && e.Type == record.Numeric
		return c.fold(cast)
	case plan.ExprRow:
		return c.fold(newCall(implRow, record.Row, args, false, c.errs))
	case plan.ExprField:
		if len(args) != 1 || args[0].Typ() != record.Row || e.Col < 0 {
			return nil, badPlan("field access requires one argument of a row type")
		}
		return c.fold(newCall(fieldOf(e.Col), e.Type, args, true, c.errs))
	case plan.ExprJavaScript:
		return newScriptCall(e, args, c.errs)
	case plan.ExprSystem:
		return newSystemCall(e, args, c.of.System, c.errs)
	case plan.ExprCall:
		f, impl, err := resolve(e.Func, args, c.errs.mode)
		if err != nil {
			return nil, err
		}
		if f.Result != e.Type {
			return nil, badPlan("%s gives %s, not %s", f.Signature(), f.Result, e.Type)
		}
		if impl.ofInts {
			numbersOfInts(args)
		}
		if local, ok := localImpl(f.signature, c.of.locale); ok {
			impl = local
		}
		if both, all, ok := together(f, args); ok {
			impl, args = both, all
		}
		made := newCall(impl, e.Type, args, !f.NullCall, c.errs)
		made.older = c.olderValues(e)
		return c.fold(made)
	}
	return nil, fault.New(fault.Unsupported, "dataflow: unknown expression kind %q", e.Kind)
}

// olderValues tells whether e is of a view that was planned when what record.IsLater is about was an error: the view goes on with that. See plan.Revise.
func (c *compiler) olderValues(e *plan.Expr) bool {
	_, latest := plan.Plain(e.Func)
	return c.errs.mode == Live && !latest && e.MakesLater()
}

// fold replaces a call of constants by its result, unless it fails: then each row that reaches it fails.
func (c *compiler) fold(call *call) (Expression, error) {
	call.locale = c.of.locale
	for _, a := range call.exprs {
		if _, ok := a.(*constant); !ok {
			return call, nil
		}
	}
	probe := Faults{mode: AdHoc}
	call.errs = &probe
	v := call.Eval(&record.Delta{N: 1})
	call.release()
	call.errs = c.errs
	if probe.err != nil {
		return call, nil
	}
	folded := &constant{col: record.NewColumn(call.out.Type, 1)}
	folded.col.AppendFrom(v.Col, 0)
	return folded, nil
}

// Evaluate returns the value of e, which reads no column. Its errors are those of AdHoc mode.
func Evaluate(e *plan.Expr) (record.Value, error) {
	errs := Faults{mode: AdHoc}
	x, err := Compile(e, nil, Statement{}, &errs)
	if err != nil {
		return record.Value{}, err
	}
	v := x.Eval(&record.Delta{N: 1})
	if errs.err != nil {
		return record.Value{}, errs.err
	}
	return v.Col.Value(0), nil
}

// columnRef is a column of the input, not copied.
type columnRef struct {
	col int
	t   record.Type
}

func (c *columnRef) Typ() record.Type             { return c.t }
func (c *columnRef) Eval(in *record.Delta) Vector { return Vector{&in.Cols[c.col], -1, 0} }
func (c *columnRef) safe() bool                   { return true }
func (c *columnRef) Columns(fn func(int))         { fn(c.col) }
func (c *columnRef) Trim()                        {}

// constant is one value for all rows.
type constant struct{ col record.Column }

func newConstant(t record.Type, v record.Value) *constant {
	c := &constant{record.NewColumn(t, 1)}
	c.col.AppendValue(v)
	return c
}

func (c *constant) Typ() record.Type          { return c.col.Type }
func (c *constant) Eval(*record.Delta) Vector { return Vector{&c.col, 0, 0} }
func (c *constant) safe() bool                { return true }
func (c *constant) Columns(func(int))         {}
func (c *constant) Trim()                     {}

// isNull is IS NULL.
type isNull struct {
	arg Expression
	out record.Column
}

func (n *isNull) Typ() record.Type     { return record.Boolean }
func (n *isNull) safe() bool           { return n.arg.safe() }
func (n *isNull) Columns(fn func(int)) { n.arg.Columns(fn) }
func (n *isNull) Trim()                { n.arg.Trim() }

func (n *isNull) Eval(in *record.Delta) Vector {
	v := n.arg.Eval(in)
	rows := v.Col.N
	n.out.Type = record.Boolean
	n.out.Resize(rows)
	if v.Col.Validity == nil {
		clear(n.out.Bools)
	} else {
		for i := range n.out.Bools {
			n.out.Bools[i] = !v.Col.Validity.Valid(i)
		}
	}
	return Vector{&n.out, v.mask, 0}
}
