package convert

import (
	"strconv"

	pgquery "github.com/pganalyze/pg_query_go/v6"

	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
)

// timestampUnit is a unit of TIMESTAMPDIFF and TIMESTAMPADD.
type timestampUnit struct {
	length string // as an interval
	count  int    // of seconds, or of months
	months bool
}

var timestampUnits = map[string]timestampUnit{
	"second": {"1 second", 1, false}, "minute": {"1 minute", 60, false}, "hour": {"1 hour", 3600, false}, "day": {"1 day", 86400, false}, "week": {"7 days", 7 * 86400, false},
	"month": {"1 month", 1, true}, "quarter": {"3 months", 3, true}, "year": {"1 year", 12, true},
}

// timestampCall converts Flink's TIMESTAMPDIFF(DAY, a, b), how many whole days lie between a and b, and TIMESTAMPADD(DAY, n, a); nil: it isn't
// written so.
func (c *converter) timestampCall(f *pgquery.FuncCall, name string) (syntax.Expr, error) {
	if len(f.Args) != 3 || f.Args[0].GetColumnRef() == nil {
		return nil, nil
	}
	unit, ok := timestampUnits[LastName(f.Args[0].GetColumnRef().Fields)]
	if !ok {
		return nil, nil
	}
	args, err := c.list(f.Args[1:])
	if err != nil {
		return nil, err
	}
	pos := syntax.At(c.at(f.Location))
	for i, arg := range args {
		if _, bare := arg.(*syntax.Constant); name == "timestampdiff" || bare && i == 1 {
			args[i] = &syntax.CastTo{At: syntax.At(arg.Pos()), Arg: arg, Type: record.Timestamp, Name: "timestamp"}
		}
	}
	if name == "timestampadd" {
		length := &syntax.CastTo{At: pos, Arg: &syntax.Constant{At: pos, Kind: syntax.LitString, Text: unit.length}, Type: record.IntervalT, Name: "interval"}
		return &syntax.Operator{At: pos, Op: "+", Left: args[1], Right: &syntax.Operator{At: pos, Op: "*", Left: args[0], Right: length}}, nil
	}
	number := func(n int) syntax.Expr {
		return &syntax.Constant{At: pos, Kind: syntax.LitNumber, Text: strconv.Itoa(n)}
	}
	part := func(field string, of syntax.Expr) syntax.Expr {
		return &syntax.Call{At: pos, Name: "extract", Args: []syntax.Expr{&syntax.Constant{At: pos, Kind: syntax.LitString, Text: field}, of}, Syntax: true}
	}
	total := part("epoch", &syntax.Operator{At: pos, Op: "-", Left: args[1], Right: args[0]})
	if unit.months {
		age := &syntax.Call{At: pos, Name: "age", Args: []syntax.Expr{args[1], args[0]}}
		total = &syntax.Operator{At: pos, Op: "+", Left: &syntax.Operator{At: pos, Op: "*", Left: part("year", age), Right: number(12)}, Right: part("month", age)}
	}
	whole := &syntax.Call{At: pos, Name: "div", Label: name, Args: []syntax.Expr{total, number(unit.count)}}
	return &syntax.CastTo{At: pos, Arg: whole, Type: record.BigInt, Name: "int8"}, nil
}
