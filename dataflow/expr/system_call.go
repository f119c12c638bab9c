package expr

import (
	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// newSystemCall compiles a call of a function that Statement.System gives. It isn't folded: one may differ from call to call.
func newSystemCall(e *plan.Expr, args []kernel.Expression, system SystemFunctions, errs *kernel.Faults) (kernel.Expression, error) {
	if system == nil {
		return nil, fault.SQL(fault.Unsupported, "0A000", "function %s is not supported here", e.Func)
	}
	fn := system(e.Func)
	if fn == nil {
		return nil, fault.SQL(fault.Unsupported, "42883", "function %s does not exist", e.Func)
	}
	values := make([]record.Value, len(args))
	row := func(c *kernel.Call, i int) (record.Value, error) {
		for k, a := range c.Args {
			values[k] = a.Col.Value(i & a.Mask)
		}
		return fn(values)
	}
	run := func(c *kernel.Call) {
		for i := range c.N {
			if c.Faults().Overflowed() {
				c.Put(i, record.Value{Type: e.Type, Null: true}, nil)
				continue
			}
			v, err := row(c, i)
			c.Put(i, v, err)
		}
	}
	out := kernel.NewCall(kernel.Impl{New: func() kernel.Func { return run }}, e.Type, args, false, errs)
	out.PerRow = plan.TakesNumbers(e.Func) || plan.CountsCalls(e.Func)
	return out, nil
}
