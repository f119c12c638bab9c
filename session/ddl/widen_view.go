package ddl

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/stats"
	"github.com/millrace/millrace/cluster/systable"
	"github.com/millrace/millrace/dataflow/inherit"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
)

// widenView builds a copy of a materialized view with a multiple of its width, and waits until its job has swapped the two.
func (ex *Executor) widenView(ctx context.Context, o *sql.Object, width int, out result.Output) error {
	c := ex.catalog.Snapshot()
	// A repeated statement only waits. The copy has begun before any records were removed that are missing now.
	widen := &internalv1.WidenView{Id: o.ID, Partitions: uint32(width), Automatic: systable.IsCluster(ctx)}
	if !catalog.IsWiderCopy(catalog.Pending(c.State, o.ID)) {
		census := ex.census(ctx, c, o.ID)
		why := inexactRebuild(c, c.Views[ids.StreamID(o.ID)], census)
		if widen.Inheritance = dividedState(c, o, census, why != ""); widen.Inheritance == nil && isKnownInexact(c, o, census) {
			return catalog.CannotWiden(o.Name, fmt.Sprintf("its state cannot be divided, and %s, so computing it again could change its rows; to accept that, "+
				"use CREATE OR REPLACE MATERIALIZED VIEW with the options partitions = %d and allow_data_loss = true", why, width))
		}
	}
	if totals := ex.stats.ViewTotals(ctx, o.ID)[o.ID]; totals != nil {
		widen.Watermarks = totals.Watermarks
	}
	var res *internalv1.CommandResult
	err := ex.retryWhileReplaced(ctx, "", func(ctx context.Context) (err error) {
		res, err = ex.tx.Propose(ctx, &internalv1.Command{Op: &internalv1.Command_WidenView{WidenView: widen}})
		return err
	})
	if err != nil {
		return err
	}
	if c.Views[ids.StreamID(o.ID)].GetHistoryUs() > 0 {
		if err := out.Notice("01000", fmt.Sprintf("%q has the option history, so its old partitions keep running beside the new ones for that long, "+
			"and answer AS OF for earlier ticks", o.Name)); err != nil {
			return err
		}
	}
	return ex.awaitWidening(ctx, o, res.ObjectId)
}

// dividedState returns the inheritance by which a wider copy takes over the state of a view, or nil if it must be computed from its inputs. With
// inexact, that could give other rows.
func dividedState(c *catalogcache.Snapshot, o *sql.Object, census stats.Census, inexact bool) *internalv1.ViewInheritance {
	old := c.Views[ids.StreamID(o.ID)]
	if totals := census.Views[o.ID]; old.Incomplete != "" || totals != nil && totals.Stalled() {
		return nil
	}
	steps, err := inherit.Marshal(inherit.Widen(o.Plan, func(object uint64) *plan.Plan {
		if at := slices.IndexFunc(old.Inputs, func(in *internalv1.ViewInput) bool { return in.Planned == object }); at >= 0 {
			object = old.Inputs[at].View
		}
		return c.Objects[ids.StreamID(object)].Plan
	}, isKnownInexact(c, o, census)))
	if err != nil || len(steps) == 0 {
		return nil
	}
	h := catalog.WithSamePlan(old).Inheritance
	if h.Steps, h.Irreproducible = steps, h.Irreproducible || inexact; !inexact {
		h.Origin = catalog.Origin(old)
	}
	return h
}

// isKnownInexact is inexactRebuild without the partitions that have not answered. The job compares the rows of a copy that is computed again.
func isKnownInexact(c *catalogcache.Snapshot, o *sql.Object, census stats.Census) bool {
	census.Missing = 0
	return inexactRebuild(c, c.Views[ids.StreamID(o.ID)], census) != ""
}

// awaitWidening waits until the copy of a view has its name, or has been abandoned.
func (ex *Executor) awaitWidening(ctx context.Context, o *sql.Object, id uint64) error {
	err := ex.catalog.Await(ctx, func(c *catalogcache.Snapshot) (bool, error) {
		def, old := c.Views[ids.StreamID(id)], c.Views[ids.StreamID(o.ID)]
		switch {
		case id >= c.State.NextObjectId:
			return false, nil
		case def != nil:
			return def.Replaces == 0, nil
		case old.GetNotWidened() != "":
			return false, catalog.CannotWiden(o.Name, ex.auth.RedactViewError(c, old, old.NotWidened))
		}
		return false, fault.SQL(fault.Conflict, "55000", "changing the partitions of %q was canceled by another statement", o.Name)
	})
	if err != nil && ctx.Err() != nil {
		return fault.Wrap(fault.KindOfContext(ctx), ctx.Err(), "changing the partitions of %q continues in the background (see SHOW VIEWS)", o.Name)
	}
	return err
}

// viewWidth returns the value of ViewDef.Partitions for a new view. Without the option, a replacement keeps the width of the view that it replaces.
// So it does with the width that the view had before the cluster widened it.
func (ex *Executor) viewWidth(ctx context.Context, st *syntax.CreateView, alert *internalv1.AlertDef) (uint32, error) {
	if alert.GetBuiltIn() { // its inputs are internal, and keep the original count
		return 0, nil
	}
	if err := ex.catalog.Sync(ctx); err != nil { // the cluster may have grown through another node
		return 0, err
	}
	c, width := ex.catalog.Snapshot(), st.Partitions
	if old := c.ByName[st.Name]; st.Replace && old != nil && old.Plan != nil && (width == 0 || width == int(c.Views[ids.StreamID(old.ID)].GetChosenPartitions())) {
		width = c.ViewWidth(old.ID)
	}
	return catalog.StoredWidth(c.State, cmp.Or(width, catalog.DefaultWidth(c.State))), nil
}
