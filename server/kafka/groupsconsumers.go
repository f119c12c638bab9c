package kafka

import (
	"context"
	"crypto/rand"
	"fmt"
	"math"
	"regexp"
	"regexp/syntax"
	"time"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/access"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/server/kafka/consumers"
	"github.com/millrace/millrace/server/kafka/group"
)

// maxPatternSteps bounds what a regular expression compiles to. A short one may repeat its parts a thousand times, and all topics' names are held against it.
const maxPatternSteps = 10_000

// visible is the cluster's topics for a member of a group: regular expressions match those that it may read.
type visible struct {
	*topics
	to *client
}

// View implements consumers.Topics.
func (v visible) View() any { return v.topics }

// Topic implements consumers.Topics.
func (v visible) Topic(name string) (id consumers.TopicID, partitions int, ok bool) {
	if t := v.byName[name]; t != nil {
		return t.id, t.partitions, true
	}
	return id, 0, false
}

// Matching implements consumers.Topics. Kafka's regular expressions are RE2's too.
func (v visible) Matching(pattern string) (names []string, err error) {
	parsed, err := syntax.Parse(pattern, syntax.Perl)
	if err != nil {
		return nil, fmt.Errorf("%.200q is not a valid RE2 regular expression: %w", pattern, err)
	}
	if steps, err := syntax.Compile(parsed.Simplify()); err != nil || len(steps.Inst) > maxPatternSteps {
		return nil, fmt.Errorf("regular expression %.200q has too many repetitions", pattern)
	}
	re, err := regexp.Compile(`\A(?:` + pattern + `)\z`)
	if err != nil {
		return nil, fmt.Errorf("%.200q is not a valid RE2 regular expression: %w", pattern, err)
	}
	for _, t := range v.all {
		if !t.internal && re.MatchString(t.name) && v.to.has(access.Select, t.name) {
			names = append(names, t.name)
		}
	}
	return names, nil
}

// consumerGroupHeartbeat serves the heartbeat of a member of a group with server-side assignment, and returns its assignment.
func (gc *groupCoordinator) consumerGroupHeartbeat(ctx context.Context, c *client, req *kmsg.ConsumerGroupHeartbeatRequest) *kmsg.ConsumerGroupHeartbeatResponse {
	h, refused := gc.parseHeartbeat(c, req)
	if refused != nil {
		return heartbeatAnswer(req, consumers.Reply{Err: refused})
	}
	reply := make(chan consumers.Reply, 1)
	err := gc.inGroup(ctx, req.Group, h.Epoch == consumers.Joins, func(now time.Time, g *consumerGroup) {
		switch {
		case g == nil || g.consumers == nil && h.Epoch != consumers.Joins:
			reply <- consumers.Reply{Err: &consumers.Refusal{Code: kerr.UnknownMemberID, Text: "the group has no such member; join again"}}
			return
		case g.consumers == nil && !g.upgrade(now):
			reply <- consumers.Reply{Err: &consumers.Refusal{Code: kerr.GroupIDNotFound, Text: "the group's members are not compatible with group.protocol=consumer; use another group, or stop them first"}}
			return
		}
		g.consumers.Heartbeat(now, h, visible{gc.view.topics(), c}, func(r consumers.Reply) { reply <- r })
	})
	if err != nil {
		return heartbeatAnswer(req, consumers.Reply{Err: &consumers.Refusal{Code: err, Text: err.Description}})
	}
	select {
	case r := <-reply:
		return heartbeatAnswer(req, r)
	case <-ctx.Done():
		return nil
	}
}

