package replacer

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/stats"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

const (
	replaceEvery = 200 * time.Millisecond // interval between checks while the catalog has replaced views
	replaceSoon  = 20 * time.Millisecond  // the same while a replacement is catching up
	replaceGrace = 20 * time.Second       // how long a replaced view is kept at least
)

// Coordinator proposes changes of the catalog.
type Coordinator interface {
	LastTick() (ids.Tick, time.Time)
	Propose(context.Context, *internalv1.Command) (*internalv1.CommandResult, error)
}

// Statistics reports the progress of views across the cluster; view 0 selects all.
type Statistics interface {
	ViewTotals(ctx context.Context, view uint64) map[uint64]*stats.ViewTotals
	TotalsOf(ctx context.Context, views []uint64) map[uint64]*stats.ViewTotals
}

// Sinks reports the progress of sinks.
type Sinks interface {
	Lags(c *catalogcache.Snapshot, view uint64, tick ids.Tick) bool
}

// Deps is what a Replacer needs.
type Deps struct {
	Applied          *catalogcache.Applied
	Coord            Coordinator
	Stats            Statistics
	Sinks            Sinks
	Rows             Rows
	Log              *slog.Logger
	StatementTimeout time.Duration
}

// Replacer swaps views with their replacements, and drops the replaced ones. Its methods run only on the leader.
type Replacer struct {
	Deps
	polls   singleflight.Group // concurrent replacements share one request for statistics
	swapped catalog.Subset[*internalv1.ViewDef]
}

// New returns a Replacer.
func New(d Deps) *Replacer { return &Replacer{Deps: d} }

// Swap gives a pending replacement and the rest of its group their names, once all have caught up. It returns when the view is no longer pending, or
// ctx ends.
func (r *Replacer) Swap(ctx context.Context, id uint64) {
	for backoff := (retry.Backoff{Min: replaceSoon / 4, Max: replaceSoon}); ctx.Err() == nil; _ = backoff.Wait(ctx) {
		c := r.Applied.Snapshot()
		d := c.Views[ids.StreamID(id)]
		if d.GetReplaces() == 0 {
			return
		}
		group := catalog.Group(c.State, d)
		totals := r.groupTotals(ctx, c, group)
		if d.Inheritance.GetAutomatic() && slices.ContainsFunc(group, func(v *internalv1.ViewDef) bool { return hasFailed(totals[v.Id]) }) {
			r.abandon(ctx, c, d, totals)
		} else if !slices.ContainsFunc(group, func(v *internalv1.ViewDef) bool { return !r.caughtUp(c, v, totals) }) && !awaitsEarlierPatch(c, d) {
			r.propose(ctx, d.Name, &internalv1.Command{Op: &internalv1.Command_SwapView{SwapView: &internalv1.SwapView{Id: d.Id, Patch: catalog.IsPatch(d)}}})
			if r.Applied.Snapshot().Views[ids.StreamID(id)].GetReplaces() == 0 {
				return // without a pause, because a job may have further steps
			}
		}
	}
}

// totals returns the statistics of all views. The caller must not modify them.
func (r *Replacer) totals(ctx context.Context) map[uint64]*stats.ViewTotals {
	totals, _, _ := r.polls.Do("", func() (any, error) { return r.Stats.ViewTotals(ctx, 0), nil })
	return totals.(map[uint64]*stats.ViewTotals)
}

// groupTotals returns at least the statistics of some replacements and of the views that they replace.
func (r *Replacer) groupTotals(ctx context.Context, c *catalogcache.Snapshot, group []*internalv1.ViewDef) map[uint64]*stats.ViewTotals {
	var views []uint64
	for _, v := range group {
		if views = append(views, v.Id); v.Replaces != 0 {
			views = append(views, v.Replaces)
		}
	}
	return r.totalsOf(ctx, c, views...)
}

// totalsOf returns at least the statistics of some views. A request for each is cheaper than one for all views only if they are a small part of the
// catalog.
func (r *Replacer) totalsOf(ctx context.Context, c *catalogcache.Snapshot, views ...uint64) map[uint64]*stats.ViewTotals {
	const viewsPerRequest = 16 // the statistics of so many cost about as much as one request
	if len(views)*viewsPerRequest > len(c.State.Views) {
		return r.totals(ctx)
	}
	return r.Stats.TotalsOf(ctx, views)
}

// HasReplaced reports whether a swap has left work for Retire.
func (r *Replacer) HasReplaced(c *catalogcache.Snapshot) bool { return len(r.unretired(c)) > 0 }

// unretired returns the replaced views, and the views whose swap has not been recorded.
func (r *Replacer) unretired(c *catalogcache.Snapshot) []*internalv1.ViewDef {
	return r.swapped.Of(c.State.Views, func(d *internalv1.ViewDef) bool { return d.ReplacedBy != 0 || lacksFirstTick(d) })
}

func lacksFirstTick(d *internalv1.ViewDef) bool { return d.GetSwapIndex() != 0 && d.FirstTick == 0 }

