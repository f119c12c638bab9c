package queues

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/cluster/peers"
	"github.com/millrace/millrace/cluster/queues/ledger"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// Status is the state of a queue, summed over some shards.
type Status struct {
	Totals
	Def         *internalv1.QueueDef
	Name        string // of the queue or the share group
	Source      string // the name of its relation
	Shards      []*internalv1.QueueShardStatus
	Unavailable int // the number of the other shards

	Backlog, InFlight, Delayed int64
	Oldest                     time.Duration
	DiscardedAt                time.Time
	Error                      string
}

func (t *Status) add(s *internalv1.QueueShardStatus) {
	p := s.Position
	t.Shards, t.Unavailable, t.Error = append(t.Shards, s), t.Unavailable-1, cmp.Or(t.Error, s.Error)
	t.Backlog, t.InFlight, t.Delayed = t.Backlog+s.Backlog, t.InFlight+s.InFlight, t.Delayed+s.Delayed
	t.Acknowledged, t.Failures, t.Dead, t.Discarded = t.Acknowledged+p.Acknowledged, t.Failures+p.Failures, t.Dead+p.Dead, t.Discarded+p.Discarded
	t.Oldest, t.DiscardedAt = max(t.Oldest, time.Duration(s.OldestUs)*time.Microsecond), time.UnixMicro(max(t.DiscardedAt.UnixMicro(), p.DiscardedAtUs))
}

// selected returns the queues with some IDs, or all of them, in the order of their creation.
func (l *layout) selected(only []uint64) (out []*queue) {
	for id, q := range l.queues {
		if len(only) == 0 || slices.Contains(only, id) {
			out = append(out, q)
		}
	}
	slices.SortFunc(out, func(a, b *queue) int { return cmp.Compare(a.def.Id, b.def.Id) })
	return out
}

// sum returns the statuses of some queues. find returns nil for an unavailable shard.
func (l *layout) sum(only []uint64, find func(ShardID) *internalv1.QueueShardStatus) (out []Status) {
	for _, q := range l.selected(only) {
		t := Status{Def: q.def, Name: cmp.Or(q.def.Name, q.def.ShareGroup), Source: l.catalog.QueueSource(q.def), Unavailable: len(q.shards)}
		for _, id := range q.shards {
			if s := find(id); s != nil {
				t.add(s)
			}
		}
		out = append(out, t)
	}
	return out
}

// Status asks the primaries for the current state of the queues with some IDs, or of all queues.
func (s *Service) Status(ctx context.Context, only ...uint64) []Status {
	ctx, cancel := context.WithTimeout(ctx, nodeTimeout)
	defer cancel()
	l, nodes := s.layout(), map[ids.NodeID]bool{}
	for _, q := range l.selected(only) {
		for _, node := range q.nodes {
			nodes[node] = true
		}
	}
	var mu sync.Mutex
	var calls sync.WaitGroup
	found := map[ShardID]*internalv1.QueueShardStatus{}
	for node := range nodes {
		calls.Go(func() {
			req := &internalv1.QueueStatusRequest{Queues: only, Index: l.catalog.State.Index}
			resp, _ := peers.Call(ctx, s.Peers, node, req, server{svc: s}.Status, internalv1.NewQueuesClient, internalv1.QueuesClient.Status) // after an error, its shards count as unavailable
			mu.Lock()
			defer mu.Unlock()
			for _, status := range resp.GetShards() {
				found[shardIDOf(status.Shard)] = status
			}
		})
	}
	calls.Wait()
	return l.sum(only, func(id ShardID) *internalv1.QueueShardStatus { return found[id] })
}

// LocalStatus returns the state of this node's shards without any I/O. The totals are those of this process.
func (s *Service) LocalStatus() []Status {
	all := s.layout().sum(nil, s.ShardStatus)
	for i := range all {
		all[i].Totals = s.totals.get(all[i].Def.Id)
	}
	return all
}

// currentStatuses brings the local shards of some queues up to date, for at most a second, and returns their states.
func (s *Service) currentStatuses(ctx context.Context, only []uint64) (out []*internalv1.QueueShardStatus) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	for _, q := range s.layout().selected(only) {
		s.awaitCommits(ctx, q.byNode[s.Self])
		for _, id := range q.byNode[s.Self] {
			sh, err := retry.Call(ctx, retry.Promptly, func(int) (*shard, bool, error) {
				sh, err := s.shard(id)
				return sh, fault.KindOf(err) == fault.Unavailable, err
			})
			for more := true; more && err == nil; { // the background work reports a lasting error
				err = sh.withReader(ctx, func(r *reader) (err error) { more, err = r.fillAndIndex(ctx, minAdmission); return err })
			}
			if status := s.ShardStatus(id); status != nil {
				out = append(out, status)
			}
		}
	}
	return out
}

// ShardStatus returns nil unless the shard is running on this node.
func (s *Service) ShardStatus(id ShardID) (out *internalv1.QueueShardStatus) {
	sh, err := s.shard(id)
	if err != nil {
		return nil
	}
	log, _ := s.Logs.End(sh.store.partition, sh.log) // after an error, the store ends
	sh.update(func(l *ledger.Ledger, now int64) {
		stats, pos := l.Stats(now), l.Position()
		if pos.Generation == 0 {
			return
		}
		if log.Start > stats.First { // nothing else notices that an idle shard has lost records
			sh.work.notify()
		}
		out = &internalv1.QueueShardStatus{
			Shard: id.message(), Position: pos.Message(), Backlog: stats.Backlog + int64(sh.end-min(sh.end, pos.Indexed)), InFlight: stats.InFlight,
			Delayed: stats.Delayed, OldestUs: now - stats.Oldest, Start: uint64(stats.First), Drained: uint64(sh.drained),
		}
		switch {
		case sh.problem != nil:
			out.Error = validText(sh.problem.Error())
		case l.Blocks() == ledger.MaxBlocks:
			out.Error = fmt.Sprintf("partition %d has reached the limit of delayed jobs, so later jobs wait until some are due", id.Partition)
		case sh.room() == 0 && l.Ready() == 0 && stats.Backlog > int64(l.Len()):
			out.Error = fmt.Sprintf("partition %d has %d jobs that are in flight, waiting for a retry or blocked by their keys, so later jobs wait", id.Partition, l.Len())
		}
	})
	return out
}
