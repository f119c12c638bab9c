package deadletters

import (
	"maps"
	"sync"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
)

// arrivals counts the dead letters that were appended since the process started. Only the node that accepted a record counts it, so the
// cluster's sum does not jump when a primary moves.
type arrivals struct {
	self  ids.NodeID
	began int64 // microseconds since 1970

	mu     sync.Mutex
	led    map[ids.PartitionID][]ids.Epoch // the epochs in which this node was the primary, oldest first; at most ledEpochs
	counts map[ids.StreamID]uint64
}

// ledEpochs bounds the epochs that are remembered per partition. A few suffice, because records are counted within seconds.
const ledEpochs = 16

func newArrivals(self ids.NodeID, now time.Time) arrivals {
	return arrivals{self: self, began: now.UnixMicro(), led: map[ids.PartitionID][]ids.Epoch{}, counts: map[ids.StreamID]uint64{}}
}

// configure records the partitions whose primary is here, and forgets dropped streams.
func (s *arrivals) configure(c *catalogcache.Snapshot) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range c.State.Partitions {
		if ids.NodeID(p.Primary) != s.self {
			continue
		}
		led := s.led[ids.PartitionID(p.Id)]
		if n := len(led); n > 0 && led[n-1] == ids.Epoch(p.Epoch) {
			continue
		}
		s.led[ids.PartitionID(p.Id)] = append(led[max(0, len(led)-ledEpochs+1):], ids.Epoch(p.Epoch))
	}
	for id := range s.counts {
		if c.Streams[id] == nil {
			delete(s.counts, id)
		}
	}
}

// add counts a dead letter if this process accepted its batch.
func (s *arrivals) add(p ids.PartitionID, stream ids.StreamID, b *logformat.Batch) {
	if b.TimeMicros < s.began {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, e := range s.led[p] {
		if e == b.Epoch {
			s.counts[stream]++
			return
		}
	}
}

func (s *arrivals) all() map[ids.StreamID]uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.counts)
}
