package dataflow_test

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/dataflow/expr"
	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/dataflow/flowtest"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

const benchRows = 1 << 16

// benchInput is rows (k bigint, name text, v bigint, f double precision, n numeric, at timestamptz) over `keys` keys.
func benchInput(keys int) (record.Schema, []*record.Delta) {
	s := record.Schema{{Name: "k", Type: record.BigInt}, {Name: "name", Type: record.Text}, {Name: "v", Type: record.BigInt},
		{Name: "f", Type: record.Double}, {Name: "n", Type: record.Numeric}, {Name: "at", Type: record.TimestampTZ}}
	rng := rand.New(rand.NewPCG(1, 2))
	var out []*record.Delta
	for range max(1, keys/benchRows) {
		d := record.NewDelta(s, benchRows)
		for i := range benchRows {
			k := rng.Int64N(int64(keys))
			d.Cols[0].AppendInt(k)
			d.Cols[1].AppendString(fmt.Sprintf("key-%06d", k))
			d.Cols[2].AppendInt(rng.Int64N(1000))
			d.Cols[3].AppendFloat(rng.Float64() * 1000)
			d.Cols[4].AppendString(fmt.Sprintf("%d.%02d", rng.IntN(1000), rng.IntN(100)))
			d.Cols[5].AppendInt(1_700_000_000_000_000 + int64(i)*1000)
		}
		d.N = benchRows
		out = append(out, d)
	}
	return s, out
}

// runStage pushes all of in and ends the tick, over and over, and reports rows a second.
func runStage(b *testing.B, ops []plan.Op, env operator.Env, in []*record.Delta) {
	f, err := dataflow.New(ops, env)
	if err != nil {
		b.Fatal(err)
	}
	rows, cpu := 0, flowtest.CPUSeconds()
	b.ReportAllocs()
	for tick := ids.Tick(1); b.Loop(); tick++ {
		for _, d := range in {
			if err := f.Push(0, d); err != nil {
				b.Fatal(err)
			}
			rows += d.N
		}
		if _, err := f.EndTick(tick, operator.NoMarks); err != nil {
			b.Fatal(err)
		}
	}
	b.ReportMetric(float64(rows)/b.Elapsed().Seconds(), "rows/s")
	b.ReportMetric(float64(rows)/(flowtest.CPUSeconds()-cpu), "rows/cpu-s")
}

func BenchmarkPartial(b *testing.B) {
	for _, keys := range []int{10, 1_000_000} {
		s, in := benchInput(keys)
		tumble := flowtest.TumbleOp(0, s)
		tumble.Tumble.Time = 5
		for _, c := range []struct {
			name string
			keys []int
			aggs []plan.Agg
		}{
			{"count/bigint", []int{0}, []plan.Agg{flowtest.NewAgg(plan.AggCountStar, -1, record.Unknown)}},
			{"count/text", []int{1}, []plan.Agg{flowtest.NewAgg(plan.AggCountStar, -1, record.Unknown)}},
			{"count/bigint+window", []int{0, 6, 7}, []plan.Agg{flowtest.NewAgg(plan.AggCountStar, -1, record.Unknown)}},
			{"count/text+window", []int{1, 6, 7}, []plan.Agg{flowtest.NewAgg(plan.AggCountStar, -1, record.Unknown)}},
			{"sum_bigint/bigint", []int{0}, []plan.Agg{flowtest.NewAgg(plan.AggSum, 2, record.BigInt)}},
			{"sum_double/bigint", []int{0}, []plan.Agg{flowtest.NewAgg(plan.AggSum, 3, record.Double)}},
			{"sum_numeric/bigint", []int{0}, []plan.Agg{flowtest.NewAgg(plan.AggSum, 4, record.Numeric)}},
			{"max_bigint/bigint", []int{0}, []plan.Agg{flowtest.NewAgg(plan.AggMax, 2, record.BigInt)}},
		} {
			ops := []plan.Op{flowtest.ScanOp(s)}
			schema := s
			if len(c.keys) > 1 {
				ops = append(ops, tumble)
				schema = tumble.Schema
			}
			ops = append(ops, flowtest.AggOp(len(ops)-1, schema, &plan.Aggregate{Phase: plan.AggPartial, Keys: c.keys, Aggs: c.aggs, AppendOnly: true}))
			b.Run(fmt.Sprintf("%s/keys=%d", c.name, keys), func(b *testing.B) { runStage(b, ops, operator.Env{}, in) })
		}
	}
}

