package queues

import (
	"slices"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/queues/ledger"
	"github.com/millrace/millrace/internal/ids"
)

// Widening a stream moves keys to other partitions. The tick of the widening is a barrier, which the shards of an ordered queue pass when all of
// them have finished the jobs before it. Until then, their jobs need claims (claims.go). Release 0.4.0 has no claims, so in a cluster that is not
// upgraded the shards do not read beyond the barrier.

const (
	// stoppedPoll is how often a shard that has stopped at a barrier asks the other shards, and barrierPoll how often one that continues does.
	stoppedPoll = 250 * time.Millisecond
	barrierPoll = 2 * time.Second
)

// barrier is a widening in the log of one shard.
type barrier struct {
	tick  ids.Tick
	end   ids.Offset // of the records before it
	final bool       // no more records can precede it
}

// locateBarriers finds the barriers that have not been passed. It may lower the reader's limit to the first.
func (r *reader) locateBarriers(passed ids.Tick) error {
	if !r.queue.options.Ordered || r.id.Redriven {
		return nil
	}
	s := r.store.svc
	l := s.layout() // the definition must be at least as new as the records below the limit
	q, err := l.queue(r.id.Queue)
	if err != nil {
		return err
	}
	r.topic, r.passed, r.claims = catalog.Layout(l.catalog.State, l.catalog.LogOf(q.stream.Stream)), passed, catalog.Upgraded(l.catalog.State)
	var barriers []barrier
	for _, e := range r.topic.Extents {
		b := barrier{tick: ids.Tick(e.AfterTick)}
		if b.tick <= passed || len(barriers) > 0 && barriers[len(barriers)-1].tick == b.tick {
			continue
		}
		if at := slices.IndexFunc(r.barriers, func(known barrier) bool { return known.tick == b.tick && known.final }); at >= 0 {
			b = r.barriers[at]
		} else {
			closed, _ := s.Logs.Closed(r.store.partition)
			if b.end, err = s.Logs.Reader().OffsetAfter(r.store.partition, r.log, b.tick); err != nil {
				return err
			}
			b.final = closed >= b.tick
		}
		barriers = append(barriers, b)
	}
	r.barriers = barriers
	r.update(func(l *ledger.Ledger, _ int64) {
		r.scattered = l.Position().Scattered
		if r.barrier, r.stopped = (barrier{}), len(barriers) > 0 && !r.claims; len(barriers) > 0 {
			r.barrier = barriers[0]
		}
		if l.SetWidening(len(barriers) > 0 && r.claims); r.stopped {
			r.limit = min(r.limit, r.barrier.end)
		}
	})
	return nil
}

// drained returns the newest barrier whose earlier jobs have finished in this shard. The caller holds the store's lock.
func (sh *shard) drained(l *ledger.Ledger, now int64) ids.Tick {
	pos := l.Position()
	if !sh.barrier.final || pos.Admitted < sh.barrier.end {
		return pos.Barrier
	}
	// A stopped queue does not wait for a job with a delivery time of its own, which may be months away.
	due, _ := l.NextDue()
	q := sh.store.svc.layout().queues[sh.id.Queue]
	if l.Stats(now).First >= sh.barrier.end || sh.stopped && l.Len() == 0 && due > now && q != nil && q.settings.GetDeliverAt() != "" {
		return max(pos.Barrier, sh.barrier.tick)
	}
	return pos.Barrier
}

// tryBarrier passes the shard's barrier if all shards have drained. It returns when to try again, or 0 if there is no barrier.
func (sh *shard) tryBarrier() (poll time.Duration) {
	var drained, passed ids.Tick
	sh.update(func(l *ledger.Ledger, now int64) {
		switch {
		case sh.barrier.tick == 0:
			return
		case sh.stopped:
			poll = stoppedPoll
		default:
			poll = barrierPoll
		}
		if time.Since(sh.polled) >= poll {
			drained, passed, sh.polled = sh.drained(l, now), l.Position().Barrier, time.Now()
		}
	})
	if drained <= passed {
		return poll
	}
	for _, status := range sh.store.svc.Status(sh.ctx, sh.id.Queue) {
		for _, other := range status.Shards {
			if !other.Shard.Redriven {
				drained = min(drained, ids.Tick(other.Drained))
			}
		}
		if status.Unavailable == 0 {
			sh.update(func(l *ledger.Ledger, _ int64) { l.PassBarrier(drained) })
		}
	}
	return poll
}
