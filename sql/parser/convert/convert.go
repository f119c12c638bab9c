package convert

import (
	"slices"
	"strings"

	pgquery "github.com/pganalyze/pg_query_go/v6"

	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/pgparser"
	"github.com/millrace/millrace/sql/syntax"
)

// converter turns PostgreSQL's tree of one part of the source into the AST.
type converter struct {
	src        *syntax.Source
	base       int                 // where in the source the parsed part begins
	to         int                 // and ends
	asOf       map[int]syntax.Expr // FOR SYSTEM_TIME AS OF, by the position of the relation's name
	past       map[int]*pastText   // AS OF TICK and AS OF TIMESTAMP, by the position of the relation's name
	asof       []asofMark
	rows       map[int]syntax.TypeName // types of rows in casts, by their position
	full       map[int]bool            // calls with IGNORE NULLS, by their position
	keys       map[int][]syntax.Expr   // keys of Flink's SESSION, by the position of the relation's name
	subs       int                     // subqueries of expressions so far
	changelogs map[int]changelogText   // CHANGELOG FROM, by the position of the WITH query's name
	// matches are the MATCH_RECOGNIZE clauses, for each of which the tree has a cross join.
	matches []*matchText
	// recursive are the names of WITH RECURSIVE that a query may not have, of those after it; selves are the queries around, which may be named.
	recursive []string
	selves    []*enclosingQuery
	ctes      []string            // names of all WITH queries that can be read where the converter is
	changed   *pgquery.RangeVar   // what the statement changes, which no WITH query hides
	top       *pgquery.WithClause // of the whole statement, whose queries may change rows; nil: none may
}

// enclosingQuery is a query of WITH RECURSIVE whose body is being converted.
type enclosingQuery struct {
	*syntax.CteDef
	outer bool // it refers to a recursive query that contains it
}

// at returns a tree's location as a position in the source.
func (c *converter) at(location int32) int {
	if location < 0 {
		return c.base
	}
	return c.base + int(location)
}

// parsePart lets PostgreSQL's parser read bytes from..to of the source, which are to be one statement.
func parsePart(src *syntax.Source, from, to int) (*converter, *pgquery.Node, error) {
	return parseAfter("", src, from, to, syntax.Span{})
}

// parseAfter is parsePart for bytes that are a statement if they follow a prefix, and if a span of them is omitted.
func parseAfter(prefix string, src *syntax.Source, from, to int, omitted syntax.Span) (*converter, *pgquery.Node, error) {
	x, err := takeExtras(src, from, to)
	if err != nil {
		return nil, nil, err
	}
	if omitted.To > 0 {
		x.text = x.text[:omitted.From-from] + strings.Repeat(" ", omitted.To-omitted.From) + x.text[omitted.To-from:]
	}
	c := &converter{src: src, base: from - len(prefix), to: to, past: x.past, asof: x.asof, rows: x.rows, full: x.full, matches: x.matches, changelogs: x.changelogs}
	tree, err := pgparser.Parse(prefix + x.text)
	if err != nil && prefix != "" {
		return nil, nil, src.Fail(from, syntax.StateSyntax, "", "%v", err)
	}
	if err != nil {
		return nil, nil, src.GrammarError(err, from, to)
	}
	for at, s := range x.asOf {
		if c.asOf == nil {
			c.asOf = map[int]syntax.Expr{}
		}
		if c.asOf[at], err = Expression(src, s, "time of FOR SYSTEM_TIME AS OF"); err != nil {
			return nil, nil, err
		}
	}
	for at, keys := range x.keys {
		if c.keys == nil {
			c.keys = map[int][]syntax.Expr{}
		}
		for _, s := range keys {
			e, err := Expression(src, s, "key of SESSION")
			if err != nil {
				return nil, nil, err
			}
			c.keys[at] = append(c.keys[at], e)
		}
	}
	for _, p := range x.past {
		if p.Time, err = Expression(src, p.text, "time of AS OF"); err != nil {
			return nil, nil, err
		}
	}
	if len(tree.Stmts) != 1 {
		return nil, nil, src.Fail(from, syntax.StateSyntax, "", "expected one statement")
	}
	return c, tree.Stmts[0].Stmt, nil
}

