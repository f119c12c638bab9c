package bind

import (
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// sequenceCall checks nextval(), currval(), lastval() and setval(), which only the node that was asked can carry out. Outside of DEFAULT and VALUES its
// value is a column of its own, as that of random() is, so that it is computed once for each row.
func (b *Binder) sequenceCall(e *syntax.Call) (*tree.Node, error) {
	if b.live {
		return nil, b.src.Unsupported(e.Pos(), "generate the numbers when you insert into the view's input", "%s() is not supported in a materialized view, whose results must be deterministic", e.Name)
	}
	args := slices.Clone(e.Args)
	if len(args) > 0 { // 's'::regclass, which is what a text means here
		if c, ok := args[0].(*syntax.CastTo); ok && c.Catalog == record.DeclaredRegclass {
			args[0] = c.Arg
		}
	}
	least, most := 1, 1
	switch e.Name {
	case "lastval":
		least, most = 0, 0
	case "setval":
		least, most = 2, 3
	}
	if len(args) < least || len(args) > most {
		return nil, b.src.Fail(e.Pos(), syntax.StateNoFunction, "", "function %s with %d arguments does not exist", e.Name, len(args))
	}
	nodes, err := b.bindAll(args)
	if err != nil {
		return nil, err
	}
	for i, t := range []record.Type{record.Text, record.BigInt, record.Boolean}[:len(nodes)] {
		if nodes[i], err = b.Typer().Coerce(nodes[i], t); err != nil {
			return nil, err
		}
	}
	n := tree.New(plan.ExprSystem, record.BigInt, e.Pos(), nodes...)
	n.Func = e.Name
	if b.a != nil {
		b.a.Systems = true
	}
	conditional := e.Name == "setval" && b.branches > 0 // a column is computed even if its branch is not taken
	if conditional || b.once || b.subs == nil || b.inAgg || slices.ContainsFunc(nodes, func(n *tree.Node) bool { return n.Kind != plan.ExprConst }) {
		return n, nil
	}
	p := &tree.Subquery{Rel: &tree.Rel{Kind: tree.RelValues, Values: &tree.ValuesRel{Rows: [][]*tree.Node{{}}}}, ID: b.a.NewColumn(e.Name, record.BigInt), Volatile: n, Pos: e.Pos()}
	*b.subs = append(*b.subs, p)
	return tree.Column(p.ID, record.BigInt, e.Pos()), nil
}

// isComputedNextval reports whether n is a call of nextval that has no column of its own, because its sequence depends on the row.
func isComputedNextval(n *tree.Node) bool {
	return n.Kind == plan.ExprSystem && n.Func == "nextval" && n.Args[0].Kind != plan.ExprConst
}
