// Command franz tries franz-go. It also looks at what the other clients did: how their batches are compressed, and a group's lag.
package main

import (
	"context"
	"encoding/binary"
	"fmt"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/millrace/millrace/test/oracles/clients/driver"
)

type verb = func(context.Context, driver.Request) (any, error)

func main() {
	driver.Serve(driver.Verbs{Join: join, Answer: map[string]verb{
		"send": send, "read": read, "batches": batches, "lag": lag,
		"create": create, "grow": grow, "partitions": partitions, "configure": configure, "configs": configs, "groups": groups, "delete": remove,
	}})
}

func connect(opts ...kgo.Opt) (*kgo.Client, error) {
	return kgo.NewClient(append(opts, kgo.SeedBrokers(os.Args[1]))...)
}

var codecs = map[string]kgo.CompressionCodec{"": kgo.NoCompression(), "none": kgo.NoCompression(), "gzip": kgo.GzipCompression(),
	"snappy": kgo.SnappyCompression(), "lz4": kgo.Lz4Compression(), "zstd": kgo.ZstdCompression()}

func send(ctx context.Context, r driver.Request) (any, error) {
	opts := []kgo.Opt{kgo.DefaultProduceTopic(r.Topic), kgo.ProducerBatchCompression(codecs[r.Codec])}
	if r.Transaction != "" {
		opts = append(opts, kgo.TransactionalID(r.Topic))
	}
	c, err := connect(opts...)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	if r.Transaction != "" {
		if err := c.BeginTransaction(); err != nil {
			return nil, err
		}
	}
	var records []*kgo.Record
	for _, r := range r.Records {
		k := &kgo.Record{Key: driver.Bytes(r.Key), Value: driver.Bytes(r.Value)}
		if r.Timestamp != 0 {
			k.Timestamp = time.UnixMilli(r.Timestamp)
		}
		for name, value := range r.Headers {
			k.Headers = append(k.Headers, kgo.RecordHeader{Key: name, Value: []byte(value)})
		}
		records = append(records, k)
	}
	if err := c.ProduceSync(ctx, records...).FirstErr(); err != nil || r.Transaction == "" {
		return nil, err
	}
	return nil, c.EndTransaction(ctx, kgo.TransactionEndTry(r.Transaction == "commit"))
}

func read(ctx context.Context, r driver.Request) (any, error) {
	var opts []kgo.Opt
	if r.Committed {
		opts = append(opts, kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	}
	c, err := connect(opts...)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	from := int64(0)
	if r.Time != nil {
		offsets, err := kadm.NewClient(c).ListOffsetsAfterMilli(ctx, *r.Time, r.Topic)
		if err == nil {
			err = offsets.Error()
		}
		if err != nil {
			return nil, err
		}
		from = offsets[r.Topic][0].Offset
	}
	c.AddConsumePartitions(map[string]map[int32]kgo.Offset{r.Topic: {0: kgo.NewOffset().At(from)}})
	records := []driver.Record{}
	for len(records) < r.Count {
		fetches := c.PollFetches(ctx)
		if err := fetches.Err0(); err != nil {
			return nil, fmt.Errorf("%w after %d of %d records", err, len(records), r.Count)
		}
		if err := fetches.Err(); err != nil {
			return nil, err
		}
		records = append(records, received(fetches)...)
	}
	return map[string]any{"records": records, "from": from}, nil
}

func received(fetches kgo.Fetches) (records []driver.Record) {
	fetches.EachRecord(func(k *kgo.Record) {
		headers := map[string]string{}
		for _, h := range k.Headers {
			headers[h.Key] = string(h.Value)
		}
		records = append(records, driver.Record{Offset: k.Offset, Timestamp: k.Timestamp.UnixMilli(), Headers: headers,
			Key: driver.Text(k.Key), Value: driver.Text(k.Value)})
	})
	return records
}

func join(ctx context.Context, r driver.Request, emit func([]driver.Record)) error {
	opts := []kgo.Opt{kgo.ConsumeTopics(r.Topic), kgo.ConsumerGroup(r.Group), kgo.DisableAutoCommit(), kgo.BlockRebalanceOnPoll(),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.SessionTimeout(6 * time.Second), kgo.HeartbeatInterval(500 * time.Millisecond)}
	if r.Protocol == "consumer" {
		opts = append(opts, kgo.ServerSideBalancer(), kgo.Balancers(kgo.CooperativeStickyBalancer()))
	}
	c, err := connect(opts...)
	if err != nil {
		return err
	}
	defer c.CloseAllowingRebalance()
	for {
		fetches := c.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return err
		}
		// What could not be committed comes again, here or at another member.
		if err := c.CommitRecords(ctx, fetches.Records()...); err == nil {
			emit(received(fetches))
		}
		c.AllowRebalance()
	}
}

// batches counts the records of partition 0 by the compression of their batches, as they are in the answer to a fetch.
func batches(ctx context.Context, r driver.Request) (any, error) {
	named := kversion.Stable()
	named.SetMaxKeyVersion(int16(kmsg.Fetch), 12) // above, a topic is named by its id
	c, err := connect(kgo.MaxVersions(named))
	if err != nil {
		return nil, err
	}
	defer c.Close()
	topics, err := kadm.NewClient(c).ListTopics(ctx, r.Topic)
	if err != nil {
		return nil, err
	}
	counts, next := map[string]int{}, int64(0)
	for {
		fetch := kmsg.NewPtrFetchRequest()
		fetch.MaxBytes, fetch.MinBytes, fetch.SessionEpoch = 100<<20, 0, -1
		topic, partition := kmsg.NewFetchRequestTopic(), kmsg.NewFetchRequestTopicPartition()
		partition.FetchOffset, partition.PartitionMaxBytes = next, 100<<20
		topic.Topic, topic.Partitions = r.Topic, append(topic.Partitions, partition)
		fetch.Topics = append(fetch.Topics, topic)
		answer, err := fetch.RequestWith(ctx, c.Broker(int(topics[r.Topic].Partitions[0].Leader)))
		if err != nil {
			return nil, err
		}
		got := answer.Topics[0].Partitions[0]
		if err := kerr.ErrorForCode(got.ErrorCode); err != nil {
			return nil, err
		}
		if len(got.RecordBatches) == 0 {
			return map[string]any{"batches": counts}, nil
		}
		// A batch: base offset 8, length 4, leader epoch 4, magic 1, CRC 4, attributes 2, last offset delta 4, then 30 bytes and the count.
		for b := got.RecordBatches; len(b) >= 61; {
			name := []string{"none", "gzip", "snappy", "lz4", "zstd", "5", "6", "7"}[b[22]&7]
			counts[name] += int(binary.BigEndian.Uint32(b[57:]))
			next = int64(binary.BigEndian.Uint64(b)) + int64(binary.BigEndian.Uint32(b[23:])) + 1
			b = b[min(len(b), 12+int(binary.BigEndian.Uint32(b[8:]))):]
		}
	}
}
