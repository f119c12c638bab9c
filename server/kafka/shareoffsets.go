package kafka

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/retry"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

func (s *shareGroupService) describeShareGroupOffsets(ctx context.Context, c *client, req *kmsg.DescribeShareGroupOffsetsRequest) *kmsg.DescribeShareGroupOffsetsResponse {
	resp := req.ResponseKind().(*kmsg.DescribeShareGroupOffsetsResponse)
	topics := s.view.topics()
	for _, g := range req.Groups {
		r := kmsg.DescribeShareGroupOffsetsResponseGroup{GroupID: g.GroupID}
		subscribed, wanted := topics.subscriptions()[g.GroupID], g.Topics
		for _, t := range topics.all {
			if sub, ok := subscribed[t]; ok && g.Topics == nil && c.sees(t) && (!sub.redriven || sub.def.RedriveTick != 0) {
				wanted = append(wanted, kmsg.DescribeShareGroupOffsetsRequestGroupTopic{Topic: t.name, Partitions: indexesBelow(t.partitions)})
			}
		}
		err := orNil(s.groups.lookAtGroup(ctx, g.GroupID, func(time.Time, *consumerGroup) {}))
		for i := 0; i < len(wanted) && err == nil; i++ {
			t := topics.byName[wanted[i].Topic]
			var described kmsg.DescribeShareGroupOffsetsResponseGroupTopic
			described, err = s.describeShareTopic(ctx, c, t, subscribed[t], wanted[i])
			r.Topics = append(r.Topics, described)
		}
		r.ErrorCode, r.ErrorMessage = codeAndText(err)
		resp.Groups = append(resp.Groups, r)
	}
	return resp
}

// describeShareTopic returns the start offset and the lag of some partitions, or -1 for those that the group has not read. t may be nil.
func (s *shareGroupService) describeShareTopic(ctx context.Context, c *client, t *topic, sub subscription, q kmsg.DescribeShareGroupOffsetsRequestGroupTopic) (r kmsg.DescribeShareGroupOffsetsResponseGroupTopic, _ error) {
	denied, shards := c.checkTopic(t, q.Topic), map[int32]*internalv1.QueueShardStatus{}
	if r.Topic = q.Topic; t != nil && denied == nil {
		r.TopicID = t.id
	}
	if sub.def != nil && denied == nil {
		for _, status := range s.queues.Status(ctx, sub.def.Id) {
			if status.Unavailable > 0 {
				return r, kerr.CoordinatorLoadInProgress
			}
			for _, shard := range status.Shards {
				if shard.Shard.Redriven == sub.redriven {
					shards[int32(shard.Shard.Partition)] = shard
				}
			}
		}
	}
	for _, i := range q.Partitions {
		p := kmsg.DescribeShareGroupOffsetsResponseGroupTopicPartition{Partition: i, StartOffset: -1, Lag: -1}
		if p.ErrorCode, p.ErrorMessage = codeAndText(denied); shards[i] != nil && t.has(i) {
			_, p.LeaderEpoch = t.leader(int(i))
			p.StartOffset, p.Lag = int64(shards[i].Start), shards[i].Backlog
		}
		r.Partitions = append(r.Partitions, p)
	}
	return r, nil
}

// emptyShareGroup returns the owner of a share group that the client may change, and that has no members. It waits for a coordinator that is
// loading, because not all clients retry these requests.
func (s *shareGroupService) emptyShareGroup(ctx context.Context, name string, create bool) (owner uint64, err error) {
	ctx, cancel := context.WithTimeout(ctx, shareTimeout)
	defer cancel()
	err = retry.Do(ctx, retry.Promptly, func(int) (bool, error) {
		err := s.groups.inShareGroup(ctx, name, create, true, func(_ time.Time, g *consumerGroup) error {
			if owner = g.owner; g.share.Len() > 0 {
				return kerr.NonEmptyGroup
			}
			return nil
		})
		return errors.Is(err, kerr.CoordinatorLoadInProgress), err
	})
	return owner, err
}

// alterableTopic returns a topic in which the client may change the offsets of a share group.
func (c *client) alterableTopic(topics *topics, group, name string) (*topic, error) {
	t := topics.byName[name]
	switch err := c.checkShareTopic(topics, group, name); {
	case err != nil:
		return nil, err
	case t == nil || t.groupOffsets:
		return nil, kerr.UnknownTopicOrPartition
	case topics.subscriptions()[group][t].def.GetName() != "":
		return nil, refuse(kerr.InvalidRequest, "The group works on the SQL queue %q, whose offsets cannot be changed; use DROP QUEUE and CREATE QUEUE.", group)
	}
	return t, nil
}

