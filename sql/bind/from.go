package bind

import (
	"cmp"
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// fromList checks the relations of FROM, separated by commas.
func (a *Analyzer) fromList(items []*syntax.FromItem, e *env) (*tree.Rel, []scopeColumn, error) {
	var r *tree.Rel
	var cols []scopeColumn
	for _, f := range items {
		next, more, err := a.fromNext(f, e, r, cols)
		if err != nil {
			return nil, nil, err
		}
		if r, err = a.join(f, syntax.SyntaxCross, r, next, nil); err != nil {
			return nil, nil, err
		}
		if cols, err = a.besides(cols, more, f); err != nil {
			return nil, nil, err
		}
	}
	return r, cols, nil
}

// besides puts the columns of two relations side by side; their names must differ.
func (a *Analyzer) besides(left, right []scopeColumn, f *syntax.FromItem) ([]scopeColumn, error) {
	tables := map[string]bool{}
	for _, c := range left {
		tables[c.table] = true
	}
	for _, c := range right {
		if c.table != "" && tables[c.table] {
			return nil, a.Src.Fail(f.Pos(), syntax.StateDuplicateAlias, "give one an alias with AS", "table name %q is specified more than once", c.table)
		}
	}
	return append(slices.Clone(left), right...), nil
}

// fromNext checks a relation to the right of others, whose columns it may name where it is LATERAL or a function.
func (a *Analyzer) fromNext(f *syntax.FromItem, e *env, left *tree.Rel, cols []scopeColumn) (*tree.Rel, []scopeColumn, error) {
	if a.rels++; a.rels > maxRelations {
		return nil, nil, a.Src.Fail(f.Pos(), syntax.StateTooDeep, "split the query into views", "statement reads more than %d relations, counting each use of a WITH query", maxRelations)
	}
	if left == nil {
		return a.relation(f, e)
	}
	inside := *e
	inside.lateral = newScope(cols)
	if inside.lateral.parent = e.lateral; e.lateral == nil {
		inside.lateral.parent = e.scope
	}
	return a.relation(f, &inside)
}

// around returns the names around a subquery or function in FROM: those of the relations before it only where it is
// LATERAL, as functions always are.
func (e *env) around(f *syntax.FromItem) *env {
	out := &env{scope: e.scope, ctes: e.ctes}
	if e.lateral != nil && (f.Lateral || f.Kind == syntax.FromFunction) {
		out.scope = e.lateral
	}
	return out
}

// relation checks one relation and returns its columns under its alias.
func (a *Analyzer) relation(f *syntax.FromItem, e *env) (*tree.Rel, []scopeColumn, error) {
	var r *tree.Rel
	var cols []scopeColumn
	var err error
	switch f.Kind {
	case syntax.FromSubquery:
		r, cols, err = a.fromSubquery(f, e)
	case syntax.FromJoin:
		r, cols, err = a.fromJoin(f, e)
	case syntax.FromWindow:
		r, cols, err = a.window(f, e)
	case syntax.FromFunction:
		r, cols, err = a.fromFunction(f, e)
	case syntax.FromMatch:
		r, cols, err = a.matchRecognize(f, e)
	case syntax.FromQueue:
		r, cols, err = a.queueJobs(f, e)
	case syntax.FromLate:
		r, cols, err = a.lateRecords(f)
	default:
		if c := e.cte(f.Name); c != nil && f.Kind == syntax.FromRelation && !f.Schema {
			if f.Past != nil {
				return nil, nil, a.Src.Fail(f.Past.Pos(), syntax.StateSyntax, "put AS OF after the relations inside the WITH query", "AS OF applies to streams, views and tables, not to WITH queries")
			}
			r, cols, err = a.fromCTE(f, c)
		} else {
			r, cols, err = a.lookup(f, e)
		}
	}
	if err == nil && f.Sample != nil {
		r, err = a.sample(f, e, r, cols)
	}
	if err != nil {
		return nil, nil, err
	}
	return r, cols, a.rename(cols, f)
}

func (a *Analyzer) scopeOf(outs []tree.Output, table string) []scopeColumn {
	cols := make([]scopeColumn, len(outs))
	for i, o := range outs {
		cols[i] = scopeColumn{table: table, name: o.Name, typ: a.Cols.Of(o.ID).Type, id: o.ID}
	}
	return cols
}

// callsUserDefined reports whether the function of FromItem.UserDefined exists.
func (a *Analyzer) callsUserDefined(f *syntax.FromItem) bool {
	if f.UserDefined == nil {
		return false
	}
	call, ok := f.UserDefined.Sub.Items[0].Expr.(*syntax.Call)
	return ok && len(a.binder(newScope(nil), "a function in FROM").candidates(call)) > 0
}

func (a *Analyzer) fromSubquery(f *syntax.FromItem, e *env) (*tree.Rel, []scopeColumn, error) {
	if a.callsUserDefined(f) {
		f = f.UserDefined
	}
	if r, cols, done, err := a.madeRows(f, e); done {
		return r, cols, err
	}
	q, err := a.subqueryRel(f.Sub, e.around(f))
	if err != nil {
		return nil, nil, err
	}
	a.change.found(f.Sub, q.Outs)
	return q.Rel, a.scopeOf(q.Outs, f.Alias), nil
}

func (a *Analyzer) fromCTE(f *syntax.FromItem, c *cteScope) (*tree.Rel, []scopeColumn, error) {
	use := a.useCTE
	if c.working != nil {
		use = func(c *cteScope) (*tree.Rel, []tree.Output, error) { return a.workingTable(f, c) }
	}
	r, outs, err := use(c)
	if err != nil {
		return nil, nil, err
	}
	return r, a.scopeOf(outs, syntax.TableName(f)), nil
}

// lookup finds a stream, view or table.
func (a *Analyzer) lookup(f *syntax.FromItem, e *env) (*tree.Rel, []scopeColumn, error) {
	if a.tracing() {
		defer func(outer runAs) { a.runAs = outer }(a.runAs)
		a.runAs = runAs{}
	}
	if obj, err := a.systemRelation(f); obj != nil || err != nil {
		if err != nil {
			return nil, nil, err
		}
		if f.Changelog {
			return a.changelog(f, obj)
		}
		return a.scanSystem(f, obj)
	}
	obj, ok := sql.FindRelation(a.Src, a.catalog, f.NameAt, f.Name)
	if sinks, has := a.catalog.(sql.SinkCatalog); !ok && has && f.Kind == syntax.FromDead {
		if refused := sinks.RefusedBy(f.Name); refused != nil {
			return a.plainView(f, refused)
		}
	}
	if !ok {
		if sequence := a.sequenceRelation(f); sequence != nil {
			return a.scanSystem(f, sequence)
		}
		return nil, nil, a.Src.Fail(f.NameAt, syntax.StateNoRelation, syntax.Suggest(f.Name, append(a.catalog.Names(), e.cteNames()...)), "unknown stream or view %q", f.Name)
	}
	if f.Changelog {
		return a.changelog(f, obj)
	}
	if obj.Kind == syntax.ObjectPlainView && f.Kind != syntax.FromDead {
		return a.plainView(f, obj)
	}
	return a.restrictedScan(f, obj)
}

// scan reads an object that who asks may read.
func (a *Analyzer) scan(f *syntax.FromItem, obj *sql.Object) (*tree.Rel, []scopeColumn, error) {
	if whole := a.withAddedColumns(obj); whole != nil {
		r, cols, err := a.scan(f, whole)
		if err != nil {
			return nil, nil, err
		}
		return r, slices.Delete(cols, len(obj.Columns), len(whole.Columns)), nil
	}
	s := &tree.ScanRel{Kind: plan.ScanStream, AsOf: a.asOf, Aborted: f.Aborted}
	if f.Past != nil {
		var err error
		if s.AsOf, err = a.TickOf(f.Past); err != nil {
			return nil, nil, err
		}
	}
	s.Object = scanned(obj.At(s.AsOf))
	origin := obj.ID
	if obj.Kind == syntax.ObjectTable { // whose rows get another id by ALTER
		origin = obj.Stream.Id
	}
	var cols []scopeColumn
	add := func(schema record.Schema, hidden bool) {
		for i, c := range schema {
			id := a.NewColumn(c.Name, c.Type)
			if !hidden && f.Kind != syntax.FromDead {
				info := a.Cols.Of(id)
				info.Origin, info.Limit, info.Shown = plan.Origin{Object: origin, Column: i + 1}, c.Declared, obj.ReportedKind(i)
			}
			s.Cols, s.Names = append(s.Cols, id), append(s.Names, c.Name)
			cols = append(cols, scopeColumn{table: syntax.TableName(f), name: c.Name, typ: c.Type, hidden: hidden || f.Kind != syntax.FromDead && obj.Hides(i) || f.Given && obj.IsGenerated(i), id: id})
		}
	}
	switch {
	case f.Kind == syntax.FromDead && obj.Kind != syntax.ObjectStream && obj.Kind != syntax.ObjectTable:
		return nil, nil, a.Src.Fail(f.NameAt, syntax.StateWrongObject, "", "%q is %s, but dead_letters requires a stream, a table or a sink", f.Name, obj.Kind.One())
	case f.Kind == syntax.FromDead && a.Live:
		return nil, nil, a.Src.Unsupported(f.Pos(), "read it in an ad-hoc SELECT", "dead_letters in a materialized view is not supported")
	case f.Kind == syntax.FromDead:
		if s.Kind = plan.ScanDead; obj.Kind == syntax.ObjectTable {
			s.Object = &tree.Scanned{ID: obj.Stream.Id, Name: obj.Name} // the table's log
		}
		add(deadColumns, false)
		add(record.Schema{{Name: plan.ColPartition, Type: record.BigInt}, {Name: plan.ColOffset, Type: record.BigInt}}, true)
		n := len(s.Names)
		s.Names[n-2], s.Names[n-1] = plan.DeadPartition, plan.DeadOffset
		if f.Log {
			add(record.Schema{{Name: plan.ColTick, Type: record.BigInt}}, true)
		}
	case f.Log && obj.Kind == syntax.ObjectTable:
		s.Object = &tree.Scanned{ID: obj.Stream.Id, Name: obj.Name}
		add(obj.Columns, false)
		add(append(HiddenColumns(obj.Columns), record.Field{Name: plan.ColDeleted, Type: record.Boolean}), true)
	case obj.Kind != syntax.ObjectStream:
		s.Kind = plan.ScanView
		add(obj.Columns, false)
		cols = cols[:len(cols)-obj.AddedColumns()]
		a.viewTimes(s)
		a.findComputed(obj, s)
	default:
		add(obj.Columns, false)
		add(HiddenColumns(obj.Columns), true)
		a.streamTime(obj, s)
		a.streamArrival(s)
	}
	if !slices.Contains(a.used, obj.ID) {
		a.used = append(a.used, obj.ID)
	}
	if a.tracing() && s.Kind != plan.ScanDead {
		a.traced[s.Cols[0]] = &Input{Object: obj}
	}
	return &tree.Rel{Kind: tree.RelScan, Scan: s}, cols, nil
}

// streamTime marks the column of a stream's WATERMARK.
func (a *Analyzer) streamTime(obj *sql.Object, s *tree.ScanRel) {
	if obj.Stream == nil || obj.Stream.WatermarkColumn == "" {
		return
	}
	for i, name := range s.Names {
		if name == obj.Stream.WatermarkColumn {
			s.Event, s.Mark = s.Cols[i], a.NewColumn(plan.ColWatermark, record.TimestampTZ)
			info := a.Cols.Of(s.Event)
			info.Event, info.Mark, info.Timed = true, s.Mark, true
			// The records from before an ALTER keep the delay of 0 with which the stream was created.
			info.Ties = formats.OriginalDelay(obj.Stream) == 0
			return // a column of the stream's own hides the hidden one
		}
	}
}

// rename applies AS alias (a, b).
func (a *Analyzer) rename(cols []scopeColumn, f *syntax.FromItem) error {
	i := 0
	for c := range cols {
		if f.Kind == syntax.FromJoin && f.Alias != "" {
			cols[c].table = f.Alias
		}
		if i < len(f.Columns) && !cols[c].hidden {
			cols[c].name = f.Columns[i]
			i++
		}
	}
	if i < len(f.Columns) {
		return a.Src.Fail(f.Pos(), syntax.StateColumnRef, "", "%q has %d columns, but %d column names are specified", f.Alias, i, len(f.Columns))
	}
	return nil
}

func (a *Analyzer) fromJoin(f *syntax.FromItem, e *env) (*tree.Rel, []scopeColumn, error) {
	left, lcols, err := a.relation(f.Left, e)
	if err != nil {
		return nil, nil, err
	}
	right, rcols, err := a.fromNext(f.Right, e, left, lcols)
	if err != nil {
		return nil, nil, err
	}
	cols, err := a.besides(lcols, rcols, f.Right)
	if err != nil {
		return nil, nil, err
	}
	if f.Nearest {
		if r := a.asOfJoin(f.Join, left, right); r != nil {
			a.markOptional(f.Join, lcols, rcols)
			return r, cols, nil
		}
	}
	using := f.Using
	if f.Natural {
		using = commonNames(lcols, rcols)
	}
	var preds []*tree.Node
	var late []*tree.Subquery
	if f.On != nil {
		var subs []*tree.Subquery
		s := newScope(cols)
		s.parent = e.scope
		b := a.binder(s, "JOIN conditions")
		if b.env = e; f.Right.AsOf == nil {
			b.subs = &subs
		}
		n, err := b.Condition(f.On, "JOIN/ON")
		if err != nil {
			return nil, nil, err
		}
		preds = a.Conditions(n, nil)
		if left, right, late, err = a.joinSubqueries(f, left, right, subs); err != nil {
			return nil, nil, err
		}
	}
	var merged []tree.Item
	if len(using) > 0 {
		if cols, preds, merged, err = a.using(f, using, lcols, rcols); err != nil {
			return nil, nil, err
		}
		if f.UsingAs != "" {
			if cols, err = a.besides(cols, usingAlias(f.UsingAs, cols[:len(using)]), f); err != nil {
				return nil, nil, err
			}
		}
	}
	if f.Right.AsOf != nil {
		r, err := a.temporal(f, e, left, right, lcols, preds)
		return r, cols, err
	}
	of := tree.IDSet{} // see joinSubqueries: they are joined after both sides, and the conditions on what they give come after them
	for _, p := range late {
		of[p.ID] = true
	}
	preds, after := tree.Split(preds, func(n *tree.Node) bool { return !of.Touches(n) })
	r, err := a.join(f.Right, f.Join, left, right, preds)
	if err != nil {
		return nil, nil, err
	}
	a.markOptional(f.Join, lcols, rcols)
	if r, err = a.ApplySubqueries(r, late); err != nil {
		return nil, nil, err
	}
	r = tree.Filter(r, after...)
	return tree.Extend(r, merged...), cols, nil
}

// markOptional marks the columns of the sides of which a join may find no row.
func (a *Analyzer) markOptional(kind syntax.JoinSyntax, left, right []scopeColumn) {
	var cols []scopeColumn
	if kind == syntax.SyntaxLeft || kind == syntax.SyntaxFull {
		cols = append(cols, right...)
	}
	if kind == syntax.SyntaxRight || kind == syntax.SyntaxFull {
		cols = append(cols, left...)
	}
	for _, c := range cols {
		a.Cols.Of(c.id).Optional = true
	}
}

// joinSubqueries computes the subqueries of a join's condition beside the rows of the side whose columns they name. late are those
// that name columns of both, and are computed of the joined rows. Those of an outer join stand beside the side that may have no match,
// which names columns of the other one then, as with LATERAL.
func (a *Analyzer) joinSubqueries(f *syntax.FromItem, left, right *tree.Rel, subs []*tree.Subquery) (l, r *tree.Rel, late []*tree.Subquery, err error) {
	for _, p := range subs {
		named := [2]bool{p.Rel.NamesAny(tree.SetOf(left.Outs())), p.Rel.NamesAny(tree.SetOf(right.Outs()))}
		switch {
		case p.Volatile != nil && joinKinds[f.Join] != plan.JoinInner:
			return nil, nil, nil, a.Src.Unsupported(p.Pos, "move it to WHERE", "%s() in the condition of an outer join is not supported", p.Volatile.Func)
		case p.Volatile != nil, named[0] && named[1] && joinKinds[f.Join] == plan.JoinInner,
			slices.ContainsFunc(late, func(o *tree.Subquery) bool { return p.Rel.NamesAny(tree.IDSet{o.ID: true}) }):
			late = append(late, p)
		case named[0] && named[1] && joinKinds[f.Join] == plan.JoinFull:
			return nil, nil, nil, a.Src.Unsupported(p.Pos, "move it to WHERE, or join the subquery first", "a subquery that references both sides in a FULL JOIN condition is not supported")
		case named[0] && (!named[1] || joinKinds[f.Join] == plan.JoinRight):
			left, err = a.ApplySubqueries(left, []*tree.Subquery{p})
		default:
			right, err = a.ApplySubqueries(right, []*tree.Subquery{p})
		}
		if err != nil {
			return nil, nil, nil, err
		}
	}
	return left, right, late, nil
}

// join joins relation f of FROM, which is right, to those before it.
func (a *Analyzer) join(f *syntax.FromItem, kind syntax.JoinSyntax, left, right *tree.Rel, preds []*tree.Node) (*tree.Rel, error) {
	if kind == syntax.SyntaxRight && left.NamesAny(tree.SetOf(right.Outs())) {
		kind, left, right = syntax.SyntaxLeft, right, left
	}
	r, err := a.Combine(joinKinds[kind], left, right, preds)
	if u, ok := err.(*tree.NotDecorrelated); ok {
		err = a.Src.Unsupported(f.Pos(), u.Hint, "%s", u.What)
	}
	return r, err
}

func commonNames(left, right []scopeColumn) []string {
	var out []string
	for _, c := range left {
		if !c.hidden && !c.qualified && !slices.Contains(out, c.name) &&
			slices.ContainsFunc(right, func(d scopeColumn) bool { return d.name == c.name && !d.hidden && !d.qualified }) {
			out = append(out, c.name)
		}
	}
	return out
}

// using makes one column of each name of USING; the two that it came from can be named with their tables alone.
func (a *Analyzer) using(f *syntax.FromItem, names []string, left, right []scopeColumn) (cols []scopeColumn, preds []*tree.Node, merged []tree.Item, err error) {
	left, right = slices.Clone(left), slices.Clone(right)
	b := a.binder(newScope(nil), "JOIN")
	for i, name := range names {
		if slices.Contains(names[:i], name) {
			return nil, nil, nil, a.Src.Fail(f.Pos(), syntax.StateDuplicate, "", "column name %q appears more than once in USING clause", name)
		}
		l, err := a.usingColumn(f, left, name, "left")
		if err != nil {
			return nil, nil, nil, err
		}
		r, err := a.usingColumn(f, right, name, "right")
		if err != nil {
			return nil, nil, nil, err
		}
		if err := cmp.Or(left[l].denied, right[r].denied); err != nil {
			return nil, nil, nil, err
		}
		ln, rn := tree.Column(left[l].id, left[l].typ, f.Pos()), tree.Column(right[r].id, right[r].typ, f.Pos())
		eq, err := b.Typer().Operator("eq", "=", f.Pos(), []*tree.Node{ln, rn})
		if err != nil {
			return nil, nil, nil, a.Src.Fail(f.Pos(), syntax.StateMismatch, "write ON with a cast", "JOIN/USING types %s and %s cannot be matched", ln.Type, rn.Type)
		}
		preds = append(preds, eq)
		pair, t, err := b.Typer().Unify([]*tree.Node{ln, rn}, "USING")
		if err != nil {
			return nil, nil, nil, err
		}
		one := pair[0]
		switch {
		case f.Join == syntax.SyntaxFull:
			one = tree.New(plan.ExprCoal, t, f.Pos(), pair...)
		case f.Join == syntax.SyntaxRight, f.Join == syntax.SyntaxInner && ln.Type != t && rn.Type == t:
			one = pair[1]
		}
		c := scopeColumn{name: name, typ: t, id: one.Col}
		if one.Kind != plan.ExprCol {
			c.id = a.newColumnOf(name, one)
			merged = append(merged, tree.Item{ID: c.id, Node: one})
		}
		left[l].qualified, right[r].qualified = true, true
		cols = append(cols, c)
	}
	return slices.Concat(cols, left, right), preds, merged, nil
}

// usingAlias returns the columns that USING made once more, for their alias.
func usingAlias(alias string, cols []scopeColumn) []scopeColumn {
	out := slices.Clone(cols)
	for i := range out {
		out[i].table, out[i].qualified = alias, true
	}
	return out
}

func (a *Analyzer) usingColumn(f *syntax.FromItem, cols []scopeColumn, name, side string) (int, error) {
	found := -1
	for i, c := range cols {
		if c.name != name || c.hidden || c.qualified {
			continue
		}
		if found >= 0 {
			return 0, a.Src.Fail(f.Pos(), syntax.StateAmbiguous, "", "column %q in the USING clause appears more than once in the %s relation", name, side)
		}
		found = i
	}
	if found < 0 {
		return 0, a.Src.Fail(f.Pos(), syntax.StateNoColumn, "", "column %q in the USING clause does not exist in the %s relation", name, side)
	}
	return found, nil
}

// fromFunction checks a set-returning function.
func (a *Analyzer) fromFunction(f *syntax.FromItem, e *env) (*tree.Rel, []scopeColumn, error) {
	e = e.around(f)
	s := newScope(nil)
	s.parent = e.scope
	b := a.binder(s, "functions in FROM")
	var subs []*tree.Subquery
	b.env, b.subs = e, &subs
	table := syntax.TableName(f)
	var cols []scopeColumn
	var calls []*tree.UnnestRel
	var fields []tree.Item // of unnested rows
	for _, c := range append([]*syntax.Call{{At: f.At, Name: f.Name, Args: f.Args}}, f.More...) {
		args, err := b.bindAll(c.Args)
		if err != nil {
			return nil, nil, err
		}
		u := &tree.UnnestRel{Func: c.Name}
		names, types, err := a.tableFunction(b, c.Name, c.Pos(), args, u)
		if err != nil {
			return nil, nil, err
		}
		if types[0] == record.Row {
			row := a.newColumnFrom(names[0], types[0], u.Args[0])
			u.Outs = append(u.Outs, row)
			calls = append(calls, u)
			for _, o := range b.fieldsOf(a.ColumnNode(row, c.Pos())) {
				it := tree.Item{ID: a.newColumnOf(o.Name, o.Node), Node: o.Node}
				fields = append(fields, it)
				cols = append(cols, scopeColumn{table: table, name: o.Name, typ: o.Node.Type, id: it.ID})
			}
			continue
		}
		scalar := len(names) == 1 && f.Alias != "" && len(f.More) == 0
		if scalar && names[0] == c.Name {
			names[0] = f.Alias
		}
		for i, name := range names {
			id := a.NewColumn(name, types[i])
			a.setWidth(id, func(sure bool) record.DeclaredKind { return b.Typer().WidthOfRows(u, i, sure) })
			u.Outs = append(u.Outs, id)
			cols = append(cols, scopeColumn{table: table, name: name, typ: types[i], id: id})
			if scalar && name != f.Alias { // jsonb_array_elements(x) AS i has the column i.value, and i alone is the same
				cols = append(cols, scopeColumn{table: table, name: f.Alias, typ: types[i], id: id, hidden: true})
			}
		}
		calls = append(calls, u)
	}
	u := sideBySide(calls)
	if f.Ordinality {
		u.Ordinality = a.NewColumn("ordinality", record.BigInt)
		cols = append(cols, scopeColumn{table: table, name: "ordinality", typ: record.BigInt, id: u.Ordinality})
	}
	one, err := a.ApplySubqueries(&tree.Rel{Kind: tree.RelValues, Values: &tree.ValuesRel{Rows: [][]*tree.Node{{}}}}, subs)
	return tree.Extend(&tree.Rel{Kind: tree.RelUnnest, In: []*tree.Rel{one}, Unnest: u}, fields...), cols, err
}

var joinKinds = map[syntax.JoinSyntax]plan.JoinKind{
	syntax.SyntaxInner: plan.JoinInner, syntax.SyntaxCross: plan.JoinInner, syntax.SyntaxLeft: plan.JoinLeft, syntax.SyntaxRight: plan.JoinRight, syntax.SyntaxFull: plan.JoinFull,
}

// hiddenColumns of every stream, usable when named.
var hiddenColumns = record.Schema{
	{Name: plan.ColPartition, Type: record.BigInt},
	{Name: plan.ColOffset, Type: record.BigInt},
	{Name: plan.ColTick, Type: record.BigInt},
	{Name: plan.ColTime, Type: record.TimestampTZ},
	{Name: plan.ColKey, Type: record.Text},
	{Name: plan.ColTimestamp, Type: record.TimestampTZ},
	{Name: plan.ColHeaders, Type: record.JSONB},
}

// HiddenColumns returns the hidden columns of a stream with these columns: one of its own hides one of the same name.
func HiddenColumns(columns record.Schema) record.Schema {
	return slices.DeleteFunc(slices.Clone(hiddenColumns), func(f record.Field) bool { return columns.Index(f.Name) >= 0 })
}

// deadColumns of dead_letters('stream').
var deadColumns = record.Schema{
	{Name: plan.DeadPartition, Type: record.BigInt},
	{Name: plan.DeadOffset, Type: record.BigInt},
	{Name: plan.DeadError, Type: record.Text},
	{Name: plan.DeadRaw, Type: record.Text},
}

// scanned is what planning needs to know of o.
func scanned(o *sql.Object) *tree.Scanned {
	topic := o.Stream.GetTopic()
	primary, _ := o.PrimaryKey()
	return &tree.Scanned{Primary: primary, ID: o.ID, Name: o.Name, Table: o.Kind == syntax.ObjectTable, Columns: o.Columns, Key: o.Key, Plan: o.Plan, Indexes: o.Indexes,
		Partitions: topic.GetPartitions(), Lanes: topic.GetLanes(), Widened: len(topic.GetExtents()) > 0}
}
