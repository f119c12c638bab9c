package partition

import (
	"context"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	"github.com/millrace/millrace/partition/tiering"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage"
)

// Segments calls fn for each segment that this node's replica of a partition names. Errors as Read, and those of fn.
func (h *Host) Segments(p ids.PartitionID, fn func(tiering.SegmentFile) error) error {
	for _, x := range h.Streams(p) {
		var own error
		if err := h.tier.SegmentsFrom(p, x.Stream, x.Start, visitFiles(fn, &own)); err != nil {
			return err
		}
		if own != nil {
			return own
		}
	}
	return nil
}

// visitFiles adapts fn to SegmentsFrom, and stores its error in err.
func visitFiles(fn func(tiering.SegmentFile) error, err *error) func(*logformat.Segment) bool {
	return func(g *logformat.Segment) bool {
		if g.Name != "" {
			*err = fn(tiering.SegmentFile{Name: g.Name, Size: int64(g.Size), SHA256: g.Sha256})
		}
		return *err == nil
	}
}

// describeTransactions adds what readers need to know about the transactions in [base, end), because eviction removes that from the log store.
func (h *Host) describeTransactions(l *replica.LogState, base, end ids.Offset, d *internalv1.Segment) error {
	d.Stable = uint64(end)
	return h.endedFrom(l.Partition, l.Stream, max(base, l.Local), func(marker ids.Offset, t *logformat.EndedTransaction) bool {
		if marker >= end {
			d.Stable = min(d.Stable, uint64(t.First))
			return t.Stable < end
		}
		d.Transactions = append(d.Transactions, &internalv1.SegmentTransaction{
			Producer: t.Producer, First: uint64(t.First), Marker: uint64(marker), Stable: uint64(t.Stable), Commits: t.Commits,
		})
		return true
	})
}

// Tiering returns the node's tiered storage.
func (h *Host) Tiering() *tiering.Tier { return h.tier }

// SegmentUse reports whether partition p needs an object in the archive; see tiering.Tier.SegmentUse. Wait for Trimmed before deleting an expired one.
func (h *Host) SegmentUse(p ids.PartitionID, name string) (replica.SegmentUse, error) {
	return h.tier.SegmentUse(p, name)
}

// tieringHost implements tiering.Host.
type tieringHost struct{ h *Host }

func (t tieringHost) LiveLowWater(p ids.PartitionID, s ids.StreamID) ids.Offset {
	if holds := t.h.cfg.Links.Holds; holds != nil {
		return holds.LiveLowWater(p, s)
	}
	return ^ids.Offset(0)
}

func (t tieringHost) Throttle(ctx context.Context, bytes int) error { return t.h.awaitCopy(ctx, bytes) }

func (t tieringHost) Unseal(snapshot *storage.Snapshot, head *logformat.Header, stub []byte) ([]byte, error) {
	return t.h.unseal(snapshot, head, stub)
}

func (t tieringHost) EvictionPaused() bool { return t.h.cuts.pending() }

func (t tieringHost) PeerDiskNearlyFull() bool { return t.h.links.short.Load() > 0 }

func (t tieringHost) DescribeSegment(ctx context.Context, hd replica.Handle, l *replica.LogState, end ids.Offset, d *internalv1.Segment) (err error) {
	base := ids.Offset(d.Blocks[0].Base)
	if err := t.h.describeTransactions(l, base, end, d); err != nil {
		return hd.ReportDamage(err)
	}
	d.Summaries, err = t.h.segmentSummaries(ctx, l, base, end)
	return err
}

func (t tieringHost) AppendSegment(ctx context.Context, hd replica.Handle, l *replica.LogState, d *internalv1.Segment) error {
	h := t.h
	committed := make(chan error, 1)
	err := error(replica.ErrUploadObsolete) // if the replica has been removed
	hd.Update(func(r *replica.Replica) {
		wall := h.clock.stamp(h.cfg.Now().UnixMicro())
		if err = r.AppendSegment(h.now(), wall, l.Term, l.Stream, d, func(_ replica.AppendResult, err error) { committed <- err }); err == nil {
			h.counts.pending.Add(1)
		}
	})
	if err != nil {
		return err
	}
	select {
	case err := <-committed:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}
