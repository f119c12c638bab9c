package kernel_test

import (
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"

	"github.com/millrace/millrace/dataflow/expr"
	"github.com/millrace/millrace/dataflow/expr/exprtest"
	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/dataflow/number"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// TestNumbersOfInts checks that calls of numeric which read bigints without their cast give what they give for its text.
func TestNumbersOfInts(t *testing.T) {
	ints := []string{`\N`, "0", "1", "-1", "999999999999999999", "1000000000000000000", "-9223372036854775808", "9223372036854775807", "908"}
	decimals := []string{`\N`, "NaN", "0", "0.000", "-0.908", "0.908", "1.5", "999999999999999999", "-9223372036854775808", "123456789012345678901234567890.25"}
	schema := record.Schema{{Name: "i", Type: record.BigInt}, {Name: "n", Type: record.Numeric}, {Name: "text", Type: record.Numeric}}
	rows := record.NewDelta(schema, 0)
	add := func(c int, text string) {
		v := record.Value{Type: schema[c].Type, Null: text == `\N`}
		if !v.Null {
			var err error
			if v, err = record.ParseText(schema[c].Type, text); err != nil {
				t.Fatal(err)
			}
		}
		rows.Cols[c].AppendValue(v)
	}
	for _, i := range ints {
		for _, n := range decimals {
			add(0, i)
			add(1, n)
			add(2, i)
			rows.N++
		}
	}
	cast := plan.Expr{Kind: plan.ExprCast, Type: record.Numeric, Args: []plan.Expr{exprtest.Column(schema, 0)}}
	results := map[string]record.Type{"add": record.Numeric, "sub": record.Numeric, "mul": record.Numeric}
	for _, rel := range exprtest.Comparisons {
		results[rel] = record.Boolean
	}
	for name, typ := range results {
		for at, args := range [][2][]plan.Expr{
			{{cast, exprtest.Column(schema, 1)}, {exprtest.Column(schema, 2), exprtest.Column(schema, 1)}},
			{{exprtest.Column(schema, 1), cast}, {exprtest.Column(schema, 1), exprtest.Column(schema, 2)}},
			{{cast, cast}, {exprtest.Column(schema, 2), exprtest.Column(schema, 2)}},
		} {
			var got [2]record.Column
			for k := range args {
				e := plan.Expr{Kind: plan.ExprCall, Func: name, Type: typ, Args: args[k]}
				errs := kernel.NewFaults(kernel.AdHoc)
				x, err := expr.Compile(&e, schema, expr.Statement{}, errs)
				if err != nil {
					t.Fatal(err)
				}
				if c := x.(*kernel.Call); k == 0 && c.Operands()[0].Typ() != record.BigInt && c.Operands()[1].Typ() != record.BigInt {
					t.Fatalf("%s reads no bigint", name)
				}
				got[k] = *x.Eval(rows).Col
				if errs.Failed() != nil {
					t.Fatal(errs.Failed())
				}
			}
			for i := range rows.N {
				if a, b := exprtest.Show(got[0].Value(i)), exprtest.Show(got[1].Value(i)); a != b {
					t.Errorf("%s, arguments %d, row %s: %s of bigint, %s of numeric", name, at, strconv.Itoa(i), a, b)
				}
			}
		}
	}
}

// described writes an expression out.
func described(e plan.Expr) string {
	switch e.Kind {
	case plan.ExprCol:
		return "column " + strconv.Itoa(e.Col)
	case plan.ExprConst:
		return string(e.Const.Bytes)
	}
	args := make([]string, len(e.Args))
	for i, a := range e.Args {
		args[i] = described(a)
	}
	return string(e.Kind) + " " + e.Func + "(" + strings.Join(args, ", ") + ")"
}

// TestCoefficients checks random arithmetic and comparisons that are computed by coefficients against the same row by row.
func TestCoefficients(t *testing.T) {
	schema := record.Schema{{Name: "i", Type: record.BigInt}, {Name: "n", Type: record.Numeric}, {Name: "at", Type: record.TimestampTZ}}
	rng := rand.New(rand.NewPCG(1, 2))
	function := func(typ record.Type, name string, args ...plan.Expr) plan.Expr {
		return plan.Expr{Kind: plan.ExprCall, Func: name, Type: typ, Args: args}
	}
	constant := func(typ record.Type, text string) plan.Expr {
		return plan.Expr{Kind: plan.ExprConst, Type: typ, Const: &record.Value{Type: typ, Bytes: []byte(text)}}
	}
	constants := []string{"0.908", "-1.5", "0", "0.000", "1000000", "999999999999999999", "0.000000000000000001", "NaN", "-Infinity", "12345678901234567890.5"}
	var numeric func(depth int) plan.Expr
	numeric = func(depth int) plan.Expr {
		switch kind := rng.IntN(12); {
		case depth > 0 && kind < 7:
			return function(record.Numeric, []string{"mul", "add", "sub"}[kind%3], numeric(depth-1), numeric(depth-1))
		case kind < 8:
			return constant(record.Numeric, constants[min(rng.IntN(2*len(constants)), rng.IntN(len(constants)))])
		case kind < 9:
			return function(record.Numeric, "extract", constant(record.Text, []string{"hour", "minute", "second", "milliseconds", "epoch", "day"}[rng.IntN(6)]), exprtest.Column(schema, 2))
		case kind < 10:
			return exprtest.Column(schema, 1)
		}
		return plan.Expr{Kind: plan.ExprCast, Type: record.Numeric, Args: []plan.Expr{exprtest.Column(schema, 0)}}
	}
	took := 0
	for range 3000 {
		rows := record.NewDelta(schema, 0)
		size, nulls := rng.IntN(64), rng.IntN(2) > 0
		for range 1 + rng.IntN(20) {
			rows.N++
			for c, v := range []record.Value{
				{Int: int64(rng.Uint64()) >> size},
				{Bytes: number.AppendSmall(nil, rng.Int64N(1e18)>>min(size, 58), rng.IntN(4))},
				{Int: rng.Int64N(1<<56) - 1<<55},
			} {
				v.Type, v.Null = schema[c].Type, nulls && rng.IntN(5) == 0
				if c == 2 && rng.IntN(200) == 0 {
					v.Int = record.Infinity
				}
				rows.Cols[c].AppendValue(v)
			}
		}
		e := numeric(3)
		if rng.IntN(2) > 0 {
			e = function(record.Boolean, exprtest.Comparisons[rng.IntN(len(exprtest.Comparisons))], e, numeric(2))
		}
		var got [2]kernel.Vector
		var errors [2]int64
		for k := range got {
			errs := kernel.NewFaults(kernel.Live)
			x, err := expr.Compile(&e, schema, expr.Statement{}, errs)
			if err != nil {
				t.Fatal(err)
			}
			if k > 0 {
				kernel.WithoutCoefficients(x)
			}
			got[k] = x.Eval(rows)
			if c, ok := x.(*kernel.Call); ok && k == 0 && !got[k].Scalar() && c.UsedCoefficients() {
				took++
			}
			errors[k] = errs.Counts().Errors
			if x.Trim(); errs.HeldBytes() != 0 {
				t.Fatalf("%d bytes are held", errs.HeldBytes())
			}
		}
		for i := range rows.N {
			a, b := got[0].Col.Value(i&got[0].Mask), got[1].Col.Value(i&got[1].Mask)
			if exprtest.Show(a) != exprtest.Show(b) {
				t.Fatalf("%s\nrow %d: %s, by itself %s", described(e), i, exprtest.Show(a), exprtest.Show(b))
			}
		}
		if errors[0] != errors[1] {
			t.Fatalf("%s: %d errors, by itself %d", described(e), errors[0], errors[1])
		}
	}
	if took < 100 {
		t.Errorf("only %d expressions gave text of coefficients", took)
	}
}
