package ddl

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/dataflow/inherit"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/sql/syntax"
)

// This file decides what a change of a view loses. A view without a history loses nothing, because its old query can compute it again. Any other
// view loses its history, unless the comparison of the plans proves that the new state reproduces it.

// ReasonDataLoss is the reason of the error for a change that loses data without permission. Clients rely on its value.
const ReasonDataLoss = "DATA_LOSS"

// findLosses returns what the old view has that the new one lacks, and that cannot be computed again.
//
// The order of the steps matters. The first two losses do not depend on the view's history, so they precede every return. The switch then decides
// the cases in which the history is lost or kept as a whole. Conversions come first there, because they have rules of their own. Only a view
// that keeps part of its history reaches the checks of single inputs and columns. Hidden state comes last, since any other loss already covers it.
func (o *outcome) findLosses(c *catalogcache.Snapshot) (losses []Loss) {
	r := o.result
	if r != nil && r.FiltersByAdded {
		losses = append(losses, Loss{What: "the rows of its groups without later input, because a condition uses a new aggregate"})
	}
	if o.old.StartNow && startOf(o.old) != startOf(o.def) {
		losses = append(losses, Loss{What: "its starting point"})
	}
	switch {
	case o.inexact != "" && !o.castsResults(c):
		if len(o.history.losses) == 0 {
			return append(losses, Loss{What: "its current rows, because " + o.inexact})
		}
		return append(losses, o.history.losses...)
	case o.inexact != "" || len(o.history.losses) == 0:
		return losses
	case r == nil || !r.Reproduces && len(r.Dropped) == 0 && o.recomputesHistory(c):
		return append(losses, o.history.losses...)
	case !r.Reproduces && len(r.Dropped) == 0:
		losses = append(losses, Loss{What: "the rows or values that its new query may leave out"})
	}
	for _, loss := range o.history.losses {
		if slices.ContainsFunc(o.incomplete, func(id uint64) bool { return c.Newest(c.Whole(id)) == c.Newest(loss.Removed) }) {
			losses = append(losses, loss)
		}
	}
	partial := partialColumns(o.def)
	for i, column := range o.old.Columns {
		if slices.Contains(r.Dropped, i) || slices.Contains(partial, column.Name) {
			losses = append(losses, Loss{What: fmt.Sprintf("the values of column %q", column.Name)})
		}
	}
	if len(losses) == 0 && r.DropsHidden {
		losses = append(losses, Loss{What: "the groups or values that it stores but does not show"})
	}
	return losses
}

// recomputesHistory reports whether the new view computes something again that is irreplaceable, instead of deriving it from the old state.
func (o *outcome) recomputesHistory(c *catalogcache.Snapshot) bool {
	r := o.result
	return len(r.Steps) == 0 || slices.ContainsFunc(r.Backfilled, func(id uint64) bool { return o.history.inputs[currentInput(c, o.def, id)] }) ||
		slices.ContainsFunc(r.Operators, func(op inherit.Operator) bool { return !op.Kept && op.Op.TemporalJoin != nil })
}

// castsResults reports whether the new rows differ from the old ones only in the types of converted columns.
func (o *outcome) castsResults(c *catalogcache.Snapshot) bool {
	if o.result == nil || len(o.incomplete) > 0 {
		return false
	}
	restored := slices.ContainsFunc(o.result.Operators, func(op inherit.Operator) bool { return op.Restored })
	return (o.extendsResults(c) || restored && o.old.Inheritance.GetContinuedTick() == 0) &&
		!slices.ContainsFunc(o.result.Operators, func(op inherit.Operator) bool { return !op.Kept && op.Op.DependsOnHistory() })
}

// keepsMeaning reports whether a change promises to apply the same definitions as before.
func (k changeKind) keepsMeaning() bool {
	return k == changeOptions || k == renameOutput || k == convertQuery || k == recomputeKeys || k == recomputeAll
}

// findRedefinitions adds a loss to each view that would adopt another object's new definition, in a change that promises not to. c is the
// catalog before the change.
func (ex *Executor) findRedefinitions(c *catalogcache.Snapshot, s *succession) {
	for i := 0; i < len(s.outcomes) && (s.kind.keepsMeaning() || s.automatic); i++ {
		o := &s.outcomes[i]
		if len(o.def.Inheritance.GetSelection()) > 0 || o.hasSameRows() {
			continue
		}
		if what := ex.redefinedInput(c, o.old, o.inexact == ""); what != "" {
			o.losses = append(o.losses, Loss{What: "what it has computed with the earlier " + what})
		}
	}
}

// hasSameRows reports whether both plans are proven to define the same rows.
func (o *outcome) hasSameRows() bool {
	return o.result != nil && o.inexact == "" && o.result.SameRows && !slices.ContainsFunc(o.result.Columns, func(c inherit.Column) bool { return c.Equals < 0 })
}

