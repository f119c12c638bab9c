package admin

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/millrace/millrace/test/kit/process"
)

func kafkaClient(t *testing.T, n *process.Node, options ...kgo.Opt) *kgo.Client {
	t.Helper()
	return process.Kafka(t, append(options, kgo.SeedBrokers(n.Kafka), kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
}

// produce appends ten records to a partition. Record i has the timestamp 2020-01-01 00:0i:00 UTC.
func produce(t *testing.T, c *kgo.Client, topic string, partition int32) {
	t.Helper()
	var records []*kgo.Record
	for i := range 10 {
		records = append(records, &kgo.Record{Topic: topic, Partition: partition, Value: fmt.Appendf(nil, `{"n":%d}`, i), Timestamp: time.Date(2020, 1, 1, 0, i, 0, 0, time.UTC)})
	}
	if err := c.ProduceSync(t.Context(), records...).FirstErr(); err != nil {
		t.Fatal(err)
	}
}

// consume reads count records as a member of a group, commits them, and returns the member and the first record.
func consume(t *testing.T, n *process.Node, group, topic string, count int, options ...kgo.Opt) (*kgo.Client, *kgo.Record) {
	t.Helper()
	c := kafkaClient(t, n, append(options, kgo.ConsumerGroup(group), kgo.ConsumeTopics(topic), kgo.DisableAutoCommit(), kgo.FetchMaxWait(100*time.Millisecond))...)
	ctx, cancel := context.WithTimeout(t.Context(), process.Timeout)
	defer cancel()
	var records []*kgo.Record
	for len(records) < count {
		fetches := c.PollRecords(ctx, count-len(records))
		if err := fetches.Err(); err != nil {
			t.Fatal(err)
		}
		records = append(records, fetches.Records()...)
	}
	if err := c.CommitRecords(ctx, records...); err != nil {
		t.Fatal(err)
	}
	return c, records[0]
}

func TestResetOffsets(t *testing.T) {
	t.Parallel()
	n := process.Start(t)
	n.SQL("CREATE STREAM orders (n int) WITH (partitions = 2); CREATE STREAM other (n int) WITH (partitions = 1)")
	produce(t, kafkaClient(t, n), "orders", 1)
	createRoles(n)
	root, ann := as(n, "root"), as(n, "ann")
	expect(t, root, "GRANT SELECT ON orders TO ann, bob")
	login := kgo.SASL(scram.Auth{User: "ann", Pass: password}.AsSha256Mechanism())
	const group, reset = "bill'ing.A", "ALTER CONSUMER GROUP 'bill''ing.A' RESET OFFSETS "

	member, _ := consume(t, n, group, "orders", 10, login)
	process.At(t, root).Fails(reset+"TO EARLIEST", "55006", "")
	member.Close()

	expect(t, ann, reset+"TO EARLIEST", []string{"orders", "1", "10", "0"})
	expect(t, ann, reset+"TO OFFSET 99", []string{"orders", "1", "0", "10"})
	expect(t, ann, reset+"TO TIMESTAMP '2020-01-01 00:03:30+00'", []string{"orders", "1", "10", "4"})
	expect(t, ann, reset+"TO TIMESTAMP '2030-01-01'", []string{"orders", "1", "4", "10"})
	expect(t, root, reset+"FOR TOPIC orders TO LATEST", []string{"orders", "0", process.Null, "0"}, []string{"orders", "1", "10", "10"})
	expect(t, ann, reset+"FOR TOPIC orders PARTITION 1 TO OFFSET 7", []string{"orders", "1", "10", "7"})
	expect(t, root, "SHOW READERS orders", []string{group, "consumer group", "3"})
	expect(t, ann, "SHOW READERS orders")

	process.At(t, as(n, "bob")).Fails(reset+"TO EARLIEST", "42501", "")
	process.At(t, as(n, "watcher")).Fails(reset+"TO EARLIEST", "42501", "")
	process.At(t, ann).Fails(reset+"FOR TOPIC other TO EARLIEST", "42501", "")
	process.At(t, ann).Fails(reset+"FOR TOPIC orders PARTITION 2 TO EARLIEST", "22023", "")
	process.At(t, ann).Fails(reset+"FOR TOPIC missing TO EARLIEST", "42P01", "")
	process.At(t, ann).Fails(reset+"TO OFFSET -1", "42601", "")
	process.At(t, ann).Fails("BEGIN; "+reset+"TO EARLIEST", "25001", "")
	process.At(t, ann).Fails("SET default_transaction_read_only = on; "+reset+"TO EARLIEST", "25006", "")
	process.At(t, root).Fails("ALTER CONSUMER GROUP nobody RESET OFFSETS TO EARLIEST", "42704", "")

	n.Restart()
	if _, first := consume(t, n, group, "orders", 1, login); first.Offset != 7 {
		t.Errorf("after the reset and a restart, the group resumes at offset %d, want 7", first.Offset)
	}
}
