package queues

import (
	"slices"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/queues/ledger"
	"github.com/millrace/millrace/internal/ids"
)

// Widening a stream moves keys to other partitions. The tick of the widening is a barrier, which the shards of an ordered queue pass when all of
// them have finished the jobs before it. Until then, their jobs need claims (claims.go).

const (
	// announcePoll is how soon a shard repeats an announcement that has failed.
	announcePoll = 250 * time.Millisecond
	// barrierPoll is how often a shard with a barrier asks the other shards.
	barrierPoll = 2 * time.Second
)

// barrier is a widening in the log of one shard.
type barrier struct {
	tick  ids.Tick
	end   ids.Offset // of the records before it
	final bool       // no more records can precede it
}

// locateBarriers finds the barriers that have not been passed.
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
	r.topic, r.passed = catalog.Layout(l.catalog.State, l.catalog.LogOf(q.stream.Stream)), passed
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
		if r.barrier = (barrier{}); len(barriers) > 0 {
			r.barrier = barriers[0]
		}
		l.SetWidening(len(barriers) > 0)
	})
	return nil
}

// drained returns the newest barrier whose earlier jobs have finished in this shard. The caller holds the store's lock.
func (sh *shard) drained(l *ledger.Ledger, now int64) ids.Tick {
	pos := l.Position()
	if !sh.barrier.final || pos.Admitted < sh.barrier.end {
		return pos.Barrier
	}
	if l.Stats(now).First >= sh.barrier.end {
		return max(pos.Barrier, sh.barrier.tick)
	}
	return pos.Barrier
}

// tryBarrier passes the shard's barrier if all shards have drained. It returns when to try again, or 0 if there is no barrier.
func (sh *shard) tryBarrier() (poll time.Duration) {
	var drained, passed ids.Tick
	sh.update(func(l *ledger.Ledger, now int64) {
		if sh.barrier.tick == 0 {
			return
		}
		if poll = barrierPoll; time.Since(sh.polled) >= poll {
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
