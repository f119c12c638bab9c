package replacer

import (
	"context"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/views"
)

// shortGrace replaces replaceGrace for a view whose input a job waits to drop.
const shortGrace = time.Second

// AwaitStaged returns when the views of a deployment have caught up, or one of them has failed or been dropped.
func (r *Replacer) AwaitStaged(ctx context.Context, d *internalv1.Deployment) error {
	for backoff := (retry.Backoff{Min: time.Millisecond, Max: replaceEvery}); ; {
		c, totals, ready := r.Applied.Snapshot(), r.totals(ctx), true
		for _, def := range catalog.StagedViews(d) {
			if c.Views[ids.StreamID(def.Id)] == nil {
				return catalog.ErrInterfered
			}
			if v := totals[def.Id]; v != nil && v.State == views.StateFailed {
				return fault.SQL(fault.Conflict, "55000", "the new %q has failed: %s", def.Name, v.LastError)
			}
			ready = ready && r.caughtUp(c, def, totals)
		}
		if ready {
			return nil
		}
		if err := backoff.Wait(ctx); err != nil {
			return err
		}
	}
}

// RetireNow drops replaced views, in the given order, once their subscribers and sinks have had time to pass the swap. That time
// counts from since. A view that still has a reader stays.
func (r *Replacer) RetireNow(ctx context.Context, replaced []uint64, since time.Time) error {
	for len(replaced) > 0 {
		c, waited := r.Applied.Snapshot(), time.Since(since)
		d := c.Views[ids.StreamID(replaced[0])]
		var err error
		if d != nil && (waited < shortGrace || waited < replaceGrace && (unrecorded(c, d) || r.sinkNeeds(c, d))) {
			err = retry.Pause(ctx, replaceEvery)
		} else if replaced = replaced[1:]; d != nil {
			_, err = r.Coord.Propose(ctx, &internalv1.Command{Op: &internalv1.Command_DropReplaced{DropReplaced: &internalv1.DropReplaced{Id: d.Id}}})
		}
		if err != nil {
			return err
		}
	}
	return nil
}
