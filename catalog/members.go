package catalog

import (
	"cmp"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

const (
	joining  = internalv1.MemberState_MEMBER_STATE_JOINING
	alive    = internalv1.MemberState_MEMBER_STATE_ALIVE
	suspect  = internalv1.MemberState_MEMBER_STATE_SUSPECT
	dead     = internalv1.MemberState_MEMBER_STATE_DEAD
	draining = internalv1.MemberState_MEMBER_STATE_DRAINING
	drained  = internalv1.MemberState_MEMBER_STATE_DRAINED
	removed  = internalv1.MemberState_MEMBER_STATE_REMOVED
)

// failoverRetry is the delay that a caller is advised to wait for a failover.
const failoverRetry = 50 * time.Millisecond

// StateName returns the name of a member state for users.
func StateName(s internalv1.MemberState) string {
	switch s {
	case joining:
		return "joining"
	case alive:
		return "alive"
	case suspect:
		return "suspect"
	case dead:
		return "dead"
	case draining:
		return "draining"
	case drained:
		return "drained"
	case removed:
		return "removed"
	}
	return "unknown"
}

func cloneMember(m *internalv1.Member) *internalv1.Member {
	return &internalv1.Member{
		Id: m.Id, Name: m.Name, Zone: m.Zone, Grpc: m.Grpc, Gossip: m.Gossip, Http: m.Http, Pg: m.Pg,
		Weight: m.Weight, State: m.State, Voter: m.Voter, Broker: m.Broker, Kafka: m.Kafka, MaintenanceUntilUs: m.MaintenanceUntilUs,
	}
}

func ValidateMember(m *internalv1.Member) error {
	switch {
	case m.Id == "" || len(m.Id) > MaxName:
		return fault.New(fault.Invalid, "a member's ID must have 1 to %d bytes, not %d", MaxName, len(m.Id))
	case m.Name == "" || len(m.Name) > MaxName || !utf8.ValidString(m.Name):
		return fault.New(fault.Invalid, "a node's name must have 1 to %d bytes of UTF-8, not %d; choose another with --name", MaxName, len(m.Name))
	case len(m.Zone) > MaxName || !utf8.ValidString(m.Zone):
		return fault.New(fault.Invalid, "a node's zone must have at most %d bytes of UTF-8, not %d; choose another with --zone", MaxName, len(m.Zone))
	case m.Grpc == "" || len(m.Grpc) > MaxAddress || len(m.Gossip) > MaxAddress || len(m.Http) > MaxAddress || len(m.Pg) > MaxAddress:
		return fault.New(fault.Invalid, "node %q: addresses must have 1 to %d bytes", OneLine(m.Name), MaxAddress)
	case !(m.Weight >= 0 && m.Weight <= 1e6): // also NaN
		return fault.New(fault.Invalid, "node %q: weight %v is not between 0 and 1000000", OneLine(m.Name), m.Weight)
	}
	return nil
}

// FindMember returns the member with an ID and its index, or nil and the index at which it belongs.
func FindMember(st *internalv1.ClusterState, id string) (int, *internalv1.Member) {
	return findMember(st.Members, id)
}

func findMember(members []*internalv1.Member, id string) (int, *internalv1.Member) {
	i, ok := slices.BinarySearchFunc(members, id, func(m *internalv1.Member, id string) int { return cmp.Compare(m.Id, id) })
	if !ok {
		return i, nil
	}
	return i, members[i]
}

// MemberNamed returns the member with a name or ID, or nil. It ignores removed members.
func MemberNamed(st *internalv1.ClusterState, nameOrID string) *internalv1.Member {
	var byID *internalv1.Member
	for _, m := range st.Members {
		switch {
		case m.State == removed:
		case m.Name == nameOrID:
			return m
		case m.Id == nameOrID:
			byID = m
		}
	}
	return byID
}

// setMember inserts or replaces a member.
func (t *topology) setMember(m *internalv1.Member) {
	if at, old := findMember(t.members.all(), m.Id); old != nil {
		t.members.put(at, m)
	} else {
		t.members.insert(at, m)
	}
}

func (t *topology) registerMember(r *internalv1.RegisterMember) error {
	in := r.Member
	if in == nil {
		return fault.New(fault.Invalid, "a registration must specify a member")
	}
	if r.ClusterId != "" && r.ClusterId != t.clusterID {
		return ForeignClusterError(r.ClusterId, t.clusterID)
	}
	if err := ValidateMember(in); err != nil {
		return err
	}
	_, old := findMember(t.members.all(), in.Id)
	if old != nil && old.State == removed {
		return fault.New(fault.Conflict, "node %q (%s) was removed from the cluster; to join again, start it with an empty data directory",
			old.Name, old.Id).WithReason(ReasonMemberRemoved)
	}
	// The name is freed before the limit is checked, so that a node can take its own place in a full cluster.
	if err := t.freeName(in); err != nil {
		return err
	}
	m := cloneMember(in)
	m.State, m.Voter, m.Broker, m.Kafka, m.MaintenanceUntilUs = joining, false, 0, "", old.GetMaintenanceUntilUs()
	if old != nil {
		m.State, m.Voter, m.Broker, m.Kafka = old.State, old.Voter, old.Broker, old.Kafka
		// A dead or drained node rejoins when it restarts.
		if old.State == dead || old.State == drained {
			m.State = joining
		}
	} else if err := t.checkMemberLimit(); err != nil {
		return err
	}
	t.res.Member, t.res.ClusterId = m, t.clusterID
	if old != nil && SameMember(old, m) {
		return nil
	}
	t.setMember(m)
	return nil
}

func SameMember(a, b *internalv1.Member) bool {
	return a.Name == b.Name && a.Zone == b.Zone && a.Grpc == b.Grpc && a.Gossip == b.Gossip && a.Http == b.Http && a.Pg == b.Pg &&
		a.Weight == b.Weight && a.State == b.State && a.Voter == b.Voter
}

func ForeignClusterError(own, other string) *fault.Error {
	return fault.New(fault.Conflict, "this node's data belongs to cluster %s, but --join points to cluster %s; start it with an empty data directory, or without --join", own, other).WithReason(ReasonForeignCluster)
}

func (t *topology) checkMemberLimit() error {
	n := 0
	for _, m := range t.members.all() {
		if m.State != removed {
			n++
		}
	}
	if n >= maxMembers || len(t.members.all()) >= MaxMemberRecords {
		return fault.New(fault.Exhausted, "the cluster has %d members (%d including removed ones); the limits are %d and %d",
			n, len(t.members.all()), maxMembers, MaxMemberRecords)
	}
	return nil
}

// freeName removes a dead or drained member that has the new member's name, because that node has returned with an empty data directory. A live member
// keeps its name.
func (t *topology) freeName(in *internalv1.Member) error {
	for _, m := range t.members.all() {
		if m.Name != in.Name || m.Id == in.Id || m.State == removed {
			continue
		}
		if m.State != dead && m.State != drained {
			return fault.New(fault.Exists, "the name %q belongs to another member (%s at %s, %s); choose another name for this node with --name",
				OneLine(in.Name), m.Id, m.Grpc, StateName(m.State)).WithReason(ReasonNameTaken)
		}
		if err := t.evict(m); err != nil {
			return err
		}
		return nil
	}
	return nil
}

func (t *topology) setMemberState(s *internalv1.SetMemberState) error {
	_, m := findMember(t.members.all(), s.Id)
	if m == nil {
		return fault.New(fault.NotFound, "no member has the id %s", OneLine(s.Id)).WithReason(ReasonUnknownMember)
	}
	t.res.Member = m
	if m.State == s.State {
		return nil
	}
	if m.State == removed {
		return fault.New(fault.Conflict, "node %q was removed from the cluster", m.Name).WithReason(ReasonMemberRemoved)
	}
	if len(s.From) > 0 && !slices.Contains(s.From, m.State) {
		return fault.New(fault.Conflict, "node %q is %s", m.Name, StateName(m.State)).WithReason(ReasonMemberState)
	}
	switch s.State {
	case joining, alive, dead:
	case draining:
		if !t.hasOtherLiveMember(m.Id) {
			return fault.New(fault.Conflict, "node %q is the last serving node; add another node before draining it", m.Name).
				WithReason(ReasonLastMember)
		}
	case drained:
		if n := replicaCount(t.partitions.all(), m.Id); n > 0 || m.Voter {
			return fault.New(fault.Conflict, "node %q still holds %d replicas (voter: %v)", m.Name, n, m.Voter).WithReason(ReasonMemberState)
		}
	default:
		return fault.New(fault.Invalid, "a member's state cannot be set to %s", StateName(s.State))
	}
	c := cloneMember(m)
	c.State = s.State
	t.setMember(c)
	t.res.Member = c
	return nil
}

// MaxMaintenance bounds one announcement of maintenance, so that a forgotten one does not leave partitions without a replica forever.
const MaxMaintenance = 7 * 24 * time.Hour

// setMaintenance sets the end of a member's maintenance. nowUs is the command's time.
func (t *topology) setMaintenance(s *internalv1.SetMaintenance, nowUs int64) error {
	_, m := findMember(t.members.all(), s.Id)
	switch {
	case m == nil || m.State == removed:
		return fault.New(fault.NotFound, "no member has the id %s", OneLine(s.Id)).WithReason(ReasonUnknownMember)
	case s.ForUs < 0 || s.ForUs > MaxMaintenance.Microseconds():
		return fault.New(fault.Invalid, "maintenance must last between 0 and 7 days; for a longer absence, drain node %q", m.Name)
	}
	m = cloneMember(m)
	if m.MaintenanceUntilUs = 0; s.ForUs > 0 {
		m.MaintenanceUntilUs = nowUs + s.ForUs
	}
	t.setMember(m)
	t.res.Member = m
	return nil
}

func (t *topology) hasOtherLiveMember(id string) bool {
	return slices.ContainsFunc(t.members.all(), func(m *internalv1.Member) bool { return m.Id != id && m.State == alive })
}

// ReplicaCount returns the number of partitions of which a member has a replica, including incomplete ones.
func ReplicaCount(st *internalv1.ClusterState, id string) int { return replicaCount(st.Partitions, id) }

func replicaCount(partitions []*internalv1.PartitionConfig, id string) int {
	n := 0
	for _, p := range partitions {
		if slices.Contains(p.Replicas, id) {
			n++
		}
	}
	return n
}

func (t *topology) removeMember(r *internalv1.RemoveMember) error {
	_, m := findMember(t.members.all(), r.Id)
	if m == nil {
		return fault.New(fault.NotFound, "no member has the id %s", OneLine(r.Id)).WithReason(ReasonUnknownMember)
	}
	if m.State == removed {
		t.res.Member = m
		return nil
	}
	if m.State != dead && m.State != drained && !r.Force {
		return fault.New(fault.Conflict, "node %q is %s; drain it first, or remove it with --force", m.Name, StateName(m.State)).
			WithReason(ReasonMemberState)
	}
	if !slices.ContainsFunc(t.members.all(), func(o *internalv1.Member) bool { return o.Id != m.Id && o.State != removed }) {
		return fault.New(fault.Conflict, "node %q is the only member of the cluster", m.Name).WithReason(ReasonLastMember)
	}
	return t.evict(m)
}

// evict removes m from every partition and marks it as removed. It fails if m is a primary, which must fail over first, or the only in-sync replica.
func (t *topology) evict(m *internalv1.Member) error {
	parts := slices.Clone(t.partitions.all())
	for i, p := range parts {
		if !slices.Contains(p.Replicas, m.Id) {
			continue
		}
		if len(p.InSync) == 1 && p.InSync[0] == m.Id {
			return fault.New(fault.Conflict, "node %q has the only complete replica of partition %d; keep it running until another replica has caught up", m.Name, p.Id).
				WithReason(ReasonLastInSync)
		}
		if p.Primary == m.Id {
			return fault.New(fault.Unavailable, "node %q is the primary of partition %d, which must fail over first", m.Name, p.Id).
				WithReason(ReasonStillPrimary).WithRetryAfter(failoverRetry)
		}
		c := ClonePartition(p)
		c.Replicas, c.InSync = without(p.Replicas, m.Id), without(p.InSync, m.Id)
		c.Epoch, c.EpochIndex = p.Epoch+1, t.index
		if c.HandoverTo == m.Id {
			c.HandoverTo = ""
		}
		parts[i] = c
	}
	t.partitions.replaceAll(parts)
	c := cloneMember(m)
	c.State, c.Voter = removed, false
	t.setMember(c)
	t.res.Member = c
	return nil
}

// VoterCount returns the number of voters for a cluster of n usable members.
func VoterCount(n int) int {
	switch {
	case n >= 5:
		return 5
	case n >= 3:
		return 3
	}
	return n
}

// SetVoters copies the voters of the Raft configuration that was committed at index into Member.voter.
func SetVoters(st *internalv1.ClusterState, index uint64, voters []string) *internalv1.ClusterState {
	var out *internalv1.ClusterState
	for i, m := range st.Members {
		if voter := slices.Contains(voters, m.Id); voter != m.Voter {
			if out == nil {
				out = fork(st)
				out.Members, out.Index = slices.Clone(st.Members), index
			}
			c := cloneMember(m)
			c.Voter = voter
			out.Members[i] = c
		}
	}
	if out == nil {
		return st
	}
	return out
}

// registerBroker records a member's Kafka address, and assigns its permanent broker ID.
func (t *topology) registerBroker(r *internalv1.RegisterBroker) error {
	_, m := findMember(t.members.all(), r.Id)
	switch {
	case m == nil:
		return fault.New(fault.NotFound, "no member has the id %s", OneLine(r.Id)).WithReason(ReasonUnknownMember)
	case m.State == removed:
		return fault.New(fault.Conflict, "node %q was removed from the cluster", m.Name).WithReason(ReasonMemberRemoved)
	case len(r.Kafka) > MaxAddress:
		return fault.New(fault.Invalid, "node %q: addresses must have 1 to %d bytes", m.Name, MaxAddress)
	}
	t.res.Member = m
	if m.Broker != 0 && m.Kafka == r.Kafka {
		return nil
	}
	m = cloneMember(m)
	if m.Broker == 0 {
		*t.lastBroker++
		m.Broker = *t.lastBroker
	}
	m.Kafka = r.Kafka
	t.setMember(m)
	t.res.Member = m
	return nil
}
