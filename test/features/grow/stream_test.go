package grow_test

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/client"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/ring"
	"github.com/millrace/millrace/test/kit/process"
)

// A stream is widened several times under load: within the cluster, after a growth, and beyond the cluster's count.
func TestWidenStreamUnderLoad(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, 4)
	c.SQL("CREATE STREAM s (%s) WITH (key = 'k', partitions = 3)", numberedColumns)
	var followed atomic.Int64
	reader := c.client()
	go func() {
		for _, err := range reader.Read(t.Context(), "s", client.Follow()) {
			if err == nil {
				followed.Add(1)
			}
		}
	}()
	writers := []*numbered{c.produce("s", "batched"), c.appendSingly(c.nodes[1], "s", "single")}
	for _, width := range []int{4, 7, 8, 19} {
		if width == 7 {
			c.grow(8)
		}
		c.nodes[width%3].SQL("ALTER STREAM s SET (partitions = %d)", width)
		for _, w := range writers {
			w.advance()
		}
	}
	for _, w := range writers {
		c.checkNumbered("s", w)
	}
	// The newest record of each key is where the final width places it.
	for _, row := range c.SQL("SELECT DISTINCT ON (k) k, _partition FROM s ORDER BY k, n DESC") {
		if want := fmt.Sprint(uint32(ring.Partition([]byte(row[0]), 19))); row[1] != want {
			t.Errorf("key %s is in partition %s, want %s", row[0], row[1], want)
		}
	}
	process.Eventually(t, func() error {
		if got, want := followed.Load(), writers[0].acked.Load()+writers[1].acked.Load(); got != want {
			return fmt.Errorf("the follower has read %d of %d records", got, want)
		}
		return nil
	})
}

// A consumer group keeps its offsets, and Kafka's CreatePartitions works while a view reads the topic.
func TestKafkaAcrossGrowth(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, 2)
	c.SQL("CREATE STREAM s (n bigint)")
	c.SQL("CREATE MATERIALIZED VIEW v AS SELECT count(*) AS records, sum(n) AS total FROM s")
	ctx, cancel := context.WithTimeout(t.Context(), process.Timeout)
	defer cancel()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	dial := func(opts ...kgo.Opt) *kgo.Client {
		cl, err := kgo.NewClient(append(opts, kgo.SeedBrokers(c.Kafka), kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
		must(err)
		t.Cleanup(cl.Close)
		return cl
	}
	// round writes one record to each partition in a transaction, and lets the group read exactly these.
	round := func(n, width int) {
		producer := dial(kgo.TransactionalID("writer"))
		must(producer.BeginTransaction())
		for p := range width {
			must(producer.ProduceSync(ctx, &kgo.Record{Topic: "s", Partition: int32(p), Value: fmt.Appendf(nil, `{"n":%d}`, n)}).FirstErr())
		}
		must(producer.EndTransaction(ctx, kgo.TryCommit))
		consumer := dial(kgo.ConsumerGroup("readers"), kgo.ConsumeTopics("s"), kgo.DisableAutoCommit())
		for read := 0; read < width; {
			fetches := consumer.PollFetches(ctx)
			must(fetches.Err())
			for _, r := range fetches.Records() {
				if read++; string(r.Value) != fmt.Sprintf(`{"n":%d}`, n) {
					t.Fatalf("round %d read %s from partition %d", n, r.Value, r.Partition)
				}
			}
		}
		must(consumer.CommitUncommittedOffsets(ctx))
		consumer.Close()
	}
	round(1, 2)
	c.grow(16)
	round(2, 2)
	added, err := kadm.NewClient(dial()).UpdatePartitions(ctx, 5, "s")
	must(err)
	must(added.Error())
	round(3, 5)
	c.awaitEqual("SELECT records, total FROM v", "SELECT 9, 21")
}

// A client of an earlier release states no width. Its batches are accepted by a widened stream, and by a widened table only if their keys are in place.
func TestBatchesWithoutWidth(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, 2)
	c.SQL("CREATE STREAM s (k text) WITH (key = 'k'); CREATE TABLE t (k text PRIMARY KEY)")
	moved := 0
	for ring.Partition(fmt.Append(nil, moved), 8) < 2 {
		moved++
	}
	key, cl := fmt.Append(nil, moved), c.client()
	send := func(name string, width int, sequence uint64, value string) error {
		var b formats.BatchBuilder
		b.Add(key, value == "", []byte(value))
		_, err := cl.AppendBatch(t.Context(), name, &millracev1.Batch{
			Partition: uint32(ring.Partition(key, width)), ProducerId: 1, Sequence: sequence, Count: 1, PlacedBy: 1,
			UncompressedBytes: uint32(len(b.Payload())), Crc32C: formats.Checksum(b.Payload()), Payload: b.Payload(),
		})
		return err
	}
	row := fmt.Sprintf(`{"k":"%d"}`, moved)
	if err := send("t", 2, 1, row); err != nil {
		t.Fatal(err)
	}
	c.grow(8, "--widen")
	for _, step := range []struct {
		name, value string
		width       int
		sequence    uint64
		reason      string
	}{
		{"s", row, 2, 1, ""},
		{"t", row, 2, 1, ""}, // a duplicate is still recognized
		{"t", row, 2, 2, "MISPLACED_KEY"},
		{"t", "", 2, 2, "MISPLACED_KEY"}, // a tombstone
		{"t", row, 8, 1, ""},
	} {
		if err := send(step.name, step.width, step.sequence, step.value); (err == nil) != (step.reason == "") || err != nil && client.Reason(err) != step.reason {
			t.Errorf("%+v: %v", step, err)
		}
	}
	c.awaitEqual("SELECT count(*) FROM t", "SELECT 1")
}

// The agent sends every line once, although its stream is widened while it runs and it is killed right afterwards.
func TestAgentAcrossWidening(t *testing.T) {
	t.Parallel()
	c, home := startCluster(t, 1, 2), t.TempDir()
	c.SQL("CREATE STREAM logs (time timestamptz, message text, extra jsonb) WITH (key = 'message')")
	log, err := os.Create(filepath.Join(home, "app.log"))
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	lines := 0
	write := func() {
		var text strings.Builder
		for range 200 {
			lines++
			fmt.Fprintf(&text, "line %d\n", lines)
		}
		if _, err := log.WriteString(text.String()); err != nil {
			t.Fatal(err)
		}
		c.awaitEqual("SELECT count(*), count(DISTINCT message) FROM logs", fmt.Sprintf("SELECT %d, %[1]d", lines))
	}
	for _, width := range []int{3, 5} {
		agent := exec.CommandContext(t.Context(), c.Program, "agent", "--addr", c.GRPC, "--data", "agent", "--file", "app.log")
		agent.Dir, agent.Stderr = home, t.Output()
		if err := agent.Start(); err != nil {
			t.Fatal(err)
		}
		write()
		c.SQL("ALTER STREAM logs SET (partitions = %d)", width)
		write()
		write()
		_ = agent.Process.Kill() // Wait reports nothing else
		_ = agent.Wait()
	}
	c.awaitEqual("SELECT count(DISTINCT _partition) FROM logs", "SELECT 5")
}
