package zones_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/test/kit/process"
)

const topic = "orders"

// consumer reads the committed records of the topic, and counts their bytes by the zone of the broker.
type consumer struct {
	*kgo.Client
	zone       string
	own, other atomic.Int64
	values     [partitions][]string
}

func (c *consumer) OnFetchBatchRead(b kgo.BrokerMetadata, _ string, _ int32, m kgo.FetchBatchMetrics) {
	if b.Rack != nil && *b.Rack == c.zone {
		c.own.Add(int64(m.CompressedBytes))
	} else {
		c.other.Add(int64(m.CompressedBytes))
	}
}

// consume starts a consumer that fails instead of resetting its offsets.
func (c cluster) consume(t *testing.T, zone string) *consumer {
	out := &consumer{zone: zone}
	out.Client = c.kafka(t, kgo.Rack(zone), kgo.ConsumeTopics(topic), kgo.ConsumeStartOffset(kgo.NewOffset().AtStart()), kgo.ConsumeResetOffset(kgo.NoResetOffset()),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.FetchMaxWait(500*time.Millisecond), kgo.WithHooks(out))
	return out
}

// expect reads until the consumer has as many records as want, and compares them.
func (c *consumer) expect(t *testing.T, want [partitions][]string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), process.Timeout)
	defer cancel()
	for len(slices.Concat(c.values[:]...)) < len(slices.Concat(want[:]...)) {
		fetches := c.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			t.Fatalf("the consumer in zone %s: %v", c.zone, err)
		}
		fetches.EachRecord(func(r *kgo.Record) { c.values[r.Partition] = append(c.values[r.Partition], string(r.Value)) })
	}
	for p := range want {
		if !slices.Equal(c.values[p], want[p]) {
			t.Fatalf("the consumer in zone %s read other records from partition %d than the %d committed ones", c.zone, p, len(want[p]))
		}
	}
}

