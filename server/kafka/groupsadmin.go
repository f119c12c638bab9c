package kafka

import (
	"context"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/cluster/journal"
	"github.com/millrace/millrace/server/kafka/group"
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

// describeGroups tells who is in groups, and what they have.
func (s *Server) describeGroups(ctx context.Context, _ *client, req *kmsg.DescribeGroupsRequest) *kmsg.DescribeGroupsResponse {
	resp := req.ResponseKind().(*kmsg.DescribeGroupsResponse)
	for _, name := range req.Groups {
		r := kmsg.NewDescribeGroupsResponseGroup()
		r.Group, r.State = name, dead
		if req.IncludeAuthorizedOperations {
			r.AuthorizedOperations = groupOperations
		} else {
			r.AuthorizedOperations = math.MinInt32
		}
		err := s.lookAtGroup(ctx, name, func(_ time.Time, g *consumerGroup) {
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
func (s *Server) listGroups(_ context.Context, c *client, req *kmsg.ListGroupsRequest) *kmsg.ListGroupsResponse {
	resp := req.ResponseKind().(*kmsg.ListGroupsResponse)
	named := func(filter []string, name string) bool {
		return len(filter) == 0 || slices.ContainsFunc(filter, func(f string) bool { return strings.EqualFold(f, name) })
	}
	topics := s.topics()
	for _, l := range s.groupLeads() {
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

// deleteGroups forgets groups without members, with their offsets.
func (s *Server) deleteGroups(ctx context.Context, _ *client, req *kmsg.DeleteGroupsRequest) *kmsg.DeleteGroupsResponse {
	resp := req.ResponseKind().(*kmsg.DeleteGroupsResponse)
	for _, name := range req.Groups {
		refused, written := s.unsubscribeAll(ctx, name), make(chan error, 1)
		err := s.enterGroup(ctx, name, false, true, func(_ time.Time, g *consumerGroup) {
			switch {
			case refused != nil:
			case g == nil:
				refused = kerr.GroupIDNotFound
			case !g.vacant():
				refused = kerr.NonEmptyGroup
			default:
				g.forget(func(err error) { written <- err })
				return
			}
			written <- nil
		})
		r := kmsg.NewDeleteGroupsResponseGroup()
		r.Group = name
		if err == nil {
			if err = s.wait(ctx, written); err == nil {
				err = refused
			}
		}
		if r.ErrorCode = codeOf(err); err != nil {
			r.ErrorMessage = &err.Description
		}
		resp.Groups = append(resp.Groups, r)
	}
	return resp
}

// wait waits for an entry of the journal.
func (s *Server) wait(ctx context.Context, written <-chan error) *kerr.Error {
	select {
	case err := <-written:
		if err != nil {
			return coordinatorError(err)
		}
		return nil
	case <-ctx.Done():
		return kerr.RequestTimedOut
	}
}

// forget deletes the group with all that the journal has of it. One that is made anew meanwhile comes behind it there.
func (g *consumerGroup) forget(done func(error)) {
	entries := []journal.Entry{{Key: groupKey(keyMembers, g.name)}}
	for at := range g.offsets {
		entries = append(entries, journal.Entry{Key: offsetKey(g.name, at)})
	}
	for producer, t := range g.pending {
		for at := range t {
			entries = append(entries, journal.Entry{Key: pendingKey(g.name, at, producer)})
		}
	}
	g.stored, g.owner, g.share = false, 0, nil
	clear(g.offsets)
	clear(g.pending)
	g.members, g.consumers = group.New(g.lead.srv.groupConfig, g.save), nil
	g.lead.lead.Append(entries, done)
}

// offsetDelete forgets offsets of partitions that no member consumes.
func (s *Server) offsetDelete(ctx context.Context, c *client, req *kmsg.OffsetDeleteRequest) *kmsg.OffsetDeleteResponse {
	resp := req.ResponseKind().(*kmsg.OffsetDeleteResponse)
	written := make(chan error, 1)
	var refused *kerr.Error
	topics := s.topics()
	err := s.inGroup(ctx, req.Group, false, func(_ time.Time, g *consumerGroup) {
		if g == nil {
			refused = kerr.GroupIDNotFound
			written <- nil
			return
		}
		consumed, ok := g.subscribed()
		if !ok {
			refused = kerr.NonEmptyGroup
			written <- nil
			return
		}
		var gone []place
		for _, t := range req.Topics {
			r := kmsg.NewOffsetDeleteResponseTopic()
			r.Topic = t.Topic
			for _, p := range t.Partitions {
				rp := kmsg.NewOffsetDeleteResponseTopicPartition()
				rp.Partition = p.Partition
				switch topic := topics.byName[t.Topic]; {
				case c.checkTopic(topic, t.Topic) != nil:
					rp.ErrorCode = kerr.TopicAuthorizationFailed.Code
				case topic == nil || !topic.has(p.Partition):
					rp.ErrorCode = kerr.UnknownTopicOrPartition.Code
				case consumed(t.Topic):
					rp.ErrorCode = kerr.GroupSubscribedToTopic.Code
				default:
					for _, at := range topic.placesOf(p.Partition) {
						if at.topic == t.Topic && topics.ownerOf(at, g.offsets[at]) == nil || topic.owns(g.offsets[at]) {
							gone = append(gone, at)
						}
					}
				}
				r.Partitions = append(r.Partitions, rp)
			}
			resp.Topics = append(resp.Topics, r)
		}
		g.remove(gone, func(err error) { written <- err })
	})
	if err == nil {
		if err = s.wait(ctx, written); err == nil {
			err = refused
		}
	}
	if resp.ErrorCode = codeOf(err); err != nil {
		resp.Topics = nil
	}
	return resp
}

// remove forgets offsets.
func (g *consumerGroup) remove(gone []place, done func(error)) {
	if len(gone) == 0 {
		done(nil)
		return
	}
	entries := make([]journal.Entry, len(gone))
	for i, at := range gone {
		entries[i].Key = offsetKey(g.name, at)
	}
	g.lead.lead.Append(entries, func(err error) {
		if err == nil {
			g.lead.mu.Lock()
			for _, at := range gone {
				g.set(at, nil)
			}
			g.lead.mu.Unlock()
		}
		done(err)
	})
}

// groupNotFound explains why a group cannot be described in a protocol. Java's admin client tries both, and shows the first text.
func groupNotFound(name string, g *consumerGroup, protocol string) *string {
	if g == nil {
		return new("Group " + name + " not found.")
	}
	return new("Group " + name + " is not a " + protocol + " group.")
}
