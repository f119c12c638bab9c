package convert

import (
	"strconv"

	pgquery "github.com/pganalyze/pg_query_go/v6"

	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
)

// jsonTable converts JSON_TABLE(doc, path COLUMNS (...)): a subquery over the items that JSON_QUERY finds in the document, whose
// columns are JSON_VALUE, JSON_QUERY and JSON_EXISTS of each item.
func (c *converter) jsonTable(t *pgquery.JsonTable) (*syntax.FromItem, error) {
	pos := syntax.At(c.at(t.Location))
	b := &jsonTable{c: c, pos: pos, passing: t.Passing, onError: t.OnError}
	if e := t.OnError; e != nil && e.Btype != pgquery.JsonBehaviorType_JSON_BEHAVIOR_ERROR && e.Btype != pgquery.JsonBehaviorType_JSON_BEHAVIOR_EMPTY &&
		e.Btype != pgquery.JsonBehaviorType_JSON_BEHAVIOR_EMPTY_ARRAY {
		return nil, c.src.Fail(c.at(e.Location), syntax.StateSyntax, "valid values are ERROR and EMPTY", "invalid ON ERROR behavior of JSON_TABLE")
	}
	b.out = &syntax.Select{Base: syntax.Base{Src: c.src, From: pos.Pos(), To: c.to}, At: pos.Pos()}
	from, err := b.level(t.ContextItem, t.Pathspec, t.Columns)
	if err != nil {
		return nil, err
	}
	b.out.From = []*syntax.FromItem{from}
	f := &syntax.FromItem{At: pos, Kind: syntax.FromSubquery, Sub: b.out, Lateral: true, NameAt: pos.Pos()}
	if c.alias(f, t.Alias); f.Alias == "" {
		f.Alias = "json_table"
	}
	return f, nil
}

// jsonTable is a JSON_TABLE that is being converted.
type jsonTable struct {
	c       *converter
	pos     syntax.At
	passing []*pgquery.Node
	onError *pgquery.JsonBehavior
	out     *syntax.Select
	levels  int
}

// level adds the columns of one path, then those of the paths nested in it, and returns where their rows come from.
func (b *jsonTable) level(doc *pgquery.JsonValueExpr, path *pgquery.JsonTablePathSpec, columns []*pgquery.Node) (*syntax.FromItem, error) {
	b.levels++
	item, number := "json_item_"+strconv.Itoa(b.levels), "json_number_"+strconv.Itoa(b.levels)
	found := &pgquery.JsonFuncExpr{Op: pgquery.JsonExprOp_JSON_QUERY_OP, ContextItem: doc, Pathspec: path.String_, Passing: b.passing, Wrapper: pgquery.JsonWrapper_JSW_UNCONDITIONAL}
	if b.onError.GetBtype() == pgquery.JsonBehaviorType_JSON_BEHAVIOR_ERROR {
		found.OnError = b.onError
	}
	items, err := b.c.jsonQuery(found)
	if err != nil {
		return nil, err
	}
	from := &syntax.FromItem{At: b.pos, Kind: syntax.FromFunction, Name: "jsonb_array_elements", NameAt: b.pos.Pos(), Args: []syntax.Expr{items}, Lateral: true, Ordinality: true,
		Alias: item, Columns: []string{item, number}}
	value := &pgquery.JsonValueExpr{RawExpr: pgquery.MakeColumnRefNode([]*pgquery.Node{pgquery.MakeStrNode(item)}, -1)}
	var nested *pgquery.JsonTableColumn
	for _, n := range columns {
		switch col := n.GetJsonTableColumn(); {
		case col.Coltype != pgquery.JsonTableColumnType_JTC_NESTED:
			e, err := b.column(col, value, number)
			if err != nil {
				return nil, err
			}
			b.out.Items = append(b.out.Items, syntax.SelectItem{Expr: e, Alias: col.Name})
		case nested != nil:
			return nil, b.c.src.Unsupported(b.c.at(col.Location), "write a separate JSON_TABLE for each path", "sibling NESTED PATH clauses are not supported")
		default:
			nested = col
		}
	}
	if nested == nil {
		return from, nil
	}
	inner, err := b.level(value, nested.Pathspec, nested.Columns)
	if err != nil {
		return nil, err
	}
	return &syntax.FromItem{At: b.pos, Kind: syntax.FromJoin, Join: syntax.SyntaxLeft, Left: from, Right: inner, On: &syntax.Constant{At: b.pos, Kind: syntax.LitBool, Text: "true"}}, nil
}

func (b *jsonTable) column(col *pgquery.JsonTableColumn, item *pgquery.JsonValueExpr, number string) (syntax.Expr, error) {
	if col.Coltype == pgquery.JsonTableColumnType_JTC_FOR_ORDINALITY {
		return &syntax.ColumnRef{At: b.pos, Name: number}, nil
	}
	f := &pgquery.JsonFuncExpr{Op: pgquery.JsonExprOp_JSON_VALUE_OP, ContextItem: item, Passing: b.passing, OnEmpty: col.OnEmpty, OnError: col.OnError,
		Wrapper: col.Wrapper, Quotes: col.Quotes, Location: col.Location}
	if f.Pathspec = col.Pathspec.GetString_(); f.Pathspec == nil {
		name := record.AppendJSONValue(nil, record.Value{Type: record.Text, Bytes: []byte(col.Name)})
		f.Pathspec = pgquery.MakeAConstStrNode("$."+string(name), col.Location)
	}
	if col.Coltype == pgquery.JsonTableColumnType_JTC_EXISTS {
		f.Op = pgquery.JsonExprOp_JSON_EXISTS_OP
		e, err := b.c.jsonQuery(f)
		if err != nil {
			return nil, err
		}
		return b.c.castOf(&pgquery.TypeCast{TypeName: col.TypeName, Location: -1}, e)
	}
	name := LastName(col.TypeName.Names)
	if len(col.TypeName.ArrayBounds) > 0 || syntax.TypeNames[name] == record.JSONB || col.Coltype == pgquery.JsonTableColumnType_JTC_FORMATTED ||
		col.Wrapper > pgquery.JsonWrapper_JSW_UNSPEC || col.Quotes > pgquery.JsonQuotes_JS_QUOTES_UNSPEC {
		f.Op = pgquery.JsonExprOp_JSON_QUERY_OP
	}
	f.Output = &pgquery.JsonOutput{TypeName: col.TypeName}
	return b.c.jsonQuery(f)
}
