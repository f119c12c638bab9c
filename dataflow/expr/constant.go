package expr

import (
	"slices"

	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// Constant returns the value of an expression that is the same for all rows of an ad hoc statement with the tick now. locale is that of the
// enclosing expression. It returns false for any other expression, and for one that fails.
func Constant(e *plan.Expr, locale *record.Locale, now ids.Tick) (v record.Value, ok bool) {
	if varies(*e) {
		return v, false
	}
	localized := *e
	if e.Locale == nil {
		localized.Locale = locale
	}
	errs := kernel.NewFaults(kernel.AdHoc)
	x, err := Compile(&localized, nil, Statement{Now: now}, errs)
	if err != nil {
		return v, false
	}
	out := x.Eval(&record.Delta{N: 1})
	if errs.Failed() != nil {
		return v, false
	}
	return out.Col.Value(0), true
}

// varies reports whether an expression depends on a row, or must be evaluated by its stage.
func varies(e plan.Expr) bool {
	switch e.Kind {
	case plan.ExprCol, plan.ExprSystem, plan.ExprJavaScript:
		return true
	case plan.ExprCall:
		if _, volatile := plan.Volatile(e.Func); volatile || plan.TakesNumbers(e.Func) {
			return true
		}
	}
	return slices.ContainsFunc(e.Args, varies)
}
