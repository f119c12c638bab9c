package fetch

import (
	"testing"
	"time"
)

func TestRedirectsBackOff(t *testing.T) {
	var r redirects
	key, now := wantedKey{name: "t"}, time.Unix(1000, 0)
	for i, step := range []struct {
		after  time.Duration
		offset int64
		want   bool
	}{
		{0, 5, true},
		{time.Millisecond, 5, false}, // returned without progress
		{firstHold - 1, 9, false},
		{1, 9, true},
		{time.Second, 9, false}, // again, so the hold doubles
		{2*firstHold - 1, 12, false},
		{1, 12, true},
		{time.Second, 20, true}, // the follower has served it
		{time.Second, 20, false},
		{firstHold, 20, true},
		{5 * time.Minute, 20, true}, // an idle consumer asks again
	} {
		now = now.Add(step.after)
		if got := r.allow(key, step.offset, now); got != step.want {
			t.Fatalf("step %d: allow returned %v", i, got)
		}
	}
}
