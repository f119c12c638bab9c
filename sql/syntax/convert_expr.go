package syntax

import (
	"slices"
	"strings"

	pgquery "github.com/pganalyze/pg_query_go/v6"

	"github.com/millrace/millrace/record"
)

func (c *converter) optional(n *pgquery.Node) (Expr, error) {
	if n == nil {
		return nil, nil
	}
	return c.expr(n)
}

// selectExpr converts an item of a select list, where * may stand.
func (c *converter) selectExpr(n *pgquery.Node) (Expr, error) {
	if r := n.GetColumnRef(); r != nil {
		if f := c.withoutSchema(r.Fields); f[len(f)-1].GetAStar() != nil {
			switch len(f) {
			case 1:
				return &Star{At: At(c.at(r.Location))}, nil
			case 2:
				return &Star{At: At(c.at(r.Location)), Table: f[0].GetString_().GetSval()}, nil
			}
		}
	}
	if i := n.GetAIndirection(); i != nil && i.Indirection[len(i.Indirection)-1].GetAStar() != nil {
		return c.allFields(i)
	}
	return c.expr(n)
}

func (c *converter) expr(n *pgquery.Node) (Expr, error) {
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
		return &NamedArg{At: At(c.at(n.NamedArgExpr.Location)), Name: n.NamedArgExpr.Name, Arg: arg}, err
	case *pgquery.Node_CaseExpr:
		return c.caseExpr(n.CaseExpr)
	case *pgquery.Node_NullTest:
		if row := n.NullTest.Arg.GetRowExpr(); row != nil {
			return c.rowIsNull(n.NullTest, row)
		}
		arg, err := c.expr(n.NullTest.Arg)
		not := n.NullTest.Nulltesttype == pgquery.NullTestType_IS_NOT_NULL
		return &IsTest{At: At(c.at(n.NullTest.Location)), Arg: arg, What: IsNull, Not: not}, err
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
		return &Parameter{At: At(c.at(n.ParamRef.Location)), Number: int(n.ParamRef.Number)}, nil
	case *pgquery.Node_SubLink:
		return c.subLink(n.SubLink)
	case *pgquery.Node_GroupingFunc:
		args, err := c.list(n.GroupingFunc.Args)
		return &Grouping{At: At(c.at(n.GroupingFunc.Location)), Args: args}, err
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
		return &RowOf{At: At(c.at(n.RowExpr.Location)), Fields: fields}, err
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
		return src.Fail(c.at(n.SetToDefault.Location), StateSyntax, "", "DEFAULT is not allowed here")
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
	if len(fields) == 4 && c.src.database != "" && fields[0].GetString_().GetSval() == c.src.database {
		fields = fields[1:]
	}
	if len(fields) != 3 {
		return fields
	}
	c.src.apart = true
	if first := fields[0].GetString_().GetSval(); isSchema(first) || c.src.Names != nil && c.src.Names.HasSchema(first) || fields[2].GetAStar() != nil {
		return fields[1:]
	}
	return fields
}

func (c *converter) columnRef(r *pgquery.ColumnRef) (Expr, error) {
	pos := c.at(r.Location)
	fields := c.withoutSchema(r.Fields)
	names := make([]string, len(fields))
	for i, f := range fields {
		if f.GetAStar() != nil {
			if i == 1 {
				return &ColumnRef{At: At(pos), Name: names[0], Row: true}, nil
			}
			return nil, c.src.Fail(pos, StateSyntax, "", "* is not allowed here")
		}
		names[i] = f.GetString_().GetSval()
	}
	switch len(names) {
	case 1:
		return &ColumnRef{At: At(pos), Name: names[0]}, nil
	case 2:
		return &ColumnRef{At: At(pos), Table: names[0], Name: names[1]}, nil
	case 3:
		return &FieldOf{At: At(pos), Row: &ColumnRef{At: At(pos), Table: names[0], Name: names[1]}, Name: names[2], Dotted: true}, nil
	}
	if len(names) == 4 && names[1] == PublicSchema {
		return nil, c.src.otherDatabase(pos, strings.Join(names, "."))
	}
	return nil, c.src.Unsupported(pos, "write table.column", "the qualified name %q is not supported", strings.Join(names, "."))
}

func (c *converter) constant(k *pgquery.A_Const) (Expr, error) {
	l := &Constant{At: At(c.at(k.Location))}
	if k.Isnull {
		return l, nil
	}
	switch v := k.Val.(type) {
	case *pgquery.A_Const_Ival:
		l.Kind, l.Text = LitNumber, Itoa(v.Ival.GetIval())
	case *pgquery.A_Const_Fval:
		l.Kind, l.Text = LitNumber, v.Fval.GetFval()
	case *pgquery.A_Const_Boolval:
		l.Kind, l.Text = LitBool, "false"
		if v.Boolval.GetBoolval() {
			l.Text = "true"
		}
	case *pgquery.A_Const_Sval:
		l.Kind, l.Text = LitString, v.Sval.GetSval()
	default:
		return nil, c.src.Unsupported(l.Pos(), "", "bit strings are not supported")
	}
	return l, nil
}

