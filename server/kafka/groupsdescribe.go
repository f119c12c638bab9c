package kafka

import (
	"context"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// Types of groups: by who assigns the partitions, the members or the coordinator.
const (
	classic    = "classic"
	serverSide = "consumer"
)

// groupOperations is what who may use a group may do with it.
const groupOperations = 1<<kmsg.ACLOperationRead | 1<<kmsg.ACLOperationDelete | 1<<kmsg.ACLOperationDescribe

// dead is the state of a group that doesn't exist.
const dead = "Dead"

// describeGroups returns the members of classic groups and their assignments.
func (gc *groupCoordinator) describeGroups(ctx context.Context, _ *client, req *kmsg.DescribeGroupsRequest) *kmsg.DescribeGroupsResponse {
	resp := req.ResponseKind().(*kmsg.DescribeGroupsResponse)
	for _, name := range req.Groups {
		r := kmsg.NewDescribeGroupsResponseGroup()
		r.Group, r.State = name, dead
		if req.IncludeAuthorizedOperations {
			r.AuthorizedOperations = groupOperations
		} else {
			r.AuthorizedOperations = math.MinInt32
		}
		err := gc.lookAtGroup(ctx, name, func(_ time.Time, g *consumerGroup) {
			if g == nil || g.consumers != nil || g.share != nil {
				if req.Version >= 6 {
					r.ErrorCode, r.ErrorMessage = kerr.GroupIDNotFound.Code, groupNotFound(name, g, "classic")
				}
				return
			}
			d := g.members.Describe()
			r.State, r.ProtocolType, r.Protocol = d.State.String(), d.ProtocolType, d.Protocol
			for _, m := range d.Members {
				rm := kmsg.NewDescribeGroupsResponseGroupMember()
				rm.MemberID, rm.InstanceID, rm.ClientID, rm.ClientHost = m.ID, optional(m.Instance), m.Client, m.Host
				rm.ProtocolMetadata, rm.MemberAssignment = m.Metadata, m.Assignment
				r.Members = append(r.Members, rm)
			}
		})
		if err != nil {
			r.ErrorCode = err.Code
		}
		resp.Groups = append(resp.Groups, r)
	}
	return resp
}

// listGroups lists the groups that this node coordinates; tools ask every broker.
func (gc *groupCoordinator) listGroups(_ context.Context, c *client, req *kmsg.ListGroupsRequest) *kmsg.ListGroupsResponse {
	resp := req.ResponseKind().(*kmsg.ListGroupsResponse)
	named := func(filter []string, name string) bool {
		return len(filter) == 0 || slices.ContainsFunc(filter, func(f string) bool { return strings.EqualFold(f, name) })
	}
	topics := gc.view.topics()
	for _, l := range gc.leads() {
		l.mu.Lock()
		for name, g := range l.groups {
			d := g.presence(topics)
			if is, _ := topics.ofSource(name); !is && g.admits(c.is.Identity, false) && named(req.StatesFilter, d.state) && named(req.TypesFilter, d.kind) {
				r := kmsg.NewListGroupsResponseGroup()
				r.Group, r.ProtocolType, r.GroupState, r.GroupType = name, d.protocolType, d.state, d.kind
				resp.Groups = append(resp.Groups, r)
			}
		}
		l.mu.Unlock()
	}
	slices.SortFunc(resp.Groups, func(a, b kmsg.ListGroupsResponseGroup) int { return strings.Compare(a.Group, b.Group) })
	return resp
}

// groupNotFound explains why a group cannot be described in a protocol. Java's admin client tries both, and shows the first text.
func groupNotFound(name string, g *consumerGroup, protocol string) *string {
	if g == nil {
		return new("Group " + name + " not found.")
	}
	return new("Group " + name + " is not a " + protocol + " group.")
}

// groupsHere describes the groups that this node coordinates, with the partitions that have offsets or a member.
func (gc *groupCoordinator) groupsHere() []*internalv1.GroupRow {
	var out []*internalv1.GroupRow
	topics := gc.view.topics()
	for _, l := range gc.leads() {
		l.mu.Lock()
		for name, g := range l.groups {
			if is, _ := topics.ofSource(name); !is && g.share == nil { // SHOW QUEUES lists the share groups
				out = append(out, g.row(name, topics))
			}
		}
		l.mu.Unlock()
	}
	return out
}

func (g *consumerGroup) row(name string, topics *topics) *internalv1.GroupRow {
	d := g.presence(topics)
	row := &internalv1.GroupRow{Group: name, State: d.state, ProtocolType: d.protocolType, Protocol: d.protocol, Members: int32(len(d.members)), Owner: g.owner}
	at := map[place]*internalv1.GroupRowOffset{}
	entry := func(p place) *internalv1.GroupRowOffset {
		if at[p] == nil {
			at[p] = &internalv1.GroupRowOffset{Topic: p.topic, Partition: p.partition, Offset: -1}
			row.Offsets = append(row.Offsets, at[p])
		}
		return at[p]
	}
	for _, p := range g.livePlaces(topics) {
		e, o := entry(p), g.alive(topics, p)
		e.Offset, e.CommittedMs = o.Offset, o.CommittedMs
	}
	for _, m := range d.members {
		for t, partitions := range m.has {
			topic := topics.byName[t]
			for _, i := range partitions {
				if topic != nil && topic.has(i) {
					e := entry(place{t, i})
					e.Member, e.Client, e.Host = m.id, m.client, strings.TrimPrefix(m.host, "/")
				}
			}
		}
	}
	return row
}