// Retire records the ticks of swaps and drops the replaced views, until none is left or ctx ends.
func (r *Replacer) Retire(ctx context.Context) {
	since := map[uint64]time.Time{}   // when a view was first seen to have been replaced
	checked := map[uint64]time.Time{} // see awaitsRevert
	for ctx.Err() == nil {
		next, c := r.Applied.NextState(), r.Applied.Snapshot()
		if !r.HasReplaced(c) {
			return
		}
		r.retireViews(ctx, c, since, checked)
		pause := replaceEvery
		if slices.ContainsFunc(c.HiddenViews(), func(d *internalv1.ViewDef) bool { return d.Replaces != 0 && awaitsEarlierPatch(c, d) }) {
			pause = replaceSoon
		}
		select {
		case <-next:
		case <-time.After(pause):
		case <-ctx.Done():
		}
	}
}

// unrecorded reports whether the ticks of the swap in which a view gained or lost its name have yet to be recorded.
func unrecorded(c *catalogcache.Snapshot, d *internalv1.ViewDef) bool {
	if d.ReplacedBy != 0 {
		d = c.Views[ids.StreamID(d.ReplacedBy)]
	}
	return lacksFirstTick(d)
}

func (r *Replacer) retireViews(ctx context.Context, c *catalogcache.Snapshot, since, checked map[uint64]time.Time) {
	maps.DeleteFunc(checked, func(_ uint64, at time.Time) bool { return time.Since(at) > replaceGrace })
	maps.DeleteFunc(since, func(id uint64, _ time.Time) bool { return c.Views[ids.StreamID(id)] == nil })
	recorded := map[uint64]bool{} // by Raft index
	dropped := map[uint64]bool{}
	// A view that stays may read a table's rows from before ALTER.
	isRead := func(id uint64) bool {
		return slices.ContainsFunc(c.Graph.Dependents(depgraph.Query, id), func(n depgraph.Node) bool { return n.IsMaterialized() && !dropped[n.ID] })
	}
	for _, d := range slices.Backward(r.unretired(c)) { // readers first, so that a whole chain is dropped in one pass
		switch {
		case unrecorded(c, d):
			if !recorded[d.SwapIndex] {
				recorded[d.SwapIndex] = true
				r.recordSwap(ctx, d)
			}
		case d.ReplacedBy != 0 && catalog.IsPatch(d):
			if dropped[d.Id] = r.isPatchSpent(ctx, c, d); dropped[d.Id] {
				r.drop(ctx, d)
			}
		case d.ReplacedBy != 0:
			if since[d.Id].IsZero() {
				since[d.Id] = time.Now()
			}
			if time.Since(since[d.Id]) > replaceGrace && !isRead(d.Id) && !r.sinkNeeds(c, d) && !r.hasHistory(c, d) && !r.awaitsRevert(ctx, c, d, checked) {
				dropped[d.Id] = true
				r.drop(ctx, d)
			}
		}
	}
}

func (r *Replacer) drop(ctx context.Context, d *internalv1.ViewDef) {
	r.propose(ctx, d.Name, &internalv1.Command{Op: &internalv1.Command_DropReplaced{DropReplaced: &internalv1.DropReplaced{Id: d.Id}}})
}

// recordSwap stores the ticks between which the swap of a view took effect.
func (r *Replacer) recordSwap(ctx context.Context, d *internalv1.ViewDef) {
	wait, cancel := context.WithTimeout(ctx, r.StatementTimeout)
	defer cancel()
	first, err := r.Applied.InEffect(wait, d.SwapIndex)
	if err != nil {
		return // no tick was issued; the next pass tries again
	}
	last, _, _ := r.Applied.Clock.Change(d.SwapIndex)
	expired, err := r.expiredAtSwap(ctx, d.SwapIndex)
	if err != nil {
		return // a partition is unavailable; the next pass tries again
	}
	r.propose(ctx, d.Name, &internalv1.Command{Op: &internalv1.Command_RecordSwap{RecordSwap: &internalv1.RecordSwap{
		Index: d.SwapIndex, LastTick: uint64(last), FirstTick: uint64(first), Expired: expired,
	}}})
}

// sinkNeeds reports whether a sink must still compute the difference between a replaced view and its successor. Without the old view, the sink
// would have to write all rows again.
func (r *Replacer) sinkNeeds(c *catalogcache.Snapshot, old *internalv1.ViewDef) bool {
	swap := ids.Tick(c.Views[ids.StreamID(old.ReplacedBy)].GetFirstTick())
	return swap != 0 && r.Sinks.Lags(c, old.Id, swap)
}

// caughtUp reports whether a view is live, and about as current as the newest tick or as the view that it replaces.
func (r *Replacer) caughtUp(c *catalogcache.Snapshot, d *internalv1.ViewDef, totals map[uint64]*stats.ViewTotals) bool {
	v, old := totals[d.Id], totals[d.Replaces]
	if v == nil || v.State != "live" || int(v.Covered) < catalog.ViewWidth(c.State, d) {
		return false
	}
	last, _ := r.Coord.LastTick()
	return v.Tick+stats.Lagging >= uint64(last) || old != nil && old != v && v.Tick+stats.Lagging >= old.Tick
}

func (r *Replacer) propose(ctx context.Context, view string, cmd *internalv1.Command) {
	ctx, cancel := context.WithTimeout(ctx, r.StatementTimeout)
	defer cancel()
	if _, err := r.Coord.Propose(ctx, cmd); err != nil && ctx.Err() == nil {
		r.Log.Warn("cannot replace a view; retrying", "view", view, "error", err)
	}
}
