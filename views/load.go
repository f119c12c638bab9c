package views

import (
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/views/graph"
	"github.com/millrace/millrace/views/shipping"
)

// Every target starts through missingTarget.load, which chooses the source of its state. All of this file runs with registry.mu held, except for
// requestReload.

// missingTarget identifies a target that should run on this node, but does not.
type missingTarget struct {
	rt   *Runtime
	view *view
	plan *graph.Target
	p    ids.PartitionID
}

// load returns the target in its first phase, or nil if it must wait for its state.
func (m missingTarget) load() (*target, error) {
	// A damaged range must not even be read.
	if damage := m.rt.repair.damageAt(m.view.ID, m.p); damage != nil {
		return fromRepair{damage}.load(m)
	}
	// A partial copy from another replica would look like stored state.
	key := shipping.KeyOf(m.plan, m.p)
	if err := m.rt.ship.DiscardUnusable(key, m.view.Created); err != nil {
		return nil, err
	}
	stored, err := storedProgress(m.rt.store, key)
	if err != nil {
		return nil, fault.Wrap(fault.KindOf(err), err, "the stored progress of view %q in partition %d", m.view.Name, m.p)
	}
	return chooseSource(m.view, m.plan, stored).load(m)
}

// chooseSource returns the source of an undamaged target's state. stored is nil if the store has no progress for the target.
func chooseSource(v *view, plan *graph.Target, stored *internalv1.TargetProgress) stateSource {
	created, done := ids.Tick(stored.GetCreated()), ids.Tick(stored.GetDone())
	complete := stored != nil && created == v.Created && done >= v.oldestUsable()
	switch {
	case !complete && v.inheriting.Load():
		return fromOldView{}
	case !complete && v.Irreproducible:
		return fromReplica{}
	case stored == nil:
		return fromInputs{}
	case created != 0 && created != v.Created: // the view has restarted while this node was down
		return fromInputs{}
	case done < v.Created && !plan.ResumesBackfill(): // the positions do not say which input the state includes
		return fromInputs{}
	}
	return fromStore{stored}
}

// stateSource provides the state from which a target starts.
type stateSource interface {
	// load returns the target in its first phase. It returns nil if the state is not available yet. The part that obtains the state then has the
	// runtime load the target again, and the source is chosen again.
	load(m missingTarget) (*target, error)
}

// fromStore resumes from the state in the local store.
type fromStore struct{ progress *internalv1.TargetProgress }

func (s fromStore) load(m missingTarget) (*target, error) { return m.open(s.progress, false) }

// fromInputs deletes the stored state, and backfills.
type fromInputs struct{}

func (fromInputs) load(m missingTarget) (*target, error) { return m.open(nil, false) }

// fromOldView starts from the state of the view that is being replaced, once that is complete.
type fromOldView struct{}

func (fromOldView) load(m missingTarget) (*target, error) {
	state := m.rt.inheritance.states[viewPartition{m.view.ID, m.p}]
	if state == nil || !state.complete() {
		m.rt.inheritance.wake.notify()
		return nil, nil
	}
	t, err := m.open(nil, true)
	if err == nil {
		t.beginTransfer(state)
	}
	return t, err
}

// fromReplica holds the target until Recovery has fetched another replica's state into the store.
type fromReplica struct{}

func (fromReplica) load(m missingTarget) (*target, error) {
	lost := lostInput{reason: "it has results from an earlier definition or from records that are gone"}
	m.rt.recovery.hold(&heldTarget{plan: m.plan, p: m.p, oldest: m.view.oldestUsable(), lost: []lostInput{lost}})
	return nil, nil
}

// fromRepair holds the target until the Repairer has restored or discarded its damaged state.
type fromRepair struct{ damage *damagedRange }

func (s fromRepair) load(m missingTarget) (*target, error) {
	m.rt.recovery.holdDamaged(m.plan, m.p, s.damage)
	return nil, nil
}

// The reasons for which a running target asks to be closed and loaded again. They are the bits of target.reload.
const (
	reloadStored uint32 = 1 << iota // it resumes from its stored state
	reloadEmpty                     // its state is deleted first, also if reloadStored is set
)

// requestReload has Runtime.redo replace the target. It may be called in any phase, and with any lock held.
func (t *target) requestReload(reason uint32) {
	t.reload.Or(reason)
	t.rt.events.requestRepair()
}
