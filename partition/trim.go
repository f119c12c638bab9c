package partition

import (
	"context"
	"errors"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
)

// TrimTo removes the records below an offset from a stream's log, whose primary is here, and returns where the log starts then. What is
// below its start already changes nothing. What is removed stays so here once it returns without an error, and everywhere after Trimmed.
//
// Errors: NotPrimary; Invalid when `to` is above the committed end; Conflict with ReasonInUse, whose text says who needs the records.
func (h *Host) TrimTo(ctx context.Context, p ids.PartitionID, s ids.StreamID, to ids.Offset) (start ids.Offset, err error) {
	gone := make(chan struct{})
	for {
		if start, err = h.tryTrim(p, s, to, func() { close(gone) }); !errors.Is(err, replica.ErrLogChanged) {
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
	case <-h.stopCtx.Done():
		return start, fault.New(fault.Unavailable, "this node is stopping; retry on another node")
	}
}

// tryTrim is one attempt of TrimTo. If it returns nil, it calls durable once the new start is on disk.
func (h *Host) tryTrim(p ids.PartitionID, s ids.StreamID, to ids.Offset, durable func()) (start ids.Offset, err error) {
	hd := h.slot(p)
	if hd == nil {
		return 0, fault.New(fault.NotPrimary, "partition %d is not on this node; retry", p)
	}
	l, err := hd.Log(s)
	switch {
	case err != nil:
		return 0, err
	case !l.Primary:
		return 0, hd.r.MovedError()
	case to > l.Committed:
		return l.Start, fault.New(fault.Invalid, "partition %d: the log of stream %d ends at offset %d, so it cannot be trimmed to offset %d", p, s, l.Committed, to)
	case to <= l.Start:
		durable()
		return l.Start, nil
	}
	// The disk is read without the replica's lock, so TrimLog checks what may have changed meanwhile.
	needed, err := h.needed(hd.r, s)
	if err != nil {
		return l.Start, h.damaged(hd, err)
	}
	at, err := logformat.Search(h.store, p, s, l.Local, l.Committed, func(b *logformat.Header) bool { return b.End() > to })
	if err != nil {
		return l.Start, h.damaged(hd, err)
	}
	point, err := h.trimPointAt(&l, to, at)
	if err != nil {
		return l.Start, err
	}
	start, err = l.Start, hd.r.MovedError()
	h.do(hd, func(r *replica.Replica) {
		low, since := h.lowWater(r.ID(), s)
		switch log := r.Log(s); {
		case r.Role() != replica.RolePrimary || !log.Exists:
		case log.Stable < to:
			err = fault.New(fault.Conflict, "partition %d, stream %d: a transaction is open at offset %d; records below offset %d will be removed when it ends",
				p, s, log.Stable, to).WithReason(replica.ReasonInUse)
		case min(low, needed) < to:
			err = fault.New(fault.Conflict, "partition %d, stream %d: views still need the records from offset %d; retry once they have read up to offset %d",
				p, s, min(low, needed), to).WithReason(replica.ReasonInUse)
		case !r.Retention().TrimLog(s, point, since):
			err = replica.ErrLogChanged
		default:
			r.Retention().TrimIndex()
			start, err = r.LogStart(s), nil
			r.OnDurable(durable)
		}
	})
	return start, err
}

// trimmedCheck is how often the in-sync replicas are looked at: they answer within some milliseconds.
const trimmedCheck = 5 * time.Millisecond

// Trimmed waits until each in-sync replica of a partition whose primary is here has removed what this one has, on disk: whoever leads next
// begins its logs no earlier. Errors: NotPrimary; ctx's.
func (h *Host) Trimmed(ctx context.Context, p ids.PartitionID) error {
	hd := h.slot(p)
	if hd == nil {
		return fault.New(fault.NotPrimary, "partition %d is not on this node; retry", p)
	}
	var version uint64
	h.do(hd, func(r *replica.Replica) { version = r.Retention().AnnounceStarts() })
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
		case <-h.stopCtx.Done():
			return fault.New(fault.Unavailable, "this node is stopping; retry on another node")
		}
	}
}