func (c *converter) selectStmt(s *pgquery.SelectStmt, from, to int) (*syntax.Select, error) {
	if err := c.refuseClauses(s); err != nil {
		return nil, err
	}
	out := &syntax.Select{Base: syntax.Base{Src: c.src, From: from, To: to}, At: from, Ties: s.LimitOption == pgquery.LimitOption_LIMIT_OPTION_WITH_TIES,
		Lock: c.lockingClause(s.LockingClause)}
	outside := c.ctes
	defer func() { c.ctes = outside }()
	var err error
	if out.With, err = c.withClause(s.WithClause); err != nil {
		return nil, err
	}
	switch {
	case s.Op == pgquery.SetOperation_SETOP_UNION || s.Op == pgquery.SetOperation_SETOP_INTERSECT || s.Op == pgquery.SetOperation_SETOP_EXCEPT:
		out.Set, err = c.setOperation(s, from, to)
	case len(s.ValuesLists) > 0:
		out.Values, err = c.valuesLists(s.ValuesLists, c.expr)
	default:
		err = c.plainSelect(out, s)
	}
	if err != nil {
		return nil, err
	}
	if out.OrderBy, err = c.sortClause(s.SortClause); err != nil {
		return nil, err
	}
	if out.Limit, err = c.optional(s.LimitCount); err != nil {
		return nil, err
	}
	out.Offset, err = c.optional(s.LimitOffset)
	return out, err
}

// plainSelect converts what only SELECT itself has.
func (c *converter) plainSelect(out *syntax.Select, s *pgquery.SelectStmt) error {
	out.Distinct = len(s.DistinctClause) > 0
	for _, n := range spread(s.DistinctClause) {
		if n.Node == nil {
			continue
		}
		e, err := c.expr(n)
		if err != nil {
			return err
		}
		out.On = append(out.On, e)
	}
	for _, n := range s.TargetList {
		t := n.GetResTarget()
		e, err := c.selectExpr(t.Val)
		if err != nil {
			return err
		}
		out.Items = append(out.Items, syntax.SelectItem{Expr: e, Alias: t.Name})
	}
	var err error
	if out.From, err = c.fromClause(s.FromClause); err != nil {
		return err
	}
	if out.Where, err = c.optional(s.WhereClause); err != nil {
		return err
	}
	if out.Having, err = c.optional(s.HavingClause); err != nil {
		return err
	}
	out.GroupOnce = s.GroupDistinct
	for _, n := range s.GroupClause {
		g, err := c.groupItem(n)
		if err != nil {
			return err
		}
		out.GroupBy = append(out.GroupBy, g)
	}
	for _, n := range s.WindowClause {
		w, err := c.windowDef(n.GetWindowDef())
		if err != nil {
			return err
		}
		if slices.ContainsFunc(out.Windows, func(o *syntax.WindowSpec) bool { return o.Name == w.Name }) {
			return c.src.Fail(w.Pos(), syntax.StateWindowing, "", "window %q is already defined", w.Name)
		}
		out.Windows = append(out.Windows, w)
	}
	return c.groupWindow(out)
}

func (c *converter) setOperation(s *pgquery.SelectStmt, from, to int) (*syntax.SetOperation, error) {
	out := &syntax.SetOperation{Kind: syntax.SetUnion, All: s.All}
	switch s.Op {
	case pgquery.SetOperation_SETOP_INTERSECT:
		out.Kind = syntax.SetIntersect
	case pgquery.SetOperation_SETOP_EXCEPT:
		out.Kind = syntax.SetExcept
	}
	var err error
	if out.Left, err = c.selectStmt(s.Larg, from, to); err != nil {
		return nil, err
	}
	out.Right, err = c.selectStmt(s.Rarg, from, to)
	return out, err
}

