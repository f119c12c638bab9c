package partition

import (
	"sync"
	"time"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/replica"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// latencyPeriod is the shortest period over which the latencies of followers are averaged.
const latencyPeriod = time.Second

// latencies holds the result of the last period.
type latencies struct {
	mu    sync.Mutex
	ended time.Duration
	last  []*internalv1.FollowerLatency
}

// FollowerLatencies returns how fast the followers of this node's primaries acknowledged batches in the last period. It omits followers that
// acknowledged none. The caller must not modify the result.
func (h *Host) FollowerLatencies() []*internalv1.FollowerLatency {
	l := &h.latencies
	l.mu.Lock()
	defer l.mu.Unlock()
	if h.clock.uptime()-l.ended < latencyPeriod {
		return l.last
	}
	sums := map[ids.NodeID]replica.Latency{}
	h.replicas.all(func(hd *hosted) {
		hd.mu.Lock()
		defer hd.mu.Unlock()
		hd.r.Peers().TakeLatencies(sums)
	})
	l.ended, l.last = h.clock.uptime(), nil
	for node, sum := range sums {
		l.last = append(l.last, &internalv1.FollowerLatency{
			Node: string(node), Sole: sum.Sole, OwnUs: uint64(sum.Own.Mean().Microseconds()), MajorityUs: uint64(sum.Majority.Mean().Microseconds()),
		})
	}
	return l.last
}