// parseHeartbeat validates and authorizes a heartbeat, and converts it for package consumers.
func (gc *groupCoordinator) parseHeartbeat(c *client, req *kmsg.ConsumerGroupHeartbeatRequest) (consumers.Heartbeat, *consumers.Refusal) {
	h := consumers.Heartbeat{
		Member: req.MemberID, Instance: deref(req.InstanceID), Epoch: req.MemberEpoch, Client: validText(c.id), Host: "/" + c.host, Rack: req.RackID,
		Rebalance: time.Duration(req.RebalanceTimeoutMillis) * time.Millisecond, Names: req.SubscribedTopicNames, Pattern: req.SubscribedTopicRegex, Assignor: req.ServerAssignor,
	}
	valid := utf8.ValidString(h.Member) && utf8.ValidString(h.Instance) && utf8.ValidString(deref(h.Rack)) && utf8.ValidString(deref(h.Pattern))
	for _, name := range h.Names {
		valid = valid && utf8.ValidString(name)
	}
	switch {
	case !valid:
		return h, &consumers.Refusal{Code: kerr.InvalidRequest, Text: "the request has text that is not UTF-8"}
	case h.Member == "" && req.Version == 0 && h.Epoch == consumers.Joins:
		h.Member = rand.Text()
	case h.Member == "":
		return h, &consumers.Refusal{Code: kerr.InvalidRequest, Text: "a member needs an id"}
	}
	if req.Topics != nil {
		h.Owned = []consumers.Partition{}
	}
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			h.Owned = append(h.Owned, consumers.Partition{Topic: t.TopicID, Index: p})
		}
	}
	topics := gc.view.topics()
	for _, name := range h.Names {
		if err := c.checkTopic(topics.byName[name], name); err != nil {
			return h, &consumers.Refusal{Code: kerr.TopicAuthorizationFailed, Text: err.Error()}
		}
	}
	return h, nil
}

func heartbeatAnswer(req *kmsg.ConsumerGroupHeartbeatRequest, r consumers.Reply) *kmsg.ConsumerGroupHeartbeatResponse {
	resp := req.ResponseKind().(*kmsg.ConsumerGroupHeartbeatResponse)
	if r.Err != nil {
		resp.ErrorCode, resp.ErrorMessage = r.Err.Code.Code, &r.Err.Text
		return resp
	}
	resp.MemberID, resp.MemberEpoch, resp.HeartbeatIntervalMillis = &r.Member, r.Epoch, int32(r.Interval.Milliseconds())
	if r.Assigned {
		resp.Assignment = &kmsg.ConsumerGroupHeartbeatResponseAssignment{Topics: []kmsg.ConsumerGroupHeartbeatResponseAssignmentTopic{}}
		for _, p := range r.Partitions {
			all := &resp.Assignment.Topics
			if n := len(*all); n == 0 || (*all)[n-1].TopicID != p.Topic {
				*all = append(*all, kmsg.ConsumerGroupHeartbeatResponseAssignmentTopic{TopicID: p.Topic})
			}
			last := &(*all)[len(*all)-1]
			last.Partitions = append(last.Partitions, p.Index)
		}
	}
	return resp
}

// saveConsumers is the group's consumers.Save.
func (g *consumerGroup) saveConsumers(rec *internalv1.ConsumersRecord, done func(time.Time, *kerr.Error)) {
	empty := rec.EmptySinceMs
	if len(rec.Members) > 0 {
		// Nodes that don't know of these members take the group for empty. They mustn't forget its offsets while they coordinate it.
		empty = g.lead.coord.now().AddDate(1, 0, 0).UnixMilli()
	}
	g.save(&internalv1.GroupRecord{Generation: rec.Epoch, ProtocolType: group.Consumers, EmptySinceMs: empty, Consumers: rec}, done)
}

