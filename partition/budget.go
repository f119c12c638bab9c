package partition

import (
	"context"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/resource"
)

// budget bounds the bytes in flight, on the node and in each partition.
type budget struct{ queue *resource.WaitQueue }

// newBudget returns a budget in which a full partition does not delay the others.
func newBudget(limit, partitionLimit int64) budget {
	return budget{resource.NewWaitQueue(resource.QueueRules{Limit: limit, ShareLimit: partitionLimit, Overtake: true})}
}

// patience is how long one waits for room: at most so long, and no longer than somebody wants it.
type patience struct {
	most time.Duration
	gone <-chan struct{} // may be nil
}

// until waits for ready to be closed, and tells whether it was.
func (p patience) until(ctx context.Context, ready <-chan struct{}) bool {
	timer := time.NewTimer(p.most)
	defer timer.Stop()
	select {
	case <-ready:
		return true
	case <-timer.C:
	case <-p.gone:
	case <-ctx.Done():
	}
	return false
}

// acquire takes n bytes for a partition. It fails with Exhausted if they do not become free within wait.
func (b budget) acquire(ctx context.Context, hd *hosted, n int64, wait patience) error {
	_, w := b.queue.Enter(&hd.used, n)
	if w == nil {
		return nil
	}
	// Only Leave decides, because the bytes may be granted just after the wait has ended.
	wait.until(ctx, w.Ready())
	if _, ok := b.queue.Leave(w); ok {
		return nil
	}
	return fault.New(fault.Exhausted, "partition %d: %d MiB are waiting to be committed on this node, %d MiB of them in this partition; reduce the send rate, or retry",
		hd.r.ID(), b.inUse()>>20, b.queue.Used(&hd.used)>>20).WithRetryAfter(50 * time.Millisecond)
}

// force takes n bytes, even beyond the limits.
func (b budget) force(hd *hosted, n int64) { b.queue.Force(&hd.used, n) }

// release returns n bytes.
func (b budget) release(hd *hosted, n int64) { b.queue.Release(&hd.used, n) }

func (b budget) inUse() int64 { return b.queue.Used(nil) }
