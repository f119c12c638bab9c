package convert

import (
	"slices"
	"strings"

	pgquery "github.com/pganalyze/pg_query_go/v6"

	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/parser/clause"
	"github.com/millrace/millrace/sql/syntax"
)

// fullRange is the first modifier of INTERVAL(p).
const fullRange = 0x7FFF

// takeModifiers takes from a type's name the modifiers that a cast applies, where it has such.
func takeModifiers(n *syntax.TypeName) []int32 {
	if n.Array || len(n.Mods) == 0 {
		return nil
	}
	mods := n.Mods
	switch n.Name {
	case "varchar", "bpchar", "numeric", "timestamp", "timestamptz", "time":
	case "interval":
		if len(mods) != 2 || mods[0] != fullRange {
			return nil
		}
		mods = mods[1:]
	default:
		return nil
	}
	n.Mods = nil
	return mods
}

func (c *converter) optional(n *pgquery.Node) (syntax.Expr, error) {
	if n == nil {
		return nil, nil
	}
	return c.expr(n)
}

// selectExpr converts an item of a select list, where * may stand.
func (c *converter) selectExpr(n *pgquery.Node) (syntax.Expr, error) {
	if r := n.GetColumnRef(); r != nil {
		if f := c.withoutSchema(r.Fields); f[len(f)-1].GetAStar() != nil {
			switch len(f) {
			case 1:
				return &syntax.Star{At: syntax.At(c.at(r.Location))}, nil
			case 2:
				return &syntax.Star{At: syntax.At(c.at(r.Location)), Table: f[0].GetString_().GetSval()}, nil
			}
		}
	}
	if i := n.GetAIndirection(); i != nil && i.Indirection[len(i.Indirection)-1].GetAStar() != nil {
		return c.allFields(i)
	}
	return c.expr(n)
}

func (c *converter) expr(n *pgquery.Node) (syntax.Expr, error) {
	switch n := n.GetNode().(type) {
	case *pgquery.Node_ColumnRef:
		return c.columnRef(n.ColumnRef)
	case *pgquery.Node_AConst:
		return c.constant(n.AConst)
	case *pgquery.Node_AExpr:
		return c.operator(n.AExpr)
	case *pgquery.Node_BoolExpr:
		return c.logic(n.BoolExpr)
	case *pgquery.Node_TypeCast:
		return c.cast(n.TypeCast)
	case *pgquery.Node_FuncCall:
		return c.call(n.FuncCall)
	case *pgquery.Node_NamedArgExpr:
		arg, err := c.expr(n.NamedArgExpr.Arg)
		return &syntax.NamedArg{At: syntax.At(c.at(n.NamedArgExpr.Location)), Name: n.NamedArgExpr.Name, Arg: arg}, err
	case *pgquery.Node_CaseExpr:
		return c.caseExpr(n.CaseExpr)
	case *pgquery.Node_NullTest:
		if row := n.NullTest.Arg.GetRowExpr(); row != nil {
			return c.rowIsNull(n.NullTest, row)
		}
		arg, err := c.expr(n.NullTest.Arg)
		not := n.NullTest.Nulltesttype == pgquery.NullTestType_IS_NOT_NULL
		return &syntax.IsTest{At: syntax.At(c.at(n.NullTest.Location)), Arg: arg, What: syntax.IsNull, Not: not}, err
	case *pgquery.Node_BooleanTest:
		return c.booleanTest(n.BooleanTest)
	case *pgquery.Node_CoalesceExpr:
		return c.syntaxCall("coalesce", n.CoalesceExpr.Location, n.CoalesceExpr.Args)
	case *pgquery.Node_MinMaxExpr:
		name := "greatest"
		if n.MinMaxExpr.Op == pgquery.MinMaxOp_IS_LEAST {
			name = "least"
		}
		return c.syntaxCall(name, n.MinMaxExpr.Location, n.MinMaxExpr.Args)
	case *pgquery.Node_ParamRef:
		return &syntax.Parameter{At: syntax.At(c.at(n.ParamRef.Location)), Number: int(n.ParamRef.Number)}, nil
	case *pgquery.Node_SubLink:
		return c.subLink(n.SubLink)
	case *pgquery.Node_GroupingFunc:
		args, err := c.list(n.GroupingFunc.Args)
		return &syntax.Grouping{At: syntax.At(c.at(n.GroupingFunc.Location)), Args: args}, err
	case *pgquery.Node_SqlvalueFunction:
		return c.valueFunction(n.SqlvalueFunction)
	case *pgquery.Node_AArrayExpr:
		return c.array(n.AArrayExpr)
	case *pgquery.Node_AIndirection:
		return c.indirection(n.AIndirection)
	case *pgquery.Node_CollateClause:
		return c.collate(n.CollateClause)
	case *pgquery.Node_RowExpr:
		fields, err := c.list(n.RowExpr.Args)
		return &syntax.RowOf{At: syntax.At(c.at(n.RowExpr.Location)), Fields: fields}, err
	}
	if e, err := c.jsonSyntax(n); e != nil || err != nil {
		return e, err
	}
	return nil, c.refuseExpr(n)
}

