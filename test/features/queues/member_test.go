package queues

import (
	"cmp"
	"crypto/rand"
	"encoding/base64"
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
)

// broker is a client of Millrace or of Kafka.
type broker struct {
	*testing.T
	client  *kgo.Client
	options []kgo.Opt
}

func newBroker(t *testing.T, address string, options ...kgo.Opt) *broker {
	b := &broker{T: t, options: append(options, kgo.SeedBrokers(address), kgo.MetadataMinAge(50*time.Millisecond))}
	b.client = b.dial()
	return b
}

func (b *broker) dial(options ...kgo.Opt) *kgo.Client {
	return process.Kafka(b, append(options, b.options...)...)
}

func (b *broker) expectCode(code int16, want error) {
	b.Helper()
	if got := kerr.ErrorForCode(code); got != want {
		b.Fatalf("got %v, want %v", got, want)
	}
}

// create creates a topic, and configures a share group of the same name that starts at its beginning.
func (b *broker) create(name string, partitions int32, configs ...string) {
	_, err := kadm.NewClient(b.client).CreateTopic(b.Context(), partitions, -1, nil, name)
	check(b, err)
	b.expectCode(b.configure(name, append(configs, "share.auto.offset.reset=earliest", "share.heartbeat.interval.ms=500")...), nil)
}

func (b *broker) configure(group string, configs ...string) int16 {
	resource := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group}
	for _, c := range configs {
		name, value, _ := strings.Cut(c, "=")
		resource.Configs = append(resource.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: name, Value: &value})
	}
	resp, err := (&kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{resource}}).RequestWith(b.Context(), b.client)
	check(b, err)
	return resp.Resources[0].ErrorCode
}

func (b *broker) produce(topic string, values ...string) {
	var records []*kgo.Record
	for _, v := range values {
		records = append(records, &kgo.Record{Topic: topic, Value: []byte(v)})
	}
	check(b, b.client.ProduceSync(b.Context(), records...).FirstErr())
}

func (b *broker) resetOffset(group, topic string, offset int64, want error) {
	b.Helper()
	resp, err := (&kmsg.AlterShareGroupOffsetsRequest{GroupID: group, Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{
		{Topic: topic, Partitions: []kmsg.AlterShareGroupOffsetsRequestTopicPartition{{StartOffset: offset}}},
	}}).RequestWith(b.Context(), b.client)
	check(b, err)
	b.expectCode(resp.ErrorCode, want)
}

// awaitOffsets waits until "start+lag" of a group's only partition ends with want. Kafka's start offset may be outdated.
func (b *broker) awaitOffsets(group, want string) {
	b.Helper()
	process.Eventually(b, func() error {
		resp, err := (&kmsg.DescribeShareGroupOffsetsRequest{Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: group}}}).RequestWith(b.Context(), b.client)
		check(b, err)
		got := "none"
		for _, t := range resp.Groups[0].Topics {
			got = fmt.Sprint(t.Partitions[0].StartOffset, "+", t.Partitions[0].Lag)
		}
		if !strings.HasSuffix(got, want) {
			return fmt.Errorf("the offsets are %q, want %q", got, want)
		}
		return nil
	})
}

// member sends single requests about partition 0 of a topic.
type member struct {
	*broker
	conn      *kgo.Client
	group, id string
	topic     kadm.TopicDetail
	epoch     int32 // of its session
}

func (b *broker) newMember(group, topic string) *member {
	m := &member{broker: b, conn: b.dial(), group: group, id: base64.RawURLEncoding.EncodeToString([]byte(rand.Text()[:16]))}
	process.Eventually(b, func() error {
		topics, err := kadm.NewClient(m.conn).ListTopics(b.Context(), topic)
		m.topic = topics[topic]
		return cmp.Or(err, m.topic.Err, m.topic.Partitions[0].Err)
	})
	return m
}

