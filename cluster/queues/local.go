package queues

import (
	"context"
	"slices"
	"time"

	"github.com/millrace/millrace/cluster/queues/ledger"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
)

// MaxReceive bounds the jobs of one request.
const MaxReceive = 10_000

// offer is one shard's part in Acquire.
type offer struct {
	shard  *shard
	next   int64 // see ledger.Ledger.Next
	leased []ledger.Delivery
	stored Pending

	claimedAt            ids.Tick // see shard
	ready, open, blocked int      // see ledger.Ledger.Ready and Unclaimed
	sharesKeys           bool
	err                  error // of its last fill or claim
}

// Acquire leases available jobs of local shards, oldest first, and reduces the demand. The leases are durable when it returns. The jobs of a shard
// are adjacent and in the order of their records. failed has the errors of the shards that could not serve.
func (s *Service) Acquire(ctx context.Context, shards []ShardID, d *ledger.Demand) (jobs []Job, failed map[ShardID]error) {
	offers, failed, _ := s.offers(ctx, shards, d.Jobs)
	for d.Jobs > 0 {
		oldest, until := &offer{next: ledger.Never}, ledger.Never
		for _, o := range offers {
			if until = min(until, max(o.next, oldest.next)); o.next < oldest.next {
				oldest = o
			}
		}
		if oldest.shard == nil {
			break
		}
		oldest.stored = oldest.shard.update(func(l *ledger.Ledger, now int64) {
			oldest.leased = l.Acquire(now, d, until, oldest.leased)
			oldest.next, oldest.claimedAt = l.Next(), oldest.shard.claimedAt
		})
	}
	offers = slices.DeleteFunc(offers, func(o *offer) bool { return len(o.leased) == 0 })
	for _, o := range offers {
		o.stored.Start()
	}
	for _, o := range offers {
		if loaded, err := o.deliver(ctx); err != nil {
			failed[o.shard.id] = err
		} else if jobs == nil {
			jobs = loaded
		} else {
			jobs = append(jobs, loaded...)
		}
	}
	return jobs, failed
}

// fillPatience is how long a request that could have some jobs waits for shards that are still looking for more.
const fillPatience = time.Second

// offers fills some shards, and returns those that have available jobs. claiming reports that other shards may make a job available.
func (s *Service) offers(ctx context.Context, shards []ShardID, want int) (offers []*offer, failed map[ShardID]error, claiming bool) {
	failed = map[ShardID]error{}
	var all []*offer
	for _, id := range shards {
		if sh, err := s.shard(id); err != nil {
			failed[id] = err
		} else {
			all = append(all, &offer{shard: sh, next: ledger.Never})
		}
	}
	available := func(o *offer) bool { return o.next != ledger.Never }
	for until, pending := time.Now().Add(fillPatience), all; len(pending) > 0 && (time.Now().Before(until) || !slices.ContainsFunc(all, available)); {
		pending = s.fillOffers(ctx, pending, want)
	}
	for _, o := range all {
		if claiming = claiming || o.sharesKeys; available(o) {
			offers = append(offers, o)
		} else if o.err != nil {
			failed[o.shard.id] = o.err
		}
	}
	return offers, failed, claiming
}

// fillOffers fills each shard once and claims its jobs. It returns the offers that may improve in another round.
func (s *Service) fillOffers(ctx context.Context, offers []*offer, want int) (again []*offer) {
	var claimants map[uint64][]*offer // by queue
	for _, o := range offers {
		var done, partial bool
		o.err = o.shard.withReader(ctx, func(r *reader) (err error) {
			done, err = r.fill(ctx, want)
			partial = !done && r.queue.stream.ForQueue // a change that it has not read may withdraw a job
			return err
		})
		if o.err != nil || partial {
			o.next = ledger.Never
		} else if o.look(); done && o.ready < want && o.open+o.blocked > 0 {
			if claimants == nil {
				claimants = map[uint64][]*offer{}
			}
			claimants[o.shard.id.Queue] = append(claimants[o.shard.id.Queue], o)
		}
		if !done && o.err == nil {
			again = append(again, o)
		}
	}
	for _, group := range claimants {
		shards := make([]*shard, len(group))
		for i, o := range group {
			shards[i] = o.shard
		}
		err := s.claim(ctx, shards)
		for _, o := range group {
			open, blocked := o.open, o.blocked
			if o.look(); err == nil && o.ready < want && o.open < open && (o.open > 0 || o.blocked > blocked) {
				again = append(again, o)
			}
			o.err = err
		}
	}
	return again
}

