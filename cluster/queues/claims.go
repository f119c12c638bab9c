package queues

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/cluster/peers"
	"github.com/millrace/millrace/cluster/queues/ledger"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/ring"
)

// A key has jobs in several partitions after a widening, and if a producer uses another partitioner. The shards of an ordered queue then ask each
// other before they deliver a job. ledger/claims.go has the rules.

const (
	// maxClaims bounds the open jobs, and the blocked ones, in one request.
	maxClaims = 1 << 14
	// claimPoll is how often a waiting worker repeats the claims, because a shard is not notified when another one finishes a job.
	claimPoll = 100 * time.Millisecond
	// dueSoon is how far the clocks of two shards may differ before a delayed job can be overtaken, in microseconds.
	dueSoon = 1_000_000
)

// isMisplaced reports whether a key belongs to another partition in a way that no barrier accounts for.
func (r *reader) isMisplaced(key []byte, tick ids.Tick) bool {
	return r.topic.Partitions > 1 && uint32(ring.Partition(key, r.topic.WidthAt(max(tick, r.passed+1)))) != r.id.Partition
}

// rankOfArrival orders a record among those of other shards. Their clocks differ, so it keeps each record on its side of a barrier.
func (r *reader) rankOfArrival(offset ids.Offset, arrival int64) int64 {
	if r.scattered { // the records near a barrier would get equal ranks, although those on one side may share a key
		return arrival
	}
	for _, b := range r.barriers {
		if offset < b.end {
			return min(arrival, int64(b.tick))
		}
		arrival = max(arrival, int64(b.tick)+1)
	}
	return arrival
}

// rank orders a job among those of other shards.
func (r *reader) rank(j *ledger.Job) int64 {
	switch settings := r.queue.settings; {
	case settings.GetDeliverAt() == "":
		return r.rankOfArrival(j.Offset, j.Since-settings.GetDelayUs()) + settings.GetDelayUs()
	case j.Timing == ledger.Immediate:
		return r.rankOfArrival(j.Offset, j.Since)
	}
	return j.Since
}

// claimant is one shard's part in a round of claims.
type claimant struct {
	shard *shard
	round int64
	jobs  []ledger.Job
}

