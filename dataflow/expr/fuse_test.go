package expr

import (
	"math/rand/v2"
	"testing"

	"github.com/millrace/millrace/dataflow/expr/exprtest"
	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// TestTogether checks functions that are computed together with their first argument, and split_part with constants, against the same one by
// one, with texts that have other than ASCII characters and parts of them.
func TestTogether(t *testing.T) {
	schema := record.Schema{{Name: "s", Type: record.Text}, {Name: "from", Type: record.Text}, {Name: "to", Type: record.Text}, {Name: "n", Type: record.BigInt}}
	rng := rand.New(rand.NewPCG(1, 2))
	pieces := []string{"a", "B", "c", "k", "K", "\u212a", "i", "\u0130", "é", "É", "\xc3", "\xa9", "/", "/", "&id=", "Abcdefgh", "日本"}
	some := func(n int) (s string) {
		for range rng.IntN(n + 1) {
			s += pieces[rng.IntN(len(pieces))]
		}
		return s
	}
	for range 500 {
		rows := record.NewDelta(schema, 0)
		for range 48 {
			rows.N++
			for c, v := range []record.Value{{Bytes: []byte(some(12))}, {Bytes: []byte(some(1))}, {Bytes: []byte(some(1))}, {Int: rng.Int64N(6) - 1}} {
				v.Type, v.Null = schema[c].Type, rng.IntN(20) == 0
				rows.Cols[c].AppendValue(v)
			}
		}
		// Each argument but the first is a column, or a constant.
		args := make([]plan.Expr, len(schema))
		for c := range args {
			args[c] = exprtest.Column(schema, c)
			if v := rows.Cols[c].Value(0); c > 0 && rng.IntN(2) > 0 && !v.Null {
				args[c] = plan.Expr{Kind: plan.ExprConst, Type: v.Type, Const: &v}
			}
		}
		groups := benchCall(record.ArrayOf(record.Text), "regexp_match", args[0], benchConst(record.Text, []string{"(&|^)id=([^&]*)", "B.", "(k)|(c)", "(a"}[rng.IntN(4)]))
		for name, e := range map[string]plan.Expr{
			"lower":      benchCall(record.Boolean, "eq", benchCall(record.Text, "lower", args[0]), args[1]),
			"replace":    benchCall(record.BigInt, "length", benchCall(record.Text, "replace", args[0], args[1], args[2])),
			"match":      benchCall(record.Text, "array_get", groups, args[3]),
			"split_part": benchCall(record.Text, "split_part", args[0], args[1], args[3]),
		} {
			// What COALESCE gives is no call, and no constant.
			apart := e
			apart.Args = append([]plan.Expr{}, e.Args...)
			at := 0
			if name == "split_part" {
				at = 1
			}
			apart.Args[at] = plan.Expr{Kind: plan.ExprCoal, Type: e.Args[at].Type, Args: []plan.Expr{e.Args[at]}}
			var got [2]kernel.Vector
			var errors [2]int64
			for k, e := range []plan.Expr{e, apart} {
				errs := kernel.NewFaults(kernel.Live)
				x, err := Compile(&e, schema, Statement{}, errs)
				if err != nil {
					t.Fatal(err)
				}
				if c := x.(*kernel.Call); name != "split_part" && (len(c.Args) > len(e.Args)) != (k == 0 && name != "lower") {
					t.Fatalf("%s has %d arguments", name, len(c.Args))
				}
				got[k], errors[k] = x.Eval(rows), errs.Counts().Errors
				if x.Trim(); errs.HeldBytes() != 0 {
					t.Fatalf("%s holds %d bytes", name, errs.HeldBytes())
				}
			}
			for i := range rows.N {
				a, b := got[0].Col.Value(i&got[0].Mask), got[1].Col.Value(i&got[1].Mask)
				if exprtest.Show(a) != exprtest.Show(b) {
					t.Fatalf("%s of %q, %q, %q, %s: %s, one by one %s", name, rows.Cols[0].At(i), rows.Cols[1].At(i), rows.Cols[2].At(i), exprtest.Show(rows.Cols[3].Value(i)), exprtest.Show(a), exprtest.Show(b))
				}
			}
			if name != "match" && errors[0] != errors[1] { // (a fails for each row, also where the group is NULL
				t.Fatalf("%s: %d errors, one by one %d", name, errors[0], errors[1])
			}
		}
	}
}
