package join_test

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/dataflow/flowtest"
	"github.com/millrace/millrace/dataflow/join"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/dataflow/rowtest"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
)

// TestJoinExtends compares what joins store of rows that are only added with what they would store if they read each group first.
func TestJoinExtends(t *testing.T) {
	extended := 0
	rowtest.EachSeed(t, func(t *testing.T, rng *rand.Rand) {
		w := newJoinWorld(t, rng)
		for w.join.Kind != plan.JoinInner || !w.join.LeftAppendOnly && !w.join.RightAppendOnly {
			w = newJoinWorld(t, rng)
		}
		var frags [2]*dataflow.Fragment
		var states [2]opstate.MemState
		limit := 1 + rng.IntN(300)
		for i := range frags {
			frags[i] = flowtest.New(t, []plan.Op{flowtest.ScanOp(w.schema), flowtest.ScanOp(w.schema), w.op}, operator.Env{State: &states[i]})
			j := frags[i].Operator(2).(*join.Operator)
			j.SetSegmentBytes(limit)
			extended += j.AllowAppends(i == 0)
		}
		for i, tick := range w.ticks {
			var stored [2]string
			for n, f := range frags {
				for s := range 2 {
					flowtest.Push(t, f, s, rowtest.Delta(w.schema, tick.rows[s]))
				}
				if _, err := f.EndTick(ids.Tick(i+1), operator.Marks{Watermark: tick.horizon, Horizon: tick.horizon}); err != nil {
					t.Fatal(err)
				}
				err := states[n].Scan(nil, nil, func(key, value []byte) (bool, error) {
					stored[n] += fmt.Sprintf("%x: %x\n", key, value)
					return true, nil
				})
				if err != nil {
					t.Fatal(err)
				}
			}
			if stored[0] != stored[1] {
				t.Fatalf("%s\nafter tick %d there is\n%s\nwant:\n%s", w.describe(), i, stored[0], stored[1])
			}
		}
	})
	if rowtest.AllSeeds() && extended == 0 {
		t.Error("no side of a join was only added to")
	}
}
