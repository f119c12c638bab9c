package aggregate_test

import (
	"maps"
	"math/rand/v2"
	"strings"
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

// TestAggregateMatchesModel checks that after each tick the sum of the deltas is the aggregates of the input so far,
// computed in the plainest way.
func TestAggregateMatchesModel(t *testing.T) {
	rowtest.EachSeed(t, func(t *testing.T, rng *rand.Rand) {
		w := flowtest.NewHistory(t, rng, rng.IntN(3) > 0)
		a := w.RandomAggregate(false, true)
		ops := []plan.Op{flowtest.ScanOp(w.Schema), flowtest.AggOp(0, w.Schema, a)}
		w.Drive(ops, w.Ticks, flowtest.NoWatermark, func(tick int, sum rowtest.ZSet) {
			want := modelGroups(w, a, w.Ticks[:tick+1])
			if !maps.Equal(sum, want) {
				t.Fatalf("keys %v, aggregates %v, after tick %d:\n%s\nwant:\n%s", a.Keys, a.Aggs, tick, sum, want)
			}
		})
	})
}

// TestAggregateIgnoresOrderAndCuts checks that the result doesn't depend on how the rows were ordered and cut into
// ticks, even if a row is taken back before it comes.
func TestAggregateIgnoresOrderAndCuts(t *testing.T) {
	rowtest.EachSeed(t, func(t *testing.T, rng *rand.Rand) {
		w := flowtest.NewHistory(t, rng, rng.IntN(3) > 0)
		ops := []plan.Op{flowtest.ScanOp(w.Schema), flowtest.TumbleOp(0, w.Schema)}
		ops = append(ops, flowtest.AggOp(1, ops[1].Schema, w.RandomAggregate(true, true)))
		ignore := func(int, rowtest.ZSet) {}
		want := w.Drive(ops, w.Ticks, flowtest.NoWatermark, ignore).String()
		var rows []rowtest.Row
		for _, tick := range w.Ticks {
			rows = append(rows, tick...)
		}
		rng.Shuffle(len(rows), func(i, j int) { rows[i], rows[j] = rows[j], rows[i] })
		var cuts [][]rowtest.Row
		for len(rows) > 0 {
			n := 1 + rng.IntN(len(rows))
			cuts, rows = append(cuts, rows[:n]), rows[n:]
		}
		if got := w.Drive(ops, cuts, flowtest.NoWatermark, ignore).String(); len(cuts) > 0 && got != want {
			t.Fatalf("in another order:\n%s\nbefore:\n%s", got, want)
		}
	})
}

// TestTwoPhases checks that partial and final give what single gives.
func TestTwoPhases(t *testing.T) {
	rowtest.EachSeed(t, func(t *testing.T, rng *rand.Rand) {
		w := flowtest.NewHistory(t, rng, rng.IntN(3) > 0)
		a := w.RandomAggregate(false, !w.Retracts)
		a.Phase = plan.AggPartial
		partial := []plan.Op{flowtest.ScanOp(w.Schema), flowtest.AggOp(0, w.Schema, a)}
		final := []plan.Op{{Kind: plan.OpInput, Schema: partial[1].Schema, Input: &plan.Input{}}}
		f := flowtest.FinalOf(a)
		final = append(final, flowtest.AggOp(0, partial[1].Schema, f))
		sources := []*dataflow.Fragment{flowtest.New(t, partial, operator.Env{Partition: 0}), flowtest.New(t, partial, operator.Env{Partition: 1})}
		target := flowtest.New(t, final, operator.Env{State: &opstate.MemState{}})
		sum := rowtest.ZSet{}
		for i, tick := range w.Ticks {
			parts := [2][]rowtest.Row{}
			for _, r := range tick {
				p := rng.IntN(2)
				parts[p] = append(parts[p], r)
			}
			for p, rows := range parts {
				flowtest.Push(t, sources[p], 0, rowtest.Delta(w.Schema, rows))
				out := flowtest.EndTick(t, sources[p], ids.Tick(i+1), operator.NoWatermark)
				// Through the codec, as between two nodes.
				sent, err := record.UnmarshalDelta(record.MarshalDelta(nil, out), partial[1].Schema)
				if err != nil {
					t.Fatal(err)
				}
				flowtest.Push(t, target, 0, sent)
			}
			sum.Add(t, flowtest.EndTick(t, target, ids.Tick(i+1), operator.NoWatermark))
			single := *a
			single.Phase = plan.AggSingle
			if want := modelGroups(w, &single, w.Ticks[:i+1]); !maps.Equal(sum, want) {
				t.Fatalf("keys %v, aggregates %v, after tick %d:\n%s\nwant:\n%s", a.Keys, a.Aggs, i, sum, want)
			}
		}
	})
}

// TestEmitFinal checks that what was emitted is the rows of the windows that the watermark has passed.
func TestEmitFinal(t *testing.T) {
	rowtest.EachSeed(t, func(t *testing.T, rng *rand.Rand) {
		w := flowtest.NewHistory(t, rng, true)
		ops := []plan.Op{flowtest.ScanOp(w.Schema), flowtest.TumbleOp(0, w.Schema)}
		a := w.RandomAggregate(true, true)
		ops = append(ops, flowtest.AggOp(1, ops[1].Schema, a))
		end := len(a.Keys) - 1
		ops = append(ops, plan.Op{Kind: plan.OpEmitFinal, Inputs: []int{2}, Schema: ops[2].Schema, EmitFinal: &plan.EmitFinal{WindowEnd: end}})
		base := rowtest.Value(t, record.TimestampTZ, "2024-01-01 00:00:00+00").Int
		marks := make([]int64, len(w.Ticks))
		high := int64(operator.NoWatermark)
		passed := make([]int64, len(w.Ticks))
		for i := range marks {
			marks[i] = base + int64(rng.IntN(6)-1)*flowtest.WindowSize
			if rng.IntN(4) == 0 {
				marks[i] = operator.NoWatermark
			}
			high = max(high, marks[i])
			passed[i] = high
		}
		w.Drive(ops, w.Ticks, func(i int) int64 { return marks[i] }, func(i int, sum rowtest.ZSet) {
			want := rowtest.ZSet{}
			f := flowtest.New(t, ops[:3], operator.Env{State: &opstate.MemState{}})
			for _, tick := range w.Ticks[:i+1] {
				flowtest.Push(t, f, 0, rowtest.Delta(w.Schema, tick))
			}
			d := flowtest.EndTick(t, f, 1, operator.NoWatermark)
			for r := range d.N {
				if d.Cols[end].Ints[r] <= passed[i] {
					want[rowtest.RowText(d, r)] += d.Weight(r)
				}
			}
			if !maps.Equal(sum, want) {
				t.Fatalf("after tick %d (watermark %d):\n%s\nwant:\n%s", i, passed[i], sum, want)
			}
		})
	})
}

// modelGroups computes an aggregate of the rows of ticks from scratch.
func modelGroups(w *flowtest.History, a *plan.Aggregate, ticks [][]rowtest.Row) rowtest.ZSet {
	type group struct {
		key  []record.Value
		rows []rowtest.Row
	}
	groups := map[string]*group{}
	for _, tick := range ticks {
		for _, r := range tick {
			var id strings.Builder
			var key []record.Value
			for _, k := range a.Keys {
				v := flowtest.CanonicalValue(w.T, r.Values[k])
				key = append(key, v)
				id.Write(record.AppendOrderedValue(nil, v))
			}
			g := groups[id.String()]
			if g == nil {
				g = &group{key: key}
				groups[id.String()] = g
			}
			g.rows = append(g.rows, r)
		}
	}
	if len(a.Keys) == 0 && len(groups) == 0 {
		groups[""] = &group{}
	}
	out := rowtest.ZSet{}
	for _, g := range groups {
		n := int64(0)
		for _, r := range g.rows {
			n += r.Weight
		}
		if n <= 0 && len(a.Keys) > 0 {
			continue
		}
		var parts []string
		for _, k := range g.key {
			parts = append(parts, rowtest.ValueText(k))
		}
		for _, agg := range a.Aggs {
			parts = append(parts, flowtest.ModelAggregate(w.T, &agg, g.rows, n))
		}
		out[strings.Join(parts, "|")]++
	}
	return out
}
