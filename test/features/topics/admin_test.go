package topics

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/systems"
)

func TestAdminCalls(t *testing.T) {
	n := start(t)
	checkAdminCalls(n)
	validated, err := n.admin.ValidateUpdatePartitions(t.Context(), 20_000, "plain")
	if n.must(err); validated.Error() == nil {
		t.Error("more partitions than a topic can have pass validation")
	}
}

// The same expectations hold for Kafka itself.
func TestSystemAdminCallsOfKafka(t *testing.T) {
	systems.RequireAll(t)
	checkAdminCalls(attach(t, &process.Node{Kafka: systems.Start(t, "kafka").Get("KAFKA_BOOTSTRAP")}))
}

func checkAdminCalls(n *node) {
	n.topic("plain", 1, nil)
	n.produce("plain", []byte("x"))
	for _, check := range []func(*node){checkTopicCalls, checkDeleteRecords, checkConfigCalls, checkDescriptions, checkCommitOrder, checkOffsetsTopic} {
		check(n)
	}
}

// is checks the name of an error code. The empty name stands for success.
func (n *node) is(what string, err error, want string) {
	n.t.Helper()
	got := ""
	if known := (*kerr.Error)(nil); errors.As(err, &known) {
		got = known.Message
	} else if err != nil {
		got = err.Error()
	}
	if got != want {
		n.t.Errorf("%s: got %q, want %q", what, got, want)
	}
}

func checkTopicCalls(n *node) {
	ctx := n.t.Context()
	for _, c := range []struct {
		name       string
		partitions int32
		config     string
		want       string
	}{
		{"many", 20_000, "", "POLICY_VIOLATION"},
		{"none", 0, "", "INVALID_PARTITIONS"},
		{"plain", 1, "", "TOPIC_ALREADY_EXISTS"},
		{"a b", 1, "", "INVALID_TOPIC_EXCEPTION"},
		{"config", 1, "retention.ms=soon", "INVALID_CONFIG"},
		{"config", 1, "cleanup.policy=never", "INVALID_CONFIG"},
		{"config", 1, "unknown=1", "INVALID_CONFIG"},
		{"config", 1, "min.compaction.lag.ms=10;max.compaction.lag.ms=5", "INVALID_CONFIG"},
		{"fine", 3, "retention.ms=5000", ""},
	} {
		configs := map[string]*string{}
		for setting := range strings.SplitSeq(c.config, ";") {
			if name, value, ok := strings.Cut(setting, "="); ok {
				configs[name] = &value
			}
		}
		validated, err := n.admin.ValidateCreateTopics(ctx, c.partitions, -1, configs, c.name)
		n.must(err)
		n.is("validating "+c.name+" "+c.config, validated.Error(), c.want)
		_, err = n.admin.CreateTopic(ctx, c.partitions, -1, configs, c.name)
		n.is("creating "+c.name+" "+c.config, err, c.want)
	}
	for count, want := range map[int]string{1: "INVALID_PARTITIONS", 3: "INVALID_PARTITIONS"} {
		validated, err := n.admin.ValidateUpdatePartitions(ctx, count, "fine")
		n.must(err)
		updated, err := n.admin.UpdatePartitions(ctx, count, "fine")
		n.must(err)
		n.is(fmt.Sprint("validating partitions ", count), validated.Error(), want)
		n.is(fmt.Sprint("setting partitions ", count), updated.Error(), want)
	}
}

func checkDeleteRecords(n *node) {
	for i, c := range [][2]string{{"compact", "POLICY_VIOLATION"}, {"compact,delete", ""}, {"delete", ""}} {
		name := fmt.Sprint("policy", i)
		n.topic(name, 1, map[string]*string{"cleanup.policy": &c[0]})
		n.produce(name, []byte("a"), []byte("b"))
		var to kadm.Offsets
		to.AddOffset(name, 0, 2, -1)
		deleted, err := n.admin.DeleteRecords(n.t.Context(), to)
		n.must(err)
		n.is("deleting records with cleanup.policy="+c[0], deleted.Error(), c[1])
	}
}

