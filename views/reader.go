package views

import (
	"context"
	"slices"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/views/closedticks"
	"github.com/millrace/millrace/views/shipping"
	"github.com/millrace/millrace/views/source"
	"github.com/millrace/millrace/views/store"
)

// Reader reads the views of one node at a tick, and subscribes to their changes. It finds targets in the published inventory, so it never
// waits for Runtime.Configure. Its fields are immutable, and it is safe for concurrent use.
type Reader struct {
	*published
	cfg      *Config
	store    Store
	closed   *closedticks.Tracker
	inputs   *source.Host
	follower *shipping.Follower // has the state of the partitions whose primary is on another node
	priority *prioritizer
	fence    *fence
	copies   *store.Copies
}

// errOutside is the error of find for a partition beyond the view's width. Such a partition has no rows.
var errOutside = fault.New(fault.Invalid, "the view does not occupy the partition")

// running returns a view, unless it is unknown, is paused, or has failed on this node.
func (inv *inventory) running(id ids.StreamID) (*view, error) {
	if inv.views == nil {
		return nil, fault.New(fault.Unavailable, "this node is starting or stopping; retry")
	}
	v := inv.views[id]
	if v == nil {
		return nil, fault.SQL(fault.NotFound, "42P01", "view %d does not exist on this node", id)
	}
	return v, v.failure()
}

// find returns the last stage's target in a view's partition, or an error that says why there is none.
func (r *Reader) find(id ids.StreamID, p ids.PartitionID) (*target, error) {
	inv := r.all.Load()
	v, err := inv.running(id)
	if err != nil {
		return nil, err
	}
	if !v.Occupies(p) {
		return nil, errOutside
	}
	for _, l := range inv.heldOf(id) {
		if l.p == p {
			return nil, l.err()
		}
	}
	t := inv.target(targetKey{id, v.Last().Index, p})
	if t == nil || t.group == nil {
		return nil, fault.New(fault.NotPrimary, "partition %d of view %q is served by another node; retry", p, v.Name)
	}
	return t, nil
}

// findAll returns a view, and its targets in those of the partitions that it occupies.
func (r *Reader) findAll(id ids.StreamID, parts []ids.PartitionID) (*view, []*target, error) {
	v, err := r.all.Load().running(id)
	if err == nil && len(v.Uses) > 0 {
		err = r.lostInputOf(v)
	}
	if err != nil {
		return nil, nil, err
	}
	out := make([]*target, 0, min(len(parts), v.Partitions))
	for _, p := range parts {
		if !v.Occupies(p) {
			continue
		}
		t, err := r.find(id, p)
		if err != nil {
			return nil, nil, err
		}
		out = append(out, t)
	}
	return v, out, nil
}

// lostInputOf returns the error of a view that another one reads, if it has lost state on this node. The reader would wait for it indefinitely.
func (r *Reader) lostInputOf(v *view) error {
	for _, l := range r.all.Load().held {
		if state, _ := l.state(); state == StateFailed && l.plan.View.ID != v.ID && r.all.Load().withReaders(l.plan.View.ID)[v.ID] {
			return l.err()
		}
	}
	return nil
}

// waitsForLog returns an error if a view or one of its inputs waits for damaged records. Its readers would otherwise get rows that lack
// acknowledged writes, and later a timeout without a cause.
func (r *Reader) waitsForLog(v *view) error {
	if !r.inputs.MetDamage() {
		return nil
	}
	for _, input := range r.all.Load().withInputs(v) {
		if err := input.inputs.Damage(); err != nil {
			reason := fault.ReasonOf(err)
			if fault.Retryable(err) {
				reason = ReasonNotReadable // the statement waits for the repair
			}
			return fault.Wrap(fault.KindOf(err), err, "%q cannot be brought up to date", v.Name).WithReason(reason)
		}
	}
	return nil
}

// BeginRead waits until the view has finished its backfill and minTick in each of the partitions that it occupies, and returns the tick that
// each has reached. Any retained tick from the view's created_tick up to that one can be read.
//
// Errors: NotFound for an unknown view; NotPrimary if a partition is not served here; Conflict with reason VIEW_FAILED; Unavailable with
// reason LOG_TRUNCATED while a partition waits for its state, and Conflict if no replica has it; Canceled and Deadline from ctx.
func (r *Reader) BeginRead(ctx context.Context, view ids.StreamID, parts []ids.PartitionID, minTick ids.Tick) ([]ids.Tick, error) {
	if len(parts) == 0 {
		return nil, nil
	}
	v, targets, err := r.findAll(view, parts)
	if err != nil {
		return nil, err
	}
	defer r.priority.watch(v)() // also without targets, because this node may have its sources
	if err := r.waitsForLog(v); err != nil || len(targets) == 0 {
		return nil, err
	}
	if v.hasSubTicks() {
		tick, err := r.awaitWhole(ctx, targets, max(minTick, v.Created))
		if err != nil {
			return nil, err
		}
		return slices.Repeat([]ids.Tick{tick}, len(targets)), nil
	}
	if _, err := awaitAll(ctx, targets, max(minTick, v.Created)); err != nil {
		return nil, err
	}
	out := make([]ids.Tick, len(targets))
	for i, t := range targets {
		out[i] = t.done()
	}
	return out, nil
}

// await is awaitAll for one target. The view counts as watched during the wait.
func (r *Reader) await(ctx context.Context, t *target, tick ids.Tick) (ids.Tick, error) {
	if t.done() < tick {
		defer r.priority.watch(t.view)()
	}
	return t.group.await(ctx, []*target{t}, tick)
}

// Deferred returns the last tick that this node has deferred for an unwatched view or one of its inputs, or 0. A caller that finds the view
// below this tick gets a newer result after a moment.
func (r *Reader) Deferred(id ids.StreamID) (last ids.Tick) {
	v := r.all.Load().views[id]
	if v == nil {
		return 0
	}
	for _, v := range r.all.Load().withInputs(v) {
		last = max(last, v.inputs.LastDeferred())
	}
	return last
}

// AppliedIndex returns the Raft index of the last state for which Runtime.Configure has finished.
func (r *Reader) AppliedIndex() uint64 { return r.fence.configuredIndex() }
