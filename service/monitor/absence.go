package monitor

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/coordinator"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/service/health"
)

// absenceTimeout is how long an unreachable member has to report why it does not serve. Such a process is idle and answers at once.
const absenceTimeout = 250 * time.Millisecond

// explainAbsences asks the members selected by away why they do not serve. It returns the names of those with a full disk, and the conflicts
// between nodes and the cluster, including that of this node. Both are sorted by name.
func (mon *Monitor) explainAbsences(ctx context.Context, c *catalogcache.Snapshot, away func(*internalv1.Member) bool) (full []string, conflicts []health.Problem) {
	ctx, cancel := context.WithTimeout(ctx, absenceTimeout)
	defer cancel()
	reasons := make([]string, len(c.State.Members))
	var wg sync.WaitGroup
	for i, m := range c.State.Members {
		if m.Id != string(mon.Self) && m.State != internalv1.MemberState_MEMBER_STATE_REMOVED && away(m) {
			wg.Go(func() { reasons[i] = mon.Coord.WhyAbsent(ctx, m) })
		}
	}
	wg.Wait()
	for i, m := range c.State.Members {
		switch reasons[i] {
		case coordinator.ReasonNoRoom:
			full = append(full, m.Name)
		case coordinator.ReasonDiverged:
			conflicts = append(conflicts, health.Diverged(m.Name, coordinator.DivergedRemedy))
		case coordinator.ReasonSecondCluster:
			conflicts = append(conflicts, health.RunsSecondCluster(m.Name))
		}
	}
	if other, _ := mon.Coord.SecondCluster(); other != "" {
		conflicts = append(conflicts, health.IsSecondCluster(c.Name(string(mon.Self)), other))
	}
	slices.Sort(full)
	slices.SortFunc(conflicts, func(a, b health.Problem) int { return cmp.Compare(a.Object, b.Object) })
	return full, conflicts
}
