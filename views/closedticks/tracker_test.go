package closedticks

import (
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/ticks"
	"github.com/millrace/millrace/proto/internalv1"
)

// TestTrackerNews: another node that takes the news, now and then, knows what this one does; and both know it of all partitions together.
func TestTrackerNews(t *testing.T) {
	const partitions = 3
	for seed := range uint64(20) {
		rng := rand.New(rand.NewPCG(seed, 0))
		here, there, sent := NewTracker(), NewTracker(), make([]ids.Tick, partitions)
		here.Resize(partitions)
		there.Resize(partitions)
		streams := 1 + rng.IntN(2*recentMost)
		closed, last := make([]ids.Tick, partitions), make([]ids.Tick, streams)
		base := ids.Tick(0)
		for range 2000 {
			p, s := rng.IntN(partitions), rng.IntN(streams)
			first := closed[p] == 0
			if closed[p] += ids.Tick(1 + rng.IntN(2)); first {
				base = max(base, closed[p])
			}
			last[s] = max(last[s], closed[p])
			here.CloseLocal(ticks.Closing{Partition: ids.PartitionID(p), Epoch: 1, Tick: closed[p], Data: []ticks.Data{{Stream: ids.StreamID(s + 1), Tick: closed[p]}}})
			if rng.IntN(1+int(seed)*10) > 0 {
				continue
			}
			here.news([]ids.PartitionID{0, 1, 2}, sent, there.closeThere)
			if !reflect.DeepEqual(here.last, there.last) {
				t.Fatalf("seed %d: the other node knows\n%v\nof\n%v", seed, there.last, here.last)
			}
			for _, b := range []*Tracker{here, there} {
				gotLast, gotClosed := b.LastData([]ids.StreamID{ids.StreamID(s + 1)}), b.LowestOf(nil)
				if gotLast != max(base, last[s]) || gotClosed != slices.Min(closed) || b.Highest() != slices.Max(closed) {
					t.Fatalf("seed %d: records at %d, closed %d to %d; want %d, and %v", seed, gotLast, gotClosed, b.Highest(), max(base, last[s]), closed)
				}
			}
		}
	}
}

func TestInvalidRanges(t *testing.T) {
	for _, ranges := range [][]uint32{{1}, {0, 1 << 31}, {0, 4000, 0, 4000}} {
		if _, err := NewTracker().ApplyReport(&internalv1.Closed{Tick: 1, Ranges: ranges}); err == nil {
			t.Errorf("%v was accepted", ranges)
		}
	}
}

// TestTrackerGrows: a node may hear of a new partition before it has the cluster state with it.
func TestTrackerGrows(t *testing.T) {
	const stream = 1
	b := NewTracker()
	b.Resize(2)
	b.closeThere(1000, []uint32{0, 1}, []lastData{{1, stream, 900}})
	b.closeThere(2000, []uint32{0, 1, 3}, []lastData{{3, stream, 2000}})
	b.Resize(4)
	if last, closed := b.LastData([]ids.StreamID{stream}), b.LowestOf(nil); last != 2000 || closed != 1000 {
		t.Errorf("records at %d, closed %d; want 2000 and 1000", last, closed)
	}
	b.closeThere(500, []uint32{2}, nil)
	b.closeThere(2000, []uint32{2}, nil)
	if b.Lowest() != 2000 {
		t.Errorf("all partitions have closed %d, want 2000", b.Lowest())
	}
}
