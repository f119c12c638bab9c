package coordinator

import (
	"slices"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// A commit waits for every in-sync replica, so one follower that stutters sets the latency of all writes without ever reaching a timeout. The
// leader makes such a follower a learner where a majority remains in sync. A learner still receives every batch, which shows when it has recovered.
const (
	lagFloor = 25 * time.Millisecond // a follower with a lower latency is never late
	lagTimes = 3                     // it must also take so many times as long as the majority
	lagFor   = 8 * time.Second       // it lags once it was late for this much longer than it was on time
	// yieldPause is the shortest time between two transfers of a node's leadership. If leading is what slows a node down, the leadership must not
	// circulate quickly.
	yieldPause = 10 * time.Minute
)

// isLate judges a measurement. The limits are lower for a follower that already lags, so that one near the limits does not alternate.
func isLate(m *internalv1.FollowerLatency, lags bool) bool {
	own := m.OwnUs
	if lags {
		own += own / 2
	}
	return own >= uint64(lagFloor.Microseconds()) && own >= lagTimes*m.MajorityUs
}

// lagWeight returns the weight of an observation in which some primaries find a follower late, and others on time.
func lagWeight(late, onTime int) float64 {
	if late+onTime == 0 {
		return idleWeight
	}
	return weightOf(late >= onTime)
}

// observeFollowers updates the evidence that a member lags as a follower.
func (t *tracker) observeFollowers(now time.Time) {
	late, onTime := map[ids.NodeID]int{}, map[ids.NodeID]int{}
	for _, primary := range t.lives {
		for _, m := range primary.report.GetLatencies() {
			switch follower := t.lives[ids.NodeID(m.Node)]; {
			case m.Sole || follower == nil || primary.down:
			case isLate(m, follower.bypassed()):
				late[ids.NodeID(m.Node)]++
			default:
				onTime[ids.NodeID(m.Node)]++
			}
		}
	}
	for id, l := range t.lives {
		l.lag.observe(now, lagWeight(late[id], onTime[id]), lagFor)
	}
}

// bypassed reports whether commits should not wait for the member.
func (l *life) bypassed() bool {
	return l.penalty.reason == reasonLagging || l.penalty.reason == reasonLossy || l.lag.proven || l.loss.proven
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

// bypassLagging is the duty to remove lagging and lossy followers from the in-sync sets. A leader that lags also transfers its leadership, because it
// delays every tick.
func (l *leadership) bypassLagging() error {
	st, now := l.c.State(), time.Now()
	var changes []*internalv1.PartitionChange
	l.mu.Lock()
	lags := func(id string) bool {
		life := l.tracker.life(ids.NodeID(id))
		return life.bypassed() && !life.down
	}
	for _, p := range st.Partitions {
		i := slices.IndexFunc(p.InSync, func(id string) bool { return lags(id) && l.tracker.mayBypass(st, p, id) })
		if i >= 0 && p.HandoverTo == "" {
			next := catalog.ClonePartition(p)
			next.InSync = without(p.InSync, p.InSync[i])
			changes = append(changes, &internalv1.PartitionChange{Config: next, ExpectedEpoch: p.Epoch})
		}
	}
	transfer := lags(string(l.c.id.node)) && now.Sub(l.c.lagYielded) >= yieldPause
	l.mu.Unlock()
	if transfer {
		l.c.lagYielded = now
		l.c.log.Warn("this node acknowledges writes much later than the others, or loses packets; transferring leadership")
		return l.c.answer(l.c.raft.LeadershipTransfer())
	}
	return l.change(changes)
}
