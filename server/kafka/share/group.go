// Package share has the parts of share groups (KIP-932) that need no I/O or clock: membership, sessions, and the conversion of records and
// acknowledgements. Package queues has the state of the records.
//
// Every member is assigned all partitions of its topics. Records are locked one by one, so no assignment needs to be revoked, and none is stored:
// after a failover, the members join the new coordinator.
package share

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
)

// The limits of a group.
const (
	MaxMembers = 1000
	MaxTopics  = 1000 // of one member
)

// The epochs with which a member joins and leaves.
const (
	Joins  = 0
	Leaves = -1
)

// Topic is a topic with all its partitions.
type Topic struct {
	ID         [16]byte
	Name       string
	Partitions int
}

// Member is a member of a group.
type Member struct {
	ID, Client, Host string
	Rack             *string
	Epoch            int32
	Topics           []string // in a heartbeat, nil means unchanged
	Assigned         []Topic

	previous int32 // the epoch that the member has if it has missed the last response
	expires  time.Time
}

// Group is a share group. The zero value has no members.
type Group struct {
	Epoch   int32
	members map[string]*Member
}

// Heartbeat processes a heartbeat. find returns the topics that can be assigned. send reports whether the response needs the assignment.
func (g *Group) Heartbeat(expires time.Time, h Member, find func(name string) (Topic, bool)) (now Member, send bool, err *kerr.Error) {
	m := g.members[h.ID]
	switch {
	case m == nil && h.Epoch != Joins:
		return h, false, kerr.UnknownMemberID
	case m == nil && len(g.members) >= MaxMembers:
		return h, false, kerr.GroupMaxSizeReached
	case h.Epoch == Leaves:
		delete(g.members, h.ID)
		g.Epoch++
		return h, false, nil
	case h.Epoch == Joins:
		if m = new(h); g.members == nil {
			g.members = map[string]*Member{}
		}
		g.members[h.ID] = m
	case h.Epoch != m.Epoch && h.Epoch != m.previous:
		return h, false, kerr.FencedMemberEpoch
	}
	if m.expires = expires; h.Topics != nil {
		m.Topics = slices.Compact(slices.Sorted(slices.Values(h.Topics)))
	}
	var assigned []Topic
	for _, name := range m.Topics {
		if t, ok := find(name); ok {
			assigned = append(assigned, t)
		}
	}
	if h.Epoch == Joins || !slices.Equal(assigned, m.Assigned) {
		g.Epoch++
	}
	m.Assigned, m.previous, m.Epoch = assigned, h.Epoch, g.Epoch
	return *m, m.Epoch != h.Epoch || h.Topics != nil, nil
}

// Expire removes the members whose sessions have timed out.
func (g *Group) Expire(now time.Time) {
	had := len(g.members)
	if maps.DeleteFunc(g.members, func(_ string, m *Member) bool { return now.After(m.expires) }); len(g.members) < had {
		g.Epoch++
	}
}

// Len returns the number of members.
func (g *Group) Len() int { return len(g.members) }

// Subscription returns the topics of a member.
func (g *Group) Subscription(member string) []string {
	if m := g.members[member]; m != nil {
		return m.Topics
	}
	return nil
}

// Members returns the members by ID. The caller must not modify them.
func (g *Group) Members() []*Member {
	return slices.SortedFunc(maps.Values(g.members), func(a, b *Member) int { return strings.Compare(a.ID, b.ID) })
}

// State returns Kafka's name for the state of the group.
func (g *Group) State() string {
	if len(g.members) == 0 {
		return "Empty"
	}
	return "Stable"
}