func (n *node) alter(kind kmsg.ConfigResourceType, resource, name, value string) error {
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{ResourceType: kind, ResourceName: resource,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: name, Value: &value}}}}
	if value == "" {
		req.Resources[0].Configs[0].Op = kmsg.IncrementalAlterConfigOpDelete
	}
	resp, err := req.RequestWith(n.t.Context(), n.kafka)
	n.must(err)
	return kerr.ErrorForCode(resp.Resources[0].ErrorCode)
}

// describes waits until a setting has a value and a source.
func (n *node) describes(kind kmsg.ConfigResourceType, resource, name, want string) {
	n.t.Helper()
	process.Eventually(n.t, func() error {
		req := kmsg.NewPtrDescribeConfigsRequest()
		req.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: kind, ResourceName: resource, ConfigNames: []string{name}}}
		resp, err := req.RequestWith(n.t.Context(), n.kafka)
		n.must(err)
		got := ""
		for _, c := range resp.Resources[0].Configs {
			got += *c.Value + " " + c.Source.String()
		}
		if got != want {
			return fmt.Errorf("%s of %q: got %q, want %q", name, resource, got, want)
		}
		return nil
	})
}

func checkConfigCalls(n *node) {
	const group, session = kmsg.ConfigResourceTypeGroupConfig, "consumer.session.timeout.ms"
	n.describes(group, "g", session, "45000 DEFAULT_CONFIG")
	n.is("a short session", n.alter(group, "g", session, "10"), "INVALID_CONFIG")
	n.is("an unknown group setting", n.alter(group, "g", "unknown", "1"), "INVALID_CONFIG")
	n.is("a group without a name", n.alter(group, "", session, "50000"), "INVALID_REQUEST")
	n.must(n.alter(group, "g", session, "50000"))
	n.describes(group, "g", session, "50000 GROUP_CONFIG")
	n.describes(group, "other", session, "45000 DEFAULT_CONFIG")
	n.must(n.alter(group, "g", session, ""))
	n.describes(group, "g", session, "45000 DEFAULT_CONFIG")
	n.describes(kmsg.ConfigResourceTypeBroker, "1", "node.id", "1 STATIC_BROKER_CONFIG")
	n.describes(kmsg.ConfigResourceTypeBroker, "1", "transaction.max.timeout.ms", "900000 DEFAULT_CONFIG")
	n.describes(kmsg.ConfigResourceTypeBroker, "1", "offsets.retention.minutes", "10080 DEFAULT_CONFIG")
	n.is("an unknown topic", n.alter(kmsg.ConfigResourceTypeTopic, "missing", "retention.ms", "1"), "UNKNOWN_TOPIC_OR_PARTITION")
}

func checkDescriptions(n *node) {
	ctx := n.t.Context()
	versions, err := kmsg.NewPtrApiVersionsRequest().RequestWith(ctx, n.kafka)
	n.must(err)
	if !slices.ContainsFunc(versions.FinalizedFeatures, func(f kmsg.ApiVersionsResponseFinalizedFeature) bool {
		return f.Name == "metadata.version" && f.MaxVersionLevel == 30
	}) {
		n.t.Errorf("the features are %v", versions.FinalizedFeatures)
	}
	dirs, err := kmsg.NewPtrDescribeLogDirsRequest().RequestWith(ctx, n.kafka.Broker(1))
	if n.must(err); dirs.Dirs[0].UsableBytes <= 0 || dirs.Dirs[0].TotalBytes < dirs.Dirs[0].UsableBytes {
		n.t.Errorf("%d of %d bytes are usable", dirs.Dirs[0].UsableBytes, dirs.Dirs[0].TotalBytes)
	}
	process.Eventually(n.t, func() error { // Kafka creates its topic for the groups first
		groups, err := (&kmsg.ConsumerGroupDescribeRequest{Groups: []string{"missing"}}).RequestWith(ctx, n.kafka)
		if err == nil && (groups.Groups[0].ErrorMessage == nil || *groups.Groups[0].ErrorMessage != "Group missing not found.") {
			err = fmt.Errorf("a missing group is described as %+v", groups.Groups[0])
		}
		return err
	})
}

