package syntax

import (
	"strings"

	"github.com/millrace/millrace/record"
	pgquery "github.com/pganalyze/pg_query_go/v6"
)

// known reports whether the name is that of a built-in type. The name of an unsupported type is free for a user-defined one.
func (n typeName) known() bool {
	_, ours := TypeNames[n.Name]
	return ours || DeclaredKinds[n.Name] != record.DeclaredNothing
}

// Populates returns "record" for jsonb_populate_record, "recordset" for jsonb_populate_recordset, and "" for other functions.
func Populates(name string) string {
	for _, prefix := range []string{"jsonb_populate_", "json_populate_"} {
		if kind, ok := strings.CutPrefix(name, prefix); ok && (kind == "record" || kind == "recordset") {
			return kind
		}
	}
	return ""
}

// populated converts jsonb_populate_record(base, j) and jsonb_populate_recordset(base, j) in FROM: a subquery that takes the rows apart.
func (c *converter) populated(r *pgquery.RangeFunction, fn *pgquery.FuncCall) (*FromItem, error) {
	pos, name := At(c.at(fn.Location)), lastName(fn.Funcname)
	if len(fn.Args) != 2 || r.Ordinality {
		return nil, c.src.Fail(pos.Pos(), StateNoFunction, "write "+name+"(NULL::table, json)", "%s takes a row and a JSON value", name)
	}
	args, err := c.list(fn.Args)
	if err != nil {
		return nil, err
	}
	out := &Select{Base: Base{Src: c.src, From: pos.Pos(), To: c.to}, At: pos.Pos()}
	if Populates(name) == "recordset" {
		if l, ok := args[1].(*Constant); ok {
			args[1] = &CastTo{At: l.At, Arg: l, Type: record.JSONB, Name: "jsonb"}
		}
		elements := &FromItem{At: pos, Kind: FromFunction, Name: "jsonb_array_elements", NameAt: pos.Pos(), Args: args[1:], Lateral: true, Alias: "value"}
		out.From, args = []*FromItem{elements}, []Expr{args[0], &ColumnRef{At: pos, Name: "value"}}
	}
	out.Items = []SelectItem{{Expr: &AllFields{At: pos, Row: &Call{At: pos, Name: "jsonb_populate_record", Args: args}}}}
	f := &FromItem{At: pos, Kind: FromSubquery, Sub: out, Lateral: true, NameAt: pos.Pos()}
	c.alias(f, r.Alias)
	if f.Alias == "" {
		f.Alias = name
	}
	return f, nil
}
