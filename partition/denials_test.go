package partition

import (
	"testing"
	"time"

	"github.com/millrace/millrace/partition/replica"
)

// TestDenials: what the coordinator refuses again and again is logged once in a while, and when something about it is new.
func TestDenials(t *testing.T) {
	var d denials
	for i, c := range []struct {
		key  denialKey
		why  string
		at   time.Duration
		want bool
	}{
		{denialKey{1, replica.CallRemove, "n2"}, "too few", time.Second, true},
		{denialKey{1, replica.CallRemove, "n2"}, "too few", 2 * time.Second, false},
		{denialKey{2, replica.CallRemove, "n2"}, "too few", 2 * time.Second, true},
		{denialKey{1, replica.CallAdd, "n2"}, "too few", 2 * time.Second, true},
		{denialKey{1, replica.CallRemove, "n3"}, "too few", 2 * time.Second, true}, // both are away, and asked for in turn
		{denialKey{1, replica.CallRemove, "n2"}, "too few", 3 * time.Second, false},
		{denialKey{1, replica.CallRemove, "n2"}, "other", 3 * time.Second, true},
		{denialKey{1, replica.CallRemove, "n2"}, "other", 3*time.Second + denialPause, true},
	} {
		if got := d.news(c.key, c.why, c.at); got != c.want {
			t.Errorf("%d: %v", i, got)
		}
	}
	d.forget(denialKey{2, replica.CallRemove, "n2"})
	if !d.news(denialKey{2, replica.CallRemove, "n2"}, "too few", 4*time.Second) {
		t.Error("it was done meanwhile, and is refused anew")
	}
}
