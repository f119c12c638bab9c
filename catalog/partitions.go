package catalog

import (
	"slices"

	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

func ClonePartition(p *internalv1.PartitionConfig) *internalv1.PartitionConfig {
	return &internalv1.PartitionConfig{
		Id: p.Id, Epoch: p.Epoch, Primary: p.Primary, Replicas: slices.Clone(p.Replicas), InSync: slices.Clone(p.InSync),
		EpochIndex: p.EpochIndex, HandoverTo: p.HandoverTo, ForcedEpoch: p.ForcedEpoch,
	}
}

// MinInSync returns the number of in-sync replicas that a planned change must leave. It is a majority of the target, or of the existing replicas if
// there are fewer.
func MinInSync(target uint32, replicas int) int { return min(int(target), replicas)/2 + 1 }

// HasQuorum reports whether enough of a partition's in-sync replicas are not known to be dead for it to accept appends.
func HasQuorum(st *internalv1.ClusterState, p *internalv1.PartitionConfig) bool {
	live := 0
	for _, id := range p.InSync {
		if _, m := FindMember(st, id); m.GetState() != dead {
			live++
		}
	}
	return live >= MinInSync(st.Replicas, len(p.Replicas))
}

// setPartitions applies each change independently. If a single change is rejected, that is an error. Among several, it is listed in the result.
func (t *topology) setPartitions(s *internalv1.SetPartition) error {
	parts, changed := slices.Clone(t.partitions.all()), false
	for _, ch := range s.Changes {
		next, err := t.changePartition(parts, ch)
		if err != nil {
			if len(s.Changes) == 1 {
				return err
			}
			r := &internalv1.PartitionRefusal{Reason: err.GetReason(), Message: err.Error()}
			if c := ch.Config; c != nil {
				r.Partition = c.Id
				if int(c.Id) < len(parts) {
					r.Epoch = parts[c.Id].Epoch
				}
			}
			t.res.Refused = append(t.res.Refused, r)
			continue
		}
		if next != parts[next.Id] {
			parts[next.Id], changed = next, true
		}
		t.res.Partitions = append(t.res.Partitions, next)
	}
	if changed {
		t.partitions.replaceAll(parts)
	}
	return nil
}

func (t *topology) changePartition(parts []*internalv1.PartitionConfig, ch *internalv1.PartitionChange) (*internalv1.PartitionConfig, *fault.Error) {
	if ch.Config == nil || int(ch.Config.Id) >= len(parts) {
		return nil, fault.New(fault.NotFound, "the partition does not exist; the cluster has %d partitions", len(parts))
	}
	cur, want := parts[ch.Config.Id], ch.Config
	if sameConfig(cur, want) && (cur.Epoch == ch.ExpectedEpoch || cur.Epoch == ch.ExpectedEpoch+1) {
		return cur, nil // a retry
	}
	if cur.Epoch != ch.ExpectedEpoch {
		return nil, fault.New(fault.Stale, "partition %d is in epoch %d, not %d", cur.Id, cur.Epoch, ch.ExpectedEpoch)
	}
	if err := t.checkConfig(cur, want, ch.Failover, ch.Unsafe); err != nil {
		return nil, err
	}
	next := ClonePartition(want)
	next.Epoch, next.EpochIndex, next.ForcedEpoch = cur.Epoch, cur.EpochIndex, cur.ForcedEpoch
	if next.Primary != cur.Primary || !sameSet(next.Replicas, cur.Replicas) || !sameSet(next.InSync, cur.InSync) {
		next.Epoch, next.EpochIndex = cur.Epoch+1, t.index
	}
	return next, nil
}

// forceConfig applies an operator's unsafe recovery, and checks only that the configuration is well formed. It marks the new epoch as forced, which
// allows replicas to discard entries that the new primary lacks.
func (t *topology) forceConfig(f *internalv1.ForcePartition) error {
	if f.Config == nil || int(f.Config.Id) >= len(t.partitions.all()) {
		return fault.New(fault.NotFound, "the partition does not exist; the cluster has %d partitions", len(t.partitions.all()))
	}
	cur, want := t.partitions.all()[f.Config.Id], f.Config
	if cur.Epoch == f.ExpectedEpoch+1 && cur.ForcedEpoch == cur.Epoch && sameConfig(cur, want) {
		t.res.Partitions = []*internalv1.PartitionConfig{cur} // a retry
		return nil
	}
	if cur.Epoch != f.ExpectedEpoch {
		return fault.New(fault.Stale, "partition %d is in epoch %d, not %d", cur.Id, cur.Epoch, f.ExpectedEpoch)
	}
	if err := checkShape(t.members.all(), want); err != nil {
		return err
	}
	next := ClonePartition(want)
	next.Epoch, next.EpochIndex = cur.Epoch+1, t.index
	next.ForcedEpoch = next.Epoch
	t.partitions.put(int(next.Id), next)
	t.res.Partitions = []*internalv1.PartitionConfig{next}
	return nil
}

func sameConfig(a, b *internalv1.PartitionConfig) bool {
	return a.Primary == b.Primary && a.HandoverTo == b.HandoverTo && sameSet(a.Replicas, b.Replicas) && sameSet(a.InSync, b.InSync)
}

// checkConfig enforces the rules that protect acknowledged records. A new primary was in sync, a new in-sync replica was a learner, and a planned change
// leaves at least MinInSync replicas in sync. unsafe bypasses them.
func (t *topology) checkConfig(cur, want *internalv1.PartitionConfig, failover, unsafe bool) *fault.Error {
	if f := checkShape(t.members.all(), want); f != nil || unsafe {
		return f
	}
	if !slices.Contains(cur.InSync, want.Primary) {
		return fault.New(fault.Conflict, "partition %d: %s is not in sync, so it cannot become primary", cur.Id, want.Primary).
			WithReason(ReasonNotInSync)
	}
	if want.Primary != cur.Primary && want.Primary != cur.HandoverTo && !failover {
		return fault.New(fault.Conflict, "partition %d: no handover to %s is in progress", cur.Id, want.Primary).WithReason(reasonNoHandover)
	}
	shrinks := false
	for _, id := range cur.InSync {
		shrinks = shrinks || !slices.Contains(want.InSync, id)
	}
	for _, id := range want.InSync {
		if !slices.Contains(cur.Replicas, id) {
			return fault.New(fault.Conflict, "partition %d: %s holds no replica yet, so it cannot be in sync", cur.Id, id).
				WithReason(ReasonNotInSync)
		}
	}
	if least := MinInSync(t.replicas, len(want.Replicas)); shrinks && !failover && len(want.InSync) < least {
		return fault.New(fault.Conflict, "partition %d: %d in-sync replicas would be left, but at least %d are required",
			cur.Id, len(want.InSync), least).WithReason(ReasonMinInSync)
	}
	return nil
}

// checkShape checks that a configuration is well formed, regardless of the previous one.
func checkShape(members []*internalv1.Member, want *internalv1.PartitionConfig) *fault.Error {
	if len(want.Replicas) > 2*MaxReplicas {
		return fault.New(fault.Invalid, "partition %d: %d replicas exceed the limit of %d during a move", want.Id, len(want.Replicas), 2*MaxReplicas)
	}
	for i, id := range want.Replicas {
		if _, m := findMember(members, id); m == nil || m.State == removed {
			return fault.New(fault.NotFound, "partition %d: %s is not a member", want.Id, OneLine(id)).WithReason(ReasonUnknownMember)
		}
		if slices.Contains(want.Replicas[:i], id) {
			return fault.New(fault.Invalid, "partition %d: %s is listed twice among the replicas", want.Id, id)
		}
	}
	for i, id := range want.InSync {
		if !slices.Contains(want.Replicas, id) || slices.Contains(want.InSync[:i], id) {
			return fault.New(fault.Invalid, "partition %d: in-sync member %s is not a replica, or is listed twice", want.Id, OneLine(id))
		}
	}
	if !slices.Contains(want.InSync, want.Primary) {
		return fault.New(fault.Invalid, "partition %d: the primary %q is not in the in-sync set", want.Id, OneLine(want.Primary))
	}
	if h := want.HandoverTo; h != "" && (h == want.Primary || !slices.Contains(want.InSync, h)) {
		return fault.New(fault.Conflict, "partition %d: cannot hand over to %s, which is not another in-sync replica", want.Id, OneLine(h)).
			WithReason(ReasonNotInSync)
	}
	return nil
}

// sameSet reports whether two lists without duplicates have the same elements.
func sameSet(a, b []string) bool {
	return len(a) == len(b) && !slices.ContainsFunc(a, func(e string) bool { return !slices.Contains(b, e) })
}

// LeadingNodes counts the nodes that are the primary of a partition.
func LeadingNodes(st *internalv1.ClusterState) int {
	nodes := map[string]bool{}
	for _, p := range st.Partitions {
		nodes[p.Primary] = true
	}
	return len(nodes)
}
