package bind

import (
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
	"github.com/millrace/millrace/sql/typing"
)

// Analyzer binds the queries of one statement. The caller sets the options in Analysis before it calls Query, and then passes Analysis to the planner.
type Analyzer struct {
	tree.Analysis
	// Stored is set for the definition of a plain view or a policy.
	Stored bool

	catalog     sql.Catalog
	locks       *syntax.Select     // the query whose rows are locked; nil: none
	locked      []string           // the tables that it locks
	lockedItems []*syntax.FromItem // the same in its FROM
	policies    []syntax.Expr      // the conditions of the policies that are being bound
	used        []uint64           // catalog ids
	params      *typing.Parameters
	rels        int                               // relations in FROM so far
	change      *Change                           // of a statement that changes rows; else nil
	asOf        uint64                            // within a plain view that is read AS OF a tick: that; else 0
	calling     *calling                          // the function whose query is being checked; nil: none
	through     *sql.Object                       // the plain view whose text is being checked; nil: none
	recursions  int                               // recursive queries around the one that is being checked
	windowed    map[*tree.WindowRel][]scopeColumn // the columns that windows are over
	matched     map[*tree.MatchRel][]scopeColumn  // the same for MATCH_RECOGNIZE
	computed    []computedExpr                    // what indexes of the tables in FROM are over

	// OmitsDefinerReads leaves out of DependsOn what SECURITY DEFINER functions use, on which the owner of a plain view needs no privileges.
	OmitsDefinerReads bool
	// PolicyTick is the tick as of which the subqueries of policies read; 0 is the statement's.
	PolicyTick uint64

	runAs      runAs
	policy     policyBinding
	outermost  *syntax.Select    // the statement's own query, of which all columns are used
	setsConfig bool              // set_config has been bound, so settings may change while the statement runs
	traced     Inputs            // nil unless the query is bound for TRACE
	references *columnReferences // nil unless they are wanted
}

// NewAnalyzer returns an analyzer for a statement of src. params is nil if the statement can have no parameters.
func NewAnalyzer(src *syntax.Source, c sql.Catalog, params *typing.Parameters) *Analyzer {
	a := &Analyzer{catalog: c, params: params}
	a.Src = src
	a.Folder, _ = c.(tree.Folder)
	if pinned, ok := c.(sql.PinnedCatalog); ok { // a stored text must get the same plan as a new one
		a.Folder, _ = pinned.Catalog.(tree.Folder)
	}
	a.Client = sql.LocaleOf(c)
	if s, ok := c.(sql.SizeCatalog); ok {
		a.RowsOf = s.RowsOf
	}
	return a
}

// maxRelations bounds the relations that one statement reads, each use of a WITH query counted: the text that a short
// chain of WITH queries means grows exponentially.
const maxRelations = 256

func (a *Analyzer) binder(s *scope, noAggs string) *Binder {
	b := &Binder{a: a, src: a.Src, scope: s, noAggs: noAggs, noOver: noAggs, live: a.Live, params: a.params, calling: a.calling}
	if a.through == nil {
		b.locale = a.Locale()
	}
	if len(a.policies) > 0 && a.through == a.policy.through {
		b.locale = a.policy.locale
	}
	return b
}

// newColumnOf is newColumn for the values of an expression.
func (a *Analyzer) newColumnOf(name string, n *tree.Node) int {
	id := a.NewColumn(name, n.Type)
	a.Cols.Of(id).Limit = a.columnTyper().ColumnDeclaration(n)
	a.Cols.Of(id).Shown = a.columnTyper().WidthOf(n, false)
	return id
}

// newColumnFrom is newColumn for what a function makes of n: rows, if any, have the same fields.
func (a *Analyzer) newColumnFrom(name string, t record.Type, n *tree.Node) int {
	id := a.NewColumn(name, t)
	if t.Elem() == record.Row {
		a.Cols.Of(id).Limit = a.columnTyper().ColumnDeclaration(n)
	}
	return id
}

