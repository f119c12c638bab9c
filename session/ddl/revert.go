package ddl

import (
	"context"
	"fmt"
	"slices"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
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
	rebuilt, err := ex.replanKept(c, kept)
	if err != nil {
		return nil, nil, fault.SQL(fault.Conflict, "55000", "cannot revert %q because its earlier definition is no longer valid: %v", view.Name, err)
	}
	create := &internalv1.CreateView{Def: catalog.Rebuilt(kept, rebuilt), Replace: true, Rebuilds: view.ID, ChangesColumns: true}
	create.Def.Name = view.Name
	s := newSuccession(revertQuery, ex.census(ctx, c, view.ID, kept.Id))
	s.reverted, s.converts = kept.SwapIndex, hasConvertedInput(c, kept)
	if s, err = ex.planGroup(ctx, create, s); err != nil {
		return nil, nil, err
	}
	return createViewCommand(create), s, nil
}

// replanKept returns the plan with which a kept view comes back. Its columns follow the types of its inputs.
func (ex *Executor) replanKept(c *catalogcache.Snapshot, kept *internalv1.ViewDef) (*internalv1.RebuiltView, error) {
	view := c.Objects[ids.StreamID(kept.Id)]
	rebuilt, err := ex.replanWith(c, view, hasConvertedInput(c, kept), sameChoices(view))
	if err != nil {
		return nil, err
	}
	// Only the stored plan fits the state if the text means something else now.
	if ex.redefinedInput(c, kept, false) != "" && len(kept.Inputs) == 0 && !hasOldColumns(c, kept) &&
		!slices.ContainsFunc(depgraph.InputsOf(kept), func(id uint64) bool { return c.Newest(id) != id }) {
		return &internalv1.RebuiltView{Plan: kept.Plan, DependsOn: kept.DependsOn, CheckedReads: kept.CheckedReads}, nil
	}
	p, err := plan.Unmarshal(rebuilt.Plan)
	if err == nil && rebuilt.Columns == nil {
		rebuilt.Columns = catalog.WiderColumns(kept.Columns, declarationsOf(p.Output))
	}
	return rebuilt, err
}

// keptReaders returns the earlier versions of views that are kept for REVERT, and that read one of the inputs which reads selects.
func keptReaders(c *catalogcache.Snapshot, reads func(input uint64) bool) (kept []*internalv1.ViewDef) {
	for _, def := range c.State.Views {
		if was := c.Views[ids.StreamID(def.RevertsTo)]; def.ReplacedBy+def.Replaces == 0 && was.GetRevertible() && slices.ContainsFunc(depgraph.InputsOf(was), reads) {
			kept = append(kept, was)
		}
	}
	return kept
}

const endsRevert = "REVERT can no longer restore it"

func keptWarning(c *catalogcache.Snapshot, kept *internalv1.ViewDef, reads, effect string) string {
	return fmt.Sprintf("the earlier version of %q that is kept for REVERT reads %s; %s", c.ShortName(c.NameOf(kept.Id)), reads, effect)
}

// inputWarnings has a warning for each kept view that reads a relation which is dropped or replaced.
func inputWarnings(before, after *catalogcache.Snapshot, input uint64) (warnings []string) {
	for _, kept := range keptReaders(before, func(id uint64) bool { return id == input }) {
		if after.ByName[before.NameOf(kept.Id)] != nil {
			warnings = append(warnings, keptWarning(before, kept, fmt.Sprintf("%q", before.ShortName(before.Graph.Node(input).Name)), endsRevert))
		}
	}
	return warnings
}

// revertWarnings has a warning for each kept view that reads a column which an ALTER of a relation has dropped, renamed or converted.
func (al *Alterer) revertWarnings(before, after *catalogcache.Snapshot, relation string) (warnings []string) {
	of, now := before.ByName[relation], after.ByName[relation]
	if of == nil || now == nil {
		return nil
	}
	for _, kept := range keptReaders(before, func(id uint64) bool { return before.Newest(id) == of.ID }) {
		reader := catalogcache.Reader{ID: kept.Id, Name: kept.Name, View: before.Objects[ids.StreamID(kept.Id)]}
		for _, f := range of.Columns {
			effect := endsRevert
			if at := now.Columns.Index(f.Name); at >= 0 && now.Columns[at].Type == f.Type {
				continue
			} else if at >= 0 {
				effect = "REVERT fails if its state cannot be converted, or once a value arrives that does not fit the old type"
			}
			if !al.unaffectedBy(before, reader, of, map[string]string{f.Name: noName}) {
				warnings = append(warnings, keptWarning(before, kept, fmt.Sprintf("column %q", f.Name), effect))
			}
		}
	}
	return warnings
}

// predecessor returns the view whose state the replacement of a view starts from.
func (s *succession) predecessor(c *catalogcache.Snapshot, old *internalv1.ViewDef) *internalv1.ViewDef {
	if kept := c.Views[ids.StreamID(old.RevertsTo)]; kept.GetRevertible() && kept.SwapIndex == s.reverted {
		return kept
	}
	return old
}

// keepForRevert makes all replaced views of a group stay, if one of them loses results. An alert can be reverted only together with its input,
// and a rename not at all, because the texts of the dependents change with it.
func (s *succession) keepForRevert() {
	if s.kind != revertQuery && s.kind != renameOutput && s.firstLoss() != nil && slices.ContainsFunc(s.outcomes, func(o outcome) bool { return o.def.Alert == nil }) {
		for _, o := range s.outcomes {
			o.def.RevertsTo = o.old.Id
		}
	}
}
