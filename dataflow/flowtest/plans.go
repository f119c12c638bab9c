package flowtest

import (
	"fmt"

	"github.com/millrace/millrace/dataflow/number"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// ScanOp returns a scan of a stream.
func ScanOp(s record.Schema) plan.Op {
	columns := make([]string, len(s))
	for i := range s {
		columns[i] = s[i].Name
	}
	return plan.Op{Kind: plan.OpScan, Schema: s, Scan: &plan.Scan{Kind: plan.ScanStream, Name: "s", Columns: columns}}
}

// Col returns an expression that reads column i of s.
func Col(s record.Schema, i int) plan.Expr {
	return plan.Expr{Kind: plan.ExprCol, Type: s[i].Type, Col: i}
}

// AggSchema returns the output schema of an aggregation.
func AggSchema(in record.Schema, a *plan.Aggregate) record.Schema {
	var out record.Schema
	for i, k := range a.Keys {
		f := in[k]
		if f.Name == "" {
			f.Name = fmt.Sprint("k", i)
		}
		out = append(out, f)
	}
	for i, agg := range a.Aggs {
		if a.Phase == plan.AggPartial {
			for j, t := range agg.PartialTypes() {
				out = append(out, record.Field{Name: fmt.Sprint("p", i, "_", j), Type: t})
			}
		} else {
			out = append(out, record.Field{Name: fmt.Sprint("a", i), Type: agg.Type})
		}
	}
	if a.Phase == plan.AggPartial {
		out = append(out, record.Field{Name: "rows", Type: record.BigInt})
	}
	return out
}

// AggOp returns an aggregation over operator in, whose schema is s.
func AggOp(in int, s record.Schema, a *plan.Aggregate) plan.Op {
	return plan.Op{Kind: plan.OpAggregate, Inputs: []int{in}, Schema: AggSchema(s, a), Aggregate: a}
}

// NewAgg returns the aggregate f over column arg of type t.
func NewAgg(f plan.AggFunc, arg int, t record.Type) plan.Agg {
	r, ok := f.Result(t)
	if !ok {
		panic(fmt.Sprint("no ", f, " of ", t))
	}
	if f == plan.AggCountStar {
		arg = -1
	}
	return plan.Agg{Func: f, Arg: arg, ArgType: t, Type: r}
}

// FinalOf returns the final phase for a partial aggregation.
func FinalOf(p *plan.Aggregate) *plan.Aggregate {
	f := *p
	f.Phase = plan.AggFinal
	f.Keys = nil
	for i := range p.Keys {
		f.Keys = append(f.Keys, i)
	}
	return &f
}

// WindowSize is the length of the windows of TumbleOp in microseconds.
const WindowSize = 60 * number.MicrosPerSecond

// TumbleOp returns tumbling windows over ColTime of operator in, whose schema is s.
func TumbleOp(in int, s record.Schema) plan.Op {
	out := append(append(record.Schema{}, s...),
		record.Field{Name: "window_start", Type: record.TimestampTZ}, record.Field{Name: "window_end", Type: record.TimestampTZ})
	return plan.Op{Kind: plan.OpTumble, Inputs: []int{in}, Schema: out, Tumble: &plan.Tumble{Time: ColTime, Watermark: -1, Size: WindowSize}}
}

// TopNOp returns a top-N over operator in, whose schema is s.
func TopNOp(in int, s record.Schema, p *plan.TopN) plan.Op {
	out := append(record.Schema{}, s...)
	if p.Place {
		out = append(out, record.Field{Name: "place", Type: record.BigInt})
	}
	return plan.Op{Kind: plan.OpTopN, Inputs: []int{in}, Schema: out, TopN: p}
}
