package kafka

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/protobuf/proto"

	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// adminRequests are some of each kind that administration knows, about topic t.
func adminRequests() []kmsg.Request {
	name := "t"
	create := kmsg.NewPtrCreateTopicsRequest()
	made := kmsg.NewCreateTopicsRequestTopic()
	made.Topic, made.NumPartitions, made.ReplicationFactor = "made", 1, 1
	create.Topics = []kmsg.CreateTopicsRequestTopic{made}
	remove := kmsg.NewPtrDeleteTopicsRequest()
	remove.TopicNames, remove.Topics = []string{"none"}, []kmsg.DeleteTopicsRequestTopic{{Topic: &name}}
	more := kmsg.NewPtrCreatePartitionsRequest()
	more.Topics = []kmsg.CreatePartitionsRequestTopic{{Topic: name, Count: 1}}
	records := kmsg.NewPtrDeleteRecordsRequest()
	records.Topics = []kmsg.DeleteRecordsRequestTopic{{Topic: name, Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: -1}, {Partition: 9}}}}
	configs := kmsg.NewPtrDescribeConfigsRequest()
	configs.IncludeSynonyms, configs.IncludeDocumentation = true, true
	configs.Resources = []kmsg.DescribeConfigsRequestResource{
		{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: name}, {ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: "1"},
		{ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: "x"}, {ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "none"}, {ResourceType: 99},
	}
	alter := kmsg.NewPtrAlterConfigsRequest()
	alter.Resources = []kmsg.AlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: name,
		Configs: []kmsg.AlterConfigsRequestResourceConfig{{Name: "retention.ms"}}}}
	change := kmsg.NewPtrIncrementalAlterConfigsRequest()
	change.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: name,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "retention.ms", Op: 7}}}}
	elect := kmsg.NewPtrElectLeadersRequest()
	elect.Topics = []kmsg.ElectLeadersRequestTopic{{Topic: name, Partitions: []int32{0, 9}}}
	parts := kmsg.NewPtrDescribeTopicPartitionsRequest()
	parts.Topics = []kmsg.DescribeTopicPartitionsRequestTopic{{Topic: name}, {Topic: "none"}}
	parts.ResponsePartitionLimit = 1
	place := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	place.Topics = []kmsg.AlterPartitionAssignmentsRequestTopic{{Topic: name, Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{Replicas: []int32{1}}}}}
	dirs := kmsg.NewPtrAlterReplicaLogDirsRequest()
	dirs.Dirs = []kmsg.AlterReplicaLogDirsRequestDir{{Dir: logDir, Topics: []kmsg.AlterReplicaLogDirsRequestDirTopic{{Topic: name, Partitions: []int32{0, 9}}}}}
	quorum := kmsg.NewPtrDescribeQuorumRequest()
	quorum.Topics = []kmsg.DescribeQuorumRequestTopic{{Topic: quorumTopic, Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}, {Partition: 1}}}}
	secret := kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
	secret.Deletions = []kmsg.AlterUserSCRAMCredentialsRequestDeletion{{Name: name, Mechanism: 1}}
	quota := kmsg.NewPtrAlterClientQuotasRequest()
	quota.Entries = []kmsg.AlterClientQuotasRequestEntry{{Entity: []kmsg.AlterClientQuotasRequestEntryEntity{{Type: "user", Name: &name}}}}
	rules, noRules := kmsg.NewPtrCreateACLsRequest(), kmsg.NewPtrDeleteACLsRequest()
	rules.Creations, noRules.Filters = make([]kmsg.CreateACLsRequestCreation, 2), make([]kmsg.DeleteACLsRequestFilter, 2)
	return []kmsg.Request{
		secret, kmsg.NewPtrDescribeUserSCRAMCredentialsRequest(), quota, parts, place, dirs, quorum, rules, noRules, kmsg.NewPtrSASLHandshakeRequest(), kmsg.NewPtrSASLAuthenticateRequest(),
		create, remove, more, records, configs, alter, change, elect, kmsg.NewPtrListConfigResourcesRequest(), kmsg.NewPtrDescribeClusterRequest(),
		kmsg.NewPtrDescribeLogDirsRequest(), kmsg.NewPtrListPartitionReassignmentsRequest(), kmsg.NewPtrDescribeACLsRequest(), kmsg.NewPtrDescribeClientQuotasRequest(),
	}
}

