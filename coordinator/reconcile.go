package coordinator

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/ring"
)

// planner moves partitions towards their placement, in small steps: add a learner, wait until the primary takes it
// into the in-sync set, hand over, remove. It decides from the state and the observations alone; each step is a
// compare-and-set, so a plan made from an old state does no harm.
type planner struct {
	cfg    MoveConfig
	assign func(nodes []ring.Node, counts []int, replicas int) [][]ids.NodeID
	// logVerified is leadership.logVerified, or nil.
	logVerified func(*internalv1.PartitionConfig) bool

	key       string               // the members and counts from which assigned was computed
	assigned  [][]string           // by the ring
	handovers map[uint32]time.Time // when those under way were first seen
	copies    map[progressKey]time.Time
	awaited   map[progressKey]uint64 // replicas that get the state of views before they become the primary, with the Raft index at which the wait began
	haste     map[string]int         // by node: how many copies it may make at once, when more than the setting
	lastCopy  map[string]time.Time   // by node: when it last began a copy

	awaitsReport bool // the last plan omitted a step that waits for view state
}

func newPlanner(cfg MoveConfig, assign func([]ring.Node, []int, int) [][]ids.NodeID) planner {
	return planner{cfg: cfg, assign: assign, handovers: map[uint32]time.Time{}, copies: map[progressKey]time.Time{}, awaited: map[progressKey]uint64{}, haste: map[string]int{},
		lastCopy: map[string]time.Time{}}
}

// want is the replica sets that the partitions should have, preferred primary first; nil when no member can hold any.
func (p *planner) want(st *internalv1.ClusterState, o *observations) [][]string {
	var nodes []ring.Node
	var key strings.Builder
	for _, m := range st.Members {
		if belongs(st, m) && o.members[m.Id].state != stateGone {
			nodes = append(nodes, ring.Node{ID: ids.NodeID(m.Id), Zone: m.Zone, Weight: m.Weight})
			fmt.Fprintf(&key, "%q %q %v\n", m.Id, m.Zone, m.Weight)
		}
	}
	if len(nodes) == 0 {
		return nil
	}
	replicas := min(int(st.Replicas), len(nodes))
	fmt.Fprintf(&key, "%d %d", len(st.Partitions), replicas)
	if key.String() != p.key {
		p.key, p.assigned = key.String(), nil
		for _, set := range p.assign(nodes, catalog.PartitionCounts(st), replicas) {
			var out []string
			for _, id := range set {
				out = append(out, string(id))
			}
			p.assigned = append(p.assigned, out)
		}
	}
	return place(st, o, p.assigned)
}

// belongs tells whether a member has a share of the partitions. One that was dead and has registered again is joining until its first report came: it keeps what it holds, or it would
// delete that and copy it anew.
func belongs(st *internalv1.ClusterState, m *internalv1.Member) bool {
	return m.State == alive || m.State == dead || m.State == joining && catalog.ReplicaCount(st, m.Id) > 0
}

// plan returns the steps to take now, at most one for each partition.
func (p *planner) plan(st *internalv1.ClusterState, o *observations) []*internalv1.PartitionChange {
	desired := p.want(st, o)
	if desired == nil {
		return nil
	}
	p.awaitsReport = false
	maps.DeleteFunc(p.awaited, func(k progressKey, _ uint64) bool {
		return !slices.Contains(st.Partitions[k.partition].InSync, k.node)
	})
	r := planRound{planner: p, st: st, o: o, copying: p.watchCopies(st, o), missing: map[string]int{}, handing: map[string]int{}, receiving: map[string]bool{}}
	for i, cfg := range st.Partitions {
		if cfg.HandoverTo != "" {
			r.handing[cfg.Primary]++
			r.handing[cfg.HandoverTo]++
			r.receiving[cfg.HandoverTo] = true
		} else {
			delete(p.handovers, cfg.Id)
		}
		for _, id := range desired[i] {
			if !slices.Contains(cfg.InSync, id) {
				r.missing[id]++
			}
		}
	}
	var out []*internalv1.PartitionChange
	for i, cfg := range st.Partitions {
		if o.down(cfg.Primary) {
			continue // it fails over first
		}
		if next := r.step(cfg, desired[i]); next != nil {
			out = append(out, &internalv1.PartitionChange{Config: next, ExpectedEpoch: cfg.Epoch})
		}
	}
	return out
}

