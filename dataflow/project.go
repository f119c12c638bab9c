package dataflow

import (
	"cmp"
	"slices"

	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/dataflow/expr"
	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// project computes one column per expression.
type project struct {
	exprs    *expr.Projection
	in       *operator.Link
	out      *operator.Link
	errs     *kernel.Faults
	rows     record.Delta
	volatile bool // equal rows get different values
}

func newProject(b *operator.Builder) (operator.Operator, error) {
	exprs := b.Op.Project.Exprs
	if len(exprs) != len(b.Out.Schema) {
		return nil, operator.Defect("operator %d has %d expressions for %d columns", b.Index, len(exprs), len(b.Out.Schema))
	}
	p := &project{in: b.In, out: b.Out, errs: b.Faults, volatile: slices.ContainsFunc(exprs, isVolatile)}
	p.rows.Cols = make([]record.Column, len(exprs))
	var list []kernel.Expression
	for i := range exprs {
		e, err := expr.Compile(&exprs[i], b.In.Schema, b.Env.Statement(), b.Faults)
		if err != nil {
			return nil, err
		}
		if e.Typ() != b.Out.Schema[i].Type {
			return nil, operator.Defect("operator %d computes column %d (%s) as %s", b.Index, i, b.Out.Schema[i].Type, e.Typ())
		}
		if list = append(list, e); b.Out.AcceptsCoefficients(i) {
			kernel.PassCoefficients(list[i:])
		}
	}
	p.exprs = expr.NewProjection(list, b.Faults)
	b.Out.Ordered = b.In.Ordered
	if !p.volatile {
		b.Out.Distinct = projected(b.In.Distinct, exprs)
	}
	return p, nil
}

// projected returns where columns `distinct` of the input are in the output, nil unless all of them are.
func projected(distinct []int, exprs []plan.Expr) []int {
	if distinct == nil {
		return nil
	}
	out := make([]int, 0, len(distinct))
	for _, c := range distinct {
		at := slices.IndexFunc(exprs, func(e plan.Expr) bool { return e.Kind == plan.ExprCol && e.Col == c })
		if at < 0 {
			return nil
		}
		out = append(out, at)
	}
	return out
}

func isVolatile(e plan.Expr) bool {
	_, volatile := plan.Volatile(e.Func)
	return e.Kind == plan.ExprCall && volatile || e.Kind == plan.ExprSystem && plan.TakesNumbers(e.Func) || slices.ContainsFunc(e.Args, isVolatile)
}

func (p *project) Push(in *record.Delta) error {
	if p.volatile && slices.ContainsFunc(in.Weights, func(w int64) bool { return w > 1 }) {
		return p.pushCopies(in)
	}
	return p.errs.InParts(p, in, p.in.Need)
}

// pushCopies evaluates the expressions for each copy of a row. Only ad hoc queries are volatile, so no weight is negative.
func (p *project) pushCopies(in *record.Delta) error {
	var copies record.Delta
	var rows []int32
	size := 0
	flush := func() error {
		copies.Gather(in, rows, p.in.Need)
		copies.Weights, rows, size = nil, rows[:0], 0
		return cmp.Or(p.errs.InParts(p, &copies, p.in.Need), p.errs.Failed())
	}
	for i := range in.N {
		for range in.Weights[i] {
			if len(rows) == pushedRows || size >= batch.ArenaBytes {
				if err := flush(); err != nil {
					return err
				}
			}
			rows, size = append(rows, int32(i)), size+batch.VarlenBytes(in, i, p.in.Need)
		}
	}
	return flush()
}

func (p *project) Evaluate(in *record.Delta) {
	p.exprs.Eval(in, p.rows.Cols)
	p.rows.N, p.rows.Weights = in.N, in.Weights
}

func (p *project) Pass(*record.Delta) error { return p.out.Emit(&p.rows) }

func (p *project) Trim() {
	p.exprs.Trim()
	clear(p.rows.Cols)
}

func (p *project) EndTick(ids.Tick, operator.Marks) error {
	p.Trim()
	return nil
}
