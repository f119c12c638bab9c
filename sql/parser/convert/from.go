package convert

import (
	"cmp"
	"slices"
	"strings"

	pgquery "github.com/pganalyze/pg_query_go/v6"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/parser/clause"
	"github.com/millrace/millrace/sql/syntax"
)

func (c *converter) fromClause(nodes []*pgquery.Node) ([]*syntax.FromItem, error) {
	var out []*syntax.FromItem
	for _, n := range nodes {
		f, err := c.fromItem(n)
		if err != nil {
			return nil, err
		}
		out = append(out, f)
	}
	return out, nil
}

func (c *converter) fromItem(n *pgquery.Node) (*syntax.FromItem, error) {
	switch n := n.Node.(type) {
	case *pgquery.Node_RangeVar:
		return c.relation(n.RangeVar)
	case *pgquery.Node_RangeSubselect:
		s := n.RangeSubselect
		sub, err := c.subquery(s.Subquery.GetSelectStmt(), c.base, c.to)
		if err != nil {
			return nil, err
		}
		f := &syntax.FromItem{At: syntax.At(sub.At), Kind: syntax.FromSubquery, Sub: sub, Lateral: s.Lateral}
		c.alias(f, s.Alias)
		return f, nil
	case *pgquery.Node_RangeFunction:
		return c.tableFunction(n.RangeFunction)
	case *pgquery.Node_JoinExpr:
		return c.join(n.JoinExpr)
	case *pgquery.Node_JsonTable:
		return c.jsonTable(n.JsonTable)
	case *pgquery.Node_RangeTableSample:
		return c.sampled(n.RangeTableSample)
	}
	return nil, c.src.Unsupported(c.base, "", "this form of FROM is not supported in the query")
}

// sampled converts a relation with TABLESAMPLE. Both methods choose single rows.
func (c *converter) sampled(s *pgquery.RangeTableSample) (*syntax.FromItem, error) {
	pos, method := c.at(s.Location), s.Method[len(s.Method)-1].GetString_().GetSval()
	switch {
	case method != "system" && method != "bernoulli":
		return nil, c.src.Fail(pos, syntax.StateNoObject, "use BERNOULLI or SYSTEM", "tablesample method %s does not exist", method)
	case len(s.Args) != 1:
		return nil, c.src.Fail(pos, "2202H", "", "tablesample method %s requires 1 argument, not %d", method, len(s.Args))
	}
	f, err := c.fromItem(s.Relation)
	if err != nil {
		return nil, err
	}
	f.Sample = &syntax.Sample{At: syntax.At(pos)}
	if f.Sample.Percent, err = c.expr(s.Args[0]); err != nil {
		return nil, err
	}
	f.Sample.Seed, err = c.optional(s.Repeatable)
	return f, err
}

func (c *converter) join(j *pgquery.JoinExpr) (*syntax.FromItem, error) {
	if m := c.matchAt(j); m != nil {
		return c.matchRecognize(j, m)
	}
	f := &syntax.FromItem{Kind: syntax.FromJoin, Natural: j.IsNatural}
	var err error
	if f.Left, err = c.fromItem(j.Larg); err != nil {
		return nil, err
	}
	if f.Right, err = c.fromItem(j.Rarg); err != nil {
		return nil, err
	}
	f.At = f.Right.At
	switch j.Jointype {
	case pgquery.JoinType_JOIN_LEFT:
		f.Join = syntax.SyntaxLeft
	case pgquery.JoinType_JOIN_RIGHT:
		f.Join = syntax.SyntaxRight
	case pgquery.JoinType_JOIN_FULL:
		f.Join = syntax.SyntaxFull
	default:
		f.Join = syntax.SyntaxInner
		if j.Quals == nil && len(j.UsingClause) == 0 && !j.IsNatural {
			f.Join = syntax.SyntaxCross
		}
	}
	for _, u := range j.UsingClause {
		f.Using = append(f.Using, u.GetString_().GetSval())
	}
	f.UsingAs = j.JoinUsingAlias.GetAliasname()
	if f.On, err = c.optional(j.Quals); err != nil {
		return nil, err
	}
	c.alias(f, j.Alias)
	return f, c.takeAsof(f)
}

