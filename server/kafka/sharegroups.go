package kafka

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/queues"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/server/kafka/share"
)

const (
	shareType = "share"
	// maxShareName bounds the names of share groups, their members, racks and topics, in bytes.
	maxShareName = 255
)

// shareGroupService serves the requests about the members and offsets of share groups. The members are in the group coordinator, the subscriptions in
// the catalog, and the offsets in the queues.
type shareGroupService struct {
	view     *clusterView
	proposer *proposer
	groups   *groupCoordinator
	queues   *queues.Service
	now      func() time.Time // the cluster's time
}

// subscription is the queue through which a share group reads a topic.
type subscription struct {
	def      *internalv1.QueueDef
	redriven bool // the topic is the queue's dead-letter stream
}

// indexSubscriptions returns the subscriptions by group and topic. A group that has the name of a SQL queue works on that queue.
func (t *topics) indexSubscriptions() map[string]map[*topic]subscription {
	out := map[string]map[*topic]subscription{}
	add := func(log uint64, sub subscription) {
		name, of := cmp.Or(sub.def.Name, sub.def.ShareGroup), t.byLog[ids.StreamID(log)]
		if out[name] == nil {
			out[name] = map[*topic]subscription{}
		}
		if _, taken := out[name][of]; of != nil && (!taken || sub.def.Name != "") {
			out[name][of] = sub
		}
	}
	for _, q := range t.state.GetQueues() {
		if stream := catalog.StreamByID(t.state, q.Stream); !stream.ForQueue || q.Name == "" { // the jobs of a view are not records of a topic
			add(cmp.Or(stream.Stream.Log, q.Stream), subscription{q, false})
			add(q.DeadLetters, subscription{q, true})
		}
	}
	return out
}

// checkSubscription rejects a client that may not take a subscription's jobs.
func (c *client) checkSubscription(sub subscription) error {
	if sub.def.Name == "" {
		if _, ok := c.view.ownerWith(c.is.Identity, sub.def.ShareOwner); !ok {
			return kerr.GroupAuthorizationFailed
		}
	} else if err := c.view.Policy().Check(c.is.Identity, access.Select|access.Update, access.Object{Class: access.Relation, Name: sub.def.Name, Kind: "queue"}); err != nil {
		c.noteRefusal(sub.def.Name, err)
		return refuse(kerr.GroupAuthorizationFailed, "%v", err)
	}
	return nil
}

func orNil(err *kerr.Error) error {
	if err == nil {
		return nil
	}
	return err
}

// codeAndText returns the error fields of a response.
func codeAndText(err error) (int16, *string) {
	if err == nil {
		return 0, nil
	}
	return errorCode(err), new(err.Error())
}

func (s *shareGroupService) shareGroupHeartbeat(ctx context.Context, c *client, req *kmsg.ShareGroupHeartbeatRequest) *kmsg.ShareGroupHeartbeatResponse {
	resp := req.ResponseKind().(*kmsg.ShareGroupHeartbeatResponse)
	err := checkShareHeartbeat(req)
	if err == nil && req.MemberEpoch != share.Leaves {
		err = s.subscribe(ctx, c, req)
	}
	topics := s.view.topics()
	find := func(name string) (share.Topic, bool) {
		t := topics.byName[name]
		if sub, ok := topics.subscriptions()[req.GroupID][t]; !ok || sub.redriven && sub.def.RedriveTick == 0 {
			return share.Topic{}, false
		}
		return share.Topic{ID: t.id, Name: name, Partitions: t.partitions}, true
	}
	if err == nil {
		err = s.groups.inShareGroup(ctx, req.GroupID, false, true, func(now time.Time, g *consumerGroup) error {
			h := share.Member{ID: req.MemberID, Client: validText(c.id), Host: "/" + c.host, Rack: req.RackID, Epoch: req.MemberEpoch, Topics: req.SubscribedTopicNames}
			m, send, err := g.share.Heartbeat(now.Add(topics.duration(&shareSessionSetting, g.name, time.Millisecond)), h, find)
			if resp.MemberID, resp.MemberEpoch = &m.ID, m.Epoch; send {
				resp.Assignment = &kmsg.ShareGroupHeartbeatResponseAssignment{}
				for _, t := range m.Assigned {
					resp.Assignment.TopicPartitions = append(resp.Assignment.TopicPartitions, kmsg.ShareGroupHeartbeatResponseAssignmentTopicPartition{TopicID: t.ID, Partitions: indexesBelow(t.Partitions)})
				}
			}
			return orNil(err)
		})
	}
	resp.HeartbeatIntervalMillis = int32(topics.number(&shareHeartbeatSetting, req.GroupID))
	if resp.ErrorCode, resp.ErrorMessage = codeAndText(err); resp.ErrorCode == kerr.GroupIDNotFound.Code && req.MemberEpoch != share.Joins {
		resp.ErrorCode = kerr.UnknownMemberID.Code // the client joins again instead of giving up
	}
	return resp
}

func isShareName(name string) bool { return len(name) <= maxShareName && utf8.ValidString(name) }

func checkShareHeartbeat(req *kmsg.ShareGroupHeartbeatRequest) error {
	names := req.SubscribedTopicNames
	switch {
	case req.GroupID == "" || req.MemberID == "" || req.MemberEpoch < share.Leaves:
		return refuse(kerr.InvalidRequest, "A heartbeat needs a group ID, a member ID and a valid epoch.")
	case req.MemberEpoch == share.Joins && len(names) == 0, len(names) > share.MaxTopics:
		return refuse(kerr.InvalidRequest, "A member must subscribe to between 1 and %d topics.", share.MaxTopics)
	case !isShareName(req.MemberID), !isShareName(deref(req.RackID)), slices.ContainsFunc(names, func(name string) bool { return !isShareName(name) }):
		return refuse(kerr.InvalidRequest, "Names must be at most %d bytes of UTF-8.", maxShareName)
	}
	return nil
}

