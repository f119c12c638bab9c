package kafka

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/recordbatch"
	"github.com/millrace/millrace/partition/logformat"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
)

// dial returns a client of the kit's server.
func (k *kit) dial(t testing.TB, options ...kgo.Opt) *kgo.Client {
	t.Helper()
	c, err := kgo.NewClient(append([]kgo.Opt{kgo.SeedBrokers(k.addr), kgo.RetryTimeout(20 * time.Second)}, options...)...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

// ask sends a request to the only broker.
func ask[R kmsg.Response](t testing.TB, c *kgo.Client, req kmsg.Request) R {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	resp, err := c.Broker(1).Request(ctx, req)
	if err != nil {
		t.Fatal(err)
	}
	return resp.(R)
}

// consume reads n records of a topic from its start.
func consume(t testing.TB, c *kgo.Client, n int) []*kgo.Record {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	var out []*kgo.Record
	for len(out) < n {
		fetches := c.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			t.Fatalf("after %d of %d records: %v", len(out), n, err)
		}
		out = append(out, fetches.Records()...)
	}
	return out
}

// TestCompressions sends with each compression what must come back as it was: keys and values that are null or empty, headers, times.
func TestCompressions(t *testing.T) {
	k := newKit(t, nil)
	sent := func() []*kgo.Record {
		at := time.UnixMilli(1_700_000_000_123)
		return []*kgo.Record{
			{Key: []byte("k"), Value: []byte("v"), Timestamp: at, Headers: []kgo.RecordHeader{{Key: "h", Value: []byte("1")}, {Key: "h"}}},
			{Value: []byte{}, Timestamp: at.Add(-time.Hour)},
			{Key: []byte{}, Timestamp: at.Add(time.Hour)},
			{Value: []byte(strings.Repeat("long ", 20_000)), Timestamp: at},
		}
	}
	for name, codec := range map[string]kgo.CompressionCodec{
		"none": kgo.NoCompression(), "gzip": kgo.GzipCompression(), "snappy": kgo.SnappyCompression(), "lz4": kgo.Lz4Compression(), "zstd": kgo.ZstdCompression(),
	} {
		t.Run(name, func(t *testing.T) {
			p := k.dial(t, kgo.DefaultProduceTopic(name), kgo.AllowAutoTopicCreation(), kgo.MetadataMinAge(50*time.Millisecond),
				kgo.ProducerBatchCompression(codec), kgo.RecordPartitioner(kgo.ManualPartitioner()))
			if err := p.ProduceSync(t.Context(), sent()...).FirstErr(); err != nil {
				t.Fatal(err)
			}
			got := consume(t, k.dial(t, kgo.ConsumeTopics(name)), len(sent()))
			for i, want := range sent() {
				g := got[i]
				if g.Offset != int64(i) || !g.Timestamp.Equal(want.Timestamp) || fmt.Sprintf("%q %q %v", g.Key, g.Headers, g.Key == nil) != fmt.Sprintf("%q %q %v", want.Key, want.Headers, want.Key == nil) ||
					string(g.Value) != string(want.Value) || (g.Value == nil) != (want.Value == nil) {
					t.Errorf("record %d came back as %.200v, not %.200v", i, g, want)
				}
				if kind := g.Attrs.CompressionType(); (kind == 0) != (name == "none") {
					t.Errorf("record %d lies there with compression %d", i, kind)
				}
			}
		})
	}
}

// TestTimes looks for records by their time: the first one at or after it, or none.
func TestTimes(t *testing.T) {
	k := newKit(t, nil)
	k.create(raw("t"))
	c := k.dial(t, kgo.RecordPartitioner(kgo.ManualPartitioner()))
	for _, at := range []int64{2, 4, 6, 8} {
		if err := c.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Value: []byte("x"), Timestamp: time.UnixMilli(at)}).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	for _, test := range []struct{ time, offset, timestamp int64 }{
		{0, 0, 2}, {2, 0, 2}, {3, 1, 4}, {8, 3, 8}, {9, -1, -1}, {offsetEarliest, 0, -1}, {offsetLatest, 4, -1}, {offsetMaxTimestamp, 3, 8}, {offsetLatestTiered, -1, -1},
	} {
		req := kmsg.NewPtrListOffsetsRequest()
		p := kmsg.NewListOffsetsRequestTopicPartition()
		p.Timestamp = test.time
		topic := kmsg.NewListOffsetsRequestTopic()
		topic.Topic, topic.Partitions = "t", []kmsg.ListOffsetsRequestTopicPartition{p}
		req.Topics = []kmsg.ListOffsetsRequestTopic{topic}
		got := ask[*kmsg.ListOffsetsResponse](t, c, req).Topics[0].Partitions[0]
		if got.ErrorCode != 0 || got.Offset != test.offset || got.Timestamp != test.timestamp {
			t.Errorf("time %d: error %d, offset %d of time %d; want %d of %d", test.time, got.ErrorCode, got.Offset, got.Timestamp, test.offset, test.timestamp)
		}
	}
}

