package views

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/damage"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/storage"
	"github.com/millrace/millrace/views/shipping"
	"github.com/millrace/millrace/views/source"
)

// DamageStore is the part of the state store that handles damage.
type DamageStore interface {
	Suspicious() <-chan struct{}
	Examine(ctx context.Context, recheck bool) ([]storage.DamagedRange, error)
	Discard(context.Context, storage.DamagedRange) (bool, error)
	Scrub(context.Context, damage.Pace) error
	RestoreValue(key, value []byte) (bool, error)
}

// AsideStores gives access to the state stores that the node could not use when it started.
type AsideStores interface {
	SetAside() ([]storage.AsideStore, error)
	RemoveAside(storage.AsideStore) error
}

// Repairer takes damaged view state out of service, and repairs or discards it. Recovery then replaces what was discarded. Each map has at
// most one entry for each view and partition.
type Repairer struct {
	*published
	reg     *registry
	loader  viewLoader
	store   Store
	ship    *shipping.Shipper
	logs    source.LogReader
	inputs  *source.Host
	reports *damage.Registry // may be nil
	log     *slog.Logger
	backoff retry.Backoff // each loop works on a copy

	wake   wakeup // of run
	ranges atomic.Pointer[[]*damagedRange]

	turn     chan struct{}          // holds a value during a round; before registry.mu
	reported map[viewPartition]bool // open in reports; guarded by turn
	aside    []storage.AsideStore   // guarded by turn

	discarded map[viewPartition]bool // not restored yet; guarded by registry.mu
}

// viewLoader applies a change of the damaged ranges to the running views. It is called with registry.mu held.
type viewLoader interface {
	dropOrphans()
	reloadViews([]*view)
}

func (u viewPartition) location() damage.Location {
	return damage.Location{Kind: damage.ViewState, Object: u.view, Partition: u.p}
}

// scrubRepairTimeout bounds how long a scrub waits for the replacement of state that it has discarded. The repair continues afterwards.
const scrubRepairTimeout = 15 * time.Second

// Scrub verifies the state store on the disk, including the copies that this node has as a follower, and repairs what it can. It reports
// damage to Deps.Damage, and returns an error only if it could not finish.
func (rp *Repairer) Scrub(ctx context.Context, pace damage.Pace) error {
	if err := rp.store.Scrub(ctx, pace); err != nil {
		return err
	}
	defer rp.wake.notify()
	backoff, deadline := rp.backoff, time.Now().Add(scrubRepairTimeout)
	for r := (&repairRound{rp: rp, recheck: true}); ; r = (&repairRound{rp: rp}) {
		if err := r.run(ctx); err != nil || !r.restoring || time.Now().After(deadline) {
			return err
		}
		if err := backoff.Wait(ctx); err != nil {
			return err
		}
	}
}

// Salvage gives up the damaged view state of this node that neither another replica nor the logs can provide, and lists it. State that an
// unreachable replica may have is kept. A view that has lost state fails until it is rebuilt, and never returns a part of its rows.
func (rp *Repairer) Salvage(ctx context.Context, dryRun bool) ([]damage.Loss, error) {
	defer rp.wake.notify()
	r := &repairRound{rp: rp, recheck: true, giveUp: !dryRun}
	err := r.run(ctx)
	return r.losses, err
}

// run runs rounds whenever the state store has damage, until ctx ends.
func (rp *Repairer) run(ctx context.Context) {
	backoff := rp.backoff
	for {
		var again <-chan time.Time
		if rp.all.Load().views != nil { // else Configure wakes the loop
			r := &repairRound{rp: rp}
			err := r.run(ctx)
			if err != nil && ctx.Err() == nil {
				rp.log.Warn("could not repair damaged view state; retrying", "error", err)
			}
			if err != nil || r.unfinished {
				again = time.After(0)
			}
			// The pause also follows a finished round, because a read may keep failing on a file that passes verification.
			if backoff.Wait(ctx) != nil {
				return
			}
		}
		idleSince := time.Now()
		select {
		case <-ctx.Done():
			return
		case <-again:
		case <-rp.wake:
		case <-rp.store.Suspicious():
		}
		if time.Since(idleSince) > backoff.Max {
			backoff.Reset()
		}
	}
}

// repairRound is one pass over all damage.
type repairRound struct {
	rp      *Repairer
	recheck bool // see storage.Store.Examine
	giveUp  bool // irreparable state is discarded too
	verify  bool // a replica's copy counts only if the replica has read all of it

	inv        *inventory
	silent     map[ids.NodeID]bool    // asked once in a round
	open       map[viewPartition]bool // found damaged in this round
	losses     []damage.Loss          // the irreparable state
	unfinished bool                   // another round must follow
	restoring  bool                   // discarded state is being replaced
}