func (c *converter) relation(r *pgquery.RangeVar) (*syntax.FromItem, error) {
	pos := c.at(r.Location)
	if r.Catalogname != "" && r.Catalogname != c.src.Database() {
		return nil, c.src.CrossDatabaseError(pos, r.Catalogname+"."+r.Schemaname+"."+r.Relname)
	}
	if r.Schemaname == "" && slices.Contains(c.recursive, r.Relname) {
		return nil, c.src.Unsupported(pos, "define each WITH query before the query that references it", "mutual recursion between WITH items is not supported")
	}
	for i, d := range slices.Backward(c.selves) {
		if r.Schemaname == "" && d.Name == r.Relname {
			d.Recursive = true
			for _, within := range c.selves[i+1:] {
				within.outer = true
			}
			break
		}
	}
	f := &syntax.FromItem{At: syntax.At(pos), Kind: syntax.FromRelation, Name: r.Relname, NameAt: pos, Schema: r.Schemaname != "" || r == c.changed, AsOf: c.asOf[pos], Past: c.takePast(pos)}
	c.meant(f, r)
	c.alias(f, r.Alias)
	return f, nil
}

// meant puts the stored name of a relation into f. It goes by its bare name in the query all the same.
func (c *converter) meant(f *syntax.FromItem, r *pgquery.RangeVar) {
	switch {
	case syntax.IsSystemSchema(r.Schemaname):
		f.System = r.Schemaname
	case !f.Schema && slices.Contains(c.ctes, r.Relname):
	default:
		if f.Name = c.src.Resolve(clause.RangeVarRef(c.src, r, f.NameAt, r.Relname, syntax.NameRead)); f.Name != r.Relname {
			f.Alias = r.Relname
		}
	}
}

func (c *converter) alias(f *syntax.FromItem, a *pgquery.Alias) {
	if a == nil {
		return
	}
	f.Alias = a.Aliasname
	for _, n := range a.Colnames {
		f.Columns = append(f.Columns, n.GetString_().GetSval())
	}
}

// tableFunction converts windows, dead_letters(...) and set-returning functions.
func (c *converter) tableFunction(r *pgquery.RangeFunction) (*syntax.FromItem, error) {
	var calls []*pgquery.FuncCall
	for _, f := range r.Functions {
		if items := f.GetList().GetItems(); len(items) > 0 && items[0].GetFuncCall() != nil {
			calls = append(calls, items[0].GetFuncCall())
		}
	}
	if len(calls) == 0 || len(calls) < len(r.Functions) {
		return nil, c.src.Unsupported(c.base, "", "this form of FROM is not supported in the query")
	}
	fn := calls[0]
	if len(r.Coldeflist) > 0 {
		return c.recordOf(r, fn)
	}
	if syntax.Populates(LastName(fn.Funcname)) != "" {
		return c.populated(r, fn)
	}
	pos := c.at(fn.Location)
	name := LastName(fn.Funcname)
	f := &syntax.FromItem{At: syntax.At(pos), Name: name, NameAt: pos, Lateral: r.Lateral, Ordinality: r.Ordinality}
	c.alias(f, r.Alias)
	if _, ok := syntax.WindowUsage[name]; ok && !r.IsRowsfrom {
		return f, c.window(f, fn)
	}
	if r.IsRowsfrom || name == "unnest" && len(fn.Args) > 1 {
		return f, c.rowsFrom(f, calls)
	}
	args, err := c.arguments(fn, name)
	if err != nil {
		return nil, err
	}
	switch {
	case name == "dead_letters":
		return f, c.deadLetters(f, args)
	case name == "promql" && !r.Ordinality:
		return c.promQL(f, fn, args)
	case name == "queue_jobs" && !r.Ordinality:
		return c.queueJobs(f, fn, args)
	case name == "late_records":
		return f, c.lateRecords(f, args)
	case slices.Contains(syntax.TableFunctions, name):
		f.Kind, f.Args = syntax.FromFunction, args
		return f, nil
	}
	if name == "pg_listening_channels" && len(fn.Args) == 0 {
		f.Kind, f.Name, f.Args = syntax.FromFunction, "unnest", syntax.ListeningChannels(syntax.At(pos)).Args
		f.Alias = cmp.Or(f.Alias, name)
		return f, nil
	}
	if !r.Ordinality && (len(plan.Overloads(name)) > 0 || slices.Contains(systemValues, name)) {
		return c.oneRow(f, fn)
	}
	if (!r.Ordinality || name == "pg_partition_ancestors") && strings.HasPrefix(name, "pg_") { // of PostgreSQL's catalog, perhaps; what such functions are given changes nothing
		f.Kind, f.Name, f.System = syntax.FromRelation, name+"()", syntax.CatalogSchema
		if f.Alias == "" {
			f.Alias = name
		}
		return f, nil
	}
	if name == "_pg_expandarray" && len(fn.Args) == 1 {
		f.Kind, f.Name, f.Args, f.Ordinality = syntax.FromFunction, "unnest", args, true
		if f.Columns == nil {
			f.Columns = []string{"x", "n"}
		}
		return f, nil
	}
	if !r.Ordinality { // one that somebody has made, perhaps: the binder tells
		return c.oneRow(f, fn)
	}
	return nil, syntax.UnknownTableFunction(c.src, pos, name)
}

