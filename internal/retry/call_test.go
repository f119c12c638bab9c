package retry

import (
	"context"
	"fmt"
	"io"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestCallFollowsItsSchedule(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		var seconds []float64
		got, err := Call(t.Context(), Backoff{Min: time.Second, Max: 3 * time.Second}.Delay, func(attempt int) (int, bool, error) {
			seconds = append(seconds, time.Since(began).Seconds())
			if attempt < 5 {
				return 0, true, io.EOF
			}
			return 42, false, nil
		})
		if got != 42 || err != nil || !slices.Equal(seconds, []float64{0, 1, 3, 6, 9}) {
			t.Fatalf("got %d, %v with attempts at %v", got, err, seconds)
		}
	})
}

func TestDoReturnsTheLastError(t *testing.T) {
	for _, c := range []struct {
		limit time.Duration
		again bool
		want  string
	}{{5 * Soon / 2, true, "attempt 3"}, {0, true, "attempt 1"}, {time.Hour, false, "attempt 1"}} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), c.limit)
			defer cancel()
			err := Do(ctx, Promptly, func(attempt int) (bool, error) { return c.again, fmt.Errorf("attempt %d", attempt) })
			if err.Error() != c.want {
				t.Errorf("%+v: got %v", c, err)
			}
		})
	}
}

// Appends and commits pass through Call.
func TestFirstAttemptDoesNotAllocate(t *testing.T) {
	ctx, calls := t.Context(), 0
	if n := testing.AllocsPerRun(10, func() {
		_ = Do(ctx, Every(time.Second), func(int) (bool, error) { calls++; return false, nil })
	}); n != 0 {
		t.Fatalf("%v allocations", n)
	}
}

func TestAfterConflictIsBounded(t *testing.T) {
	for failures := 1; failures < 1000; failures++ {
		if d := AfterConflict(failures); d < time.Millisecond || d > 32*time.Millisecond {
			t.Fatalf("%v after %d failures", d, failures)
		}
	}
}