// FieldOf returns the name and the type that an output has in a result.
func (a *Analyzer) FieldOf(o Output) record.Field {
	if o.Node.Kind == plan.ExprCol {
		return a.Field(o.Name, o.Node.Col)
	}
	out := record.Field{Name: o.Name, Type: o.Node.Type, Declared: a.columnTyper().ColumnDeclaration(o.Node)}
	if a.Shows && out.Declared.Kind == record.DeclaredNothing {
		out.Declared.Kind = a.columnTyper().WidthOf(o.Node, false)
	}
	return out
}

// query checks s within env, the names that stand around it.
func (a *Analyzer) query(s *syntax.Select, env *env) (*tree.Query, error) {
	if len(s.With) > 0 {
		env = env.with(s.With)
	}
	switch {
	case s.Given != nil:
		return a.givenQuery(s)
	case s.Set != nil:
		return a.setOperation(s, env)
	case s.Values != nil:
		return a.valuesQuery(s, env)
	}
	if q, err := a.selectedRows(s, env); q != nil || err != nil {
		return q, err
	}
	return a.selectQuery(s, env)
}

// subqueryRel checks s and applies its ORDER BY with LIMIT. An order alone is remembered, for a query that has none of its own.
func (a *Analyzer) subqueryRel(s *syntax.Select, env *env) (*tree.Query, error) {
	q, err := a.query(s, env)
	if err != nil {
		return nil, err
	}
	order := q.Sort
	a.ApplyCut(q)
	a.Remember(q.Rel, order)
	return q, nil
}

// selection is a SELECT while it is checked.
type selection struct {
	a     *Analyzer
	s     *syntax.Select
	env   *env
	scope *scope
	input *tree.Rel // the rows of FROM and WHERE
	rel   *tree.Rel
	outs  []Output
	// visible is how many outs are the result; the rest is there to sort by.
	visible int
	aggs    []*tree.Aggregate
	overs   []*tree.OverCall
	subs    []*tree.Subquery // of the select list, HAVING and ORDER BY
	below   []*tree.Subquery // of the arguments of aggregates, and of GROUP BY
	// setCalls are the set-returning functions of the select list, GROUP BY and ORDER BY.
	setCalls []*tree.UnnestRel
	order    []tree.SortColumn // of the subquery that FROM is
	keys     []groupKey
	sets     [][]int // of keys; nil: plain GROUP BY
	having   *tree.Node
	sort     []sortItem
	on       []int // DISTINCT ON: indexes of outs
	grouped  bool
	// lockConds are the conditions of WHERE that filterByLocks applies.
	lockConds []*tree.Node
}

// Output is a bound item of a select list.
type Output struct {
	Name string // empty if the item is only a sort key
	Node *tree.Node
	Pos  int
	// literal is NULL, a text or a parameter as it is written, whose type a set operation or INSERT
	// may decide; nil: it is none.
	literal *tree.Node
}

type sortItem struct {
	out        int
	desc       bool
	nullsFirst bool
}

func (a *Analyzer) selectQuery(s *syntax.Select, e *env) (*tree.Query, error) {
	if s.Lock != nil && a.Live {
		return nil, a.Src.Unsupported(s.Lock.Pos(), "", "FOR UPDATE and FOR SHARE in a view are not supported")
	}
	if s.Lock != nil && (a.through != nil || a.calling != nil) {
		return nil, a.Src.Unsupported(s.Lock.Pos(), "lock the rows in the statement itself", "FOR UPDATE and FOR SHARE in a view or function are not supported")
	}
	q := &selection{a: a, s: s, env: e}
	// FROM makes the scope. The select list comes before the other clauses, which may name its columns; what they add to it is only there to sort by.
	if err := q.from(); err != nil {
		return nil, err
	}
	b := a.binder(q.scope, a.change.clause(s))
	b.env, b.aggs, b.overs, b.subs, b.below, b.windows = e, &q.aggs, &q.overs, &q.subs, &q.below, s.Windows
	if b.noAggs == "" {
		b.sets = &q.setCalls
	}
	if err := q.outputs(b); err != nil {
		return nil, err
	}
	if err := a.change.apply(q, b); err != nil {
		return nil, err
	}
	if err := q.filter(); err != nil {
		return nil, err
	}
	q.input = q.rel
	if err := q.groupBy(); err != nil {
		return nil, err
	}
	if s.Having != nil {
		n, err := b.withoutOver("HAVING").Condition(s.Having, "HAVING")
		if err != nil {
			return nil, err
		}
		q.having = n
	}
	if err := q.distinctOn(b); err != nil {
		return nil, err
	}
	if err := q.orderBy(b); err != nil {
		return nil, err
	}
	if err := q.checkDistinctOn(); err != nil {
		return nil, err
	}
	if err := q.filterByLocks(); err != nil {
		return nil, err
	}
	if err := q.assemble(); err != nil {
		return nil, err
	}
	return q.finish()
}

