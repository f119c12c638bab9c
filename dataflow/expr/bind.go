package expr

import (
	"slices"

	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// bound is an ExprBind. The values of its arguments are columns behind those of the input, so that the body reads them as it reads these, also where it is
// evaluated for some of the rows.
type bound struct {
	values *Projection
	args   []kernel.Expression
	body   kernel.Expression
	first  int // the column of the first value
	in     record.Delta
}

func (c *compiler) bind(e *plan.Expr, depth int) (kernel.Expression, error) {
	last := len(e.Args) - 1
	if last < 0 {
		return nil, kernel.BadPlan("%s requires arguments", e.Kind)
	}
	b := &bound{first: len(c.schema)}
	within := *c
	within.schema, within.bound = slices.Clip(c.schema), b.first
	for i := range e.Args[:last] {
		arg, err := c.compile(&e.Args[i], depth+1)
		if err != nil {
			return nil, err
		}
		b.args = append(b.args, arg)
		within.schema = append(within.schema, record.Field{Type: arg.Typ()})
	}
	var err error
	if b.body, err = within.compile(&e.Args[last], depth+1); err != nil {
		return nil, err
	}
	if b.body.Typ() != e.Type {
		return nil, kernel.BadPlan("%s of type %s gives %s", e.Kind, e.Type, b.body.Typ())
	}
	b.values = NewProjection(b.args, c.errs)
	b.in.Cols = make([]record.Column, len(within.schema))
	return b, nil
}

// argument is an ExprArg.
func (c *compiler) argument(e *plan.Expr) (kernel.Expression, error) {
	at := c.bound + e.Col
	if e.Col < 0 || at >= len(c.schema) || c.schema[at].Type != e.Type {
		return nil, kernel.BadPlan("an expression reads argument %d as %s, of %d", e.Col, e.Type, len(c.schema)-c.bound)
	}
	return kernel.NewColumnRef(at, e.Type), nil
}

func (b *bound) Typ() record.Type { return b.body.Typ() }

func (b *bound) Eval(in *record.Delta) kernel.Vector {
	copy(b.in.Cols[:b.first], in.Cols)
	b.in.N, b.in.Weights = in.N, in.Weights
	b.values.Eval(in, b.in.Cols[b.first:])
	return b.body.Eval(&b.in)
}

func (b *bound) Safe() bool {
	return b.body.Safe() && !slices.ContainsFunc(b.args, func(a kernel.Expression) bool { return !a.Safe() })
}

func (b *bound) Columns(fn func(col int)) {
	for _, a := range b.args {
		a.Columns(fn)
	}
	b.body.Columns(func(col int) {
		if col < b.first {
			fn(col)
		}
	})
}

func (b *bound) Trim() {
	b.values.Trim()
	b.body.Trim()
	clear(b.in.Cols)
}
