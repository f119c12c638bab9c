package coordinator

import (
	"cmp"
	"context"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// A failover replaces a primary without its cooperation. That is safe even if the primary still runs: every in-sync replica has all acknowledged
// records, and the old primary can commit nothing without the new one.

const (
	logEndsTimeout = 500 * time.Millisecond // for the in-sync replicas of a partition to report the lengths of their logs
	logEndsAtOnce  = 32                     // partitions
)

// failOver is the duty to replace failed primaries. It also removes the members that are down from the other in-sync sets, because commits would
// otherwise wait for each primary's own timeout.
func (l *leadership) failOver() error {
	st, o := l.c.State(), l.observe()
	var failed []*internalv1.PartitionConfig
	var changes []*internalv1.PartitionChange
	l.mu.Lock()
	for _, p := range st.Partitions {
		if needsFailover(st, p, o, l.planner.overdue(p, o.now)) {
			failed = append(failed, p)
		} else if next := withoutDown(st, p, o); next != nil {
			changes = append(changes, &internalv1.PartitionChange{Config: next, ExpectedEpoch: p.Epoch})
		}
	}
	l.mu.Unlock()
	next := make([]*internalv1.PartitionConfig, len(failed))
	var asking errgroup.Group
	asking.SetLimit(logEndsAtOnce)
	for i, p := range failed {
		asking.Go(func() error {
			next[i] = l.successor(p, o)
			return nil
		})
	}
	_ = asking.Wait() // the goroutines return no errors
	for i, p := range failed {
		if next[i] != nil {
			l.c.log.Info("a partition is failing over", "partition", p.Id, "epoch", p.Epoch+1, "from", l.name(p.Primary), "to", l.name(next[i].Primary))
			changes = append(changes, &internalv1.PartitionChange{Config: next[i], ExpectedEpoch: p.Epoch, Failover: true})
		}
	}
	return l.change(changes)
}

// needsFailover reports whether a partition's primary must be replaced without a handover. overdue says that a handover has exceeded its time.
func needsFailover(st *internalv1.ClusterState, p *internalv1.PartitionConfig, o *observations, overdue bool) bool {
	primary := o.members[p.Primary]
	if primary.down() || !primary.unfit() {
		return primary.down()
	}
	// A running primary is replaced only by a better one, which can then find a quorum.
	followers, quorum := without(p.InSync, p.Primary), catalog.MinInSync(st.Replicas, len(p.Replicas))
	serves := func(id string) bool { return o.serves(id) && o.members[id].reason != reasonApart }
	switch {
	// A handover waits for all in-sync replicas. The successor may be the only one that is left, and lets the other replicas catch up.
	case primary.reason == reasonApart && slices.ContainsFunc(followers, func(id string) bool { return o.cut[linkOf(p.Primary, id)] }):
		return slices.ContainsFunc(followers, serves) && countFunc(without(p.Replicas, p.Primary), serves) >= quorum
	// A handover would also wait for the data in flight to a slow primary.
	case primary.reason == reasonSlow || overdue:
		return countFunc(followers, serves) >= quorum && slices.ContainsFunc(followers, func(id string) bool { return serves(id) && !o.unfit(id) })
	}
	return false
}

// withoutDown returns the configuration without the in-sync members that are down; nil when there are none, or too few would
// be left.
func withoutDown(st *internalv1.ClusterState, p *internalv1.PartitionConfig, o *observations) *internalv1.PartitionConfig {
	live := slices.DeleteFunc(slices.Clone(p.InSync), func(id string) bool { return o.down(id) })
	if len(live) == len(p.InSync) || len(live) < catalog.MinInSync(st.Replicas, len(p.Replicas)) {
		return nil
	}
	next := catalog.ClonePartition(p)
	next.InSync = live
	if o.down(next.HandoverTo) {
		next.HandoverTo = ""
	}
	return next
}

// successor returns a partition's configuration without its primary, or nil if no other in-sync replica can take over.
func (l *leadership) successor(p *internalv1.PartitionConfig, o *observations) *internalv1.PartitionConfig {
	ctx, cancel := context.WithTimeout(l.ctx, logEndsTimeout)
	defer cancel()
	next := catalog.ClonePartition(p)
	next.InSync, next.HandoverTo = slices.DeleteFunc(without(p.InSync, p.Primary), o.down), ""
	var candidates []string
	ends := map[string]uint64{}
	for _, id := range next.InSync {
		if l.c.cfg.LogEnds != nil {
			var err error
			if ends[id], err = l.c.cfg.LogEnds(ctx, ids.NodeID(id), ids.PartitionID(p.Id)); err != nil {
				l.c.log.Info("an in-sync replica did not report the length of its log", "partition", p.Id, "node", l.name(id), "error", err)
				continue
			}
		}
		candidates = append(candidates, id)
	}
	if len(candidates) == 0 {
		return nil
	}
	// View state comes first, because a replica without it would compute it from what retention has left of the logs.
	hasViews := func(id string) bool { return !o.progress[progressKey{p.Id, id}].GetViewsBehind() }
	next.Primary = slices.MaxFunc(candidates, func(a, b string) int {
		return cmp.Or(compareBool(hasViews(a), hasViews(b)), compareBool(!o.unfit(a), !o.unfit(b)), cmp.Compare(ends[a], ends[b]))
	})
	return next
}

// replaceDamaged finds a new primary where the one that there is asks to be taken out of the in-sync set: its own copy is
// damaged. The others take over as if it were down.
func (l *leadership) replaceDamaged(changes []*internalv1.PartitionChange) error {
	st := l.c.State()
	for _, ch := range changes {
		c := ch.Config
		if c == nil || int(c.Id) >= len(st.Partitions) || len(c.InSync) == 0 || slices.Contains(c.InSync, c.Primary) ||
			st.Partitions[c.Id].Primary != c.Primary {
			continue
		}
		o := l.observe()
		o.members[c.Primary] = memberHealth{state: stateDown}
		next := l.successor(st.Partitions[c.Id], o)
		if next == nil {
			return fault.New(fault.Unavailable, "partition %d: the replica on node %s is damaged, and no other in-sync replica is available to take over",
				c.Id, l.name(c.Primary)).WithReason(catalog.ReasonLastInSync)
		}
		l.c.log.Warn("a partition's primary replica is damaged or has restarted with a shorter log; another replica is taking over", "partition", c.Id, "from", l.name(c.Primary), "to", l.name(next.Primary))
		ch.Config, ch.Failover = next, true
	}
	return nil
}