// from checks FROM: without it there is one row without columns.
func (q *selection) from() error {
	if len(q.s.From) == 0 {
		q.rel = &tree.Rel{Kind: tree.RelValues, Values: &tree.ValuesRel{Rows: [][]*tree.Node{{}}}}
		q.scope = newScope(nil)
		q.scope.none = "the query has no FROM"
	} else {
		r, cols, err := q.a.fromList(q.s.From, q.env)
		if err != nil {
			return err
		}
		q.order = q.a.Orders[r]
		if slices.ContainsFunc(q.s.GroupBy, func(g syntax.GroupItem) bool { return g.Kind != syntax.GroupExpr }) {
			r, cols = q.a.apart(r, cols)
		}
		q.rel, q.scope = r, newScope(cols)
	}
	q.scope.parent = q.env.scope
	return nil
}

// outputs checks the select list.
func (q *selection) outputs(b *Binder) error {
	a := q.a
	for _, item := range q.s.Items {
		if st, ok := item.Expr.(*syntax.Star); ok {
			if err := q.star(st); err != nil {
				return err
			}
		} else {
			if a.View.SeparateAggregates {
				b.firstShared = len(q.aggs)
			}
			outs, err := b.items(item)
			if b.firstShared = 0; err != nil {
				return err
			}
			q.outs = append(q.outs, outs...)
		}
		if len(q.outs) > syntax.MaxColumns {
			return a.Src.Fail(item.Expr.Pos(), syntax.StateTooManyColumns, "", "select list has more than %d columns", syntax.MaxColumns)
		}
	}
	if err := q.lockedRows(); err != nil {
		return err
	}
	q.visible = len(q.outs)
	if q.visible == 0 && !q.env.exists {
		return a.Src.Fail(q.s.At, syntax.StateSyntax, "name a column, or write *", "select list is empty")
	}
	return nil
}

func (q *selection) star(st *syntax.Star) error {
	if len(q.s.From) == 0 {
		return q.a.Src.Fail(st.Pos(), syntax.StateSyntax, "add FROM", "SELECT * without FROM")
	}
	outs, err := q.scope.star(q.a.Src, st)
	q.outs = append(q.outs, outs...)
	return err
}

// star returns the columns that * or table.* means.
func (s *scope) star(src *syntax.Source, st *syntax.Star) ([]Output, error) {
	if st.Table != "" && !s.hasTable(st.Table) {
		return nil, s.unknownTable(src, st.Pos(), st.Table)
	}
	var out []Output
	for _, c := range s.cols {
		if c.hidden && !(st.Whole && syntax.IsHidden(c.name)) || st.Table == "" && c.qualified || st.Table != "" && c.table != st.Table {
			continue
		}
		if c.denied != nil && !st.Whole {
			return nil, c.denied
		}
		out = append(out, Output{Name: c.name, Node: tree.Column(c.id, c.typ, st.Pos()), Pos: st.Pos()})
	}
	return out, nil
}

// item checks one expression of a select list.
func (b *Binder) item(item syntax.SelectItem) (Output, error) {
	n, err := b.Bind(item.Expr)
	if err != nil {
		return Output{}, err
	}
	out := Output{Name: item.Alias, Pos: item.Expr.Pos()}
	if n.Type == record.Unknown || typing.IsUntypedRow(n) {
		out.literal = n
	}
	if n.Kind == typing.ExprParameter && n.Type == record.Unknown {
		text := *n // unless another place decides
		text.Type = record.Text
		out.Node = &text
	} else if out.Node, err = b.Typer().OrText(n); err != nil {
		return Output{}, err
	}
	if out.Name == "" {
		out.Name, _ = columnName(item.Expr)
	}
	return out, nil
}

