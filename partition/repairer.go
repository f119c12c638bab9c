package partition

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/millrace/millrace/internal/damage"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	"github.com/millrace/millrace/partition/tiering"
	"github.com/millrace/millrace/storage"
)

// Repairer verifies this node's replicas, and repairs the damage that it or a reader finds. It owns each replica's findings, which have
// their own lock. It runs one goroutine for each damaged replica, and none otherwise.
type Repairer struct {
	node     ids.NodeID
	replicas *replicaTable
	cluster  *clusterView
	life     *lifetime
	clock    *hostClock
	store    *storage.Store
	writes   *writeStatus
	peers    Peers
	links    *Links
	registry *damage.Registry // may be nil
	log      *slog.Logger

	// The sources of good copies, and the parts that a repair must stay consistent with.
	tier    *tiering.Tier
	rebuilt *rebuiltCache
	reader  *Reader
	files   *Files
	eraser  *Eraser

	verifying *semaphore.Weighted // see maxVerifications
	repairing *semaphore.Weighted // see maxRepairs
}

// damaged examines what a reader of a replica has reported as corrupt, and starts its repair. It returns the error for the reader: one with
// ReasonDamaged if the damage is confirmed. It returns other errors unchanged. The caller must hold no lock.
func (rp *Repairer) damaged(hd *hosted, err error) error {
	if fault.KindOf(err) != fault.Corrupted || IsRangeError(err) {
		return err
	}
	var f *finding
	var failure error
	at, located := errors.AsType[*logformat.Damage](err)
	if located && at.File {
		f, _, _, failure = rp.verifyFile(hd, at.Stream, at.Offset)
	} else if located {
		if f = hd.findings.covering(at.Stream, at.Offset); f == nil {
			f, _, failure = rp.verifyBatches(hd, &logformat.Locator{Partition: hd.ID(), Stream: at.Stream, Next: at.Offset}, at.Offset+1, new(ids.Offset))
		}
	}
	if f == nil && (!located || failure != nil || errors.Is(err, logformat.ErrMissing)) {
		f, failure = rp.verifyMetadata(rp.life.ctx, hd, unpaced)
	}
	switch {
	case f != nil:
		return rp.errorOf(f)
	case located && failure == nil:
		return fault.Wrap(fault.Unavailable, errResealed, "partition %d, offset %d: %v", hd.ID(), at.Offset, err)
	}
	return err
}

// found records damage and schedules its repair. It returns the finding that has at.From, which may be an earlier one. It does not block.
func (rp *Repairer) found(hd *hosted, at damage.Location, cause error) *finding {
	at.Partition = hd.ID()
	l := &hd.findings
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, f := range l.open {
		switch {
		case f.Kind != at.Kind || f.Object != at.Object:
		case at.Kind != damage.Records && f.To == at.To, at.Kind == damage.Records && f.From <= at.From && at.From < f.To:
			return f
		case at.Kind == damage.Records && f.From > at.From:
			at.To = min(at.To, f.From)
		}
	}
	f := &finding{Location: at, hd: hd, cause: cause, found: rp.clock.uptime(), decided: make(chan struct{}), state: damage.Repairing}
	if len(l.open) >= maxFindings && at.Kind != damage.Replica {
		return f
	}
	l.open = append(l.open, f)
	rp.registry.Found(f.reported(), cause)
	if poke(l.notify); !l.running && rp.life.begin() {
		l.running = true
		go func() {
			defer rp.life.tasks.Done()
			rp.repairLoop(rp.life.ctx, l)
		}()
	}
	return f
}

// repairLoop repeats the attempts to repair a replica until it has no finding. That includes irreparable ones, because an operator may
// restore a file or remove the records.
func (rp *Repairer) repairLoop(ctx context.Context, l *findings) {
	for ctx.Err() == nil {
		l.mu.Lock()
		if l.running = len(l.open) > 0; !l.running {
			l.mu.Unlock()
			return
		}
		f := slices.MinFunc(l.open, func(a, b *finding) int { return cmp.Compare(a.due, b.due) })
		wait := f.due - rp.clock.uptime()
		l.mu.Unlock()
		if wait <= 0 {
			_, _ = rp.attempt(ctx, f, repairOnly) // the finding keeps the error for its readers
			continue
		}
		select {
		case <-time.After(wait):
		case <-l.notify:
		case <-ctx.Done():
		}
	}
}

// conclude records the outcome of an attempt that began at a time.
func (rp *Repairer) conclude(f *finding, state damage.State, obstacle error, began time.Duration) {
	l := &f.hd.findings
	l.mu.Lock()
	rp.registry.Update(f.reported(), state)
	f.state, f.obstacle, f.pause = state, obstacle, min(max(2*f.pause, repairPauseMin), repairPauseMax)
	if f.due = rp.clock.uptime() + f.pause; state == damage.Irreparable { // such attempts take at most a tenth of the time
		f.due += 10 * time.Duration(len(l.open)) * (rp.clock.uptime() - began)
	}
	select {
	case <-f.decided:
	default:
		if state != damage.Repairing {
			close(f.decided)
		}
	}
	l.open = slices.DeleteFunc(l.open, func(o *finding) bool { return !o.state.Open() })
	l.mu.Unlock()
	if !state.Open() {
		f.hd.Update(func(r *replica.Replica) {
			for _, p := range r.Peers().All() {
				r.Peers().ContinueCopy(p)
			}
		})
	}
}