func (n *node) commit(group string, offset int64) {
	var offsets kadm.Offsets
	offsets.AddOffset("plain", 0, offset, -1)
	n.must(n.admin.CommitAllOffsets(n.t.Context(), group, offsets))
}

func (n *node) initProducer(id string, timeout time.Duration) (*kmsg.InitProducerIDResponse, error) {
	req := kmsg.NewPtrInitProducerIDRequest()
	req.TransactionalID, req.TransactionTimeoutMillis = &id, int32(timeout.Milliseconds())
	resp, err := req.RequestWith(n.t.Context(), n.kafka)
	if err != nil {
		return nil, err
	}
	return resp, kerr.ErrorForCode(resp.ErrorCode)
}

// sendOffset sends an offset in a new transaction, and returns the function that ends that.
func (n *node) sendOffset(id, group string, offset int64) (end func(commit bool)) {
	ctx := n.t.Context()
	var p *kmsg.InitProducerIDResponse
	process.Eventually(n.t, func() (err error) {
		p, err = n.initProducer(id, time.Minute)
		return err
	})
	added, err := (&kmsg.AddOffsetsToTxnRequest{TransactionalID: id, ProducerID: p.ProducerID, ProducerEpoch: p.ProducerEpoch, Group: group}).RequestWith(ctx, n.kafka)
	n.must(err)
	n.must(kerr.ErrorForCode(added.ErrorCode))
	sent, err := (&kmsg.TxnOffsetCommitRequest{TransactionalID: id, Group: group, ProducerID: p.ProducerID, ProducerEpoch: p.ProducerEpoch, Generation: -1,
		Topics: []kmsg.TxnOffsetCommitRequestTopic{{Topic: "plain", Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: offset, LeaderEpoch: -1}}}},
	}).RequestWith(ctx, n.kafka)
	n.must(err)
	n.must(kerr.ErrorForCode(sent.Topics[0].Partitions[0].ErrorCode))
	return func(commit bool) {
		process.Eventually(n.t, func() error {
			ended, err := (&kmsg.EndTxnRequest{TransactionalID: id, ProducerID: p.ProducerID, ProducerEpoch: p.ProducerEpoch, Commit: commit}).RequestWith(ctx, n.kafka)
			if err != nil {
				return err
			}
			return kerr.ErrorForCode(ended.ErrorCode)
		})
	}
}

// hasOffset checks a group's offset once no transaction has one pending.
func (n *node) hasOffset(group string, want int64) {
	n.t.Helper()
	process.Eventually(n.t, func() error {
		offsets, err := n.admin.FetchOffsets(kadm.RequireStable(n.t.Context()), group)
		if err = errors.Join(err, offsets.Error()); err != nil {
			return err
		}
		if got, ok := offsets.Lookup("plain", 0); !ok {
			return errors.New("no offset is committed")
		} else if got.At != want {
			n.t.Errorf("group %s has offset %d, want %d", group, got.At, want)
		}
		return nil
	})
}

// The offset that was sent last counts, whichever is committed last.
func checkCommitOrder(n *node) {
	end := n.sendOffset("a", "later", 5)
	n.commit("later", 20)
	end(true)
	n.hasOffset("later", 20)

	n.commit("earlier", 20)
	n.sendOffset("b", "earlier", 5)(true)
	n.hasOffset("earlier", 5)

	first, second := n.sendOffset("c", "two", 5), n.sendOffset("d", "two", 10)
	second(true)
	first(true)
	n.hasOffset("two", 10)

	first, second = n.sendOffset("e", "aborted", 5), n.sendOffset("f", "aborted", 10)
	second(false)
	first(true)
	n.hasOffset("aborted", 5)
}