// systemValues are the functions of PostgreSQL's catalog, besides those called pg_..., that tools call in FROM for their one value.
var systemValues = []string{"current_schema", "current_schemas", "current_database", "version", "current_setting", "to_regclass", "to_regtype"}

// oneRow converts a function in FROM that gives one value: it is a row with that.
func (c *converter) oneRow(f *syntax.FromItem, fn *pgquery.FuncCall) (*syntax.FromItem, error) {
	e, err := c.call(fn)
	if err != nil {
		return nil, err
	}
	if f.Alias == "" {
		f.Alias = f.Name
	}
	if call, ok := e.(*syntax.Call); ok {
		call.Rows = len(plan.Overloads(f.Name)) == 0 && !slices.Contains(systemValues, f.Name)
	}
	value := syntax.SelectItem{Expr: e, Alias: f.Alias}
	f.Kind, f.Lateral = syntax.FromSubquery, true
	f.Sub = &syntax.Select{Base: syntax.Base{Src: c.src, From: f.Pos(), To: c.to}, At: f.Pos(), Items: []syntax.SelectItem{value}}
	return f, nil
}

// recordOf converts jsonb_to_record(j) and jsonb_to_recordset(j) AS x (a BIGINT, b TEXT): a subquery that takes the columns out of
// each object.
func (c *converter) recordOf(r *pgquery.RangeFunction, fn *pgquery.FuncCall) (*syntax.FromItem, error) {
	pos, name := syntax.At(c.at(fn.Location)), strings.TrimPrefix(strings.TrimPrefix(LastName(fn.Funcname), "jsonb_"), "json_")
	if name != "to_record" && name != "to_recordset" || len(fn.Args) != 1 || r.Ordinality {
		return nil, c.src.Unsupported(pos.Pos(), "column definition lists apply to jsonb_to_record and jsonb_to_recordset", "a column definition list is not supported for %s", LastName(fn.Funcname))
	}
	args, err := c.list(fn.Args)
	if err != nil {
		return nil, err
	}
	if l, ok := args[0].(*syntax.Constant); ok {
		args[0] = &syntax.CastTo{At: l.At, Arg: l, Type: record.JSONB, Name: "jsonb"}
	}
	objects := &syntax.FromItem{At: pos, Kind: syntax.FromFunction, Name: "jsonb_array_elements", NameAt: pos.Pos(), Args: args, Lateral: true, Alias: "value"}
	if name == "to_record" {
		object := &syntax.Select{Base: syntax.Base{Src: c.src, From: pos.Pos(), To: c.to}, At: pos.Pos(), Items: []syntax.SelectItem{{Expr: args[0], Alias: "value"}}}
		objects = &syntax.FromItem{At: pos, Kind: syntax.FromSubquery, Sub: object, Lateral: true, Alias: "value"}
	}
	out := &syntax.Select{Base: syntax.Base{Src: c.src, From: pos.Pos(), To: c.to}, At: pos.Pos(), From: []*syntax.FromItem{objects}}
	for _, n := range r.Coldeflist {
		d := n.GetColumnDef()
		field := &syntax.Operator{At: pos, Op: "->>", Left: &syntax.ColumnRef{At: pos, Name: "value"}, Right: &syntax.Constant{At: pos, Kind: syntax.LitString, Text: d.Colname}}
		e, err := c.castOf(&pgquery.TypeCast{TypeName: d.TypeName, Location: d.Location}, field)
		if err != nil {
			return nil, err
		}
		switch t := e.(*syntax.CastTo); {
		case t.Type.IsArray():
			t.Arg = &syntax.Call{At: pos, Name: "json_get_array", Args: []syntax.Expr{field.Left, field.Right}, Syntax: true}
		case t.Type == record.JSONB:
			field.Op = "->"
		}
		out.Items = append(out.Items, syntax.SelectItem{Expr: e, Alias: d.Colname})
	}
	f := &syntax.FromItem{At: pos, Kind: syntax.FromSubquery, Sub: out, Lateral: true, NameAt: pos.Pos()}
	c.alias(f, r.Alias)
	if f.Alias == "" {
		f.Alias = LastName(fn.Funcname)
	}
	return f, nil
}

