package kafka

import (
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/server/kafka/consumers"
	"github.com/millrace/millrace/server/kafka/group"
)

// A group's consumers may go over to group.protocol=consumer one by one. With the first of them the coordinator assigns the partitions, to those that still
// speak the classic protocol too: they hear of it in its words. That stays so until the group is empty.

// upgrade has the coordinator assign the group's partitions from now on. It reports whether it can: whether all members are consumers, and not too many.
func (g *consumerGroup) upgrade(now time.Time) bool {
	gc, rec := g.lead.coord, g.members.Record()
	if len(rec.Members) >= gc.consumersConfig.MaxMembers {
		return false
	}
	var members []consumers.Member
	for _, m := range rec.Members {
		if rec.ProtocolType != group.Consumers || len(m.Protocols) == 0 {
			return false
		}
		h, ok := gc.fromClassic(m.Protocols[0].Metadata)
		if !ok {
			return false
		}
		h.Member, h.Instance, h.Client, h.Host = m.Id, m.Instance, m.Client, m.Host
		h.Rebalance, h.Classic = time.Duration(m.RebalanceMs)*time.Millisecond, &consumers.Classic{Session: time.Duration(m.SessionMs) * time.Millisecond}
		members = append(members, consumers.Member{Heartbeat: h, Has: gc.view.topics().partitions(group.Assigned(m.Assignment))})
	}
	g.consumers = consumers.Upgrade(gc.consumersConfigOf(g.name), g.saveConsumers, rec.Generation, members, now)
	g.members.Drop(kerr.RebalanceInProgress) // who waits for a generation joins again
	g.members = group.New(gc.groupConfig, g.save)
	return true
}

// becomeClassic has the members assign the partitions again, when nobody is left for whom the coordinator does.
func (g *consumerGroup) becomeClassic(now time.Time) {
	if g.consumers != nil && g.consumers.Len() == 0 {
		g.members = group.New(g.lead.coord.groupConfig, g.save)
		g.members.Restore(&internalv1.GroupRecord{Generation: g.consumers.Epoch(), EmptySinceMs: g.consumers.EmptySince().UnixMilli()}, now)
		g.consumers = nil
	}
}

// fromClassic converts the subscription with which a member of the classic protocol joins.
func (gc *groupCoordinator) fromClassic(metadata []byte) (h consumers.Heartbeat, ok bool) {
	var m kmsg.ConsumerMemberMetadata
	if m.ReadFrom(metadata) != nil {
		return h, false
	}
	owned := map[string][]int32{}
	for _, t := range m.OwnedPartitions {
		owned[t.Topic] = t.Partitions
	}
	return consumers.Heartbeat{
		Epoch: consumers.Joins, Rack: m.Rack, Names: append([]string{}, m.Topics...), Owned: append([]consumers.Partition{}, gc.view.topics().partitions(owned)...),
	}, true
}

// partitions returns those of topics that exist.
func (t *topics) partitions(byTopic map[string][]int32) (out []consumers.Partition) {
	for name, partitions := range byTopic {
		if topic := t.byName[name]; topic != nil {
			for _, i := range partitions {
				out = append(out, consumers.Partition{Topic: topic.id, Index: i})
			}
		}
	}
	return out
}

// joinConsumers has a member of the classic protocol join a group whose partitions the coordinator assigns.
func (g *consumerGroup) joinConsumers(now time.Time, c *client, q group.Join, reply func(group.JoinReply)) {
	gc := g.lead.coord
	refuse := func(err *kerr.Error) { reply(group.JoinReply{Err: err, Member: q.Member, Generation: -1}) }
	if q.Session < gc.groupConfig.MinSession || q.Session > gc.groupConfig.MaxSession {
		refuse(kerr.InvalidSessionTimeout)
		return
	}
	if q.ProtocolType != group.Consumers || len(q.Protocols) == 0 {
		refuse(kerr.InconsistentGroupProtocol)
		return
	}
	h, ok := gc.fromClassic(q.Protocols[0].Metadata)
	if !ok {
		refuse(kerr.InconsistentGroupProtocol)
		return
	}
	if h.Member = q.Member; h.Member == "" {
		if h.Member = q.NewID; q.NeedsID && q.Instance == "" {
			reply(group.JoinReply{Err: kerr.MemberIDRequired, Member: q.NewID, Generation: -1})
			return
		}
	}
	h.Instance, h.Client, h.Host, h.Rebalance, h.Classic = q.Instance, q.Client, q.Host, q.Rebalance, &consumers.Classic{Session: q.Session}
	g.consumers.Heartbeat(now, h, visible{gc.view.topics(), c}, func(r consumers.Reply) {
		if r.Err != nil {
			refuse(r.Err.Code)
			return
		}
		// There is no leader: nobody has to assign.
		reply(group.JoinReply{Member: r.Member, Generation: r.Epoch, ProtocolType: group.Consumers, Protocol: q.Protocols[0].Name})
	})
}

// syncConsumers tells such a member what it has.
func (g *consumerGroup) syncConsumers(now time.Time, q group.Sync) group.SyncReply {
	partitions, err := g.consumers.Sync(now, q.Member, q.Instance, q.Generation)
	if err != nil {
		return group.SyncReply{Err: err}
	}
	var a kmsg.ConsumerMemberAssignment
	for _, t := range g.lead.coord.view.topics().assignment(partitions).TopicPartitions {
		a.Topics = append(a.Topics, kmsg.ConsumerMemberAssignmentTopic{Topic: t.Topic, Partitions: t.Partitions})
	}
	return group.SyncReply{ProtocolType: group.Consumers, Protocol: q.Protocol, Assignment: a.AppendTo(nil)}
}
