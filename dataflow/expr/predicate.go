package expr

import (
	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// Predicate is a condition over rows that are looked at one by one, outside a plan. Only one goroutine at a time may use it.
type Predicate struct {
	expr kernel.Expression
	errs *kernel.Faults
}

// NewPredicate compiles a condition over columns.
func NewPredicate(e *plan.Expr, columns record.Schema) (*Predicate, error) {
	p := &Predicate{errs: kernel.NewFaults(kernel.AdHoc)}
	var err error
	p.expr, err = Compile(e, columns, Statement{}, p.errs)
	return p, err
}

// Holds tells whether the condition is true for row i. NULL isn't, nor is what fails.
func (p *Predicate) Holds(rows *record.Delta, i int) bool {
	row := &record.Delta{N: 1, Cols: make([]record.Column, len(rows.Cols))}
	for c := range rows.Cols {
		row.Cols[c] = record.NewColumn(rows.Cols[c].Type, 1)
		row.Cols[c].AppendFrom(&rows.Cols[c], i)
	}
	p.errs.ClearFailure()
	v := p.expr.Eval(row)
	return p.errs.Failed() == nil && !v.Null(0) && v.Col.Bools[0]
}
