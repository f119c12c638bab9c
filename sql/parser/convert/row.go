package convert

import (
	"slices"

	pgquery "github.com/pganalyze/pg_query_go/v6"

	"github.com/millrace/millrace/sql/syntax"
)

// A comparison of two rows that are written as such, (a, b) or ROW(a, b), is rewritten into those of their columns, which has the same
// result for all NULLs (the manual's section 9.24.5). Other values of rows are compared as records are (section 9.24.6).

// rowOperator converts a comparison of rows, and IN over a list of them.
func (c *converter) rowOperator(a *pgquery.A_Expr, pos syntax.At, op string) (syntax.Expr, error) {
	left, err := c.list(a.Lexpr.GetRowExpr().Args)
	if err != nil {
		return nil, err
	}
	switch a.Kind {
	case pgquery.A_Expr_Kind_AEXPR_OP:
		if s := a.Rexpr.GetSubLink(); s.GetSubLinkType() == pgquery.SubLinkType_EXPR_SUBLINK {
			e, err := c.subLink(s)
			if err != nil {
				return nil, err
			}
			sub := e.(*syntax.Subquery)
			sub.Kind = syntax.SubRow
			return sub, c.rowTest(sub, a.Lexpr.GetRowExpr(), op)
		}
		right, err := c.rowOf(a.Rexpr, len(left))
		if err != nil {
			return nil, err
		}
		return c.compareRows(pos, op, left, right)
	case pgquery.A_Expr_Kind_AEXPR_DISTINCT, pgquery.A_Expr_Kind_AEXPR_NOT_DISTINCT:
		right, err := c.rowOf(a.Rexpr, len(left))
		if err != nil {
			return nil, err
		}
		parts := make([]syntax.Expr, len(left))
		for i := range left {
			parts[i] = &syntax.DistinctFrom{At: pos, Left: left[i], Right: right[i]}
		}
		out := syntax.Joined(pos, syntax.LogicOr, parts)
		if a.Kind == pgquery.A_Expr_Kind_AEXPR_NOT_DISTINCT {
			out = syntax.Joined(pos, syntax.LogicNot, []syntax.Expr{out})
		}
		return out, nil
	default: // IN
		var any []syntax.Expr
		for _, n := range a.Rexpr.GetList().GetItems() {
			right, err := c.rowOf(n, len(left))
			if err != nil {
				return nil, err
			}
			eq, err := c.compareRows(pos, "=", left, right)
			if err != nil {
				return nil, err
			}
			any = append(any, eq)
		}
		out := syntax.Joined(pos, syntax.LogicOr, any)
		if op == "<>" {
			out = syntax.Joined(pos, syntax.LogicNot, []syntax.Expr{out})
		}
		return out, nil
	}
}

// rowTest sets how a row compares with the columns of a subquery.
func (c *converter) rowTest(s *syntax.Subquery, row *pgquery.RowExpr, op string) error {
	left, err := c.list(row.Args)
	if err != nil {
		return err
	}
	if s.Width = len(left); s.Width == 0 {
		return c.src.Unsupported(s.Pos(), "", "an empty row is not supported")
	}
	right := make([]syntax.Expr, len(left))
	for i := range right {
		right[i] = &syntax.SubColumn{At: s.At, Number: i}
	}
	s.Test, err = c.compareRows(s.At, op, left, right)
	return err
}

// rowOf converts a row value of n columns.
func (c *converter) rowOf(node *pgquery.Node, n int) ([]syntax.Expr, error) {
	r := node.GetRowExpr()
	if len(r.Args) != n || n == 0 {
		return nil, c.src.Fail(c.at(r.Location), syntax.StateSyntax, "", "unequal number of entries in row expressions")
	}
	return c.list(r.Args)
}

// compareRows compares column by column.
func (c *converter) compareRows(pos syntax.At, op string, left, right []syntax.Expr) (syntax.Expr, error) {
	each := func(op string, i int) syntax.Expr {
		return &syntax.Operator{At: pos, Op: op, Left: left[i], Right: right[i]}
	}
	switch op {
	case "=", "<>", "!=":
		parts := make([]syntax.Expr, len(left))
		for i := range left {
			parts[i] = each(op, i)
		}
		if op == "=" {
			return syntax.Joined(pos, syntax.LogicAnd, parts), nil
		}
		return syntax.Joined(pos, syntax.LogicOr, parts), nil
	case "<", "<=", ">", ">=":
		last := len(left) - 1
		out := each(op, last)
		for i := last - 1; i >= 0; i-- {
			out = syntax.Joined(pos, syntax.LogicOr, []syntax.Expr{each(op[:1], i), syntax.Joined(pos, syntax.LogicAnd, []syntax.Expr{each("=", i), out})})
		}
		return out, nil
	}
	return nil, c.src.Unsupported(pos.Pos(), "compare rows with =, <>, <, <=, >, >=, IN or IS DISTINCT FROM", "operator %s over row values is not supported", op)
}

// rowSides tells whether an operator compares such rows, or one of them with a subquery's.
func rowSides(a *pgquery.A_Expr) bool {
	written := func(n *pgquery.Node) bool { return n.GetRowExpr() != nil }
	switch {
	case !written(a.Lexpr):
		return false
	case a.Kind == pgquery.A_Expr_Kind_AEXPR_OP:
		_, ok := syntax.Quantifiers[LastName(a.Name)]
		return ok && (written(a.Rexpr) || a.Rexpr.GetSubLink().GetSubLinkType() == pgquery.SubLinkType_EXPR_SUBLINK)
	case a.Kind == pgquery.A_Expr_Kind_AEXPR_DISTINCT, a.Kind == pgquery.A_Expr_Kind_AEXPR_NOT_DISTINCT:
		return written(a.Rexpr)
	case a.Kind == pgquery.A_Expr_Kind_AEXPR_IN:
		return !slices.ContainsFunc(a.Rexpr.GetList().GetItems(), func(n *pgquery.Node) bool { return !written(n) })
	}
	return false
}
