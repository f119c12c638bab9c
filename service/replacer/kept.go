package replacer

import (
	"context"
	"slices"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/stats"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/views"
)

// This file decides how long patches, failed recomputations and the views for REVERT are kept.

func hasFailed(v *stats.ViewTotals) bool { return v != nil && v.State == views.StateFailed }

// abandon cancels a failed recomputation for which no statement waits.
func (r *Replacer) abandon(ctx context.Context, c *catalogcache.Snapshot, d *internalv1.ViewDef, totals map[uint64]*stats.ViewTotals) {
	if v := totals[d.Id]; hasFailed(v) {
		r.Log.Warn("could not compute some keys of a view again", "view", d.Name, "error", v.LastError)
	}
	if cancel := catalog.CancelReplacing(c.State, d.Id); cancel != nil {
		r.propose(ctx, d.Name, cancel)
	}
}

// awaitsEarlierPatch reports whether a pending patch must wait, because its view has another one.
func awaitsEarlierPatch(c *catalogcache.Snapshot, d *internalv1.ViewDef) bool {
	return catalog.IsPatch(d) && catalog.HasSwappedPatch(c.State, d.Replaces)
}

// isPatchSpent reports whether a view will not need its patch again, or can no longer get it.
func (r *Replacer) isPatchSpent(ctx context.Context, c *catalogcache.Snapshot, patch *internalv1.ViewDef) bool {
	def := c.Views[ids.StreamID(patch.Inheritance.From)]
	if def == nil {
		return true
	}
	totals := r.totalsOf(ctx, c, def.Id, patch.Id)
	v := totals[def.Id]
	return hasFailed(totals[patch.Id]) || v != nil && int(v.Covered) >= catalog.ViewWidth(c.State, def) && v.DurableTick >= patch.PatchedTick
}

// awaitsRevert reports whether a replaced view is still kept for REVERT. checked has the views that were recently seen to run.
func (r *Replacer) awaitsRevert(ctx context.Context, c *catalogcache.Snapshot, old *internalv1.ViewDef, checked map[uint64]time.Time) bool {
	revertsTo := func(v *internalv1.ViewDef) bool { return v.ReplacedBy == 0 && v.RevertsTo == old.Id }
	switch {
	case !old.Revertible:
		return false
	case slices.ContainsFunc(c.HiddenViews(), func(v *internalv1.ViewDef) bool { return v.Replaces != 0 && v.Inheritance.GetFrom() == old.Id }):
		return true
	case !slices.ContainsFunc(c.State.Views, revertsTo) || r.Applied.TickAge(ids.Tick(old.LastTick)) > c.RevertPeriod(old):
		return false
	case checked[old.Id].IsZero():
		checked[old.Id] = time.Now()
		return !hasFailed(r.totalsOf(ctx, c, old.Id)[old.Id])
	}
	return true
}
