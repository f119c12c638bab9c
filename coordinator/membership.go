package coordinator

import (
	"cmp"
	"context"
	"fmt"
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

// countFunc returns the number of elements for which f is true.
func countFunc[E any](list []E, f func(E) bool) (n int) {
	for _, e := range list {
		if f(e) {
			n++
		}
	}
	return n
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
	loss, err := checkViewLoss(st, l.observe(), m, force)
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
	o, self := l.observe(), string(l.c.id.node)
	servers := f.Configuration().Servers
	if majorityWithout(servers, m.Id, self, o) {
		return nil
	}
	var missing []string
	for _, s := range servers {
		if id := string(s.ID); s.Suffrage == raft.Voter && id != m.Id && id != self && (o.members[id].state == stateSuspect || o.down(id)) {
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
