package bind

import (
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// call binds the functions that only MATCH_RECOGNIZE has. done is false for all others.
func (m *matchBinder) call(b *Binder, e *syntax.Call) (n *tree.Node, done bool, err error) {
	if e.Own || e.Over != nil {
		return nil, false, nil
	}
	switch e.Name {
	case "first", "last", "prev":
		n, err = m.navigate(b, e)
	case "classifier":
		if len(e.Args) > 0 {
			return nil, true, b.src.Fail(e.Pos(), syntax.StateNoFunction, "", "CLASSIFIER takes no arguments")
		}
		n = m.ref(refKey{kind: plan.RefClassifier}, e.Pos())
	case "match_rowtime":
		if !m.rel.Plan.Timed {
			return nil, true, b.src.Fail(e.Pos(), syntax.StateNoFunction, "write LAST(column)", "MATCH_ROWTIME requires rows that are ordered by event time")
		}
		n = m.ref(refKey{kind: plan.RefLast, variableColumn: variableColumn{plan.AllVariables, m.rel.Order[0].ID}}, e.Pos())
	case "next":
		err = b.src.Unsupported(e.Pos(), "add a variable for the following row, and compare it with PREV", "NEXT is not supported in MATCH_RECOGNIZE")
	case "match_number", "match_proctime":
		err = b.src.Unsupported(e.Pos(), "identify a match by its keys and the time of its first row", "%s is not supported", strings.ToUpper(e.Name))
	case "count":
		if len(e.Args) != 1 || e.Distinct {
			return nil, false, nil
		}
		row, ok := e.Args[0].(*syntax.ColumnRef)
		if !ok || !row.Row || !slices.ContainsFunc(m.scope.cols, func(c scopeColumn) bool { return c.name == rowMarker && c.table == row.Name }) {
			return nil, false, nil
		}
		marker := *e
		marker.Args = []syntax.Expr{&syntax.ColumnRef{At: row.At, Table: row.Name, Name: rowMarker}}
		n, err = b.aggregate(&marker, plan.AggCount)
	default:
		return nil, false, nil
	}
	return n, true, err
}

// ref returns the value of a reference.
func (m *matchBinder) ref(key refKey, pos int) *tree.Node {
	r := m.known[key]
	if r == nil {
		r = &tree.MatchRef{From: key.from, MatchRef: plan.MatchRef{Kind: key.kind, Variables: key.variables, Offset: key.offset, Prev: key.prev}}
		if key.kind == plan.RefClassifier {
			r.ID = m.a.NewColumn("classifier", record.Text)
		} else {
			r.ID = m.columnLike(key.from)
		}
		info, p := m.a.Cols.Of(r.ID), &m.rel.Plan
		// A match is emitted no later than WITHIN after its first row, so its rows' times remain event time.
		if time := m.rel.Order[0].ID; key.from == time && key.prev == 0 && p.Within > 0 && m.a.Cols.Of(time).Timed {
			info.Timed, info.Lag, info.Ties = true, tree.Saturated(p.Within, m.a.Cols.Of(time).Lag), m.a.Cols.Of(time).Ties
		}
		r.Type, m.known[key] = info.Type, r
		m.add(r)
	}
	return tree.Column(r.ID, r.Type, pos)
}

func (m *matchBinder) add(r *tree.MatchRef) { m.refs[r.ID], m.rel.Refs = r, append(m.rel.Refs, r) }

// rewrite replaces each column of n for which fn returns an expression.
func (m *matchBinder) rewrite(n *tree.Node, fn func(col *tree.Node) *tree.Node) *tree.Node {
	out, _ := n.Rewrite(func(n *tree.Node) (*tree.Node, error) {
		if n.Kind != plan.ExprCol {
			return nil, nil
		}
		return fn(n), nil
	})
	return out
}

// inLastRows makes the variables' columns in n those of their last rows, as they are outside of navigation functions.
func (m *matchBinder) inLastRows(n *tree.Node) *tree.Node {
	return m.rewrite(n, func(col *tree.Node) *tree.Node {
		if c, ok := m.columns[col.Col]; ok {
			return m.ref(refKey{kind: plan.RefLast, variableColumn: c}, col.Pos)
		}
		return nil
	})
}

// rowOf returns the row that the columns of some expressions are in. There must be only one. Of the result, from is not set.
func (m *matchBinder) rowOf(nodes []*tree.Node, function string, pos int) (row refKey, err error) {
	row = refKey{kind: plan.RefLast, variableColumn: variableColumn{variables: plan.AllVariables}}
	used := tree.IDSet{}
	for _, n := range nodes {
		used.AddNode(n)
	}
	rows := map[refKey]bool{}
	for id := range used {
		if c, ok := m.columns[id]; ok {
			row = refKey{kind: plan.RefLast, variableColumn: variableColumn{variables: c.variables}}
		} else if r := m.refs[id]; function == "PREV" && r != nil && r.Prev == 0 && r.Kind != plan.RefClassifier {
			row = refKey{kind: r.Kind, offset: r.Offset, variableColumn: variableColumn{variables: r.Variables}}
		} else {
			return row, m.a.Src.Fail(pos, syntax.StateGrouping, "only PREV can contain FIRST or LAST", "the argument of %s cannot contain an aggregate, CLASSIFIER or this navigation function", function)
		}
		rows[row] = true
	}
	if len(rows) > 1 {
		return row, m.a.Src.Fail(pos, syntax.StateGrouping, "qualify all its columns with the same pattern variable", "the argument of %s must refer to a single row", function)
	}
	return row, nil
}

// navigate binds FIRST, LAST and PREV, which evaluate their argument in another row.
func (m *matchBinder) navigate(b *Binder, e *syntax.Call) (*tree.Node, error) {
	name := strings.ToUpper(e.Name)
	if len(e.Args) == 0 || len(e.Args) > 2 || e.Distinct || e.Filter != nil || len(e.Order) > 0 {
		return nil, b.src.Fail(e.Pos(), syntax.StateNoFunction, fmt.Sprintf("write %[1]s(variable.column) or %[1]s(variable.column, 1)", name), "%s takes a value and an optional offset", name)
	}
	o, err := b.item(syntax.SelectItem{Expr: e.Args[0]})
	if err != nil {
		return nil, err
	}
	row, err := m.rowOf([]*tree.Node{o.Node}, name, e.Pos())
	if err != nil {
		return nil, err
	}
	offset, err := m.offset(b, e, name)
	switch {
	case err != nil:
		return nil, err
	case name == "PREV":
		row.prev = offset
	default:
		row.kind, row.offset = plan.RefKind(e.Name), offset
	}
	value := m.rewrite(o.Node, func(col *tree.Node) *tree.Node {
		key := row
		if key.from = m.columns[col.Col].from; m.refs[col.Col] != nil {
			key.from = m.refs[col.Col].From
		}
		return m.ref(key, col.Pos)
	})
	if value.Kind == plan.ExprCol {
		return value, nil
	}
	return onlyIf(m.ref(row, e.Pos()), value), nil // an expression need not be NULL where its columns are
}

func (m *matchBinder) offset(b *Binder, e *syntax.Call, name string) (int, error) {
	if len(e.Args) == 1 {
		if name == "PREV" {
			return 1, nil
		}
		return 0, nil
	}
	n, err := b.Bind(e.Args[1])
	if err == nil && n.Type == record.Unknown {
		n, err = b.Typer().Coerce(n, record.BigInt)
	}
	if err != nil {
		return 0, err
	}
	if n = b.Typer().Fold(n, record.Value{Type: record.BigInt}); n.Kind != plan.ExprConst || n.Type != record.BigInt || n.Value.Null || n.Value.Int < 0 || n.Value.Int > plan.MaxMatchOffset {
		return 0, b.src.Fail(e.Args[1].Pos(), syntax.StateParameter, "", "the offset of %s must be a constant from 0 to %d", name, plan.MaxMatchOffset)
	}
	return int(n.Value.Int), nil
}

// onlyIf is value where condition is true, and otherwise NULL without evaluating it.
func onlyIf(condition, value *tree.Node) *tree.Node {
	return tree.New(plan.ExprCase, value.Type, value.Pos, condition, value, tree.Null(value.Type, value.Pos))
}