func (c *converter) list(nodes []*pgquery.Node) ([]Expr, error) {
	out := make([]Expr, len(nodes))
	for i, n := range nodes {
		var err error
		if out[i], err = c.expr(n); err != nil {
			return nil, err
		}
	}
	return out, nil
}

func (c *converter) operator(a *pgquery.A_Expr) (Expr, error) {
	pos := At(c.at(a.Location))
	op := lastName(a.Name)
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
		return &Quantified{At: pos, Op: op, Any: a.Kind == pgquery.A_Expr_Kind_AEXPR_OP_ANY, Left: sides[0], Right: sides[1]}, nil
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
		return &DistinctFrom{At: pos, Left: left, Right: right, Not: a.Kind == pgquery.A_Expr_Kind_AEXPR_NOT_DISTINCT}, nil
	case pgquery.A_Expr_Kind_AEXPR_NULLIF:
		return &Call{At: pos, Name: "nullif", Args: []Expr{left, right}, Syntax: true}, nil
	}
	return &Operator{At: pos, Op: op, Left: left, Right: right}, nil
}

// rangeTest converts IN and BETWEEN.
func (c *converter) rangeTest(a *pgquery.A_Expr, pos At, op string) (Expr, error) {
	if holds, ok := pageRange(a); ok {
		return &Constant{At: pos, Kind: LitBool, Text: holds}, nil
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
		return &InList{At: pos, Arg: arg, List: list, Not: op == "<>"}, nil
	}
	b := &Between{At: pos, Arg: arg, Lo: list[0], Hi: list[1]}
	b.Symmetric = a.Kind == pgquery.A_Expr_Kind_AEXPR_BETWEEN_SYM || a.Kind == pgquery.A_Expr_Kind_AEXPR_NOT_BETWEEN_SYM
	b.Not = a.Kind == pgquery.A_Expr_Kind_AEXPR_NOT_BETWEEN || a.Kind == pgquery.A_Expr_Kind_AEXPR_NOT_BETWEEN_SYM
	return b, nil
}

func (c *converter) like(a *pgquery.A_Expr, pos At, left Expr) (Expr, error) {
	l := &Like{At: pos, Left: left, Insensitive: a.Kind == pgquery.A_Expr_Kind_AEXPR_ILIKE, Not: strings.HasPrefix(lastName(a.Name), "!")}
	var err error
	if f := a.Rexpr.GetFuncCall(); f != nil && lastName(f.Funcname) == "like_escape" && len(f.Args) == 2 && len(f.Funcname) == 2 {
		if l.Escape, err = c.expr(f.Args[1]); err != nil {
			return nil, err
		}
		l.Pattern, err = c.expr(f.Args[0])
		return l, err
	}
	l.Pattern, err = c.expr(a.Rexpr)
	return l, err
}

func (c *converter) logic(b *pgquery.BoolExpr) (Expr, error) {
	args, err := c.list(b.Args)
	l := &Logic{At: At(c.at(b.Location)), Args: args}
	switch b.Boolop {
	case pgquery.BoolExprType_AND_EXPR:
		l.Op = LogicAnd
	case pgquery.BoolExprType_OR_EXPR:
		l.Op = logicOr
	default:
		l.Op = LogicNot
	}
	return l, err
}

func (c *converter) booleanTest(b *pgquery.BooleanTest) (Expr, error) {
	arg, err := c.expr(b.Arg)
	t := &IsTest{At: At(c.at(b.Location)), Arg: arg}
	switch b.Booltesttype {
	case pgquery.BoolTestType_IS_TRUE:
		t.What = IsTrue
	case pgquery.BoolTestType_IS_NOT_TRUE:
		t.What, t.Not = IsTrue, true
	case pgquery.BoolTestType_IS_FALSE:
		t.What = IsFalse
	case pgquery.BoolTestType_IS_NOT_FALSE:
		t.What, t.Not = IsFalse, true
	case pgquery.BoolTestType_IS_NOT_UNKNOWN:
		t.What, t.Not = IsUnknown, true
	default:
		t.What = IsUnknown
	}
	return t, err
}

func (c *converter) caseExpr(k *pgquery.CaseExpr) (Expr, error) {
	out := &CaseOf{At: At(c.at(k.Location))}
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
		out.Whens = append(out.Whens, When{cond, then})
	}
	out.Else, err = c.optional(k.Defresult)
	return out, err
}

