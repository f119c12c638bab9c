package scheduler

import (
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/proto/internalv1"
)

// TestWorkTime: a task's shares are those of the last seconds, and right in the middle of a piece.
func TestWorkTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var state TaskState
		w := &state.work
		check := func(busy, waiting float64, total time.Duration) {
			t.Helper()
			stage, part := &internalv1.StageStats{}, &internalv1.StagePartition{}
			state.AddUsage(stage, 3, part)
			if math.Abs(stage.Busy-busy) > 0.02 || math.Abs(stage.Waiting-waiting) > 0.02 || part.Busy != stage.Busy || part.Waiting != stage.Waiting {
				t.Errorf("%.2f busy and %.2f waiting (of its partition %.2f and %.2f), want %.2f and %.2f", stage.Busy, stage.Waiting, part.Busy, part.Waiting, busy, waiting)
			}
			if got := time.Duration(stage.BusyUs) * time.Microsecond; got != total {
				t.Errorf("%s of work in all, want %s", got, total)
			}
			if stage.Busiest != stage.Busy+stage.Waiting || stage.Busiest > 0 && stage.BusiestPartition != 3 {
				t.Errorf("the busiest partition is %d with %.2f", stage.BusiestPartition, stage.Busiest)
			}
		}
		check(0, 0, 0)
		for range 1000 { // a quarter of the time each, and half of it nothing
			w.change(doesWait, time.Now())
			time.Sleep(5 * time.Millisecond)
			w.change(doesWork, time.Now())
			time.Sleep(5 * time.Millisecond)
			w.change(doesNothing, time.Now())
			time.Sleep(10 * time.Millisecond)
		}
		check(0.25, 0.25, 5*time.Second)
		w.change(doesWork, time.Now())
		time.Sleep(time.Minute)
		check(1, 0, 65*time.Second)
		w.change(doesNothing, time.Now())
		time.Sleep(time.Minute)
		check(0, 0, 65*time.Second)
	})
}