// rowsFrom converts ROWS FROM (a(...), b(...)), and unnest of several arrays, which is as many calls of it.
func (c *converter) rowsFrom(f *syntax.FromItem, calls []*pgquery.FuncCall) error {
	f.Kind, f.Name = syntax.FromFunction, ""
	for _, fn := range calls {
		name := LastName(fn.Funcname)
		pos := syntax.At(c.at(fn.Location))
		if !slices.Contains(syntax.TableFunctions, name) {
			return c.src.Fail(pos.Pos(), syntax.StateNoFunction, syntax.Suggest(name, syntax.TableFunctions), "unknown table function %q", name)
		}
		args, err := c.arguments(fn, name)
		if err != nil {
			return err
		}
		lists := [][]syntax.Expr{args}
		if name == "unnest" {
			lists = nil
			for _, arg := range args {
				lists = append(lists, []syntax.Expr{arg})
			}
		}
		for _, list := range lists {
			if f.Name == "" {
				f.At, f.Name, f.Args = pos, name, list
			} else {
				f.More = append(f.More, &syntax.Call{At: pos, Name: name, Args: list})
			}
		}
	}
	return nil
}

// window converts TUMBLE(x, ...), where x is a name, a subquery or another window.
func (c *converter) window(f *syntax.FromItem, fn *pgquery.FuncCall) error {
	usage := syntax.WindowUsage[f.Name]
	f.Kind = syntax.FromWindow
	if len(fn.Args) == 0 {
		return c.src.Fail(f.Pos(), syntax.StateSyntax, usage, "%s requires arguments", strings.ToUpper(f.Name))
	}
	actual, err := c.windowArguments(f.Name, fn.Args)
	if err != nil {
		return err
	}
	switch in := actual[0].Node.(type) {
	case *pgquery.Node_ColumnRef:
		e, err := c.columnRef(in.ColumnRef)
		if err != nil {
			return err
		}
		r := e.(*syntax.ColumnRef)
		f.Input = &syntax.FromItem{At: r.At, Kind: syntax.FromRelation, Name: r.Name, NameAt: r.Pos(), Schema: r.Table != "", Past: c.takePast(r.Pos())}
		c.meant(f.Input, &pgquery.RangeVar{Schemaname: r.Table, Relname: r.Name})
	case *pgquery.Node_SubLink:
		if in.SubLink.SubLinkType != pgquery.SubLinkType_EXPR_SUBLINK {
			return c.src.Fail(f.Pos(), syntax.StateSyntax, usage, "first argument of %s must be a relation", strings.ToUpper(f.Name))
		}
		pos := c.at(in.SubLink.Location)
		sub, err := c.subquery(in.SubLink.Subselect.GetSelectStmt(), pos, c.to)
		if err != nil {
			return err
		}
		f.Input = &syntax.FromItem{At: syntax.At(pos), Kind: syntax.FromSubquery, Sub: sub}
	case *pgquery.Node_FuncCall:
		name := LastName(in.FuncCall.Funcname)
		if _, ok := syntax.WindowUsage[name]; !ok {
			return c.src.Fail(f.Pos(), syntax.StateSyntax, usage, "first argument of %s must be a relation", strings.ToUpper(f.Name))
		}
		pos := c.at(in.FuncCall.Location)
		f.Input = &syntax.FromItem{At: syntax.At(pos), Name: name, NameAt: pos}
		if err := c.window(f.Input, in.FuncCall); err != nil {
			return err
		}
	default:
		return c.src.Fail(f.Pos(), syntax.StateSyntax, usage, "first argument of %s must be the name of a relation", strings.ToUpper(f.Name))
	}
	f.Args, err = c.list(actual[1:])
	f.Args = append(f.Args, c.keys[f.Input.Pos()]...)
	return err
}