// columnName is the name that PostgreSQL gives a column without an alias; weak says that a cast's type would do as well.
func columnName(e syntax.Expr) (name string, weak bool) {
	switch e := e.(type) {
	case *syntax.ColumnRef:
		return e.Name, false
	case *syntax.Call:
		if e.Label != "" {
			return e.Label, false
		}
		if e.Syntax && (e.Name == "array_get" || e.Name == "array_slice") {
			return columnName(e.Args[0]) // of a[1], a
		}
		return e.Name, false
	case *syntax.Grouping:
		return "grouping", false
	case *syntax.JsonQuery:
		return strings.ToLower(e.Name), false
	case *syntax.ArrayOf:
		return "array", false
	case *syntax.RowOf:
		return "row", false
	case *syntax.FieldOf:
		return e.Name, false
	case *syntax.Subquery:
		switch e.Kind {
		case syntax.SubExists:
			return "exists", false
		case syntax.SubArray:
			return "array", false
		}
		if e.Kind == syntax.SubScalar && len(e.Query.Items) == 1 {
			if e.Query.Items[0].Alias != "" {
				return e.Query.Items[0].Alias, false
			}
			return columnName(e.Query.Items[0].Expr)
		}
	case *syntax.CastTo:
		if name, weak := columnName(e.Arg); !weak {
			return name, false
		}
		return e.Name, true
	case *syntax.CaseOf:
		if e.Else != nil {
			if name, weak := columnName(e.Else); !weak {
				return name, false
			}
		}
		return "case", true
	}
	return "?column?", true
}

// ordinal returns the output column that a bare integer means, or -1.
func (q *selection) ordinal(e syntax.Expr, clause string) (int, error) {
	l, ok := e.(*syntax.Constant)
	if !ok {
		return -1, nil
	}
	i, err := strconv.Atoi(l.Text)
	if l.Kind != syntax.LitNumber || err != nil {
		return -1, q.a.Src.Fail(e.Pos(), syntax.StateSyntax, "", "constant in %s must be the position of a column", clause)
	}
	if i < 1 || i > q.visible {
		return -1, q.a.Src.Fail(e.Pos(), syntax.StateColumnRef, "", "%s position %d is not in the select list", clause, i)
	}
	return i - 1, nil
}

// alias returns the output column called r.name, or -1.
func (q *selection) alias(r *syntax.ColumnRef, clause string) (int, error) {
	found := -1
	for i, o := range q.outs[:q.visible] {
		if o.Name != r.Name {
			continue
		}
		if found >= 0 && !tree.Same(q.outs[found].Node, o.Node) {
			return -1, q.a.Src.Fail(r.Pos(), syntax.StateAmbiguous, "", "%s %q is ambiguous", clause, r.Name)
		}
		if found < 0 {
			found = i
		}
	}
	return found, nil
}

// named returns the output column that e means by its position or name, or else one equal to it, adding one that isn't
// visible where need be.
func (q *selection) named(b *Binder, e syntax.Expr, clause string) (int, error) {
	i, err := q.ordinal(e, clause)
	if err != nil || i >= 0 {
		return i, err
	}
	if r, ok := e.(*syntax.ColumnRef); ok && r.Table == "" {
		if i, err = q.alias(r, clause); err != nil || i >= 0 {
			return i, err
		}
	}
	return q.sortOutput(b, e)
}

func (q *selection) sortOutput(b *Binder, e syntax.Expr) (int, error) {
	n, err := b.Bind(e)
	if err != nil {
		return 0, err
	}
	if n, err = b.Typer().OrText(n); err != nil {
		return 0, err
	}
	for i, o := range q.outs {
		if tree.Same(o.Node, n) {
			return i, nil
		}
	}
	if q.s.Distinct && len(q.s.On) == 0 {
		return 0, q.a.Src.Fail(e.Pos(), syntax.StateColumnRef, "add it to the select list", "for SELECT DISTINCT, ORDER BY expressions must appear in the select list")
	}
	q.outs = append(q.outs, Output{Node: n, Pos: e.Pos()})
	return len(q.outs) - 1, nil
}

