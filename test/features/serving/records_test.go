package serving

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/test/kit/process"
)

// consume returns the first records of a topic as key=value, sorted.
func consume(t *testing.T, n *process.Node, topic string, count int) (out []string) {
	t.Helper()
	consumer, err := kgo.NewClient(kgo.SeedBrokers(n.Kafka), kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	if err != nil {
		t.Fatal(err)
	}
	defer consumer.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for len(out) < count {
		fetches := consumer.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			t.Fatalf("after %q: %v", out, err)
		}
		fetches.EachRecord(func(r *kgo.Record) { out = append(out, fmt.Sprintf("%s=%s", r.Key, r.Value)) })
	}
	slices.Sort(out)
	return out
}

// However the log stores the rows of statements, its readers get these JSON records, with the column names of their time.
func TestStatementsWriteJSONRecords(t *testing.T) {
	t.Parallel()
	n := process.Start(t)
	c := connect(t, n)
	c.exec("CREATE TABLE t (id bigint PRIMARY KEY, note text, at timestamptz, price numeric(5,2), ratio float8, doc jsonb)")
	data := `1,"a ""b"" é",2026-01-02 03:04:05.5+01,1.5,0.1,"{""k"":[1]}"` + "\n2,,infinity,,NaN,null\n"
	if _, err := c.conn.CopyFrom(t.Context(), strings.NewReader(data), "COPY t FROM STDIN CSV"); err != nil {
		t.Fatal(err)
	}
	c.exec("INSERT INTO t (id, note) VALUES (3, E'\\n')")
	c.exec("BEGIN; UPDATE t SET ratio = 1e20 WHERE id = 3; UPDATE t SET note = note || 'x' WHERE id = 3; DELETE FROM t WHERE id = 2; COMMIT")
	c.exec("ALTER TABLE t RENAME note TO remark")
	c.exec("ALTER TABLE t DROP COLUMN doc")
	c.exec("INSERT INTO t (id, remark) VALUES (4, '')")
	want := []string{
		`1={"id":1,"note":"a \"b\" é","at":"2026-01-02T02:04:05.500000Z","price":1.50,"ratio":0.1,"doc":{"k": [1]}}`,
		`2=`,
		`2={"id":2,"note":null,"at":"infinity","price":null,"ratio":"NaN","doc":null}`,
		`3={"id":3,"note":"\n","at":null,"price":null,"ratio":null,"doc":null}`,
		`3={"id":3,"note":"\nx","at":null,"price":null,"ratio":1e+20,"doc":null}`,
		`4={"id":4,"remark":"","at":null,"price":null,"ratio":null}`,
	}
	if got := consume(t, n, "t", len(want)); !slices.Equal(got, want) {
		t.Errorf("a Kafka consumer gets\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
	prints := func(want ...string) error {
		printed, _ := n.MustCommand("read", "t")
		for _, record := range want {
			if _, value, _ := strings.Cut(record, "="); !slices.Contains(strings.Split(printed, "\n"), value) {
				return fmt.Errorf("millrace read prints\n%swhich lacks %s", printed, value)
			}
		}
		return nil
	}
	if err := prints(want...); err != nil {
		t.Error(err)
	}

	c.exec("VACUUM FULL t")
	process.Eventually(t, func() error {
		return prints(`1={"id":1,"remark":"a \"b\" é","at":"2026-01-02T02:04:05.500000Z","price":1.50,"ratio":0.1}`, want[5])
	})
	n.Expect("SELECT string_agg(id || ':' || length(remark), ' ' ORDER BY id) FROM t", "[[1:7 3:2 4:0]]")
}

// Only statements write binary rows. From a client, the same bytes are a malformed batch or an invalid record.
func TestClientCannotSendBinaryRows(t *testing.T) {
	t.Parallel()
	const rows = "\x03\x07\x01\x02\x04\"id\"\x04\x02\x00\x02"
	n := process.Start(t)
	n.SQL("CREATE TABLE t (id bigint PRIMARY KEY)")
	conn, err := grpc.NewClient(n.GRPC, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	ingest := millracev1.NewIngestClient(conn)
	batch := &millracev1.Batch{Count: 1, UncompressedBytes: uint32(len(rows)), Crc32C: formats.Checksum([]byte(rows)), Payload: []byte(rows)}
	if _, err := ingest.Append(t.Context(), &millracev1.AppendRequest{Stream: "t", Batch: batch}); !strings.Contains(fmt.Sprint(err), "not an encoded millrace.v1.Records") {
		t.Errorf("a batch of binary rows: %v", err)
	}
	records := &millracev1.Records{Records: []*millracev1.Record{{Value: []byte(rows)}}}
	if _, err := ingest.Append(t.Context(), &millracev1.AppendRequest{Stream: "t", Records: records}); err != nil {
		t.Fatal(err)
	}
	if dead, _ := n.MustCommand("read", "t", "--dead"); dead == "" {
		t.Error("a record with the bytes of a binary row is not a dead letter")
	}
	n.Expect("SELECT count(*) FROM t", "[[0]]")
}
