package coordinator

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// overview returns what only the leader knows.
func (l *leadership) overview() *internalv1.ClusterOverview {
	st, o := l.c.State(), l.observe()
	out := &internalv1.ClusterOverview{Leader: string(l.c.id.node), Index: st.Index}
	out.Notices = append(notices(st, o), l.heldNotices(st, o)...)
	l.mu.Lock()
	defer l.mu.Unlock()
	if text := l.stateNotice(st, o); text != "" {
		out.Notices = append(out.Notices, text)
	}
	out.Tick = uint64(l.newest.tick)
	out.Moves = l.planner.moves(st, o)
	for _, m := range out.Moves {
		m.BytesPerSecond = l.rates.of(progressKey{m.Partition, m.To}, o.now)
	}
	for _, m := range st.Members {
		status := l.memberStatus(m, o)
		if out.Members = append(out.Members, status); status.Delay != "" {
			out.Notices = append(out.Notices, fmt.Sprintf("%s is slow: %s; check its CPU limit, disk and network, or drain it", m.Name, status.Delay))
		}
	}
	return out
}

// memberStatus describes a member for users. The caller holds mu.
func (l *leadership) memberStatus(m *internalv1.Member, o *observations) *internalv1.MemberStatus {
	status, id := &internalv1.MemberStatus{Id: m.Id, State: m.State}, ids.NodeID(m.Id)
	if m.State == removed {
		return status
	}
	status.Report, status.Delay = o.reports[m.Id], l.tracker.delayOf(id)
	switch o.members[m.Id].reason {
	case reasonSlow, reasonUnsteady:
		status.Slow = true
	case reasonLagging:
		status.Lagging = true
	case reasonLossy:
		status.Lossy = true
	case reasonApart:
		for _, k := range sortedLinks(o.cut) {
			if slices.Contains(k[:], m.Id) {
				status.Apart = append(status.Apart, k.other(m.Id))
			}
		}
	}
	if id != l.c.id.node {
		// A member is not shown as dead before the state says so, because the commands that need a dead member would still be rejected.
		if status.State = l.tracker.state(m, o.now); status.State == dead && m.State != dead {
			status.State = suspect
		}
		status.SilentUs = uint64(max(o.now.Sub(l.tracker.life(id).sign), 0).Microseconds())
	}
	return status
}

func sortedLinks(links map[link]bool) []link {
	return slices.SortedFunc(maps.Keys(links), func(a, b link) int { return slices.Compare(a[:], b[:]) })
}

// notices describes what is not as configured.
func notices(st *internalv1.ClusterState, o *observations) []string {
	out := []string{replicasNotice(st)}
	for _, k := range sortedLinks(o.cut) {
		_, a := catalog.FindMember(st, k[0])
		_, b := catalog.FindMember(st, k[1])
		if o.members[k[0]].reason == reasonApart {
			a, b = b, a
		}
		out = append(out, fmt.Sprintf("%s and %s are running but cannot reach each other, so the primaries of %[2]s move to other nodes where possible; "+
			"check the network and the firewalls between them", a.GetName(), b.GetName()))
	}
	for _, m := range st.Members {
		if m.State == removed {
			continue
		}
		if o.reports[m.Id].GetDiskShort() {
			out = append(out, fmt.Sprintf("the disk of %s is nearly full: it rejects appends, and its partitions move to other nodes where possible; free disk space on it", m.Name))
		}
		if out = append(out, reasonNotice(m, o.members[m.Id].reason)); o.relief[m.Id] > 0 {
			out = append(out, fmt.Sprintf("%s has been much busier than the other nodes, so it has given up %d of its primaries", m.Name, o.relief[m.Id]))
		}
	}
	if n := countFunc(st.Partitions, o.refuses); n > 0 {
		out = append(out, fmt.Sprintf("%d of %d partitions reject appends: their in-sync replicas are unreachable, or too few are left", n, len(st.Partitions)))
	}
	return without(out, "")
}

// replicasNotice explains why partitions have fewer replicas than the target, or returns "".
func replicasNotice(st *internalv1.ClusterState) string {
	serving := countFunc(st.Members, func(m *internalv1.Member) bool { return m.State == alive })
	var missing []string
	for _, m := range st.Members {
		if m.State == dead {
			missing = append(missing, m.Name)
		}
	}
	slices.Sort(missing)
	switch {
	case serving >= int(st.Replicas) || serving == 0:
		return ""
	case len(missing) > 0:
		return fmt.Sprintf("only %d of %d replicas are available without %s: start the missing nodes, or check their network; if a node "+
			"is permanently lost, remove it (millrace cluster remove NODE) and add another", serving, st.Replicas, strings.Join(missing, ", "))
	}
	return fmt.Sprintf("only %d of %d replicas are kept, one on each serving node; add nodes to reach the replication factor", serving, st.Replicas)
}

// reasonNotice explains why a member is unfit. It returns "" for the reasons that notices describes itself.
func reasonNotice(m *internalv1.Member, r reason) string {
	switch r {
	case reasonUnreachable:
		return fmt.Sprintf("%s is running, but the leader cannot reach it at %s, so it counts as down; check its firewall", m.Name, m.Grpc)
	case reasonSlow:
		return m.Name + " is slow: it takes seconds for work that other nodes do in milliseconds, so its primaries move to other nodes; check its disk and network"
	case reasonLossy:
		return m.Name + " is slow: its links lose packets, so commits bypass it where a majority remains; check its network"
	case reasonLagging:
		return m.Name + " is slow: it acknowledges writes much later than the other replicas, so commits bypass it where a majority remains; check its CPU limit, disk and network"
	case reasonUnsteady:
		return m.Name + " has been unstable since it came back, so other nodes replace it as primary and in-sync replica where possible until it is stable; check its load and network"
	}
	return ""
}
