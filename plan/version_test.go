package plan

import (
	"testing"

	"github.com/millrace/millrace/record"
)

// A plan has the least version that knows all of it, so that nodes of older builds run what they can.
func TestVersionOf(t *testing.T) {
	call := func(name string) Op {
		return Op{Kind: OpFilter, Filter: &Filter{Pred: Expr{Kind: ExprCall, Func: name}}}
	}
	for _, c := range []struct {
		what string
		ops  []Op
		want int
	}{
		{"the first", []Op{{Kind: OpScan}, {Kind: OpJoin, Join: &Join{}}}, 3},
		{"now()", []Op{{Kind: OpScan}, {Kind: OpReached, Reached: &Reached{}}}, 4},
		{"a revised function", []Op{{Kind: OpReached, Reached: &Reached{}}, call("to_date@2")}, 7},
		{"a cast that may be infinite", []Op{{Kind: OpFilter, Filter: &Filter{Pred: Expr{Kind: ExprCast, Type: record.Numeric, Func: revision, Args: []Expr{{Type: record.Text}}}}}}, 12},
		{"a cast of before", []Op{{Kind: OpFilter, Filter: &Filter{Pred: Expr{Kind: ExprCast, Type: record.Numeric, Args: []Expr{{Type: record.Text}}}}}}, 3},
		{"rows in groups", []Op{{Kind: OpAggregate, Aggregate: &Aggregate{Rows: true}}}, 13},
		{"packed values", []Op{{Kind: OpAggregate, Aggregate: &Aggregate{Rows: true, Packed: true}}}, 14},
		{"an address", []Op{{Kind: OpFilter, Filter: &Filter{Pred: Expr{Kind: ExprCast, Type: record.Inet, Args: []Expr{{Type: record.Text}}}}}}, 15},
		{"a row with one", []Op{{Kind: OpScan, Schema: record.Schema{{Type: record.Row, Declared: record.Declared{Kind: record.DeclaredRow, Fields: record.Schema{{Type: record.ArrayOf(record.CIDR)}}}}}}}, 15},
		{"what is computed once", []Op{{Kind: OpFilter, Filter: &Filter{Pred: Expr{Kind: ExprNot, Args: []Expr{{Kind: ExprBind}}}}}}, 15},
		{"an alert", []Op{call("to_date@2"), {Kind: OpAlert, Alert: &Alert{}}}, 8},
	} {
		if got := VersionOf([]Stage{{Ops: c.ops}}); got != c.want {
			t.Errorf("%s: version %d, not %d", c.what, got, c.want)
		}
	}
}

// Nodes of older builds get a plan that they know, and the plan as it was planned is left alone.
func TestUnpacked(t *testing.T) {
	p := &Plan{Stages: []Stage{{Ops: []Op{{Kind: OpScan}}}, {Ops: []Op{{Kind: OpInput}, {Kind: OpAggregate, Aggregate: &Aggregate{Packed: true}}}}}}
	p.Version = VersionOf(p.Stages)
	old := p.Unpacked()
	if p.Version != 14 || !p.Stages[1].Ops[1].Aggregate.Packed {
		t.Errorf("the plan itself has become version %d, packed: %t", p.Version, p.Stages[1].Ops[1].Aggregate.Packed)
	}
	if old.Version != 3 || old.Stages[1].Ops[1].Aggregate.Packed {
		t.Errorf("for older nodes it has version %d, packed: %t", old.Version, old.Stages[1].Ops[1].Aggregate.Packed)
	}
	if again := old.Unpacked(); again != old {
		t.Error("a plan without packed values is another one")
	}
}