// redefinedInput names what gives the text of a view another meaning than it had when the view was planned, or returns "". With rereads, the
// view's watermark is computed again.
func (ex *Executor) redefinedInput(c *catalogcache.Snapshot, def *internalv1.ViewDef, rereads bool) string {
	view, inputs := c.Objects[ids.StreamID(def.Id)], depgraph.InputsOf(def)
	for _, input := range inputs {
		if rereads && c.Streams[ids.StreamID(input)].GetMaxAheadSince() > catalog.Ancestor(def) && view.Plan.DependsOnHistory() {
			return fmt.Sprintf("max_ahead of %q", c.NameOf(input))
		}
	}
	if !c.ReadsPlainView(inputs) {
		return ""
	}
	const plainView = "definition of a plain view that it reads"
	now, err := ex.replanWith(c, view, true, sameChoices(view))
	switch {
	case err != nil:
		return plainView
	case plan.Equal(def.Plan, now.Plan):
		return ""
	case !sameCheckedReads(def.CheckedReads, now.CheckedReads):
		return plainView
	}
	// An upgrade, or new rows of a table, also change a plan. The view keeps the functions of its own text, but not what a plain view contains.
	for _, was := range def.Calls {
		if !slices.ContainsFunc(c.State.Functions, func(is *internalv1.FunctionDef) bool { return is.Id == was.Id && is.Sql == was.Sql }) {
			return "definition of function " + was.Name
		}
	}
	return ""
}

// firstLoss returns the first view of the group that loses results, or nil. s may be nil.
func (s *succession) firstLoss() *outcome {
	for i := 0; s != nil && i < len(s.outcomes); i++ {
		if len(s.outcomes[i].losses) > 0 {
			return &s.outcomes[i]
		}
	}
	return nil
}

func (o *outcome) describeLosses() (texts []string) {
	for _, loss := range o.losses {
		texts = append(texts, loss.What)
	}
	return texts
}

// proposeReplacement proposes the command of a succession, which is nil if no view is replaced. Every replacement outside a project's deployment
// must pass through it.
func (ex *Executor) proposeReplacement(ctx context.Context, cmd *internalv1.Command, s *succession) (*internalv1.CommandResult, error) {
	if o := s.firstLoss(); o != nil && !s.allowsLoss {
		return nil, s.errLoss(o)
	}
	return ex.tx.Propose(ctx, cmd)
}

// errLoss refuses a change. It suggests only the remedies that work for this one.
func (s *succession) errLoss(o *outcome) error {
	root := &s.outcomes[0]
	text := fmt.Sprintf("%q would lose %s, which cannot be computed again", o.old.Name, strings.Join(o.describeLosses(), ", and "))
	if why := cmp.Or(o.why, s.uncertainty()); why != "" {
		text += " (" + why + ")"
	}
	if s.automatic {
		return fault.SQL(fault.Conflict, "55000", "%s", text).WithReason(ReasonDataLoss)
	}
	keep, where, undo := "CONTINUE AS cannot keep them in this change", "at the end of the statement", ""
	if s.canContinue {
		keep = "to keep them, use ALTER MATERIALIZED VIEW ... CONTINUE AS with the new query"
	}
	if s.kind == replaceQuery {
		where = "before AS"
	}
	if root.def.RevertsTo == root.old.Id && root.def.Alert == nil && !slices.ContainsFunc(s.outcomes, func(o outcome) bool { return s.isStalled(o.old) }) {
		undo = ", which keeps the old view for REVERT"
	}
	if o != root {
		text = fmt.Sprintf("cannot change %q because its dependent %s", root.old.Name, text)
	}
	return fault.SQL(fault.Conflict, "55000", "%s; %s; to accept the loss, add WITH (%s = true) %s%s",
		text, keep, syntax.OptionAllowDataLoss, where, undo).WithReason(ReasonDataLoss)
}

func (s *succession) uncertainty() string {
	if s.Missing > 0 {
		return "some partitions do not respond, so records may have been removed"
	}
	return ""
}

func (s *succession) isStalled(def *internalv1.ViewDef) bool {
	totals := s.Views[def.Id]
	return def.Pause != nil || totals != nil && totals.Stalled()
}

// allowing records whether the statement permits a loss, and returns s, which may be nil.
func (s *succession) allowing(loss bool) *succession {
	if s != nil {
		s.allowsLoss = loss
	}
	return s
}

// lossesOf returns what the view with a name loses. s may be nil.
func (s *succession) lossesOf(name string) (losses []Loss) {
	for i := 0; s != nil && i < len(s.outcomes); i++ {
		if s.outcomes[i].def.Name == name {
			losses = s.outcomes[i].losses
		}
	}
	return losses
}
