package graph

import (
	"slices"
	"testing"

	"github.com/millrace/millrace/internal/ids"
)

func TestSlots(t *testing.T) {
	here := []ids.PartitionID{0, 2, 3, 7}
	for _, s := range []Slots{nil, {0, 1}, {2, 3, 4}, {7, 0}, {1, 7, 3}} {
		var want []ids.PartitionID
		for _, p := range here {
			slot, ok := s.Find(p)
			if ok != slices.Contains(s, p) || ok && s[slot] != p {
				t.Errorf("%v: partition %d has slot %d, %v", s, p, slot, ok)
			}
			if ok {
				want = append(want, p)
			}
		}
		if got := s.Among(here); !slices.Equal(got, want) {
			t.Errorf("%v: got %v, want %v", s, got, want)
		}
	}
}
