package kafka

import (
	"cmp"
	"context"
	"errors"
	"math"
	"regexp"
	"slices"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/cluster/journal"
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

// metadataService directs clients to brokers, leaders and coordinators. It also creates the topics that a client's first request implies.
type metadataService struct {
	view       *clusterView
	proposer   *proposer
	journal    *journal.Journal
	viewTopics ViewTopics
	log        *clientLog

	complete atomic.Bool // the other nodes have had time to register
}

// metadata lists the brokers and topics, and creates missing topics if the client allows that.
func (s *metadataService) metadata(ctx context.Context, c *client, req *kmsg.MetadataRequest) *kmsg.MetadataResponse {
	s.awaitBrokers(ctx)
	resp := req.ResponseKind().(*kmsg.MetadataResponse)
	var asked []kmsg.MetadataResponseTopic
	if all := req.Topics == nil || req.Version == 0 && len(req.Topics) == 0; all {
		for _, t := range c.listed(s.view.topics()) {
			asked = append(asked, t.describe())
		}
	}
	for _, t := range req.Topics {
		asked = append(asked, s.describeTopic(ctx, c, t, (req.AllowAutoTopicCreation || req.Version < 4) && s.view.topics().autoCreates()))
	}
	if req.IncludeTopicAuthorizedOperations {
		for i := range asked {
			asked[i].AuthorizedOperations = c.topicOperations(s.view.topics().byID[asked[i].TopicID])
		}
	}
	if req.IncludeClusterAuthorizedOperations {
		resp.AuthorizedOperations = c.clusterOperations()
	}
	resp.Topics = asked
	all := s.view.topics()
	resp.ClusterID = &all.state.ClusterId
	resp.ControllerID = all.brokers[s.view.self].GetBroker() // every node passes on what the cluster has to agree on
	for _, m := range all.members() {
		// Some clients ask a coordinator whose connections are refused again and again, until its node isn't listed any more.
		if id := ids.NodeID(m.Id); all.away[id] && id != s.view.self {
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

// awaitBrokers waits briefly for the other nodes to register. The cluster's first client would otherwise see only some of the brokers.
func (s *metadataService) awaitBrokers(ctx context.Context) {
	if s.complete.Load() {
		return
	}
	over := time.NewTimer(brokersWithin)
	defer over.Stop()
	defer s.complete.Store(true)
	for {
		changed := s.view.NextState()
		if !slices.ContainsFunc(s.view.State().Members, func(m *internalv1.Member) bool {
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

// describeTopic describes a topic that was requested by name or by ID.
func (s *metadataService) describeTopic(ctx context.Context, c *client, asked kmsg.MetadataRequestTopic, create bool) kmsg.MetadataResponseTopic {
	out := kmsg.NewMetadataResponseTopic()
	out.Topic, out.TopicID = asked.Topic, asked.TopicID
	if asked.Topic == nil || *asked.Topic == "" && asked.TopicID != (topicID{}) { // Java's clients send an empty name with an id
		t := s.view.topics().byID[asked.TopicID]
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
	if name == internaltable.ConsumerOffsets && s.view.topics().byName[name] == nil { // the journal is created by its first use
		if _, _, err := s.journal.Partition(ctx, name); err != nil {
			out.ErrorCode = kerr.LeaderNotAvailable.Code
			return out
		}
	}
	t := s.view.topics().byName[name]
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
		s.log.complain("a view cannot be read as a topic", "view", name, "err", err)
	} else if t := s.view.topics().byName[name]; t != nil {
		return t.describe()
	}
	switch instead := s.view.topics().notTopic(name); {
	case !validTopic(name):
		out.ErrorCode = kerr.InvalidTopicException.Code
	case instead != "": // a client would ask for an unknown topic again and again
		out.ErrorCode = kerr.InvalidTopicException.Code
		s.log.complain("a Kafka client requested an object that is not a topic", "name", name, "instead", instead)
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
			s.log.complain("could not create a topic that a Kafka client requested", "topic", name, "err", err)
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

// makeTopic creates a topic on its first use, with as many partitions as the cluster.
func (s *metadataService) makeTopic(ctx context.Context, name string) error {
	_, err := s.proposer.proposeForClient(ctx, &internalv1.Command{Op: &internalv1.Command_CreateStream{CreateStream: &internalv1.CreateStream{
		Def: newTopic(name, 0, nil), IfNotExists: true,
	}}})
	return err
}

// describeCluster lists the brokers.
func (s *metadataService) describeCluster(ctx context.Context, c *client, req *kmsg.DescribeClusterRequest) *kmsg.DescribeClusterResponse {
	resp := req.ResponseKind().(*kmsg.DescribeClusterResponse)
	if req.Version >= 1 && req.EndpointType != 1 {
		resp.ErrorCode, resp.ErrorMessage = adminError(refuse(kerr.MismatchedEndpointType, "This endpoint is a broker; there are no separate controllers."))
		return resp
	}
	s.awaitBrokers(ctx)
	all := s.view.topics()
	resp.ClusterID, resp.ControllerID, resp.EndpointType = all.state.ClusterId, all.brokers[s.view.self].GetBroker(), 1
	if req.IncludeClusterAuthorizedOperations {
		resp.ClusterAuthorizedOperations = c.clusterOperations()
	}
	for _, m := range all.members() {
		b, to := brokerOf(m), kmsg.NewDescribeClusterResponseBroker()
		to.NodeID, to.Host, to.Port, to.Rack = b.id, b.host, b.port, b.rack
		resp.Brokers = append(resp.Brokers, to)
	}
	return resp
}

// findCoordinator returns the brokers that coordinate groups or transactional IDs.
func (s *metadataService) findCoordinator(ctx context.Context, _ *client, req *kmsg.FindCoordinatorRequest) *kmsg.FindCoordinatorResponse {
	resp := req.ResponseKind().(*kmsg.FindCoordinatorResponse)
	keys := req.CoordinatorKeys
	if req.Version < 4 {
		keys = []string{req.CoordinatorKey}
	}
	for _, key := range keys {
		c := kmsg.NewFindCoordinatorResponseCoordinator()
		c.Key, c.NodeID, c.Port = key, -1, -1
		b, err := s.coordinatorOf(ctx, req.CoordinatorType, key)
		if err != nil {
			c.ErrorCode, c.ErrorMessage = err.Code, &err.Description
		} else {
			c.NodeID, c.Host, c.Port = b.id, b.host, b.port
		}
		resp.Coordinators = append(resp.Coordinators, c)
	}
	if req.Version < 4 {
		c := resp.Coordinators[0]
		resp.ErrorCode, resp.ErrorMessage, resp.NodeID, resp.Host, resp.Port = c.ErrorCode, c.ErrorMessage, c.NodeID, c.Host, c.Port
		resp.Coordinators = nil
	}
	return resp
}

// coordinatorOf returns the broker that coordinates a group (kind 0) or a transactional id (1).
func (s *metadataService) coordinatorOf(ctx context.Context, kind int8, key string) (broker, *kerr.Error) {
	switch {
	case kind != 0 && kind != 1:
		return broker{}, kerr.InvalidRequest
	case kind == 0 && (key == "" || !utf8.ValidString(key)):
		return broker{}, kerr.InvalidGroupID
	}
	_, node, err := s.journal.Partition(ctx, key)
	if err != nil {
		s.log.complain("the coordinator for Kafka groups and transactions is unavailable", "err", err)
		return broker{}, kerr.CoordinatorNotAvailable
	}
	m := s.view.topics().brokers[node]
	if m == nil {
		return broker{}, kerr.CoordinatorNotAvailable
	}
	return brokerOf(m), nil
}