// TestPlacement asks where partitions are, and would have them elsewhere.
func TestPlacement(t *testing.T) {
	k := newKit(t, nil)
	k.create(raw("a"))
	k.create(raw("b"))
	tell[*kmsg.MetadataResponse](t, k, 9, kmsg.NewPtrMetadataRequest()) // the node gets its number
	parts := func(limit int32, from *kmsg.DescribeTopicPartitionsRequestCursor, names ...string) string {
		t.Helper()
		req := kmsg.NewPtrDescribeTopicPartitionsRequest()
		req.ResponsePartitionLimit, req.Cursor = limit, from
		for _, name := range names {
			req.Topics = append(req.Topics, kmsg.DescribeTopicPartitionsRequestTopic{Topic: name})
		}
		resp, out := tell[*kmsg.DescribeTopicPartitionsResponse](t, k, 0, req), ""
		for _, topic := range resp.Topics {
			out += *topic.Topic
			if topic.ErrorCode != 0 {
				out += "!" + kerr.ErrorForCode(topic.ErrorCode).Error()[:7]
			}
			for _, p := range topic.Partitions {
				out += fmt.Sprint(p.Partition, p.LeaderID, p.Replicas, p.ISR)
			}
			out += ";"
		}
		if next := resp.NextCursor; next != nil {
			out += fmt.Sprint("next ", next.Topic, next.Partition)
		}
		return out
	}
	at := func(topic string, i int32) *kmsg.DescribeTopicPartitionsRequestCursor {
		return &kmsg.DescribeTopicPartitionsRequestCursor{Topic: topic, Partition: i}
	}
	for _, c := range []struct{ got, want string }{
		{parts(2000, nil), "a0 1 [1] [1]1 1 [1] [1];b0 1 [1] [1]1 1 [1] [1];"},
		{parts(1, nil, "b", "a"), "a0 1 [1] [1];next a1"},
		{parts(1, at("a", 1), "a", "b"), "a1 1 [1] [1];next b0"},
		{parts(-5, at("b", 1)), "b1 1 [1] [1];"},
		{parts(9, at("b", 77), "a", "b", "c", "d e"), "b;c!UNKNOWN;d e!INVALID;"},
	} {
		if c.got != c.want {
			t.Errorf("partitions: %q, want %q", c.got, c.want)
		}
	}
	place := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	topic := kmsg.NewAlterPartitionAssignmentsRequestTopic()
	topic.Topic = "a"
	for i, to := range [][]int32{{1}, nil, {1}, {2}} {
		topic.Partitions = append(topic.Partitions, kmsg.AlterPartitionAssignmentsRequestTopicPartition{Partition: int32(i % 3), Replicas: to})
	}
	place.Topics = append(place.Topics, topic)
	placed := tell[*kmsg.AlterPartitionAssignmentsResponse](t, k, 1, place).Topics[0].Partitions
	for i, want := range []*kerr.Error{nil, kerr.NoReassignmentInProgress, kerr.UnknownTopicOrPartition, kerr.InvalidReplicaAssignment} {
		if got := kerr.TypedErrorForCode(placed[i].ErrorCode); got != want {
			t.Errorf("placing %d: %v, want %v", i, got, want)
		}
	}
	dirs := kmsg.NewPtrAlterReplicaLogDirsRequest()
	for _, dir := range []string{logDir, "/elsewhere"} {
		dirs.Dirs = append(dirs.Dirs, kmsg.AlterReplicaLogDirsRequestDir{Dir: dir, Topics: []kmsg.AlterReplicaLogDirsRequestDirTopic{{Topic: "a", Partitions: []int32{0, 9}}}})
	}
	moved := tell[*kmsg.AlterReplicaLogDirsResponse](t, k, 2, dirs).Topics
	for i, want := range []int16{0, kerr.UnknownTopicOrPartition.Code, kerr.LogDirNotFound.Code, kerr.UnknownTopicOrPartition.Code} {
		if got := moved[i/2].Partitions[i%2].ErrorCode; got != want {
			t.Errorf("moving %d: %d, want %d", i, got, want)
		}
	}
	quorum := kmsg.NewPtrDescribeQuorumRequest()
	quorum.Topics = []kmsg.DescribeQuorumRequestTopic{{Topic: quorumTopic, Partitions: make([]kmsg.DescribeQuorumRequestTopicPartition, 1)}}
	if q := tell[*kmsg.DescribeQuorumResponse](t, k, 2, quorum); q.Topics[0].Partitions[0].LeaderID != 1 || q.Topics[0].Partitions[0].LeaderEpoch != 3 || len(q.Nodes) != 1 {
		t.Errorf("quorum: %+v", q)
	}
}

