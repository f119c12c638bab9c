package convert

import (
	"cmp"

	pgquery "github.com/pganalyze/pg_query_go/v6"

	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
)

// promQLColumns are the columns of the table function promql.
var promQLColumns = record.Schema{
	{Name: "time", Type: record.TimestampTZ}, {Name: "name", Type: record.Text}, {Name: "labels", Type: record.JSONB},
	{Name: "value", Type: record.Double}, {Name: "series", Type: record.Text},
}

// promQL converts promql(query [, time]) and promql(query, start, end [, step]) to a subquery that unpacks the result of a system function.
func (c *converter) promQL(f *syntax.FromItem, fn *pgquery.FuncCall, args []syntax.Expr) (*syntax.FromItem, error) {
	at := syntax.At(f.NameAt)
	stored, qualified := c.functionAt(fn, f.NameAt)
	if qualified || len(args) < 1 || len(args) > 4 {
		return c.oneRow(f, fn)
	}
	if stored != "" {
		var err error
		if f.UserDefined, err = c.oneRow(new(*f), fn); err != nil {
			return nil, err
		}
	}
	rows := &syntax.FromItem{
		At: at, Kind: syntax.FromFunction, Name: "jsonb_array_elements", NameAt: f.NameAt, Lateral: true, Alias: "value",
		Args: []syntax.Expr{&syntax.Call{At: at, Name: syntax.PromQLFunction, Args: args}},
	}
	f.Kind, f.Lateral, f.Alias = syntax.FromSubquery, true, cmp.Or(f.Alias, f.Name)
	f.Sub = &syntax.Select{Base: syntax.Base{Src: c.src, From: f.NameAt, To: c.to}, At: f.NameAt, From: []*syntax.FromItem{rows}}
	for _, column := range promQLColumns {
		member := &syntax.Operator{At: at, Op: "->>", Left: &syntax.ColumnRef{At: at, Name: "value"}, Right: &syntax.Constant{At: at, Kind: syntax.LitString, Text: column.Name}}
		if column.Type == record.JSONB {
			member.Op = "->"
		}
		f.Sub.Items = append(f.Sub.Items, syntax.SelectItem{Expr: &syntax.CastTo{At: at, Arg: member, Type: column.Type, Name: column.Type.String()}, Alias: column.Name})
	}
	return f, nil
}
