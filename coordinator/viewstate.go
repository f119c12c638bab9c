package coordinator

import (
	"slices"
	"time"

	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// The in-sync set covers only the logs. View state is replicated asynchronously, so the steps of a move also wait for the primary's reports.

// awaitedHandover describes when a handover first became possible as far as the logs are concerned.
type awaitedHandover struct {
	since time.Time
	index uint64 // of the cluster state
}

// viewsReported reports whether the last report of a partition's primary describes its views as of a cluster state, or a later one.
func (r *planRound) viewsReported(cfg *internalv1.PartitionConfig, index uint64) bool {
	needs := r.o.needs[cfg.Primary]
	return needs == nil || needs.Index >= index
}

// awaitViews reports whether a handover waits until the replica has the views' state. The wait is bounded, because a copy may never catch
// up with a busy view. The new primary then fetches or recomputes the state.
func (r *planRound) awaitViews(cfg *internalv1.PartitionConfig, id string) bool {
	key := progressKey{cfg.Id, id}
	awaited, ok := r.awaited[key]
	if !ok {
		awaited = awaitedHandover{since: r.o.now, index: r.st.Index}
		r.awaited[key] = awaited
	}
	// A report lists only lagging replicas, so one from before the replica was added proves nothing.
	if r.viewsReported(cfg, awaited.index) && !r.o.progress[key].GetViewsBehind() || r.o.now.Sub(awaited.since) >= r.cfg.ViewsLimit {
		return false
	}
	r.awaitsReport = true
	return true
}

// keepsViewState reports whether an unwanted replica must stay, because it may have view state that the primary lacks.
func (r *planRound) keepsViewState(cfg *internalv1.PartitionConfig, id string) bool {
	needed := func(n *internalv1.NeededReplica) bool { return n.Partition == cfg.Id && n.Node == id }
	if r.o.gone[id] || r.viewsReported(cfg, cfg.EpochIndex) && !slices.ContainsFunc(r.o.needs[cfg.Primary].GetReplicas(), needed) {
		return false
	}
	r.awaitsReport = true
	return true
}

// replicaNeeds returns outlook.needs. The caller holds mu.
func (l *leadership) replicaNeeds(st *internalv1.ClusterState) map[string]*internalv1.ReplicaNeeds {
	out := make(map[string]*internalv1.ReplicaNeeds, len(st.Members))
	unknown := &internalv1.ReplicaNeeds{}
	for _, m := range st.Members {
		out[m.Id] = unknown
	}
	for id, life := range l.tracker.lives {
		if life.report != nil {
			out[string(id)] = life.report.Needs
		}
	}
	return out
}

// NeedsChanged reports a change of Load.Needs to the leader at once, because a move may be waiting for it. It does not block.
func (c *Coordinator) NeedsChanged() {
	c.needsChanged.Store(true)
	c.ReportSoon()
}