// watchCopies counts the learners at each node and adapts how many it may have: quick copies double it, a slow one takes
// it back to the setting.
func (p *planner) watchCopies(st *internalv1.ClusterState, o *observations) map[string]int {
	count := map[string]int{}
	for _, cfg := range st.Partitions {
		for _, id := range cfg.Replicas {
			if slices.Contains(cfg.InSync, id) || !o.serves(id) {
				continue
			}
			count[id]++
			key := progressKey{cfg.Id, id}
			if began, ok := p.copies[key]; !ok {
				p.copies[key] = o.now
			} else if o.now.Sub(began) > p.cfg.QuickCopy {
				delete(p.haste, id)
			}
		}
	}
	for key, began := range p.copies {
		cfg := st.Partitions[key.partition]
		switch synced := slices.Contains(cfg.InSync, key.node); {
		case !synced && slices.Contains(cfg.Replicas, key.node):
			continue
		case synced && o.now.Sub(began) <= p.cfg.QuickCopy:
			p.haste[key.node] = min(2*p.limit(key.node), p.cfg.QuickCopies)
		}
		delete(p.copies, key)
	}
	return count
}

func (p *planner) limit(id string) int { return max(p.haste[id], p.cfg.CopiesPerNode) }

// planRound is one pass over the partitions, with the throttles' counts.
type planRound struct {
	*planner
	st        *internalv1.ClusterState
	o         *observations
	copying   map[string]int  // learners at each node
	missing   map[string]int  // replicas that each node should have in sync, and has not
	handing   map[string]int  // handovers from and to each node, including those of this round
	receiving map[string]bool // the nodes with handovers to them from earlier rounds
}

// beginHandover sets the target of a handover, unless either node has reached its limit.
func (r *planRound) beginHandover(next *internalv1.PartitionConfig, to string) bool {
	if max(r.handing[next.Primary], r.handing[to]) >= r.cfg.Handovers {
		return false
	}
	r.handing[next.Primary]++
	r.handing[to]++
	next.HandoverTo = to
	return true
}

// collects reports whether a handover to a node should wait for others. The views of a node set up their connections once for all partitions that
// arrive together, so a few large batches cost much less than many small ones.
func (r *planRound) collects(id string) bool {
	return r.receiving[id] || r.missing[id] > 0 && r.o.now.Sub(r.lastCopy[id]) < r.cfg.QuickCopy
}

// step returns a partition's next configuration, or nil when there is nothing to do or it must wait.
func (r *planRound) step(cfg *internalv1.PartitionConfig, want []string) *internalv1.PartitionConfig {
	if cfg.HandoverTo != "" {
		return r.watchHandover(cfg)
	}
	next := catalog.ClonePartition(cfg)
	switch {
	case r.relieve(cfg, want, next), r.leaveUnfit(cfg, want, next), r.dropLearners(cfg, want, next), r.addLearners(cfg, want, next),
		r.handOver(cfg, want, next), r.dropSurplus(cfg, want, next):
		return next
	}
	return nil
}

// overdue reports whether a partition's handover has taken longer than HandoverLimit.
func (p *planner) overdue(cfg *internalv1.PartitionConfig, now time.Time) bool {
	began, ok := p.handovers[cfg.Id]
	return ok && cfg.HandoverTo != "" && now.Sub(began) >= p.cfg.HandoverLimit
}

// watchHandover cancels a handover that is overdue, or whose target does not serve. It returns nil if the handover continues.
func (r *planRound) watchHandover(cfg *internalv1.PartitionConfig) *internalv1.PartitionConfig {
	if _, ok := r.handovers[cfg.Id]; !ok {
		r.handovers[cfg.Id] = r.o.now
	}
	if overdue := r.overdue(cfg, r.o.now); r.o.serves(cfg.HandoverTo) && (!overdue || needsFailover(r.st, cfg, r.o, overdue)) {
		return nil
	}
	next := catalog.ClonePartition(cfg)
	next.HandoverTo = ""
	return next
}

