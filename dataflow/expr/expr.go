package expr

import (
	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/dataflow/expr/timefn"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// maxExprDepth bounds the nesting of expressions; sql has a lower bound of its own.
const maxExprDepth = 2000

// compiler compiles the expressions over rows of one schema.
type compiler struct {
	schema record.Schema
	bound  int // the columns of schema from there on are the values of an ExprBind's arguments
	of     Statement
	errs   *kernel.Faults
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
func Compile(e *plan.Expr, in record.Schema, of Statement, errs *kernel.Faults) (kernel.Expression, error) {
	c := compiler{schema: in, bound: len(in), of: of, errs: errs}
	return c.compile(e, 0)
}

func (c *compiler) compile(e *plan.Expr, depth int) (kernel.Expression, error) {
	if depth > maxExprDepth {
		return nil, fault.New(fault.TooLarge, "expression nesting exceeds %d levels", maxExprDepth)
	}
	if e.Locale != nil {
		of, err := timefn.ResolveLocale(e.Locale)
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
			return nil, kernel.BadPlan("an expression reads column %d of %d", e.Col, len(c.schema))
		}
		if c.schema[e.Col].Type != e.Type {
			return nil, kernel.BadPlan("an expression reads column %d as %s, which is %s", e.Col, e.Type, c.schema[e.Col].Type)
		}
		return kernel.NewColumnRef(e.Col, e.Type), nil
	case plan.ExprConst:
		if e.Const == nil {
			return nil, kernel.BadPlan("a constant has no value")
		}
		v := *e.Const
		if v.Type != e.Type && !v.Null {
			return nil, kernel.BadPlan("a constant of type %s has a value of type %s", e.Type, v.Type)
		}
		return kernel.NewConstant(e.Type, v), nil
	case plan.ExprCall:
		if _, ok := plan.Volatile(e.Func); ok {
			return newVolatile(e, c.errs.Mode())
		}
	case plan.ExprBind:
		return c.bind(e, depth)
	case plan.ExprArg:
		return c.argument(e)
	case plan.ExprTick:
		return kernel.NewConstant(record.BigInt, record.Value{Type: record.BigInt, Int: int64(c.of.Now)}), nil
	case plan.ExprNow:
		// A tick is a time in microseconds.
		return kernel.NewConstant(record.TimestampTZ, record.Value{Type: record.TimestampTZ, Int: int64(c.of.Now)}), nil
	}
	args := make([]kernel.Expression, len(e.Args))
	for i := range e.Args {
		var err error
		if args[i], err = c.compile(&e.Args[i], depth+1); err != nil {
			return nil, err
		}
	}
	return c.combine(e, args)
}

// combine makes the expression of e over its compiled arguments.
func (c *compiler) combine(e *plan.Expr, args []kernel.Expression) (kernel.Expression, error) {
	switch e.Kind {
	case plan.ExprAnd, plan.ExprOr:
		return newLogic(e, args)
	case plan.ExprNot:
		if len(args) != 1 || args[0].Typ() != record.Boolean {
			return nil, kernel.BadPlan("NOT takes one boolean")
		}
		return c.fold(kernel.NewCall(implNot, record.Boolean, args, true, c.errs))
	case plan.ExprIsNil:
		if len(args) != 1 {
			return nil, kernel.BadPlan("IS NULL takes one argument")
		}
		return &isNull{arg: args[0]}, nil
	case plan.ExprCase:
		return newCase(e, args, c.errs)
	case plan.ExprCoal:
		return newCoalesce(e, args, c.errs)
	case plan.ExprCast:
		if len(args) != 1 {
			return nil, kernel.BadPlan("a cast takes one argument")
		}
		if args[0].Typ() == e.Type {
			return args[0], nil
		}
		impl, ok := castOf(args[0].Typ(), e.Type, c.of.locale)
		if !ok {
			return nil, fault.SQL(fault.Invalid, "42846", "cannot cast type %s to %s", args[0].Typ(), e.Type)
		}
		cast := kernel.NewCall(impl, e.Type, args, true, c.errs)
		cast.CastsBigInt = args[0].Typ() == record.BigInt && e.Type == record.Numeric
		return c.fold(cast)
	case plan.ExprRow:
		return c.fold(kernel.NewCall(implRow, record.Row, args, false, c.errs))
	case plan.ExprField:
		if len(args) != 1 || args[0].Typ() != record.Row || e.Col < 0 {
			return nil, kernel.BadPlan("field access requires one argument of a row type")
		}
		return c.fold(kernel.NewCall(fieldOf(e.Col), e.Type, args, true, c.errs))
	case plan.ExprJavaScript:
		return newScriptCall(e, args, c.errs)
	case plan.ExprSystem:
		return newSystemCall(e, args, c.of.System, c.errs)
	case plan.ExprCall:
		f, impl, err := resolve(e.Func, args)
		if err != nil {
			return nil, err
		}
		if f.Result != e.Type {
			return nil, kernel.BadPlan("%s gives %s, not %s", f.Signature(), f.Result, e.Type)
		}
		if impl.AcceptsCoefficients {
			kernel.PassCoefficients(args)
		}
		if local, ok := localImpl(f.signature, c.of.locale); ok {
			impl = local
		}
		if both, all, ok := kernel.Fuse(f.signature, args); ok && len(args) == len(f.Args) {
			impl, args = both, all
		}
		return c.fold(kernel.NewCall(impl, e.Type, args, !f.NullCall, c.errs))
	}
	return nil, fault.New(fault.Unsupported, "dataflow: unknown expression kind %q", e.Kind)
}

// fold gives a call its locale, and folds it if it is constant.
func (c *compiler) fold(call *kernel.Call) (kernel.Expression, error) {
	call.Locale = c.of.locale
	return call.Fold(), nil
}

// Evaluate returns the value of e, which reads no column. Its errors are those of AdHoc mode.
func Evaluate(e *plan.Expr) (record.Value, error) {
	errs := kernel.NewFaults(kernel.AdHoc)
	x, err := Compile(e, nil, Statement{}, errs)
	if err != nil {
		return record.Value{}, err
	}
	v := x.Eval(&record.Delta{N: 1})
	if errs.Failed() != nil {
		return record.Value{}, errs.Failed()
	}
	return v.Col.Value(0), nil
}

// isNull is IS NULL.
type isNull struct {
	arg kernel.Expression
	out record.Column
}

func (n *isNull) Typ() record.Type     { return record.Boolean }
func (n *isNull) Safe() bool           { return n.arg.Safe() }
func (n *isNull) Columns(fn func(int)) { n.arg.Columns(fn) }
func (n *isNull) Trim()                { n.arg.Trim() }

func (n *isNull) Eval(in *record.Delta) kernel.Vector {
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
	return kernel.Vector{Col: &n.out, Mask: v.Mask}
}
