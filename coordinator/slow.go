package coordinator

import (
	"slices"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// A node with a failing link or disk can answer probes while each commit takes seconds. Primaries remove such a follower from their in-sync sets, but
// only the leader can detect a slow primary. It compares the primaries with each other, so that load on the whole cluster moves nothing.
const (
	slowCommit = time.Second     // the average time from append to commit from which a primary can be slow
	slowTimes  = 8               // it must also take so many times as long as the median of the others
	slowFor    = 5 * time.Second // for so long; the time in between counts half
)

// observeCommits updates the evidence that a member is a slow primary.
func (t *tracker) observeCommits(st *internalv1.ClusterState, now time.Time) {
	latency := map[ids.NodeID]time.Duration{}
	for id, l := range t.lives {
		if r := l.report; !l.down && (r.GetCommitUs() > 0 || len(r.GetRefusing()) > 0) { // an idle primary is no measure
			latency[id] = commitLatency(r)
		}
	}
	sorted := make([]time.Duration, 0, len(latency))
	for _, d := range latency {
		sorted = append(sorted, d)
	}
	slices.Sort(sorted)
	for id, l := range t.lives {
		own, weight := latency[id], -0.5
		// For a member that is slower than the median, this is the median of the others.
		if own >= slowCommit && len(sorted) > 1 && own >= slowTimes*sorted[(len(sorted)-1)/2] && !t.waitsForPeers(st, string(id), now) {
			weight = 1
		}
		l.slowCommits.observe(now, weight, slowFor)
	}
}

// commitLatency returns how long a node's commits take now, or 0 if none is in progress. A partition that rejects appends counts as very slow.
func commitLatency(r *internalv1.NodeReport) time.Duration {
	switch {
	case len(r.Refusing) > 0:
		return time.Minute
	case r.PendingAppends == 0:
		return 0
	}
	return time.Duration(r.CommitUs) * time.Microsecond
}

// waitsForPeers reports whether a known fault of another member explains why a primary's commits are slow.
func (t *tracker) waitsForPeers(st *internalv1.ClusterState, primary string, now time.Time) bool {
	faulty := func(id string) bool {
		l := t.life(ids.NodeID(id))
		return l.report.GetDiskShort() || id != primary && (l.down || t.silent(l, now) || !t.failing[linkOf(primary, id)].IsZero())
	}
	return slices.ContainsFunc(st.Partitions, func(p *internalv1.PartitionConfig) bool {
		return p.Primary == primary && (len(p.InSync) < catalog.MinInSync(st.Replicas, len(p.Replicas)) || slices.ContainsFunc(p.InSync, faulty))
	})
}
