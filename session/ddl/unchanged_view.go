package ddl

import (
	"bytes"
	"context"
	"fmt"
	"slices"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/compile"
	"github.com/millrace/millrace/sql/syntax"
)

// keepUnchanged handles a CREATE OR REPLACE that repeats a materialized view's definition, and returns nil for any other. A rebuild would lose what
// the view has computed from records that are no longer retained.
func (ex *Executor) keepUnchanged(ctx context.Context, def *internalv1.ViewDef) (*internalv1.CommandResult, error) {
	if err := ex.catalog.Sync(ctx); err != nil {
		return nil, err
	}
	c := ex.catalog.Snapshot()
	o := c.ByName[def.Name]
	if o != nil && o.Kind == syntax.ObjectAlert && def.Alert != nil && plan.Equal(c.Views[ids.StreamID(o.ID)].Plan, def.Plan) {
		def.Plan = c.Views[ids.StreamID(o.ID)].Plan // the catalog updates an alert in place if its plan is identical
	}
	if o == nil || o.Kind != syntax.ObjectView || def.Alert != nil {
		return nil, nil
	}
	current, pending := c.Views[ids.StreamID(o.ID)], catalog.Pending(c.State, o.ID)
	notice := fmt.Sprintf("materialized view %q is unchanged, skipping; ALTER MATERIALIZED VIEW ... REBUILD computes it again", def.Name)
	switch {
	case catalog.IsRebuilt(pending): // the statement waits for the replacement of an input
		return nil, nil
	case pending != nil && ex.sameView(c, pending, def) && !ex.hasFailed(ctx, catalog.Group(c.State, pending)...):
	case !ex.sameView(c, current, def) || ex.hasFailed(ctx, current):
		return nil, nil
	case pending != nil && !catalog.IsWiderCopy(pending):
		res, err := ex.tx.Propose(ctx, &internalv1.Command{Op: &internalv1.Command_CancelReplacement{CancelReplacement: &internalv1.CancelReplacement{
			Name: def.Name, Kind: internalv1.ObjectKind_OBJECT_KIND_VIEW,
		}}})
		if err != nil || res.Notice != "" { // with a notice, the other definition has just taken over
			return nil, err
		}
		notice = fmt.Sprintf("materialized view %q keeps its definition, and its pending replacement is canceled", def.Name)
	}
	return &internalv1.CommandResult{Index: c.State.Index, Notice: notice}, nil
}

// warnIfNotReset follows an unchanged CREATE OR REPLACE. It warns where the statement was probably meant to empty the view.
func (ex *Executor) warnIfNotReset(name string, out result.Output) error {
	c := ex.catalog.Snapshot()
	o := c.ByName[name]
	if o == nil || o.Kind != syntax.ObjectView {
		return nil
	}
	def := c.Views[ids.StreamID(o.ID)]
	if def.StartNow {
		return out.Notice("01000", fmt.Sprintf("%q keeps its rows and its original starting point; to start again from now, drop it and create it", name))
	}
	for _, id := range depgraph.InputsOf(def) {
		if c.Streams[ids.StreamID(id)].GetTruncatedTick() > 0 {
			return out.Notice("01000", fmt.Sprintf("%q keeps any results of the records that DeleteRecords or TRUNCATE has removed from %q; ALTER MATERIALIZED VIEW ... REBUILD WITH (allow_data_loss = true) discards them", name, c.NameOf(id)))
		}
	}
	return nil
}

// sameView reports whether a new definition computes the same rows from the same objects as an existing view, with the same options.
func (ex *Executor) sameView(c *catalogcache.Snapshot, old, def *internalv1.ViewDef) bool {
	inputs := depgraph.InputsOf(def)
	switch {
	case old.StartNow != def.StartNow, old.HistoryUs != def.HistoryUs, messageOptions(old.Sql) != messageOptions(def.Sql),
		catalog.ViewWidth(c.State, old) != catalog.ViewWidth(c.State, def),
		!slices.EqualFunc(depgraph.InputsOf(old), inputs, func(was, is uint64) bool { return c.Newest(was) == is }),
		!slices.EqualFunc(old.Columns, def.Columns, func(a, b *millracev1.Column) bool { return a.Name == b.Name }):
		return false
	case ex.draft == nil && slices.ContainsFunc(inputs, func(id uint64) bool { return c.Streams[ids.StreamID(id)].GetMaxAheadSince() > catalog.Ancestor(old) }):
		return false // the new bound also applies to the watermark of earlier records
	case hasConvertedInput(c, old) && !sameTypes(catalogcache.SchemaOf(old.Columns), catalogcache.SchemaOf(def.Columns)):
		return false
	case plan.Equal(old.Plan, def.Plan) && !hasOldColumns(c, old):
		return true
	case !samePlainViews(c, old, def):
		return false
	}
	// An upgrade, a widening or a change of unused columns gives the same text another plan, so both texts are compared by their current plans.
	view := c.Objects[ids.StreamID(old.Id)]
	names := ex.alter.node.Names(c)
	was, err := compile.Fingerprint(view, names)
	if err != nil {
		return false
	}
	is, err := compile.Fingerprint(&sql.Object{Name: def.Name, Text: def.Sql, Columns: view.Columns, DependsOn: inputs}, names)
	return err == nil && bytes.Equal(was, is)
}

// samePlainViews reports whether the plain views that a view reads are known to have the definitions that it was planned with.
func samePlainViews(c *catalogcache.Snapshot, old, def *internalv1.ViewDef) bool {
	return !c.ReadsPlainView(depgraph.InputsOf(def)) || sameCheckedReads(old.CheckedReads, def.CheckedReads) &&
		slices.EqualFunc(old.Calls, def.Calls, func(a, b *internalv1.FunctionDef) bool { return a.Sql == b.Sql })
}

func sameCheckedReads(old, now []*internalv1.CheckedRead) bool {
	return len(old) > 0 && slices.EqualFunc(old, now, func(a, b *internalv1.CheckedRead) bool { return a.Digest == b.Digest })
}

func (ex *Executor) hasFailed(ctx context.Context, views ...*internalv1.ViewDef) bool {
	return slices.ContainsFunc(views, func(v *internalv1.ViewDef) bool {
		totals := ex.stats.ViewTotals(ctx, v.Id)[v.Id]
		return totals != nil && totals.State == "failed"
	})
}
