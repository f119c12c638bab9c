package tiering

import (
	"context"
	"sort"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
)

// maxColdWait bounds the wait for one block, including the wait for other readers' requests.
const maxColdWait = 30 * time.Second

// Block returns the i-th block of a segment and its read-ahead window. If wake is not nil, it does not wait: it fails with ReasonArchivePending,
// and calls wake when the request has ended. ctx may be nil.
func (t *Tier) Block(ctx context.Context, g *logformat.Segment, i int, wake func()) (b *Block, window int, err error) {
	return t.block(ctx, g, blockID{segment: g.Name, index: i}, wake)
}

// Headers is Block for a caller that waits, and needs no payloads.
func (t *Tier) Headers(ctx context.Context, g *logformat.Segment, i int) (*Block, error) {
	b, _, err := t.block(ctx, g, blockID{g.Name, i, g.Blocks[i].FileSize > 0}, nil)
	return b, err
}

func (t *Tier) block(ctx context.Context, g *logformat.Segment, id blockID, wake func()) (b *Block, window int, err error) {
	c, ready, err := t.blocks.request(g, id, wake)
	if err != nil {
		return nil, 0, err
	}
	if !ready && wake != nil {
		return nil, 0, fault.New(fault.Unavailable, "offset %d is being fetched from the archive", g.Blocks[id.index].Base).WithReason(ReasonArchivePending)
	}
	if !ready {
		if ctx == nil {
			ctx = t.stopCtx
		}
		timeout := time.NewTimer(maxColdWait)
		defer timeout.Stop()
		select {
		case <-c.done:
		case <-ctx.Done():
			return nil, 0, fault.Wrap(fault.KindOfContext(ctx), ctx.Err(), "reading from the archive")
		case <-timeout.C:
			return nil, 0, archiveUnavailable(context.DeadlineExceeded)
		}
	}
	return c.block, int(c.window.Load()), c.err
}

func archiveUnavailable(err error) error {
	if isCold(err) {
		return fault.Wrap(fault.Unavailable, err, "archived records cannot be read").WithReason(ReasonArchiveUnavailable)
	}
	return fault.Wrap(fault.Unavailable, err, "archived records cannot be read now; retry, and see millrace cluster archive").WithReason(ReasonArchiveUnavailable)
}

// SegmentAt returns the entry of a stream's segment log that covers an offset, or nil.
func (t *Tier) SegmentAt(p ids.PartitionID, stream ids.StreamID, o ids.Offset) (found *logformat.Segment, err error) {
	err = t.SegmentsFrom(p, stream, o, func(g *logformat.Segment) bool {
		if g.Base <= o {
			found = g
		}
		return false
	})
	return found, err
}

// SegmentsFrom calls fn for the entries of a stream's segment log that end above an offset, in order, until it returns false.
func (t *Tier) SegmentsFrom(p ids.PartitionID, stream ids.StreamID, o ids.Offset, fn func(*logformat.Segment) bool) error {
	hd := t.driver.Replica(p)
	err := logformat.ScanSegments(t.store, p, stream, o, fn)
	if hd == nil {
		return err
	}
	return hd.ReportDamage(err)
}

// SearchBlocks returns the first block of the segments in [lo, hi) whose last batch satisfies keep, or a nil segment. It does not contact the archive.
func (t *Tier) SearchBlocks(p ids.PartitionID, stream ids.StreamID, lo, hi ids.Offset, keep func(*logformat.Header) bool) (found *logformat.Segment, i int, err error) {
	for lo < hi {
		mid := lo + (hi-lo)/2
		var g *logformat.Segment
		if err := t.SegmentsFrom(p, stream, mid, func(next *logformat.Segment) bool { g = next; return false }); err != nil {
			return nil, 0, err
		}
		switch {
		case g == nil:
			hi = mid
		case keep(g.Newest()):
			found, hi = g, min(g.Base, mid)
		default:
			lo = g.End
		}
	}
	if found == nil {
		return nil, 0, nil
	}
	return found, sort.Search(len(found.Last), func(i int) bool { return keep(&found.Last[i]) }), nil
}

// Prefetch requests the i-th block of a segment for a sequential reader, and stores the reader's window with it. It returns false if that could
// displace blocks that other readers have not read yet.
func (t *Tier) Prefetch(g *logformat.Segment, i, window int) bool {
	return t.blocks.prefetch(g, i, window)
}

// Consumed records that a reader has reached the end of the i-th block of a segment. The cache drops such blocks first.
func (t *Tier) Consumed(g *logformat.Segment, i int) {
	t.blocks.consumed(blockID{segment: g.Name, index: i})
}

// ReportLost records that the offsets [first, end) of a log are neither local nor in a segment, and returns the error for readers.
func (t *Tier) ReportLost(p ids.PartitionID, stream ids.StreamID, first, end ids.Offset, cause error) error {
	return t.damage.report(damage{p: p, stream: stream, first: first, end: end, err: cause})
}

// Reasons of errors in reading archived records. None of them says anything about the replica.
const (
	// ReasonArchivePending means that a block has been requested and has not arrived yet; see Tier.Block.
	ReasonArchivePending = "ARCHIVE_PENDING"
	// ReasonArchiveUnavailable means that the archive does not respond or refuses the request.
	ReasonArchiveUnavailable = "ARCHIVE_UNAVAILABLE"
	// ReasonArchiveDamaged means that a segment is missing or corrupt.
	ReasonArchiveDamaged = "ARCHIVE_DAMAGED"
)

// IsArchiveError reports whether an error has one of the ReasonArchive reasons.
func IsArchiveError(err error) bool {
	reason := fault.ReasonOf(err)
	return reason == ReasonArchivePending || reason == ReasonArchiveUnavailable || reason == ReasonArchiveDamaged
}

// Usage is where the payload bytes of a log are. Bytes that are uploaded but not yet evicted count as both local and archived.
type Usage struct{ Total, Local, Archived int64 }

// Usage returns the size of a stream's log in a partition. It does not contact the archive. It fails if the replica is not readable.
func (t *Tier) Usage(p ids.PartitionID, stream ids.StreamID) (Usage, error) {
	l, err := t.logOf(p, stream)
	if err != nil {
		return Usage{}, err
	}
	u := Usage{Local: int64(l.CommittedBytes - l.LocalBytes)}
	u.Total = u.Local
	if l.Archived <= l.Start {
		return u, nil
	}
	first, err := t.SegmentAt(p, stream, l.Start)
	if err != nil {
		return u, err
	}
	last, err := t.SegmentAt(p, stream, l.Archived-1)
	if err != nil || first == nil || last == nil { // retention has just removed them
		return u, err
	}
	from := l.LocalBytes
	if l.Start < l.Local {
		from = first.Blocks[first.BlockOf(l.Start)].StreamBytes
	}
	u.Total, u.Archived = int64(l.CommittedBytes-from), int64(last.Newest().BytesAfter()-from)
	return u, nil
}
