package coordinator

import (
	"slices"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// A node that is short of CPU time, or whose network comes and goes, can join the in-sync sets, stall commits and be removed, again and again. After
// the second such failure within a short time, it stays a learner for the length of its penalty.

// falterTime is the time within which several failures count as one.
const falterTime = 5 * time.Second

// falter records that a running member has fallen silent, or has been removed from an in-sync set.
func (l *life) falter(now time.Time) {
	since := now.Sub(l.faltered)
	if since < falterTime {
		return
	}
	if since <= l.penalty.length+penaltyRules[reasonUnsteady].memory {
		l.penalty.impose(reasonUnsteady, now)
	}
	l.faltered = now
}

// quarantined reports whether the member must stay out of the in-sync sets that can do without it.
func (l *life) quarantined(now time.Time) bool {
	// The long penalty of a slow member would reduce the redundancy for too long, so it applies only just after a failure.
	return l.penalty.reason == reasonUnsteady || l.penalty.reason == reasonSlow && now.Sub(l.faltered) < penaltyRules[reasonUnsteady].first
}

// hasQuorum reports whether enough of a partition's in-sync replicas are up for commits.
func (t *tracker) hasQuorum(st *internalv1.ClusterState, p *internalv1.PartitionConfig) bool {
	return countFunc(p.InSync, func(id string) bool { return t.up(ids.NodeID(id)) }) >= catalog.MinInSync(st.Replicas, len(p.Replicas))
}

// noteRemovals counts it as a failure when a primary removes a running member from its in-sync set.
func (t *tracker) noteRemovals(was *internalv1.PartitionConfig, ch *internalv1.PartitionChange, now time.Time) {
	if ch.Failover || ch.ExpectedEpoch != was.Epoch || ch.Config.Primary != was.Primary {
		return
	}
	for _, id := range was.InSync {
		if slices.Contains(ch.Config.InSync, id) || !slices.Contains(ch.Config.Replicas, id) {
			continue
		}
		// A primary that is apart removes followers that have no fault.
		if l := t.lives[ids.NodeID(id)]; l != nil && !l.down && !l.stopping && !l.bypassed() && !t.apart[was.Primary] {
			l.falter(now)
		}
	}
}
