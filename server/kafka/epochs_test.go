package kafka

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// TestLeaderEpochs: consumers learn where the records of an epoch end, and who has an older or a newer idea of the leader is told so.
func TestLeaderEpochs(t *testing.T) {
	k := newKit(t, nil)
	k.create(raw("t"))
	c := k.dial(t, kgo.RecordPartitioner(kgo.ManualPartitioner()))
	for range 3 {
		if err := c.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Value: []byte("x")}).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	for _, test := range []struct {
		topic                     string
		partition, current, epoch int32
		err                       *kerr.Error
		ends                      int32
		at                        int64
	}{
		{"t", 0, -1, 1, nil, 1, 3},
		{"t", 0, 1, 1, nil, 1, 3},
		{"t", 1, 1, 1, nil, 1, 0},
		{"t", 0, 1, 2, nil, -1, -1}, // yet to come
		{"t", 0, 2, 1, kerr.UnknownLeaderEpoch, -1, -1},
		{"t", 0, 0, 1, kerr.FencedLeaderEpoch, -1, -1},
		{"t", 9, 1, 1, kerr.UnknownTopicOrPartition, -1, -1},
		{"none", 0, 1, 1, kerr.UnknownTopicOrPartition, -1, -1},
	} {
		req := kmsg.NewPtrOffsetForLeaderEpochRequest()
		p := kmsg.NewOffsetForLeaderEpochRequestTopicPartition()
		p.Partition, p.CurrentLeaderEpoch, p.LeaderEpoch = test.partition, test.current, test.epoch
		topic := kmsg.NewOffsetForLeaderEpochRequestTopic()
		topic.Topic, topic.Partitions = test.topic, []kmsg.OffsetForLeaderEpochRequestTopicPartition{p}
		req.Topics = []kmsg.OffsetForLeaderEpochRequestTopic{topic}
		got := ask[*kmsg.OffsetForLeaderEpochResponse](t, c, req).Topics[0].Partitions[0]
		if err := kerr.TypedErrorForCode(got.ErrorCode); err != test.err || got.LeaderEpoch != test.ends || got.EndOffset != test.at {
			t.Errorf("%+v: epoch %d ends at %d, %v", test, got.LeaderEpoch, got.EndOffset, err)
		}
	}
}

// TestAppendTime: a topic with LogAppendTime has the broker's time, whatever producers say, and they are told.
func TestAppendTime(t *testing.T) {
	k := newKit(t, nil)
	def := raw("t")
	def.Configs = map[string]string{"message.timestamp.type": "LogAppendTime"}
	k.create(def)
	p := requests(t)[0].(*kmsg.ProduceRequest)
	began := time.Now().UnixMilli()
	answers := converseUntil(t, k.addr, request(p, 12, 1), 1)
	if len(answers) != 1 {
		t.Fatalf("%d answers", len(answers))
	}
	resp := kmsg.NewPtrProduceResponse()
	resp.Version = 12
	if err := resp.ReadFrom(answers[0][5:]); err != nil {
		t.Fatal(err)
	}
	said := resp.Topics[0].Partitions[0].LogAppendTime
	if now := time.Now().UnixMilli(); said < began || said > now {
		t.Errorf("appended at %d, between %d and %d", said, began, now)
	}
	for i, r := range consume(t, k.dial(t, kgo.ConsumeTopics("t")), 2) {
		if r.Timestamp.UnixMilli() != said || r.Attrs.TimestampType() != 1 {
			t.Errorf("record %d has time %v of type %d, not %d", i, r.Timestamp.UnixMilli(), r.Attrs.TimestampType(), said)
		}
	}
}

// TestNoAcks: with acks=0 there is no answer. A client whose batch isn't taken sees it by the end of its connection.
func TestNoAcks(t *testing.T) {
	k := newKit(t, nil)
	k.create(raw("t"))
	p := requests(t)[0].(*kmsg.ProduceRequest)
	p.Acks = 0
	next := request(kmsg.NewPtrApiVersionsRequest(), 0, 8)
	if answers := converse(t, k.addr, append(request(p, 12, 7), next...)); len(answers) != 1 || answers[0][3] != 8 {
		t.Errorf("answers %x, want one, to the request behind", answers)
	}
	if got := consume(t, k.dial(t, kgo.ConsumeTopics("t")), 2); string(got[1].Value) != "b" {
		t.Errorf("the log has %q", got[1].Value)
	}
	p.Topics[0].Topic = "none"
	if answers := converse(t, k.addr, append(request(p, 12, 7), next...)); len(answers) != 0 {
		t.Errorf("after a batch for a topic that isn't there: %x", answers)
	}
}
