package journal

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

const (
	// adoptBytes is the approximate size of one request to a new partition.
	adoptBytes = 1 << 20
	// adoptTimeout bounds one request, so that a node that hangs does not outlast its failover.
	adoptTimeout = 2 * time.Second
	// unfinishedPoll is the interval between two checks for unfinished entries.
	unfinishedPoll = 20 * time.Millisecond
)

// split hands the keys that have moved to the new partitions, while the section coordinates the others. It returns early if the lead ends.
func (s *section) split(scope *internalv1.JournalScope) {
	l := s.lead
	if int(scope.Partitions) < l.width {
		if scope.Partitions = uint32(l.width); !s.writeScope(scope) {
			return
		}
	}
	for _, e := range s.unfinished() {
		s.state.Apply(e)
	}
	if s.open(); int(scope.HandedOver) == l.width {
		return
	}
	for len(s.unfinished()) > 0 {
		if !l.pause(unfinishedPoll) {
			return
		}
	}
	// A backup is a cut at one tick. If it has the end of this split, it must have the new partitions' entries too, so the unchanged scope is
	// written until it gets their tick. An append must not wait for that tick, because the tick may wait for a decision in this journal.
	adopted := s.handOver(int(scope.HandedOver))
	for tries := 1; l.log.lastTick() < adopted; tries++ {
		if !l.pause(min(time.Duration(tries)*unfinishedPoll, time.Second)) || !s.writeScope(scope) {
			return
		}
	}
	if l.ctx.Err() == nil {
		scope.HandedOver = uint32(l.width)
		s.writeScope(scope)
	}
}

// moving returns the entries that the partition still has, although it no longer coordinates their keys.
func (s *section) moving() (out []Entry) {
	g := &s.lead.log
	g.mu.Lock()
	defer g.mu.Unlock()
	for key, value := range g.alive {
		if e := (Entry{[]byte(key), value}); firstByte(e.Key) == s.kind.Prefix && s.partitionOf(e.Key, s.lead.width) != s.lead.id {
			out = append(out, e)
		}
	}
	return out
}

// unfinished returns the moving entries whose work this partition must complete first.
func (s *section) unfinished() []Entry {
	if s.kind.Unfinished == nil {
		return nil
	}
	return slices.DeleteFunc(s.moving(), func(e Entry) bool { return !s.kind.Unfinished(e) })
}

// handOver sends the moving entries to the partitions from first on, and returns the highest tick at which one has stored them. It makes each growth
// a step of its own, so that a new partition receives entries from only one other, and passes on those that a later growth has moved.
func (s *section) handOver(first int) (adopted ids.Tick) {
	l, entries := s.lead, s.moving()
	var mu sync.Mutex
	var all sync.WaitGroup
	for i, count := range l.counts {
		if count <= first {
			continue
		}
		shares := map[ids.PartitionID][]Entry{}
		for _, e := range entries {
			p := s.partitionOf(e.Key, count)
			shares[p] = append(shares[p], e)
		}
		scope := &internalv1.JournalScope{Partitions: uint32(count), HandedOver: uint32(count), Epoch: uint64(l.Epoch(s.kind.Prefix)), Tick: uint64(l.log.lastTick())}
		step := ids.PartitionID(l.counts[i-1])
		for p := l.id + step; int(p) < count; p += step {
			all.Go(func() {
				tick := s.sendAll(p, shares[p], scope)
				mu.Lock()
				defer mu.Unlock()
				adopted = max(adopted, tick)
			})
		}
	}
	all.Wait()
	return adopted
}

// sendAll sends a new partition its entries, until it has them all or the lead ends.
func (s *section) sendAll(p ids.PartitionID, entries []Entry, scope *internalv1.JournalScope) ids.Tick {
	for {
		req := &internalv1.AdoptRequest{Partition: uint32(p), Kind: uint32(s.kind.Prefix)}
		for size := 0; len(entries) > 0 && size < adoptBytes; entries = entries[1:] {
			req.Entries = append(req.Entries, &internalv1.AdoptRequest_Entry{Key: entries[0].Key, Value: entries[0].Value})
			size += len(entries[0].Key) + len(entries[0].Value)
		}
		if len(entries) == 0 {
			req.Scope = scope
		}
		resp, err := retry.Call(s.lead.ctx, retry.Promptly, func(int) (*internalv1.AdoptResponse, bool, error) {
			resp, err := s.lead.j.send(s.lead.ctx, req)
			return resp, err != nil, err
		})
		if err != nil || len(entries) == 0 {
			return ids.Tick(resp.GetTick())
		}
	}
}

// send calls Adopt on the primary of the request's partition.
func (j *Journal) send(ctx context.Context, req *internalv1.AdoptRequest) (*internalv1.AdoptResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, adoptTimeout)
	defer cancel()
	node := ids.NodeID(j.cfg.State().Partitions[req.Partition].Primary)
	if node == j.cfg.Self {
		return j.Adopt(ctx, req)
	}
	conn, err := j.cfg.Peers.Conn(node)
	if err != nil {
		return nil, err
	}
	resp := &internalv1.AdoptResponse{}
	return resp, conn.Invoke(ctx, j.cfg.AdoptMethod, req, resp)
}

// dropHandedOver discards the entries that other partitions have received. It writes no deletions, because readers of __consumer_offsets would
// take them for deleted groups. Called with g.mu held.
func (s *section) dropHandedOver(g *log) {
	partitions := int(s.scope().GetHandedOver())
	for key := range g.alive {
		if e := (Entry{Key: []byte(key)}); partitions > 0 && firstByte(e.Key) == s.kind.Prefix && s.partitionOf(e.Key, partitions) != s.lead.id {
			g.set(e)
		}
	}
}
