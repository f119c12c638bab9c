package reading

import (
	"bytes"
	"slices"

	"github.com/millrace/millrace/dataflow/expr"
	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
)

// isLookup reports whether a plan scans a key prefix of a view, and then has only operators that evaluateRow implements.
func isLookup(p *plan.Plan) bool {
	if len(p.Stages) != 2 {
		return false
	}
	first, last := p.Stages[0].Ops, p.Stages[1].Ops
	return first[0].Kind == plan.OpScan && len(first[0].Scan.KeyPrefix) > 0 && last[0].Kind == plan.OpInput && isRowChain(first) && isRowChain(last)
}

// isRowChain reports whether each operator after the first reads its predecessor, and turns one row into at most one.
func isRowChain(ops []plan.Op) bool {
	for i := 1; i < len(ops); i++ {
		op := &ops[i]
		keepsRow := op.Kind == plan.OpSort && op.Sort.Offset <= 0 && op.Sort.Limit != 0
		if len(op.Inputs) != 1 || op.Inputs[0] != i-1 || op.Kind != plan.OpFilter && op.Kind != plan.OpProject && !keepsRow {
			return false
		}
	}
	return true
}

// evaluateRow applies the operators of a lookup to the row of o that it has found. It returns nil if a filter rejects the row. It modifies row.
func evaluateRow(p *plan.Plan, o *sql.Object, row *record.Delta, tick ids.Tick) (*record.Delta, error) {
	ev := rowEvaluator{tick: tick}
	for s := range p.Stages {
		ops := p.Stages[s].Ops
		for i := 1; i < len(ops); i++ {
			switch op, in := &ops[i], ops[i-1].Schema; op.Kind {
			case plan.OpFilter:
				if s == 0 && i == 1 && impliedByKey(&op.Filter.Pred, ops[0].Scan, o) {
					continue
				}
				holds, err := ev.column(&op.Filter.Pred, in, row)
				if err != nil || holds.Null(0) || !holds.Bools[0] {
					return nil, err
				}
			case plan.OpProject:
				cols := make([]record.Column, len(op.Project.Exprs))
				for k := range cols {
					col, err := ev.column(&op.Project.Exprs[k], in, row)
					if err != nil {
						return nil, err
					}
					cols[k] = *col
				}
				row.Cols = cols
			}
		}
	}
	if p.Order != nil { // the other columns are only for ordering
		row.Cols = row.Cols[:len(p.Output)]
	}
	return row, nil
}

// impliedByKey reports whether a predicate over a scan only compares key columns with the values that the scan looks up.
func impliedByKey(e *plan.Expr, scan *plan.Scan, o *sql.Object) bool {
	if e.Kind == plan.ExprAnd {
		for i := range e.Args {
			if !impliedByKey(&e.Args[i], scan, o) {
				return false
			}
		}
		return true
	}
	if e.Kind != plan.ExprCall || e.Func != "eq" || len(e.Args) != 2 || e.Args[0].Kind != plan.ExprCol || e.Args[1].Kind != plan.ExprConst {
		return false
	}
	k := slices.Index(o.Key, o.Columns.Index(scan.Columns[e.Args[0].Col]))
	if k < 0 {
		return false
	}
	v, key := e.Args[1].Const, &scan.KeyPrefix[k]
	layout := v.Type.Layout()
	return (layout == record.LayoutInts || v.Type == record.Text || v.Type == record.UUID) && v.Type == key.Type && !v.Null && !key.Null &&
		v.Int == key.Int && bytes.Equal(v.Bytes, key.Bytes)
}

// rowEvaluator computes expressions over one row.
type rowEvaluator struct {
	tick ids.Tick
	errs *kernel.Faults // nil until an expression is compiled
}

// column returns the value of e as a column with one row.
func (ev *rowEvaluator) column(e *plan.Expr, in record.Schema, row *record.Delta) (*record.Column, error) {
	if e.Kind == plan.ExprCol {
		return &row.Cols[e.Col], nil
	}
	if ev.errs == nil {
		ev.errs = kernel.NewFaults(kernel.AdHoc)
	}
	compiled, err := expr.Compile(e, in, expr.Statement{Now: ev.tick}, ev.errs)
	if err != nil {
		return nil, err
	}
	c := &rowComputation{expr: compiled}
	if err := ev.errs.InParts(c, row, nil); err != nil { // applies the memory limit for one row
		return nil, err
	}
	return c.result, ev.errs.Failed()
}

// rowComputation implements kernel.Parted for one row, for which a scalar is as good as a column.
type rowComputation struct {
	expr   kernel.Expression
	result *record.Column
}

func (c *rowComputation) Evaluate(in *record.Delta) { c.result = c.expr.Eval(in).Col }
func (c *rowComputation) Pass(*record.Delta) error  { return nil }
func (c *rowComputation) Trim()                     {}
