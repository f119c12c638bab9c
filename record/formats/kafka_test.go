package formats

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/prototest"
	"github.com/millrace/millrace/internal/recordbatch"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
)

// kafkaBody returns the body of a batch as a Kafka client sends it.
func kafkaBody(t testing.TB, codec recordbatch.Codec, records ...recordbatch.Record) []byte {
	t.Helper()
	var b recordbatch.Builder
	b.Reset(recordbatch.Plain(codec))
	for i := range records {
		records[i].OffsetDelta = int32(i)
		b.Add(&records[i])
	}
	body, err := b.Body()
	if err != nil {
		t.Fatal(err)
	}
	return body
}

func headers(pairs ...string) (h recordbatch.Headers) {
	for i := 0; i < len(pairs); i += 2 {
		h.Add(pairs[i], []byte(pairs[i+1]))
	}
	return h
}

func TestDecodeKafka(t *testing.T) {
	nullHeader := headers("a", "b")
	nullHeader.Add("c", nil)
	raw := stream("raw", "value bytea")
	table := stream("json", "k text", "n bigint")
	table.Key, table.PrimaryKey = "k", []string{"k"}
	eight := stream("raw", "value bytea")
	eight.Topic = &millracev1.Topic{Partitions: 15, ClusterPartitions: 8, Shift: 5, Lane: 1, LaneOf: 7}
	alias := stream("json", "n bigint")
	alias.Log = 5
	own := stream("json", "_headers text")
	enveloped := stream("json", "n bigint", "payload jsonb")
	message := stream("protobuf", "n bigint")
	message.DescriptorSet, message.Message = prototest.Compile(t, `syntax = "proto3"; package test; message M { int64 n = 1; }`), "test.M"

	for _, c := range []struct {
		name    string
		s       *streamv1.Stream
		columns string
		records []recordbatch.Record
		want    string
		dead    int
	}{
		{"values as they came", raw, "value _key _offset", []recordbatch.Record{
			{Value: []byte("a\x00b")}, {Value: []byte{}, Key: []byte("k")}, {Key: []byte{0xff}}, {Key: []byte{}},
		}, `\x610062 | NULL | 100
\x | "k" | 101
NULL | "\\xff" | 102
NULL | "" | 103
`, 0},
		{"times", raw, "_timestamp _time", []recordbatch.Record{
			{Timestamp: 1000}, {Timestamp: -1}, {Timestamp: 1 << 62},
		}, `1970-01-01 00:00:01+00 | 1970-01-01 00:00:08+00
1970-01-01 00:00:08+00 | 1970-01-01 00:00:08+00
1970-01-01 00:00:08+00 | 1970-01-01 00:00:08+00
`, 0},
		{"headers", raw, "_headers", []recordbatch.Record{
			{}, {Headers: headers("trace", "1", "b", "x\"y", "trace", "2")}, {Headers: headers("bin", "\xff\x00", "nul", "a\x00", "\xfe", "")}, {Headers: nullHeader},
		}, `NULL
{"b": "x\"y", "trace": "2"}
{"bin": "\\xff00", "nul": "\\x6100", "\\xfe": ""}
{"a": "b", "c": null}
`, 0},
		{"a table's tombstones", table, "k n _deleted", []recordbatch.Record{
			{Value: []byte(`{"k": "a", "n": 1}`)}, {Key: []byte("a")}, {Key: []byte("b"), Value: []byte{}}, {}, {Value: []byte(`{"k": "c", "_deleted": true}`)}, {Key: []byte("d"), Value: []byte("null")},
		}, `"a" | 1 | f
"a" | NULL | t
"b" | NULL | t
"c" | NULL | t
"d" | NULL | t
`, 1},
		{"a topic's partitions", eight, "_partition", []recordbatch.Record{{}}, "14\n", 0}, // partition 3 of the cluster has 6 and 14
		{"an alias reads all by its own columns", alias, "n", []recordbatch.Record{{Value: []byte(`{"n": 1}`)}, {Value: []byte(`x`)}, {Key: []byte("gone")}, {Value: []byte("null")}, {Value: []byte{}}}, "1\n", 2},
		{"Connect's schemas", alias, "n _key", []recordbatch.Record{
			{Value: []byte(`{"schema":{"type":"struct","fields":[{"type":"int64","field":"n"}]},"payload":{"n":1}}`)}, {Value: []byte(`{ "schema": null, "payload": {"n": 2} }`)},
			{Value: []byte(`{"schema":null,"payload":null}`), Key: []byte("gone")},
			{Value: []byte(`{"schema":{},"payload":{"n":4},"n":3}`)}, {Value: []byte(`{"schema":"s","n":4}`)}, {Value: []byte(`{"schema":{},"payload":{"n":4}} x`)},
		}, "1 | NULL\n2 | NULL\n3 | NULL\n4 | NULL\n", 1},
		{"a column for Connect's", enveloped, "n payload", []recordbatch.Record{{Value: []byte(`{"schema":{},"payload":{"n":1}}`)}}, "NULL | {\"n\": 1}\n", 0},
		{"Connect's deletions in a table", table, "k n _deleted", []recordbatch.Record{
			{Value: []byte(`{"schema":null,"payload":{"k":"a","n":1}}`), Key: []byte("a")}, {Value: []byte(`{"schema":null,"payload":null}`), Key: []byte("a")},
		}, "\"a\" | 1 | f\n\"a\" | NULL | t\n", 0},
		{"JSON with a schema registry", alias, "n", []recordbatch.Record{{Value: []byte("\x00\x00\x00\x00\x07{\"n\": 1}")}, {Value: []byte("\x00\x00\x00\x00\x07\x02\x04")}, {Value: []byte("\x00")}}, "1\n", 2},
		{"protobuf with a schema registry", message, "n", []recordbatch.Record{
			{Value: []byte("\x00\x00\x00\x00\x07\x00\x08\x05")}, {Value: []byte("\x00\x00\x00\x00\x07\x04\x02\x00\x08\x06")}, {Value: []byte("\x08\x07")}, {Value: []byte("\x00\x00\x00\x00\x07\x04\x02")},
		}, "5\n6\n7\n", 1},
		{"a column of the stream's own hides a hidden one", own, "_headers", []recordbatch.Record{{Value: []byte(`{"_headers": "h"}`)}}, "\"h\"\n", 0},
	} {
		for codec := recordbatch.None; codec <= recordbatch.Zstd; codec++ {
			d, err := NewDecoder(c.s, strings.Fields(c.columns))
			if err != nil {
				t.Fatal(c.name, err)
			}
			out, dead := record.NewDelta(d.Schema(), 0), 0
			m := Meta{Partition: 3, BaseOffset: 100, Tick: 7_000_000, TimeMicros: 8_000_000, Kafka: true, Schema: c.s.Schema + uint32(c.s.Log)}
			err = d.Decode(kafkaBody(t, codec, c.records...), m, out, func(offset ids.Offset, _ []byte, _ bool, _ []byte, err error) { dead++ })
			if got := rows(out); err != nil || got != c.want || dead != c.dead {
				t.Errorf("%s, %s: error %v, %d dead, and\n%swanted %d dead, and\n%s", c.name, codec, err, dead, got, c.dead, c.want)
			}
		}
	}
}

