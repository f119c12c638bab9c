package convert

import (
	pgquery "github.com/pganalyze/pg_query_go/v6"

	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
)

// populated converts jsonb_populate_record(base, j) and jsonb_populate_recordset(base, j) in FROM: a subquery that takes the rows apart.
func (c *converter) populated(r *pgquery.RangeFunction, fn *pgquery.FuncCall) (*syntax.FromItem, error) {
	pos, name := syntax.At(c.at(fn.Location)), LastName(fn.Funcname)
	if len(fn.Args) != 2 || r.Ordinality {
		return nil, c.src.Fail(pos.Pos(), syntax.StateNoFunction, "write "+name+"(NULL::table, json)", "%s takes a row and a JSON value", name)
	}
	args, err := c.list(fn.Args)
	if err != nil {
		return nil, err
	}
	out := &syntax.Select{Base: syntax.Base{Src: c.src, From: pos.Pos(), To: c.to}, At: pos.Pos()}
	if syntax.Populates(name) == "recordset" {
		if l, ok := args[1].(*syntax.Constant); ok {
			args[1] = &syntax.CastTo{At: l.At, Arg: l, Type: record.JSONB, Name: "jsonb"}
		}
		elements := &syntax.FromItem{At: pos, Kind: syntax.FromFunction, Name: "jsonb_array_elements", NameAt: pos.Pos(), Args: args[1:], Lateral: true, Alias: "value"}
		out.From, args = []*syntax.FromItem{elements}, []syntax.Expr{args[0], &syntax.ColumnRef{At: pos, Name: "value"}}
	}
	out.Items = []syntax.SelectItem{{Expr: &syntax.AllFields{At: pos, Row: &syntax.Call{At: pos, Name: "jsonb_populate_record", Args: args}}}}
	f := &syntax.FromItem{At: pos, Kind: syntax.FromSubquery, Sub: out, Lateral: true, NameAt: pos.Pos()}
	c.alias(f, r.Alias)
	if f.Alias == "" {
		f.Alias = name
	}
	return f, nil
}
