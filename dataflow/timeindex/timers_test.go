package timeindex

import (
	"fmt"
	"math"
	"math/rand/v2"
	"testing"

	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/dataflow/rowtest"
	"github.com/millrace/millrace/internal/ids"
)

// Each timer fires once, in time order and as soon as it is due. That also holds across restarts, for times in the past,
// and when a backfill writes the same tick several times.
func TestTimersMatchModel(t *testing.T) {
	rowtest.EachSeed(t, func(t *testing.T, rng *rand.Rand) {
		state := &opstate.MemState{}
		b := &operator.Builder{Index: 3, Env: operator.Env{State: state}}
		var timers Timers
		pending := map[string]int64{}
		for step, now := range []int64{-30, -10, -10, 0, 5, 30, math.MaxInt64} {
			if step == 0 || rng.IntN(3) == 0 {
				var err error
				if timers, err = NewTimers(b, 7); err != nil {
					t.Fatal(err)
				}
			}
			for i := range rng.IntN(40) {
				key := fmt.Sprint(step, "/", i)
				pending[key] = rng.Int64N(80) - 40
				timers.Add(pending[key], []byte(key))
			}
			if err := timers.Write(ids.Tick(1 + step/3)); err != nil {
				t.Fatal(err)
			}
			last := int64(math.MinInt64)
			err := timers.Fire(now, func(at int64, key []byte) error {
				if want, ok := pending[string(key)]; !ok || at != want || at < last || at > now {
					return fmt.Errorf("at %d, timer %s fires for %d after one for %d; pending: %v", now, key, at, last, pending)
				}
				last = at
				delete(pending, string(key))
				return nil
			})
			if err != nil {
				t.Fatal(err)
			}
			for key, at := range pending {
				if at <= now || !timers.HasDue() || timers.Due() > at {
					t.Fatalf("at %d, timer %s for %d is missed", now, key, at)
				}
			}
		}
		if timers.HasDue() || state.Len() > 0 {
			t.Fatalf("%d entries remain without timers", state.Len())
		}
	})
}
