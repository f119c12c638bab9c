package topics

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/systems"
)

func choose[T any](rng *rand.Rand, choices ...T) T { return choices[rng.IntN(len(choices))] }

const sealedAvro = `{"type":"record","name":"R","fields":[{"name":"n","type":"long"},{"name":"s","type":["null","string"]},{"name":"x","type":"double"},
	{"name":"undeclared","type":{"type":"array","items":"int"}}]}`

// sealedStreams creates a stream of each format and a plain topic. It returns the generators of their awkward values.
func (n *node) sealedStreams(rng *rand.Rand) map[string]func(i int) []byte {
	field := func(name string, number int32, kind descriptorpb.FieldDescriptorProto_Type) *descriptorpb.FieldDescriptorProto {
		return &descriptorpb.FieldDescriptorProto{Name: &name, Number: &number, Type: &kind, Label: descriptorpb.FieldDescriptorProto_LABEL_OPTIONAL.Enum()}
	}
	descriptor, err := proto.Marshal(&descriptorpb.FileDescriptorSet{File: []*descriptorpb.FileDescriptorProto{{
		Name: new("r.proto"), Syntax: new("proto3"), MessageType: []*descriptorpb.DescriptorProto{{Name: new("R"), Field: []*descriptorpb.FieldDescriptorProto{
			field("n", 1, descriptorpb.FieldDescriptorProto_TYPE_INT64), field("s", 2, descriptorpb.FieldDescriptorProto_TYPE_STRING),
			field("x", 3, descriptorpb.FieldDescriptorProto_TYPE_DOUBLE),
		}}},
	}}})
	n.must(err)
	const create = "CREATE STREAM %s (n BIGINT, s TEXT, x DOUBLE PRECISION) WITH (partitions = 1, %s)"
	n.SQL(create, "in_json", "format = 'json'")
	n.SQL(create, "in_avro", "format = 'avro'")
	n.SQL(create, "in_protobuf", "format = 'protobuf', message = 'R', descriptor = '"+base64.StdEncoding.EncodeToString(descriptor)+"'")
	n.topic("plain", 1, nil)
	schema := n.register("in_avro-value", object{"schema": sealedAvro})
	text := func() string { return choose(rng, "", "0", "café", "n") + strings.Repeat(" the same words", 12) }
	number := func() float64 { return choose(rng, 0, math.Copysign(0, -1), 1.5, 1e300, float64(rng.IntN(1000))/100) }
	shuffled := func(parts ...string) []string {
		if rng.IntN(5) == 0 {
			rng.Shuffle(len(parts), func(i, j int) { parts[i], parts[j] = parts[j], parts[i] })
			return append(parts[rng.IntN(2):], parts[0]) // a missing or a duplicate member
		}
		return parts
	}
	json := func(i int) []byte {
		members := shuffled(`"n":`+choose(rng, fmt.Sprint(i), fmt.Sprint(i), fmt.Sprintf(`"%d"`, i), fmt.Sprint(i, ".0"), "-0", "null"),
			`"s" : "`+choose(rng, "", "", `\u0041`, `\/`, `\n`, `\u00E9`, `\ud83d\ude00`)+text()+`"`,
			`"x":`+choose(rng, fmt.Sprint(number()), fmt.Sprint(number()), "1.50", "15E-1", "0.10000000000000000001", `"NaN"`), fmt.Sprintf(`"undeclared":[%d]`, i%3))
		return []byte(choose(rng, "{", "{", " {\n") + strings.Join(members, choose(rng, ",", ",", " ,\t")) + choose(rng, "}", "}", "}\r\n"))
	}
	return map[string]func(int) []byte{
		"in_json": json, "plain": json,
		"in_avro": func(i int) []byte {
			return n.serialize(schema, sealedAvro, object{"n": i, "s": choose[any](rng, nil, text(), text()), "x": number(), "undeclared": []any{i % 3}})
		},
		"in_protobuf": func(i int) []byte {
			return []byte(strings.Join(shuffled(choose(rng, string(protowire.AppendVarint([]byte{8}, uint64(i))), "\x08\x81\x00"),
				string(protowire.AppendString([]byte{18}, text())), string(protowire.AppendFixed64([]byte{25}, math.Float64bits(number()))), "\x20\x07"), ""))
		},
	}
}