// refuseExpr names an expression that isn't supported.
func (c *converter) refuseExpr(n *pgquery.Node) error {
	src := c.src
	switch n := n.GetNode().(type) {
	case *pgquery.Node_SetToDefault:
		return src.Fail(c.at(n.SetToDefault.Location), syntax.StateSyntax, "", "DEFAULT is not allowed here")
	case *pgquery.Node_CurrentOfExpr:
		return src.Unsupported(c.find("current"), "compare the columns of the primary key", "WHERE CURRENT OF is not supported")
	case *pgquery.Node_XmlExpr, *pgquery.Node_XmlSerialize:
		return src.Unsupported(c.base, "", "XML is not supported in the query")
	}
	return src.Unsupported(c.base, "", "the query contains an unsupported kind of expression (%s)", kindName(n))
}

// kindName returns the tree's name of n's kind, for a message about one that has no words of its own.
func kindName(n *pgquery.Node) string {
	if n == nil || n.Node == nil {
		return "empty"
	}
	m := n.ProtoReflect()
	f := m.WhichOneof(m.Descriptor().Oneofs().Get(0))
	return strings.ReplaceAll(string(f.Name()), "_", " ")
}

// withoutSchema takes the schema away from schema.table.column, and the database in front of it. In a text that is stored, where no schemas are known,
// it may be a table: the binder tells then.
func (c *converter) withoutSchema(fields []*pgquery.Node) []*pgquery.Node {
	if len(fields) == 4 && c.src.Database() != "" && fields[0].GetString_().GetSval() == c.src.Database() {
		fields = fields[1:]
	}
	if len(fields) != 3 {
		return fields
	}
	c.src.PreventSharing()
	if first := fields[0].GetString_().GetSval(); syntax.IsBuiltInSchema(first) || c.src.Names != nil && c.src.Names.HasSchema(first) || fields[2].GetAStar() != nil {
		return fields[1:]
	}
	return fields
}

func (c *converter) columnRef(r *pgquery.ColumnRef) (syntax.Expr, error) {
	pos := c.at(r.Location)
	fields := c.withoutSchema(r.Fields)
	names := make([]string, len(fields))
	for i, f := range fields {
		if f.GetAStar() != nil {
			if i == 1 {
				return &syntax.ColumnRef{At: syntax.At(pos), Name: names[0], Row: true}, nil
			}
			return nil, c.src.Fail(pos, syntax.StateSyntax, "", "* is not allowed here")
		}
		names[i] = f.GetString_().GetSval()
	}
	switch len(names) {
	case 1:
		return &syntax.ColumnRef{At: syntax.At(pos), Name: names[0]}, nil
	case 2:
		return &syntax.ColumnRef{At: syntax.At(pos), Table: names[0], Name: names[1]}, nil
	case 3:
		return &syntax.FieldOf{At: syntax.At(pos), Row: &syntax.ColumnRef{At: syntax.At(pos), Table: names[0], Name: names[1]}, Name: names[2], Dotted: true}, nil
	}
	if len(names) == 4 && names[1] == syntax.PublicSchema {
		return nil, c.src.CrossDatabaseError(pos, strings.Join(names, "."))
	}
	return nil, c.src.Unsupported(pos, "write table.column", "the qualified name %q is not supported", strings.Join(names, "."))
}

