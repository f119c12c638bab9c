package views

import (
	"context"
	"errors"
	"slices"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/storage"
	"github.com/millrace/millrace/views/shipping"
)

// The new partitions of a wider copy share the state of the old slot to which theirs are congruent. Its primary keeps it until the swap.

// parentPartition returns the partition of the old view whose state a partition of its wider copy shares.
func parentPartition(wider, old *view, p ids.PartitionID) ids.PartitionID {
	return old.Slots[int(wider.Slots.Of(p))%old.Partitions]
}

// stateFetch is inherited state that another node has.
type stateFetch struct {
	replacement, old *view
	p                ids.PartitionID // of the replacement
	node             ids.NodeID
}

// surveyNewPartition looks for the state of a partition that the old view does not have. Called with registry.mu held.
func (s *inheritance) surveyNewPartition(r *inheritanceRound, v, old *view, p ids.PartitionID) {
	from := parentPartition(v, old, p)
	if node := ids.NodeID(s.reg.state.Partitions[from].Primary); node != s.reg.self {
		if node != "" {
			r.fetches = append(r.fetches, stateFetch{v, old, p, node})
		}
		return
	}
	switch state, err := s.shared(v, from); {
	case err == nil:
		s.states[viewPartition{v.ID, p}], r.completed = state, true
	case errors.Is(err, fault.Of(fault.Stale)):
		r.missed = append(r.missed, v)
	}
}

// shared returns the complete state of a partition whose primary is here, which the caller must release. A Stale error means that there will
// be none. Called with registry.mu held.
func (s *inheritance) shared(replacement *view, p ids.PartitionID) (*inheritedState, error) {
	state := s.states[viewPartition{replacement.ID, p}]
	switch {
	case state != nil && state.complete():
		state.users.Add(1)
		return state, nil
	case state == nil && s.reg.targets[targetKey{replacement.ID, replacement.Last().Index, p}] != nil: // it has resumed from its own state
		return nil, fault.New(fault.Stale, "the earlier state of view %q in partition %d is no longer available", replacement.Name, p)
	}
	return nil, fault.New(fault.Unavailable, "view %q has not reached the tick of its replacement in partition %d", replacement.Name, p)
}

// InheritedShard implements shipping.Node.
func (n shippingNode) InheritedShard(k shipping.Key, replacement ids.StreamID, tick ids.Tick) (*storage.Snapshot, func(), error) {
	reg := &n.rt.reg
	reg.mu.Lock()
	defer reg.mu.Unlock()
	v := reg.views[replacement]
	if v == nil || v.Created != tick || v.Predecessor != k.View || !v.runs() || reg.stopped {
		return nil, nil, fault.New(fault.Unavailable, "view %d is not running on this node", replacement)
	}
	state, err := n.rt.inheritance.shared(v, k.Partition)
	if err != nil {
		return nil, nil, err
	}
	for _, s := range state.shards {
		if shipping.KeyOf(s.plan, k.Partition) == k {
			return s.snap, state.release, nil
		}
	}
	state.release()
	return nil, nil, fault.New(fault.Invalid, "view %d has no stage %d", k.View, k.Stage)
}

// runFetches runs the fetches one after another until ctx ends. The old views must not wait for that, so it is separate from run.
func (s *inheritance) runFetches(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case fetches := <-s.fetches:
			for _, f := range fetches {
				if s.wants(f) {
					s.fetch(ctx, f)
				}
			}
		}
	}
}

// wants reports whether the state is still missing.
func (s *inheritance) wants(f stateFetch) bool {
	s.reg.mu.Lock()
	defer s.reg.mu.Unlock()
	return s.wantsLocked(f)
}

func (s *inheritance) wantsLocked(f stateFetch) bool {
	_, primary := s.reg.primaryEpochs(s.reg.state)[f.p]
	return primary && !s.reg.stopped && slices.Contains(s.replacements, f.replacement) && s.states[viewPartition{f.replacement.ID, f.p}] == nil &&
		s.reg.targets[targetKey{f.replacement.ID, f.replacement.Last().Index, f.p}] == nil
}

func (s *inheritance) fetch(ctx context.Context, f stateFetch) {
	state := newInheritedState(f.old.View, f.replacement.Created, parentPartition(f.replacement, f.old, f.p))
	defer state.release()
	switch err := s.download(ctx, f, state); {
	case errors.Is(err, fault.Of(fault.Stale)):
		s.requestLaterTick(ctx, []*view{f.replacement})
		return
	case err != nil: // the next survey asks again
		s.log.Debug("could not fetch the state for a wider view; retrying", "view", f.replacement.Name, "partition", f.p, "error", err)
		return
	}
	s.reg.mu.Lock()
	defer s.reg.mu.Unlock()
	if s.wantsLocked(f) {
		state.users.Add(1)
		s.states[viewPartition{f.replacement.ID, f.p}] = state
		s.loader.reloadTargets()
	}
}

// download adds all shards to a state. Their keys are deleted at once, and remain only in the snapshots.
func (s *inheritance) download(ctx context.Context, f stateFetch, state *inheritedState) error {
	lo, hi := storage.StatePartitionRange(f.old.ID, f.p)
	defer s.loader.deleteRange(lo, hi)
	for _, plan := range f.old.Targets {
		if err := s.ship.FetchInherited(ctx, shipping.KeyOf(plan, state.p), f.replacement.View, f.node, f.p); err != nil {
			return err
		}
		m, err := storedProgress(s.store, shipping.KeyOf(plan, f.p))
		if err != nil {
			return err
		}
		cut, ok := storedCutOf(plan, state.p, m)
		if !ok {
			return fault.New(fault.Unavailable, "the positions of view %q do not fit its inputs", f.old.Name)
		}
		state.shards[plan.Index] = &shardSnapshot{plan: plan, snap: s.store.Snapshot(), options: shardOptions(s.cfg, s.store, plan, f.p), cut: cut}
	}
	return nil
}