// relieve takes the work off members that are about to stop. Who lacks the state of a view, as after a start, is the last to get it.
func (r *planRound) relieve(cfg *internalv1.PartitionConfig, want []string, next *internalv1.PartitionConfig) bool {
	if r.o.members[cfg.Primary].state == stateStopping {
		to := ""
		// Those first that are to have the partition anyway: nothing has to move later.
		for _, id := range append(slices.Clone(want), cfg.InSync...) {
			if id == cfg.Primary || !slices.Contains(cfg.InSync, id) || !r.o.serves(id) {
				continue
			}
			whole := !r.o.progress[progressKey{cfg.Id, id}].GetViewsBehind()
			if to == "" || whole {
				to = id
			}
			if whole {
				break
			}
		}
		return to != "" && r.beginHandover(next, to)
	}
	for _, id := range cfg.InSync {
		if r.o.members[id].state == stateStopping && len(cfg.InSync)-1 >= catalog.MinInSync(r.st.Replicas, len(cfg.Replicas)) {
			next.InSync = without(cfg.InSync, id)
			return true
		}
	}
	return false
}

// leaveUnfit hands a partition over from an unfit primary to an in-sync replica that is fit.
func (r *planRound) leaveUnfit(cfg *internalv1.PartitionConfig, want []string, next *internalv1.PartitionConfig) bool {
	if !r.o.unfit(cfg.Primary) {
		return false
	}
	for _, id := range want {
		if slices.Contains(cfg.InSync, id) && r.o.serves(id) && !r.o.unfit(id) {
			return r.beginHandover(next, id)
		}
	}
	return false
}

// dropLearners removes replicas that nobody wants and that no commit waits for.
func (r *planRound) dropLearners(cfg *internalv1.PartitionConfig, want []string, next *internalv1.PartitionConfig) bool {
	kept := keptWhileAbsent(r.st, cfg, want, r.o)
	next.Replicas = slices.DeleteFunc(next.Replicas, func(id string) bool {
		return !slices.Contains(want, id) && !slices.Contains(cfg.InSync, id) && !slices.Contains(kept, id) && !r.keepsViewState(cfg, want, id) && !r.keepsLog(cfg, want, id)
	})
	return len(next.Replicas) < len(cfg.Replicas)
}

// keptWhileAbsent returns the replicas that stay although their nodes are gone, until the partition has as many others as it should: for ever where
// there is no other node. A machine that comes back after a while copies what it has missed then, and not everything.
// None stays that would raise the number of replicas that a commit needs.
func keptWhileAbsent(st *internalv1.ClusterState, cfg *internalv1.PartitionConfig, want []string, o *observations) []string {
	whole := 0
	for _, id := range want {
		if slices.Contains(cfg.InSync, id) {
			whole++
		}
	}
	var out []string
	for _, id := range cfg.Replicas {
		if whole+len(out) >= int(st.Replicas) || !o.absent(id) || slices.Contains(want, id) || slices.Contains(cfg.InSync, id) {
			continue
		}
		_, m := catalog.FindMember(st, id)
		if m != nil && belongs(st, m) && catalog.MinInSync(st.Replicas, len(want)+len(out)+1) == catalog.MinInSync(st.Replicas, len(want)) {
			out = append(out, id)
		}
	}
	return out
}

// addLearners adds what is missing, within each node's bound and with at most one replica too many meanwhile, of those whose nodes are there.
func (r *planRound) addLearners(cfg *internalv1.PartitionConfig, want []string, next *internalv1.PartitionConfig) bool {
	room := len(want) + len(keptWhileAbsent(r.st, cfg, want, r.o))
	for _, id := range want {
		if slices.Contains(next.Replicas, id) || !r.o.serves(id) || r.copying[id] >= r.limit(id) || len(next.Replicas) > room {
			continue
		}
		next.Replicas = append(next.Replicas, id)
		r.copying[id]++
		r.lastCopy[id] = r.o.now
	}
	return len(next.Replicas) > len(cfg.Replicas)
}

// handOver makes the preferred replica the primary, once all wanted ones are in sync; a primary that must go hands over
// to any wanted one that is.
func (r *planRound) handOver(cfg *internalv1.PartitionConfig, want []string, next *internalv1.PartitionConfig) bool {
	if cfg.Primary == want[0] {
		return false
	}
	if r.o.unfit(want[0]) && !r.o.unfit(cfg.Primary) && slices.Contains(want, cfg.Primary) {
		return false // it would come back at once
	}
	settled := !slices.ContainsFunc(want, func(id string) bool { return !slices.Contains(cfg.InSync, id) || r.o.down(id) })
	candidates := want[:1]
	if !slices.Contains(want, cfg.Primary) {
		candidates, settled = want, true
	}
	for _, id := range candidates {
		if settled && slices.Contains(cfg.InSync, id) && r.o.serves(id) && !r.awaitViews(cfg, id) {
			// It waits for this replica instead of trying the next one, from which the partition would have to move again.
			if r.collects(id) || !r.beginHandover(next, id) {
				return false
			}
			delete(r.awaited, progressKey{cfg.Id, id})
			return true
		}
	}
	return false
}