func (c cluster) testConsumers(t *testing.T) {
	must(t, c[0], "CREATE STREAM IF NOT EXISTS %s (id TEXT)", topic)
	ctx, cancel := context.WithTimeout(t.Context(), 2*process.Timeout)
	defer cancel()
	var committed [partitions][]string
	producer := c.kafka(t, kgo.TransactionalID("orders"), kgo.DefaultProduceTopic(topic), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.TransactionTimeout(5*time.Minute), kgo.UnknownTopicRetries(-1))
	begin := func(name string) (values [partitions][]string) {
		var records []*kgo.Record
		for i := range 600 {
			value := fmt.Sprintf(`{"id":"%s-%d"}`, name, i)
			records, values[i%partitions] = append(records, &kgo.Record{Partition: int32(i % partitions), Value: []byte(value)}), append(values[i%partitions], value)
		}
		check(t, producer.BeginTransaction())
		check(t, producer.ProduceSync(ctx, records...).FirstErr())
		return values
	}
	commit := func(name string) {
		for p, values := range begin(name) {
			committed[p] = append(committed[p], values...)
		}
		check(t, producer.EndTransaction(ctx, kgo.TryCommit))
	}
	commit("first")
	begin("aborted")
	check(t, producer.EndTransaction(ctx, kgo.TryAbort))
	commit("second")
	begin("open")

	var consumers []*consumer
	for i, zone := range zones {
		process.Eventually(t, func() error { // the leader serves a consumer while a replica is out of sync
			r := c.consume(t, zone)
			r.expect(t, committed)
			own, other := r.own.Load(), r.other.Load()
			if own < 99*other {
				r.Close()
				return fmt.Errorf("zone %s: %d bytes came from the zone, and %d from others", zone, own, other)
			}
			t.Logf("zone %s: %d bytes came from the zone, and %d from others", zone, own, other)
			if got := c[i].Metric(`millrace_kafka_fetched_bytes_total{locality="same_zone"}`); got < float64(own) {
				t.Errorf("node %s has counted %v bytes", zone, got)
			}
			consumers = append(consumers, r)
			return nil
		})
	}
	c.consume(t, "elsewhere").expect(t, committed)
	check(t, producer.EndTransaction(ctx, kgo.TryAbort))
	commit("third")
	for _, r := range consumers {
		r.expect(t, committed)
	}

	c.checkRefusals(ctx, t)
	c[0].Kill()
	plain := c.kafka(t, kgo.DefaultProduceTopic(topic), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	for p := range committed {
		committed[p] = append(committed[p], `{"id":"last"}`)
		check(t, plain.ProduceSync(ctx, &kgo.Record{Partition: int32(p), Value: []byte(`{"id":"last"}`)}).FirstErr())
	}
	for _, r := range consumers {
		r.expect(t, committed)
	}
}

// checkRefusals sends single requests to a leader and a follower. Only the leader may say that an offset is out of range.
func (c cluster) checkRefusals(ctx context.Context, t *testing.T) {
	must(t, c[0], "CREATE STREAM IF NOT EXISTS trimmed (id BIGINT)")
	client := c.kafka(t, kgo.DefaultProduceTopic("trimmed"), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.UnknownTopicRetries(-1))
	for range 3 {
		check(t, client.ProduceSync(ctx, kgo.StringRecord(`{"id":1}`)).FirstErr())
	}
	process.Eventually(t, func() error {
		admin := kadm.NewClient(client)
		if _, err := admin.DeleteRecords(ctx, kadm.Offsets{"trimmed": {0: {Topic: "trimmed", At: 1}}}); err != nil {
			return err
		}
		m, err := admin.Metadata(ctx, "trimmed")
		if err != nil {
			return err
		}
		p := m.Topics["trimmed"].Partitions[0]
		i := slices.IndexFunc(m.Brokers, func(b kadm.BrokerDetail) bool { return b.NodeID != p.Leader })
		if i < 0 {
			return fmt.Errorf("the brokers are %v", m.Brokers)
		}
		follower, zone := m.Brokers[i].NodeID, *m.Brokers[i].Rack
		var failures []string
		for _, x := range []struct {
			broker    int32
			rack      string
			offset    int64
			epoch     int32
			err       error
			preferred int32
			records   bool
		}{
			{p.Leader, zone, 1, p.LeaderEpoch, nil, follower, false},
			{p.Leader, zone, 1, p.LeaderEpoch, nil, -1, true}, // the consumer has returned without progress
			{p.Leader, zone, 9, p.LeaderEpoch, kerr.OffsetOutOfRange, -1, false},
			{follower, zone, 1, p.LeaderEpoch, nil, -1, true},
			{follower, zone, 3, -1, nil, -1, false},
			{follower, zone, 9, p.LeaderEpoch, kerr.OffsetNotAvailable, p.Leader, false},
			{follower, zone, 0, p.LeaderEpoch, kerr.OffsetNotAvailable, p.Leader, false},
			{follower, zone, 1, p.LeaderEpoch - 1, kerr.FencedLeaderEpoch, -1, false},
			{follower, zone, 1, p.LeaderEpoch + 1, kerr.UnknownLeaderEpoch, -1, false},
			{follower, "", 1, p.LeaderEpoch, kerr.NotLeaderForPartition, -1, false},
		} {
			wanted := kmsg.NewFetchRequestTopicPartition()
			wanted.FetchOffset, wanted.CurrentLeaderEpoch, wanted.PartitionMaxBytes = x.offset, x.epoch, 1<<20
			req := kmsg.NewPtrFetchRequest()
			req.Rack, req.Topics = x.rack, []kmsg.FetchRequestTopic{{Topic: "trimmed", TopicID: m.Topics["trimmed"].ID, Partitions: []kmsg.FetchRequestTopicPartition{wanted}}}
			resp, err := req.RequestWith(ctx, client.Broker(int(x.broker)))
			if err != nil {
				return err
			}
			got := resp.Topics[0].Partitions[0]
			if err := kerr.ErrorForCode(got.ErrorCode); err != x.err || got.PreferredReadReplica != x.preferred || (len(got.RecordBatches) > 0) != x.records {
				failures = append(failures, fmt.Sprintf("%+v: got error %v, preferred replica %d and %d bytes", x, err, got.PreferredReadReplica, len(got.RecordBatches)))
			}
		}
		if len(failures) > 0 {
			client = c.kafka(t) // a new connection has no earlier redirects
			return fmt.Errorf("%s", strings.Join(failures, "\n"))
		}
		return nil
	})
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
