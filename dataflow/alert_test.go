package dataflow_test

import (
	"math/rand/v2"
	"testing"

	"github.com/millrace/millrace/dataflow/flowtest"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/dataflow/rowtest"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// An alert's instances are a function of the rows at the ends of ticks: not of restarts, of ticks without rows, or of the pieces
// that the first tick came in.
func TestAlertDependsOnRowsAlone(t *testing.T) {
	const second = 1_000_000
	in := record.Schema{{Name: "k", Type: record.BigInt}, {Name: "v", Type: record.BigInt}, {Name: "on", Type: record.Boolean}, {Name: "off", Type: record.Boolean}}
	for seed := range uint64(60) {
		r := rand.New(rand.NewPCG(seed, 1))
		p := &plan.Alert{Keys: []int{0}, For: int64(r.IntN(3)) * 2 * second, Keep: int64(r.IntN(3)) * 3 * second, Resolved: 5 * second}
		if r.IntN(2) == 0 {
			p.On, p.Off = 3, 4
		}
		ops := []plan.Op{flowtest.ScanOp(in), {Kind: plan.OpAlert, Inputs: []int{0}, Schema: append(in[:2:2], plan.AlertColumns...), Alert: p}}
		whole, cut := opstate.MemState{}, opstate.MemState{}
		a, b := flowtest.New(t, ops, operator.Env{State: &whole}), flowtest.New(t, ops, operator.Env{State: &cut})
		seen, other := rowtest.ZSet{}, rowtest.ZSet{}
		rows := map[int64]int64{}
		tick := int64(100 * second)
		for step := range 40 {
			// What a tick changes, by way of some rows that don't last.
			var pieces [][]rowtest.Row
			before := map[int64]int64{}
			for k, v := range rows {
				before[k] = v
			}
			for range 1 + r.IntN(4) {
				k, v := r.Int64N(4), r.Int64N(10)-2
				var piece []rowtest.Row
				if old, ok := rows[k]; ok {
					piece = append(piece, alertRow(k, old, -1))
				}
				if delete(rows, k); v >= 0 {
					rows[k], piece = v, append(piece, alertRow(k, v, 1))
				}
				pieces = append(pieces, piece)
			}
			var all []rowtest.Row
			for k, v := range before {
				all = append(all, alertRow(k, v, -1))
			}
			for k, v := range rows {
				all = append(all, alertRow(k, v, 1))
			}
			flowtest.Push(t, a, 0, rowtest.Delta(in, all))
			seen.Add(t, flowtest.EndTick(t, a, ids.Tick(tick), operator.NoWatermark))
			for _, piece := range pieces {
				flowtest.Push(t, b, 0, rowtest.Delta(in, piece))
				if step == 0 { // only what was there before the view ends its tick more than once
					other.Add(t, flowtest.EndTick(t, b, ids.Tick(tick), operator.NoWatermark))
				}
			}
			other.Add(t, flowtest.EndTick(t, b, ids.Tick(tick), operator.NoWatermark))
			if seen.String() != other.String() {
				t.Fatalf("seed %d, %+v, tick %d:\n%s\nin pieces:\n%s", seed, *p, tick, seen, other)
			}
			if r.IntN(3) == 0 {
				b = flowtest.New(t, ops, operator.Env{State: &cut})
			}
			next := tick + r.Int64N(3*second) + 1
			for tick < next {
				to := next - 1
				if due, ok := a.NextTick(); ok && int64(due) < next {
					to = int64(due)
					seen.Add(t, flowtest.EndTick(t, a, due, operator.NoWatermark))
				}
				if idle := tick + r.Int64N(to-tick+1); idle > tick && idle < to {
					other.Add(t, flowtest.EndTick(t, b, ids.Tick(idle), operator.NoWatermark))
				}
				if to > tick {
					other.Add(t, flowtest.EndTick(t, b, ids.Tick(to), operator.NoWatermark))
				}
				if tick = to; to == next-1 {
					tick = next
				}
			}
		}
	}
}

// alertRow is a row of a value that begins an alert above 6 and ends it below 3.
func alertRow(k, v, weight int64) rowtest.Row {
	is := func(b bool) record.Value {
		out := record.Value{Type: record.Boolean}
		if b {
			out.Int = 1
		}
		return out
	}
	return rowtest.Row{Values: []record.Value{{Type: record.BigInt, Int: k}, {Type: record.BigInt, Int: v}, is(v > 6), is(v < 3)}, Weight: weight}
}