// TestRefusals sends batches that a topic doesn't take, beside one that it does: each is answered by itself.
func TestRefusals(t *testing.T) {
	k := newKit(t, nil)
	k.create(raw("t"))
	small := raw("small")
	small.Configs = map[string]string{"max.message.bytes": "100"}
	k.create(small)
	compacted := raw("compacted")
	compacted.Configs = map[string]string{"cleanup.policy": "compact"}
	k.create(compacted)
	k.create(&internalv1.StreamDef{Internal: true, Stream: raw("own").Stream})
	k.create(&internalv1.StreamDef{Stream: &streamv1.Stream{
		Name: "rows", Format: "json", Key: "id", PrimaryKey: []string{"id"}, Columns: []*millracev1.Column{{Name: "id", Type: "bigint", NotNull: true}},
	}})
	damaged := batch(t, "x")
	damaged[len(damaged)-1]++
	keyed := func(key, value string) []byte {
		return batchOf(t, recordbatch.Record{Key: []byte(key), Value: []byte(value)})
	}
	c := k.dial(t)
	req := kmsg.NewPtrProduceRequest()
	req.Acks, req.TimeoutMillis = -1, 1000
	type want struct {
		err  *kerr.Error
		text string
	}
	var wants []want
	for _, test := range []struct {
		topic   string
		index   int32
		records []byte
		want
	}{
		{"t", 0, batch(t, "x"), want{}},
		{"t", 0, damaged, want{kerr.CorruptMessage, "CRC"}},
		{"t", 0, []byte("nonsense"), want{kerr.InvalidRecord, "8 bytes"}},
		{"t", 0, nil, want{kerr.InvalidRecord, "0 bytes"}},
		{"t", 0, append(batch(t, "x"), batch(t, "y")...), want{kerr.InvalidRecord, "more than one"}},
		{"t", 7, batch(t, "x"), want{kerr.UnknownTopicOrPartition, ""}},
		{"t", -1, batch(t, "x"), want{kerr.UnknownTopicOrPartition, ""}},
		{"none", 0, batch(t, "x"), want{kerr.UnknownTopicOrPartition, ""}},
		{"small", 0, batch(t, strings.Repeat("x", 100)), want{kerr.MessageTooLarge, "max.message.bytes=100"}},
		{"compacted", 0, batch(t, "x"), want{kerr.InvalidRecord, "key"}},
		{"own", 0, batch(t, "x"), want{kerr.InvalidTopicException, "internal and read-only"}},
		{"rows", 1, keyed("1", `{"id":1}`), want{}}, // murmur2 of 1 is odd
		{"rows", 0, keyed("1", `{"id":1}`), want{kerr.InvalidRecord, "partitioner=murmur2_random"}},
		{"rows", 0, keyed("2", `{"id":1}`), want{kerr.InvalidRecord, `its row has the primary key "1"`}},
	} {
		p := kmsg.NewProduceRequestTopicPartition()
		p.Partition, p.Records = test.index, test.records
		topic := kmsg.NewProduceRequestTopic()
		topic.Topic, topic.Partitions = test.topic, []kmsg.ProduceRequestTopicPartition{p}
		req.Topics = append(req.Topics, topic)
		wants = append(wants, test.want)
	}
	req.SetVersion(12)
	resp := ask[*kmsg.ProduceResponse](t, c, pinned{req})
	for i, topic := range resp.Topics {
		got, text := topic.Partitions[0], ""
		if got.ErrorMessage != nil {
			text = *got.ErrorMessage
		}
		if err := kerr.TypedErrorForCode(got.ErrorCode); err != wants[i].err || !strings.Contains(text, wants[i].text) {
			t.Errorf("%s %d: %v %q, want %v %q", topic.Topic, got.Partition, err, text, wants[i].err, wants[i].text)
		}
	}
}

// pinned keeps a client from using a newer version, which names topics by ids.
type pinned struct{ *kmsg.ProduceRequest }

// MaxVersion implements kmsg.Request.
func (pinned) MaxVersion() int16 { return 12 }

