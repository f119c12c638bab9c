package erasure

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/cluster/stats"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/service/jobs"
	"github.com/millrace/millrace/views"
)

const (
	// checkEvery is the delay between two looks at the views that are being rebuilt.
	checkEvery = 200 * time.Millisecond
	// readerPatience is how long after a swap the job waits for sinks and changelogs. A replaced view would otherwise stay for as long as they lag.
	readerPatience = time.Minute
	// revertPatience replaces it for a view that is kept only for REVERT. Subscriptions need the time to switch.
	revertPatience = 20 * time.Second
)

// derivation is the step that removes what was derived from the erased records. Its progress is the catalog itself.
type derivation struct {
	*job
	*scope
	rebuilt map[uint64]string // the views whose replacement this attempt has started, with the reason to report if they stay
}

// removeDerived repeats its phases until none has work, because a log that loses derived records may have views of its own.
func (j *job) removeDerived(ctx context.Context) error {
	for d := (&derivation{job: j, rebuilt: map[uint64]string{}}); ; {
		d.scope = scopeOf(j.c, j.e)
		busy, err := d.advance(ctx)
		if err != nil && !fault.HasReason(err, catalog.ReasonBeingReplaced) {
			return err
		}
		if !busy && err == nil {
			return j.report(ctx, d.withReaders(d.derivedPlaces())...)
		}
		if err := cmp.Or(retry.Pause(ctx, checkEvery), j.refresh()); err != nil {
			return err
		}
	}
}

func (d *derivation) advance(ctx context.Context) (busy bool, err error) {
	// A changelog needs the replaced view, so it cannot wait for other rebuilds.
	changelogs, err := d.eraseChangelogs(ctx)
	if err != nil {
		return false, err
	}
	// The topics come after the replaced views have gone, which leaves consumers time to receive the tombstones.
	for _, phase := range []func(context.Context) (bool, error){d.rebuildViews, d.retireViews, d.eraseTopics, d.eraseDeadJobs} {
		if busy, err = phase(ctx); busy || changelogs || err != nil {
			return true, err
		}
	}
	return false, nil
}

// kept reports whether the job has given up a view.
func (d *derivation) kept(v *internalv1.ViewDef) bool {
	return d.dirty[v.GetId()] && d.place(placeView, v.Name).GetRemains()
}

// rebuildViews replaces the dirty views whose inputs are clean. Their dependents are replaced with them.
func (d *derivation) rebuildViews(ctx context.Context) (busy bool, err error) {
	for _, v := range d.views {
		busy = busy || d.dirty[v.Id] && v.Replaces != 0 && catalog.DeployingJob(d.c.State, v) != nil // it can be rebuilt once it has its name
		if !d.dirty[v.Id] || !isCurrent(v) || d.kept(v) {
			continue
		}
		var dirtyInput *internalv1.ViewDef
		for _, input := range inputsOf(v) {
			if id := d.c.Newest(input); d.dirty[id] {
				dirtyInput = d.c.Views[ids.StreamID(id)]
			}
		}
		switch pending := catalog.Pending(d.c.State, v.Id); {
		case pending != nil:
			err = d.checkPending(ctx, v, pending)
		case v.Table != 0:
			err = d.update(ctx, &internalv1.UpdateErasure{RebuildRows: v.Id})
		case d.kept(dirtyInput):
			err = d.keep(ctx, v, fmt.Sprintf("its input %q was not rebuilt", dirtyInput.Name))
		case dirtyInput == nil:
			err = d.rebuild(ctx, v)
		}
		if busy = true; err != nil && !fault.HasReason(err, catalog.ReasonBeingReplaced) {
			return true, err
		}
	}
	return busy, nil
}

func (d *derivation) keep(ctx context.Context, v *internalv1.ViewDef, why string) error {
	return d.report(ctx, remains(placeView, v.Name, detailNotRebuilt+why))
}

// checkPending gives up a view whose replacement has failed.
func (d *derivation) checkPending(ctx context.Context, v, pending *internalv1.ViewDef) error {
	if totals := d.Stats.ViewTotals(ctx, pending.Id)[pending.Id]; totals == nil || totals.State != views.StateFailed {
		return nil
	}
	if v.Table != 0 {
		return fault.New(fault.Unavailable, "the new rows of table %q have failed; see SHOW PROBLEMS", v.Name)
	}
	if catalog.DeployingJob(d.c.State, pending) != nil || pending.Inheritance.GetAutomatic() { // its job ends, and drops the replacement
		return nil
	}
	root := catalog.Group(d.c.State, pending)[0]
	if err := d.keep(ctx, d.c.Views[ids.StreamID(root.Replaces)], fmt.Sprintf("the replacement of %q has failed", v.Name)); err != nil {
		return err
	}
	return d.keep(ctx, v, "its replacement has failed; see SHOW VIEWS")
}

