package plan

import (
	"maps"
	"reflect"
	"testing"

	"github.com/millrace/millrace/record"
)

// TestNewFeature removes one term at a time from the vocabulary, as if the previous release had lacked it.
func TestNewFeature(t *testing.T) {
	text := Expr{Kind: ExprCol, Type: record.Text}
	p := &Plan{Version: Version, Order: []int{1}, Stages: []Stage{{Ops: []Op{
		{Kind: OpFilter, Filter: &Filter{Pred: Expr{Kind: ExprNot, Args: []Expr{{Kind: ExprCall, Func: "eq", Args: []Expr{text, text}}}}}},
		{Kind: OpProject, Project: &Project{Exprs: []Expr{{Kind: ExprCall, Func: "to_date", Args: []Expr{text, text}}}}},
		{Kind: OpAggregate, Aggregate: &Aggregate{Packed: true, Aggs: []Agg{{Func: AggArrayAgg}}}},
		{Kind: OpWindow, Window: &Window{Funcs: []WindowFunc{{Name: "lag"}}}},
	}}}}
	if feature := p.NewFeature(); feature != "" {
		t.Errorf("%s is reported as new", feature)
	}
	for term, want := range map[string]string{
		"OpKind window":               `the operation "window"`,
		"AggFunc array_agg":           `the operation "array_agg"`,
		"field Aggregate.Packed":      `the plan option "packed"`,
		"name lag":                    `the function "lag"`,
		"function eq(text, text)":     `the function "eq"`,
		"function eq(bigint, bigint)": "",
		"field Aggregate.Rows":        "",
	} {
		known := maps.Clone(previousTerms())
		if !known[term] {
			t.Errorf("the vocabulary lacks %q", term)
		}
		delete(known, term)
		if got := newFeature(reflect.ValueOf(p), known); got != want {
			t.Errorf("without %q: got %q, want %q", term, got, want)
		}
	}
}