func (c *converter) withClause(w *pgquery.WithClause) ([]*syntax.CteDef, error) {
	if w == nil {
		return nil, nil
	}
	var out []*syntax.CteDef
	outside := c.recursive
	selves := c.selves
	defer func() { c.recursive, c.selves = outside, selves }()
	c.ctes = slices.Clip(c.ctes)
	for i, n := range w.Ctes {
		e := n.GetCommonTableExpr()
		if w.Recursive { // a query that names none of these is as without the word
			c.recursive, c.ctes = slices.Clone(outside), append(c.ctes, e.Ctename)
			for _, later := range w.Ctes[i+1:] {
				c.recursive = append(c.recursive, later.GetCommonTableExpr().Ctename)
			}
		}
		d := &syntax.CteDef{At: syntax.At(c.at(e.Location)), Name: e.Ctename}
		c.src.NoteWith(d.Name)
		if e.SearchClause != nil || e.CycleClause != nil {
			return nil, c.src.Unsupported(d.Pos(), "collect the visited keys in an array, order by the array, and stop when it already contains the next key", "SEARCH and CYCLE of WITH RECURSIVE are not supported")
		}
		self := &enclosingQuery{CteDef: d}
		if c.selves = selves; w.Recursive {
			c.selves = append(slices.Clone(selves), self)
		}
		s := e.Ctequery.GetSelectStmt()
		for _, before := range out {
			if before.Name == d.Name {
				return nil, c.src.Fail(d.Pos(), syntax.StateDuplicateAlias, "", "WITH query name %q is specified more than once", d.Name)
			}
		}
		for _, a := range e.Aliascolnames {
			d.Columns = append(d.Columns, a.GetString_().GetSval())
		}
		var err error
		if text, ok := c.changelogs[d.Pos()]; ok {
			d.Query = c.changelogQuery(text)
		} else if s == nil {
			err = c.changingQuery(d, w, e.Ctequery)
		} else {
			d.Query, err = c.subquery(s, d.Pos(), c.to)
		}
		if err == nil && d.Recursive && self.outer {
			err = c.src.Unsupported(d.Pos(), "", "a recursive query that references an enclosing recursive query is not supported")
		}
		if err != nil {
			return nil, err
		}
		out, c.ctes = append(out, d), append(c.ctes, d.Name)
	}
	return out, nil
}

func (c *converter) groupItem(n *pgquery.Node) (syntax.GroupItem, error) {
	g := n.GetGroupingSet()
	if g == nil {
		if r := n.GetRowExpr(); r != nil && r.RowFormat == pgquery.CoercionForm_COERCE_IMPLICIT_CAST {
			list, err := c.list(r.Args)
			return syntax.GroupItem{At: syntax.At(c.at(r.Location)), Kind: syntax.GroupList, List: list}, err
		}
		e, err := c.expr(n)
		if err != nil {
			return syntax.GroupItem{}, err
		}
		return syntax.GroupItem{At: syntax.At(e.Pos()), Expr: e}, nil
	}
	out := syntax.GroupItem{At: syntax.At(c.at(g.Location))}
	switch g.Kind {
	case pgquery.GroupingSetKind_GROUPING_SET_EMPTY:
		out.Kind = syntax.GroupList
		return out, nil
	case pgquery.GroupingSetKind_GROUPING_SET_ROLLUP:
		out.Kind = syntax.GroupRollup
	case pgquery.GroupingSetKind_GROUPING_SET_CUBE:
		out.Kind = syntax.GroupCube
	default:
		out.Kind = syntax.GroupSets
	}
	for _, m := range g.Content {
		item, err := c.groupItem(m)
		if err != nil {
			return out, err
		}
		out.Sets = append(out.Sets, item)
	}
	return out, nil
}

// Bits of PostgreSQL's frame options.
const (
	frameNonDefault         = 0x00001
	frameRange              = 0x00002
	frameRows               = 0x00004
	frameGroups             = 0x00008
	frameStartUnboundedPrec = 0x00020
	frameEndUnboundedPrec   = 0x00040
	frameStartUnboundedFoll = 0x00080
	frameEndUnboundedFoll   = 0x00100
	frameStartCurrent       = 0x00200
	frameEndCurrent         = 0x00400
	frameStartPreceding     = 0x00800
	frameEndPreceding       = 0x01000
	frameStartFollowing     = 0x02000
	frameEndFollowing       = 0x04000
	frameExcludeRow         = 0x08000
	frameExcludeGroup       = 0x10000
	frameExcludeTies        = 0x20000
)