func (c *converter) constant(k *pgquery.A_Const) (syntax.Expr, error) {
	l := &syntax.Constant{At: syntax.At(c.at(k.Location))}
	if k.Isnull {
		return l, nil
	}
	switch v := k.Val.(type) {
	case *pgquery.A_Const_Ival:
		l.Kind, l.Text = syntax.LitNumber, syntax.Itoa(v.Ival.GetIval())
	case *pgquery.A_Const_Fval:
		l.Kind, l.Text = syntax.LitNumber, v.Fval.GetFval()
	case *pgquery.A_Const_Boolval:
		l.Kind, l.Text = syntax.LitBool, "false"
		if v.Boolval.GetBoolval() {
			l.Text = "true"
		}
	case *pgquery.A_Const_Sval:
		l.Kind, l.Text = syntax.LitString, v.Sval.GetSval()
	default:
		return nil, c.src.Unsupported(l.Pos(), "", "bit strings are not supported")
	}
	return l, nil
}

func (c *converter) list(nodes []*pgquery.Node) ([]syntax.Expr, error) {
	out := make([]syntax.Expr, len(nodes))
	for i, n := range nodes {
		var err error
		if out[i], err = c.expr(n); err != nil {
			return nil, err
		}
	}
	return out, nil
}

func (c *converter) operator(a *pgquery.A_Expr) (syntax.Expr, error) {
	pos := syntax.At(c.at(a.Location))
	op := LastName(a.Name)
	if rowSides(a) {
		return c.rowOperator(a, pos, op)
	}
	switch a.Kind {
	case pgquery.A_Expr_Kind_AEXPR_IN, pgquery.A_Expr_Kind_AEXPR_BETWEEN, pgquery.A_Expr_Kind_AEXPR_NOT_BETWEEN,
		pgquery.A_Expr_Kind_AEXPR_BETWEEN_SYM, pgquery.A_Expr_Kind_AEXPR_NOT_BETWEEN_SYM:
		return c.rangeTest(a, pos, op)
	case pgquery.A_Expr_Kind_AEXPR_OP, pgquery.A_Expr_Kind_AEXPR_DISTINCT, pgquery.A_Expr_Kind_AEXPR_NOT_DISTINCT,
		pgquery.A_Expr_Kind_AEXPR_NULLIF, pgquery.A_Expr_Kind_AEXPR_LIKE, pgquery.A_Expr_Kind_AEXPR_ILIKE,
		pgquery.A_Expr_Kind_AEXPR_SIMILAR: // x ~ similar_to_escape(pattern)
	case pgquery.A_Expr_Kind_AEXPR_OP_ANY, pgquery.A_Expr_Kind_AEXPR_OP_ALL:
		if list := a.Rexpr.GetAArrayExpr(); len(list.GetElements()) > 0 && strings.Contains(op, "~") {
			return c.matchesAny(a, pos, list.Elements)
		}
		sides, err := c.list([]*pgquery.Node{a.Lexpr, a.Rexpr})
		if err != nil {
			return nil, err
		}
		return &syntax.Quantified{At: pos, Op: op, Any: a.Kind == pgquery.A_Expr_Kind_AEXPR_OP_ANY, Left: sides[0], Right: sides[1]}, nil
	default:
		return nil, c.src.Unsupported(pos.Pos(), "", "this form of operator %s is not supported", op)
	}
	left, err := c.optional(a.Lexpr)
	if err != nil {
		return nil, err
	}
	if a.Kind == pgquery.A_Expr_Kind_AEXPR_LIKE || a.Kind == pgquery.A_Expr_Kind_AEXPR_ILIKE {
		return c.like(a, pos, left)
	}
	right, err := c.expr(a.Rexpr)
	if err != nil {
		return nil, err
	}
	switch a.Kind {
	case pgquery.A_Expr_Kind_AEXPR_DISTINCT, pgquery.A_Expr_Kind_AEXPR_NOT_DISTINCT:
		return &syntax.DistinctFrom{At: pos, Left: left, Right: right, Not: a.Kind == pgquery.A_Expr_Kind_AEXPR_NOT_DISTINCT}, nil
	case pgquery.A_Expr_Kind_AEXPR_NULLIF:
		return &syntax.Call{At: pos, Name: "nullif", Args: []syntax.Expr{left, right}, Syntax: true}, nil
	}
	return &syntax.Operator{At: pos, Op: op, Left: left, Right: right}, nil
}

