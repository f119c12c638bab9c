package store

import (
	"fmt"
	"testing"

	"github.com/millrace/millrace/storage"
)

// TestForgottenKeys: state that began empty and has outgrown its cache asks the store for hardly any key that is new, and finds all that it has forgotten:
// also once they are too many for the filter.
func TestForgottenKeys(t *testing.T) {
	const keysPerFlush = 2000
	store := memStore(t)
	s := newStateTable(store, storage.StateKey(1, 2, storage.SpaceState, nil))
	s.complete, s.limit = true, 100_001
	key := func(n int) []byte { return fmt.Appendf(nil, "k%d", n) }
	n, levels := 0, 0
	for ; s.complete; flushTable(t, store, s) {
		for end := n + keysPerFlush; n < end; n++ {
			if _, ok, err := s.Get(key(n)); ok || err != nil {
				t.Fatalf("key %d before it is there: %v, %v", n, ok, err)
			}
			if err := s.Set(key(n), key(n)); err != nil {
				t.Fatal(err)
			}
		}
		if s.asked > keysPerFlush/10 {
			t.Fatalf("with %d keys the store was asked for %d of %d new ones", n, s.asked, keysPerFlush)
		}
		if s.forgotten.bytes > s.limit/2 {
			t.Fatalf("the filter takes %d bytes of a cache of %d", s.forgotten.bytes, s.limit)
		}
		levels = len(s.forgotten.levels)
		for old := n % 97; old < n; old += 97 {
			if v, _, err := s.Get(key(old)); string(v) != string(key(old)) || err != nil {
				t.Fatalf("key %d of %d has %q, %v", old, n, v, err)
			}
		}
	}
	if levels < 2 {
		t.Errorf("the filter was given up with %d levels", levels)
	}
	for old := range n {
		if v, _, err := s.Get(key(old)); string(v) != string(key(old)) || err != nil {
			t.Fatalf("without a filter key %d has %q, %v", old, v, err)
		}
	}
	if err := s.release(); err != nil {
		t.Fatal(err)
	}
}
