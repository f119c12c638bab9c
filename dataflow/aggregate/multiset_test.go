package aggregate_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/dataflow/flowtest"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/dataflow/rowtest"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// TestManyDistinctValues has groups with so many values that they go to the index, under several filters, with ticks,
// restarts and two phases.
func TestManyDistinctValues(t *testing.T) {
	rowtest.EachSeed(t, func(t *testing.T, rng *rand.Rand) {
		taken := rng.IntN(2) == 0
		types := []record.Type{record.BigInt, record.Text, record.Numeric}
		s := record.Schema{{Name: "k", Type: record.BigInt}, {Name: "v", Type: types[rng.IntN(3)]}, {Name: "b", Type: record.Boolean}, {Name: "c", Type: record.Boolean}}
		w := &flowtest.History{T: t, Rand: rng, Schema: s, Retracts: taken}
		var live []rowtest.Row
		apart, kinds := int64(1), 150
		if s[1].Type == record.BigInt && rng.IntN(2) == 0 { // so that packed lists outgrow the group's entry
			apart, kinds = 1e16, 400
		}
		for range 2 + rng.IntN(4) {
			var tick []rowtest.Row
			for range rng.IntN(120) {
				if taken && len(live) > 0 && rng.IntN(5) < 2 {
					at := rng.IntN(len(live))
					tick = append(tick, rowtest.Row{Values: live[at].Values, Weight: -live[at].Weight})
					live = slices.Delete(live, at, at+1)
					continue
				}
				r := rowtest.Row{Values: []record.Value{rowtest.Value(t, record.BigInt, fmt.Sprint(rng.IntN(2))), rowtest.Value(t, s[1].Type, fmt.Sprint(int64(rng.IntN(kinds)-20)*apart)),
					{Type: record.Boolean, Int: int64(rng.IntN(2))}, {Type: record.Boolean, Int: int64(rng.IntN(2)), Null: rng.IntN(9) == 0}}, Weight: 1}
				if rng.IntN(20) == 0 {
					r.Values[1] = record.Value{Type: s[1].Type, Null: true}
				}
				live, tick = append(live, r), append(tick, r)
			}
			w.Ticks = append(w.Ticks, tick)
		}
		distinct := func(f plan.AggFunc, filter int) plan.Agg {
			a := flowtest.NewAgg(f, 1, s[1].Type)
			a.Distinct, a.Filter = true, filter
			return a
		}
		a := &plan.Aggregate{Phase: plan.AggSingle, Keys: []int{0}, AppendOnly: !taken, Packed: rng.IntN(3) > 0}
		a.Aggs = []plan.Agg{distinct(plan.AggCount, 0), distinct(plan.AggCount, 3), distinct(plan.AggCount, 4)}
		if s[1].Type != record.Text {
			a.Aggs = append(a.Aggs, distinct(plan.AggSum, 4), distinct(plan.AggAvg, 0))
		}
		if rng.IntN(2) == 0 {
			mode := flowtest.NewAgg(plan.AggMode, 1, s[1].Type)
			last := flowtest.NewAgg(plan.AggLast, 1, s[1].Type)
			last.Order, last.OrderTypes = []plan.SortKey{{Col: 2}, {Col: 1}}, []record.Type{record.Boolean, s[1].Type}
			a.Aggs = append(a.Aggs, mode, last, distinct(plan.AggJSONBAgg, 3))
		}
		check := func(tick int, sum rowtest.ZSet) {
			if want := modelGroups(w, a, w.Ticks[:tick+1]); !maps.Equal(sum, want) {
				t.Fatalf("%v, aggregates %v, after tick %d:\n%s\nwant:\n%s", s[1].Type, a.Aggs, tick, sum, want)
			}
		}
		w.Drive([]plan.Op{flowtest.ScanOp(s), flowtest.AggOp(0, s, a)}, w.Ticks, flowtest.NoWatermark, check)
		driveTwoPhases(w, a, check)
	})
}

// driveTwoPhases runs a in phases partial and final over the world's ticks, from two sources.
func driveTwoPhases(w *flowtest.History, a *plan.Aggregate, check func(tick int, sum rowtest.ZSet)) {
	p := *a
	p.Phase = plan.AggPartial
	partial := []plan.Op{flowtest.ScanOp(w.Schema), flowtest.AggOp(0, w.Schema, &p)}
	final := []plan.Op{{Kind: plan.OpInput, Schema: partial[1].Schema, Input: &plan.Input{}}, flowtest.AggOp(0, partial[1].Schema, flowtest.FinalOf(&p))}
	final[1].Schema = flowtest.AggSchema(w.Schema, a)
	sources := []*dataflow.Fragment{flowtest.New(w.T, partial, operator.Env{Partition: 0}), flowtest.New(w.T, partial, operator.Env{Partition: 1})}
	env := operator.Env{State: &opstate.MemState{}}
	target := flowtest.New(w.T, final, env)
	sum := rowtest.ZSet{}
	for i, tick := range w.Ticks {
		if w.Rand.IntN(3) == 0 {
			target = flowtest.New(w.T, final, env)
		}
		parts := [2][]rowtest.Row{}
		for _, r := range tick {
			p := w.Rand.IntN(2)
			parts[p] = append(parts[p], r)
		}
		for p, rows := range parts {
			flowtest.Push(w.T, sources[p], 0, rowtest.Delta(w.Schema, rows))
			flowtest.Push(w.T, target, 0, flowtest.EndTick(w.T, sources[p], ids.Tick(i+1), operator.NoWatermark))
		}
		sum.Add(w.T, flowtest.EndTick(w.T, target, ids.Tick(i+1), operator.NoWatermark))
		check(i, sum)
	}
}