// rangeTest converts IN and BETWEEN.
func (c *converter) rangeTest(a *pgquery.A_Expr, pos syntax.At, op string) (syntax.Expr, error) {
	if holds, ok := pageRange(a); ok {
		return &syntax.Constant{At: pos, Kind: syntax.LitBool, Text: holds}, nil
	}
	arg, err := c.expr(a.Lexpr)
	if err != nil {
		return nil, err
	}
	l := a.Rexpr.GetList()
	if l == nil {
		return nil, c.refuseExpr(a.Rexpr)
	}
	list, err := c.list(l.Items)
	if err != nil {
		return nil, err
	}
	if a.Kind == pgquery.A_Expr_Kind_AEXPR_IN {
		return &syntax.InList{At: pos, Arg: arg, List: list, Not: op == "<>"}, nil
	}
	b := &syntax.Between{At: pos, Arg: arg, Lo: list[0], Hi: list[1]}
	b.Symmetric = a.Kind == pgquery.A_Expr_Kind_AEXPR_BETWEEN_SYM || a.Kind == pgquery.A_Expr_Kind_AEXPR_NOT_BETWEEN_SYM
	b.Not = a.Kind == pgquery.A_Expr_Kind_AEXPR_NOT_BETWEEN || a.Kind == pgquery.A_Expr_Kind_AEXPR_NOT_BETWEEN_SYM
	return b, nil
}

func (c *converter) like(a *pgquery.A_Expr, pos syntax.At, left syntax.Expr) (syntax.Expr, error) {
	l := &syntax.Like{At: pos, Left: left, Insensitive: a.Kind == pgquery.A_Expr_Kind_AEXPR_ILIKE, Not: strings.HasPrefix(LastName(a.Name), "!")}
	var err error
	if f := a.Rexpr.GetFuncCall(); f != nil && LastName(f.Funcname) == "like_escape" && len(f.Args) == 2 && len(f.Funcname) == 2 {
		if l.Escape, err = c.expr(f.Args[1]); err != nil {
			return nil, err
		}
		l.Pattern, err = c.expr(f.Args[0])
		return l, err
	}
	l.Pattern, err = c.expr(a.Rexpr)
	return l, err
}

func (c *converter) logic(b *pgquery.BoolExpr) (syntax.Expr, error) {
	args, err := c.list(b.Args)
	l := &syntax.Logic{At: syntax.At(c.at(b.Location)), Args: args}
	switch b.Boolop {
	case pgquery.BoolExprType_AND_EXPR:
		l.Op = syntax.LogicAnd
	case pgquery.BoolExprType_OR_EXPR:
		l.Op = syntax.LogicOr
	default:
		l.Op = syntax.LogicNot
	}
	return l, err
}

func (c *converter) booleanTest(b *pgquery.BooleanTest) (syntax.Expr, error) {
	arg, err := c.expr(b.Arg)
	t := &syntax.IsTest{At: syntax.At(c.at(b.Location)), Arg: arg}
	switch b.Booltesttype {
	case pgquery.BoolTestType_IS_TRUE:
		t.What = syntax.IsTrue
	case pgquery.BoolTestType_IS_NOT_TRUE:
		t.What, t.Not = syntax.IsTrue, true
	case pgquery.BoolTestType_IS_FALSE:
		t.What = syntax.IsFalse
	case pgquery.BoolTestType_IS_NOT_FALSE:
		t.What, t.Not = syntax.IsFalse, true
	case pgquery.BoolTestType_IS_NOT_UNKNOWN:
		t.What, t.Not = syntax.IsUnknown, true
	default:
		t.What = syntax.IsUnknown
	}
	return t, err
}

func (c *converter) caseExpr(k *pgquery.CaseExpr) (syntax.Expr, error) {
	out := &syntax.CaseOf{At: syntax.At(c.at(k.Location))}
	var err error
	if out.Arg, err = c.optional(k.Arg); err != nil {
		return nil, err
	}
	for _, n := range k.Args {
		w := n.GetCaseWhen()
		cond, err := c.expr(w.Expr)
		if err != nil {
			return nil, err
		}
		then, err := c.expr(w.Result)
		if err != nil {
			return nil, err
		}
		out.Whens = append(out.Whens, syntax.When{Cond: cond, Then: then})
	}
	out.Else, err = c.optional(k.Defresult)
	return out, err
}