// TestEntities keeps users' credentials and clients' quotas for the tools that set them.
func TestEntities(t *testing.T) {
	k := newKit(t, nil)
	tell[*kmsg.MetadataResponse](t, k, 9, kmsg.NewPtrMetadataRequest())
	alter := func(delete string, set ...kmsg.AlterUserSCRAMCredentialsRequestUpsertion) string {
		req, out := kmsg.NewPtrAlterUserSCRAMCredentialsRequest(), ""
		if delete != "" {
			req.Deletions = []kmsg.AlterUserSCRAMCredentialsRequestDeletion{{Name: delete, Mechanism: 1}}
		}
		req.Upsertions = set
		for _, r := range tell[*kmsg.AlterUserSCRAMCredentialsResponse](t, k, 0, req).Results {
			out += fmt.Sprint(r.User, r.ErrorCode, ";")
		}
		return out
	}
	describe := func(users ...string) string {
		req, out := kmsg.NewPtrDescribeUserSCRAMCredentialsRequest(), ""
		for _, u := range users {
			req.Users = append(req.Users, kmsg.DescribeUserSCRAMCredentialsRequestUser{Name: u})
		}
		for _, r := range tell[*kmsg.DescribeUserSCRAMCredentialsResponse](t, k, 0, req).Results {
			out += fmt.Sprint(r.User, r.ErrorCode)
			for _, c := range r.CredentialInfos {
				out += fmt.Sprint(" ", c.Mechanism, "x", c.Iterations)
			}
			out += ";"
		}
		return out
	}
	user := func(name string, mechanism int8, iterations int32) kmsg.AlterUserSCRAMCredentialsRequestUpsertion {
		return kmsg.AlterUserSCRAMCredentialsRequestUpsertion{Name: name, Mechanism: mechanism, Iterations: iterations, Salt: []byte("s"), SaltedPassword: []byte("p")}
	}
	for i, c := range []struct{ got, want string }{
		{alter("", user("ann", 1, 8192), user("ann", 2, 4096), user("bob", 1, 9999)), "ann0;bob0;"},
		{alter("", user("few", 1, 100), user("odd", 7, 8192), user("twice", 1, 8192), user("twice", 1, 8192), user("", 1, 8192)), "93;few93;odd33;twice92;"},
		{describe(), "ann0 1x8192 2x4096;bob0 1x9999;"},
		{describe("bob", "none", "ann", "ann"), "ann92;bob0 1x9999;none91;"},
		{alter("ann") + alter("none"), "ann0;none91;"},
		{describe(), "ann0 2x4096;bob0 1x9999;"},
	} {
		if c.got != c.want {
			t.Errorf("credentials %d: %q, want %q", i, c.got, c.want)
		}
	}

	name := "app"
	quota := func(key string, value float64, remove bool, kinds ...string) int16 {
		e := kmsg.NewAlterClientQuotasRequestEntry()
		for _, kind := range kinds {
			e.Entity = append(e.Entity, kmsg.AlterClientQuotasRequestEntryEntity{Type: kind, Name: &name})
		}
		e.Ops = []kmsg.AlterClientQuotasRequestEntryOp{{Key: key, Value: value, Remove: remove}}
		req := kmsg.NewPtrAlterClientQuotasRequest()
		req.Entries = append(req.Entries, e)
		return tell[*kmsg.AlterClientQuotasResponse](t, k, 1, req).Entries[0].ErrorCode
	}
	quotas := func(strict bool, kind string, match kmsg.QuotasMatchType) string {
		req, out := kmsg.NewPtrDescribeClientQuotasRequest(), ""
		req.Strict = strict
		c := kmsg.NewDescribeClientQuotasRequestComponent()
		c.EntityType, c.MatchType = kind, match
		if match == kmsg.QuotasMatchTypeExact {
			c.Match = &name
		}
		req.Components = append(req.Components, c)
		for _, e := range tell[*kmsg.DescribeClientQuotasResponse](t, k, 1, req).Entries {
			for _, part := range e.Entity {
				out += part.Type + " "
			}
			for _, v := range e.Values {
				out += fmt.Sprint(v.Key, "=", v.Value, " ")
			}
		}
		return out
	}
	bad := kerr.InvalidRequest.Code
	for i, c := range []struct{ got, want any }{
		{quota("producer_byte_rate", 5e5, false, "client-id"), int16(0)},
		{quota("consumer_byte_rate", 0.5, false, "client-id", "user"), int16(0)},
		{quota("request_percentage", 9, false, "user"), int16(0)},
		{quota("request_percentage", 0, true, "user"), int16(0)},
		{quota("colour", 1, false, "user"), bad},
		{quota("producer_byte_rate", -1, false, "user"), bad},
		{quota("producer_byte_rate", 1, false, "planet"), bad},
		{quota("producer_byte_rate", 1, false), bad},
		{quotas(false, "client-id", kmsg.QuotasMatchTypeExact), "client-id user consumer_byte_rate=0.5 client-id producer_byte_rate=500000 "},
		{quotas(true, "client-id", kmsg.QuotasMatchTypeAny), "client-id producer_byte_rate=500000 "},
		{quotas(false, "user", kmsg.QuotasMatchTypeDefault), ""},
	} {
		if c.got != c.want {
			t.Errorf("quotas %d: %v, want %v", i, c.got, c.want)
		}
	}
}

