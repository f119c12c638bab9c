package bind

import (
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/tree"
)

// variablesOf returns the variables over whose rows an aggregate is computed.
func (m *matchBinder) variablesOf(agg *tree.Aggregate, pos int) (plan.VariableSet, error) {
	var nodes []*tree.Node
	agg.Each(func(n **tree.Node) { nodes = append(nodes, *n) })
	row, err := m.rowOf(nodes, "an aggregate", pos)
	return row.variables, err
}

// final adds an aggregate of MEASURES, which is computed once over the rows of a complete match.
func (m *matchBinder) final(agg *tree.Aggregate, pos int) error {
	variables, err := m.variablesOf(agg, pos)
	if err != nil {
		return err
	}
	common := tree.Call("bit_and", record.BigInt, pos, m.a.ColumnNode(m.rel.Variables, pos), tree.BigInt(int64(variables), pos))
	member := tree.Call("ne", record.Boolean, pos, common, tree.BigInt(0, pos))
	agg.Each(func(n **tree.Node) {
		*n = m.rewrite(*n, func(col *tree.Node) *tree.Node {
			if from := m.columns[col.Col].from; from != 0 {
				return m.a.ColumnNode(from, col.Pos)
			}
			return tree.Boolean(true, col.Pos)
		})
		if (*n).Kind != plan.ExprCol { // it must not fail for the rows of other variables
			*n = onlyIf(member, *n)
		}
	})
	if agg.Filter == nil {
		agg.Filter = member
	} else {
		agg.Filter = onlyIf(member, agg.Filter)
	}
	if len(agg.Consts) == 0 {
		filterAsCase(agg, pos)
	}
	if !agg.Distinct && usesOrder(agg.Func) {
		agg.Order = append(agg.Order, tree.OrderNode{Node: m.a.ColumnNode(m.rel.Position, pos)})
	}
	m.rel.Aggs = append(m.rel.Aggs, agg)
	return nil
}

// running returns the value of an aggregate in DEFINE. Each partial match has its own, so it is made of folds, which
// take one step for each row.
func (m *matchBinder) running(b *Binder, agg *tree.Aggregate, pos int) (*tree.Node, error) {
	if agg.Distinct || !slices.Contains([]plan.AggFunc{plan.AggCountStar, plan.AggCount, plan.AggSum, plan.AggAvg, plan.AggMin, plan.AggMax}, agg.Func) {
		return nil, b.src.Unsupported(pos, "use count, sum, avg, min or max without DISTINCT", "aggregate %s is not supported in DEFINE", agg.Name)
	}
	variables, err := m.variablesOf(agg, pos)
	if err != nil {
		return nil, err
	}
	arg := tree.Boolean(true, pos)
	if agg.Arg != nil {
		arg = m.rewrite(agg.Arg, func(col *tree.Node) *tree.Node { // in the row that is being mapped
			return m.ref(refKey{kind: plan.RefLast, variableColumn: variableColumn{plan.AllVariables, m.columns[col.Col].from}}, col.Pos)
		})
	}
	count := func() (*tree.Node, error) {
		return m.fold(b, "add", variables, onlyIf(tree.Not(tree.IsNull(arg)), tree.BigInt(1, pos)))
	}
	switch agg.Func {
	case plan.AggCountStar, plan.AggCount:
		n, err := count()
		if err != nil {
			return nil, err
		}
		return tree.New(plan.ExprCoal, record.BigInt, pos, n, tree.BigInt(0, pos)), nil
	case plan.AggMin:
		return m.fold(b, "lt", variables, arg)
	case plan.AggMax:
		return m.fold(b, "gt", variables, arg)
	}
	term, err := b.Typer().Coerce(arg, agg.Type)
	if err != nil {
		return nil, err
	}
	sum, err := m.fold(b, "add", variables, term)
	if err != nil || agg.Func == plan.AggSum {
		return sum, err
	}
	n, err := count()
	if err != nil {
		return nil, err
	}
	return b.Typer().Operator("div", "/", pos, []*tree.Node{sum, n})
}

// fold returns the sum (add), minimum (lt) or maximum (gt) of the values of arg that are not NULL.
func (m *matchBinder) fold(b *Binder, function string, variables plan.VariableSet, arg *tree.Node) (*tree.Node, error) {
	r := &tree.MatchRef{ID: m.a.NewColumn("aggregate", arg.Type), MatchRef: plan.MatchRef{Kind: plan.RefFold, Type: arg.Type, Variables: variables}}
	state := m.a.ColumnNode(r.ID, arg.Pos)
	next, err := b.Typer().Operator(function, map[string]string{"add": "+", "lt": "<", "gt": ">"}[function], arg.Pos, []*tree.Node{arg, state})
	if err != nil {
		return nil, err
	}
	if function != "add" {
		next = tree.New(plan.ExprCase, arg.Type, arg.Pos, next, arg, state)
	}
	r.Fold = tree.New(plan.ExprCase, arg.Type, arg.Pos, tree.IsNull(arg), state, tree.IsNull(state), arg, next)
	m.add(r)
	return state, nil
}