func checkOffsetsTopic(n *node) {
	const name = "__consumer_offsets"
	ctx := n.t.Context()
	topics, err := n.admin.ListTopicsWithInternal(ctx)
	if n.must(err); !topics[name].IsInternal {
		n.t.Errorf("the topics are %v", topics.Names())
	}
	_, err = n.admin.CreateTopic(ctx, 1, -1, nil, name)
	n.is("creating "+name, err, "TOPIC_ALREADY_EXISTS")
	n.is("producing to "+name, n.kafka.ProduceSync(ctx, &kgo.Record{Topic: name, Key: []byte("k")}).FirstErr(), "INVALID_TOPIC_EXCEPTION")

	member := n.client(kgo.ConsumerGroup("watched"), kgo.ClientID("app"), kgo.ConsumeTopics("plain"), kgo.DisableAutoCommit())
	n.must(member.PollFetches(ctx).Err())
	n.must(member.CommitUncommittedOffsets(ctx))
	member.Close()
	_, err = n.admin.DeleteGroup(ctx, "watched")
	n.must(err)

	var events []string
	for monitor := n.client(kgo.ConsumeTopics(name)); !slices.Contains(events, "deleted plain"); {
		fetches := monitor.PollFetches(ctx)
		n.must(fetches.Err())
		for _, r := range fetches.Records() {
			events = append(events, n.eventsOf(r, "watched")...)
		}
	}
	if want := []string{"member app", "plain 0 at 1", "deleted plain"}; !slices.Equal(slices.Compact(events), want) {
		n.t.Errorf("a monitor reads %q, want %q", events, want)
	}
}

// eventsOf reads a record of __consumer_offsets as a lag monitor does.
func (n *node) eventsOf(r *kgo.Record, group string) (events []string) {
	var offsetKey kmsg.OffsetCommitKey
	var groupKey kmsg.GroupMetadataKey
	switch version := r.Key[1]; {
	case version == 1 && offsetKey.ReadFrom(r.Key) == nil && offsetKey.Group == group:
		if r.Value == nil {
			return []string{"deleted " + offsetKey.Topic}
		}
		var v kmsg.OffsetCommitValue
		n.must(v.ReadFrom(r.Value))
		return []string{fmt.Sprint(offsetKey.Topic, " ", offsetKey.Partition, " at ", v.Offset)}
	case version == 2 && groupKey.ReadFrom(r.Key) == nil && groupKey.Group == group && r.Value != nil:
		var v kmsg.GroupMetadataValue
		n.must(v.ReadFrom(r.Value))
		for _, m := range v.Members {
			events = append(events, "member "+m.ClientID)
		}
	}
	return events
}

func TestBrokerSettings(t *testing.T) {
	n := start(t)
	const broker = kmsg.ConfigResourceTypeBroker
	n.topic("plain", 1, nil)
	_, err := n.initProducer("flink", time.Hour)
	n.is("a long transaction", err, "INVALID_TRANSACTION_TIMEOUT")
	n.is("an invalid value", n.alter(broker, "", "transaction.max.timeout.ms", "0"), "INVALID_CONFIG")
	n.must(n.alter(broker, "", "transaction.max.timeout.ms", "3600000"))
	n.must(n.alter(broker, "1", "auto.create.topics.enable", "false"))
	end := n.sendOffset("t", "g", 5)
	n.commit("g", 20)

	n.Restart()
	n = attach(t, n.Node)
	end(true)
	n.hasOffset("g", 20)
	n.describes(broker, "", "transaction.max.timeout.ms", "3600000 DYNAMIC_DEFAULT_BROKER_CONFIG")
	process.Eventually(t, func() error {
		_, err := n.initProducer("flink", time.Hour)
		return err
	})
	request := func(want string) {
		req := &kmsg.MetadataRequest{AllowAutoTopicCreation: true, Topics: []kmsg.MetadataRequestTopic{{Topic: new("typo")}}}
		_, err := req.RequestWith(t.Context(), n.kafka.Broker(1))
		n.must(err)
		n.must(n.compare("SELECT count(*) FROM pg_class WHERE relname = 'typo'", want))
	}
	request("[[0]]")
	n.must(n.alter(broker, "", "auto.create.topics.enable", ""))
	request("[[1]]")
}
