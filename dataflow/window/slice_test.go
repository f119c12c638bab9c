package window_test

import (
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/dataflow/flowtest"
	"github.com/millrace/millrace/dataflow/number"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/dataflow/rowtest"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// growPartitions replaces the world's ticks: some hundred rows in few partitions, then some that come and go at their ends, in one
// place or anywhere.
func growPartitions(w *flowtest.History) {
	rng := w.Rand
	base := rowtest.Value(w.T, record.TimestampTZ, "2024-01-01 00:00:00+00").Int
	spread := []int64{20, 500, 100_000}[rng.IntN(3)]
	key, next := w.RandomValues(), int64(0)
	one := func(at int64) rowtest.Row {
		r := rowtest.Row{Values: w.RandomValues(), Weight: 1}
		r.Values[flowtest.ColKey], r.Values[flowtest.ColKey2] = key[flowtest.ColKey], key[flowtest.ColKey2]
		r.Values[flowtest.ColTime] = record.Value{Type: record.TimestampTZ, Int: base + at*10*number.MicrosPerSecond}
		if rng.IntN(2) == 0 {
			r.Values[flowtest.ColInt] = record.Value{Type: record.BigInt, Int: at}
		}
		if w.Retracts && rng.IntN(20) == 0 {
			r.Weight = 1 + rng.Int64N(3)
		}
		return r
	}
	w.Ticks = nil
	var live []rowtest.Row
	for range 1 + rng.IntN(200) {
		live = append(live, one(rng.Int64N(spread)))
	}
	w.Ticks = append(w.Ticks, slices.Clone(live))
	for range 2 + rng.IntN(5) {
		var tick []rowtest.Row
		place, where := rng.Int64N(spread), rng.IntN(3)
		for range 1 + rng.IntN(6) {
			if w.Retracts && len(live) > 0 && rng.IntN(2) == 0 {
				at := rng.IntN(len(live))
				r := live[at]
				live = slices.Delete(live, at, at+1)
				tick = append(tick, rowtest.Row{Values: r.Values, Weight: -r.Weight})
				continue
			}
			at := rng.Int64N(spread)
			if next++; where == 0 {
				at = spread + next
			} else if where == 1 {
				at = place
			}
			live = append(live, one(at))
			tick = append(tick, live[len(live)-1])
		}
		w.Ticks = append(w.Ticks, tick)
	}
}

// recompute returns what ops give for all rows of ticks at once.
func recompute(w *flowtest.History, ops []plan.Op, ticks [][]rowtest.Row) rowtest.ZSet {
	f := flowtest.New(w.T, ops, operator.Env{State: &opstate.MemState{}})
	for _, tick := range ticks {
		flowtest.Push(w.T, f, 0, rowtest.Delta(w.Schema, tick))
	}
	sum := rowtest.ZSet{}
	sum.Add(w.T, flowtest.EndTick(w.T, f, 1, operator.NoWatermark))
	return sum
}

// TestWindowSlices compares ticks that change little of large partitions with the same rows in one tick, of which TestWindow
// tells whether they are right.
func TestWindowSlices(t *testing.T) {
	rowtest.EachSeed(t, func(t *testing.T, rng *rand.Rand) {
		w := flowtest.NewHistory(t, rng, rng.IntN(3) > 0)
		growPartitions(w)
		w.Adapt = smallNodes(rng)
		var what any
		ops := []plan.Op{flowtest.ScanOp(w.Schema)}
		if rng.IntN(6) == 0 {
			s := &plan.Session{Keys: []int{flowtest.ColKey}, Time: flowtest.ColTime, Watermark: -1, Gap: rng.Int64N(200) * number.MicrosPerSecond / 2}
			s.Gap++
			op := flowtest.TumbleOp(0, w.Schema)
			op.Kind, op.Tumble, op.Session, what = plan.OpSession, nil, s, s
			ops = append(ops, op)
		} else {
			p := randomWindow(w)
			if len(p.Order) == 0 || rng.IntN(2) == 0 {
				p.Order = []plan.SortKey{{Col: flowtest.ColTime, Desc: rng.IntN(2) == 0}}
				for i := range p.Funcs {
					p.Funcs[i].Frame = randomFrame(rng, record.TimestampTZ)
				}
			}
			if rng.IntN(2) == 0 { // else there is nearly always one that reads everything
				p.Funcs = slices.DeleteFunc(p.Funcs, func(f plan.WindowFunc) bool { return p.Reach(&f) == plan.ReachAll })
			}
			ops, what = append(ops, windowOp(w, p)), p
		}
		w.Drive(ops, w.Ticks, flowtest.NoWatermark, func(tick int, sum rowtest.ZSet) {
			if want := recompute(w, ops, w.Ticks[:tick+1]); !maps.Equal(sum, want) {
				got, should := strings.Split(sum.String(), "\n"), strings.Split(want.String(), "\n")
				t.Fatalf("%+v, after tick %d of %d rows:\n%s\nwant:\n%s", what, tick, len(w.Ticks[tick]),
					strings.Join(without(got, should), "\n"), strings.Join(without(should, got), "\n"))
			}
		})
	})
}

// without returns the lines of a that aren't in b; both are sorted.
func without(a, b []string) []string {
	return slices.DeleteFunc(slices.Clone(a), func(s string) bool { _, found := slices.BinarySearch(b, s); return found })
}

// countingState counts what is read and written.
type countingState struct {
	opstate.MemState
	gets, sets, scans int
}

func (s *countingState) Get(key []byte) ([]byte, bool, error) {
	s.gets++
	return s.MemState.Get(key)
}

func (s *countingState) Set(key, value []byte) error {
	s.sets++
	return s.MemState.Set(key, value)
}

func (s *countingState) Scan(lo, hi []byte, fn func(key, value []byte) (bool, error)) error {
	s.scans++
	return s.MemState.Scan(lo, hi, fn)
}

// TestWindowReadsLittle checks that a row that comes to a large partition costs a few entries of the state, not all.
func TestWindowReadsLittle(t *testing.T) {
	s := record.Schema{{Name: "k", Type: record.BigInt}, {Name: "at", Type: record.TimestampTZ}, {Name: "v", Type: record.BigInt}}
	count, most := flowtest.NewAgg(plan.AggCount, 2, record.BigInt), flowtest.NewAgg(plan.AggMax, 2, record.BigInt)
	running := plan.Frame{Mode: "range", Start: plan.FrameBound{Unbounded: true}}
	last3 := plan.Frame{Mode: "rows", Start: plan.FrameBound{Offset: -2}}
	minute := plan.Frame{Mode: "range", Start: plan.FrameBound{Interval: record.Interval{Micros: -60 * number.MicrosPerSecond}}}
	for _, c := range []struct {
		f        plan.WindowFunc
		anywhere bool // a row in the middle costs as little as one at the end
	}{
		{plan.WindowFunc{Name: "lag", Args: []int{2}}, true},
		{plan.WindowFunc{Name: "lead", Args: []int{2}}, true},
		{plan.WindowFunc{Name: "agg", Agg: &count, Frame: last3}, true},
		{plan.WindowFunc{Name: "agg", Agg: &most, Frame: minute}, true},
		{plan.WindowFunc{Name: "last_value", Args: []int{2}, Frame: running}, true},
		{plan.WindowFunc{Name: "first_value", Args: []int{2}, Frame: running}, true},
		{plan.WindowFunc{Name: "agg", Agg: &most, Frame: running}, true}, // the greatest came before
		{plan.WindowFunc{Name: "agg", Agg: &count, Frame: running}, false},
		{plan.WindowFunc{Name: "row_number"}, false},
		{plan.WindowFunc{Name: "rank"}, false},
		{plan.WindowFunc{Name: "dense_rank"}, false},
	} {
		c.f.Type = record.BigInt
		op := plan.Op{Kind: plan.OpWindow, Inputs: []int{0}, Schema: append(append(record.Schema{}, s...), record.Field{Name: "w", Type: record.BigInt}),
			Window: &plan.Window{Keys: []int{0}, Order: []plan.SortKey{{Col: 1}}, Funcs: []plan.WindowFunc{c.f}}}
		state := &countingState{}
		f := flowtest.New(t, []plan.Op{flowtest.ScanOp(s), op}, operator.Env{State: state})
		tick := func(times ...int64) {
			d := record.NewDelta(s, len(times))
			for _, at := range times {
				d.Cols[0].AppendInt(1)
				d.Cols[1].AppendInt(at * number.MicrosPerSecond)
				d.Cols[2].AppendInt(-at)
				d.N++
			}
			flowtest.Push(t, f, 0, d)
			flowtest.EndTick(t, f, 1, operator.NoWatermark)
		}
		var all []int64
		for i := range int64(20_000) {
			all = append(all, i*10)
		}
		tick(all...)
		for i, at := range []int64{200_001, 200_002, 77_777, 50_000} {
			if i >= 2 && !c.anywhere {
				break
			}
			state.gets, state.sets, state.scans = 0, 0, 0
			tick(at)
			if state.gets > 12 || state.sets > 8 || state.scans > 0 {
				t.Errorf("%s %+v, a row at %d: %d gets, %d sets, %d scans", c.f.Name, c.f.Frame, at, state.gets, state.sets, state.scans)
			}
		}
	}
}
