package core

import (
	"context"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/test/kit/process"
)

// kafkaViews: what Kafka's clients send, with any compression and in transactions, is at once rows of views that were there before and of those that are
// made afterwards; queries and reads agree with them.
func kafkaViews(t *testing.T, nodes []*process.Node) {
	ctx, cancel := context.WithTimeout(t.Context(), stepTimeout)
	defer cancel()
	addr := nodes[0].GRPC
	sql(t, addr, `CREATE STREAM "orders.v1" (value BYTEA) WITH (format = 'raw', partitions = 11);
		CREATE STREAM orders (codec TEXT, n BIGINT) WITH (topic = 'orders.v1', format = 'json');
		CREATE MATERIALIZED VIEW early AS SELECT codec, count(*) AS records, sum(n)::text AS total FROM orders GROUP BY codec`)
	want := map[string]string{}
	codecs := map[string]kgo.CompressionCodec{
		"none": kgo.NoCompression(), "gzip": kgo.GzipCompression(), "snappy": kgo.SnappyCompression(), "lz4": kgo.Lz4Compression(), "zstd": kgo.ZstdCompression(),
	}
	send := func(p *kgo.Client, name string) {
		t.Helper()
		var records []*kgo.Record
		for n := range 50 {
			records = append(records, &kgo.Record{
				Key: fmt.Append(nil, n), Value: fmt.Appendf(nil, `{"codec": %q, "n": %d}`, name, n), Timestamp: time.UnixMilli(1_700_000_000_000),
				Headers: []kgo.RecordHeader{{Key: "trace", Value: []byte(name)}},
			})
		}
		if err := p.ProduceSync(ctx, records...).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	topic := kgo.DefaultProduceTopic("orders.v1")
	for name, codec := range codecs {
		p := kafkaClient(t, nodes, topic, kgo.ProducerBatchCompression(codec))
		send(p, name)
		if err := p.ProduceSync(ctx, &kgo.Record{Key: []byte("gone")}).FirstErr(); err != nil { // no row of orders
			t.Fatal(err)
		}
		want[name] = "50 1225"
	}
	for _, name := range []string{"committed", "aborted"} {
		p := kafkaClient(t, nodes, topic, kgo.TransactionalID("sql "+name))
		if err := p.BeginTransaction(); err != nil {
			t.Fatal(err)
		}
		send(p, name)
		if err := p.EndTransaction(ctx, name == "committed"); err != nil {
			t.Fatal(err)
		}
	}
	want["committed"] = "50 1225"
	sql(t, addr, `CREATE MATERIALIZED VIEW late AS SELECT codec, count(*) AS records, sum(n)::text AS total FROM orders GROUP BY codec`)

	// Markers come a moment after the transaction's end was acknowledged.
	for _, from := range []string{"early", "late", "(SELECT codec, count(*) AS records, sum(n)::text AS total FROM orders GROUP BY codec) q",
		`(SELECT _headers->>'trace' AS codec, count(*) AS records, sum(_key::bigint)::text AS total FROM "orders.v1"
			WHERE value IS NOT NULL AND _timestamp = '2023-11-14 22:13:20Z' GROUP BY 1) q`} {
		got := map[string]string{}
		for !reflect.DeepEqual(got, want) {
			if ctx.Err() != nil {
				t.Fatalf("%s has %v, wanted %v", from, got, want)
			}
			clear(got)
			for _, r := range sql(t, addr, "SELECT codec, records, total FROM "+from) {
				got[fmt.Sprint(r["codec"])] = fmt.Sprint(r["records"], " ", r["total"])
			}
		}
	}
	if dead := sql(t, addr, `SELECT * FROM dead_letters('orders')`); len(dead) > 0 {
		t.Errorf("dead letters: %v", dead)
	}
	out := cli(t, nil, "read", "orders.v1", "--addr", addr, "--json").out
	if lines := strings.Count(out, "\n"); lines != 305 || strings.Contains(out, "aborted") || strings.Count(out, `"headers":[{"name":"trace","value":"gzip"}]`) != 50 ||
		strings.Count(out, `"value":null`) != 5 {
		t.Errorf("%d lines are read, among them\n%.1000s", lines, out)
	}
}
