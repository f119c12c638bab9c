package expr

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/millrace/millrace/dataflow/expr/exprtest"
	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// benchCall and benchConst write expressions as plans have them.
func benchCall(t record.Type, name string, args ...plan.Expr) plan.Expr {
	return plan.Expr{Kind: plan.ExprCall, Type: t, Func: name, Args: args}
}

func benchConst(t record.Type, v string) plan.Expr {
	return plan.Expr{Kind: plan.ExprConst, Type: t, Const: &record.Value{Type: t, Bytes: []byte(v)}}
}

// benchBids is rows (price bigint, channel text, url text, at timestamptz, extra text) like the bids of Nexmark.
func benchBids() (record.Schema, *record.Delta) {
	s := record.Schema{{Name: "price", Type: record.BigInt}, {Name: "channel", Type: record.Text}, {Name: "url", Type: record.Text},
		{Name: "at", Type: record.TimestampTZ}, {Name: "extra", Type: record.Text}}
	rng := rand.New(rand.NewPCG(1, 2))
	letters := func(n int) []byte {
		b := make([]byte, n)
		for i := range b {
			b[i] = byte('a' + rng.IntN(26))
		}
		return b
	}
	d := record.NewDelta(s, 4096)
	for i := range 4096 {
		d.Cols[0].AppendInt(100 + rng.Int64N(100_000_000))
		url := fmt.Sprintf("https://www.nexmark.com/%s/%s/%s/item.htm?query=1", letters(5), letters(5), letters(5))
		if rng.IntN(2) > 0 {
			d.Cols[1].AppendString([]string{"Google", "Facebook", "Baidu", "Apple"}[rng.IntN(4)])
		} else {
			n := rng.IntN(10_000)
			d.Cols[1].AppendString(fmt.Sprintf("channel-%d", n))
			url += fmt.Sprintf("&channel_id=%d", n<<16)
		}
		d.Cols[2].AppendString(url)
		d.Cols[3].AppendInt(1_700_000_000_000_000 + int64(i)*20_000_000)
		d.Cols[4].AppendBytes(letters(60 + rng.IntN(60)))
	}
	d.N = 4096
	return s, d
}

// BenchmarkBids is what Nexmark's queries q1, q14, q21 and q22 compute.
func BenchmarkBids(b *testing.B) {
	s, bids := benchBids()
	numeric := func(v string) plan.Expr { return benchConst(record.Numeric, v) }
	text := func(v string) plan.Expr { return benchConst(record.Text, v) }
	euros := benchCall(record.Numeric, "mul", numeric("0.908"), plan.Expr{Kind: plan.ExprCast, Type: record.Numeric, Args: []plan.Expr{exprtest.Column(s, 0)}})
	hour := benchCall(record.Numeric, "extract", text("hour"), exprtest.Column(s, 3))
	is := func(name string, a, b plan.Expr) plan.Expr { return benchCall(record.Boolean, name, a, b) }
	all := func(kind plan.ExprKind, args ...plan.Expr) plan.Expr {
		return plan.Expr{Kind: kind, Type: record.Boolean, Args: args}
	}
	choice := func(args ...plan.Expr) plan.Expr {
		return plan.Expr{Kind: plan.ExprCase, Type: record.Text, Args: args}
	}
	name := benchCall(record.Text, "lower", exprtest.Column(s, 1))
	match := benchCall(record.ArrayOf(record.Text), "regexp_match", exprtest.Column(s, 2), text("(&|^)channel_id=([^&]*)"))
	id := benchCall(record.Text, "array_get", match, exprtest.Integer(2))
	length := func(e plan.Expr) plan.Expr { return benchCall(record.BigInt, "length", e) }
	known := []plan.Expr{is("eq", name, text("apple")), is("eq", name, text("google")), is("eq", name, text("facebook")), is("eq", name, text("baidu"))}
	found := all(plan.ExprNot, plan.Expr{Kind: plan.ExprIsNil, Type: record.Boolean, Args: []plan.Expr{id}})
	for _, c := range []struct {
		name string
		e    plan.Expr
	}{
		{"euros", euros},
		{"range", all(plan.ExprAnd, is("gt", euros, numeric("1000000")), is("lt", euros, numeric("50000000")))},
		{"time_of_day", choice(
			all(plan.ExprAnd, is("ge", hour, numeric("8")), is("le", hour, numeric("18"))), text("dayTime"),
			all(plan.ExprOr, is("le", hour, numeric("6")), is("ge", hour, numeric("20"))), text("nightTime"), text("otherTime"))},
		{"count_letter", benchCall(record.BigInt, "sub", length(exprtest.Column(s, 4)), length(benchCall(record.Text, "replace", exprtest.Column(s, 4), text("c"), text(""))))},
		{"has_channel", all(plan.ExprOr, found, all(plan.ExprOr, known...))},
		{"channel_id", choice(known[0], text("0"), known[1], text("1"), known[2], text("2"), known[3], text("3"), id)},
		{"directory", benchCall(record.Text, "split_part", exprtest.Column(s, 2), text("/"), exprtest.Integer(5))},
	} {
		b.Run(c.name, func(b *testing.B) {
			e, err := Compile(&c.e, s, Statement{}, kernel.NewFaults(kernel.Live))
			if err != nil {
				b.Fatal(err)
			}
			b.ReportAllocs()
			rows := 0
			for b.Loop() {
				e.Eval(bids)
				rows += bids.N
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(rows), "ns/row")
		})
	}
}
