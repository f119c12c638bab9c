package inherit

import (
	"math"
	"slices"

	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// ConditionOf returns the WHERE clause of an ad hoc query that counts rows of one view, over the view's columns. now() becomes a constant. ok is
// false if the plan does more than that.
func ConditionOf(query *plan.Plan, columns record.Schema, now int64) (_ plan.Expr, ok bool) {
	nodes := nodesOf(query)
	if nodes[0].op.Kind == plan.OpValues && len(nodes[0].op.Values.Rows) == 0 { // the planner has found that no row satisfies it
		return booleanExpr(false), true
	}
	if nodes[0].op.Scan == nil || slices.ContainsFunc(nodes[1:], func(n *node) bool { return len(n.inputs) != 1 }) || query.ReadsSystem() {
		return plan.Expr{}, false
	}
	var current []plan.Expr
	for i, name := range nodes[0].op.Scan.Columns {
		if columns.Index(name) < 0 {
			return plan.Expr{}, false
		}
		current = append(current, columnExpr(columns.Index(name), nodes[0].op.Schema[i].Type))
	}
	all := plan.Expr{Kind: plan.ExprAnd, Type: record.Boolean, Args: []plan.Expr{booleanExpr(true), booleanExpr(true)}}
	for _, n := range nodes[1:] {
		switch op := n.op; op.Kind {
		case plan.OpInput:
		case plan.OpAggregate:
			return fixTime(all, now), true
		case plan.OpProject:
			if current, ok = inline(op.Project.Exprs, current); !ok {
				return all, false
			}
		case plan.OpFilter:
			condition, ok := inline([]plan.Expr{op.Filter.Pred}, current)
			if all.Args = append(all.Args, condition...); !ok {
				return all, false
			}
		default:
			return all, false
		}
	}
	return all, false
}

// ColumnsOf returns the columns that an expression reads, in ascending order.
func ColumnsOf(e *plan.Expr) (columns []int) {
	operator.EachColumn(e, func(c int) { columns = append(columns, c) })
	slices.Sort(columns)
	return slices.Compact(columns)
}

// inline returns expressions with the definitions of their columns in place of these.
func inline(exprs, columns []plan.Expr) (out []plan.Expr, ok bool) {
	for _, e := range exprs {
		if e, ok = substitute(e, func(col int, _ record.Type) (plan.Expr, bool) { return columns[col], true }); !ok {
			return nil, false
		}
		out = append(out, e)
	}
	return out, true
}

func booleanExpr(is bool) plan.Expr {
	v := &record.Value{Type: record.Boolean}
	if is {
		v.Int = 1
	}
	return plan.Expr{Kind: plan.ExprConst, Type: record.Boolean, Const: v}
}

func fixTime(e plan.Expr, now int64) plan.Expr {
	if e.Kind == plan.ExprNow || e.Kind == plan.ExprTick {
		return plan.Expr{Kind: plan.ExprConst, Type: e.Type, Const: &record.Value{Type: e.Type, Int: now}}
	}
	e.Args = slices.Clone(e.Args)
	for i := range e.Args {
		e.Args[i] = fixTime(e.Args[i], now)
	}
	return e
}

// mirrored has the comparisons, each with the one that has its arguments in the other order.
var mirrored = map[string]string{"eq": "eq", "ne": "ne", "lt": "gt", "le": "ge", "gt": "lt", "ge": "le"}

// respectsEquality reports whether an expression is known to give equal results for equal values, such as 1.5 and 1.50. The state of an operator
// has only one form of a key.
func respectsEquality(e *plan.Expr) bool {
	compares := e.Kind == plan.ExprIsNil || e.Kind == plan.ExprCall && (mirrored[e.Func] != "" || e.Func == "any_eq")
	return !slices.ContainsFunc(e.Args, func(arg plan.Expr) bool {
		return arg.Kind == plan.ExprCol && arg.Type.HasForms() && !compares || !respectsEquality(&arg)
	})
}

// compared returns the operator and the constant with which an expression compares a column, if it does.
func compared(e *plan.Expr, col int) (op string, v record.Value, ok bool) {
	if e.Kind != plan.ExprCall || mirrored[e.Func] == "" || len(e.Args) != 2 {
		return "", v, false
	}
	op, column, other := e.Func, &e.Args[0], &e.Args[1]
	if column.Kind != plan.ExprCol {
		op, column, other = mirrored[op], other, column
	}
	if column.Kind != plan.ExprCol || column.Col != col || column.Type != other.Type {
		return "", v, false
	}
	if len(ColumnsOf(other)) > 0 {
		return "", v, false
	}
	m, err := newMapper(nil, Mapping{Exprs: []plan.Expr{*other}})
	if err != nil {
		return "", v, false
	}
	one, err := m.apply(&record.Delta{N: 1}, nil)
	if err != nil || one.Cols[0].Null(0) {
		return "", v, false
	}
	return op, one.Cols[0].Value(0), true
}

// Lowest returns a time below which a condition is not true for a column, or math.MinInt64.
func Lowest(e *plan.Expr, col int) int64 {
	var parts []int64
	for i := 0; i < len(e.Args) && (e.Kind == plan.ExprAnd || e.Kind == plan.ExprOr); i++ {
		parts = append(parts, Lowest(&e.Args[i], col))
	}
	switch op, v, ok := compared(e, col); {
	case e.Kind == plan.ExprAnd:
		return slices.Max(parts)
	case e.Kind == plan.ExprOr:
		return slices.Min(parts)
	case ok && v.Type.IsInstant() && (op == "eq" || op == "ge" || op == "gt"):
		return v.Int
	}
	return math.MinInt64
}

// onlyValue returns the value that a column must have to satisfy a condition, if there is one.
func onlyValue(e *plan.Expr, col int) (record.Value, bool) {
	for i := 0; i < len(e.Args) && e.Kind == plan.ExprAnd; i++ {
		if v, ok := onlyValue(&e.Args[i], col); ok {
			return v, true
		}
	}
	op, v, ok := compared(e, col)
	return v, ok && op == "eq"
}
