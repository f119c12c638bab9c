package kafka

import (
	"cmp"
	"context"
	"errors"
	"math"
	"regexp"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/internaltable"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

const (
	// brokersWithin is how long a first client waits until the other nodes have their numbers too.
	brokersWithin = time.Second
)

// topicName is what topics may be called.
var topicName = regexp.MustCompile(`^[A-Za-z0-9._-]{1,249}$`)

func validTopic(name string) bool { return topicName.MatchString(name) && name != "." && name != ".." }

// metadata tells which brokers and topics there are, and makes topics that a client asks for.
func (s *Server) metadata(ctx context.Context, c *client, req *kmsg.MetadataRequest) *kmsg.MetadataResponse {
	s.awaitBrokers(ctx)
	resp := req.ResponseKind().(*kmsg.MetadataResponse)
	var asked []kmsg.MetadataResponseTopic
	if all := req.Topics == nil || req.Version == 0 && len(req.Topics) == 0; all {
		for _, t := range c.listed(s.topics()) {
			asked = append(asked, t.describe())
		}
	}
	for _, t := range req.Topics {
		asked = append(asked, s.describeTopic(ctx, c, t, (req.AllowAutoTopicCreation || req.Version < 4) && s.topics().autoCreates()))
	}
	if req.IncludeTopicAuthorizedOperations {
		for i := range asked {
			asked[i].AuthorizedOperations = c.topicOperations(s.topics().byID[asked[i].TopicID])
		}
	}
	if req.IncludeClusterAuthorizedOperations {
		resp.AuthorizedOperations = c.clusterOperations()
	}
	resp.Topics = asked
	all := s.topics()
	resp.ClusterID = &all.state.ClusterId
	resp.ControllerID = all.brokers[s.Self].GetBroker() // every node passes on what the cluster has to agree on
	for _, m := range all.members() {
		// Some clients ask a coordinator whose connections are refused again and again, until its node isn't listed any more.
		if id := ids.NodeID(m.Id); all.away[id] && id != s.Self {
			continue
		}
		b, to := brokerOf(m), kmsg.NewMetadataResponseBroker()
		to.NodeID, to.Host, to.Port, to.Rack = b.id, b.host, b.port, b.rack
		resp.Brokers = append(resp.Brokers, to)
	}
	return resp
}

// members returns the brokers in the order of their numbers.
func (t *topics) members() []*internalv1.Member {
	out := make([]*internalv1.Member, 0, len(t.brokers))
	for _, m := range t.brokers {
		out = append(out, m)
	}
	slices.SortFunc(out, func(a, b *internalv1.Member) int { return cmp.Compare(a.Broker, b.Broker) })
	return out
}

// awaitBrokers gives the other nodes a moment for their numbers, when the cluster has its first client: it would see only a part of it.
func (s *Server) awaitBrokers(ctx context.Context) {
	if s.complete.Load() {
		return
	}
	over := time.NewTimer(brokersWithin)
	defer over.Stop()
	defer s.complete.Store(true)
	for {
		changed := s.NextState()
		if !slices.ContainsFunc(s.State().Members, func(m *internalv1.Member) bool {
			return m.State == internalv1.MemberState_MEMBER_STATE_ALIVE && m.Broker == 0
		}) {
			return
		}
		select {
		case <-changed:
		case <-over.C:
			return
		case <-ctx.Done():
			return
		}
	}
}

// describeTopic answers for a topic that was asked for by name, or by id.
func (s *Server) describeTopic(ctx context.Context, c *client, asked kmsg.MetadataRequestTopic, create bool) kmsg.MetadataResponseTopic {
	out := kmsg.NewMetadataResponseTopic()
	out.Topic, out.TopicID = asked.Topic, asked.TopicID
	if asked.Topic == nil || *asked.Topic == "" && asked.TopicID != (topicID{}) { // Java's clients send an empty name with an id
		t := s.topics().byID[asked.TopicID]
		switch {
		case t == nil:
			out.ErrorCode = kerr.UnknownTopicID.Code
		case c.checkTopic(t, "") != nil:
			out.ErrorCode = kerr.TopicAuthorizationFailed.Code
		default:
			return t.describe()
		}
		return out
	}
	name := *asked.Topic
	if name == internaltable.ConsumerOffsets && s.topics().byName[name] == nil { // the journal is created by its first use
		if _, _, err := s.journal.Partition(ctx, name); err != nil {
			out.ErrorCode = kerr.LeaderNotAvailable.Code
			return out
		}
	}
	t := s.topics().byName[name]
	if c.checkTopic(t, name) != nil {
		out.ErrorCode = kerr.TopicAuthorizationFailed.Code
		return out
	}
	if t != nil {
		return t.describe()
	}
	if err := s.followView(ctx, c, name); fault.KindOf(err) == fault.Denied {
		out.ErrorCode = kerr.TopicAuthorizationFailed.Code
		return out
	} else if err != nil {
		s.complain("a view cannot be read as a topic", "view", name, "err", err)
	} else if t := s.topics().byName[name]; t != nil {
		return t.describe()
	}
	switch instead := s.topics().notTopic(name); {
	case !validTopic(name):
		out.ErrorCode = kerr.InvalidTopicException.Code
	case instead != "": // a client would ask for an unknown topic again and again
		out.ErrorCode = kerr.InvalidTopicException.Code
		s.complain("a Kafka client requested an object that is not a topic", "name", name, "instead", instead)
	case !create:
		out.ErrorCode = kerr.UnknownTopicOrPartition.Code
	case c.checkCreate(name) != nil:
		out.ErrorCode = kerr.TopicAuthorizationFailed.Code
	default:
		// Whoever asks finds the topic the next time, as with Kafka, and clients ask again. Some look whether a topic is gone in a way that
		// makes it anew: they go by this answer.
		err := s.makeTopic(ctx, name)
		if out.ErrorCode = kerr.UnknownTopicOrPartition.Code; err != nil && !fault.Retryable(err) && !errors.Is(err, fault.Of(fault.Exists)) {
			out.ErrorCode = kerr.InvalidTopicException.Code // such as a view of that name
			s.complain("could not create a topic that a Kafka client requested", "topic", name, "err", err)
		}
	}
	return out
}

// describe tells where the topic's partitions are.
func (t *topic) describe() kmsg.MetadataResponseTopic {
	out := kmsg.NewMetadataResponseTopic()
	out.Topic, out.TopicID, out.IsInternal = &t.name, t.id, t.internal
	out.AuthorizedOperations = math.MinInt32
	out.Partitions = make([]kmsg.MetadataResponseTopicPartition, t.partitions)
	for i := range out.Partitions {
		p, c := &out.Partitions[i], t.config(i)
		p.Default()
		p.Partition = int32(i)
		if p.Leader, p.LeaderEpoch = t.leader(i); p.Leader < 0 {
			p.ErrorCode = kerr.LeaderNotAvailable.Code
		}
		p.Replicas, p.ISR, p.OfflineReplicas = []int32{}, []int32{}, []int32{}
		for _, id := range c.Replicas {
			m := t.of.brokers[ids.NodeID(id)]
			if m == nil {
				continue
			}
			// The leader comes first, as Kafka's tools take the first replica for the one that should lead.
			if m.Broker == p.Leader {
				p.Replicas = slices.Insert(p.Replicas, 0, m.Broker)
			} else {
				p.Replicas = append(p.Replicas, m.Broker)
			}
			if slices.Contains(c.InSync, id) {
				p.ISR = append(p.ISR, m.Broker)
			}
			if t.of.away[ids.NodeID(id)] {
				p.OfflineReplicas = append(p.OfflineReplicas, m.Broker)
			}
		}
	}
	return out
}
