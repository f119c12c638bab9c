package partition

import (
	"context"
	"errors"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/partition/replica"
)

// TrimTo removes the records below an offset from a stream's log, whose primary is here, and returns where the log starts then. What is
// below its start already changes nothing. What is removed stays so here once it returns without an error, and everywhere after Trimmed.
//
// Errors: NotPrimary; Invalid when `to` is above the committed end; Conflict with ReasonInUse, whose text says who needs the records.
func (h *Host) TrimTo(ctx context.Context, p ids.PartitionID, s ids.StreamID, to ids.Offset) (start ids.Offset, err error) {
	gone := make(chan struct{})
	for {
		if start, err = h.retainer.tryTrim(p, s, to, func() { close(gone) }); !errors.Is(err, replica.ErrLogChanged) {
			break
		}
		if err := retry.Pause(ctx, trimmedCheck); err != nil { // an upload or an eviction came in between
			return start, err
		}
	}
	if err != nil {
		return start, err
	}
	select {
	case <-gone:
		return start, nil
	case <-ctx.Done():
		return start, ctx.Err()
	case <-h.life.ctx.Done():
		return start, fault.New(fault.Unavailable, "this node is stopping; retry on another node")
	}
}

// trimmedCheck is how often the in-sync replicas are looked at: they answer within some milliseconds.
const trimmedCheck = 5 * time.Millisecond

// Trimmed waits until each in-sync replica of a partition whose primary is here has removed what this one has, on disk: whoever leads next
// begins its logs no earlier. Errors: NotPrimary; ctx's.
func (h *Host) Trimmed(ctx context.Context, p ids.PartitionID) error {
	hd := h.replicas.slot(p)
	if hd == nil {
		return fault.New(fault.NotPrimary, "partition %d is not on this node; retry", p)
	}
	var version uint64
	hd.Update(func(r *replica.Replica) { version = r.Retention().AnnounceStarts() })
	tick := time.NewTicker(trimmedCheck)
	defer tick.Stop()
	for {
		hd.mu.Lock()
		done, err := hd.r.Retention().StartsConfirmed(version)
		hd.mu.Unlock()
		if err != nil || done {
			return err
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return ctx.Err()
		case <-h.life.ctx.Done():
			return fault.New(fault.Unavailable, "this node is stopping; retry on another node")
		}
	}
}

// Current reports that the node has the newest catalog, in which next is the next object ID. Logs that do not record when they were trimmed
// are then assumed to have been trimmed now. An earlier catalog, as after a restart, may predate the trim. Only the first call has an effect.
func (h *Host) Current(next ids.StreamID) {
	if h.opt.CatalogCurrent.Swap(true) {
		return
	}
	h.replicas.all(func(hd *hosted) { hd.Update(func(r *replica.Replica) { r.Retention().DateStarts(next) }) })
}

// Start returns the offset of a stream's first record in a partition. Objects whose ID is at least since were created after the last trim, and
// have never seen an earlier record. Errors as Read.
func (h *Host) Start(p ids.PartitionID, stream ids.StreamID) (start ids.Offset, since ids.StreamID, err error) {
	hd := h.replicas.slot(p)
	if hd == nil {
		return 0, 0, fault.New(fault.NotPrimary, "partition %d is not on this node; retry", p)
	}
	hd.mu.Lock()
	defer hd.mu.Unlock()
	if err := hd.r.Readable(); err != nil {
		return 0, 0, err
	}
	if start = hd.r.LogStart(stream); start == 0 {
		return 0, 0, nil
	}
	if since = hd.r.LogSince(stream); since == 0 {
		return 0, 0, fault.New(fault.Unavailable, "partition %d: it is not known yet when the log of stream %d was last trimmed; retry", p, stream)
	}
	return start, since, nil
}
