package expr

import (
	"math"
	"testing"

	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// With a constant field, date_trunc reuses the result of the row before. Each row must still get the result that it has alone.
func TestTruncOfConsecutiveRows(t *testing.T) {
	const hour = 3600 * record.MicrosPerSecond
	schema := record.Schema{{Type: record.TimestampTZ}}
	rows := record.NewDelta(schema, 0)
	for _, at := range []int64{5, 0, hour - 1, hour, 1, -1, -hour, -hour - 1, math.MinInt64, 7, math.MaxInt64, 40 * 24 * hour, 40*24*hour + 1} {
		rows.Cols[0].AppendInt(at)
		rows.N++
	}
	for _, field := range []string{"microseconds", "second", "hour", "day", "month"} {
		name := plan.Expr{Kind: plan.ExprConst, Type: record.Text, Const: &record.Value{Type: record.Text, Bytes: []byte(field)}}
		call := plan.Expr{Kind: plan.ExprCall, Type: record.TimestampTZ, Func: "date_trunc", Args: []plan.Expr{name, {Kind: plan.ExprCol, Type: record.TimestampTZ}}}
		compiled, err := Compile(&call, schema, Statement{}, kernel.NewFaults(kernel.AdHoc))
		if err != nil {
			t.Fatal(err)
		}
		together := compiled.Eval(rows)
		for i := range rows.N {
			call.Args[1] = plan.Expr{Kind: plan.ExprConst, Type: record.TimestampTZ, Const: new(rows.Cols[0].Value(i))}
			if alone, err := Evaluate(&call); err != nil || together.Col.Ints[i] != alone.Int {
				t.Errorf("date_trunc(%q, %d) is %d after other rows, and %d alone: %v", field, rows.Cols[0].Ints[i], together.Col.Ints[i], alone.Int, err)
			}
		}
	}
}
