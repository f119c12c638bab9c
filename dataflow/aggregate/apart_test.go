package aggregate_test

import (
	"maps"
	"math/rand/v2"
	"testing"

	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/dataflow/aggregate"
	"github.com/millrace/millrace/dataflow/flowtest"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/dataflow/rowtest"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// TestApart compares both phases of an aggregate with a single one, over ticks in which nearly all keys differ, and others.
func TestApart(t *testing.T) {
	s := record.Schema{{Name: "k", Type: record.BigInt}, {Name: "at", Type: record.TimestampTZ}, {Name: "v", Type: record.BigInt}}
	of := func(phase plan.AggPhase) *plan.Aggregate {
		return &plan.Aggregate{Phase: phase, Keys: []int{0, 1}, AppendOnly: true,
			Aggs: []plan.Agg{flowtest.NewAgg(plan.AggCountStar, -1, record.Unknown), flowtest.NewAgg(plan.AggSum, 2, record.BigInt), flowtest.NewAgg(plan.AggMax, 2, record.BigInt)}}
	}
	single, partial := of(plan.AggSingle), of(plan.AggPartial)
	ps := flowtest.AggSchema(s, partial)
	first := flowtest.New(t, []plan.Op{flowtest.ScanOp(s), flowtest.AggOp(0, s, partial)}, operator.Env{Mode: dataflow.Live})
	second := flowtest.New(t, []plan.Op{flowtest.ScanOp(ps), flowtest.AggOp(0, ps, flowtest.FinalOf(partial))}, operator.Env{Mode: dataflow.Live, State: &opstate.MemState{}})
	alone := flowtest.New(t, []plan.Op{flowtest.ScanOp(s), flowtest.AggOp(0, s, single)}, operator.Env{Mode: dataflow.Live, State: &opstate.MemState{}})
	random := rand.New(rand.NewPCG(1, 2))
	got, want := rowtest.ZSet{}, rowtest.ZSet{}
	was := map[bool]int{}
	for tick := range ids.Tick(2*aggregate.ApartTicks + 6) {
		keys := 1_000_000
		if tick > aggregate.ApartTicks {
			keys = 100
		}
		in := record.NewDelta(s, 0)
		for in.N = range 2 * aggregate.ApartRows {
			in.Cols[0].AppendInt(int64(random.IntN(keys)))
			if random.IntN(50) == 0 {
				in.Cols[1].AppendNull()
			} else {
				in.Cols[1].AppendInt(7)
			}
			in.Cols[2].AppendInt(int64(random.IntN(1000)))
		}
		in.N++
		was[first.Operator(1).(*aggregate.Operator).SkipsGrouping()]++
		flowtest.Push(t, first, 0, in)
		flowtest.Push(t, second, 0, flowtest.EndTick(t, first, tick+1, operator.NoWatermark))
		got.Add(t, flowtest.EndTick(t, second, tick+1, operator.NoWatermark))
		flowtest.Push(t, alone, 0, in)
		want.Add(t, flowtest.EndTick(t, alone, tick+1, operator.NoWatermark))
		if !maps.Equal(got, want) {
			t.Fatalf("after tick %d both phases have %d rows, and one alone %d", tick+1, len(got), len(want))
		}
	}
	if was[true] != aggregate.ApartTicks || was[false] < 2 {
		t.Errorf("rows were groups by themselves in %d ticks, and not in %d", was[true], was[false])
	}
}