// TestDecodeMarker: what ends a transaction is no record.
func TestDecodeMarker(t *testing.T) {
	d, err := NewDecoder(stream("raw", "value bytea"), []string{"value"})
	if err != nil {
		t.Fatal(err)
	}
	out := record.NewDelta(d.Schema(), 0)
	if err := d.Decode(recordbatch.Marker(4, 0, true, 1, 5), Meta{Kafka: true}, out, nil); err != nil || out.N != 0 {
		t.Errorf("%d rows, error %v", out.N, err)
	}
}

// TestRawOfOurs: records of our own clients have no null, no header, and the time of their arrival.
func TestRawOfOurs(t *testing.T) {
	var b BatchBuilder
	b.Add(nil, false, []byte("a"))
	b.Add([]byte("k"), true, nil)
	d, err := NewDecoder(stream("raw", "value bytea"), []string{"value", "_key", "_timestamp", "_headers"})
	if err != nil {
		t.Fatal(err)
	}
	out := record.NewDelta(d.Schema(), 0)
	const want = `\x61 | NULL | 1970-01-01 00:00:08+00 | NULL
\x | "k" | 1970-01-01 00:00:08+00 | NULL
`
	// A record whose empty value was left out, as protobuf's own encoders do.
	raw := append(b.Payload(), 1<<3|2, 0)
	if err := d.Decode(raw, Meta{TimeMicros: 8_000_000}, out, nil); err != nil || rows(out) != want+`\x | NULL | 1970-01-01 00:00:08+00 | NULL`+"\n" {
		t.Errorf("error %v, and\n%s", err, rows(out))
	}
	e, err := NewEncoder(stream("raw", "value bytea"))
	if err != nil {
		t.Fatal(err)
	}
	out = record.NewDelta(record.Schema{{Name: "value", Type: record.Bytea}}, 0)
	out.Cols[0].AppendBytes([]byte("x"))
	out.Cols[0].AppendNull()
	if v, err := e.Encode(nil, out, 0); err != nil || string(v) != "x" {
		t.Errorf("%q, %v", v, err)
	}
	if v, err := e.Encode(nil, out, 1); err == nil {
		t.Errorf("NULL became %q", v)
	}
}

