package syntax

import (
	"cmp"
	"slices"
	"strings"

	pgquery "github.com/pganalyze/pg_query_go/v6"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

func (c *converter) fromClause(nodes []*pgquery.Node) ([]*FromItem, error) {
	var out []*FromItem
	for _, n := range nodes {
		f, err := c.fromItem(n)
		if err != nil {
			return nil, err
		}
		out = append(out, f)
	}
	return out, nil
}

func (c *converter) fromItem(n *pgquery.Node) (*FromItem, error) {
	switch n := n.Node.(type) {
	case *pgquery.Node_RangeVar:
		return c.relation(n.RangeVar)
	case *pgquery.Node_RangeSubselect:
		s := n.RangeSubselect
		sub, err := c.subquery(s.Subquery.GetSelectStmt(), c.base, c.to)
		if err != nil {
			return nil, err
		}
		f := &FromItem{At: At(sub.At), Kind: FromSubquery, Sub: sub, Lateral: s.Lateral}
		c.alias(f, s.Alias)
		return f, nil
	case *pgquery.Node_RangeFunction:
		return c.tableFunction(n.RangeFunction)
	case *pgquery.Node_JoinExpr:
		return c.join(n.JoinExpr)
	case *pgquery.Node_JsonTable:
		return c.jsonTable(n.JsonTable)
	case *pgquery.Node_RangeTableSample:
		return nil, c.src.Unsupported(c.find("tablesample"), "write WHERE with a condition on a column, or ORDER BY and LIMIT", "TABLESAMPLE is not supported")
	}
	return nil, c.src.Unsupported(c.base, "", "this form of FROM is not supported in the query")
}

func (c *converter) join(j *pgquery.JoinExpr) (*FromItem, error) {
	if m := c.matchAt(j); m != nil {
		return c.matchRecognize(j, m)
	}
	f := &FromItem{Kind: FromJoin, Natural: j.IsNatural}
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
		f.Join = SyntaxLeft
	case pgquery.JoinType_JOIN_RIGHT:
		f.Join = SyntaxRight
	case pgquery.JoinType_JOIN_FULL:
		f.Join = SyntaxFull
	default:
		f.Join = SyntaxInner
		if j.Quals == nil && len(j.UsingClause) == 0 && !j.IsNatural {
			f.Join = SyntaxCross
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
	if c.takeAsof(f) {
		err = c.asofJoin(f)
	}
	return f, err
}

func (c *converter) relation(r *pgquery.RangeVar) (*FromItem, error) {
	pos := c.at(r.Location)
	if r.Catalogname != "" && r.Catalogname != c.src.database {
		return nil, c.src.otherDatabase(pos, r.Catalogname+"."+r.Schemaname+"."+r.Relname)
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
	f := &FromItem{At: At(pos), Kind: FromRelation, Name: r.Relname, NameAt: pos, Schema: r.Schemaname != "" || r == c.changed, AsOf: c.asOf[pos], Past: c.takePast(pos)}
	c.meant(f, r)
	c.alias(f, r.Alias)
	return f, nil
}

// meant puts the stored name of a relation into f. It goes by its bare name in the query all the same.
func (c *converter) meant(f *FromItem, r *pgquery.RangeVar) {
	switch {
	case slices.Contains(systemSchemas, r.Schemaname):
		f.System = r.Schemaname
	case !f.Schema && slices.Contains(c.ctes, r.Relname):
	default:
		if f.Name = c.src.named(c.src.naming(r, f.NameAt, r.Relname, nameRead)); f.Name != r.Relname {
			f.Alias = r.Relname
		}
	}
}

func (c *converter) alias(f *FromItem, a *pgquery.Alias) {
	if a == nil {
		return
	}
	f.Alias = a.Aliasname
	for _, n := range a.Colnames {
		f.Columns = append(f.Columns, n.GetString_().GetSval())
	}
}

// WindowUsage says how each window function is written.
var WindowUsage = map[string]string{
	"tumble":   "write TUMBLE(relation, time_column, INTERVAL '1 minute' [, INTERVAL offset])",
	"hop":      "write HOP(relation, time_column, INTERVAL slide, INTERVAL size [, INTERVAL offset])",
	"cumulate": "write CUMULATE(relation, time_column, INTERVAL step, INTERVAL size [, INTERVAL offset])",
	"session":  "write SESSION(relation, time_column, INTERVAL gap [, key columns])",
}

// TableFunctions are the set-returning functions that FROM takes.
var TableFunctions = []string{
	"unnest", "generate_series", "jsonb_array_elements", "jsonb_array_elements_text", "jsonb_each", "jsonb_each_text",
	"jsonb_object_keys", "jsonb_path_query", "jsonb_path_query_tz", "regexp_matches", "regexp_split_to_table", "string_to_table",
	"json_array_elements", "json_array_elements_text", "json_each", "json_each_text", "json_object_keys", "generate_subscripts",
}

// tableFunction converts windows, dead_letters(...) and set-returning functions.
func (c *converter) tableFunction(r *pgquery.RangeFunction) (*FromItem, error) {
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
	if Populates(lastName(fn.Funcname)) != "" {
		return c.populated(r, fn)
	}
	pos := c.at(fn.Location)
	name := lastName(fn.Funcname)
	f := &FromItem{At: At(pos), Name: name, NameAt: pos, Lateral: r.Lateral, Ordinality: r.Ordinality}
	c.alias(f, r.Alias)
	if _, ok := WindowUsage[name]; ok && !r.IsRowsfrom {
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
	case name == "late_records":
		return f, c.lateRecords(f, args)
	case slices.Contains(TableFunctions, name):
		f.Kind, f.Args = FromFunction, args
		return f, nil
	}
	if name == "pg_listening_channels" && len(fn.Args) == 0 {
		f.Kind, f.Name, f.Args = FromFunction, "unnest", ListeningChannels(At(pos)).Args
		f.Alias = cmp.Or(f.Alias, name)
		return f, nil
	}
	if !r.Ordinality && (len(plan.Overloads(name)) > 0 || slices.Contains(systemValues, name)) {
		return c.oneRow(f, fn)
	}
	if (!r.Ordinality || name == "pg_partition_ancestors") && strings.HasPrefix(name, "pg_") { // of PostgreSQL's catalog, perhaps; what such functions are given changes nothing
		f.Kind, f.Name, f.System = FromRelation, name+"()", systemSchemas[0]
		if f.Alias == "" {
			f.Alias = name
		}
		return f, nil
	}
	if name == "_pg_expandarray" && len(fn.Args) == 1 {
		f.Kind, f.Name, f.Args, f.Ordinality = FromFunction, "unnest", args, true
		if f.Columns == nil {
			f.Columns = []string{"x", "n"}
		}
		return f, nil
	}
	if !r.Ordinality { // one that somebody has made, perhaps: the binder tells
		return c.oneRow(f, fn)
	}
	return nil, UnknownTableFunction(c.src, pos, name)
}

// UnknownTableFunction is the error for a function in FROM that isn't there.
func UnknownTableFunction(src *Source, pos int, name string) error {
	names := append(slices.Clone(TableFunctions), "tumble", "hop", "cumulate", "session", "dead_letters", "late_records")
	return src.Fail(pos, StateNoFunction, Suggest(name, names), "unknown table function %q", name)
}

// systemValues are the functions of PostgreSQL's catalog, besides those called pg_..., that tools call in FROM for their one value.
var systemValues = []string{"current_schema", "current_schemas", "current_database", "version", "current_setting", "to_regclass", "to_regtype"}

// oneRow converts a function in FROM that gives one value: it is a row with that.
func (c *converter) oneRow(f *FromItem, fn *pgquery.FuncCall) (*FromItem, error) {
	e, err := c.call(fn)
	if err != nil {
		return nil, err
	}
	if f.Alias == "" {
		f.Alias = f.Name
	}
	if call, ok := e.(*Call); ok {
		call.Rows = len(plan.Overloads(f.Name)) == 0 && !slices.Contains(systemValues, f.Name)
	}
	value := SelectItem{e, f.Alias}
	f.Kind, f.Lateral = FromSubquery, true
	f.Sub = &Select{Base: Base{Src: c.src, From: f.Pos(), To: c.to}, At: f.Pos(), Items: []SelectItem{value}}
	return f, nil
}

// recordOf converts jsonb_to_record(j) and jsonb_to_recordset(j) AS x (a BIGINT, b TEXT): a subquery that takes the columns out of
// each object.
func (c *converter) recordOf(r *pgquery.RangeFunction, fn *pgquery.FuncCall) (*FromItem, error) {
	pos, name := At(c.at(fn.Location)), strings.TrimPrefix(strings.TrimPrefix(lastName(fn.Funcname), "jsonb_"), "json_")
	if name != "to_record" && name != "to_recordset" || len(fn.Args) != 1 || r.Ordinality {
		return nil, c.src.Unsupported(pos.Pos(), "column definition lists apply to jsonb_to_record and jsonb_to_recordset", "a column definition list is not supported for %s", lastName(fn.Funcname))
	}
	args, err := c.list(fn.Args)
	if err != nil {
		return nil, err
	}
	if l, ok := args[0].(*Constant); ok {
		args[0] = &CastTo{At: l.At, Arg: l, Type: record.JSONB, Name: "jsonb"}
	}
	objects := &FromItem{At: pos, Kind: FromFunction, Name: "jsonb_array_elements", NameAt: pos.Pos(), Args: args, Lateral: true, Alias: "value"}
	if name == "to_record" {
		object := &Select{Base: Base{Src: c.src, From: pos.Pos(), To: c.to}, At: pos.Pos(), Items: []SelectItem{{args[0], "value"}}}
		objects = &FromItem{At: pos, Kind: FromSubquery, Sub: object, Lateral: true, Alias: "value"}
	}
	out := &Select{Base: Base{Src: c.src, From: pos.Pos(), To: c.to}, At: pos.Pos(), From: []*FromItem{objects}}
	for _, n := range r.Coldeflist {
		d := n.GetColumnDef()
		field := &Operator{At: pos, Op: "->>", Left: &ColumnRef{At: pos, Name: "value"}, Right: &Constant{At: pos, Kind: LitString, Text: d.Colname}}
		e, err := c.castOf(&pgquery.TypeCast{TypeName: d.TypeName, Location: d.Location}, field)
		if err != nil {
			return nil, err
		}
		switch t := e.(*CastTo); {
		case t.Type.IsArray():
			t.Arg = &Call{At: pos, Name: "json_get_array", Args: []Expr{field.Left, field.Right}, Syntax: true}
		case t.Type == record.JSONB:
			field.Op = "->"
		}
		out.Items = append(out.Items, SelectItem{e, d.Colname})
	}
	f := &FromItem{At: pos, Kind: FromSubquery, Sub: out, Lateral: true, NameAt: pos.Pos()}
	c.alias(f, r.Alias)
	if f.Alias == "" {
		f.Alias = lastName(fn.Funcname)
	}
	return f, nil
}

// rowsFrom converts ROWS FROM (a(...), b(...)), and unnest of several arrays, which is as many calls of it.
func (c *converter) rowsFrom(f *FromItem, calls []*pgquery.FuncCall) error {
	f.Kind, f.Name = FromFunction, ""
	for _, fn := range calls {
		name := lastName(fn.Funcname)
		pos := At(c.at(fn.Location))
		if !slices.Contains(TableFunctions, name) {
			return c.src.Fail(pos.Pos(), StateNoFunction, Suggest(name, TableFunctions), "unknown table function %q", name)
		}
		args, err := c.arguments(fn, name)
		if err != nil {
			return err
		}
		lists := [][]Expr{args}
		if name == "unnest" {
			lists = nil
			for _, arg := range args {
				lists = append(lists, []Expr{arg})
			}
		}
		for _, list := range lists {
			if f.Name == "" {
				f.At, f.Name, f.Args = pos, name, list
			} else {
				f.More = append(f.More, &Call{At: pos, Name: name, Args: list})
			}
		}
	}
	return nil
}

// window converts TUMBLE(x, ...), where x is a name, a subquery or another window.
func (c *converter) window(f *FromItem, fn *pgquery.FuncCall) error {
	usage := WindowUsage[f.Name]
	f.Kind = FromWindow
	if len(fn.Args) == 0 {
		return c.src.Fail(f.Pos(), StateSyntax, usage, "%s requires arguments", strings.ToUpper(f.Name))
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
		r := e.(*ColumnRef)
		f.Input = &FromItem{At: r.At, Kind: FromRelation, Name: r.Name, NameAt: r.Pos(), Schema: r.Table != "", Past: c.takePast(r.Pos())}
		c.meant(f.Input, &pgquery.RangeVar{Schemaname: r.Table, Relname: r.Name})
	case *pgquery.Node_SubLink:
		if in.SubLink.SubLinkType != pgquery.SubLinkType_EXPR_SUBLINK {
			return c.src.Fail(f.Pos(), StateSyntax, usage, "first argument of %s must be a relation", strings.ToUpper(f.Name))
		}
		pos := c.at(in.SubLink.Location)
		sub, err := c.subquery(in.SubLink.Subselect.GetSelectStmt(), pos, c.to)
		if err != nil {
			return err
		}
		f.Input = &FromItem{At: At(pos), Kind: FromSubquery, Sub: sub}
	case *pgquery.Node_FuncCall:
		name := lastName(in.FuncCall.Funcname)
		if _, ok := WindowUsage[name]; !ok {
			return c.src.Fail(f.Pos(), StateSyntax, usage, "first argument of %s must be a relation", strings.ToUpper(f.Name))
		}
		pos := c.at(in.FuncCall.Location)
		f.Input = &FromItem{At: At(pos), Name: name, NameAt: pos}
		if err := c.window(f.Input, in.FuncCall); err != nil {
			return err
		}
	default:
		return c.src.Fail(f.Pos(), StateSyntax, usage, "first argument of %s must be the name of a relation", strings.ToUpper(f.Name))
	}
	f.Args, err = c.list(actual[1:])
	f.Args = append(f.Args, c.keys[f.Input.Pos()]...)
	return err
}

func (c *converter) deadLetters(f *FromItem, args []Expr) error {
	const usage = "write dead_letters('stream')"
	if len(args) != 1 {
		return c.src.Fail(f.Pos(), StateSyntax, usage, "dead_letters takes 1 argument, not %d", len(args))
	}
	f.Kind, f.NameAt = FromDead, args[0].Pos()
	var ok bool
	if f.Name, ok = c.nameArgument(args[0]); !ok {
		return c.src.Fail(args[0].Pos(), StateSyntax, usage, "argument of dead_letters must be the name of a stream")
	}
	return nil
}

// nameArgument returns the stored name of the relation that a function's argument names, as a string or bare.
func (c *converter) nameArgument(e Expr) (string, bool) {
	switch e := e.(type) {
	case *Constant:
		if e.Kind != LitString || e.Text == "" {
			return e.Text, e.Kind == LitString
		}
		return c.src.nameIn(e.Text, e.Pos(), c.src.naming(&pgquery.RangeVar{}, e.Pos(), "", nameRead).to, nameRead), true
	case *ColumnRef:
		return c.src.named(c.src.naming(&pgquery.RangeVar{Schemaname: e.Table}, e.Pos(), e.Name, nameRead)), true
	}
	return "", false
}

func (c *converter) lateRecords(f *FromItem, args []Expr) error {
	const usage = "write late_records('view'), or late_records('view', 'stream') if the view has late rows from several streams"
	if len(args) != 1 && len(args) != 2 {
		return c.src.Fail(f.Pos(), StateSyntax, usage, "late_records takes 1 or 2 arguments, not %d", len(args))
	}
	f.Kind, f.NameAt, f.Past = FromLate, args[0].Pos(), c.takePast(args[0].Pos())
	var ok bool
	if f.Name, ok = c.nameArgument(args[0]); !ok {
		return c.src.Fail(f.NameAt, StateSyntax, usage, "argument of late_records must be the name of a view")
	}
	if len(args) == 2 {
		f.StreamAt = args[1].Pos()
		if f.Stream, ok = c.nameArgument(args[1]); !ok || f.Stream == "" {
			return c.src.Fail(f.StreamAt, StateSyntax, usage, "second argument of late_records must be the name of a stream")
		}
	}
	return nil
}