// consumerGroupDescribe returns the members of groups with server-side assignment, and their assignments.
func (gc *groupCoordinator) consumerGroupDescribe(ctx context.Context, _ *client, req *kmsg.ConsumerGroupDescribeRequest) *kmsg.ConsumerGroupDescribeResponse {
	resp := req.ResponseKind().(*kmsg.ConsumerGroupDescribeResponse)
	topics := gc.view.topics()
	for _, name := range req.Groups {
		r := kmsg.NewConsumerGroupDescribeResponseGroup()
		if r.Group = name; req.IncludeAuthorizedOperations {
			r.AuthorizedOperations = groupOperations
		} else {
			r.AuthorizedOperations = math.MinInt32
		}
		err := gc.lookAtGroup(ctx, name, func(_ time.Time, g *consumerGroup) {
			if g == nil || g.consumers == nil {
				r.ErrorCode, r.ErrorMessage = kerr.GroupIDNotFound.Code, groupNotFound(name, g, "consumer")
				return
			}
			d := g.consumers.Describe()
			r.State, r.Epoch, r.AssignmentEpoch, r.AssignorName = d.State, d.Epoch, d.Epoch, d.Assignor
			for _, m := range d.Members {
				rm := kmsg.NewConsumerGroupDescribeResponseGroupMember()
				rm.MemberID, rm.InstanceID, rm.RackID, rm.MemberEpoch, rm.ClientID, rm.ClientHost = m.ID, optional(m.Instance), optional(m.Rack), m.Epoch, m.Client, m.Host
				rm.SubscribedTopics, rm.SubscribedTopicRegex, rm.MemberType = m.Topics, optional(m.Pattern), 1
				if m.Classic {
					rm.MemberType = 0
				}
				rm.Assignment, rm.TargetAssignment = topics.assignment(m.Has), topics.assignment(m.Target)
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

// assignment writes partitions with their topics' names; without those of topics that are gone.
func (t *topics) assignment(partitions []consumers.Partition) (out kmsg.Assignment) {
	for _, p := range partitions {
		topic := t.byID[p.Topic]
		if topic == nil {
			continue
		}
		if n := len(out.TopicPartitions); n == 0 || out.TopicPartitions[n-1].TopicID != p.Topic {
			out.TopicPartitions = append(out.TopicPartitions, kmsg.AssignmentTopicPartition{TopicID: p.Topic, Topic: topic.name})
		}
		last := &out.TopicPartitions[len(out.TopicPartitions)-1]
		last.Partitions = append(last.Partitions, p.Index)
	}
	return out
}

// mayCommit tells whether a member, or somebody else, may commit offsets now. generation is a member's epoch where the coordinator assigns the partitions.
func (g *consumerGroup) mayCommit(now time.Time, id, instance string, generation int32, all []committing, version int16, transactional bool) *kerr.Error {
	if g.consumers == nil {
		return g.members.Commit(now, id, instance, generation, transactional)
	}
	if transactional && generation < 0 && id == "" && instance == "" {
		return nil
	}
	if !transactional && generation >= 0 && version < 9 && !g.consumers.Classic(id) {
		return kerr.UnsupportedVersion // its client couldn't tell what STALE_MEMBER_EPOCH means
	}
	partitions := make([]consumers.Partition, len(all))
	topics := g.lead.coord.view.topics()
	for i, c := range all {
		partitions[i] = consumers.Partition{Topic: topicID(c.offset.TopicId), Index: c.at.partition}
		if renamed := topics.byOrigin[partitions[i].Topic]; renamed != nil {
			partitions[i].Topic = renamed.id
		}
	}
	err := g.consumers.Commit(id, generation, partitions)
	if transactional && err == kerr.StaleMemberEpoch {
		return kerr.IllegalGeneration
	}
	return err
}

// presence is who is in a group, of whichever protocol.
type presence struct {
	kind, state  string
	protocolType string
	protocol     string // or the assignor
	members      []present
	emptySince   time.Time
}

type present struct {
	id, client, host string
	has              map[string][]int32 // partitions by topic
}

// presence returns who is in the group.
func (g *consumerGroup) presence(t *topics) presence {
	if g.share != nil {
		g.share.Expire(time.Now())
		return presence{kind: shareType, state: g.share.State(), protocolType: shareType}
	}
	if g.consumers == nil {
		d := g.members.Describe()
		out := presence{kind: classic, state: d.State.String(), protocolType: d.ProtocolType, protocol: d.Protocol, emptySince: d.EmptySince}
		for _, m := range d.Members {
			p := present{id: m.ID, client: m.Client, host: m.Host}
			if d.ProtocolType == group.Consumers {
				p.has = group.Assigned(m.Assignment)
			}
			out.members = append(out.members, p)
		}
		return out
	}
	d := g.consumers.Describe()
	out := presence{kind: serverSide, state: d.State, protocolType: group.Consumers, protocol: d.Assignor, emptySince: d.EmptySince}
	for _, m := range d.Members {
		p := present{id: m.ID, client: m.Client, host: m.Host, has: map[string][]int32{}}
		for _, a := range t.assignment(m.Has).TopicPartitions {
			p.has[a.Topic] = a.Partitions
		}
		out.members = append(out.members, p)
	}
	return out
}

// vacant tells whether nothing would be lost with the group, but for its offsets.
func (g *consumerGroup) vacant() bool {
	return g.members.Vacant() && (g.consumers == nil || g.consumers.Len() == 0) && (g.share == nil || g.share.Len() == 0)
}

// subscribed returns a function that tells whether members consume a topic; not ok: nobody here knows what they need.
func (g *consumerGroup) subscribed() (consumes func(topic string) bool, ok bool) {
	if g.consumers != nil {
		return g.consumers.Subscribes, true
	}
	return g.members.Subscribed()
}

// deadline is when the members need a look; zero: never, as far as is known.
func (g *consumerGroup) deadline() time.Time {
	if g.consumers != nil {
		return g.consumers.Deadline()
	}
	return g.members.Deadline()
}
