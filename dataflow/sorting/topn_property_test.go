package sorting_test

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sort"
	"testing"

	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/dataflow/flowtest"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/dataflow/rowtest"
	"github.com/millrace/millrace/dataflow/sorting"
	"github.com/millrace/millrace/dataflow/timeindex"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// randomTopN returns a top-N over the world's columns.
func randomTopN(w *flowtest.History) *plan.TopN {
	p := &plan.TopN{
		Func: []plan.RankFunc{plan.RankRowNumber, plan.RankRank, plan.RankDense}[w.Rand.IntN(3)], Limit: int64(w.Rand.IntN(6)),
		AppendOnly: !w.Retracts, Place: w.Rand.IntN(2) == 0,
	}
	switch w.Rand.IntN(5) {
	case 0:
		p.Limit = -1
	case 1, 2:
		p.Limit = 1
	}
	if w.Rand.IntN(3) == 0 {
		p.Offset = int64(w.Rand.IntN(4))
	}
	p.Keys = [][]int{{}, {flowtest.ColKey}, {flowtest.ColKey, flowtest.ColKey2}}[w.Rand.IntN(3)]
	for range w.Rand.IntN(3) {
		p.Order = append(p.Order, plan.SortKey{Col: w.Rand.IntN(len(w.Schema)), Desc: w.Rand.IntN(2) == 0, NullsFirst: w.Rand.IntN(2) == 0})
	}
	return p
}

// modelTopN computes a top-N of the rows of ticks from scratch.
func modelTopN(w *flowtest.History, p *plan.TopN, ticks [][]rowtest.Row) rowtest.ZSet {
	rows := map[string]*rowtest.Row{}
	for _, tick := range ticks {
		for _, r := range tick {
			id := rowtest.ValuesText(r.Values)
			if rows[id] == nil {
				rows[id] = &rowtest.Row{Values: r.Values}
			}
			rows[id].Weight += r.Weight
		}
	}
	groups := map[string][]*rowtest.Row{}
	for _, r := range rows {
		if r.Weight > 0 {
			key := ""
			for _, k := range p.Keys {
				key += string(record.AppendOrderedValue(nil, r.Values[k]))
			}
			groups[key] = append(groups[key], r)
		}
	}
	out := rowtest.ZSet{}
	for _, group := range groups {
		d := record.NewDelta(w.Schema, 0)
		for _, r := range group {
			for c, v := range r.Values {
				d.Cols[c].AppendValue(v)
			}
		}
		order := make([]int, len(group))
		for i := range order {
			order[i] = i
		}
		sort.Slice(order, func(a, b int) bool { return sorting.CompareRows(p.Order, d, order[a], order[b]) < 0 })
		peers := func(a, b int) bool {
			for _, k := range p.Order {
				c := &d.Cols[k.Col]
				if c.Null(a) != c.Null(b) || !c.Null(a) && record.CompareAt(c, a, c, b) != 0 {
					return false
				}
			}
			return true
		}
		before, class, start := int64(0), int64(0), int64(0)
		for n, i := range order {
			r := group[i]
			if n == 0 || !peers(order[n-1], i) {
				class++
				start = before + 1
			}
			for copy := range r.Weight {
				place := map[plan.RankFunc]int64{plan.RankRowNumber: before + copy + 1, plan.RankRank: start, plan.RankDense: class}[p.Func]
				if place <= p.Offset || p.Limit >= 0 && place > p.Offset+p.Limit {
					continue
				}
				text := rowtest.ValuesText(r.Values)
				if p.Place {
					text += fmt.Sprint("|", place)
				}
				out[text]++
			}
			before += r.Weight
		}
	}
	return out
}

