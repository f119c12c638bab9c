package kafka

import (
	"context"
	"encoding/base64"
	"errors"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/connect"
)

// topic asks a cluster about one topic.
type topic struct {
	name    string
	options connect.Options
	client  *kgo.Client
	admin   *kadm.Client
}

func openTopic(o connect.Options) (*topic, error) {
	client, err := dial(o)
	if err != nil {
		return nil, err
	}
	return &topic{name: o.Text("topic"), options: o, client: client, admin: kadm.NewClient(client)}, nil
}

// idText formats a topic ID as Kafka's tools do. It is empty for brokers before Kafka 2.8, which have none.
func idText(id [16]byte) string {
	if id == [16]byte{} {
		return ""
	}
	return base64.RawURLEncoding.EncodeToString(id[:])
}

// id returns the topic's ID, bypassing the client's cache.
func (t *topic) id(ctx context.Context) (id string, exists bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, answerWithin)
	defer cancel()
	req := kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{{Topic: &t.name}}
	resp, err := req.RequestWith(ctx, t.client)
	if err != nil {
		return "", false, explain(err, t.options)
	}
	if len(resp.Topics) == 0 || resp.Topics[0].ErrorCode == kerr.UnknownTopicOrPartition.Code {
		return "", false, nil
	}
	return idText(resp.Topics[0].TopicID), true, explain(kerr.ErrorForCode(resp.Topics[0].ErrorCode), t.options)
}

// missing returns the error for a topic that does not exist.
func (t *topic) missing(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, answerWithin)
	defer cancel()
	topics, err := t.admin.ListTopics(ctx)
	if err != nil {
		return explain(err, t.options)
	}
	if topics.Has(t.name) { // the partition's leader has not started it yet
		return explain(kerr.LeaderNotAvailable, t.options)
	}
	return topicError(t.name, topics.Names())
}

// offsets returns an offset for each partition.
func (t *topic) offsets(ctx context.Context, list func(context.Context, ...string) (kadm.ListedOffsets, error)) (map[int32]int64, error) {
	ctx, cancel := context.WithTimeout(ctx, answerWithin)
	defer cancel()
	listed, err := list(ctx, t.name)
	if err != nil {
		return nil, explain(err, t.options)
	}
	out := map[int32]int64{}
	for p, o := range listed[t.name] {
		if errors.Is(o.Err, kerr.UnknownTopicOrPartition) {
			return nil, t.missing(ctx)
		}
		if o.Err != nil {
			return nil, explain(o.Err, t.options)
		}
		out[p] = o.Offset
	}
	if len(out) == 0 {
		return nil, explain(kerr.LeaderNotAvailable, t.options)
	}
	return out, nil
}

// extent returns the first offset of each partition, and the offset after its last record.
func (t *topic) extent(ctx context.Context) (first, ends map[int32]int64, err error) {
	if first, err = t.offsets(ctx, t.admin.ListStartOffsets); err == nil {
		ends, err = t.offsets(ctx, t.admin.ListEndOffsets)
	}
	return first, ends, err
}

// configs returns the topic's settings. They are empty if the topic does not exist or the user may not describe them.
func (t *topic) configs(ctx context.Context) map[string]string {
	ctx, cancel := context.WithTimeout(ctx, answerWithin)
	defer cancel()
	described, _ := t.admin.DescribeTopicConfigs(ctx, t.name) // the caller falls back to Kafka's defaults
	out := map[string]string{}
	for _, resource := range described {
		for _, c := range resource.Configs {
			out[c.Key] = c.MaybeValue()
		}
	}
	return out
}

// consume returns a client that reads committed records from the given offsets. It also returns transaction markers, which have offsets of their own.
func (t *topic) consume(from map[int32]int64) (*kgo.Client, error) {
	at := map[int32]kgo.Offset{}
	for p, offset := range from {
		at[p] = kgo.NewOffset().At(offset)
	}
	return dial(t.options, kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{t.name: at}), kgo.ConsumeResetOffset(kgo.NoResetOffset()),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords(), kgo.FetchMaxBytes(fetchBytes), kgo.FetchMaxPartitionBytes(partitionBytes),
		kgo.BrokerMaxReadBytes(4*fetchBytes))
}
