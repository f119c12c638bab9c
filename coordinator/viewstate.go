package coordinator

import (
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// The in-sync set covers only the logs. View state is replicated asynchronously, so the steps of a move also wait for the primary's reports.

// viewsReported reports whether the last report of a partition's primary describes its views as of a cluster state, or a later one.
func (r *planRound) viewsReported(cfg *internalv1.PartitionConfig, index uint64) bool {
	needs := r.o.needs[cfg.Primary]
	return needs == nil || needs.Index >= index
}

// viewLag returns what a partition's primary reports on a replica that has yet to receive view state, or nil.
func (o *observations) viewLag(cfg *internalv1.PartitionConfig, id string) *internalv1.LaggingReplica {
	for _, l := range o.needs[cfg.Primary].GetLagging() {
		if l.Partition == cfg.Id && l.Node == id {
			return l
		}
	}
	return nil
}

// lacksViews reports whether a replica lacks view state that cannot be recomputed.
func (o *observations) lacksViews(cfg *internalv1.PartitionConfig, id string) bool {
	return o.viewLag(cfg, id).GetLacks() != 0
}

// awaitViews reports whether a handover waits until the replica has the views' state.
func (r *planRound) awaitViews(cfg *internalv1.PartitionConfig, id string) bool {
	key := progressKey{cfg.Id, id}
	since, ok := r.awaited[key]
	if !ok {
		since = r.st.Index
		r.awaited[key] = since
	}
	// A report lists only lagging replicas, so one from before the replica was added proves nothing.
	waits := !r.viewsReported(cfg, since) || r.o.viewLag(cfg, id) != nil
	r.awaitsReport = r.awaitsReport || waits
	return waits
}

// keepsViewState reports whether an unwanted replica must stay, because it may have view state that the primary or another
// replica lacks. That holds however long its node has been unreachable.
func (r *planRound) keepsViewState(cfg *internalv1.PartitionConfig, want []string, id string) bool {
	lacks := func(other string) bool {
		// An unwanted replica counts only against one that is out of sync, or two of them could keep each other.
		counts := slices.Contains(want, other) || slices.Contains(cfg.InSync, other) && !slices.Contains(cfg.InSync, id)
		return counts && r.o.lacksViews(cfg, other)
	}
	needed := func(n *internalv1.NeededReplica) bool { return n.Partition == cfg.Id && n.Node == id }
	if r.viewsReported(cfg, cfg.EpochIndex) && !slices.ContainsFunc(r.o.needs[cfg.Primary].GetReplicas(), needed) && !slices.ContainsFunc(cfg.Replicas, lacks) {
		return false
	}
	r.awaitsReport = true
	return true
}

// ReasonLastViewCopy is the reason for refusing to remove a node that may have the last copy of a view's state. It is stable.
const ReasonLastViewCopy = "LAST_VIEW_COPY"

// checkViewLoss describes the view state that the removal of a member gives up, or returns "". Without force, such a loss is an error.
func checkViewLoss(st *internalv1.ClusterState, o *observations, m *internalv1.Member, force bool) (loss string, err error) {
	later := func(format string, cfg *internalv1.PartitionConfig) error {
		return fault.New(fault.Unavailable, format, m.Name, cfg.Id).WithReason(catalog.ReasonStillPrimary).WithRetryAfter(retryStep)
	}
	atRisk := map[uint64]bool{}
	for _, cfg := range st.Partitions {
		needs := o.needs[cfg.Primary]
		switch {
		case needs == nil || !slices.Contains(cfg.Replicas, m.Id):
			continue
		case len(cfg.InSync) == 1 && cfg.InSync[0] == m.Id:
			return "", nil // the catalog refuses
		case cfg.Primary == m.Id: // the catalog would accept if the failover came first, without the new primary's report
			return "", later("node %q is the primary of partition %d, which must fail over first", cfg)
		case needs.Index < cfg.EpochIndex && !o.down(cfg.Primary):
			return "", later("it is not known yet whether node %q has view state that the primary of partition %d needs; retry", cfg)
		}
		for _, n := range needs.Replicas {
			for _, view := range n.Views {
				atRisk[view] = atRisk[view] || n.Partition == cfg.Id && n.Node == m.Id
			}
		}
	}
	var names []string
	for _, def := range st.Views {
		if atRisk[def.Id] {
			names = append(names, def.Name)
		}
	}
	switch views := strings.Join(names, ", "); {
	case len(names) == 0:
		return "", nil
	case force:
		return fmt.Sprintf("node %q may have had the last copy of the state of these views: %s; if SHOW VIEWS reports one as failed, "+
			"ALTER MATERIALIZED VIEW name REBUILD computes it from the retained records", m.Name, views), nil
	default:
		return "", fault.New(fault.Conflict, "node %q may have the last copy of the state of these views, which cannot be recomputed: %s; "+
			"start the node with its data directory, or give that state up with --force", m.Name, views).WithReason(ReasonLastViewCopy)
	}
}

// checkSuccession makes a new node wait for the name of a dead member while that member's removal would give up view state.
func (l *leadership) checkSuccession(m *internalv1.Member) error {
	_, err := checkViewLoss(l.c.State(), l.observe(), m, false)
	if fault.ReasonOf(err) != ReasonLastViewCopy {
		return err
	}
	return fault.New(fault.Unavailable, "this node would replace the member of the same name, but %v (millrace cluster remove %s --force)", err, m.Name).WithReason(ReasonLastViewCopy)
}

// replicaNeeds returns observations.needs. The caller holds mu.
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