// storedTopN reads the rows of a top-N, operator 1, from its state.
func storedTopN(t *testing.T, op *plan.Op, state opstate.State) rowtest.ZSet {
	out := rowtest.ZSet{}
	rows := sorting.NewTopNRows(1, op)
	prefix := rows.Prefix()
	err := state.Scan(prefix, opstate.PrefixEnd(prefix), func(key, value []byte) (bool, error) {
		group := key[len(prefix):]
		named, err := rows.Group(append(slices.Clone(group), record.AppendOrderedValue(nil, record.Value{Type: record.BigInt, Int: 3})...))
		if err != nil || !bytes.Equal(named, group) {
			t.Fatalf("the group of a row's key is %x, not %x (%v)", named, group, err)
		}
		d, err := rows.Rows(group, value)
		if err == nil {
			out.Add(t, d)
		}
		return true, err
	})
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// TestTopNMatchesModel checks that after each tick the sum of the deltas is the first rows of the input so far, and that the
// state has the same.
func TestTopNMatchesModel(t *testing.T) {
	rowtest.EachSeed(t, func(t *testing.T, rng *rand.Rand) {
		w := flowtest.NewHistory(t, rng, rng.IntN(3) > 0)
		p := randomTopN(w)
		ops := []plan.Op{flowtest.ScanOp(w.Schema), flowtest.TopNOp(0, w.Schema, p)}
		state := &opstate.MemState{}
		var f *dataflow.Fragment
		limit := []int{sorting.DefaultReserveBytes, 1, 100, 300}[rng.IntN(4)]
		start := func() {
			f = flowtest.New(t, ops, operator.Env{State: state})
			sorting.SetReserveBytes(f.Operator(1), limit)
		}
		start()
		sum := rowtest.ZSet{}
		for i, tick := range w.Ticks {
			if rng.IntN(3) == 0 {
				start()
			}
			rng.Shuffle(len(tick), func(a, b int) { tick[a], tick[b] = tick[b], tick[a] })
			for lo := 0; lo < len(tick); {
				hi := min(lo+1+rng.IntN(20), len(tick))
				flowtest.Push(t, f, 0, rowtest.Delta(w.Schema, tick[lo:hi]))
				lo = hi
			}
			sum.Add(t, flowtest.EndTick(t, f, ids.Tick(i+1), operator.NoWatermark))
			if want := modelTopN(w, p, w.Ticks[:i+1]); !maps.Equal(sum, want) {
				t.Fatalf("%+v, after tick %d:\n%s\nwant:\n%s", *p, i, sum, want)
			}
			if stored := storedTopN(t, &ops[1], state); stored.String() != sum.String() {
				t.Fatalf("%+v, after tick %d the state has\n%s\nwant:\n%s", *p, i, stored, sum)
			}
		}
		var gone []rowtest.Row
		for _, tick := range w.Ticks {
			for _, r := range tick {
				gone = append(gone, rowtest.Row{Values: r.Values, Weight: -r.Weight})
			}
		}
		if p.AppendOnly {
			return
		}
		flowtest.Push(t, f, 0, rowtest.Delta(w.Schema, gone))
		sum.Add(t, flowtest.EndTick(t, f, ids.Tick(len(w.Ticks)+1), operator.NoWatermark))
		if len(sum) > 0 || state.Len() > 0 {
			t.Fatalf("%+v: when all is taken back, %d entries are left and\n%s", *p, state.Len(), sum)
		}
	})
}

// TestTopNIgnoresOrderAndCuts checks that a row may be taken back before it comes.
func TestTopNIgnoresOrderAndCuts(t *testing.T) {
	rowtest.EachSeed(t, func(t *testing.T, rng *rand.Rand) {
		w := flowtest.NewHistory(t, rng, true)
		p := randomTopN(w)
		ops := []plan.Op{flowtest.ScanOp(w.Schema), flowtest.TopNOp(0, w.Schema, p)}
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
		w.Drive(ops, cuts, flowtest.NoWatermark, func(i int, sum rowtest.ZSet) {
			if want := modelTopN(w, p, cuts[:i+1]); !maps.Equal(sum, want) {
				t.Fatalf("%+v, after tick %d:\n%s\nwant:\n%s", *p, i, sum, want)
			}
		})
	})
}

// TestTopNExpires checks that groups whose time has passed are forgotten without a change, also if they have many rows.
func TestTopNExpires(t *testing.T) {
	rowtest.EachSeed(t, func(t *testing.T, rng *rand.Rand) {
		w := flowtest.NewHistory(t, rng, rng.IntN(3) > 0)
		p := randomTopN(w)
		p.Keys, p.Expire = []int{flowtest.ColTime}, &plan.Expire{Col: flowtest.ColTime, Delay: rng.Int64N(10 * timeindex.BucketMicros)}
		ops := []plan.Op{flowtest.ScanOp(w.Schema), flowtest.TopNOp(0, w.Schema, p)}
		state := &opstate.MemState{}
		var f *dataflow.Fragment
		start := func() {
			f = flowtest.New(t, ops, operator.Env{State: state})
			sorting.SetReserveBytes(f.Operator(1), 100)
		}
		start()
		horizon := int64(operator.NoWatermark)
		sum := rowtest.ZSet{}
		var came [][]rowtest.Row
		for i, tick := range w.Ticks {
			if rng.IntN(3) == 0 {
				start()
			}
			var kept []rowtest.Row
			for _, r := range tick {
				if r.Values[flowtest.ColTime].Int > horizon {
					kept = append(kept, r)
				}
			}
			came = append(came, kept)
			flowtest.Push(t, f, 0, rowtest.Delta(w.Schema, kept))
			if rng.IntN(2) == 0 {
				horizon = max(horizon, rowtest.Value(t, record.TimestampTZ, "2024-01-01 00:00:00+00").Int+rng.Int64N(300*timeindex.BucketMicros))
			}
			sum.Add(t, flowtest.EndTick(t, f, ids.Tick(i+1), horizon))
			if want := modelTopN(w, p, came); !maps.Equal(sum, want) {
				t.Fatalf("%+v, after tick %d:\n%s\nwant:\n%s", *p, i, sum, want)
			}
		}
		if d := flowtest.EndTick(t, f, 100, 1<<60); d.N > 0 || state.Len() > 0 {
			t.Fatalf("%+v: %d rows when all time has passed, %d entries are left", *p, d.N, state.Len())
		}
	})
}