func (r *repairRound) run(ctx context.Context) error {
	rp := r.rp
	select {
	case rp.turn <- struct{}{}:
		defer func() { <-rp.turn }()
	case <-ctx.Done():
		return ctx.Err()
	}
	r.silent = map[ids.NodeID]bool{}
	var errs []error
	for changed := true; changed; {
		found, err := rp.store.Examine(ctx, r.recheck)
		ranges := rp.isolateDamage(found)
		r.recheck = false
		if r.inv = rp.all.Load(); r.inv.views == nil {
			return fault.New(fault.Unavailable, "this node is starting or stopping; retry").WithRetryAfter(retry.Soon)
		}
		changed, errs, r.open, r.unfinished = false, []error{err}, map[viewPartition]bool{}, len(ranges) > 0
		for i, d := range ranges {
			again, err := r.repairRange(ctx, d, found[i].Values)
			changed, errs = changed || again && err == nil, append(errs, err)
		}
	}
	errs = append(errs, r.resolveAside())
	r.followRepairs()
	return cmp.Or(errs...)
}

// units returns the partitions of views that this node replicates and that match, in order.
func (r *repairRound) units(match func(ids.StreamID, ids.PartitionID) bool) (out []viewPartition) {
	for _, id := range slices.Sorted(maps.Keys(r.inv.views)) {
		for _, p := range slices.Sorted(slices.Values(r.inv.views[id].Slots)) {
			if r.replicates(p) && match(id, p) {
				out = append(out, viewPartition{id, p})
			}
		}
	}
	return out
}

func (r *repairRound) replicates(p ids.PartitionID) bool {
	return int(p) < len(r.inv.state.Partitions) && slices.Contains(r.inv.state.Partitions[p].Replicas, string(r.rp.reg.self))
}

// repairRange restores the damaged values of a range, or else discards it if all its state can be replaced.
// Targets and followers then recover as they do from any missing state. It reports whether the store must be examined again.
func (r *repairRound) repairRange(ctx context.Context, d *damagedRange, values [][]byte) (again bool, err error) {
	rp, units := r.rp, r.units(d.Covers)
	if len(units) == 1 && len(values) > 0 {
		r.report(units[0], d.Cause)
		if restored, err := r.restoreValues(units[0], values); restored || err != nil {
			r.recheck = true
			return true, err
		}
	}
	overall, lost := r.assess(units, d.Cause)
	if overall == obtainable || overall == unobtainable && r.giveUp { // the other copy may have damage that no read has found yet
		r.verify = true
		overall, lost = r.assess(units, d.Cause)
		r.verify = false
	}
	if d.irreparable.Store(overall == unobtainable); overall == undecided {
		return false, nil
	}
	if through := damagedHistory(values); through > 0 && overall == unobtainable {
		again, err = r.salvageHistory(units[0], through)
		r.recheck = r.recheck || again
		return again, err
	}
	if overall == obtainable || r.giveUp {
		if done, err := rp.store.Discard(ctx, d.DamagedRange); !done {
			return true, err
		}
		again = true
		rp.reg.mu.Lock()
		for _, u := range units {
			rp.discarded[u] = true
		}
		rp.reg.mu.Unlock()
	}
	if len(units) == 0 { // the store's own keys, or state that is no longer used
		rp.reports.Found(d.File, d.Cause)
		rp.reports.Update(d.File, damage.Repaired)
	}
	r.noteLost(lost)
	return again, nil
}

func (r *repairRound) report(u viewPartition, cause error) {
	r.rp.reports.Found(u.location(), cause)
	r.rp.reported[u], r.open[u] = true, true
}

// assess reports damaged units to the registry. It returns whether all of them can be replaced, and lists those that cannot.
func (r *repairRound) assess(units []viewPartition, cause error) (overall availability, lost []viewPartition) {
	for _, u := range units {
		r.report(u, cause)
		own, state := r.availabilityOf(u), damage.Repairing
		if overall = max(overall, own); own == unobtainable {
			lost, state = append(lost, u), damage.Irreparable
		}
		r.rp.reports.Update(u.location(), state)
	}
	return overall, lost
}

