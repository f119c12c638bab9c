package coordinator

import (
	"slices"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// A commit waits for every in-sync replica, so one follower that stutters sets the latency of all writes without ever reaching a timeout. The
// leader makes such a follower a learner where a majority remains in sync. A learner still receives every batch, which shows when it has recovered.
const (
	lagFloor    = 25 * time.Millisecond // a follower with a lower latency is never late
	lagTimes    = 3                     // it must also take so many times as long as the majority
	lagFor      = 8 * time.Second       // it lags once it was late for this much longer than it was on time
	lagIdle     = 8                     // time without writes counts as on time, divided by this
	lagHold     = 10 * time.Second      // the shortest bypass, which doubles with each relapse
	lagHoldMost = 10 * time.Minute      // also the time after which a relapse counts as the first
)

// lag is the record of one process as a follower.
type lag struct {
	looked  time.Time
	debt    time.Duration // 0 to lagFor
	lagging bool
	changed time.Time // when lagging last changed
	hold    time.Duration
}

// note applies the numbers of nodes that find the follower late and on time.
func (g *lag) note(now time.Time, late, onTime int) {
	since := min(now.Sub(g.looked), time.Second)
	g.looked = now
	switch {
	case late+onTime == 0:
		g.debt -= since / lagIdle
	case late >= onTime:
		g.debt += since
	default:
		g.debt -= since
	}
	g.debt = min(max(g.debt, 0), lagFor)
	switch lasted := now.Sub(g.changed); {
	case !g.lagging && g.debt == lagFor:
		if lasted > lagHoldMost {
			g.hold = 0
		}
		g.lagging, g.changed, g.hold = true, now, retry.Backoff{Min: lagHold, Max: lagHoldMost}.After(g.hold)
	case g.lagging && g.debt == 0 && lasted >= g.hold:
		g.lagging, g.changed = false, now
	}
}

// isLate judges a measurement. The limits are lower for a follower that lags, so that one near the limits does not alternate.
func (g *lag) isLate(m *internalv1.FollowerLatency) bool {
	own := m.OwnUs
	if g.lagging {
		own += own / 2
	}
	return own >= uint64(lagFloor.Microseconds()) && own >= lagTimes*m.MajorityUs
}

// laggingNodes applies the current reports, and returns the members that lag as followers.
func (t *tracker) laggingNodes(now time.Time) map[string]bool {
	late, onTime := map[string]int{}, map[string]int{}
	for _, primary := range t.lives {
		for _, m := range primary.report.GetLatencies() {
			switch follower := t.lives[ids.NodeID(m.Node)]; {
			case m.Sole || follower == nil || primary.down:
			case follower.lag.isLate(m):
				late[m.Node]++
			default:
				onTime[m.Node]++
			}
		}
	}
	out := map[string]bool{}
	for id, life := range t.lives {
		if life.lag.note(now, late[string(id)], onTime[string(id)]); life.lag.lagging && !life.down {
			out[string(id)] = true
		}
	}
	return out
}

// mayBypass reports whether a partition can do without a follower in its in-sync set. The replicas that remain must be a majority, must serve,
// and must survive the loss of a zone if they would with the follower. A move ends only when all replicas are in sync, so it suspends the bypass.
func (t *tracker) mayBypass(st *internalv1.ClusterState, p *internalv1.PartitionConfig, follower string) bool {
	if follower == p.Primary || len(p.Replicas) > int(st.Replicas) {
		return false
	}
	left, zones := 0, map[string]bool{}
	for _, id := range without(p.InSync, follower) {
		_, m := catalog.FindMember(st, id)
		if life := t.life(ids.NodeID(id)); m.GetState() == alive && !life.down && !life.stopping && !life.report.GetDiskShort() {
			left, zones[m.Zone] = left+1, true
		}
	}
	_, m := catalog.FindMember(st, follower)
	return left >= catalog.MinInSync(st.Replicas, len(p.Replicas)) && (len(zones) > 1 || zones[m.GetZone()])
}

// bypassLagging is the duty to remove lagging followers from the in-sync sets. A leader that lags also transfers its leadership, because it
// delays every tick.
func (l *leadership) bypassLagging() error {
	st, now := l.c.State(), time.Now()
	var changes []*internalv1.PartitionChange
	l.mu.Lock()
	l.tracker.noteDelays(now)
	lagging := l.tracker.laggingNodes(now)
	for _, p := range st.Partitions {
		i := slices.IndexFunc(p.InSync, func(id string) bool { return lagging[id] && l.tracker.mayBypass(st, p, id) })
		if i >= 0 && p.HandoverTo == "" {
			next := catalog.ClonePartition(p)
			next.InSync = without(p.InSync, p.InSync[i])
			changes = append(changes, &internalv1.PartitionChange{Config: next, ExpectedEpoch: p.Epoch})
		}
	}
	// If leading itself is what slows a node down, the leadership must not circulate quickly.
	transfer := lagging[string(l.c.id.node)] && now.Sub(l.c.lagYielded) >= lagHoldMost
	l.mu.Unlock()
	if transfer {
		l.c.lagYielded = now
		l.c.log.Warn("this node acknowledges writes much later than the others; transferring leadership")
		return l.c.answer(l.c.raft.LeadershipTransfer())
	}
	return l.change(changes)
}