func (c *converter) syntaxCall(name string, location int32, args []*pgquery.Node) (syntax.Expr, error) {
	list, err := c.list(args)
	return &syntax.Call{At: syntax.At(c.at(location)), Name: name, Args: list, Syntax: true}, err
}

func (c *converter) valueFunction(f *pgquery.SQLValueFunction) (syntax.Expr, error) {
	pos := c.at(f.Location)
	switch f.Op {
	case pgquery.SQLValueFunctionOp_SVFOP_CURRENT_TIMESTAMP:
		return &syntax.Call{At: syntax.At(pos), Name: "now", Label: "current_timestamp", Syntax: true}, nil
	case pgquery.SQLValueFunctionOp_SVFOP_CURRENT_DATE, pgquery.SQLValueFunctionOp_SVFOP_LOCALTIMESTAMP, pgquery.SQLValueFunctionOp_SVFOP_LOCALTIME:
		name, typ := "localtimestamp", record.Timestamp
		switch f.Op {
		case pgquery.SQLValueFunctionOp_SVFOP_CURRENT_DATE:
			name, typ = "current_date", record.Date
		case pgquery.SQLValueFunctionOp_SVFOP_LOCALTIME:
			name, typ = "localtime", record.Time
		}
		return &syntax.CastTo{At: syntax.At(pos), Arg: &syntax.Call{At: syntax.At(pos), Name: "now", Label: name, Syntax: true}, Type: typ, Name: name}, nil
	case pgquery.SQLValueFunctionOp_SVFOP_CURRENT_TIMESTAMP_N:
		return nil, c.src.Unsupported(pos, "use date_trunc", "CURRENT_TIMESTAMP with a precision is not supported")
	}
	name := strings.TrimPrefix(f.Op.String(), "SVFOP_")
	if slices.Contains(syntax.SessionValues, strings.ToLower(name)) {
		return &syntax.Call{At: syntax.At(pos), Name: strings.ToLower(name), Syntax: true}, nil
	}
	return nil, c.src.Unsupported(pos, "", "%s is not supported", strings.TrimSuffix(name, "_N"))
}

func (c *converter) call(f *pgquery.FuncCall) (syntax.Expr, error) {
	pos := c.at(f.Location)
	name := LastName(f.Funcname)
	special := f.Funcformat == pgquery.CoercionForm_COERCE_SQL_SYNTAX
	made, own := "", false
	if !special {
		if made, own = c.functionAt(f, pos); own {
			args, err := c.list(f.Args)
			if f.FuncVariadic {
				err = c.notVariadic(f, name)
			}
			if err != nil {
				return nil, err
			}
			return c.callClauses(f, &syntax.Call{At: syntax.At(pos), Name: name, Args: args, Made: made, Own: true})
		}
	}
	if name == "timestampdiff" || name == "timestampadd" {
		if e, err := c.timestampCall(f, name); e != nil || err != nil {
			return e, err
		}
	}
	if bound := windowBoundOf[name]; bound != "" {
		return &syntax.ColumnRef{At: syntax.At(pos), Name: bound}, nil
	}
	if window, ok := strings.CutSuffix(name, "_rowtime"); ok && windowBoundOf[window+"_end"] != "" { // the last millisecond of the window
		last := &syntax.CastTo{At: syntax.At(pos), Arg: &syntax.Constant{At: syntax.At(pos), Kind: syntax.LitString, Text: "1 millisecond"}, Type: record.IntervalT, Name: "interval"}
		return &syntax.Operator{At: syntax.At(pos), Op: "-", Left: &syntax.ColumnRef{At: syntax.At(pos), Name: "window_end"}, Right: last}, nil
	}
	if f.FuncVariadic && f.Args[len(f.Args)-1].GetAArrayExpr() == nil {
		return c.variadic(f, name)
	}
	var row *pgquery.RowExpr
	if name == "count" && f.AggDistinct && len(f.Args) == 1 {
		row = f.Args[0].GetRowExpr()
	}
	var args []syntax.Expr
	var err error
	if row != nil {
		args, err = c.list(row.Args)
	} else {
		args, err = c.arguments(f, name)
	}
	if err != nil {
		return nil, err
	}
	return c.callClauses(f, &syntax.Call{At: syntax.At(pos), Name: name, Args: args, Row: row != nil, Syntax: special, IgnoreNulls: c.full[pos], Made: made})
}

