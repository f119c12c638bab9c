package convert

import (
	pgquery "github.com/pganalyze/pg_query_go/v6"

	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
)

// jsonSyntax converts what SQL/JSON has a syntax for; both results are nil: n is something else. What jsonb_build_object, to_jsonb and the like do as
// well becomes a call of these.
func (c *converter) jsonSyntax(n *pgquery.Node) (syntax.Expr, error) {
	switch n := n.GetNode().(type) {
	case *pgquery.Node_JsonFuncExpr:
		return c.jsonQuery(n.JsonFuncExpr)
	case *pgquery.Node_JsonIsPredicate:
		return c.isJSON(n.JsonIsPredicate)
	case *pgquery.Node_JsonObjectConstructor:
		return c.jsonObject(n.JsonObjectConstructor)
	case *pgquery.Node_JsonArrayConstructor:
		return c.jsonArray(n.JsonArrayConstructor)
	case *pgquery.Node_JsonArrayQueryConstructor:
		return nil, c.src.Unsupported(c.at(n.JsonArrayQueryConstructor.Location), "write (SELECT jsonb_agg(x) FROM ...)", "JSON_ARRAY of a query is not supported")
	case *pgquery.Node_JsonObjectAgg:
		return c.jsonObjectAgg(n.JsonObjectAgg)
	case *pgquery.Node_JsonArrayAgg:
		return c.jsonArrayAgg(n.JsonArrayAgg)
	case *pgquery.Node_JsonParseExpr:
		pos := syntax.At(c.at(n.JsonParseExpr.Location))
		if n.JsonParseExpr.UniqueKeys {
			return nil, c.noUniqueKeys(pos, "JSON")
		}
		return c.asJSON(pos, "json", n.JsonParseExpr.Expr.RawExpr)
	case *pgquery.Node_JsonScalarExpr:
		arg, err := c.expr(n.JsonScalarExpr.Expr)
		if l, ok := arg.(*syntax.Constant); ok && (l.Kind == syntax.LitString || l.Kind == syntax.LitNull) {
			arg = &syntax.CastTo{At: l.At, Arg: l, Type: record.Text, Name: "text"}
		}
		return &syntax.Call{At: syntax.At(c.at(n.JsonScalarExpr.Location)), Name: "to_jsonb", Label: "json_scalar", Args: []syntax.Expr{arg}}, err
	case *pgquery.Node_JsonSerializeExpr:
		pos := syntax.At(c.at(n.JsonSerializeExpr.Location))
		doc, err := c.asJSON(pos, "json_serialize", n.JsonSerializeExpr.Expr.RawExpr)
		if err != nil {
			return nil, err
		}
		if n.JsonSerializeExpr.Output == nil {
			return &syntax.CastTo{At: pos, Arg: doc, Type: record.Text, Name: "text"}, nil
		}
		return c.jsonOutput(doc, n.JsonSerializeExpr.Output)
	}
	return nil, nil
}

func (c *converter) noUniqueKeys(pos syntax.At, what string) error {
	return c.src.Unsupported(pos.Pos(), "omit it; if a key is duplicated, the last value is used", "WITH UNIQUE KEYS in %s is not supported", what)
}

// asJSON is a cast to jsonb, as a column of this name.
func (c *converter) asJSON(pos syntax.At, label string, n *pgquery.Node) (syntax.Expr, error) {
	arg, err := c.expr(n)
	if err != nil {
		return nil, err
	}
	doc := &syntax.CastTo{At: syntax.At(arg.Pos()), Arg: arg, Type: record.JSONB, Name: "jsonb"}
	return &syntax.Call{At: pos, Name: "to_jsonb", Label: label, Args: []syntax.Expr{doc}}, nil
}

// jsonValue converts a value that is to be a part of JSON; FORMAT JSON says that it is JSON, whatever its type.
func (c *converter) jsonValue(v *pgquery.JsonValueExpr) (syntax.Expr, error) {
	arg, err := c.expr(v.RawExpr)
	if err == nil && v.Format.GetFormatType() == pgquery.JsonFormatType_JS_FORMAT_JSON {
		arg = &syntax.CastTo{At: syntax.At(arg.Pos()), Arg: arg, Type: record.JSONB, Name: "jsonb"}
	}
	return arg, err
}

