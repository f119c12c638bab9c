package expr

import (
	"testing"

	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// Every function of the plan's table has an implementation, and every implementation is in the table.
func TestFunctionsAreImplemented(t *testing.T) {
	have := map[string]bool{}
	var tables []map[string]kernel.Impl
	for _, family := range families {
		tables = append(tables, family.Scalar...)
	}
	for _, table := range tables {
		for sig := range table {
			if have[sig] {
				t.Errorf("%s is implemented twice", sig)
			}
			have[sig] = true
		}
	}
	want := map[string]bool{}
	for _, f := range plan.Functions() {
		want[f.Signature()] = true
		if !have[f.Signature()] {
			t.Errorf("%s has no implementation", f.Signature())
		}
	}
	for sig := range have {
		if !want[sig] {
			t.Errorf("%s is implemented, but not in the table of functions", sig)
		}
	}
}

// TestFormerFunctions holds that a view whose plan names a function plainly goes on with what it gave when the view was made.
func TestFormerFunctions(t *testing.T) {
	text := func(s string) plan.Expr {
		return plan.Expr{Kind: plan.ExprConst, Type: record.Text, Const: &record.Value{Type: record.Text, Bytes: []byte(s)}}
	}
	call := plan.Expr{Kind: plan.ExprCall, Type: record.Text, Func: "regexp_substr", Args: []plan.Expr{text("foobar"), text("foo|foobar")}}
	stages := []plan.Stage{{Ops: []plan.Op{{Kind: plan.OpFilter, Filter: &plan.Filter{Pred: call}}}}}
	of := func(mode kernel.Mode) string {
		errs := kernel.NewFaults(mode)
		x, err := Compile(&stages[0].Ops[0].Filter.Pred, nil, Statement{}, errs)
		if err != nil {
			t.Fatal(err)
		}
		v := x.Eval(&record.Delta{N: 1})
		return string(v.Col.At(0))
	}
	if got := of(kernel.Live); got != "foo" {
		t.Errorf("a view of old: %q", got)
	}
	if got := of(kernel.AdHoc); got != "foobar" {
		t.Errorf("a query: %q", got)
	}
	plan.Revise(stages)
	if got := of(kernel.Live); got != "foobar" {
		t.Errorf("a new view: %q", got)
	}
}