// claim runs one round for some shards of one queue. It also tells the other shards that the queue is scattered.
func (s *Service) claim(ctx context.Context, shards []*shard) error {
	req := &internalv1.QueueClaimRequest{Queue: shards[0].id.Queue}
	claimants := make([]claimant, len(shards))
	for i, sh := range shards {
		c := &claimants[i]
		err := sh.withReader(ctx, func(r *reader) error {
			sh.update(func(l *ledger.Ledger, _ int64) {
				c.shard, req.Scattered = sh, req.Scattered || l.Position().Scattered
				c.round, c.jobs = l.Claims(maxClaims / len(shards))
			})
			for k := range c.jobs {
				req.Claims = append(req.Claims, &internalv1.QueueClaimRequest_Claim{Partition: sh.id.Partition, Key: c.jobs[k].Key, Rank: r.rank(&c.jobs[k])})
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	resp, err := s.askAllShards(ctx, req)
	if err != nil {
		return fault.Wrap(fault.KindOf(err), err, "the queue needs all its partitions to order its keys")
	}
	verdicts := resp.Verdicts
	for _, c := range claimants {
		c.shard.update(func(l *ledger.Ledger, _ int64) {
			c.shard.claimedAt = max(c.shard.claimedAt, ids.Tick(resp.Tick))
			for k := range c.jobs {
				l.Decide(c.round, c.jobs[k].Offset, ledger.Verdict(verdicts[k]))
			}
		})
		verdicts = verdicts[len(c.jobs):]
	}
	return nil
}

// askAllShards returns the highest verdict on each claim, and the highest tick.
func (s *Service) askAllShards(ctx context.Context, req *internalv1.QueueClaimRequest) (*internalv1.QueueClaimResponse, error) {
	l := s.layout() // it is read after the claims, so it has every partition to which their shards have yielded
	q, err := l.queue(req.Queue)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, nodeTimeout)
	defer cancel()
	all := &internalv1.QueueClaimResponse{Verdicts: slices.Repeat([]byte{byte(ledger.Granted)}, len(req.Claims))}
	var mu sync.Mutex
	var calls errgroup.Group
	for node, shards := range q.byNode {
		own := &internalv1.QueueClaimRequest{Queue: req.Queue, Index: l.catalog.State.Index, Claims: req.Claims, Scattered: req.Scattered}
		for _, id := range shards {
			if !id.Redriven {
				own.Partitions = append(own.Partitions, id.Partition)
			}
		}
		if len(own.Partitions) == 0 {
			continue
		}
		calls.Go(func() error {
			resp, err := peers.Call(ctx, s.Peers, node, own, server{svc: s}.Claim, internalv1.NewQueuesClient, internalv1.QueuesClient.Claim)
			mu.Lock()
			defer mu.Unlock()
			for i, v := range resp.GetVerdicts() {
				all.Verdicts[i] = max(all.Verdicts[i], v)
			}
			all.Tick = max(all.Tick, resp.GetTick())
			return err
		})
	}
	return all, calls.Wait()
}

// answerClaims returns the verdicts of some local shards.
func (s *Service) answerClaims(ctx context.Context, req *internalv1.QueueClaimRequest) (*internalv1.QueueClaimResponse, error) {
	var shards []ShardID
	for _, p := range req.Partitions {
		shards = append(shards, ShardID{Queue: req.Queue, Partition: p})
	}
	s.awaitCommits(ctx, shards) // the worker's last commit may unblock a key
	resp, until := &internalv1.QueueClaimResponse{Verdicts: make([]byte, len(req.Claims))}, time.Now().Add(fillSlice)
	var stored []Pending
	for _, id := range shards {
		sh, err := s.shard(id)
		if err != nil {
			return nil, err
		}
		err = sh.withReader(ctx, func(r *reader) error {
			horizon, err := r.admitEarlier(req.Claims, until)
			if err == nil {
				stored = append(stored, r.update(func(l *ledger.Ledger, _ int64) { r.answer(l, req, horizon, resp.Verdicts) }))
			}
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	// The next primary must know that the queue is scattered, and must not deliver a job again that has unblocked its key.
	for _, p := range stored {
		p.Start()
	}
	for _, p := range stored {
		if err := p.Wait(ctx); err != nil {
			return nil, err
		}
		resp.Tick = max(resp.Tick, uint64(p.flush.tick))
	}
	return resp, nil
}

// precedes reports whether a job of this shard with a rank is earlier than a claimed one.
func (sh *shard) precedes(rank int64, c *internalv1.QueueClaimRequest_Claim) bool {
	return cmp.Or(cmp.Compare(rank, c.Rank), cmp.Compare(sh.id.Partition, c.Partition)) < 0
}

func (r *reader) answer(l *ledger.Ledger, req *internalv1.QueueClaimRequest, horizon int64, verdicts []byte) {
	if req.Scattered {
		r.announced = r.announced || !l.Position().Scattered // the caller tells the others
		l.Scatter()
	}
	for i, c := range req.Claims {
		switch {
		case c.Partition == r.id.Partition:
		case !l.Yield(c.Key, func(j *ledger.Job) bool { return r.precedes(r.rank(j), c) }):
			verdicts[i] = byte(ledger.Blocked)
		case r.precedes(horizon, c):
			verdicts[i] = max(verdicts[i], byte(ledger.Undecided))
		}
	}
}

// admitEarlier brings the jobs that are earlier than some claims into the window, as far as memory and time allow, and returns the horizon.
func (r *reader) admitEarlier(claims []*internalv1.QueueClaimRequest_Claim, until time.Time) (int64, error) {
	if err := r.locate(); err != nil {
		return 0, err
	}
	for size := minAdmission; ; size = min(2*size, stepRecords) {
		horizon, err := r.horizon()
		later := func(c *internalv1.QueueClaimRequest_Claim) bool {
			return c.Partition != r.id.Partition && r.precedes(horizon, c)
		}
		if err != nil || !slices.ContainsFunc(claims, later) || size > 4*minAdmission && time.Now().After(until) {
			return horizon, err
		}
		var step func() error
		r.update(func(l *ledger.Ledger, now int64) {
			room := r.spareAfterFold(l)
			if room == 0 && l.Ready() == 0 && size == minAdmission { // no worker may make room, so each request must make some progress
				room = r.room()
			}
			step = r.intakeStep(l, now, min(room, size))
		})
		if step == nil {
			return horizon, nil
		}
		if err := step(); err != nil {
			return 0, err
		}
	}
}

// horizon returns the lowest rank that a job outside the window may have. Followers do not count, because their leaders are earlier.
func (r *reader) horizon() (int64, error) {
	horizon := ledger.Never
	var admitted ids.Offset
	r.update(func(l *ledger.Ledger, now int64) {
		if due, from := l.NextDue(); due <= now+dueSoon {
			horizon = r.rank(&ledger.Job{Offset: from, Since: due})
		}
		admitted = l.Position().Admitted
	})
	for _, b := range r.barriers {
		if !b.final {
			horizon = min(horizon, int64(b.tick))
		}
	}
	err := r.withBatchAt(admitted, func(b *logformat.Batch) {
		horizon = min(horizon, r.rankOfArrival(max(admitted, b.BaseOffset), b.TimeMicros))
	})
	return horizon, err
}

// announce tells the other shards that the queue is scattered. Their later jobs could otherwise overtake a misplaced job that is deep in the backlog.
// It returns false if it must be repeated. Workers get that error from their claims.
func (sh *shard) announce() bool {
	var needed bool
	if sh.update(func(l *ledger.Ledger, _ int64) { needed = l.Position().Scattered && !sh.announced }); !needed {
		return true
	}
	_, err := sh.store.svc.askAllShards(sh.ctx, &internalv1.QueueClaimRequest{Queue: sh.id.Queue, Scattered: true})
	sh.update(func(*ledger.Ledger, int64) { sh.announced = err == nil })
	return err == nil
}