// jsonOutput is the clause RETURNING of what makes JSON.
func (c *converter) jsonOutput(e syntax.Expr, out *pgquery.JsonOutput) (syntax.Expr, error) {
	if out == nil || out.TypeName == nil {
		return e, nil
	}
	cast, err := c.castOf(&pgquery.TypeCast{TypeName: out.TypeName, Location: -1}, e)
	if err != nil {
		return nil, err
	}
	switch to := cast.(*syntax.CastTo); to.Type {
	case record.JSONB:
		return e, nil
	case record.Text:
		return to, nil
	default:
		return nil, c.src.Unsupported(c.at(out.TypeName.Location), "use JSONB or TEXT", "%s is not supported as a JSON result type", to.Type)
	}
}

func (c *converter) isJSON(p *pgquery.JsonIsPredicate) (syntax.Expr, error) {
	arg, err := c.expr(p.Expr)
	if err != nil {
		return nil, err
	}
	kind := "value"
	switch p.ItemType {
	case pgquery.JsonValueType_JS_TYPE_OBJECT:
		kind = "object"
	case pgquery.JsonValueType_JS_TYPE_ARRAY:
		kind = "array"
	case pgquery.JsonValueType_JS_TYPE_SCALAR:
		kind = "scalar"
	}
	if p.UniqueKeys {
		kind += " unique"
	}
	pos := syntax.At(arg.Pos())
	return &syntax.Call{At: pos, Name: "is_json", Label: "?column?", Args: []syntax.Expr{arg, &syntax.Constant{At: pos, Kind: syntax.LitString, Text: kind}}, Syntax: true}, nil
}

func (c *converter) jsonObject(o *pgquery.JsonObjectConstructor) (syntax.Expr, error) {
	out := &syntax.Call{At: syntax.At(c.at(o.Location)), Name: "jsonb_build_object", Label: "json_object", Syntax: true}
	if o.Unique {
		return nil, c.noUniqueKeys(out.At, "JSON_OBJECT")
	}
	if o.AbsentOnNull {
		out.Name = "json_object_absent"
	}
	for _, n := range o.Exprs {
		pair, err := c.jsonPair(n.GetJsonKeyValue())
		if err != nil {
			return nil, err
		}
		out.Args = append(out.Args, pair...)
	}
	return c.jsonOutput(out, o.Output)
}

func (c *converter) jsonPair(kv *pgquery.JsonKeyValue) ([]syntax.Expr, error) {
	key, err := c.expr(kv.Key)
	if err != nil {
		return nil, err
	}
	value, err := c.jsonValue(kv.Value)
	return []syntax.Expr{key, value}, err
}

func (c *converter) jsonArray(a *pgquery.JsonArrayConstructor) (syntax.Expr, error) {
	out := &syntax.Call{At: syntax.At(c.at(a.Location)), Name: "jsonb_build_array", Label: "json_array", Syntax: true}
	if a.AbsentOnNull {
		out.Name = "json_array_absent"
	}
	for _, n := range a.Exprs {
		e, err := c.jsonValue(n.GetJsonValueExpr())
		if err != nil {
			return nil, err
		}
		out.Args = append(out.Args, e)
	}
	return c.jsonOutput(out, a.Output)
}

func (c *converter) jsonObjectAgg(a *pgquery.JsonObjectAgg) (syntax.Expr, error) {
	if a.Unique {
		return nil, c.noUniqueKeys(syntax.At(c.at(a.Constructor.Location)), "JSON_OBJECTAGG")
	}
	pair, err := c.jsonPair(a.Arg)
	if err != nil {
		return nil, err
	}
	return c.jsonAggregate(a.Constructor, &syntax.Call{Name: "jsonb_object_agg", Label: "json_objectagg", Args: pair}, a.AbsentOnNull, "{}")
}

func (c *converter) jsonArrayAgg(a *pgquery.JsonArrayAgg) (syntax.Expr, error) {
	arg, err := c.jsonValue(a.Arg)
	if err != nil {
		return nil, err
	}
	return c.jsonAggregate(a.Constructor, &syntax.Call{Name: "jsonb_agg", Label: "json_arrayagg", Args: []syntax.Expr{arg}}, a.AbsentOnNull, "[]")
}