func indexesBelow(n int) []int32 {
	out := make([]int32, n)
	for i := range out {
		out[i] = int32(i)
	}
	return out
}

// subscribe authorizes the topics of a heartbeat, and adds the subscriptions that its group lacks to the catalog.
func (s *shareGroupService) subscribe(ctx context.Context, c *client, req *kmsg.ShareGroupHeartbeatRequest) error {
	topics, names := s.view.topics(), req.SubscribedTopicNames
	for _, name := range names { // before the group exists, which would belong to this role
		if err := c.checkShareTopic(topics, req.GroupID, name); err != nil {
			return err
		}
	}
	change := &internalv1.ChangeShareGroup{Name: req.GroupID}
	err := s.groups.inShareGroup(ctx, req.GroupID, req.MemberEpoch == share.Joins, true, func(_ time.Time, g *consumerGroup) error {
		if names == nil {
			names = g.share.Subscription(req.MemberID)
		}
		for _, name := range names {
			t := topics.byName[name]
			switch sub, ok := topics.subscriptions()[g.name][t]; {
			case ok && sub.def.Name != "":
				g.noteQueue()
			case t != nil && !t.groupOffsets && c.has(access.Select, name) && (!ok || sub.def.ShareOwner != g.owner):
				if !ok && g.usedQueue && !slices.ContainsFunc(topics.state.Queues, func(q *internalv1.QueueDef) bool { return q.Name == g.name }) {
					// A subscription of its own would deliver the queue's jobs a second time.
					return refuse(kerr.InvalidRequest, "The queue %q of this share group was renamed or dropped. Use its new name as the group.id, "+
						"or delete the group to read the topic without a queue.", g.name)
				}
				def := s.newSubscription(g.name, g.owner, t)
				def.FormerQueue = g.usedQueue
				change.Subscribe = append(change.Subscribe, def)
			}
		}
		return nil
	})
	if err != nil || change.Subscribe == nil {
		return err
	}
	if err := s.view.Sync(ctx); err != nil || s.view.State().Index != topics.state.Index { // the group's configs or its queue may just have been created
		return kerr.CoordinatorLoadInProgress
	}
	return s.changeShareGroup(ctx, change)
}

func (c *client) checkShareTopic(topics *topics, group, name string) error {
	t := topics.byName[name]
	if err := c.checkTopic(t, name); err != nil {
		return err
	}
	if sub, ok := topics.subscriptions()[group][t]; ok {
		return c.checkSubscription(sub)
	}
	return nil
}

// newSubscription returns the subscription of a group to a topic, which starts where share.auto.offset.reset says.
func (s *shareGroupService) newSubscription(group string, owner uint64, t *topic) *internalv1.QueueDef {
	reset, _ := t.of.stored(&shareResetSetting, group)
	def := &internalv1.QueueDef{Stream: t.def.Stream.Id, ShareOwner: owner, StartNow: reset == "latest"}
	if ago, ok := resetDuration(reset); ok {
		def.StartTimeMs = max(0, s.now().UnixMilli()-ago/1000)
	}
	return def
}

func (s *shareGroupService) changeShareGroup(ctx context.Context, change *internalv1.ChangeShareGroup) error {
	if len(change.Subscribe)+len(change.Unsubscribe) == 0 {
		return nil
	}
	switch _, err := s.proposer.change(ctx, 0, &internalv1.Command{Op: &internalv1.Command_ChangeShareGroup{ChangeShareGroup: change}}); {
	case err == nil:
		return nil
	case fault.KindOf(err) == fault.Exhausted:
		return refuse(kerr.GroupMaxSizeReached, "%v", err)
	default:
		return refuse(kerr.CoordinatorNotAvailable, "%v", err)
	}
}

func (s *shareGroupService) shareGroupDescribe(ctx context.Context, _ *client, req *kmsg.ShareGroupDescribeRequest) *kmsg.ShareGroupDescribeResponse {
	resp := req.ResponseKind().(*kmsg.ShareGroupDescribeResponse)
	for _, name := range req.GroupIDs {
		r := kmsg.ShareGroupDescribeResponseGroup{GroupID: name, AuthorizedOperations: math.MinInt32}
		if req.IncludeAuthorizedOperations {
			r.AuthorizedOperations = groupOperations
		}
		r.ErrorCode, r.ErrorMessage = codeAndText(s.groups.inShareGroup(ctx, name, false, false, func(_ time.Time, g *consumerGroup) error {
			r.GroupState, r.GroupEpoch, r.AssignmentEpoch, r.Assignor = g.share.State(), g.share.Epoch, g.share.Epoch, "simple"
			for _, m := range g.share.Members() {
				rm := kmsg.ShareGroupDescribeResponseGroupMember{MemberID: m.ID, RackID: m.Rack, MemberEpoch: m.Epoch, ClientID: m.Client, ClientHost: m.Host, SubscribedTopicNames: m.Topics}
				for _, t := range m.Assigned {
					rm.Assignment.TopicPartitions = append(rm.Assignment.TopicPartitions,
						kmsg.ShareGroupDescribeResponseGroupMemberAssignmentTopicPartition{TopicID: t.ID, Topic: t.Name, Partitions: indexesBelow(t.Partitions)})
				}
				r.Members = append(r.Members, rm)
			}
			return nil
		}))
		resp.Groups = append(resp.Groups, r)
	}
	return resp
}
