package coordinator

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// Short names for the member states.
const (
	joining  = internalv1.MemberState_MEMBER_STATE_JOINING
	alive    = internalv1.MemberState_MEMBER_STATE_ALIVE
	suspect  = internalv1.MemberState_MEMBER_STATE_SUSPECT
	dead     = internalv1.MemberState_MEMBER_STATE_DEAD
	draining = internalv1.MemberState_MEMBER_STATE_DRAINING
	drained  = internalv1.MemberState_MEMBER_STATE_DRAINED
	removed  = internalv1.MemberState_MEMBER_STATE_REMOVED
)

// without returns a copy of the member IDs that lacks id.
func without(members []string, id string) []string {
	return slices.DeleteFunc(slices.Clone(members), func(m string) bool { return m == id })
}

// checkRegistration keeps a second node from taking the name of one that lives, and lets it have the name of one that
// doesn't: the recorded state may be some seconds old, so the holder is asked.
func (l *leadership) checkRegistration(ctx context.Context, r *internalv1.RegisterMember) error {
	if r.Member == nil {
		return nil // the applier says so
	}
	if err := cmp.Or(l.checkJoiner(r.Member), l.c.checkEncryption(r.Member)); err != nil {
		return err
	}
	if err := l.checkTwin(ctx, r.Member); err != nil {
		return err
	}
	l.c.trans.met(raft.ServerID(r.Member.Id)) // it waits for the state
	st := l.c.State()
	holder := slices.IndexFunc(st.Members, func(m *internalv1.Member) bool {
		return m.State != removed && m.Name == r.Member.Name && m.Id != r.Member.Id
	})
	if holder < 0 {
		return nil
	}
	m := st.Members[holder]
	if _, known := catalog.FindMember(st, r.Member.Id); known != nil && known.State != removed && known.Name != m.Name {
		return mixedUp(known, m)
	}
	if m.State == dead {
		return l.checkSuccession(m)
	}
	if m.State == drained || m.Id == string(l.c.id.node) {
		return nil
	}
	if id := ids.NodeID(m.Id); l.isUp(id) {
		if l.probe(id, l.c.cfg.Detection.ProbeTimeout) == probeOK {
			return nil // the applier refuses
		}
		return l.unjudged(m, fmt.Sprintf("the name %q belongs to %s, which", catalog.OneLine(m.Name), m.Id))
	}
	if _, err := l.propose(ctx, setMemberState(m.Id, dead, alive, joining, draining)); err != nil {
		return err
	}
	return l.checkSuccession(m)
}

// mixedUp refuses a member the name of another one, which may only be off for a while. The name of a dead node is for a new one that takes its place, and the dead one is
// removed for it: so two machines whose disks, or settings, were swapped would lose the copies of one of them.
func mixedUp(m, holder *internalv1.Member) error {
	return fault.New(fault.Exists, "this data directory belongs to node %q, but the name %q belongs to another node (%s at %s); check whether "+
		"disks or settings were mixed up. Start this node with --name %s, or remove the other node from the cluster first", m.Name, holder.Name, holder.Id, holder.Grpc, m.Name).WithReason(catalog.ReasonNameTaken)
}

// unjudged lets a member that doesn't answer be judged soon, and returns the error that has the caller try again until then.
func (l *leadership) unjudged(m *internalv1.Member, who string) error {
	l.mu.Lock()
	l.tracker.streamEnded(ids.NodeID(m.Id))
	l.mu.Unlock()
	signal(l.kick)
	return fault.New(fault.Unavailable, "%s is not responding; retrying until it is declared dead", who).WithReason(ReasonNoLeader).WithRetryAfter(retryStep)
}

func (l *leadership) isUp(id ids.NodeID) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.tracker.up(id)
}