// jsonAggregate gives agg the clauses that it shares with all aggregates. With ABSENT ON NULL its last argument may not be NULL; if it
// always is the result is empty, and NULL only where there are no rows.
func (c *converter) jsonAggregate(a *pgquery.JsonAggConstructor, agg *syntax.Call, absent bool, empty string) (syntax.Expr, error) {
	agg.At = syntax.At(c.at(a.Location))
	var err error
	if agg.Order, err = c.sortClause(a.AggOrder); err != nil {
		return nil, err
	}
	if agg.Filter, err = c.optional(a.AggFilter); err != nil {
		return nil, err
	}
	if a.Over != nil {
		if agg.Over, err = c.windowDef(a.Over); err != nil {
			return nil, err
		}
	}
	if !absent {
		return c.jsonOutput(agg, a.Output)
	}
	rows := &syntax.Call{At: agg.At, Name: "count", Star: true, Filter: agg.Filter, Over: agg.Over}
	there := syntax.Expr(&syntax.IsTest{At: agg.At, Arg: agg.Args[len(agg.Args)-1], What: syntax.IsNull, Not: true, Whole: true})
	if agg.Filter != nil {
		there = syntax.Joined(agg.At, syntax.LogicAnd, []syntax.Expr{agg.Filter, there})
	}
	agg.Filter = there
	some := &syntax.Operator{At: agg.At, Op: ">", Left: rows, Right: &syntax.Constant{At: agg.At, Kind: syntax.LitNumber, Text: "0"}}
	none := &syntax.CastTo{At: agg.At, Arg: &syntax.Constant{At: agg.At, Kind: syntax.LitString, Text: empty}, Type: record.JSONB, Name: "jsonb"}
	either := []syntax.Expr{agg, &syntax.CaseOf{At: agg.At, Whens: []syntax.When{{Cond: some, Then: none}}}}
	return c.jsonOutput(&syntax.Call{At: agg.At, Name: "coalesce", Label: agg.Label, Args: either, Syntax: true}, a.Output)
}

// jsonQuery converts JSON_VALUE, JSON_QUERY and JSON_EXISTS.
func (c *converter) jsonQuery(f *pgquery.JsonFuncExpr) (syntax.Expr, error) {
	e := &syntax.JsonQuery{At: syntax.At(c.at(f.Location)), Name: "JSON_VALUE", Type: record.Text}
	switch f.Op {
	case pgquery.JsonExprOp_JSON_EXISTS_OP:
		e.Name, e.Type = "JSON_EXISTS", record.Boolean
	case pgquery.JsonExprOp_JSON_QUERY_OP:
		e.Name, e.Type = "JSON_QUERY", record.JSONB
	}
	var err error
	if e.Doc, err = c.expr(f.ContextItem.RawExpr); err != nil {
		return nil, err
	}
	if e.Path, err = c.expr(f.Pathspec); err != nil {
		return nil, err
	}
	for _, n := range f.Passing {
		arg := n.GetJsonArgument()
		v, err := c.jsonValue(arg.Val)
		if err != nil {
			return nil, err
		}
		e.Passing = append(e.Passing, syntax.SelectItem{Expr: v, Alias: arg.Name})
	}
	if err := c.jsonReturning(e, f.Output); err != nil {
		return nil, err
	}
	switch f.Wrapper {
	case pgquery.JsonWrapper_JSW_UNCONDITIONAL:
		e.How.Wrap = true
	case pgquery.JsonWrapper_JSW_CONDITIONAL:
		e.How.WrapSeveral = true
	}
	e.How.OmitQuotes = f.Quotes == pgquery.JsonQuotes_JS_QUOTES_OMIT
	if e.How.OmitQuotes && (e.How.Wrap || e.How.WrapSeveral) {
		return nil, c.src.Fail(e.Pos(), syntax.StateSyntax, "", "SQL/JSON QUOTES behavior must not be specified when WITH WRAPPER is used")
	}
	if e.OnEmpty, e.How.ErrorOnEmpty, err = c.jsonBehavior(e, f.OnEmpty, "ON EMPTY"); err != nil {
		return nil, err
	}
	e.OnError, e.How.ErrorOnError, err = c.jsonBehavior(e, f.OnError, "ON ERROR")
	return e, err
}