// callClauses adds the clauses of an aggregate or a window function to a call.
func (c *converter) callClauses(f *pgquery.FuncCall, out *syntax.Call) (_ syntax.Expr, err error) {
	out.Star, out.Distinct, out.Within = f.AggStar, f.AggDistinct, f.AggWithinGroup
	if out.Order, err = c.sortClause(f.AggOrder); err != nil {
		return nil, err
	}
	if f.Over != nil {
		if out.Over, err = c.windowDef(f.Over); err != nil {
			return nil, err
		}
	}
	out.Filter, err = c.optional(f.AggFilter)
	return out, err
}

// matchesAny is x LIKE ANY (ARRAY[...]) and x ~ ANY (ARRAY[...]): one comparison for each pattern.
func (c *converter) matchesAny(a *pgquery.A_Expr, pos syntax.At, patterns []*pgquery.Node) (syntax.Expr, error) {
	kind, op := pgquery.A_Expr_Kind_AEXPR_LIKE, syntax.LogicOr
	if strings.HasSuffix(LastName(a.Name), "*") {
		kind = pgquery.A_Expr_Kind_AEXPR_ILIKE
	}
	if a.Kind == pgquery.A_Expr_Kind_AEXPR_OP_ALL {
		op = syntax.LogicAnd
	}
	left, err := c.expr(a.Lexpr)
	if err != nil {
		return nil, err
	}
	parts := make([]syntax.Expr, len(patterns))
	for i, p := range patterns {
		if name := LastName(a.Name); !strings.Contains(name, "~~") {
			pattern, err := c.expr(p)
			if err != nil {
				return nil, err
			}
			parts[i] = &syntax.Operator{At: pos, Op: name, Left: left, Right: pattern}
			continue
		}
		if parts[i], err = c.like(&pgquery.A_Expr{Kind: kind, Name: a.Name, Rexpr: p, Location: a.Location}, pos, left); err != nil {
			return nil, err
		}
	}
	return syntax.Joined(pos, op, parts), nil
}

func (c *converter) cast(t *pgquery.TypeCast) (syntax.Expr, error) {
	arg, err := c.expr(t.Arg)
	if err != nil {
		return nil, err
	}
	return c.castOf(t, arg)
}

// castOf is a cast of arg to the type that t names.
func (c *converter) castOf(t *pgquery.TypeCast, arg syntax.Expr) (syntax.Expr, error) {
	n := syntax.TypeName{Name: LastName(t.TypeName.Names), At: c.at(t.TypeName.Location), Array: len(t.TypeName.ArrayBounds) > 0}
	if elem, ok := strings.CutPrefix(n.Name, "_"); ok && syntax.TypeNames[elem] != record.Unknown { // _int4 is what PostgreSQL's catalog calls int4[]
		n.Name, n.Array = elem, true
	}
	setModifiers(&n, t.TypeName.Typmods)
	out := &syntax.CastTo{At: syntax.At(arg.Pos()), Arg: arg, Name: n.Name}
	if names := t.TypeName.Names; len(names) > 1 {
		n.Schema = names[len(names)-2].GetString_().GetSval()
	}
	if out.Shadow = n.Shadow(); out.Shadow != nil {
		out.Shadow.Name = syntax.StoredName(n.Schema, n.Name)
	}
	if row, ok := c.rows[n.At]; ok {
		var err error
		out.Name = "row"
		out.Type, out.Row, err = row.ResolveColumn(c.src)
		return out, err
	}
	if t.Location >= 0 {
		out.At = syntax.At(c.at(t.Location))
	} else {
		out.At = syntax.At(n.At) // INTERVAL '...'
	}
	if t.TypeName.Setof {
		return nil, c.src.Unsupported(n.At, "", "SETOF is not supported")
	}
	if t, ok := syntax.CatalogTypes[n.Name]; ok {
		if list := namesIn(n, arg); list != nil {
			return list, nil
		}
		if out.Catalog, out.Type = t.Kind, t.Type; n.Array {
			out.Type = record.ArrayOf(t.Type)
		}
		return out, nil
	}
	out.Mods = takeModifiers(&n)
	if n.Name == "interval" && len(n.Mods) > 0 && !n.Array {
		var err error
		out.Unit, err = intervalUnit(c.src, n)
		n.Mods = nil
		if err != nil {
			return nil, err
		}
	}
	if !n.IsBuiltIn() && len(n.Mods) == 0 {
		if names := t.TypeName.Names; len(names) > 1 {
			n.Name = syntax.StoredName(names[len(names)-2].GetString_().GetSval(), n.Name)
			n.Relation = n.Name
		} else {
			n.Relation = c.src.Resolve(clause.RangeVarRef(c.src, &pgquery.RangeVar{}, n.At, n.Name, syntax.NameType))
		}
		out.Of = &n
		return out, nil
	}
	var err error
	if (n.Array || n.Name == syntax.GeometryType) && len(n.Mods) > 0 {
		out.Type, out.Elems, err = n.ResolveColumn(c.src)
		out.Mods = nil
		return out, err
	}
	out.Type, err = n.Resolve(c.src)
	return out, err
}