// removeMember is Coordinator.Remove on the leading node.
func (l *leadership) removeMember(ctx context.Context, nameOrID string, force bool) (*internalv1.CommandResult, error) {
	st := l.c.State()
	m := catalog.MemberNamed(st, nameOrID)
	if m == nil {
		if _, old := catalog.FindMember(st, nameOrID); old != nil { // removed already
			return &internalv1.CommandResult{Index: st.Index, Member: old}, nil
		}
		return nil, unknownNode(nameOrID)
	}
	id := ids.NodeID(m.Id)
	lives := m.State != dead && m.State != drained && (id == l.c.id.node || l.isUp(id))
	if lives && !force && id != l.c.id.node && l.probe(id, l.c.cfg.Detection.ProbeTimeout) != probeOK {
		return nil, l.unjudged(m, fmt.Sprintf("node %q", m.Name))
	}
	if lives && !force {
		return nil, fault.New(fault.Conflict, "node %q is %s; drain it first, or remove it with --force", m.Name, catalog.StateName(m.State)).
			WithReason(catalog.ReasonMemberState)
	}
	if id == l.c.id.node && lives {
		if err := l.c.answer(l.c.raft.LeadershipTransfer()); err != nil {
			return nil, fault.Wrap(fault.Conflict, err, "node %q is the cluster's leader, and no other node can take over", m.Name).WithReason(catalog.ReasonLastMember)
		}
		return nil, fault.New(fault.NotPrimary, "leadership has moved").WithReason(ReasonNotLeader).WithRetryAfter(retryStep)
	}
	if lives {
		if err := l.decidesWithout(m); err != nil {
			return nil, err
		}
	}
	if id != l.c.id.node && slices.ContainsFunc(st.Partitions, func(p *internalv1.PartitionConfig) bool { return p.Primary == m.Id }) {
		l.mu.Lock()
		l.tracker.condemn(id, time.Now())
		l.mu.Unlock()
		signal(l.kick)
	}
	loss, err := checkViewLoss(st, l.outlook(), m, force)
	if err != nil {
		return nil, err
	}
	res, err := l.propose(ctx, &internalv1.Command{Op: &internalv1.Command_RemoveMember{
		RemoveMember: &internalv1.RemoveMember{Id: m.Id, Force: true},
	}})
	if err != nil {
		return nil, err
	}
	return &internalv1.CommandResult{Index: res.Index, Member: res.Member, Notice: loss}, nil
}

// decidesWithout refuses to remove a member that lives where the voters that are left couldn't elect a leader: nobody could make that undone.
func (l *leadership) decidesWithout(m *internalv1.Member) error {
	f := l.c.raft.GetConfiguration()
	if err := f.Error(); err != nil {
		return err
	}
	o, self := l.outlook(), string(l.c.id.node)
	servers := f.Configuration().Servers
	if majorityWithout(servers, m.Id, self, o) {
		return nil
	}
	var missing []string
	for _, s := range servers {
		if id := string(s.ID); s.Suffrage == raft.Voter && id != m.Id && id != self && o.silent[id] {
			missing = append(missing, l.name(id))
		}
	}
	if len(missing) == 0 { // the reason makes Propose repeat the command
		return fault.New(fault.Unavailable, "node %q cannot be removed until the other nodes have reported to the new leader; retry", m.Name).
			WithReason(ReasonNoLeader).WithRetryAfter(retryStep)
	}
	return fault.New(fault.Conflict, "node %q cannot be removed while %s is unreachable, because the cluster would lose its quorum; restart or remove the unreachable nodes first",
		m.Name, strings.Join(missing, ", ")).WithReason(catalog.ReasonMemberState)
}