// jsonReturning sets the type of e, with what a column of it would declare.
func (c *converter) jsonReturning(e *syntax.JsonQuery, out *pgquery.JsonOutput) error {
	if out == nil || out.TypeName == nil {
		return nil
	}
	t := out.TypeName
	n := syntax.TypeName{Name: LastName(t.Names), At: c.at(t.Location), Array: len(t.ArrayBounds) > 0}
	setModifiers(&n, t.Typmods)
	_, row := c.rows[n.At]
	switch {
	case row || n.Name == "record":
		return c.src.Unsupported(n.At, "return JSONB, and extract its fields with jsonb_to_record", "a row in RETURNING is not supported")
	case n.Array && e.Name == "JSON_VALUE":
		return c.src.Unsupported(n.At, "use JSON_QUERY", "an array in RETURNING of JSON_VALUE is not supported")
	case n.Name == "interval" && len(n.Mods) > 0:
		return c.src.Unsupported(n.At, "omit it", "a precision of INTERVAL in RETURNING is not supported")
	case syntax.UnsupportedTypes[n.Name] != "":
		_, err := n.Resolve(c.src)
		return err
	case out.Returning.GetFormat().GetFormatType() == pgquery.JsonFormatType_JS_FORMAT_JSON && e.Name == "JSON_VALUE":
		return c.src.Fail(n.At, syntax.StateSyntax, "", "cannot specify FORMAT JSON in RETURNING clause of JSON_VALUE()")
	}
	var err error
	e.Type, e.How.As, err = n.ResolveColumn(c.src)
	return err
}

// jsonBehavior converts what stands before ON EMPTY or ON ERROR; instead nil: NULL, or what JSON_EXISTS has without the clause.
func (c *converter) jsonBehavior(e *syntax.JsonQuery, b *pgquery.JsonBehavior, clause string) (instead syntax.Expr, fails bool, err error) {
	if b == nil {
		return nil, false, nil
	}
	pos, exists := syntax.At(c.at(b.Location)), e.Name == "JSON_EXISTS"
	empty := &syntax.CastTo{At: pos, Arg: &syntax.Constant{At: pos, Kind: syntax.LitString, Text: "[]"}, Type: record.JSONB, Name: "jsonb"}
	switch b.Btype {
	case pgquery.JsonBehaviorType_JSON_BEHAVIOR_ERROR:
		return nil, true, nil
	case pgquery.JsonBehaviorType_JSON_BEHAVIOR_NULL:
		if !exists {
			return nil, false, nil
		}
	case pgquery.JsonBehaviorType_JSON_BEHAVIOR_DEFAULT:
		if !exists {
			instead, err = c.expr(b.Expr)
			return instead, false, err
		}
	case pgquery.JsonBehaviorType_JSON_BEHAVIOR_EMPTY, pgquery.JsonBehaviorType_JSON_BEHAVIOR_EMPTY_ARRAY:
		if e.Name == "JSON_QUERY" {
			return empty, false, nil
		}
	case pgquery.JsonBehaviorType_JSON_BEHAVIOR_EMPTY_OBJECT:
		if e.Name == "JSON_QUERY" {
			empty.Arg = &syntax.Constant{At: pos, Kind: syntax.LitString, Text: "{}"}
			return empty, false, nil
		}
	case pgquery.JsonBehaviorType_JSON_BEHAVIOR_TRUE:
		if exists {
			return &syntax.Constant{At: pos, Kind: syntax.LitBool, Text: "true"}, false, nil
		}
	case pgquery.JsonBehaviorType_JSON_BEHAVIOR_FALSE:
		if exists {
			return &syntax.Constant{At: pos, Kind: syntax.LitBool, Text: "false"}, false, nil
		}
	case pgquery.JsonBehaviorType_JSON_BEHAVIOR_UNKNOWN:
		if exists {
			return &syntax.Constant{At: pos}, false, nil
		}
	}
	hint := map[string]string{"JSON_VALUE": "ERROR, NULL, or DEFAULT expression", "JSON_QUERY": "ERROR, NULL, EMPTY ARRAY, EMPTY OBJECT, or DEFAULT expression", "JSON_EXISTS": "ERROR, TRUE, FALSE, or UNKNOWN"}[e.Name]
	return nil, false, c.src.Fail(pos.Pos(), syntax.StateSyntax, "valid values are "+hint, "invalid %s behavior of %s", clause, e.Name)
}