func BenchmarkDecodeKafka100(b *testing.B) {
	const n = 1000
	records := make([]recordbatch.Record, n)
	size := 0
	for i := range records {
		records[i].Value = record100(i)
		size += len(records[i].Value)
	}
	body := kafkaBody(b, recordbatch.None, records...)
	s := stream("json", benchColumns...)
	s.Reading = record.NewestReading()
	d, err := NewDecoder(s, []string{"auction", "ts"})
	if err != nil {
		b.Fatal(err)
	}
	out := record.NewDelta(d.Schema(), n)
	b.SetBytes(int64(size))
	b.ReportAllocs()
	for b.Loop() {
		out.Reset()
		if err := d.Decode(body, Meta{Kafka: true}, out, nil); err != nil || out.N != n {
			b.Fatal(err, out.N)
		}
	}
}

func TestToRecordBatch(t *testing.T) {
	table := stream("json", "k text", "n bigint")
	table.Key, table.PrimaryKey = "k", []string{"k"}
	keyed := stream("json", "k text", "n bigint")
	keyed.Key = "n"
	csv := stream("csv", "k text", "n bigint")
	csv.Key, csv.PrimaryKey = "k", []string{"k"}
	for _, c := range []struct {
		name string
		s    *streamv1.Stream
		want []string // null, or the value
		key  string   // of the third record, which was sent without
	}{
		{"stream", stream("raw", "value bytea"), []string{`{"k":"a","n":1}`, ``, `{"_deleted":true,"k":"a"}`, `{"_deleted":false,"k":"a"}`}, "null"},
		{"keyed stream", keyed, []string{`{"k":"a","n":1}`, ``, `{"_deleted":true,"k":"a"}`, `{"_deleted":false,"k":"a"}`}, "null"},
		{"table", table, []string{`{"k":"a","n":1}`, `null`, `null`, `{"_deleted":false,"k":"a"}`}, "a"},
		{"csv", csv, []string{`{"k":"a","n":1}`, `null`, `{"_deleted":true,"k":"a"}`, `{"_deleted":false,"k":"a"}`}, "null"},
	} {
		var b BatchBuilder
		b.Add([]byte("a"), true, []byte(`{"k":"a","n":1}`))
		b.Add([]byte("a"), true, nil)
		b.Add(nil, false, []byte(`{"_deleted":true,"k":"a"}`))
		b.Add([]byte{}, true, []byte(`{"_deleted":false,"k":"a"}`))
		body, err := ToRecordBatch(c.s, b.Payload(), Meta{TimeMicros: 5_999})
		if err != nil {
			t.Fatal(err)
		}
		if h, err := recordbatch.Check(body, false, 1000); err != nil || h.Count != 4 {
			t.Fatalf("%s: %+v, %v", c.name, h, err)
		}
		it, err := recordbatch.Open(body, nil)
		if err != nil {
			t.Fatal(err)
		}
		for i := 0; it.Next(); i++ {
			value, key := string(it.Value), string(it.Key)
			if it.Value == nil {
				value = "null"
			}
			if it.Key == nil {
				key = "null"
			}
			if value != c.want[i] || key != []string{"a", "a", c.key, ""}[i] || it.Timestamp != 5 {
				t.Errorf("%s: record %d has key %q, value %s, time %d; wanted %s", c.name, i, key, value, it.Timestamp, c.want[i])
			}
		}
	}
	if _, err := ToRecordBatch(csv, []byte("no records"), Meta{}); err == nil {
		t.Error("anything is taken for records")
	}
}

// TestStampedWatermark: the time that a producer gives a record beside its value can be a stream's event time.
func TestStampedWatermark(t *testing.T) {
	s := stream("json", "n bigint")
	s.WatermarkColumn, s.WatermarkDelayUs, s.MaxAheadUs = "_timestamp", 1_000_000, 60_000_000
	d, err := NewDecoder(s, []string{"n", "_watermark"})
	if err != nil {
		t.Fatal(err)
	}
	out, dead := record.NewDelta(d.Schema(), 0), ""
	body := kafkaBody(t, recordbatch.None, recordbatch.Record{Timestamp: 5000, Value: []byte(`{"n":1}`)}, recordbatch.Record{Timestamp: 3000, Value: []byte(`{"n":2}`)},
		recordbatch.Record{Timestamp: 100_000, Value: []byte(`{"n":3}`)}, recordbatch.Record{Timestamp: 6000, Value: []byte(`{"n":4}`)})
	err = d.Decode(body, Meta{Tick: 7_000_000, TimeMicros: 7_000_000, Kafka: true}, out, func(_ ids.Offset, _ []byte, _ bool, _ []byte, err error) { dead += err.Error() })
	const want = "1 | NULL\n2 | 1970-01-01 00:00:04+00\n4 | 1970-01-01 00:00:04+00\n"
	if got := rows(out); err != nil || got != want || d.MaxEventTime != 6_000_000 || !strings.Contains(dead, "ahead of the record's arrival") {
		t.Errorf("%v, dead %q, newest %d,\n%s", err, dead, d.MaxEventTime, got)
	}
}
