package queues

import (
	"time"

	"github.com/millrace/millrace/cluster/queues/ledger"
	"github.com/millrace/millrace/internal/ids"
)

// Widening a stream moves keys to other partitions. The shards of an ordered queue therefore stop at the tick of a widening, their barrier, until all
// of them have finished the jobs before it.

// barrierPoll is how often a shard at a barrier asks the other shards.
const barrierPoll = 250 * time.Millisecond

// locateBarrier finds the first barrier after the one that has been passed, and lowers the reader's limit to it.
func (r *reader) locateBarrier(passed ids.Tick) error {
	r.barrier, r.barrierEnd = 0, noOffset
	if !r.queue.options.Ordered || r.id.Redriven {
		return nil
	}
	s := r.store.svc
	q, err := s.layout().queue(r.id.Queue) // the definition must be at least as new as the records below the limit
	if err != nil {
		return err
	}
	for _, e := range q.stream.Stream.Topic.GetExtents() {
		if ids.Tick(e.AfterTick) <= passed {
			continue
		}
		r.barrier = ids.Tick(e.AfterTick)
		closed, _ := s.Logs.Closed(r.store.partition)
		end, err := s.Logs.OffsetAfter(r.store.partition, r.log, r.barrier)
		if r.limit = min(r.limit, end); closed >= r.barrier && err == nil {
			r.barrierEnd = end
		}
		return err
	}
	return nil
}

// noteDrained records whether the jobs before the barrier have finished. A job with a delivery time of its own may be months away, so it does not count.
func (r *reader) noteDrained(l *ledger.Ledger, now int64) {
	pos := l.Position()
	if r.drained = pos.Barrier; pos.Admitted < r.barrierEnd || l.Len() > 0 {
		return
	}
	if _, due := l.DueBlock(now); l.Blocks() == 0 || !due && r.queue.settings.GetDeliverAt() != "" {
		r.drained = r.barrier
	}
}

// tryBarrier passes the shard's barrier if all shards have drained.
func (sh *shard) tryBarrier() {
	var drained, passed ids.Tick
	if sh.update(func(l *ledger.Ledger, _ int64) { drained, passed = sh.drained, l.Position().Barrier }); drained <= passed {
		return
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
}