// noteLost lists what it costs to give up some units, and closes their reports if the round has done so.
func (r *repairRound) noteLost(units []viewPartition) {
	for _, u := range units {
		input := r.inv.views[u.view]
		r.addLoss(u.location(), r.lossDetail(u.view))
		for _, id := range slices.Sorted(maps.Keys(r.inv.withReaders(u.view))) {
			switch at := (viewPartition{id, u.p}).location(); {
			case r.availabilityByRestart(input) != obtainable:
				r.addLoss(at, fmt.Sprintf("it reads %q, and shares its loss", input.Name))
			case r.availabilityByRestart(r.inv.views[id]) != obtainable:
				r.addLoss(at, fmt.Sprintf("it reads %q and must start again, so %s", input.Name, r.lossDetail(id)))
			}
		}
		if r.giveUp {
			r.rp.reports.Update(u.location(), damage.Removed)
			delete(r.rp.reported, u)
		}
	}
}

func (r *repairRound) lossDetail(id ids.StreamID) string {
	switch v := r.inv.views[id]; {
	case r.availabilityByRestart(v) == obtainable:
		return "its rows are recomputed without loss, but the views over it must start again"
	case r.availabilityFromLogs(v, false) == obtainable && !startsLate(v.View):
		return "it is recomputed from the current rows of its inputs, without their earlier versions"
	case v.Def.Alert != nil:
		return "it fails if some of its input is no longer retained; in that case, drop the alert and create it again"
	}
	return "it fails if some of its input is no longer retained; ALTER MATERIALIZED VIEW name REBUILD then computes it from the records that remain"
}

func (r *repairRound) addLoss(at damage.Location, detail string) {
	if !slices.ContainsFunc(r.losses, func(l damage.Loss) bool { return l.Location == at }) {
		r.losses = append(r.losses, damage.Loss{Location: at, Detail: detail})
	}
}

// resolveAside deletes the stores that were set aside, once this node again has all irreplaceable state.
func (r *repairRound) resolveAside() error {
	rp, registry := r.rp, r.rp.reports
	aside, err := rp.store.SetAside()
	if err != nil {
		return err
	}
	locate := func(a storage.AsideStore) damage.Location { return damage.Location{Kind: damage.File, File: a.Name} }
	for _, a := range rp.aside {
		if !slices.Contains(aside, a) { // an operator may have moved it
			registry.Update(locate(a), damage.Removed)
		}
	}
	if rp.aside = aside; len(aside) == 0 {
		return nil
	}
	r.unfinished = true
	cause := errors.New("the state store was damaged or did not match the logs, and was set aside when the node started")
	missing := r.units(func(id ids.StreamID, p ids.PartitionID) bool {
		return r.inv.irreplaceable[id] && !r.restored(viewPartition{id, p})
	})
	overall, lost := r.assess(missing, cause)
	for _, a := range aside {
		registry.Found(locate(a), cause)
		state, outcome := damage.Repairing, damage.Repaired
		// A store that belongs to other logs may have views that this catalog does not know, and no other replica has them.
		if overall == unobtainable || a.Mismatched && r.inv.alone {
			state, outcome = damage.Irreparable, damage.Removed
			r.addLoss(locate(a), "this directory with unusable view state is deleted")
		}
		if state == damage.Repairing && len(missing) == 0 || state == damage.Irreparable && r.giveUp {
			if err := rp.store.RemoveAside(a); err != nil {
				return err
			}
			state = outcome
		}
		registry.Update(locate(a), state)
	}
	if overall == unobtainable {
		r.noteLost(lost)
	}
	return nil
}

// restored reports whether this node has complete state for a unit.
func (r *repairRound) restored(u viewPartition) bool {
	v := r.inv.views[u.view]
	for _, plan := range v.Targets {
		m, err := shipping.ReadMark(r.rp.store, shipping.KeyOf(plan, u.p))
		if err != nil || m.Copying || !m.Live() || m.Created != v.Created {
			return false
		}
	}
	return !slices.ContainsFunc(r.rp.all.Load().heldOf(u.view), func(l *heldTarget) bool { return l.p == u.p })
}

// followRepairs updates the reports of the units whose damaged state is gone.
func (r *repairRound) followRepairs() {
	rp := r.rp
	for u := range rp.reported {
		state := damage.Repairing
		switch {
		case r.open[u]:
			continue
		case r.inv.views[u.view] == nil || !r.replicates(u.p):
			state = damage.Removed
		case r.restored(u):
			state = damage.Repaired
		case r.availabilityOf(u) == unobtainable: // the other copy has turned out to be damaged too
			state = damage.Irreparable
			r.noteLost([]viewPartition{u})
		}
		r.restoring = r.restoring || state == damage.Repairing
		if rp.reports.Update(u.location(), state); !state.Open() {
			delete(rp.reported, u)
		}
	}
	r.unfinished = r.unfinished || len(rp.reported) > 0
	rp.reg.mu.Lock()
	defer rp.reg.mu.Unlock()
	maps.DeleteFunc(rp.discarded, func(u viewPartition, _ bool) bool { return !rp.reported[u] })
}
