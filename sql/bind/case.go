package bind

import (
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// caseOf binds CASE. The operand of a simple CASE is bound once, so that all comparisons see the same value of a call such as random().
func (b *Binder) caseOf(e *syntax.CaseOf) (_ *tree.Node, err error) {
	b = b.withoutSets()
	var operand *tree.Node
	if e.Arg != nil {
		if operand, err = b.Bind(e.Arg); err != nil {
			return nil, err
		}
	}
	conds, results := make([]*tree.Node, len(e.Whens)), make([]*tree.Node, len(e.Whens))
	for i, w := range e.Whens {
		if conds[i], err = b.when(operand, w.Cond); err != nil {
			return nil, err
		}
		if results[i], err = b.Bind(w.Then); err != nil {
			return nil, err
		}
	}
	otherwise := tree.Null(record.Unknown, e.Pos())
	if e.Else != nil {
		if otherwise, err = b.Bind(e.Else); err != nil {
			return nil, err
		}
	}
	results, t, err := b.Typer().UnifyCase(append(results, otherwise))
	if err != nil {
		return nil, err
	}
	if operand != nil && len(conds) > 1 && tree.Contains(operand, changesWithEachCall) {
		if n := b.caseAsLookup(conds, results, e.Pos()); n != nil {
			return n, nil
		}
	}
	args := make([]*tree.Node, 0, 2*len(conds)+1)
	for i, c := range conds {
		args = append(args, c, results[i])
	}
	return tree.New(plan.ExprCase, t, e.Pos(), append(args, results[len(conds)])...), nil
}

// when binds the condition of one branch. operand is nil in a searched CASE.
func (b *Binder) when(operand *tree.Node, cond syntax.Expr) (*tree.Node, error) {
	if operand == nil {
		return b.Condition(cond, "CASE WHEN")
	}
	value, err := b.Bind(cond)
	if err != nil {
		return nil, err
	}
	return b.binaryOf("eq", "=", cond.Pos(), []*tree.Node{operand, value})
}

// changesWithEachCall reports whether n is a call such as random() or nextval() that has not been given a column of its own.
func changesWithEachCall(n *tree.Node) bool {
	_, volatile := plan.Volatile(n.Func)
	return n.Kind == plan.ExprCall && volatile || n.Kind == plan.ExprSystem && plan.TakesNumbers(n.Func)
}

// caseAsLookup rewrites a simple CASE so that its operand occurs once: ARRAY[results][coalesce(array_position(ARRAY[values], operand), last)].
// results ends with ELSE. That evaluates all values and results, so it returns nil unless they are free of errors and side effects.
func (b *Binder) caseAsLookup(conds, results []*tree.Node, pos int) *tree.Node {
	var operand *tree.Node
	var values, chosen []*tree.Node
	for i, c := range conds {
		if c.Kind != plan.ExprCall || c.Func != "eq" || !isConstant(c.Args[1]) || operand != nil && c.Args[0].Type != operand.Type {
			return nil
		}
		if operand = c.Args[0]; !c.Args[1].Value.Null { // array_position would match NULL with NULL
			values, chosen = append(values, c.Args[1]), append(chosen, results[i])
		}
	}
	chosen = append(chosen, results[len(conds)])
	if results[0].Type.IsArray() || slices.ContainsFunc(chosen, func(n *tree.Node) bool { return !isConstant(n) && n.Kind != plan.ExprCol }) {
		return nil
	}
	call := func(name string, args ...*tree.Node) *tree.Node {
		if slices.Contains(args, nil) {
			return nil
		}
		n, _ := b.Typer().Call(name, pos, args) // a type without arrays keeps the ordinary CASE
		return n
	}
	at := call("array_position", call("array", values...), operand)
	if at == nil {
		return nil
	}
	return call("array_get", call("array", chosen...), tree.New(plan.ExprCoal, record.BigInt, pos, at, tree.BigInt(int64(len(chosen)), pos)))
}

// isConstant reports whether n is a constant, or an implicit cast of one.
func isConstant(n *tree.Node) bool {
	return n.Kind == plan.ExprConst || n.Kind == plan.ExprCast && n.Args[0].Kind == plan.ExprConst && !n.Args[0].Value.Null && tree.Implicit(n.Args[0].Type, n.Type)
}