// dropSurplus removes replicas beyond the wanted ones, once these are all in sync. While some are missing it makes room
// for them, as long as no fewer are in sync than are wanted.
func (r *planRound) dropSurplus(cfg *internalv1.PartitionConfig, want []string, next *internalv1.PartitionConfig) bool {
	room := len(cfg.InSync) - len(want)
	for _, id := range cfg.InSync {
		if room > 0 && id != cfg.Primary && !slices.Contains(want, id) && !r.keepsViewState(cfg, want, id) && !r.keepsLog(cfg, want, id) {
			next.Replicas, next.InSync = without(next.Replicas, id), without(next.InSync, id)
			room--
		}
	}
	return len(next.Replicas) < len(cfg.Replicas)
}

// moves lists what is under way and what still waits.
func (p *planner) moves(st *internalv1.ClusterState, o *observations) []*internalv1.PartitionMove {
	desired := p.want(st, o)
	var out []*internalv1.PartitionMove
	for i, cfg := range st.Partitions {
		if desired == nil {
			break
		}
		if away := keptWhileAbsent(st, cfg, desired[i], o); len(away) > 0 {
			cfg = catalog.ClonePartition(cfg)
			cfg.Replicas = slices.DeleteFunc(cfg.Replicas, func(id string) bool { return slices.Contains(away, id) })
		}
		out = append(out, partitionMoves(cfg, desired[i], o)...)
	}
	return out
}

// partitionMoves lists the steps by which a partition gets to the replicas that it is to have, the first of which is to lead, for who looks at the cluster.
func partitionMoves(cfg *internalv1.PartitionConfig, want []string, o *observations) []*internalv1.PartitionMove {
	var out []*internalv1.PartitionMove
	surplus := slices.DeleteFunc(slices.Clone(cfg.Replicas), func(id string) bool { return slices.Contains(want, id) })
	from := func() (id string) {
		if len(surplus) > 0 {
			id, surplus = surplus[0], surplus[1:]
		}
		return id
	}
	add := func(from, to, phase string) *internalv1.PartitionMove {
		m := &internalv1.PartitionMove{Partition: cfg.Id, From: from, To: to, Phase: phase}
		out = append(out, m)
		return m
	}
	for _, id := range want {
		switch {
		case !slices.Contains(cfg.Replicas, id), !slices.Contains(cfg.InSync, id) && o.down(id): // of the latter, what was measured before says nothing
			add(from(), id, "queued")
		case !slices.Contains(cfg.InSync, id):
			m := add(from(), id, "copy")
			if pr := o.progress[progressKey{cfg.Id, id}]; pr != nil {
				m.DoneBytes, m.TotalBytes = pr.DoneBytes, pr.TotalBytes
				if pr.DoneBytes >= pr.TotalBytes {
					m.Phase = "promote"
				}
			}
		case o.lacksViews(cfg, id) && len(surplus) > 0 && cfg.HandoverTo == "":
			m, pr := add(from(), id, "state"), o.progress[progressKey{cfg.Id, id}]
			m.DoneBytes, m.TotalBytes = pr.GetStateDoneBytes(), pr.GetStateTotalBytes()
		}
	}
	if cfg.HandoverTo != "" {
		add(cfg.Primary, cfg.HandoverTo, "handover")
	} else if cfg.Primary != want[0] && len(out) == 0 && !o.unfit(want[0]) {
		m := add(cfg.Primary, want[0], "queued")
		if pr := o.progress[progressKey{cfg.Id, want[0]}]; pr.GetViewsBehind() {
			m.Phase, m.DoneBytes, m.TotalBytes = "state", pr.StateDoneBytes, pr.StateTotalBytes
		}
	}
	for _, id := range surplus {
		add(id, "", "remove")
	}
	return out
}
