package views

import (
	"slices"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/views/graph"
	"github.com/millrace/millrace/views/shipping"
)

// availability says whether damaged state can be replaced. The availability of several parts is the maximum of theirs.
type availability int

const (
	obtainable availability = iota
	unobtainable
	undecided // a replica or a log has not answered
)

// either returns the availability of state for which one of two ways suffices.
func either(a, b availability) availability {
	if a == obtainable || b == obtainable {
		return obtainable
	}
	return max(a, b)
}

// availabilityOf determines whether the logs or another replica can provide the state of a view in a partition.
func (r *repairRound) availabilityOf(u viewPartition) availability {
	v := r.inv.views[u.view]
	if !r.inv.irreplaceable[v.ID] {
		return obtainable
	}
	replay, restart, fetch := unobtainable, obtainable, obtainable
	if len(v.Uses) == 0 && !v.Irreproducible {
		replay = r.availabilityFromLogs(v, true)
	}
	for id := range r.inv.withReaders(v.ID) {
		restart = max(restart, r.availabilityByRestart(r.inv.views[id]))
	}
	if either(replay, restart) == obtainable {
		return obtainable
	}
	for _, plan := range v.Targets {
		fetch = max(fetch, r.availabilityFromReplicas(plan, u.p))
	}
	return either(fetch, either(replay, restart))
}

// startsLate reports whether a view that restarts would miss input, or apply another definition to it, although no log was trimmed.
func startsLate(v *graph.View) bool {
	return v.StartNow || v.Irreproducible || slices.ContainsFunc(v.Sources, func(s *graph.Source) bool { return s.InputView != 0 && s.From.View.Plan.Retention > 0 })
}

// availabilityByRestart determines whether a view gets the same rows if it restarts at a new tick.
func (r *repairRound) availabilityByRestart(v *view) availability {
	if startsLate(v.View) || needsInputHistory(v) {
		return unobtainable
	}
	return r.availabilityFromLogs(v, false)
}

// availabilityFromLogs determines whether a view's logs have all records that they had when it was created. Compaction counts as a loss only for an
// exact replay. A log that may be trimmed, and that this node does not replicate, counts as trimmed.
func (r *repairRound) availabilityFromLogs(v *view, exact bool) (out availability) {
	for _, s := range v.Sources {
		if s.Log == nil || s.Log.TimesOnly || !r.rp.inputs.MayTruncate(s.Log) || s.Log.Compacted() && !exact {
			continue
		}
		for _, p := range s.Slots {
			switch start, since, err := r.rp.logs.Start(p, s.Log.StoredIn()); {
			case err != nil && slices.Contains(r.inv.primaries, p):
				out = undecided
			case err != nil || start > 0 && since > v.Origin:
				return unobtainable
			}
		}
	}
	return out
}

// availabilityFromReplicas asks the other replicas for a shard.
func (r *repairRound) availabilityFromReplicas(plan *graph.Target, p ids.PartitionID) availability {
	usable := func(m shipping.Mark, has *internalv1.TargetProgress) bool {
		return (&heldTarget{plan: plan, p: p}).usable(m, has) && r.rp.retainsInput(plan, p, has)
	}
	out, request := unobtainable, &shipping.Recovery{Key: shipping.KeyOf(plan, p), View: plan.View, Usable: usable, AnyRole: true}
	for _, id := range r.inv.state.Partitions[p].Replicas {
		node := ids.NodeID(id)
		if node == r.rp.reg.self {
			continue
		}
		if r.silent[node] {
			out = undecided
			continue
		}
		m, err := r.rp.ship.Probe(request, node)
		if m.Tick > 0 && r.verify {
			err = r.rp.ship.Verify(request, node)
		}
		switch {
		case m.Tick > 0 && err == nil:
			return obtainable
		case err != nil && fault.KindOf(err) != fault.Corrupted:
			out, r.silent[node] = undecided, fault.KindOf(err) != fault.Conflict
		}
	}
	return out
}

// retainsInput is false if a log on this node shows that retention has removed input which a replica's state has yet to include.
func (rp *Repairer) retainsInput(plan *graph.Target, p ids.PartitionID, has *internalv1.TargetProgress) bool {
	positions, _ := plan.RestorePositions(p, has) // the caller has checked that they fit
	for i, in := range plan.Inflows(p) {
		if log := plan.Inputs[in.Input].Source.Log; log != nil && log.ID != 0 && !log.TimesOnly && positions[i].Offset > 0 {
			if start, _, err := rp.logs.Start(in.Partition, log.StoredIn()); err == nil && positions[i].Low() < start {
				return false
			}
		}
	}
	return true
}