func (c *converter) syntaxCall(name string, location int32, args []*pgquery.Node) (Expr, error) {
	list, err := c.list(args)
	return &Call{At: At(c.at(location)), Name: name, Args: list, Syntax: true}, err
}

func (c *converter) valueFunction(f *pgquery.SQLValueFunction) (Expr, error) {
	pos := c.at(f.Location)
	switch f.Op {
	case pgquery.SQLValueFunctionOp_SVFOP_CURRENT_TIMESTAMP:
		return &Call{At: At(pos), Name: "now", Label: "current_timestamp", Syntax: true}, nil
	case pgquery.SQLValueFunctionOp_SVFOP_CURRENT_DATE, pgquery.SQLValueFunctionOp_SVFOP_LOCALTIMESTAMP, pgquery.SQLValueFunctionOp_SVFOP_LOCALTIME:
		name, typ := "localtimestamp", record.Timestamp
		switch f.Op {
		case pgquery.SQLValueFunctionOp_SVFOP_CURRENT_DATE:
			name, typ = "current_date", record.Date
		case pgquery.SQLValueFunctionOp_SVFOP_LOCALTIME:
			name, typ = "localtime", record.Time
		}
		return &CastTo{At: At(pos), Arg: &Call{At: At(pos), Name: "now", Label: name, Syntax: true}, Type: typ, Name: name}, nil
	case pgquery.SQLValueFunctionOp_SVFOP_CURRENT_TIMESTAMP_N:
		return nil, c.src.Unsupported(pos, "use date_trunc", "CURRENT_TIMESTAMP with a precision is not supported")
	}
	name := strings.TrimPrefix(f.Op.String(), "SVFOP_")
	if slices.Contains(SessionValues, strings.ToLower(name)) {
		return &Call{At: At(pos), Name: strings.ToLower(name), Syntax: true}, nil
	}
	return nil, c.src.Unsupported(pos, "", "%s is not supported", strings.TrimSuffix(name, "_N"))
}

func (c *converter) call(f *pgquery.FuncCall) (Expr, error) {
	pos := c.at(f.Location)
	name := lastName(f.Funcname)
	syntax := f.Funcformat == pgquery.CoercionForm_COERCE_SQL_SYNTAX
	made, own := "", false
	if !syntax {
		if made, own = c.functionAt(f, pos); own {
			args, err := c.list(f.Args)
			if f.FuncVariadic {
				err = c.notVariadic(f, name)
			}
			if err != nil {
				return nil, err
			}
			return c.callClauses(f, &Call{At: At(pos), Name: name, Args: args, Made: made, Own: true})
		}
	}
	if name == "timestampdiff" || name == "timestampadd" {
		if e, err := c.timestampCall(f, name); e != nil || err != nil {
			return e, err
		}
	}
	if bound := windowBoundOf[name]; bound != "" {
		return &ColumnRef{At: At(pos), Name: bound}, nil
	}
	if window, ok := strings.CutSuffix(name, "_rowtime"); ok && windowBoundOf[window+"_end"] != "" { // the last millisecond of the window
		last := &CastTo{At: At(pos), Arg: &Constant{At: At(pos), Kind: LitString, Text: "1 millisecond"}, Type: record.IntervalT, Name: "interval"}
		return &Operator{At: At(pos), Op: "-", Left: &ColumnRef{At: At(pos), Name: "window_end"}, Right: last}, nil
	}
	if f.FuncVariadic && f.Args[len(f.Args)-1].GetAArrayExpr() == nil {
		return c.variadic(f, name)
	}
	var row *pgquery.RowExpr
	if name == "count" && f.AggDistinct && len(f.Args) == 1 {
		row = f.Args[0].GetRowExpr()
	}
	var args []Expr
	var err error
	if row != nil {
		args, err = c.list(row.Args)
	} else {
		args, err = c.arguments(f, name)
	}
	if err != nil {
		return nil, err
	}
	return c.callClauses(f, &Call{At: At(pos), Name: name, Args: args, Row: row != nil, Syntax: syntax, IgnoreNulls: c.full[pos], Made: made})
}