func (c *converter) deadLetters(f *syntax.FromItem, args []syntax.Expr) error {
	const usage = "write dead_letters('stream')"
	if len(args) != 1 {
		return c.src.Fail(f.Pos(), syntax.StateSyntax, usage, "dead_letters takes 1 argument, not %d", len(args))
	}
	f.Kind, f.NameAt = syntax.FromDead, args[0].Pos()
	var ok bool
	if f.Name, ok = c.nameArgument(args[0]); !ok {
		return c.src.Fail(args[0].Pos(), syntax.StateSyntax, usage, "argument of dead_letters must be the name of a stream")
	}
	return nil
}

// nameArgument returns the stored name of the relation that a function's argument names, as a string or bare.
func (c *converter) nameArgument(e syntax.Expr) (string, bool) {
	switch e := e.(type) {
	case *syntax.Constant:
		if e.Kind != syntax.LitString || e.Text == "" {
			return e.Text, e.Kind == syntax.LitString
		}
		return clause.NameInString(c.src, e.Text, e.Pos(), clause.RangeVarRef(c.src, &pgquery.RangeVar{}, e.Pos(), "", syntax.NameRead).To, syntax.NameRead), true
	case *syntax.ColumnRef:
		return c.src.Resolve(clause.RangeVarRef(c.src, &pgquery.RangeVar{Schemaname: e.Table}, e.Pos(), e.Name, syntax.NameRead)), true
	}
	return "", false
}

func (c *converter) lateRecords(f *syntax.FromItem, args []syntax.Expr) error {
	const usage = "write late_records('view'), or late_records('view', 'stream') if the view has late rows from several streams"
	if len(args) != 1 && len(args) != 2 {
		return c.src.Fail(f.Pos(), syntax.StateSyntax, usage, "late_records takes 1 or 2 arguments, not %d", len(args))
	}
	f.Kind, f.NameAt, f.Past = syntax.FromLate, args[0].Pos(), c.takePast(args[0].Pos())
	var ok bool
	if f.Name, ok = c.nameArgument(args[0]); !ok {
		return c.src.Fail(f.NameAt, syntax.StateSyntax, usage, "argument of late_records must be the name of a view")
	}
	if len(args) == 2 {
		f.StreamAt = args[1].Pos()
		if f.Stream, ok = c.nameArgument(args[1]); !ok || f.Stream == "" {
			return c.src.Fail(f.StreamAt, syntax.StateSyntax, usage, "second argument of late_records must be the name of a stream")
		}
	}
	return nil
}