// BenchmarkFinal merges the partials of 1,000 groups a tick into a state of 1,000 or 1,000,000 groups.
func BenchmarkFinal(b *testing.B) {
	for _, total := range []int{1000, 1_000_000} {
		for _, c := range []struct {
			name string
			aggs []plan.Agg
		}{
			{"count", []plan.Agg{flowtest.NewAgg(plan.AggCountStar, -1, record.Unknown)}},
			{"count_sum_avg_double", []plan.Agg{flowtest.NewAgg(plan.AggCountStar, -1, record.Unknown), flowtest.NewAgg(plan.AggSum, 2, record.BigInt), flowtest.NewAgg(plan.AggAvg, 3, record.Double)}},
		} {
			s, in := benchInput(total)
			a := &plan.Aggregate{Phase: plan.AggPartial, Keys: []int{0}, Aggs: c.aggs, AppendOnly: true}
			partial := []plan.Op{flowtest.ScanOp(s), flowtest.AggOp(0, s, a)}
			p := flowtest.New(b, partial, operator.Env{})
			var ticks []*record.Delta
			for _, d := range in {
				for lo := 0; lo < d.N; lo += 1024 {
					var part record.Delta
					part.Slice(d, lo, lo+1024)
					flowtest.Push(b, p, 0, &part)
					out := flowtest.EndTick(b, p, 1, operator.NoWatermark)
					kept := record.NewDelta(partial[1].Schema, out.N)
					for i := range out.N {
						kept.AppendRow(out, i, 1)
					}
					ticks = append(ticks, kept)
				}
			}
			final := []plan.Op{{Kind: plan.OpInput, Schema: partial[1].Schema, Input: &plan.Input{}}, flowtest.AggOp(0, partial[1].Schema, flowtest.FinalOf(a))}
			f := flowtest.New(b, final, operator.Env{State: &opstate.MemState{}})
			for i, d := range ticks {
				flowtest.Push(b, f, 0, d)
				flowtest.EndTick(b, f, ids.Tick(i+1), operator.NoWatermark)
			}
			b.Run(fmt.Sprintf("%s/groups=%d", c.name, total), func(b *testing.B) {
				groups, cpu := 0, flowtest.CPUSeconds()
				b.ReportAllocs()
				for i := 0; b.Loop(); i++ {
					d := ticks[i%len(ticks)]
					flowtest.Push(b, f, 0, d)
					flowtest.EndTick(b, f, ids.Tick(i+1), operator.NoWatermark)
					groups += d.N
				}
				b.ReportMetric(float64(groups)/b.Elapsed().Seconds(), "groups/s")
				b.ReportMetric(float64(groups)/(flowtest.CPUSeconds()-cpu), "groups/cpu-s")
			})
		}
	}
}

// BenchmarkStage is stages without an aggregate.
func BenchmarkStage(b *testing.B) {
	s, in := benchInput(1000)
	pred := plan.Expr{Kind: plan.ExprCall, Func: "gt", Type: record.Boolean, Args: []plan.Expr{flowtest.Col(s, 2), constant64(500)}}
	filter := plan.Op{Kind: plan.OpFilter, Inputs: []int{0}, Schema: s, Filter: &plan.Filter{Pred: pred}}
	out := record.Schema{{Name: "name", Type: record.Text}, {Name: "x", Type: record.BigInt}, {Name: "_offset", Type: record.BigInt}}
	project := plan.Op{Kind: plan.OpProject, Inputs: []int{1}, Schema: out, Project: &plan.Project{Exprs: []plan.Expr{
		flowtest.Col(s, 1), {Kind: plan.ExprCall, Func: "mul", Type: record.BigInt, Args: []plan.Expr{flowtest.Col(s, 2), constant64(3)}}, flowtest.Col(s, 0),
	}}}
	b.Run("filter_project_consolidate", func(b *testing.B) { runStage(b, []plan.Op{flowtest.ScanOp(s), filter, project}, operator.Env{}, in) })
	named := append(record.Schema{{Name: plan.ColOffset, Type: record.BigInt}}, s[1:]...)
	scan := flowtest.ScanOp(named)
	filter.Schema = named
	b.Run("filter_project", func(b *testing.B) { runStage(b, []plan.Op{scan, filter, project}, operator.Env{}, in) })
}

func constant64(v int64) plan.Expr {
	return plan.Expr{Kind: plan.ExprConst, Type: record.BigInt, Const: &record.Value{Type: record.BigInt, Int: v}}
}