func (q *selection) distinctOn(b *Binder) error {
	for _, e := range q.s.On {
		i, err := q.named(b, e, "DISTINCT ON")
		if err != nil {
			return err
		}
		if !slices.Contains(q.on, i) {
			q.on = append(q.on, i)
		}
	}
	return nil
}

// OrderBy checks ORDER BY: an output column goes before an input column of the same name.
func (q *selection) orderBy(b *Binder) error {
	if len(q.s.OrderBy) > syntax.MaxColumns {
		return q.a.Src.Fail(q.s.OrderBy[syntax.MaxColumns].Expr.Pos(), syntax.StateTooManyColumns, "", "ORDER BY has more than %d columns", syntax.MaxColumns)
	}
	for _, item := range q.s.OrderBy {
		i, err := q.named(b, item.Expr, "ORDER BY")
		if err != nil {
			return err
		}
		if !slices.ContainsFunc(q.sort, func(k sortItem) bool { return k.out == i }) {
			q.sort = append(q.sort, sortItem{out: i, desc: item.Desc, nullsFirst: item.NullsFirst})
		}
	}
	for i := range min(len(q.on), len(q.sort)) {
		if !slices.Contains(q.on, q.sort[i].out) {
			return q.a.Src.Fail(q.s.OrderBy[i].Expr.Pos(), syntax.StateColumnRef, "", "ORDER BY must begin with the expressions of DISTINCT ON")
		}
	}
	return nil
}

// finish computes the output columns and applies DISTINCT.
func (q *selection) finish() (*tree.Query, error) {
	out := &tree.Query{At: q.s.At, Limit: -1}
	ids := make([]int, len(q.outs))
	own := tree.SetOf(q.rel.Outs())
	var items, once []tree.Item
	effects := q.hasPrunableEffects()
	for i, o := range q.outs {
		// A column of an outer query becomes one of this one, which is NULL where a join finds no row of it.
		if o.Node.Kind == plan.ExprCol && (own[o.Node.Col] || q.env.scope == nil) {
			ids[i] = o.Node.Col
		} else if q.callsOnce(o.Node, own, effects) { // exactly one call for each row, however often the column is used
			ids[i] = q.a.newColumnOf(o.Name, o.Node)
			once = append(once, tree.Item{ID: ids[i], Node: o.Node})
		} else {
			ids[i] = q.a.newColumnOf(o.Name, o.Node)
			items = append(items, tree.Item{ID: ids[i], Node: o.Node})
		}
		if i < q.visible {
			out.Outs = append(out.Outs, tree.Output{Name: o.Name, ID: ids[i], Pos: o.Pos, Literal: o.literal})
		}
	}
	out.Rel = tree.Extend(tree.Volatile(q.rel, once...), items...)
	for _, k := range q.sort {
		out.Sort = append(out.Sort, tree.SortColumn{ID: ids[k.out], Desc: k.desc, NullsFirst: k.nullsFirst})
	}
	if len(out.Sort) == 0 && !q.grouped && !q.s.Distinct && len(q.on) == 0 && len(q.overs) == 0 {
		out.Sort = q.order
	}
	if len(out.Sort) > 0 && (!q.s.Distinct || len(q.on) > 0) && !q.s.Ties {
		out.Sort = tree.ThenBy(out.Sort, q.a.ElementOrder(out.Rel, out.Sort))
	}
	var err error
	if !q.s.Distinct {
		if out.Rel, out.Sort, err = q.a.inLabelOrder(out.Rel, out.Sort); err != nil {
			return nil, err
		}
	}
	switch {
	case len(q.on) > 0:
		top := &tree.TopRel{Func: plan.RankRowNumber, Order: out.Sort, Limit: 1}
		if len(top.Order) == 0 {
			top.Order = q.a.RowOrder(out.Rel)
		}
		for _, i := range q.on {
			top.Keys = append(top.Keys, ids[i])
		}
		out.Rel = &tree.Rel{Kind: tree.RelTopN, In: []*tree.Rel{out.Rel}, Top: top}
	case q.s.Distinct:
		out.Rel = &tree.Rel{Kind: tree.RelDistinct, In: []*tree.Rel{out.Rel}, Cols: tree.Unique(ids[:q.visible])}
		if out.Rel, out.Sort, err = q.a.inLabelOrder(out.Rel, out.Sort); err != nil {
			return nil, err
		}
	}
	list := out.Rel
	if err := q.a.limit(out, q.s); err != nil {
		return nil, err
	}
	if q.a.Systems && !q.s.Distinct && len(q.on) == 0 && q.s.Lock == nil {
		q.postponeEffects(out, list)
	}
	return out, nil
}