// TestLongPoll: a consumer at the end hears of a record when it comes, and of nothing when its time is over.
func TestLongPoll(t *testing.T) {
	k := newKit(t, nil)
	k.create(raw("t"))
	c := k.dial(t, kgo.RecordPartitioner(kgo.ManualPartitioner()))
	fetch := func(wait int32) (*kmsg.FetchResponse, time.Duration) {
		req := requests(t)[1].(*kmsg.FetchRequest)
		req.MaxWaitMillis = wait
		req.Topics[0].TopicID = k.srv.view.topics().byName["t"].id
		began := time.Now()
		return ask[*kmsg.FetchResponse](t, c, req), time.Since(began)
	}
	if resp, took := fetch(50); len(resp.Topics) != 1 || resp.Topics[0].Partitions[0].RecordBatches == nil || took < 50*time.Millisecond {
		t.Errorf("after %v an empty topic gives %+v", took, resp.Topics)
	}
	answered := make(chan *kmsg.FetchResponse, 1)
	go func() {
		resp, _ := fetch(4 * 60_000)
		answered <- resp
	}()
	other := k.dial(t, kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err := other.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Value: []byte("x")}).FirstErr(); err != nil {
		t.Fatal(err)
	}
	select {
	case resp := <-answered:
		if len(resp.Topics[0].Partitions[0].RecordBatches) == 0 {
			t.Error("the answer came without the record")
		}
	case <-time.After(time.Minute):
		t.Error("the record wakes nobody")
	}
}

// TestSessions: a consumer of many partitions names those that change, and hears of those with news, each in its turn.
func TestSessions(t *testing.T) {
	k := newKit(t, nil)
	k.create(raw("t"))
	id := k.srv.view.topics().byName["t"].id
	c := k.dial(t, kgo.RecordPartitioner(kgo.ManualPartitioner()))
	fetch := func(session, epoch int32, topics ...kmsg.FetchRequestTopic) *kmsg.FetchResponse {
		req := kmsg.NewPtrFetchRequest()
		req.SessionID, req.SessionEpoch, req.MaxBytes, req.Topics = session, epoch, 1<<20, topics
		return ask[*kmsg.FetchResponse](t, c, req)
	}
	wants := func(partitions ...int32) kmsg.FetchRequestTopic {
		topic := kmsg.NewFetchRequestTopic()
		topic.Topic, topic.TopicID = "t", id
		for _, i := range partitions {
			p := kmsg.NewFetchRequestTopicPartition()
			p.Partition, p.PartitionMaxBytes = i, 1<<20
			topic.Partitions = append(topic.Partitions, p)
		}
		return topic
	}
	told := func(resp *kmsg.FetchResponse) (out []int32) {
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				out = append(out, p.Partition)
			}
		}
		return out
	}
	first := fetch(0, 0, wants(0, 1))
	if first.SessionID == 0 || !slices.Equal(told(first), []int32{0, 1}) {
		t.Fatalf("a session begins with %d and partitions %v", first.SessionID, told(first))
	}
	if next := fetch(first.SessionID, 1); len(told(next)) != 0 {
		t.Errorf("without news it tells of partitions %v", told(next))
	}
	if err := c.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Partition: 1, Value: []byte("x")}).FirstErr(); err != nil {
		t.Fatal(err)
	}
	if next := fetch(first.SessionID, 2); !slices.Equal(told(next), []int32{1}) {
		t.Errorf("of news in partition 1 it tells of %v", told(next))
	}
	if again := fetch(first.SessionID, 2); again.ErrorCode != kerr.InvalidFetchSessionEpoch.Code {
		t.Errorf("a repeated epoch gives %d", again.ErrorCode)
	}
	if other := fetch(first.SessionID+1, 1); other.ErrorCode != kerr.FetchSessionIDNotFound.Code {
		t.Errorf("a session that nobody began gives %d", other.ErrorCode)
	}
	if last := fetch(first.SessionID, -1, wants(0)); last.SessionID != 0 || k.srv.parts.fetches.Stats().SessionPartitions != 0 {
		t.Errorf("the session's end leaves %d partitions", k.srv.parts.fetches.Stats().SessionPartitions)
	}
}

// TestOwnTransactions: what the cluster has written in a transaction of its own ends for Kafka's consumers with a marker, as their own do.
func TestOwnTransactions(t *testing.T) {
	for _, commits := range []bool{true, false} {
		body, crc, _, err := bodyOf(nil, 0, &logformat.Batch{Count: 1, ProducerID: 7, Transactional: true, Control: true, Committed: commits, Payload: []byte("x")})
		if err != nil || crc != recordbatch.Checksum(body) {
			t.Fatal(err)
		}
		head, err := recordbatch.ParseHead(body)
		if got, _, merr := recordbatch.ParseMarker(body); err != nil || merr != nil || got != commits || !head.Control() || !head.Transactional() || head.ProducerID != 7 {
			t.Errorf("%+v, commits: %v, %v, %v", head, got, err, merr)
		}
	}
}