// produceAwkward sends records with all codecs, some of them in transactions, and returns them as the producer saw them.
func (n *node) produceAwkward(rng *rand.Rand, topic string, value func(int) []byte) (sent []*kgo.Record) {
	codecs := []kgo.CompressionCodec{kgo.NoCompression(), kgo.GzipCompression(), kgo.NoCompression(), kgo.SnappyCompression(), kgo.Lz4Compression(), kgo.ZstdCompression()}
	for k, codec := range codecs {
		options := []kgo.Opt{kgo.ProducerBatchCompression(codec), kgo.ProducerBatchMaxBytes(16 << 10)}
		if k == 2 {
			options = append(options, kgo.TransactionalID(topic))
		}
		c, records := n.client(options...), make([]*kgo.Record, 300)
		for i := range records {
			r := &kgo.Record{Topic: topic, Value: value(len(sent) + i), Timestamp: time.UnixMilli(1e12 + rng.Int64N(1000))}
			switch r.Key = choose(rng, nil, []byte{}, []byte("\xff"), fmt.Append(nil, len(sent)+i)); rng.IntN(60) {
			case 0:
				r.Value = choose(rng, nil, []byte{}, r.Value[:len(r.Value)/2])
			case 1, 2, 3:
				r.Headers = []kgo.RecordHeader{{Key: "h", Value: choose(rng, nil, []byte{}, []byte("\"\x00"))}, {Key: choose(rng, "h", ""), Value: []byte("v")}}
			}
			records[i] = r
		}
		if k == 2 {
			n.must(c.BeginTransaction())
		}
		if n.must(c.ProduceSync(n.t.Context(), records...).FirstErr()); k == 2 {
			n.must(c.EndTransaction(n.t.Context(), kgo.TryCommit))
		}
		sent = append(sent, records...)
	}
	return sent
}

func describeRecord(r *kgo.Record) string {
	return fmt.Sprintf("%d at %d by %d: %#v", r.Offset, r.Timestamp.UnixMilli(), r.ProducerID, []any{r.Key, r.Value, append([]kgo.RecordHeader{}, r.Headers...)})
}

// readEverything checks what a Kafka consumer gets, and returns what the other interfaces do.
func (n *node) readEverything(topic string, sent []*kgo.Record) (out []string) {
	n.t.Helper()
	var codecs []uint8
	for i, r := range n.consume(topic, len(sent)) {
		if got, want := describeRecord(r), describeRecord(sent[i]); got != want {
			n.t.Fatalf("%s has\n%s\nwant\n%s", topic, got, want)
		}
		codecs = append(codecs, r.Attrs.CompressionType())
	}
	out = append(out, fmt.Sprint(codecs))
	for _, flags := range [][]string{{"--json"}, {"--json", "--dead"}} {
		printed, err := exec.Command(n.Program, append([]string{"read", topic, "--addr", n.GRPC}, flags...)...).Output()
		n.must(err)
		out = append(out, string(printed))
	}
	queries := []string{"SELECT *, _key, _headers, _timestamp FROM %s ORDER BY _offset", "SELECT * FROM dead_letters('%s') AS d ORDER BY d::text"}
	if topic != "plain" {
		queries = append(queries, "SELECT s, count(*), sum(n), min(x) FROM %s WHERE x <> 1.5 AND s LIKE '%%words' GROUP BY s ORDER BY s")
	}
	for _, query := range queries {
		out = append(out, fmt.Sprint(n.SQL(query, topic)))
	}
	return out
}

// awaitSealed waits until all partitions of a stream are sealed. They must have equal sizes. The limit is half the size of one partition's batches,
// so a single unsealed partition exceeds it.
func (n *node) awaitSealed(stream string) {
	n.t.Helper()
	process.Eventually(n.t, func() error {
		for _, row := range n.Show("SHOW STREAMS") {
			size, _ := strconv.Atoi(row["bytes"])
			partitions, err := strconv.Atoi(row["partitions"])
			n.must(err)
			if disk, _ := strconv.Atoi(row["disk_bytes"]); row["name"] == stream && 2*disk*partitions >= size {
				return fmt.Errorf("%s takes %d of %d bytes", stream, disk, size)
			}
		}
		return nil
	})
}

