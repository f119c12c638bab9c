package bind

import (
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// A call of random() and its kin is a column of its own, made by an operator that no rewrite goes through: so it is computed once for a row, wherever
// the row goes and how often it is named.

// volatile checks random(), gen_random_uuid() and clock_timestamp().
func (b *Binder) volatile(e *syntax.Call) (*tree.Node, error) {
	name := e.Name
	if name == "uuid_generate_v4" {
		name = "gen_random_uuid"
	}
	t, ok := plan.Volatile(name)
	switch {
	case !ok:
		return nil, b.src.Unsupported(e.Pos(), "use clock_timestamp()", "function %s is not supported", e.Name)
	case len(e.Args) > 0:
		return nil, b.src.Fail(e.Pos(), syntax.StateNoFunction, "", "%s takes no arguments", e.Name)
	case b.live:
		return nil, b.src.Unsupported(e.Pos(), "store its value with INSERT, or use now()",
			"%s() is not supported in a materialized view, whose results must be deterministic", e.Name)
	}
	n := tree.Call(name, t, e.Pos())
	if b.once {
		return n, nil
	}
	if b.subs == nil {
		where := b.noAggs
		if where == "" {
			where = "this context"
		}
		return nil, b.src.Unsupported(e.Pos(), "compute it in a subquery in FROM", "%s() in %s is not supported", e.Name, where)
	}
	p := &tree.Subquery{Rel: &tree.Rel{Kind: tree.RelValues, Values: &tree.ValuesRel{Rows: [][]*tree.Node{{}}}}, ID: b.a.NewColumn(e.Name, t), Volatile: n, Pos: e.Pos()}
	*b.subs = append(*b.subs, p)
	return tree.Column(p.ID, t, e.Pos()), nil
}
