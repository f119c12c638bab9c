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
	Canceled                   int64
	Oldest                     time.Duration
	DiscardedAt                time.Time
	Error                      string
	Holds                      string // the name of a stream whose retention or compaction waits for the queue
}

func (t *Status) add(s *internalv1.QueueShardStatus) {
	p := s.Position
	t.Shards, t.Unavailable, t.Error = append(t.Shards, s), t.Unavailable-1, cmp.Or(t.Error, s.Error)
	t.Backlog, t.InFlight, t.Delayed = t.Backlog+s.Backlog, t.InFlight+s.InFlight, t.Delayed+s.Delayed
	t.Acknowledged, t.Failures, t.Dead, t.Discarded = t.Acknowledged+p.Acknowledged, t.Failures+p.Failures, t.Dead+p.Dead, t.Discarded+p.Discarded
	t.Canceled += p.Canceled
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

// sum returns the statuses of some queues. For an unavailable shard, find returns nil or only an error.
func (l *layout) sum(only []uint64, find func(ShardID) *internalv1.QueueShardStatus) (out []Status) {
	for _, q := range l.selected(only) {
		t := Status{Def: q.def, Name: cmp.Or(q.def.Name, q.def.ShareGroup), Source: l.catalog.QueueSource(q.def), Unavailable: len(q.shards)}
		if q.def.ShareGroup != "" && l.catalog.Queue(q.def.ShareGroup) != nil {
			t.Error = fmt.Sprintf("a share group with the queue's name reads %q without the queue's options and dead letters; give that group another group.id", t.Source)
		} else if q.def.FormerQueue {
			t.Error = fmt.Sprintf("the queue was dropped or renamed, so its share group now reads %q without its options and dead letters; "+
				"create the queue again, or stop the members and delete the group", t.Source)
		}
		for _, id := range q.shards {
			s := find(id)
			if s.GetPosition() == nil {
				t.Error = cmp.Or(t.Error, s.GetError())
				continue
			}
			if t.add(s); s.Holding {
				t.Holds = l.streamOf(q, id).Stream.Name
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
			for _, status := range slices.Concat(resp.GetShards(), resp.GetFailed()) {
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
func (s *Service) currentStatuses(ctx context.Context, only []uint64) *internalv1.QueueStatusResponse {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	l, out := s.layout(), &internalv1.QueueStatusResponse{}
	for _, q := range l.selected(only) {
		s.awaitCommits(ctx, q.byNode[s.Self])
		for _, id := range q.byNode[s.Self] {
			if cause, broken := s.broken.Load(l.places[id].partition); broken {
				text := fmt.Sprintf("the state of partition %d cannot be loaded or stored: %v", id.Partition, cause)
				out.Failed = append(out.Failed, &internalv1.QueueShardStatus{Shard: id.message(), Error: validText(text)})
				continue
			}
			sh, err := retry.Call(ctx, retry.Promptly, func(int) (*shard, bool, error) {
				sh, err := s.shard(id)
				return sh, fault.KindOf(err) == fault.Unavailable, err
			})
			for more := true; more && err == nil; { // the background work reports a lasting error
				err = sh.withReader(ctx, func(r *reader) (err error) { more, err = r.fillAndCount(ctx, minAdmission); return err })
			}
			status := s.ShardStatus(id)
			if status == nil {
				continue
			}
			if sh != nil && status.Backlog > 0 && q.def.ShareGroup == "" {
				status.Holding = sh.holds(l, q, ids.Offset(status.Start))
			}
			out.Shards = append(out.Shards, status)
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
			Delayed: stats.Delayed, OldestUs: now - stats.Oldest, Start: uint64(stats.First), Drained: uint64(sh.drained(l, now)),
		}
		open, _ := l.Unclaimed()
		switch due, _ := l.NextDue(); {
		case sh.problem != nil:
			out.Error = validText(sh.problem.Error())
		case l.Blocks() == ledger.MaxBlocks:
			out.Error = fmt.Sprintf("partition %d has reached the limit of delayed jobs, so later jobs wait until some are due", id.Partition)
		case sh.room() == 0 && l.Ready()+open == 0 && (pos.Unread > 0 || due <= now || sh.end > pos.Indexed):
			out.Error = fmt.Sprintf("partition %d has %d jobs that are in flight, waiting for a retry or blocked by their keys, so later jobs wait", id.Partition, l.Len())
			if l.Len() < ledger.MaxJobs {
				out.Error += "; it cannot track more, because the node's queues have used up their share of --memory"
			}
		}
	})
	return out
}