// BenchmarkKernel is calls over chunks of rows.
func BenchmarkKernel(b *testing.B) {
	s, in := benchInput(1000)
	text := func(v string) plan.Expr {
		return plan.Expr{Kind: plan.ExprConst, Type: record.Text, Const: &record.Value{Type: record.Text, Bytes: []byte(v)}}
	}
	call := func(t record.Type, name string, args ...plan.Expr) plan.Expr {
		return plan.Expr{Kind: plan.ExprCall, Type: t, Func: name, Args: args}
	}
	for _, c := range []struct {
		name string
		e    plan.Expr
	}{
		{"add_bigint", call(record.BigInt, "add", flowtest.Col(s, 0), flowtest.Col(s, 2))},
		{"mul_bigint_const", call(record.BigInt, "mul", flowtest.Col(s, 0), constant64(7))},
		{"div_bigint_const", call(record.BigInt, "div", flowtest.Col(s, 0), constant64(7))},
		{"gt_bigint_const", call(record.Boolean, "gt", flowtest.Col(s, 2), constant64(500))},
		{"eq_text_const", call(record.Boolean, "eq", flowtest.Col(s, 1), text("key-000007"))},
		{"like_prefix", call(record.Boolean, "like", flowtest.Col(s, 1), text("key-0001%"))},
		{"like_general", call(record.Boolean, "like", flowtest.Col(s, 1), text("%0_01%"))},
		{"add_double", call(record.Double, "add", flowtest.Col(s, 3), flowtest.Col(s, 3))},
		{"mul_double", call(record.Double, "mul", flowtest.Col(s, 3), flowtest.Col(s, 3))},
		{"add_numeric", call(record.Numeric, "add", flowtest.Col(s, 4), flowtest.Col(s, 4))},
		{"div_numeric", call(record.Numeric, "div", flowtest.Col(s, 4), flowtest.Col(s, 4))},
		{"date_trunc_hour", call(record.TimestampTZ, "date_trunc", text("hour"), flowtest.Col(s, 5))},
		{"date_trunc_month", call(record.TimestampTZ, "date_trunc", text("month"), flowtest.Col(s, 5))},
		{"extract_hour", call(record.Numeric, "extract", text("hour"), flowtest.Col(s, 5))},
		{"upper", call(record.Text, "upper", flowtest.Col(s, 1))},
		{"cast_bigint_text", plan.Expr{Kind: plan.ExprCast, Type: record.Text, Args: []plan.Expr{flowtest.Col(s, 0)}}},
	} {
		b.Run(c.name, func(b *testing.B) {
			e, err := expr.Compile(&c.e, s, expr.Statement{}, kernel.NewFaults(kernel.Live))
			if err != nil {
				b.Fatal(err)
			}
			var chunk record.Delta
			rows := 0
			b.ReportAllocs()
			for i := 0; b.Loop(); i++ {
				lo := i * batch.ChunkRows % benchRows
				chunk.Slice(in[0], lo, lo+batch.ChunkRows)
				e.Eval(&chunk)
				rows += batch.ChunkRows
			}
			b.ReportMetric(float64(rows)/b.Elapsed().Seconds(), "rows/s")
		})
	}
}

// BenchmarkReached is WHERE ts > now() - INTERVAL '...': rows that come, and go in the order of their time.
func BenchmarkReached(b *testing.B) {
	for name, appendOnly := range map[string]bool{"changing": false, "appended": true} {
		b.Run(name, func(b *testing.B) {
			s, in := benchInput(1000)
			out := append(append(record.Schema{}, s...), record.Field{Name: "reached", Type: record.Boolean})
			f, err := dataflow.New([]plan.Op{flowtest.ScanOp(s), {Kind: plan.OpReached, Inputs: []int{0}, Schema: out, Reached: &plan.Reached{Time: 5, AppendOnly: appendOnly}}}, operator.Env{})
			if err != nil {
				b.Fatal(err)
			}
			rows, cpu := 0, flowtest.CPUSeconds()
			for at := int64(1_700_000_000_000_000) - 2*plan.NowStep; b.Loop(); {
				times := &in[0].Cols[5]
				for i := range times.Ints { // a thousand for each step of now()
					times.Ints[i] = at + plan.NowStep + int64(i)*plan.NowStep/1000
				}
				if err := f.Push(0, in[0]); err != nil {
					b.Fatal(err)
				}
				rows += in[0].N
				for ; at < times.Ints[in[0].N-1]; at += plan.NowStep {
					if _, err := f.EndTick(ids.Tick(at), operator.NoMarks); err != nil {
						b.Fatal(err)
					}
				}
			}
			b.ReportMetric(float64(rows)/(flowtest.CPUSeconds()-cpu), "rows/cpu-s")
		})
	}
}
