package shipping

import (
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/ids"
)

// counters run since the process began.
type counters struct {
	sent     atomic.Int64 // bytes of batches and copies
	copied   atomic.Int64 // of these, of copies
	received atomic.Int64 // bytes taken from other nodes
	copies   atomic.Int64 // begun
	lost     atomic.Int64 // copies that fell too far behind and begin again
}

// Replica is the status of one partition's view state on another node.
type Replica struct {
	Partition ids.PartitionID
	Node      ids.NodeID
	// Behind is true unless the replica has, or is being sent, every flush of every view.
	Behind bool
	// Tick is that of the least advanced state that it has; 0 if a shard is missing, or there is no view.
	Tick ids.Tick
	// Done and Total estimate the bytes of state that it has and that it needs.
	Done, Total int64
	// Lacks is the first irreplaceable view of which it has no durable copy, or 0. Lasting is true if that has been so for seconds.
	Lacks   ids.StreamID
	Lasting bool
	// Awaited is true if a handover should wait: it lacks such a view, or is behind with another one and can catch up.
	Awaited bool
}

// statusAge is how old an answer of Replicas may be.
const statusAge = 100 * time.Millisecond

// Replicas returns the status of each other replica of the local primaries that have views, in no order. Backfills count only for Lacks. The
// result may be 100 ms old, but not older than the last Configure, and must not be modified.
func (s *Shipper) Replicas() []Replica {
	s.statusMu.Lock()
	defer s.statusMu.Unlock()
	if now := time.Now(); now.Sub(s.statusAt) >= statusAge {
		s.status, s.statusAt = s.standing(), now
	}
	return s.status
}

// ExpireStatus makes the next call of Replicas compute a new result.
func (s *Shipper) ExpireStatus() {
	s.statusMu.Lock()
	defer s.statusMu.Unlock()
	s.statusAt = time.Time{}
}

type standingKey struct {
	p    ids.PartitionID
	node ids.NodeID
}

func (s *Shipper) standing() []Replica {
	at := map[standingKey]int{}
	var out []Replica
	now := time.Now()
	for _, l := range s.allLinks() {
		l.mu.Lock()
		for k, w := range l.wanted {
			r := l.replica[k]
			w.shard.mu.Lock()
			head := w.shard.head
			w.shard.mu.Unlock()
			irreplaceable := head.Tick > 0 && s.deps.Node.Irreplaceable(k.View)
			if r == nil || !head.Live() && !irreplaceable {
				continue
			}
			tick, follows := r.tick, r.follows
			if tick < head.Created { // it has a part of the backfill
				tick, follows = 0, false
			}
			key := standingKey{k.Partition, l.node}
			i, ok := at[key]
			if !ok {
				i = len(out)
				at[key] = i
				out = append(out, Replica{Partition: k.Partition, Node: l.node, Tick: tick})
			}
			if irreplaceable {
				out[i].noteCopy(w.shard, r, now)
			}
			if !head.Live() {
				continue
			}
			out[i].Awaited = out[i].Awaited || !follows && !r.outpaced && !w.shard.tooLarge.Load()
			out[i].Behind = out[i].Behind || !follows
			out[i].Tick = min(out[i].Tick, tick)
			size := w.shard.size.Load()
			out[i].Total += size
			if follows {
				out[i].Done += size
			} else {
				out[i].Done += min(r.copied, size)
			}
		}
		l.mu.Unlock()
	}
	return out
}

// Metrics describes a node's shipping. Counters start with the process.
type Metrics struct {
	SentBytes     int64 // counter: to all replicas
	CopiedBytes   int64 // counter: of these, in copies
	ReceivedBytes int64 // counter
	Copies        int64 // counter: begun here
	BacklogBytes  int64 // kept for replicas that are behind
	// Behind counts the replicas for which Replica.Behind is true.
	Behind int
	// Lag is the largest distance between a local shard and a replica that receives its flushes.
	Lag time.Duration
}

// Metrics returns the current metrics.
func (s *Shipper) Metrics() Metrics {
	m := Metrics{
		SentBytes: s.counts.sent.Load(), CopiedBytes: s.counts.copied.Load(), ReceivedBytes: s.counts.received.Load(),
		Copies: s.counts.copies.Load(), Lag: s.lag(),
	}
	s.backlogMu.Lock()
	m.BacklogBytes = s.live.bytes + s.past.bytes
	s.backlogMu.Unlock()
	for _, r := range s.Replicas() {
		if r.Behind {
			m.Behind++
		}
	}
	return m
}

// lag is the greatest distance, in ticks, between what is stored here of a shard and what a replica that follows has.
func (s *Shipper) lag() time.Duration {
	most := ids.Tick(0)
	for _, l := range s.allLinks() {
		l.mu.Lock()
		for k, w := range l.wanted {
			w.shard.mu.Lock()
			head := w.shard.head
			w.shard.mu.Unlock()
			if r := l.replica[k]; r != nil && r.follows && head.Tick > r.tick && r.tick >= head.Created {
				most = max(most, head.Tick-r.tick)
			}
		}
		l.mu.Unlock()
	}
	return time.Duration(most) * time.Microsecond
}