func (c *converter) windowDef(w *pgquery.WindowDef) (*syntax.WindowSpec, error) {
	out := &syntax.WindowSpec{At: syntax.At(c.at(w.Location)), Name: w.Name, Base: w.Refname}
	var err error
	if out.Keys, err = c.list(spread(w.PartitionClause)); err != nil {
		return nil, err
	}
	if out.Order, err = c.sortClause(w.OrderClause); err != nil {
		return nil, err
	}
	o := w.FrameOptions
	if o&frameNonDefault == 0 {
		return out, nil
	}
	f := &syntax.FrameSpec{At: out.At, Mode: "range"}
	switch {
	case o&frameExcludeRow != 0:
		f.Exclude = "current row"
	case o&frameExcludeGroup != 0:
		f.Exclude = "group"
	case o&frameExcludeTies != 0:
		f.Exclude = "ties"
	}
	if o&frameRows != 0 {
		f.Mode = "rows"
	} else if o&frameGroups != 0 {
		f.Mode = "groups"
	}
	f.Start = syntax.FrameBound{Unbounded: o&(frameStartUnboundedPrec|frameStartUnboundedFoll) != 0, Preceding: o&(frameStartPreceding|frameStartUnboundedPrec) != 0}
	f.End = syntax.FrameBound{Unbounded: o&(frameEndUnboundedPrec|frameEndUnboundedFoll) != 0, Preceding: o&(frameEndPreceding|frameEndUnboundedPrec) != 0}
	if f.Start.Offset, err = c.optional(w.StartOffset); err != nil {
		return nil, err
	}
	f.End.Offset, err = c.optional(w.EndOffset)
	out.Frame = f
	return out, err
}

// refuseClauses names the parts of a SELECT that aren't supported.
func (c *converter) refuseClauses(s *pgquery.SelectStmt) error {
	src := c.src
	if s.IntoClause != nil {
		return src.Unsupported(c.find("into"), "use CREATE TABLE ... AS SELECT", "SELECT INTO is not supported")
	}
	return nil
}

// find returns where the first of the words that is in the parsed part stands.
func (c *converter) find(words ...string) int {
	part := &syntax.Source{Text: c.src.Text[c.base:c.to]}
	tokens, err := part.Scan()
	if err != nil {
		return c.base
	}
	k := cursor.New(part, tokens)
	for i := range tokens {
		for _, w := range words {
			if k.Word(i) == w {
				return c.base + tokens[i].From
			}
		}
	}
	return c.base
}

func (c *converter) sortClause(nodes []*pgquery.Node) ([]syntax.OrderItem, error) {
	var out []syntax.OrderItem
	for _, n := range nodes {
		s := n.GetSortBy()
		if len(s.UseOp) > 0 {
			return nil, c.src.Unsupported(c.at(s.Location), "use ASC or DESC", "ORDER BY ... USING is not supported")
		}
		item := syntax.OrderItem{Desc: s.SortbyDir == pgquery.SortByDir_SORTBY_DESC}
		if s.Node.GetRowExpr() != nil { // the row itself is never NULL, and NULLs in it are the greatest
			parts, err := c.list(spread([]*pgquery.Node{s.Node}))
			if err != nil {
				return nil, err
			}
			for _, e := range parts {
				out = append(out, syntax.OrderItem{Expr: e, Desc: item.Desc, NullsFirst: item.Desc})
			}
			continue
		}
		var err error
		if item.Expr, err = c.expr(s.Node); err != nil {
			return nil, err
		}
		switch s.SortbyNulls {
		case pgquery.SortByNulls_SORTBY_NULLS_FIRST:
			item.NullsFirst = true
		case pgquery.SortByNulls_SORTBY_NULLS_LAST:
		default:
			item.NullsFirst = item.Desc
		}
		out = append(out, item)
	}
	return out, nil
}

// spread puts the columns of row values in the rows' places: what is ordered or told apart by a row is so by its columns. Constants among them
// change nothing, and aren't places in the select list.
func spread(nodes []*pgquery.Node) []*pgquery.Node {
	var out []*pgquery.Node
	for _, n := range nodes {
		r := n.GetRowExpr()
		if r == nil {
			out = append(out, n)
			continue
		}
		for _, part := range spread(r.Args) {
			if part.GetAConst() == nil {
				out = append(out, part)
			}
		}
	}
	return out
}