func (d *derivation) rebuild(ctx context.Context, v *internalv1.ViewDef) error {
	if why := d.rebuilt[v.Id]; why != "" {
		return d.keep(ctx, v, why)
	}
	trimmed, err := d.trimmedStreams(ctx)
	if err != nil {
		return err
	}
	own := d.obstacle(ctx, v, trimmed)
	if own != "" {
		own = fmt.Sprintf("%q %s", v.Name, own)
	}
	for _, member := range catalog.Dependents(d.c.State, v.Id) {
		if why := d.obstacle(ctx, member, trimmed); why != "" {
			return d.keep(ctx, v, cmp.Or(own, fmt.Sprintf("%q %s", member.Name, why)))
		}
	}
	switch streams := d.onlyErasedStreams(v); {
	case own == "" && (!v.Inheritance.GetIrreproducible() || streams == nil):
		err = d.SQL.Rebuild(ctx, v.Id)
	case streams == nil:
		return d.keep(ctx, v, own)
	default:
		err = d.SQL.RecomputeErased(ctx, v.Id, streams, d.firstClean[v.Id])
	}
	if err == nil {
		d.rebuilt[v.Id] = cmp.Or(own, "its replacement was canceled")
	}
	if err == nil || ctx.Err() != nil || jobs.Transient(err) || fault.HasReason(err, catalog.ReasonDependents) {
		return err
	}
	return d.keep(ctx, v, cmp.Or(own, "it cannot be replaced: "+err.Error()))
}

// onlyErasedStreams returns the streams with erased records that a view reads. It returns nil if the view has erased data from elsewhere, or from
// an earlier erasure, whose records can no longer be read.
func (d *derivation) onlyErasedStreams(v *internalv1.ViewDef) (streams []uint64) {
	if v.Alert != nil ||
		slices.ContainsFunc(d.c.State.Erasures, func(e *internalv1.Erasure) bool { return e.Job < d.e.Job && scopeOf(d.c, e).dirty[v.Id] }) {
		return nil
	}
	for _, id := range inputsOf(v) {
		if d.firstClean[id] <= catalog.Ancestor(v) {
			continue
		}
		if streams = append(streams, id); d.c.Streams[ids.StreamID(id)] == nil {
			return nil
		}
	}
	return streams
}

// obstacle returns why rebuilding a view could change more than the erasure does, or "".
func (d *derivation) obstacle(ctx context.Context, v *internalv1.ViewDef, trimmed map[uint64]bool) string {
	if v.Pause != nil {
		return "is paused"
	}
	p := d.c.Objects[ids.StreamID(v.Id)].Plan
	if hasOp(p, func(op plan.Op) bool {
		return op.Alert != nil && (op.Alert.For > 0 || op.Alert.Keep > 0 || op.Alert.Off > 0)
	}) {
		if totals := d.Stats.ViewTotals(ctx, v.Id)[v.Id]; totals == nil || totals.Rows > 0 {
			return "has instances that a rebuild could resolve"
		}
	}
	historic := v.Alert == nil && p.DependsOnHistory()
	for _, id := range inputsOf(v) {
		input := d.c.Objects[ids.StreamID(id)]
		switch {
		case trimmed[id], input != nil && input.Plan.Retention > 0:
			return fmt.Sprintf("would lose what it has computed from the expired rows of %q", d.c.NameOf(id))
		case input != nil && (v.StartNow || historic && !input.Plan.IsAppendOnly()):
			return fmt.Sprintf("depends on earlier versions of %q", input.Name)
		}
	}
	return ""
}

func hasOp(p *plan.Plan, match func(plan.Op) bool) bool {
	return slices.ContainsFunc(p.Stages, func(s plan.Stage) bool { return slices.ContainsFunc(s.Ops, match) })
}

// trimmedStreams returns the streams from which retention or TRUNCATE has removed records.
func (j *job) trimmedStreams(ctx context.Context) (map[uint64]bool, error) {
	nodes, _ := j.Stats.All(ctx, &internalv1.StatsRequest{}, j.StatementTimeout)
	// A partial answer could make a view lose its history.
	if len(nodes) < len(slices.DeleteFunc(j.members(), isDead)) || slices.ContainsFunc(j.primaries(), isDead) {
		return nil, fault.New(fault.Unavailable, "some nodes do not respond")
	}
	return stats.TrimmedStreams(j.c, nodes), j.checkUnmoved()
}

// retireViews waits until the dirty views that were replaced have been dropped, unless a view that stays reads them.
func (d *derivation) retireViews(ctx context.Context) (busy bool, err error) {
	for _, v := range slices.Backward(d.views) { // readers first
		if !d.dirty[v.Id] || v.ReplacedBy == 0 || d.stillRead(v) {
			continue
		}
		patience := readerPatience
		if v.Revertible && !slices.ContainsFunc(d.c.Graph.Readers(d.c.Newest(v.Id)), func(n depgraph.Node) bool { return !n.IsMaterialized() && n.Class != depgraph.PlainView }) {
			patience = revertPatience
		}
		if busy = true; d.Applied.TickAge(ids.Tick(max(v.LastTick, v.PatchedTick))) > patience {
			err = cmp.Or(err, d.propose(ctx, &internalv1.Command{Op: &internalv1.Command_DropReplaced{DropReplaced: &internalv1.DropReplaced{Id: v.Id}}}))
		}
	}
	return busy, err
}

func (d *derivation) stillRead(v *internalv1.ViewDef) bool {
	return slices.ContainsFunc(d.c.Graph.Affected(depgraph.Query, v.Id), func(n depgraph.Node) bool {
		return n.IsMaterialized() && n.ReplacedBy == 0 || n.Class == depgraph.Sink
	})
}