// rowRange evaluates LIMIT and OFFSET.
func (a *Analyzer) rowRange(q *tree.Query, s *syntax.Select) (err error) {
	if q.Limit, err = a.rowCount(s.Limit, "LIMIT", syntax.StateBadLimit, -1); err != nil {
		return err
	}
	if q.Offset, err = a.rowCount(s.Offset, "OFFSET", syntax.StateBadOffset, 0); err != nil {
		return err
	}
	if q.Limit > math.MaxInt64-q.Offset {
		q.Limit = -1
	}
	return nil
}

// limit sets how many rows of the result are wanted.
func (a *Analyzer) limit(q *tree.Query, s *syntax.Select) error {
	if err := a.rowRange(q, s); err != nil {
		return err
	}
	if q.Cut() && len(q.Sort) == 0 {
		q.Sort = a.RowOrder(q.Rel)
	}
	if s.Ties && q.Limit >= 0 { // the rows that rank no lower than the last one; OFFSET is left to do
		q.Rel = &tree.Rel{Kind: tree.RelTopN, In: []*tree.Rel{q.Rel}, Top: &tree.TopRel{Func: plan.RankRank, Order: q.Sort, Limit: q.Limit + q.Offset}}
		q.Limit = -1
	}
	return nil
}

// rowCount reads LIMIT and OFFSET, which must be constant expressions.
func (a *Analyzer) rowCount(e syntax.Expr, clause, state string, none int64) (int64, error) {
	if e == nil {
		return none, nil
	}
	b := a.binder(newScope(nil), clause)
	n, err := b.Bind(e)
	if err != nil {
		return 0, err
	}
	if n.Type == record.Unknown {
		if n, err = b.Typer().Coerce(n, record.BigInt); err != nil {
			return 0, err
		}
	}
	open := tree.Contains(n, func(n *tree.Node) bool { return n.Kind == typing.ExprParameter })
	n = a.Simplifier().Of(tree.FoldNegative(n))
	switch {
	case n.Type != record.BigInt:
		return 0, a.Src.Fail(e.Pos(), syntax.StateMismatch, "", "%s must be an integer, not %s", clause, n.Type)
	case open:
		return none, nil
	case n.Kind != plan.ExprConst:
		return 0, a.Src.Unsupported(e.Pos(), "write a number", "the argument of %s must be a constant", clause)
	case n.Value.Null:
		return none, nil
	case n.Value.Int < 0:
		return 0, a.Src.Fail(e.Pos(), state, "", "%s must not be negative", clause)
	}
	return n.Value.Int, nil
}

// Query binds an outermost query.
func (a *Analyzer) Query(s *syntax.Select) (*tree.Query, error) {
	a.outermost = s
	return a.query(s, &env{})
}

// DependsOn returns the IDs of the objects that the bound queries use.
func (a *Analyzer) DependsOn() []uint64 { return a.used }

// Over returns a binder for expressions over the outputs of a query. It rejects aggregates, and names clause in that error.
func (a *Analyzer) Over(outs []tree.Output, clause string) *Binder {
	return a.OverRelation("", outs, clause)
}

// OverRelation is Over for outputs that can be qualified with the name of a relation.
func (a *Analyzer) OverRelation(name string, outs []tree.Output, clause string) *Binder {
	var cols []scopeColumn
	for _, o := range outs {
		cols = append(cols, scopeColumn{table: name, name: o.Name, typ: a.Cols.Of(o.ID).Type, id: o.ID})
	}
	return a.binder(newScope(cols), clause)
}

// LockRows makes Query append all columns of the given tables to the select list of s, for FOR UPDATE.
func (a *Analyzer) LockRows(s *syntax.Select, tables []string, items []*syntax.FromItem) {
	a.locks, a.locked, a.lockedItems = s, tables, items
}
