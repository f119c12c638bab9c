package views

import (
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/ticks"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// TestLastDataOfStreamToCome: a node that is behind, as after a start, hears when a stream last got records before it hears of the stream. It is told
// only once, and must not take the tick for one without records later: its views would leave them out.
func TestLastDataOfStreamToCome(t *testing.T) {
	c := newTestCluster(t, 1, 2, nil)
	rt := c.nodes[0].rt
	const dropped, next = testStream + 1, testStream + 2
	for _, s := range []ids.StreamID{testStream, dropped, next} {
		rt.board.closeThere(2000, []uint32{1}, []lastData{{1, s, 1000}})
	}
	c.change(func(st *internalv1.ClusterState) { st.NextObjectId = uint64(next) })
	for s, want := range map[ids.StreamID]ids.Tick{testStream: 1000, dropped: 0, next: 1000} {
		rt.board.show(s, []ids.PartitionID{1}, func(_ int, closed, last ids.Tick) {
			if closed != 2000 || last != want {
				t.Errorf("stream %d last got records at tick %d of %d, want %d", s, last, closed, want)
			}
		})
	}
}

// TestBoardNews: another node that takes the news, now and then, knows what this one does; and both know it of all partitions together.
func TestBoardNews(t *testing.T) {
	const partitions = 3
	for seed := range uint64(20) {
		rng := rand.New(rand.NewPCG(seed, 0))
		here, there, sent := newBoard(), newBoard(), make([]ids.Tick, partitions)
		here.resize(partitions)
		there.resize(partitions)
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
			here.closeHere(ticks.Closing{Partition: ids.PartitionID(p), Epoch: 1, Tick: closed[p], Data: []ticks.Data{{Stream: ids.StreamID(s + 1), Tick: closed[p]}}})
			if rng.IntN(1+int(seed)*10) > 0 {
				continue
			}
			here.news([]ids.PartitionID{0, 1, 2}, sent, there.closeThere)
			if !reflect.DeepEqual(here.last, there.last) {
				t.Fatalf("seed %d: the other node knows\n%v\nof\n%v", seed, there.last, here.last)
			}
			for _, b := range []*board{here, there} {
				gotLast, gotClosed := b.lastOfAll([]ids.StreamID{ids.StreamID(s + 1)})
				if gotLast != max(base, last[s]) || gotClosed != slices.Min(closed) || b.highest() != slices.Max(closed) {
					t.Fatalf("seed %d: records at %d, closed %d to %d; want %d, and %v", seed, gotLast, gotClosed, b.highest(), max(base, last[s]), closed)
				}
			}
		}
	}
}