func (b *broker) join(group, topic string) *member {
	m, epoch := b.newMember(group, topic), int32(0)
	process.Eventually(b, func() error {
		resp := m.heartbeat(epoch)
		if epoch = resp.MemberEpoch; resp.Assignment == nil || len(resp.Assignment.TopicPartitions) == 0 {
			return fmt.Errorf("no assignment: %v", kerr.ErrorForCode(resp.ErrorCode))
		}
		return nil
	})
	return m
}

func (m *member) heartbeat(epoch int32) (resp *kmsg.ShareGroupHeartbeatResponse) {
	req := &kmsg.ShareGroupHeartbeatRequest{GroupID: m.group, MemberID: m.id, MemberEpoch: epoch, SubscribedTopicNames: []string{m.topic.Topic}}
	process.Eventually(m, func() (err error) {
		if resp, err = req.RequestWith(m.Context(), m.client); err == nil && kerr.IsRetriable(kerr.ErrorForCode(resp.ErrorCode)) {
			err = kerr.ErrorForCode(resp.ErrorCode)
		}
		return err
	})
	return resp
}

type batch = kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch

func (m *member) send(req *kmsg.ShareFetchRequest, batches ...batch) *kmsg.ShareFetchResponse {
	req.GroupID, req.MemberID, req.ShareSessionEpoch, req.ShareAcquireMode = &m.group, &m.id, m.epoch, 1
	req.Topics = []kmsg.ShareFetchRequestTopic{{TopicID: m.topic.ID, Partitions: []kmsg.ShareFetchRequestTopicPartition{{AcknowledgementBatches: batches}}}}
	resp, err := req.RequestWith(m.Context(), m.conn.Broker(int(m.topic.Partitions[0].Leader)))
	check(m, err)
	m.epoch++
	return resp
}

// acquire fetches as many records as want has, each as "offset/delivery count". If want is empty, one fetch must return nothing.
func (m *member) acquire(want string) {
	m.Helper()
	var got []string
	process.Eventually(m, func() error {
		count := int32(max(1, len(strings.Fields(want))-len(got)))
		resp := m.send(&kmsg.ShareFetchRequest{MaxRecords: count, BatchSize: count, MaxWaitMillis: 300, MinBytes: 1, MaxBytes: 1 << 20})
		for _, t := range resp.Topics {
			for _, r := range t.Partitions[0].AcquiredRecords {
				for offset := r.FirstOffset; offset <= r.LastOffset; offset++ {
					got = append(got, fmt.Sprint(offset, "/", r.DeliveryCount))
				}
			}
		}
		if len(got) < len(strings.Fields(want)) {
			return fmt.Errorf("acquired only %v of %q: %+v", got, want, resp)
		}
		return nil
	})
	if strings.Join(got, " ") != want {
		m.Fatalf("acquired %v, want %q", got, want)
	}
}

const accept, release, reject, renew = 1, 2, 3, 4

func (m *member) acknowledge(want error, first int64, types ...int8) {
	m.Helper()
	resp, err := (&kmsg.ShareAcknowledgeRequest{GroupID: &m.group, MemberID: &m.id, ShareSessionEpoch: m.epoch, IsRenewAck: slices.Contains(types, renew),
		Topics: []kmsg.ShareAcknowledgeRequestTopic{{TopicID: m.topic.ID, Partitions: []kmsg.ShareAcknowledgeRequestTopicPartition{{
			AcknowledgementBatches: []kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch{{FirstOffset: first, LastOffset: first + int64(len(types)) - 1, AcknowledgeTypes: types}},
		}}}},
	}).RequestWith(m.Context(), m.conn.Broker(int(m.topic.Partitions[0].Leader)))
	check(m, err)
	if m.epoch++; resp.ErrorCode == 0 {
		resp.ErrorCode = resp.Topics[0].Partitions[0].ErrorCode
	}
	m.expectCode(resp.ErrorCode, want)
}