// callClauses adds the clauses of an aggregate or a window function to a call.
func (c *converter) callClauses(f *pgquery.FuncCall, out *Call) (_ Expr, err error) {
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
func (c *converter) matchesAny(a *pgquery.A_Expr, pos At, patterns []*pgquery.Node) (Expr, error) {
	kind, op := pgquery.A_Expr_Kind_AEXPR_LIKE, logicOr
	if strings.HasSuffix(lastName(a.Name), "*") {
		kind = pgquery.A_Expr_Kind_AEXPR_ILIKE
	}
	if a.Kind == pgquery.A_Expr_Kind_AEXPR_OP_ALL {
		op = LogicAnd
	}
	left, err := c.expr(a.Lexpr)
	if err != nil {
		return nil, err
	}
	parts := make([]Expr, len(patterns))
	for i, p := range patterns {
		if name := lastName(a.Name); !strings.Contains(name, "~~") {
			pattern, err := c.expr(p)
			if err != nil {
				return nil, err
			}
			parts[i] = &Operator{At: pos, Op: name, Left: left, Right: pattern}
			continue
		}
		if parts[i], err = c.like(&pgquery.A_Expr{Kind: kind, Name: a.Name, Rexpr: p, Location: a.Location}, pos, left); err != nil {
			return nil, err
		}
	}
	return Joined(pos, op, parts), nil
}

func (c *converter) cast(t *pgquery.TypeCast) (Expr, error) {
	arg, err := c.expr(t.Arg)
	if err != nil {
		return nil, err
	}
	return c.castOf(t, arg)
}

// castOf is a cast of arg to the type that t names.
func (c *converter) castOf(t *pgquery.TypeCast, arg Expr) (Expr, error) {
	n := typeName{Name: lastName(t.TypeName.Names), At: c.at(t.TypeName.Location), Array: len(t.TypeName.ArrayBounds) > 0}
	if elem, ok := strings.CutPrefix(n.Name, "_"); ok && TypeNames[elem] != record.Unknown { // _int4 is what PostgreSQL's catalog calls int4[]
		n.Name, n.Array = elem, true
	}
	n.setModifiers(t.TypeName.Typmods)
	out := &CastTo{At: At(arg.Pos()), Arg: arg, Name: n.Name}
	if names := t.TypeName.Names; len(names) > 1 {
		n.schema = names[len(names)-2].GetString_().GetSval()
	}
	if out.Shadow = n.shadow(); out.Shadow != nil {
		out.Shadow.Name = StoredName(n.schema, n.Name)
	}
	if row, ok := c.rows[n.At]; ok {
		var err error
		out.Name = "row"
		out.Type, out.Row, err = row.column(c.src)
		return out, err
	}
	if t.Location >= 0 {
		out.At = At(c.at(t.Location))
	} else {
		out.At = At(n.At) // INTERVAL '...'
	}
	if t.TypeName.Setof {
		return nil, c.src.Unsupported(n.At, "", "SETOF is not supported")
	}
	if t, ok := CatalogTypes[n.Name]; ok {
		if list := namesIn(n, arg); list != nil {
			return list, nil
		}
		if out.Catalog, out.Type = t.Kind, t.Type; n.Array {
			out.Type = record.ArrayOf(t.Type)
		}
		return out, nil
	}
	out.Mods = n.modifiers()
	if n.Name == "interval" && len(n.mods) > 0 && !n.Array {
		var err error
		out.Unit, err = intervalUnit(c.src, n)
		n.mods = nil
		if err != nil {
			return nil, err
		}
	}
	if !n.known() && len(n.mods) == 0 {
		if names := t.TypeName.Names; len(names) > 1 {
			n.Name = StoredName(names[len(names)-2].GetString_().GetSval(), n.Name)
			n.Relation = n.Name
		} else {
			n.Relation = c.src.named(c.src.naming(&pgquery.RangeVar{}, n.At, n.Name, nameType))
		}
		out.Of = &n
		return out, nil
	}
	var err error
	if (n.Array || n.Name == geometryType) && len(n.mods) > 0 {
		out.Type, out.Elems, err = n.column(c.src)
		out.Mods = nil
		return out, err
	}
	out.Type, err = n.Resolve(c.src)
	return out, err
}

// subLink converts a query in an expression.
func (c *converter) subLink(s *pgquery.SubLink) (Expr, error) {
	c.subs++
	out := &Subquery{At: At(c.at(s.Location))}
	switch s.SubLinkType {
	case pgquery.SubLinkType_EXISTS_SUBLINK:
		out.Kind = SubExists
	case pgquery.SubLinkType_EXPR_SUBLINK:
		out.Kind = SubScalar
	case pgquery.SubLinkType_ANY_SUBLINK:
		out.Kind, out.Op = SubAny, lastName(s.OperName)
		if out.Op == "" || out.Op == "=" {
			out.Kind, out.Op = SubIn, "="
		}
	case pgquery.SubLinkType_ALL_SUBLINK:
		out.Kind, out.Op = SubAll, lastName(s.OperName)
		if out.Op == "<>" {
			out.Kind, out.Not, out.Op = SubIn, true, "="
		}
	case pgquery.SubLinkType_ARRAY_SUBLINK:
		out.Kind = SubArray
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
