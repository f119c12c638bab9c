package ddl

import (
	"cmp"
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
	"github.com/millrace/millrace/service/jobs"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/compile"
	"github.com/millrace/millrace/sql/syntax"
)

// The upgrade job replaces each view whose stored results may be wrong. It keeps no list of them: a replacement is no longer outdated, so another
// leader finds exactly the work that is left.

// MigrateViews implements jobs.Upgrades. It replaces one view at a time, which bounds the load of the backfills.
func (ex *Executor) MigrateViews(ctx context.Context, upgrade *internalv1.Upgrade) ([]*internalv1.UpgradeFinding, error) {
	for {
		var findings []*internalv1.UpgradeFinding
		replaced := false
		// Inputs come first, because their rebuild includes the views above them.
		for _, id := range viewsInputsFirst(ex.catalog.Snapshot()) {
			changed, finding, err := ex.migrateView(ctx, id, upgrade)
			if err != nil {
				return nil, err
			}
			if replaced = replaced || changed; finding != nil {
				findings = append(findings, finding)
			}
		}
		// An outdated dependent may have been all that kept its input from being continued.
		if !replaced {
			return findings, nil
		}
	}
}

func viewsInputsFirst(c *catalogcache.Snapshot) []uint64 {
	var views []uint64
	for _, def := range c.State.Views {
		views = append(views, def.Id)
	}
	return slices.DeleteFunc(c.Graph.InputsFirst(views), func(id uint64) bool {
		def := c.Views[ids.StreamID(id)]
		return def == nil || def.Table != 0 || catalogcache.Hidden(def)
	})
}

// migrateView replaces a view if it is outdated, and waits for the swap. It returns only transient errors, and a finding for any other.
func (ex *Executor) migrateView(ctx context.Context, id uint64, upgrade *internalv1.Upgrade) (replaced bool, _ *internalv1.UpgradeFinding, err error) {
	c := ex.catalog.Snapshot()
	def := c.Views[ids.StreamID(c.Newest(id))]
	if def == nil {
		return false, nil, nil
	}
	// A pending replacement is that of an earlier attempt, or a user's. The next pass examines its result.
	pending, cause := catalog.Pending(c.State, def.Id), ex.outdatedBy(c, def, upgrade)
	if cause.what == "" && pending != nil {
		cause = ex.outdatedBy(c, pending, upgrade)
	}
	if cause.what == "" {
		return false, nil, nil
	}
	next, remedy := pending.GetId(), "resume or repair that view, and the upgrade continues"
	if err = ex.checkNotStalled(ctx, c, def); err == nil && pending == nil {
		next, err = ex.replaceOutdated(ctx, c, c.Objects[ids.StreamID(def.Id)], cause)
		remedy = lossRemedy(def, err)
	}
	if err == nil {
		err, remedy = ex.awaitSwap(ctx, def.Name, next), "see SHOW VIEWS, and cancel its replacement or replace it again"
		if err != nil && !jobs.Transient(err) { // the error of a view may quote values
			err = fault.New(fault.Conflict, "its replacement has failed or was canceled")
		}
	}
	if err == nil || jobs.Transient(err) || ctx.Err() != nil {
		return err == nil, nil, err
	}
	text := fmt.Sprintf("%q may have wrong results from an earlier release because it uses %s, and it cannot be migrated: %v", def.Name, cause.what, err)
	return false, &internalv1.UpgradeFinding{Object: def.Id, Text: text, Remedy: remedy}, nil
}

// lossRemedy returns what the operator can do about an error of replaceOutdated.
func lossRemedy(def *internalv1.ViewDef, err error) string {
	switch {
	case def.Alert != nil:
		return "drop the alert and create it again"
	case fault.HasReason(err, ReasonDataLoss):
		return fmt.Sprintf("to compute it from the retained input, run ALTER MATERIALIZED VIEW %s REBUILD WITH (%s = true)", def.Name, syntax.OptionAllowDataLoss)
	}
	return "correct that error, or drop the view and create it again"
}