// subLink converts a query in an expression.
func (c *converter) subLink(s *pgquery.SubLink) (syntax.Expr, error) {
	c.subs++
	out := &syntax.Subquery{At: syntax.At(c.at(s.Location))}
	switch s.SubLinkType {
	case pgquery.SubLinkType_EXISTS_SUBLINK:
		out.Kind = syntax.SubExists
	case pgquery.SubLinkType_EXPR_SUBLINK:
		out.Kind = syntax.SubScalar
	case pgquery.SubLinkType_ANY_SUBLINK:
		out.Kind, out.Op = syntax.SubAny, LastName(s.OperName)
		if out.Op == "" || out.Op == "=" {
			out.Kind, out.Op = syntax.SubIn, "="
		}
	case pgquery.SubLinkType_ALL_SUBLINK:
		out.Kind, out.Op = syntax.SubAll, LastName(s.OperName)
		if out.Op == "<>" {
			out.Kind, out.Not, out.Op = syntax.SubIn, true, "="
		}
	case pgquery.SubLinkType_ARRAY_SUBLINK:
		out.Kind = syntax.SubArray
	default:
		return nil, c.src.Unsupported(out.Pos(), "", "this form of subquery is not supported")
	}
	if s.Testexpr != nil {
		var err error
		if r := s.Testexpr.GetRowExpr(); r != nil {
			err = c.rowTest(out, r, out.Op)
		} else {
			out.Arg, err = c.expr(s.Testexpr)
		}
		if err != nil {
			return nil, err
		}
	}
	var err error
	out.Query, err = c.subquery(s.Subselect.GetSelectStmt(), out.Pos(), c.to)
	return out, err
}

// namesIn takes '{int,int8}'::regtype[] apart, whose elements are names; nil: it is something else.
func namesIn(n syntax.TypeName, arg syntax.Expr) syntax.Expr {
	text, ok := arg.(*syntax.Constant)
	if !ok || text.Kind != syntax.LitString || !n.Array || !strings.HasPrefix(n.Name, "reg") || strings.ContainsAny(text.Text, `"\\`) {
		return nil
	}
	inside, begins := strings.CutPrefix(strings.TrimSpace(text.Text), "{")
	inside, ends := strings.CutSuffix(inside, "}")
	if !begins || !ends || strings.TrimSpace(inside) == "" {
		return nil
	}
	out := &syntax.ArrayOf{At: text.At}
	of := syntax.CatalogTypes[n.Name]
	for _, name := range strings.Split(inside, ",") {
		name := &syntax.Constant{At: text.At, Kind: syntax.LitString, Text: strings.TrimSpace(name)}
		out.Elems = append(out.Elems, &syntax.CastTo{At: text.At, Arg: name, Name: n.Name, Type: of.Type, Catalog: of.Kind})
	}
	return out
}
