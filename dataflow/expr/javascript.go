package expr

import (
	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/internal/javascript"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// maxScriptRequestBytes is the size of the arguments at which a request to the worker is sent before it has javascript.MaxCalls calls.
const maxScriptRequestBytes = 1 << 20

// scriptCall evaluates a plan.ExprJavaScript.
type scriptCall struct {
	fn javascript.Function
}

// newScriptCall compiles a plan.ExprJavaScript. Calls with constant arguments are not folded, because compiling must not run user code.
func newScriptCall(e *plan.Expr, args []kernel.Expression, errs *kernel.Faults) (kernel.Expression, error) {
	if len(args) == 0 || e.Args[0].Const == nil || e.Type != record.JSONB {
		return nil, kernel.BadPlan("JavaScript function %s has no source", e.Func)
	}
	s := &scriptCall{fn: javascript.Function{Name: e.Func, Source: string(e.Args[0].Const.Bytes)}}
	for _, a := range args[1:] {
		s.fn.Args = append(s.fn.Args, scriptConversion(a.Typ().Elem()))
	}
	return kernel.NewCall(kernel.Impl{New: func() kernel.Func { return s.run }}, e.Type, args[1:], false, errs), nil
}

func scriptConversion(t record.Type) javascript.Conversion {
	switch t {
	case record.BigInt:
		return javascript.AsInteger
	case record.Double, record.Numeric:
		return javascript.AsNumber
	case record.TimestampTZ, record.Timestamp, record.Date:
		return javascript.AsDate
	}
	return javascript.AsIs
}

func (s *scriptCall) run(c *kernel.Call) {
	next := 0
	for next < c.N && c.Faults().Failed() == nil && !c.Faults().Overflowed() {
		err := javascript.Call(c.Faults().Meter(), &s.fn, scriptArguments(c, next), func(_ int, result []byte, err error) {
			var v record.Value
			if err == nil {
				v, err = record.ParseText(record.JSONB, string(result))
			}
			c.Put(next, v, err)
			next++
		})
		if err != nil {
			c.Faults().Abort(err)
		}
	}
	// The fragment has failed, or evaluates the rows again in smaller parts. These values are never seen.
	for ; next < c.N; next++ {
		c.Put(next, record.Value{Type: record.JSONB, Null: true}, nil)
	}
}

// scriptArguments returns the argument lists of one request, which begins with row from.
func scriptArguments(c *kernel.Call, from int) [][]byte {
	var calls [][]byte
	for i, size := from, 0; i < c.N && len(calls) < javascript.MaxCalls && size < maxScriptRequestBytes; i++ {
		list := []byte{'['}
		for k, a := range c.Args {
			if k > 0 {
				list = append(list, ',')
			}
			list = record.AppendJSON(list, a.Col, i&a.Mask)
		}
		calls, size = append(calls, append(list, ']')), size+len(list)
	}
	return calls
}