// insertStmt converts INSERT INTO stream [(columns)] VALUES ...
func (c *converter) insertStmt(s *pgquery.InsertStmt, from, to int) (*syntax.Insert, error) {
	rel, err := c.changedRelation(s.Relation)
	if err != nil {
		return nil, err
	}
	out := &syntax.Insert{Base: syntax.Base{Src: c.src, From: from, To: to}, Stream: rel.Name, Alias: rel.Alias, StreamAt: rel.Pos()}
	if out.Returning, err = c.selectItems(s.ReturningList); err != nil {
		return nil, err
	}
	values := s.SelectStmt.GetSelectStmt()
	out.Overriding = s.Override == pgquery.OverridingKind_OVERRIDING_SYSTEM_VALUE
	out.Renumbered = s.Override == pgquery.OverridingKind_OVERRIDING_USER_VALUE
	switch {
	case values != nil && len(values.ValuesLists) > 0 && (len(values.SortClause) > 0 || values.LimitCount != nil || values.LimitOffset != nil):
		return nil, c.src.Unsupported(c.find("order", "limit", "offset"), "", "ORDER BY, LIMIT and OFFSET after VALUES are not supported")
	}
	for _, n := range s.Cols {
		t := n.GetResTarget()
		if len(t.Indirection) > 0 {
			return nil, c.src.Unsupported(c.at(t.Location), "", "assignment to a part of a column is not supported")
		}
		out.Columns = append(out.Columns, syntax.ColumnRef{At: syntax.At(c.at(t.Location)), Name: t.Name})
	}
	if err := c.onConflict(out, s.OnConflictClause); err != nil {
		return nil, err
	}
	switch {
	case values == nil: // DEFAULT VALUES
		out.Columns, out.Rows = []syntax.ColumnRef{}, [][]syntax.Expr{{}}
		return out, nil
	case len(values.ValuesLists) == 0:
		out.Query, err = c.insertQuery(values, s.WithClause, from, to)
		return out, err
	}
	before := c.subs
	if out.Rows, err = c.valuesLists(values.ValuesLists, c.valuesExpr); err != nil || c.subs == before && s.WithClause == nil {
		return out, err
	}
	if err := c.leaveDefaults(out, values.ValuesLists); err != nil {
		return nil, err
	}
	out.Rows = nil // what reads relations is a query
	out.Query, err = c.insertQuery(values, s.WithClause, from, to)
	return out, err
}

// leaveDefaults takes the columns out of VALUES that are DEFAULT in each row, as a query can't say that.
func (c *converter) leaveDefaults(s *syntax.Insert, lists []*pgquery.Node) error {
	for i := len(s.Rows[0]) - 1; i >= 0; i-- {
		count, pos := 0, 0
		for _, row := range s.Rows {
			if i < len(row) {
				if d, ok := row[i].(*syntax.DefaultValue); ok {
					count, pos = count+1, d.Pos()
				}
			}
		}
		switch {
		case count == 0:
			continue
		case count < len(s.Rows):
			return c.src.Unsupported(pos, "insert each row with a separate statement", "DEFAULT in some rows of VALUES with a subquery is not supported")
		case s.Columns == nil:
			s.Defaults = append(s.Defaults, i)
		case i < len(s.Columns):
			s.Columns = slices.Delete(s.Columns, i, i+1)
		}
		for _, l := range lists {
			l.GetList().Items = slices.Delete(l.GetList().Items, i, i+1)
		}
	}
	return nil
}

func (c *converter) valuesLists(lists []*pgquery.Node, convert func(*pgquery.Node) (syntax.Expr, error)) ([][]syntax.Expr, error) {
	var out [][]syntax.Expr
	for _, l := range lists {
		var row []syntax.Expr
		for _, n := range l.GetList().GetItems() {
			e, err := convert(n)
			if err != nil {
				return nil, err
			}
			row = append(row, e)
		}
		out = append(out, row)
	}
	return out, nil
}

func (c *converter) valuesExpr(n *pgquery.Node) (syntax.Expr, error) {
	if d := n.GetSetToDefault(); d != nil {
		return &syntax.DefaultValue{At: syntax.At(c.at(d.Location))}, nil
	}
	return c.expr(n)
}

// LastName returns the last part of a qualified name in PostgreSQL's parse tree, or "" if it has none.
func LastName(names []*pgquery.Node) string {
	if len(names) == 0 {
		return ""
	}
	return names[len(names)-1].GetString_().GetSval()
}
