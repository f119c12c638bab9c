package ingest

import (
	"context"
	"slices"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
)

// A batch states the width by which its records were placed. Only the primary refuses an outdated one, after it has checked for a duplicate: the
// sender must learn whether an earlier attempt succeeded before it places the records again.

// width returns the number of partitions that a stream or table has now.
func (ap *Appender) width(def *streamv1.Stream) int { return ap.Applied.Snapshot().PartitionsOf(def) }

// staleWidth reports whether a batch is in no log because its stream has been widened.
func staleWidth(err error) bool { return fault.HasReason(err, catalog.ReasonStaleWidth) }

// awaitWider waits until this node knows of the widening for which a primary has refused a batch, or until the stream is dropped.
func (ap *Appender) awaitWider(ctx context.Context, def *streamv1.Stream, width int) error {
	ctx, cancel := retry.WithinDeadline(ctx, ap.StatementTimeout)
	defer cancel()
	return ap.Applied.Await(ctx, func(c *catalogcache.Snapshot) (bool, error) {
		if c.Streams[ids.StreamID(def.Id)] == nil {
			return false, fault.New(fault.NotFound, "%q was dropped", def.Name).WithReason("UNKNOWN_STREAM")
		}
		return c.PartitionsOf(def) > width, nil
	})
}

// checkWidth waits for the catalog if a batch's sender knows of more partitions than this node does.
func (ap *Appender) checkWidth(ctx context.Context, def *streamv1.Stream, b *millracev1.Batch) error {
	known, err := ap.Applied.Lookup(ctx, func(c *catalogcache.Snapshot) bool {
		width := uint32(c.PartitionsOf(def))
		return b.Width <= width && b.Partition < width
	})
	if err == nil && !known && int(b.Width) > ap.width(def) { // another stream has had the name
		return fault.New(fault.Stale, "the batch was placed for %d partitions, but %q has %d; describe the stream again", b.Width, def.Name, ap.width(def)).
			WithReason(catalog.ReasonStaleWidth)
	}
	return err
}

// possibleWidths returns the widths by which a batch for a table may have been placed, the highest first.
func (ap *Appender) possibleWidths(def *streamv1.Stream, b *millracev1.Batch) []int {
	if b.Width != 0 {
		return []int{int(b.Width)}
	}
	c := ap.Applied.Snapshot()
	layout := catalog.Layout(c.State, c.LogOf(def))
	widths := []int{layout.Partitions}
	for _, e := range slices.Backward(layout.Extents) {
		widths = append(widths, layout.WidthAt(ids.Tick(e.AfterTick)))
	}
	return slices.Compact(widths)
}

// withoutReplacement wraps the callback for a batch whose sender states no width, and so would resend it unchanged forever.
func withoutReplacement(table string, done func(*millracev1.Appended, error)) func(*millracev1.Appended, error) {
	return func(a *millracev1.Appended, err error) {
		if staleWidth(err) {
			err = fault.New(fault.Invalid, "table %q has been widened, and the batch was placed for its earlier partitions; create a new producer, or upgrade the client", table).
				WithReason(reasonMisplacedKey)
		}
		done(a, err)
	}
}
