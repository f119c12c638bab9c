package inherit

import (
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// ScanFilter returns a scan and a filter that passes at least the rows from which a stage computes the selected ones. It returns nil if it knows
// no such filter.
func (s *Selection) ScanFilter(stage int, ops []plan.Op) *plan.Stage {
	at := slices.IndexFunc(s.Filters, func(f Filter) bool { return f.Stage == stage })
	if at < 0 || s.Where == nil || len(s.Hashes) > 0 || ops[0].Scan == nil {
		return nil
	}
	for i, op := range ops[1:] {
		if !slices.Equal(op.Inputs, []int{i}) {
			return nil
		}
	}
	where, ok := inline([]plan.Expr{*s.Where}, s.Filters[at].Values)
	if !ok {
		return nil
	}
	conditions := conjuncts(where[0])
	for i := s.Filters[at].Op - 1; i > 0; i-- {
		conditions = conditionsBelow(&ops[i], conditions)
	}
	if len(conditions) == 0 {
		return nil
	}
	all := plan.Expr{Kind: plan.ExprAnd, Type: record.Boolean, Args: conditions}
	return &plan.Stage{Ops: []plan.Op{ops[0], {Kind: plan.OpFilter, Inputs: []int{0}, Schema: ops[0].Schema, Filter: &plan.Filter{Pred: all}}}}
}

// conjuncts returns the parts of a condition that read a column.
func conjuncts(e plan.Expr) (parts []plan.Expr) {
	if e.Kind != plan.ExprAnd || e.Locale != nil {
		return slices.DeleteFunc([]plan.Expr{e}, func(e plan.Expr) bool { return len(ColumnsOf(&e)) == 0 })
	}
	for _, arg := range e.Args {
		parts = append(parts, conjuncts(arg)...)
	}
	return parts
}

// conditionsBelow returns conditions on the input of an operator that follow from those on its output.
func conditionsBelow(op *plan.Op, conditions []plan.Expr) (below []plan.Expr) {
	for _, c := range conditions {
		switch op.Kind {
		case plan.OpFilter, plan.OpDropLate:
			below = append(below, c)
		case plan.OpProject:
			inlined, _ := inline([]plan.Expr{c}, op.Project.Exprs)
			below = append(below, inlined...)
		case plan.OpTumble:
			if start := len(op.Schema) - 2; slices.ContainsFunc(ColumnsOf(&c), func(col int) bool { return col >= start }) {
				below = append(below, timeBounds(op, &c)...)
			} else {
				below = append(below, c)
			}
		}
	}
	return below
}

// timeBounds returns what a comparison of the start or the end of a tumbling window says about the time of a row, which is within a window's size.
func timeBounds(op *plan.Op, c *plan.Expr) (bounds []plan.Expr) {
	const finite = 1 << 61
	time, size := op.Tumble.Time, op.Tumble.Size
	for col := len(op.Schema) - 2; col < len(op.Schema); col++ {
		comparison, v, ok := compared(c, col)
		if !ok || v.Type != op.Schema[time].Type || v.Type == record.Date || max(v.Int, size) > finite || v.Int < -finite {
			continue
		}
		bound := func(f string, micros int64) plan.Expr {
			limit := plan.Expr{Kind: plan.ExprConst, Type: v.Type, Const: &record.Value{Type: v.Type, Int: micros}}
			return plan.Expr{Kind: plan.ExprCall, Type: record.Boolean, Func: f, Args: []plan.Expr{columnExpr(time, v.Type), limit}}
		}
		if slices.Contains([]string{"eq", "ge", "gt"}, comparison) {
			bounds = append(bounds, bound("ge", v.Int-size))
		}
		if slices.Contains([]string{"eq", "le", "lt"}, comparison) {
			bounds = append(bounds, bound("le", v.Int+size))
		}
	}
	return bounds
}