// TestSealedRecordsAreReturnedExactly reads awkward records before and after column files have replaced their batches.
func TestSealedRecordsAreReturnedExactly(t *testing.T) {
	n, rng := start(t), rand.New(rand.NewPCG(systems.Seed(t), 5))
	values, sent, before := n.sealedStreams(rng), map[string][]*kgo.Record{}, map[string][]string{}
	topics := []string{"in_json", "in_avro", "in_protobuf", "plain"}
	for _, topic := range topics {
		sent[topic] = n.produceAwkward(rng, topic, values[topic])
		n.expect("SELECT count(*) > 0 FROM "+topic+" WHERE _offset >= "+fmt.Sprint(len(sent[topic])-9), "[[t]]")
		before[topic] = n.readEverything(topic, sent[topic]) // a log is sealed only after five quiet seconds
	}
	check := func(n *node, when string) {
		t.Helper()
		for _, topic := range topics {
			for i, got := range n.readEverything(topic, sent[topic]) {
				if got != before[topic][i] {
					t.Fatalf("%s, result %d of %s is\n%.2000s\nwant\n%.2000s", when, i, topic, got, before[topic][i])
				}
			}
		}
	}
	for _, topic := range topics {
		n.SQL("ALTER STREAM %s SET (seal_after = 0)", topic) // queries gain nothing from the files of a plain topic
		n.awaitSealed(topic)
	}
	n.Restart() // recent batches are in memory as they arrived
	check(n, "after sealing")
	check(n.restore(), "after a restore")
}

// TestDamagedColumnFileIsRepairedFromReplica damages the only copy of some records on their primary.
func TestDamagedColumnFileIsRepairedFromReplica(t *testing.T) {
	first := start(t)
	nodes := []*node{first}
	for _, name := range []string{"n2", "n3"} {
		nodes = append(nodes, attach(t, process.Start(t, "--name", name, "--join", first.Gossip)))
	}
	first.AwaitInSync(3)
	const partitions, records = 3, 12000
	first.SQL("CREATE STREAM s (n BIGINT, digest TEXT, pad TEXT) WITH (partitions = %d, seal_after = 0)", partitions)
	var sent []*kgo.Record
	rng := rand.New(rand.NewPCG(1, 2))
	for i := range records { // the files are large enough for value files
		value := fmt.Appendf(nil, `{"n":%d,"digest":"%x%x%x","pad":"%300s"}`, i, rng.Uint64(), rng.Uint64(), rng.Uint64(), "")
		sent = append(sent, &kgo.Record{Topic: "s", Partition: int32(i % partitions), Value: value})
	}
	first.must(first.client(kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.RecordPartitioner(kgo.ManualPartitioner())).ProduceSync(t.Context(), sent...).FirstErr())
	first.awaitSealed("s")
	victim := slices.IndexFunc(nodes, func(n *node) bool { return n.leads("s", 0) })
	nodes[victim].damageColumnFiles()
	want := fmt.Sprintf("[[%d %d]]", records, records*(records-1)/2)
	process.Eventually(t, func() error {
		rows, err := first.Try("SELECT count(digest), sum(n) FROM s")
		if err == nil && fmt.Sprint(rows) != want {
			t.Fatalf("the query returns %v, want %s", rows, want)
		}
		return err
	})
	if log := nodes[victim].Log(); !strings.Contains(log, "stored data is damaged") {
		t.Fatalf("the damage went unnoticed:\n%s", log)
	}
	first.AwaitInSync(3)
	for _, r := range first.consume("s", records) {
		if want := sent[int(r.Offset)*partitions+int(r.Partition)]; !bytes.Equal(r.Value, want.Value) {
			t.Fatalf("partition %d has %q at offset %d, want %q", r.Partition, r.Value, r.Offset, want.Value)
		}
	}
}

func (n *node) leads(topic string, partition int32) bool {
	metadata, err := n.admin.Metadata(n.t.Context(), topic)
	n.must(err)
	for _, b := range metadata.Brokers {
		if fmt.Sprint(b.Host, ":", b.Port) == n.Kafka {
			return b.NodeID == metadata.Topics[topic].Partitions[partition].Leader
		}
	}
	return false
}

// damageColumnFiles changes a column's name in the column files of the running node.
func (n *node) damageColumnFiles() {
	names, _ := filepath.Glob(filepath.Join(n.Dir, "*", "*.values"))
	if len(names) == 0 {
		n.t.Fatal("the node has no value file")
	}
	for _, name := range names {
		data, err := os.ReadFile(name)
		n.must(err)
		f, err := os.OpenFile(name, os.O_WRONLY, 0)
		n.must(err)
		defer f.Close()
		for at := bytes.LastIndex(data, []byte("\x07_offset")); at >= 0; at = bytes.LastIndex(data[:at], []byte("\x07_offset")) {
			_, err = f.WriteAt([]byte("-"), int64(at+1))
			n.must(err)
		}
	}
}