// look copies the state of the shard's ledger.
func (o *offer) look() {
	o.shard.update(func(l *ledger.Ledger, _ int64) {
		o.next, o.ready, o.sharesKeys = l.Next(), l.Ready(), l.SharesKeys() && l.Len() > 0
		o.open, o.blocked = l.Unclaimed()
	})
}

// deliver reads the records of the leased jobs, and waits until the leases are stored. After an error, it returns the jobs to the queue.
func (o *offer) deliver(ctx context.Context) (jobs []Job, err error) {
	if err = o.shard.withReader(ctx, func(r *reader) (err error) { jobs, err = r.load(ctx, o.leased); return err }); err == nil {
		err = o.stored.Wait(ctx)
	}
	for i := 0; i < len(jobs) && err == nil; i++ {
		jobs[i].Tick = max(o.stored.flush.tick, o.claimedAt)
	}
	if err != nil {
		o.shard.update(func(l *ledger.Ledger, now int64) {
			for _, d := range o.leased {
				_, _ = l.Report(now, []ledger.Outcome{{Offset: d.Offset, Lease: d.Lease, Action: ledger.Return}}) // it fails if the lease has ended already
			}
		})
	}
	return jobs, err
}

// maxAwait bounds Await. Only one waiter is woken for a job, and it may disappear before it acquires the job.
const maxAwait = time.Second

// Await returns when one of some local shards may have an available job, when ctx ends, or after maxAwait.
func (s *Service) Await(ctx context.Context, shards []ShardID) {
	ctx, cancel := context.WithTimeout(ctx, maxAwait)
	defer cancel()
	woken, found := newSignal(), false
	for _, id := range shards {
		sh, err := s.shard(id)
		if err != nil {
			continue // offers reports it
		}
		sh.update(func(*ledger.Ledger, int64) { sh.waiters = append(sh.waiters, woken) })
		defer func() {
			sh.store.mu.Lock()
			defer sh.store.mu.Unlock()
			if sh.waiters = slices.DeleteFunc(sh.waiters, func(w signal) bool { return w == woken }); !found && len(woken) > 0 {
				sh.wakeWaiter()
			}
		}()
	}
	for {
		offers, failed, claiming := s.offers(ctx, shards, 1)
		if found = len(offers) > 0; found {
			return
		}
		if len(failed) > 0 {
			_ = retry.Pause(ctx, retry.Soon) // the caller's next Acquire gets the error
			return
		}
		var poll <-chan time.Time
		if claiming {
			poll = time.After(claimPoll)
		}
		select {
		case <-woken:
		case <-poll:
		case <-ctx.Done():
			return
		}
	}
}

// Apply applies all outcomes to a local shard, or none. Errors: ReasonStaleReceipt; those that fault.Retryable accepts.
func (s *Service) Apply(id ShardID, outcomes []ledger.Outcome) (Pending, error) {
	sh, err := s.shard(id)
	if err != nil {
		return Pending{}, err
	}
	stored := sh.update(func(l *ledger.Ledger, now int64) {
		if at, refusal := l.Report(now, outcomes); refusal != nil {
			err = Receipt{id, outcomes[at].Offset, outcomes[at].Lease}.explain(refusal)
		}
	})
	return stored, err
}

// Abandon ends the leases of a worker in a local shard. See ledger.Ledger.EndLeases.
func (s *Service) Abandon(id ShardID, lease uint64, how ledger.Action) {
	if sh, err := s.shard(id); err == nil { // otherwise the next primary ends them
		sh.update(func(l *ledger.Ledger, now int64) {
			l.EndLeases(now, func(other uint64) bool { return other == lease }, how)
		})
	}
}
