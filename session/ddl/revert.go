package ddl

import (
	"context"
	"slices"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/dataflow/inherit"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/sql"
)

// After a replacement that has lost results, the old views keep running, hidden. REVERT is another replacement, whose views take over their state.

// planRevert plans REVERT.
func (ex *Executor) planRevert(ctx context.Context, c *catalogcache.Snapshot, view *sql.Object) (*internalv1.Command, *succession, error) {
	kept := c.Views[ids.StreamID(c.Views[ids.StreamID(view.ID)].RevertsTo)]
	if !kept.GetRevertible() {
		return nil, nil, fault.SQL(fault.Conflict, "55000", "cannot revert %q because no earlier version is kept; one is kept only after a replacement that lost results, "+
			"for the option hold of the view's resource group", view.Name)
	}
	for _, id := range c.Graph.Inputs(kept.Id) {
		if input := c.Views[ids.StreamID(id)]; input.GetRevertible() && input.SwapIndex == kept.SwapIndex {
			return nil, nil, fault.SQL(fault.Conflict, "55000", "%q was replaced together with its input %q; revert that view instead", view.Name, input.Name)
		}
	}
	rebuilt, err := ex.replan(c, c.Objects[ids.StreamID(kept.Id)])
	if err != nil {
		return nil, nil, fault.SQL(fault.Conflict, "55000", "cannot revert %q because its earlier definition is no longer valid: %v", view.Name, err)
	}
	create := &internalv1.CreateView{Def: catalog.Rebuilt(kept, rebuilt), Replace: true, Rebuilds: view.ID, ChangesColumns: true}
	create.Def.Name = view.Name
	s := newSuccession(revertQuery, ex.census(ctx, c))
	s.reverted = kept.SwapIndex
	if s, err = ex.planGroup(ctx, create, s); err != nil {
		return nil, nil, err
	}
	return createViewCommand(create), s, nil
}

// predecessor returns the view whose state the replacement of a view starts from.
func (s *succession) predecessor(c *catalogcache.Snapshot, old *internalv1.ViewDef) *internalv1.ViewDef {
	if kept := c.Views[ids.StreamID(old.RevertsTo)]; kept.GetRevertible() && kept.SwapIndex == s.reverted {
		return kept
	}
	return old
}

// losesResults reports whether the old view has results that the new one lacks, and that could not be computed again.
func (o *outcome) losesResults() bool {
	if len(o.lost)+len(ColumnLosses(o.old, o.def)) > 0 {
		return true
	}
	if !o.irreplaceable || o.result == nil {
		return o.irreplaceable
	}
	for was := range o.old.Columns {
		if !slices.ContainsFunc(o.result.Columns, func(c inherit.Column) bool { return c.Equals == was || slices.Contains(c.From, was) }) {
			return true
		}
	}
	return false
}

// keepForRevert makes all replaced views of a group stay, if one of them loses results.
func (s *succession) keepForRevert() {
	if s.kind != revertQuery && slices.ContainsFunc(s.outcomes, func(o outcome) bool { return o.losesResults() }) {
		for _, o := range s.outcomes {
			o.def.RevertsTo = o.old.Id
		}
	}
}
