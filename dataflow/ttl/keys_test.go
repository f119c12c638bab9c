package ttl_test

import (
	"fmt"
	"maps"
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

// An operator with a TTL has the result for each key's current lifetime, and a backfill in random order reaches the same result.
func TestKeysExpire(t *testing.T) {
	const ticks, lifetime = 20, 3 // in steps of now()
	number := record.Field{Type: record.BigInt}
	in := record.Schema{number, number, number, {Type: record.TimestampTZ}} // key, value and stamp
	// Both operators return the highest value of each key.
	for _, op := range []plan.Op{
		flowtest.AggOp(0, in[:2], &plan.Aggregate{
			Phase: plan.AggSingle, Keys: []int{0}, Aggs: []plan.Agg{flowtest.NewAgg(plan.AggMax, 1, record.BigInt)}, AppendOnly: true,
		}),
		flowtest.TopNOp(0, in[:2], &plan.TopN{
			Func: plan.RankRowNumber, Keys: []int{0}, Order: []plan.SortKey{{Col: 1, Desc: true}}, Limit: 1, AppendOnly: true,
		}),
	} {
		op.TTL = plan.TTL{Duration: lifetime * plan.NowStep, Stamps: []plan.Stamp{{Tick: 2, Time: 3}}}
		rowtest.EachSeed(t, func(t *testing.T, rng *rand.Rand) {
			// run restarts the stage, runs one tick, and adds its output to sum.
			run := func(state opstate.State, sum rowtest.ZSet, phase operator.Phase, step int64, rows *record.Delta) (backlog bool) {
				f := flowtest.New(t, []plan.Op{flowtest.ScanOp(in), op}, operator.Env{State: state})
				f.SetPhase(phase)
				flowtest.Push(t, f, 0, rows)
				sum.Add(t, flowtest.EndTick(t, f, ids.Tick(step*plan.NowStep), operator.NoWatermark))
				return f.Backlog()
			}
			var history []*record.Delta
			var highest, expires [5]int64
			state, live := &opstate.MemState{}, rowtest.ZSet{}
			for step := int64(1); step <= ticks; step++ {
				d := record.NewDelta(in, 0)
				for range rng.IntN(4) {
					key, value := rng.Int64N(5), rng.Int64N(100)
					for c, v := range []int64{key, value, step * plan.NowStep, step * plan.NowStep} {
						d.Cols[c].AppendInt(v)
					}
					d.N++
					if expires[key] <= step {
						highest[key] = 0
					}
					highest[key], expires[key] = max(highest[key], value), step+lifetime
				}
				history = append(history, d)
				run(state, live, operator.PhaseLive, step, d)
				want := rowtest.ZSet{}
				for key, value := range highest {
					if expires[key] > step {
						want[fmt.Sprint(key, "|", value)] = 1
					}
				}
				if !maps.Equal(live, want) {
					t.Fatalf("%s after step %d:\n%s\nwant:\n%s", op.Kind, step, live, want)
				}
			}

			state, backfilled, none := &opstate.MemState{}, rowtest.ZSet{}, record.NewDelta(in, 0)
			for _, i := range rng.Perm(ticks) {
				run(state, backfilled, operator.PhasePiece, ticks, history[i])
			}
			for backlog := true; backlog; {
				backlog = run(state, backfilled, operator.PhaseLast, ticks, none)
			}
			if !maps.Equal(backfilled, live) {
				t.Fatalf("%s after a backfill:\n%s\nwant:\n%s", op.Kind, backfilled, live)
			}
			run(state, backfilled, operator.PhaseLive, ticks+lifetime, none)
			if len(backfilled) > 0 || state.Len() > 0 {
				t.Fatalf("%s keeps %d rows and %d entries after the TTL", op.Kind, len(backfilled), state.Len())
			}
		})
	}
}