// checkNotStalled rejects a replacement that would undo a user's pause, or that could never catch up.
func (ex *Executor) checkNotStalled(ctx context.Context, c *catalogcache.Snapshot, def *internalv1.ViewDef) error {
	totals := ex.stats.ViewTotals(ctx, 0)
	for _, v := range append(catalog.Dependents(c.State, def.Id), def) {
		if catalog.PausedByStatement(v.Pause) {
			return fault.New(fault.Conflict, "%q is paused", v.Name)
		}
		for _, input := range depgraph.InputsOf(v) {
			// A failed view in the group is replaced too, together with the views that it has stalled.
			if t := totals[input]; t != nil && t.Stalled() && input != def.Id && !slices.Contains(catalog.Dependents(c.State, def.Id), c.Views[ids.StreamID(input)]) {
				return fault.New(fault.Conflict, "%q is paused or has failed", c.NameOf(input))
			}
		}
	}
	return nil
}

// replaceOutdated replaces a view by a new plan of its text, in the first way that loses nothing. It returns the replacement's ID.
func (ex *Executor) replaceOutdated(ctx context.Context, c *catalogcache.Snapshot, view *sql.Object, cause outdated) (uint64, error) {
	create, s, err := ex.planRebuild(ctx, c, view, recomputeAll)
	if err != nil {
		return 0, withoutPosition(err)
	}
	if s.Missing > 0 { // the losses are only suspected, and continuing would rule out a later rebuild
		return 0, fault.New(fault.Unavailable, "some partitions do not respond")
	}
	s.automatic = true
	// A replacement corrects the earlier results from the stored groups and join inputs, whereas a continuation leaves them as they are. Neither
	// keeps an operator whose input may retract a row that was computed by other rules, provided that the plans show the change.
	for _, kind := range []changeKind{replaceQuery, continueQuery} {
		if s.firstLoss() == nil || cause.breaksRetractions {
			break
		}
		same, err := ex.rebuildCommand(c, view, sameChoices(view))
		other := newSuccession(kind, s.Census)
		if other.automatic = true; err == nil {
			_, err = ex.planGroup(ctx, same, other)
		}
		if jobs.Transient(err) {
			return 0, err
		}
		if err == nil && other.firstLoss() == nil {
			create, s = same, other
		}
	}
	res, err := ex.proposeReplacement(ctx, createViewCommand(create), s)
	if err != nil {
		return 0, err
	}
	return res.ObjectId, ex.catalog.Reached(ctx, res.Index)
}

// outdated says why the stored results of a view may differ from those of its query.
type outdated struct {
	what string // completes the sentence "it uses ..."; empty if the view is not affected
	// breaksRetractions is set if a retraction can miss its row although the plan is unchanged, so that the view must not be continued.
	breaksRetractions bool
}

// outdatedBy recognizes the faults of earlier releases in a view.
func (ex *Executor) outdatedBy(c *catalogcache.Snapshot, def *internalv1.ViewDef, upgrade *internalv1.Upgrade) outdated {
	view := c.Objects[ids.StreamID(def.Id)]
	p, input := view.Plan, func(scan *plan.Scan) *sql.Object {
		if s := c.Streams[ids.StreamID(c.Whole(scan.Object))]; s != nil {
			return c.ByName[s.Stream.Name]
		}
		return c.Objects[ids.StreamID(scan.Object)]
	}
	cause := outdated{what: p.OutdatedCall()}
	if !catalog.PredatesUpgrade(def, upgrade) {
		return cause
	}
	if what := executionFault(p, input); what != "" {
		return outdated{what, slices.ContainsFunc(scansOf(p), func(scan *plan.Scan) bool {
			return scan.Kind == plan.ScanView && !input(scan).Plan.IsAppendOnly()
		})}
	}
	if now, _, err := compile.Replan(view, ex.alter.node.Names(c)); err == nil { // otherwise the text has no plan to compare with
		cause.what = cmp.Or(cause.what, p.PlannerFault(now))
	}
	if cause.what == "" && compile.Timing(p, input).HoldsMarks() {
		cause.what = "an operator that closes windows or discards state above a join"
	}
	return cause
}

// executionFault names a part of a plan that 0.5.0 has executed wrongly for some rows, or returns "".
func executionFault(p *plan.Plan, input func(*plan.Scan) *sql.Object) string {
	if p.NamesPOSIXZone() {
		return "a POSIX time zone"
	}
	for _, stage := range p.Stages {
		for _, op := range stage.Ops {
			if op.Probe == nil || op.ProbeIndex != nil {
				continue
			}
			for _, right := range p.Stages[stage.Ops[op.Inputs[1]].Input.Stage].Ops {
				if right.Scan != nil && input(right.Scan).Plan.HasBothBoundsInKey() {
					return "a join that looks up a view by both bounds of a window"
				}
			}
		}
	}
	return ""
}
