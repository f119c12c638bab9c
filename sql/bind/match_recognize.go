package bind

import (
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// matchRecognize binds a relation with MATCH_RECOGNIZE. Its columns are the keys, then the measures.
func (a *Analyzer) matchRecognize(f *syntax.FromItem, e *env) (*tree.Rel, []scopeColumn, error) {
	in, cols, err := a.relation(f.Input, e)
	switch {
	case err != nil:
		return nil, nil, err
	case in.Free() || readsWorkingTable(in):
		return nil, nil, a.Src.Unsupported(f.Pos(), "add the correlated columns to PARTITION BY, and compare them outside the clause", "MATCH_RECOGNIZE over rows that depend on an outer or recursive query is not supported")
	case !a.AppendOnly(in):
		return nil, nil, a.Src.Unsupported(f.Pos(), "apply it to a stream, or use it in an ad-hoc query", "MATCH_RECOGNIZE in a materialized view is not supported over rows that can be updated or deleted")
	}
	clause := f.Match
	m := &tree.MatchRel{Plan: plan.Match{Pattern: clause.Pattern, Skip: clause.Skip, SkipTo: clause.SkipTo}}
	for _, c := range cols {
		if !c.hidden {
			m.Row = append(m.Row, c.id)
		}
	}
	outs, err := a.matchKeys(clause, m, &in, cols)
	if err != nil {
		return nil, nil, err
	}
	if err := a.matchOrder(clause, m, &in, cols); err != nil {
		return nil, nil, err
	}
	b := newMatchBinder(a, clause, m, cols)
	for _, v := range clause.Variables {
		if err := b.define(v); err != nil {
			return nil, nil, err
		}
	}
	var measures []tree.Item
	for _, item := range clause.Measures {
		o, err := b.measure(item)
		if err != nil {
			return nil, nil, err
		}
		id := o.Node.Col
		if o.Node.Kind != plan.ExprCol {
			id = a.newColumnOf(o.Name, o.Node)
			measures = append(measures, tree.Item{ID: id, Node: o.Node})
		}
		outs = append(outs, tree.Output{Name: o.Name, ID: id})
	}
	if a.matched == nil {
		a.matched = map[*tree.MatchRel][]scopeColumn{}
	}
	a.matched[m] = cols
	return tree.Extend(&tree.Rel{Kind: tree.RelMatch, In: []*tree.Rel{in}, Match: m}, measures...), a.scopeOf(outs, f.Alias), nil
}

// inputColumn binds an expression of PARTITION BY or ORDER BY, and makes it a column of *in.
func (a *Analyzer) inputColumn(e syntax.Expr, in **tree.Rel, cols []scopeColumn, part string) (int, error) {
	o, err := a.binder(newScope(cols), part+" of MATCH_RECOGNIZE").item(syntax.SelectItem{Expr: e})
	if err != nil {
		return 0, err
	}
	return a.asColumn(in, o.Node), nil
}

// matchKeys binds PARTITION BY, and returns the keys as outputs.
func (a *Analyzer) matchKeys(clause *syntax.MatchRecognize, m *tree.MatchRel, in **tree.Rel, cols []scopeColumn) (outs []tree.Output, err error) {
	for _, key := range clause.Keys {
		id, err := a.inputColumn(key, in, cols, "PARTITION BY")
		if err != nil {
			return nil, err
		}
		name, _ := columnName(key)
		// A match can appear long after the watermark has passed its key, so the key is no event time above the clause.
		if info := a.Cols.Of(id); info.Timed || info.Window != nil {
			n := a.ColumnNode(id, key.Pos())
			id = a.newColumnOf(name, n)
			*in = tree.Extend(*in, tree.Item{ID: id, Node: n})
		}
		m.Keys, outs = tree.Unique(append(m.Keys, id)), append(outs, tree.Output{Name: name, ID: id})
	}
	return outs, nil
}

// matchOrder binds ORDER BY and WITHIN.
func (a *Analyzer) matchOrder(clause *syntax.MatchRecognize, m *tree.MatchRel, in **tree.Rel, cols []scopeColumn) (err error) {
	for _, item := range clause.Order {
		id, err := a.inputColumn(item.Expr, in, cols, "ORDER BY")
		if err != nil {
			return err
		}
		m.Order = append(m.Order, tree.SortColumn{ID: id, Desc: item.Desc, NullsFirst: item.NullsFirst})
	}
	if *in, m.Order, err = a.inLabelOrder(*in, m.Order); err != nil {
		return err
	}
	first, pos := *a.Cols.Of(m.Order[0].ID), clause.Order[0].Expr.Pos()
	ascendingTime := first.Type.IsInstant() && !m.Order[0].Desc
	switch {
	case first.Timed && ascendingTime:
		m.Plan.Timed, m.Plan.Lag, m.Plan.PerKey = true, first.OrderLag(), a.Live
		if first.Event && slices.Contains((*in).Outs(), first.Mark) {
			m.Mark = first.Mark
		}
	case a.Live:
		return a.Src.Unsupported(pos, "declare the stream with WATERMARK FOR a column, and begin ORDER BY with that column",
			"MATCH_RECOGNIZE in a materialized view must be ordered by ascending event time")
	}
	if clause.Within == nil {
		return nil
	}
	if !ascendingTime {
		return a.Src.Fail(pos, syntax.StateMismatch, "begin ORDER BY with a timestamp in ascending order", "WITHIN requires rows that are ordered by time")
	}
	m.Plan.Timed = true
	if m.Plan.Within, err = a.windowInterval(clause.Within, "WITHIN", "of WITHIN"); err == nil && m.Plan.Within <= 0 {
		err = a.Src.Fail(clause.Within.Pos(), syntax.StateParameter, "", "the interval of WITHIN must be above 0")
	}
	return err
}

// matchBinder binds DEFINE and MEASURES. Their scope has a copy of the input's columns for each variable and subset, and
// one for all rows. A bound expression is then rewritten: those columns become references to rows of the match.
type matchBinder struct {
	a       *Analyzer
	rel     *tree.MatchRel
	scope   *scope
	columns map[int]variableColumn
	refs    map[int]*tree.MatchRef // by their column
	known   map[refKey]*tree.MatchRef
	aggs    []*tree.Aggregate // of the expression that is being bound
}

// variableColumn is an input column in the rows of some variables.
type variableColumn struct {
	variables plan.VariableSet
	from      int // 0: a constant true, which tells whether the row exists
}

// refKey identifies a reference other than a fold.
type refKey struct {
	kind         plan.RefKind
	offset, prev int
	variableColumn
}

// rowMarker is the name of the hidden column that count(variable.*) counts. No statement can contain it.
const rowMarker = "\x00"

func newMatchBinder(a *Analyzer, clause *syntax.MatchRecognize, m *tree.MatchRel, input []scopeColumn) *matchBinder {
	b := &matchBinder{a: a, rel: m, scope: newScope(nil), columns: map[int]variableColumn{}, refs: map[int]*tree.MatchRef{}, known: map[refKey]*tree.MatchRef{}}
	m.Variables, m.Position = a.NewColumn("variable", record.BigInt), a.NewColumn("position", record.BigInt)
	add := func(c scopeColumn, variables plan.VariableSet) {
		from := c.id
		c.id = b.columnLike(from)
		b.scope.cols, b.columns[c.id] = append(b.scope.cols, c), variableColumn{variables, from}
	}
	for _, c := range input {
		if clause.Named(c.table) != 0 { // the variable hides the relation's name
			c.table = ""
		}
		add(c, plan.AllVariables)
	}
	var names []string
	for _, v := range clause.Variables {
		names = append(names, v.Name)
	}
	for _, s := range clause.Subsets {
		names = append(names, s.Name)
	}
	for _, name := range names {
		for _, c := range append(slices.Clone(input), scopeColumn{name: rowMarker, typ: record.Boolean, hidden: true}) {
			c.table, c.qualified = name, true
			add(c, clause.Named(name))
		}
	}
	return b
}

// columnLike returns a new column with the type of an input column, or a boolean one for 0.
func (m *matchBinder) columnLike(from int) int {
	if from == 0 {
		return m.a.NewColumn("*", record.Boolean)
	}
	info := m.a.Cols.Of(from)
	return m.a.Cols.Add(tree.ColumnInfo{Name: info.Name, Type: info.Type, Limit: info.Limit, Shown: info.Shown})
}

func (m *matchBinder) binder() *Binder {
	b := m.a.binder(m.scope, "")
	m.aggs = nil
	b.match, b.aggs, b.noOver = m, &m.aggs, "MATCH_RECOGNIZE"
	return b
}

// define binds the condition of the next variable.
func (m *matchBinder) define(v syntax.MatchVariable) error {
	m.rel.Plan.Variables, m.rel.Defines = append(m.rel.Plan.Variables, plan.MatchVariable{Name: v.Name}), append(m.rel.Defines, nil)
	if v.Define == nil {
		return nil
	}
	b := m.binder()
	n, err := b.Condition(v.Define, "DEFINE")
	if err != nil {
		return err
	}
	var folds []tree.Item
	for _, agg := range m.aggs {
		value, err := m.running(b, agg, v.Define.Pos())
		if err != nil {
			return err
		}
		folds = append(folds, tree.Item{ID: agg.ID, Node: value})
	}
	m.rel.Defines[len(m.rel.Defines)-1] = tree.Inline(m.inLastRows(n), folds)
	return nil
}

// measure binds one of MEASURES.
func (m *matchBinder) measure(item syntax.SelectItem) (Output, error) {
	o, err := m.binder().item(item)
	if err != nil {
		return o, err
	}
	for _, agg := range m.aggs {
		if err := m.final(agg, item.Expr.Pos()); err != nil {
			return o, err
		}
	}
	o.Node = m.inLastRows(o.Node)
	return o, nil
}
