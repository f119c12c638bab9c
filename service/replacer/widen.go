package replacer

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/cluster/stats"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/views"
)

const (
	// maxDifferences is how often the rows of a copy may differ before it is abandoned. Its watermark may need a moment to reach the old view's.
	maxDifferences = 3
	// readerLag is how far the stored state of a view's readers may lag at the swap, in ticks. The copy must still have the changes since then.
	readerLag = 20_000_000
)

// Rows reads and compares the rows of views.
type Rows interface {
	TimeRange(ctx context.Context, view *sql.Object, column int, tick ids.Tick) (lowest, highest int64, ok bool, err error)
	Readable(ctx context.Context, inputs []reading.Input, minTick, wanted ids.Tick, maxStaleness time.Duration) (*reading.Snapshot, error)
	Checksum(ctx context.Context, l *reading.Snapshot, view uint64) (reading.Checksum, error)
}

// widening is the leader's knowledge about the wider copy of a view. A new leader starts again with the comparison.
type widening struct {
	*Replacer
	equal       ids.Tick // the copy had the old view's rows at this tick; 0 before the comparison
	differences int
}

// Widen swaps a view with its wider copy, or abandons the copy. It returns when the copy is no longer pending, or ctx ends.
func (r *Replacer) Widen(ctx context.Context, id uint64) {
	w := &widening{Replacer: r}
	for backoff := (retry.Backoff{Min: replaceSoon, Max: 500 * time.Millisecond}); backoff.Wait(ctx) == nil; {
		c := r.Applied.Snapshot()
		d := c.Views[ids.StreamID(id)]
		if !catalog.IsWiderCopy(d) {
			return
		}
		if why := w.step(ctx, c, d); why != "" {
			r.Log.Warn("a view keeps its partitions", "view", d.Name, "reason", why)
			r.propose(ctx, d.Name, &internalv1.Command{Op: &internalv1.Command_CancelWidening{CancelWidening: &internalv1.CancelWidening{Id: id, Reason: why}}})
		}
	}
}

// step swaps the views if that is safe now. It returns a reason if it never will be.
func (w *widening) step(ctx context.Context, c *catalogcache.Snapshot, d *internalv1.ViewDef) (abandon string) {
	totals := w.totals(ctx)
	for _, id := range []uint64{d.Replaces, d.Id} {
		if v := totals[id]; v != nil && v.State == views.StateFailed {
			return "it could not be computed: " + v.LastError
		}
	}
	if c.HasTopic(d.Replaces) {
		return catalog.TopicObstacle
	}
	if !w.caughtUp(c, d, totals) {
		return ""
	}
	if w.equal < ids.Tick(d.CreatedTick) {
		tick, old, wider, err := w.compare(ctx, d)
		switch {
		case err != nil:
			if !fault.Retryable(err) && ctx.Err() == nil {
				w.Log.Warn("could not compare a view with its wider copy; retrying", "view", d.Name, "error", err)
			}
			return ""
		case old != wider:
			if w.differences++; w.differences < maxDifferences {
				_ = retry.Pause(ctx, time.Second) // the caller checks ctx
				return ""
			}
			return fmt.Sprintf("computing it again from its inputs gives different rows (%d rows, where it has %d); "+
				"to accept that, use CREATE OR REPLACE MATERIALIZED VIEW with the options partitions and allow_data_loss = true", wider.Rows, old.Rows)
		}
		w.equal = tick
	}
	if w.readersCanSwitch(c, d, totals) {
		w.propose(ctx, d.Name, &internalv1.Command{Op: &internalv1.Command_SwapView{SwapView: &internalv1.SwapView{Id: d.Id, EqualTick: uint64(w.equal)}}})
	}
	return ""
}

// hasHistory reports whether a view that has been widened still has ticks that AS OF may read, and that its wider copy lacks.
func (r *Replacer) hasHistory(c *catalogcache.Snapshot, old *internalv1.ViewDef) bool {
	wider := c.Views[ids.StreamID(old.ReplacedBy)]
	history := time.Duration(cmp.Or(int64(old.HistoryUs), int64(views.DefaultConfig().RetainTicks))) * time.Microsecond
	return wider.GetWidening().GetFrom() == old.Id && r.Applied.TickAge(ids.Tick(wider.FirstTick)) < history
}

// compare returns the checksums of a view and of its copy at one tick.
func (w *widening) compare(ctx context.Context, d *internalv1.ViewDef) (tick ids.Tick, old, wider reading.Checksum, err error) {
	wait, cancel := context.WithTimeout(ctx, w.StatementTimeout)
	defer cancel()
	inputs := []reading.Input{{Object: d.Replaces, View: true, Name: d.Name}, {Object: d.Id, View: true, Name: d.Name}}
	l, err := w.Rows.Readable(wait, inputs, ids.Tick(d.CreatedTick), 0, readerLag*time.Microsecond)
	if err != nil {
		return 0, old, wider, err
	}
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() (err error) {
		old, err = w.Rows.Checksum(ctx, l, d.Replaces)
		return err
	})
	g.Go(func() (err error) {
		wider, err = w.Rows.Checksum(ctx, l, d.Id)
		return err
	})
	err = g.Wait()
	return l.Tick, old, wider, err
}

// readersCanSwitch reports whether every view that reads the old view would find its input in the copy, even after a crash or a failover.
func (w *widening) readersCanSwitch(c *catalogcache.Snapshot, d *internalv1.ViewDef, totals map[uint64]*stats.ViewTotals) bool {
	last, _ := w.Coord.LastTick()
	needed := max(w.equal, last-min(last, readerLag))
	return !slices.ContainsFunc(c.Graph.Readers(d.Replaces), func(n depgraph.Node) bool {
		reader := c.Views[ids.StreamID(n.ID)]
		if reader == nil || reader.ReplacedBy != 0 {
			return false
		}
		v := totals[reader.Id]
		return v == nil || v.State != views.StateFailed && (int(v.Covered) < catalog.ViewWidth(c.State, reader) || ids.Tick(v.DurableTick) < needed)
	})
}
