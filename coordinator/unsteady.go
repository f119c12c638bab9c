package coordinator

import (
	"slices"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// A node that is back may falter again, on a machine that is short of processor time or behind a network that comes and goes. Each time it is taken into the in-sync
// sets and given partitions to lead, and each time commits wait until it is out of them again. So who falters more than once stays out for a while, which doubles;
// its copies are kept up to date meanwhile.
const (
	falterTime    = 5 * time.Second  // what happens within it counts once
	unsteadyPause = 10 * time.Second // after the second time
	unsteadyMost  = time.Minute
	steadyAfter   = 2 * time.Minute // behind a pause without faltering: the next time is the first
)

// steadiness is how a member's process has done since it began. The zero value is that of one that never faltered.
type steadiness struct {
	faltered time.Time // last
	pause    time.Duration
}

// falter notes that the member has fallen silent, or was taken out of an in-sync set though it lives.
func (s *steadiness) falter(now time.Time) {
	since := now.Sub(s.faltered)
	switch {
	case s.faltered.IsZero() || since > s.pause+steadyAfter:
		s.pause = 0
	case since < falterTime:
		return
	default:
		s.pause = retry.Backoff{Min: unsteadyPause, Max: unsteadyMost}.After(s.pause)
	}
	s.faltered = now
}

func (s *steadiness) unsteady(now time.Time) bool { return now.Sub(s.faltered) < s.pause }

// mayWait tells whether a partition has enough in-sync members that are there to do without one more. l.mu is held.
func (l *leadership) mayWait(st *internalv1.ClusterState, p *internalv1.PartitionConfig) bool {
	there := 0
	for _, id := range p.InSync {
		if id == string(l.c.id.node) || l.tracker.up(ids.NodeID(id)) {
			there++
		}
	}
	return there >= catalog.MinInSync(st.Replicas, len(p.Replicas))
}

// noteFaltering looks for members that a partition's primary takes out of the in-sync set though they are there. l.mu is held.
func (l *leadership) noteFaltering(was *internalv1.PartitionConfig, ch *internalv1.PartitionChange, now time.Time) {
	if ch.Failover || ch.ExpectedEpoch != was.Epoch || ch.Config.Primary != was.Primary {
		return
	}
	for _, id := range was.InSync {
		if slices.Contains(ch.Config.InSync, id) || !slices.Contains(ch.Config.Replicas, id) {
			continue
		}
		if m := l.tracker.lives[ids.NodeID(id)]; m != nil && !m.down && !m.stopping && !m.lag.lagging {
			m.steady.falter(now)
		}
	}
}