// overview is what only the leader knows.
func (l *leadership) overview() *internalv1.ClusterOverview {
	st, o := l.c.State(), l.outlook()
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
		ms := &internalv1.MemberStatus{Id: m.Id, State: m.State, Lagging: o.lagging[m.Id]}
		if m.State != removed {
			life := l.tracker.life(ids.NodeID(m.Id))
			ms.Report, ms.Slow = life.report, o.slow[m.Id] || o.unsteady[m.Id] && !o.down[m.Id]
			if ms.Delay = l.tracker.delayOf(ids.NodeID(m.Id)); ms.Delay != "" {
				out.Notices = append(out.Notices, fmt.Sprintf("%s is slow: %s; check its CPU limit, disk and network, or drain it", m.Name, ms.Delay))
			}
			for p := range o.severed {
				switch {
				case !o.apart[m.Id]:
				case p[0] == m.Id:
					ms.Apart = append(ms.Apart, p[1])
				case p[1] == m.Id:
					ms.Apart = append(ms.Apart, p[0])
				}
			}
			if m.Id != out.Leader {
				if s := l.tracker.state(m, o.now); s != dead || m.State == dead {
					ms.State = s
				} else {
					ms.State = suspect // until the log has it: what asks for a dead member is refused before
				}
				ms.SilentUs = uint64(max(o.now.Sub(life.sign), 0).Microseconds())
			}
		}
		out.Members = append(out.Members, ms)
	}
	return out
}

// notices tells users what is not as configured.
func notices(st *internalv1.ClusterState, o *outlook) []string {
	var out []string
	serving := 0
	var missing []string
	for _, m := range st.Members {
		switch m.State {
		case alive:
			serving++
		case dead:
			missing = append(missing, m.Name)
		}
	}
	switch n := int(st.Replicas); {
	case serving >= n || serving == 0:
	case len(missing) > 0:
		slices.Sort(missing)
		out = append(out, fmt.Sprintf("only %d of %d replicas are available without %s: start the missing nodes, or check their network; if a node "+
			"is permanently lost, remove it (millrace cluster remove NODE) and add another", serving, n, strings.Join(missing, ", ")))
	default:
		out = append(out, fmt.Sprintf("only %d of %d replicas are kept, one on each serving node; add nodes to reach the replication factor", serving, n))
	}
	for _, m := range st.Members {
		if o.shut[m.Id] && m.State != removed {
			out = append(out, fmt.Sprintf("%s is running, but the leader cannot reach it at %s, so it counts as down; check its firewall", m.Name, m.Grpc))
		}
	}
	for _, p := range slices.SortedFunc(maps.Keys(o.severed), func(x, y severed) int { return slices.Compare(x[:], y[:]) }) {
		_, a := catalog.FindMember(st, p[0])
		_, b := catalog.FindMember(st, p[1])
		if o.apart[p[0]] {
			a, b = b, a
		}
		out = append(out, fmt.Sprintf("%s and %s are running but cannot reach each other, so %s has no primaries for now; check the network and the firewalls between them", a.GetName(), b.GetName(), b.GetName()))
	}
	for _, m := range st.Members {
		if o.short[m.Id] && m.State != removed {
			out = append(out, fmt.Sprintf("the disk of %s is nearly full: it rejects appends, and its primaries move to other nodes where possible; free disk space on it", m.Name))
		}
	}
	for _, m := range st.Members {
		if o.slow[m.Id] && m.State != removed {
			out = append(out, fmt.Sprintf("%s is slow: it takes seconds for work that other nodes do in milliseconds, so its primaries have moved to other nodes; check its disk and network", m.Name))
		} else if o.lagging[m.Id] && m.State != removed {
			out = append(out, fmt.Sprintf("%s is slow: it acknowledges writes much later than the other replicas, so commits bypass it where a majority remains; check its CPU limit, disk and network", m.Name))
		}
	}
	for _, m := range st.Members {
		if o.unsteady[m.Id] && !o.down[m.Id] && m.State != removed {
			out = append(out, fmt.Sprintf("%s has been unstable since it came back, so other nodes replace it as primary and in-sync replica where possible until it is stable; check its load and network", m.Name))
		}
	}
	short := 0
	for _, p := range st.Partitions {
		if p.Primary == "" || o.down[p.Primary] || o.refusing[progressKey{p.Id, p.Primary}] {
			short++
		}
	}
	if short > 0 {
		out = append(out, fmt.Sprintf("%d of %d partitions reject appends: their in-sync replicas are unreachable, or too few are left", short, len(st.Partitions)))
	}
	return out
}
