package expr

import (
	"testing"

	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// What is computed once has the same value wherever it is named, for the rows that get there, within another such expression too.
func TestBind(t *testing.T) {
	t.Parallel()
	call := func(fn string, t record.Type, args ...plan.Expr) plan.Expr {
		return plan.Expr{Kind: plan.ExprCall, Func: fn, Type: t, Args: args}
	}
	number := func(n int64) plan.Expr {
		return plan.Expr{Kind: plan.ExprConst, Type: record.BigInt, Const: &record.Value{Type: record.BigInt, Int: n}}
	}
	arg := func(i int) plan.Expr { return plan.Expr{Kind: plan.ExprArg, Type: record.BigInt, Col: i} }
	bind := func(t record.Type, args ...plan.Expr) plan.Expr {
		return plan.Expr{Kind: plan.ExprBind, Type: t, Args: args}
	}
	a := plan.Expr{Kind: plan.ExprCol, Type: record.BigInt}
	in := record.NewDelta(record.Schema{{Name: "a", Type: record.BigInt}}, 0)
	in.Cols[0].AppendInt(1)
	in.Cols[0].AppendNull()
	in.Cols[0].AppendInt(3)
	in.N = 3

	square := bind(record.BigInt, call("add", record.BigInt, a, number(1)), call("mul", record.BigInt, arg(0), arg(0)))
	random := plan.Expr{Kind: plan.ExprCall, Func: "random", Type: record.Double}
	drawn := plan.Expr{Kind: plan.ExprArg, Type: record.Double}
	for _, c := range []struct {
		what string
		e    plan.Expr
		want []string
	}{
		{"(a + 1) squared", square, []string{"4", "NULL", "16"}},
		{"of a constant", bind(record.BigInt, number(5), call("add", record.BigInt, arg(0), a)), []string{"6", "NULL", "8"}},
		{"within another's value", bind(record.BigInt, square, number(2), call("mul", record.BigInt, arg(0), arg(1))), []string{"8", "NULL", "32"}},
		{"within another's body", bind(record.BigInt, square, bind(record.BigInt, call("add", record.BigInt, arg(0), number(1)), call("sub", record.BigInt, arg(0), a))), []string{"4", "NULL", "14"}},
		{"for some rows alone", bind(record.BigInt, call("add", record.BigInt, a, number(1)), plan.Expr{Kind: plan.ExprCase, Type: record.BigInt, Args: []plan.Expr{
			call("gt", record.Boolean, arg(0), number(2)), call("div", record.BigInt, number(12), call("sub", record.BigInt, arg(0), number(2))), arg(0)}}), []string{"2", "NULL", "6"}},
		{"chance", bind(record.Boolean, random, call("eq", record.Boolean, drawn, drawn)), []string{"t", "t", "t"}},
	} {
		errs := kernel.NewFaults(kernel.AdHoc)
		x, err := Compile(&c.e, record.Schema{{Name: "a", Type: record.BigInt}}, Statement{}, errs)
		if err != nil {
			t.Fatalf("%s: %v", c.what, err)
		}
		for range 2 { // with buffers that were used before
			v := x.Eval(in)
			for i, want := range c.want {
				got := "NULL"
				if !v.Null(i) {
					got = string(record.AppendTextValue(nil, v.Col.Value(i&v.Mask)))
				}
				if got != want {
					t.Errorf("%s, row %d: %s, want %s", c.what, i, got, want)
				}
			}
			x.Trim()
		}
		if errs.Failed() != nil {
			t.Errorf("%s: %v", c.what, errs.Failed())
		}
	}
	for _, e := range []plan.Expr{arg(0), bind(record.BigInt, a, arg(1)), bind(record.BigInt)} {
		if _, err := Compile(&e, record.Schema{{Name: "a", Type: record.BigInt}}, Statement{}, kernel.NewFaults(kernel.AdHoc)); err == nil {
			t.Errorf("%+v is taken", e)
		}
	}
}
