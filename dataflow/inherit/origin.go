package inherit

import (
	"slices"

	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// nodesOf returns the nodes of a plan that is compared with no other.
func nodesOf(p *plan.Plan) []*node {
	return describe(&View{Plan: p, Inputs: func(uint64) Input { return Input{} }}, func(*node) {})
}

// origin returns the column of an input that an output column repeats in every row. It does not cover a union.
func (n *node) origin(col int) (input, column int, ok bool) {
	if len(n.inputs) == 0 {
		return 0, 0, false
	}
	op, width := n.op, len(n.inputs[0].op.Schema)
	from := dataflow.SeenColumns(op, width)
	switch op.Kind {
	case plan.OpProject:
		e := &op.Project.Exprs[col]
		return 0, e.Col, e.Kind == plan.ExprCol
	case plan.OpJoin, plan.OpTemporalJoin, plan.OpAsOfJoin:
		if col >= width {
			return 1, col - width, !extendsWithNulls(op, 1)
		}
		return 0, col, !extendsWithNulls(op, 0)
	case plan.OpMultiJoin:
		for ; col >= len(n.inputs[input].op.Schema); input++ {
			col -= len(n.inputs[input].op.Schema)
		}
		return input, col, !op.MultiJoin.IsOuter(input)
	case plan.OpAggregate:
		keys := op.Aggregate.Keys
		if op.Aggregate.Panes != nil || op.Aggregate.Session != nil {
			keys = keys[:len(keys)-2]
		}
		if col >= len(keys) {
			return 0, 0, false
		}
		col = keys[col]
	case plan.OpMatch:
		from = op.Match.Keys
	case plan.OpRetain:
		from = from[:width-1]
	case plan.OpExpand:
		return 0, col, col < width && !slices.Contains(op.Expand.Keys, col)
	case plan.OpUnion, plan.OpRecursive, plan.OpAlert, plan.OpSort, plan.OpUpsert:
		return 0, 0, false
	}
	if col >= len(from) {
		return 0, 0, false
	}
	return 0, from[col], true
}

// extendsWithNulls reports whether a join gives rows in which the columns of one side are NULL.
func extendsWithNulls(op *plan.Op, side int) bool {
	switch {
	case op.TemporalJoin != nil:
		return side == 1 && op.TemporalJoin.Outer
	case op.AsOfJoin != nil:
		return side == 1 && op.AsOfJoin.Outer
	}
	return op.Join.Kind == plan.JoinFull || op.Join.Kind == []plan.JoinKind{plan.JoinRight, plan.JoinLeft}[side]
}

// isLookup reports whether an operator is a temporal join that stores nothing of its left side.
func isLookup(op *plan.Op) bool { return op.TemporalJoin != nil && op.TemporalJoin.LeftTime < 0 }

// layoutOf is dataflow.LayoutOf for an operator of a stage. It also returns the columns of the first input.
func layoutOf(ops []plan.Op, at int) (l opstate.Layout, in record.Schema, ok bool) {
	if len(ops[at].Inputs) == 0 {
		return l, nil, false
	}
	in = ops[ops[at].Inputs[0]].Schema
	l, ok = dataflow.LayoutOf(&ops[at], in)
	return l, in, ok
}

// substitute returns e with another expression in place of each column. It fails if with does, or if that could change the meaning of either.
func substitute(e plan.Expr, with func(col int, typ record.Type) (plan.Expr, bool)) (_ plan.Expr, ok bool) {
	nodes := 0
	var visit func(e plan.Expr, scoped bool) (plan.Expr, bool)
	visit = func(e plan.Expr, scoped bool) (_ plan.Expr, ok bool) {
		if e.Kind == plan.ExprCol {
			e, ok = with(e.Col, e.Type)
			nodes += countNodes(&e)
			return e, ok && nodes <= maxMappingNodes && (!scoped || e.Kind == plan.ExprCol)
		}
		e.Args = slices.Clone(e.Args)
		for i := range e.Args {
			if e.Args[i], ok = visit(e.Args[i], scoped || e.Locale != nil || e.Kind == plan.ExprBind); !ok {
				return e, false
			}
		}
		return e, true
	}
	return visit(e, false)
}

func countNodes(e *plan.Expr) int {
	n := 1
	for i := range e.Args {
		n += countNodes(&e.Args[i])
	}
	return n
}

// renumber returns expressions over other columns. It fails if to does for a column that they read.
func renumber(exprs []plan.Expr, to func(col int) (int, bool)) (out []plan.Expr, ok bool) {
	for _, e := range exprs {
		e, ok = substitute(e, func(col int, typ record.Type) (plan.Expr, bool) {
			col, ok := to(col)
			return columnExpr(col, typ), ok
		})
		if !ok {
			return nil, false
		}
		out = append(out, e)
	}
	return out, true
}
