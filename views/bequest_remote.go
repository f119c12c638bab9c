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

// The new partitions of a wider copy share the bequest of the old partition to which they are congruent. Its primary keeps it until the swap.

// bequestFetch is a bequest that another node has.
type bequestFetch struct {
	heir, old *view
	p         ids.PartitionID // of the heir
	node      ids.NodeID
}

// surveyNewPartition looks for the bequest of a partition that the old view does not have. Called with registry.mu held.
func (s *succession) surveyNewPartition(r *successionRound, v, old *view, p ids.PartitionID) {
	from := p % ids.PartitionID(old.Partitions)
	if node := ids.NodeID(s.reg.state.Partitions[from].Primary); node != s.reg.self {
		if node != "" {
			r.fetches = append(r.fetches, bequestFetch{v, old, p, node})
		}
		return
	}
	switch b, err := s.shared(v, from); {
	case err == nil:
		s.bequests[viewPartition{v.ID, p}], r.completed = b, true
	case errors.Is(err, fault.Of(fault.Stale)):
		r.missed = append(r.missed, v)
	}
}

// shared returns the complete bequest of a partition whose primary is here, which the caller must release. A Stale error means that there will
// be none. Called with registry.mu held.
func (s *succession) shared(heir *view, p ids.PartitionID) (*bequest, error) {
	b := s.bequests[viewPartition{heir.ID, p}]
	switch {
	case b != nil && b.complete():
		b.users.Add(1)
		return b, nil
	case b == nil && s.reg.targets[targetKey{heir.ID, heir.Last().Index, p}] != nil: // it has resumed from its own state
		return nil, fault.New(fault.Stale, "the earlier state of view %q in partition %d is no longer available", heir.Name, p)
	}
	return nil, fault.New(fault.Unavailable, "view %q has not reached the tick of its replacement in partition %d", heir.Name, p)
}

// Bequest implements shipping.Node.
func (n shippingNode) Bequest(k shipping.Key, heir ids.StreamID, tick ids.Tick) (*storage.Snapshot, func(), error) {
	reg := &n.rt.reg
	reg.mu.Lock()
	defer reg.mu.Unlock()
	v := reg.views[heir]
	if v == nil || v.Created != tick || v.Predecessor != k.View || !v.runs() || reg.stopped {
		return nil, nil, fault.New(fault.Unavailable, "view %d is not running on this node", heir)
	}
	b, err := n.rt.succession.shared(v, k.Partition)
	if err != nil {
		return nil, nil, err
	}
	for _, s := range b.shards {
		if shipping.KeyOf(s.plan, k.Partition) == k {
			return s.snap, b.release, nil
		}
	}
	b.release()
	return nil, nil, fault.New(fault.Invalid, "view %d has no stage %d", k.View, k.Stage)
}

// runFetches fetches bequests one after another until ctx ends. The old views must not wait for that, so it is separate from run.
func (s *succession) runFetches(ctx context.Context) {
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

// wants reports whether a bequest is still missing.
func (s *succession) wants(f bequestFetch) bool {
	s.reg.mu.Lock()
	defer s.reg.mu.Unlock()
	return s.wantsLocked(f)
}

func (s *succession) wantsLocked(f bequestFetch) bool {
	_, primary := s.reg.primaryEpochs(s.reg.state)[f.p]
	return primary && !s.reg.stopped && slices.Contains(s.heirs, f.heir) && s.bequests[viewPartition{f.heir.ID, f.p}] == nil &&
		s.reg.targets[targetKey{f.heir.ID, f.heir.Last().Index, f.p}] == nil
}

func (s *succession) fetch(ctx context.Context, f bequestFetch) {
	b := newBequest(f.old.View, f.heir.Created, f.p%ids.PartitionID(f.old.Partitions))
	defer b.release()
	switch err := s.download(ctx, f, b); {
	case errors.Is(err, fault.Of(fault.Stale)):
		s.requestLaterTick(ctx, []*view{f.heir})
		return
	case err != nil: // the next survey asks again
		s.log.Debug("could not fetch the state for a wider view; retrying", "view", f.heir.Name, "partition", f.p, "error", err)
		return
	}
	s.reg.mu.Lock()
	defer s.reg.mu.Unlock()
	if s.wantsLocked(f) {
		b.users.Add(1)
		s.bequests[viewPartition{f.heir.ID, f.p}] = b
		s.loader.reloadTargets()
	}
}

// download adds all shards to a bequest. Their keys are deleted at once, and remain only in the snapshots.
func (s *succession) download(ctx context.Context, f bequestFetch, b *bequest) error {
	lo, hi := storage.StatePartitionRange(f.old.ID, f.p)
	defer s.loader.deleteRange(lo, hi)
	for _, plan := range f.old.Targets {
		if err := s.ship.FetchBequest(ctx, shipping.KeyOf(plan, b.p), f.heir.View, f.node, f.p); err != nil {
			return err
		}
		m, err := storedProgress(s.store, shipping.KeyOf(plan, f.p))
		if err != nil {
			return err
		}
		cut, ok := storedCutOf(plan, b.p, m)
		if !ok {
			return fault.New(fault.Unavailable, "the positions of view %q do not fit its inputs", f.old.Name)
		}
		b.shards[plan.Index] = &oldShard{plan: plan, snap: s.store.Snapshot(), options: shardOptions(s.cfg, s.store, plan, f.p), cut: cut}
	}
	return nil
}
