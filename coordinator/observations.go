package coordinator

import (
	"slices"
	"time"

	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// observations is what the leader knows at one moment besides the cluster state. Its decisions are functions of the two. A member without an entry is
// healthy, and has reported nothing.
type observations struct {
	now     time.Time
	members map[string]memberHealth
	cut     map[link]bool
	reports map[string]*internalv1.NodeReport // the last one of each member
	relief  map[string]int                    // see relief.primaries

	progress map[progressKey]*internalv1.ReplicaProgress
	held     map[progressKey]*internalv1.HeldReplica
	// needs has each member's last report on view state: with index 0 before the first, and nil if its release does not report that.
	needs map[string]*internalv1.ReplicaNeeds
}

// progressKey names a replica.
type progressKey struct {
	partition uint32
	node      string
}

func (o *observations) down(id string) bool   { return o.members[id].down() }
func (o *observations) serves(id string) bool { return o.members[id].serves() }
func (o *observations) unfit(id string) bool  { return o.members[id].unfit() }
func (o *observations) absent(id string) bool { return o.members[id].state >= stateAbsent }

// refuses reports whether a partition rejects appends.
func (o *observations) refuses(p *internalv1.PartitionConfig) bool {
	return p.Primary == "" || o.down(p.Primary) || slices.Contains(o.reports[p.Primary].GetRefusing(), p.Id)
}

// observe returns the leader's current observations.
func (l *leadership) observe() *observations {
	now, st, self := time.Now(), l.c.State(), l.c.id.node
	o := &observations{
		now: now, members: map[string]memberHealth{}, reports: map[string]*internalv1.NodeReport{}, relief: map[string]int{},
		progress: map[progressKey]*internalv1.ReplicaProgress{}, held: map[progressKey]*internalv1.HeldReplica{},
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	o.cut, o.needs = l.tracker.cut, l.replicaNeeds(st)
	wall := int64(l.wall(now))
	for _, m := range st.Members {
		life, h := l.tracker.life(ids.NodeID(m.Id)), l.tracker.health(st, m, now, wall)
		// The leader does not probe itself, and knows of its own shutdown before it has reported it.
		if m.Id == string(self) {
			if h.state = stateUp; l.c.stopping.Load() {
				h.state = stateStopping
			}
		}
		o.members[m.Id], o.reports[m.Id], o.relief[m.Id] = h, life.report, life.relief.primaries
		for _, p := range life.report.GetProgress() {
			// The last report of a failed primary is the only news of its followers until the partition has another one.
			if !h.down() || int(p.Partition) >= len(st.Partitions) || st.Partitions[p.Partition].Primary == m.Id {
				o.progress[progressKey{p.Partition, p.Node}] = p
			}
		}
		for _, held := range life.report.GetHeld() {
			o.held[progressKey{held.Partition, m.Id}] = held
		}
	}
	return o
}