// TestMadeWhenAsked asks for a topic that nobody has made: the next request finds it.
func TestMadeWhenAsked(t *testing.T) {
	k := newKit(t, nil)
	name, req := "new", kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{{Topic: &name}}
	for _, c := range []struct {
		create     bool
		want       int16
		partitions int
	}{{false, kerr.UnknownTopicOrPartition.Code, 0}, {true, kerr.UnknownTopicOrPartition.Code, 0}, {false, 0, kitPartitions}} {
		req.AllowAutoTopicCreation = c.create
		if got := tell[*kmsg.MetadataResponse](t, k, 9, req).Topics[0]; got.ErrorCode != c.want || len(got.Partitions) != c.partitions {
			t.Errorf("%+v, want %+v", got, c)
		}
	}
}

// TestTakenName: a topic can't have the name of a sink. Who is told that it is there already would go on to write to it.
func TestTakenName(t *testing.T) {
	k := newKit(t, nil)
	k.mu.Lock()
	st := proto.CloneOf(k.state.Load())
	st.Sinks = []*internalv1.SinkDef{{Id: 5, Name: "out"}}
	k.state.Store(st)
	k.mu.Unlock()
	name, metadata := "out", kmsg.NewPtrMetadataRequest()
	metadata.Topics, metadata.AllowAutoTopicCreation = []kmsg.MetadataRequestTopic{{Topic: &name}}, true
	if got := tell[*kmsg.MetadataResponse](t, k, 9, metadata).Topics[0].ErrorCode; got != kerr.InvalidTopicException.Code {
		t.Errorf("looking for it: %v", kerr.ErrorForCode(got))
	}
	create, topic := kmsg.NewPtrCreateTopicsRequest(), kmsg.NewCreateTopicsRequestTopic()
	topic.Topic, topic.NumPartitions, topic.ReplicationFactor = name, -1, -1
	create.Topics = []kmsg.CreateTopicsRequestTopic{topic}
	for _, create.ValidateOnly = range []bool{true, false} {
		got := tell[*kmsg.CreateTopicsResponse](t, k, 5, create).Topics[0]
		if got.ErrorCode != kerr.InvalidTopicException.Code || !strings.Contains(*got.ErrorMessage, `A sink named "out"`) {
			t.Errorf("making it: %v %s", kerr.ErrorForCode(got.ErrorCode), *got.ErrorMessage)
		}
	}
}