func (s *shareGroupService) alterShareGroupOffsets(ctx context.Context, c *client, req *kmsg.AlterShareGroupOffsetsRequest) *kmsg.AlterShareGroupOffsetsResponse {
	resp := req.ResponseKind().(*kmsg.AlterShareGroupOffsetsResponse)
	owner, err := s.emptyShareGroup(ctx, req.GroupID, true)
	topics, change := s.view.topics(), &internalv1.ChangeShareGroup{Name: req.GroupID}
	for _, q := range req.Topics {
		r, resets := kmsg.AlterShareGroupOffsetsResponseTopic{Topic: q.Topic}, map[uint32]*internalv1.QueueReset{}
		t, refused := c.alterableTopic(topics, req.GroupID, q.Topic)
		for _, p := range q.Partitions {
			rp := kmsg.AlterShareGroupOffsetsResponseTopicPartition{Partition: p.Partition}
			switch {
			case refused != nil:
				rp.ErrorCode, rp.ErrorMessage = codeAndText(refused)
			case !t.has(p.Partition):
				rp.ErrorCode = kerr.UnknownTopicOrPartition.Code
			case p.StartOffset < 0:
				rp.ErrorCode = kerr.InvalidRequest.Code
			default:
				resets[uint32(p.Partition)] = &internalv1.QueueReset{Offset: uint64(p.StartOffset)}
			}
			r.Partitions = append(r.Partitions, rp)
		}
		if len(resets) > 0 {
			def := s.newSubscription(req.GroupID, owner, t)
			r.TopicID, def.Resets, change.Subscribe = t.id, resets, append(change.Subscribe, def)
		}
		resp.Topics = append(resp.Topics, r)
	}
	if err == nil {
		err = s.changeShareGroup(ctx, change)
	}
	if resp.ErrorCode, resp.ErrorMessage = codeAndText(err); err != nil {
		resp.Topics = nil
	}
	return resp
}

func (s *shareGroupService) deleteShareGroupOffsets(ctx context.Context, c *client, req *kmsg.DeleteShareGroupOffsetsRequest) *kmsg.DeleteShareGroupOffsetsResponse {
	resp := req.ResponseKind().(*kmsg.DeleteShareGroupOffsetsResponse)
	_, err := s.emptyShareGroup(ctx, req.GroupID, false)
	topics, change := s.view.topics(), &internalv1.ChangeShareGroup{Name: req.GroupID}
	for _, q := range req.Topics {
		r := kmsg.DeleteShareGroupOffsetsResponseTopic{Topic: q.Topic}
		t, refused := c.alterableTopic(topics, req.GroupID, q.Topic)
		if refused == nil && topics.subscriptions()[req.GroupID][t].def == nil {
			refused = refuse(kerr.UnknownTopicOrPartition, "The group has no offsets in this topic.")
		}
		if r.ErrorCode, r.ErrorMessage = codeAndText(refused); refused == nil {
			r.TopicID, change.Unsubscribe = t.id, append(change.Unsubscribe, t.def.Stream.Id)
		}
		resp.Topics = append(resp.Topics, r)
	}
	if err == nil {
		err = s.changeShareGroup(ctx, change)
	}
	if resp.ErrorCode, resp.ErrorMessage = codeAndText(err); err != nil {
		resp.Topics = nil
	}
	return resp
}

// unsubscribeAll removes the subscriptions of a share group that is about to be deleted. It does nothing for another group.
func (s *shareGroupService) unsubscribeAll(ctx context.Context, name string) *kerr.Error {
	change := &internalv1.ChangeShareGroup{Name: name}
	for _, q := range s.view.State().GetQueues() {
		if q.ShareGroup == name && name != "" {
			change.Unsubscribe = append(change.Unsubscribe, q.Stream)
		}
	}
	if change.Unsubscribe == nil {
		return nil
	}
	_, err := s.emptyShareGroup(ctx, name, true)
	if err == nil {
		err = s.changeShareGroup(ctx, change)
	}
	return kerr.TypedErrorForCode(errorCode(err))
}
