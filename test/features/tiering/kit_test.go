// Package tiering_test checks the promises of docs/operations/tiered-storage.md against the binary.
package tiering_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/test/kit/fakes3"
	"github.com/millrace/millrace/test/kit/process"
)

// rig is a cluster whose stream "events" has the records with the IDs 0 to records-1.
type rig struct {
	*process.Node
	t       testing.TB
	s3      *fakes3.Server
	records int
	fresh   bool // the newest records may not have a readable tick yet
}

// perMiB is about how many records fill a MiB.
const perMiB = 1000

func newNode(t testing.TB, args ...string) *process.Node {
	n := process.New(t, append([]string{"--partitions", "2", "--archive-grace", "400ms"}, args...)...)
	n.Env = fakes3.Env()
	return n
}

// newRig starts a node without an archive.
func newRig(t testing.TB, args ...string) *rig {
	s3, err := fakes3.Start("127.0.0.1")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s3.Close)
	r := &rig{Node: newNode(t, args...), t: t, s3: s3}
	r.Restart()
	r.SQL("CREATE STREAM events (id BIGINT, pad TEXT) WITH (local_retention = '0')")
	return r
}

// coldRig starts a node with a history of that many MiB in the archive.
func coldRig(t testing.TB, mib int, args ...string) *rig {
	r := newRig(t, args...)
	r.run(0, "cluster", "archive", r.s3.URL(), "--addr", r.GRPC)
	r.produce(mib * perMiB)
	r.awaitEviction()
	return r
}

// settledRig is coldRig without a tail that could still be uploaded: the history is sealed before the archive exists, and fits in one segment per partition.
func settledRig(t *testing.T, mib int) *rig {
	r := newRig(t, "--memory", "1GiB")
	r.SQL("ALTER STREAM events SET (seal_after = 0)")
	r.produce(mib * perMiB)
	process.Eventually(t, func() error {
		if records, disk := r.stream("records"), r.stream("disk_bytes"); records < r.records || disk > mib<<20*55/100 {
			return fmt.Errorf("the stream takes %d bytes", disk)
		}
		return nil
	})
	r.run(0, "cluster", "archive", r.s3.URL(), "--addr", r.GRPC)
	r.awaitLocal(lastBatches)
	return r
}

// run runs the binary, checks its exit status, and returns its output.
func (r *rig) run(status int, args ...string) string {
	r.t.Helper()
	cmd := exec.CommandContext(r.t.Context(), r.Program, args...)
	cmd.Env = append(os.Environ(), r.Env...)
	stdout, stderr := process.Run(r.t, status, cmd)
	if status != 0 {
		return stderr
	}
	return stdout
}

func (r *rig) kafka(opts ...kgo.Opt) *kgo.Client {
	return process.Kafka(r.t, append([]kgo.Opt{kgo.SeedBrokers(r.Kafka), kgo.DefaultProduceTopic("events"), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerBatchMaxBytes(100_000), kgo.MetadataMinAge(100 * time.Millisecond)}, opts...)...)
}

// value returns a record's value. It is stored in partition id%2 at offset id/2.
func value(id int) []byte {
	pad, rng := make([]byte, 512), rand.New(rand.NewPCG(uint64(id), 1))
	for i := 0; i < len(pad); i += 8 {
		binary.LittleEndian.PutUint64(pad[i:], rng.Uint64())
	}
	return append(hex.AppendEncode(fmt.Appendf(make([]byte, 0, 1100), `{"id":%d,"pad":"`, id), pad), `"}`...)
}

func (r *rig) produce(n int) {
	r.t.Helper()
	c := r.kafka()
	defer c.Close()
	r.fresh = true
	for end := r.records + n; r.records < end; {
		var records []*kgo.Record
		for ; r.records < end && len(records) < 8*perMiB; r.records++ {
			records = append(records, &kgo.Record{Partition: int32(r.records % 2), Value: value(r.records)})
		}
		if err := c.ProduceSync(r.t.Context(), records...).FirstErr(); err != nil {
			r.t.Fatal(err)
		}
	}
}

// stream returns a number from the row of SHOW STREAMS.
func (r *rig) stream(column string) int {
	r.t.Helper()
	for _, row := range r.Show("SHOW STREAMS") {
		if n, err := strconv.Atoi(row[column]); row["name"] == "events" && err == nil {
			return n
		}
	}
	r.t.Fatalf("SHOW STREAMS has no %s", column)
	return 0
}

// awaitEviction waits until only the tails, which are too small for a segment, are local.
func (r *rig) awaitEviction() {
	r.t.Helper()
	r.awaitLocal(2<<20 + lastBatches)
}

// lastBatches bounds the bytes of the partitions' last batches, which are never evicted.
const lastBatches = 300_000

func (r *rig) awaitLocal(maxBytes int) {
	r.t.Helper()
	process.Eventually(r.t, func() error {
		if _, err := r.Try("SHOW STREAMS"); err != nil {
			return err
		}
		if local := r.stream("local_bytes"); local > maxBytes {
			return fmt.Errorf("%d bytes are local", local)
		}
		return nil
	})
	r.fresh = false
}

func (r *rig) total() string { return fmt.Sprintf("[[%d %d]]", r.records, r.records*(r.records-1)/2) }

const totalQuery = "SELECT count(pad), sum(id) FROM events"

// expectAll checks the whole history through SQL. A query may fail while the node recovers, but must never return a part.
func (r *rig) expectAll() {
	r.t.Helper()
	process.Eventually(r.t, func() error {
		rows, err := r.Try(totalQuery)
		if err == nil && fmt.Sprint(rows) != r.total() {
			if err = fmt.Errorf("%s returns %v, want %s", totalQuery, rows, r.total()); !r.fresh {
				r.t.Fatal(err)
			}
		}
		return err
	})
	r.fresh = false
}

// consume reads the records with the IDs [from, to), which are even, and checks each.
func (r *rig) consume(c *kgo.Client, from, to int) {
	r.t.Helper()
	ctx, cancel := context.WithTimeout(r.t.Context(), process.Timeout)
	defer cancel()
	for next := [2]int{from, from + 1}; next[0] < to || next[1] < to; {
		fetches := c.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			r.t.Fatalf("at the IDs %v: %v", next, err)
		}
		for record := range fetches.RecordsAll() {
			id := next[record.Partition]
			if record.Offset != int64(id/2) || !bytes.Equal(record.Value, value(id)) {
				r.t.Fatalf("partition %d has %.20s at offset %d, want ID %d", record.Partition, record.Value, record.Offset, id)
			}
			next[record.Partition] += 2
		}
	}
}

// problem waits until SHOW PROBLEMS has, or lacks, a problem, and returns its text.
func (r *rig) problem(name string, present bool) (text string) {
	r.t.Helper()
	process.Eventually(r.t, func() error {
		text = ""
		for _, p := range r.Show("SHOW PROBLEMS") {
			if p["problem"] == name {
				text = p["text"]
			}
		}
		if present != (text != "") {
			return fmt.Errorf("problem %s: %q", name, text)
		}
		return nil
	})
	return text
}

func (r *rig) awaitSegments(n int) {
	r.t.Helper()
	process.Eventually(r.t, func() error {
		if left := r.s3.Segments(); len(left) != n {
			return fmt.Errorf("the archive has %v, want %d segments", left, n)
		}
		return nil
	})
}

func contains(t testing.TB, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("%q is missing in:\n%.2000s", part, text)
		}
	}
}