// TestAwayBroker: clients aren't sent to a node that is down, from when its partitions have failed over.
func TestAwayBroker(t *testing.T) {
	st := &internalv1.ClusterState{
		ClusterId: "c", PartitionCount: 2,
		Partitions: []*internalv1.PartitionConfig{
			{Id: 0, Epoch: 4, Primary: "n1", Replicas: []string{"n1", "n2", "n3"}, InSync: []string{"n1", "n2"}},
			{Id: 1, Epoch: 5, Primary: "n2", Replicas: []string{"n2", "n3", "n4"}, InSync: []string{"n2", "n4"}},
		},
	}
	for i := range 5 { // n5 has no replicas, and is there
		st.Members = append(st.Members, &internalv1.Member{
			Id: fmt.Sprint("n", i+1), Broker: int32(i + 1), Kafka: fmt.Sprint("127.0.0.1:", 9092+i), State: internalv1.MemberState_MEMBER_STATE_ALIVE,
		})
	}
	s := &metadataService{view: &clusterView{self: "n1", Catalog: fixedCatalog{state: st}}}
	s.complete.Store(true)
	brokers := func() (out []int32) {
		for _, b := range s.metadata(t.Context(), &client{}, kmsg.NewPtrMetadataRequest()).Brokers {
			out = append(out, b.NodeID)
		}
		return out
	}
	if got, want := brokers(), []int32{1, 2, 4, 5}; !slices.Equal(got, want) {
		t.Errorf("brokers %v, want %v", got, want)
	}
	// Who answers is there, whatever it holds.
	s.view.self = "n3"
	if got, want := brokers(), []int32{1, 2, 3, 4, 5}; !slices.Equal(got, want) {
		t.Errorf("brokers by the one that is new: %v, want %v", got, want)
	}
}

// TestByID: Java's clients send an empty name beside a topic's id.
func TestByID(t *testing.T) {
	k := newKit(t, nil)
	k.create(raw("t"))
	none, id := "", k.srv.view.topics().byName["t"].id
	req := kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{{Topic: &none, TopicID: id}, {Topic: &none, TopicID: topicID{1}}}
	topics := tell[*kmsg.MetadataResponse](t, k, 12, req).Topics
	if got := topics[0]; got.ErrorCode != 0 || *got.Topic != "t" || got.TopicID != id {
		t.Errorf("the topic by its id: %+v", got)
	}
	if got := topics[1]; got.ErrorCode != kerr.UnknownTopicID.Code {
		t.Errorf("a topic that isn't there: %+v", got)
	}
	remove := kmsg.NewPtrDeleteTopicsRequest()
	remove.Topics = []kmsg.DeleteTopicsRequestTopic{{Topic: &none, TopicID: topicID{1}}}
	if got := tell[*kmsg.DeleteTopicsResponse](t, k, 6, remove).Topics[0]; got.ErrorCode != kerr.UnknownTopicID.Code {
		t.Errorf("deleting a topic that isn't there: %+v", got)
	}
}

// TestConfigsThatArentSet: tools take away what nobody has set, of topics and brokers, and read what a broker has as its default.
func TestConfigsThatArentSet(t *testing.T) {
	k := newKit(t, nil)
	k.create(raw("t"))
	tell[*kmsg.MetadataResponse](t, k, 9, kmsg.NewPtrMetadataRequest()) // the node gets its number
	change := kmsg.NewPtrIncrementalAlterConfigsRequest()
	for _, r := range []struct {
		kind kmsg.ConfigResourceType
		of   string
		op   kmsg.IncrementalAlterConfigOp
	}{
		{kmsg.ConfigResourceTypeTopic, "t", kmsg.IncrementalAlterConfigOpDelete},
		{kmsg.ConfigResourceTypeTopic, "t", kmsg.IncrementalAlterConfigOpSet},
		{kmsg.ConfigResourceTypeBroker, "1", kmsg.IncrementalAlterConfigOpDelete},
		{kmsg.ConfigResourceTypeBroker, "1", kmsg.IncrementalAlterConfigOpSet},
	} {
		value := "5"
		change.Resources = append(change.Resources, kmsg.IncrementalAlterConfigsRequestResource{ResourceType: r.kind, ResourceName: r.of,
			Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "leader.replication.throttled.rate", Op: r.op, Value: &value}}})
	}
	for i, want := range []int16{0, kerr.InvalidConfig.Code, 0, kerr.InvalidConfig.Code} {
		if got := tell[*kmsg.IncrementalAlterConfigsResponse](t, k, 1, change).Resources[i]; got.ErrorCode != want {
			t.Errorf("change %d: %+v, want %d", i, got, want)
		}
	}
	ask := kmsg.NewPtrDescribeConfigsRequest()
	ask.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: "1", ConfigNames: []string{"message.max.bytes"}}}
	if got, want := *tell[*kmsg.DescribeConfigsResponse](t, k, 4, ask).Resources[0].Configs[0].Value, fmt.Sprint(k.srv.config.MaxBatchBytes); got != want {
		t.Errorf("message.max.bytes is %s, want %s", got, want)
	}
}
