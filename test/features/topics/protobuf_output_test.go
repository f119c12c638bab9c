package topics

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/millrace/millrace/internal/prototest"
	"github.com/millrace/millrace/test/kit/process"
)

const totalProto = `syntax = "proto3"; message Other {} message Total { string item = 1; int32 total = 2; optional string note = 3; }`

// awaitTotals consumes a topic until the last records of its keys are as wanted. It decodes them with Google's library, after a prefix.
func (n *node) awaitTotals(topic string, prefix []byte, want ...string) {
	n.t.Helper()
	var set descriptorpb.FileDescriptorSet
	n.must(proto.Unmarshal(prototest.Compile(n.t, totalProto), &set))
	file, err := protodesc.NewFile(set.File[0], nil)
	n.must(err)
	ctx, cancel := context.WithTimeout(n.t.Context(), process.Timeout)
	defer cancel()
	consumer, last := n.client(kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted())), map[string]string{}
	for !slices.Equal(slices.Sorted(maps.Values(last)), want) {
		if ctx.Err() != nil {
			n.t.Fatalf("topic %s has %q, want %q", topic, last, want)
		}
		for r := range consumer.PollFetches(ctx).RecordsAll() {
			if r.Value == nil {
				last[string(r.Key)] = fmt.Sprintf("%s null %t", r.Key, slices.ContainsFunc(r.Headers, func(h kgo.RecordHeader) bool { return h.Key == "error" }))
				continue
			}
			value, prefixed := bytes.CutPrefix(r.Value, prefix)
			m := dynamicpb.NewMessage(file.Messages().ByName("Total"))
			if err := proto.Unmarshal(value, m); err != nil || !prefixed {
				n.t.Fatalf("%q: %v", r.Value, err)
			}
			last[string(r.Key)] = string(r.Key) + " " + strings.ReplaceAll(protojson.MarshalOptions{}.Format(m), " ", "")
		}
	}
}

func TestProtobufTopicOfAView(t *testing.T) {
	n := start(t)
	const view = "CREATE OR REPLACE MATERIALIZED VIEW totals WITH (proto = $$" + totalProto + "$$, message = 'Total') AS SELECT item, sum(price) AS total%s FROM sales GROUP BY item"
	n.SQL("CREATE TABLE sales (id BIGINT PRIMARY KEY, item TEXT, price BIGINT); INSERT INTO sales VALUES (1, 'pen', 3), (2, 'ink', 7)")
	n.Fails(fmt.Sprintf(view, ", count(*) AS n"), "", `column "n"`)
	n.SQL(view, "")
	n.awaitTotals("totals", nil, `ink {"item":"ink","total":7}`, `pen {"item":"pen","total":3}`)
	n.SQL("DELETE FROM sales WHERE id = 2; INSERT INTO sales VALUES (3, 'pen', 2), (4, 'yacht', 5000000000)")
	n.awaitTotals("totals", nil, "ink null false", `pen {"item":"pen","total":5}`, "yacht null true")
	n.SQL(view, ", 'x' AS note")
	n.awaitTotals("totals", nil, "ink null false", `pen {"item":"pen","total":5,"note":"x"}`, "yacht null true")
	n.Fails("CREATE OR REPLACE MATERIALIZED VIEW totals AS SELECT item, sum(price) AS total FROM sales GROUP BY item", "55006", "kafka-topics --delete")
	n.Fails("ALTER MATERIALIZED VIEW totals RENAME COLUMN note TO remark", "55006", "CREATE OR REPLACE")
}

func TestProtobufSink(t *testing.T) {
	n := start(t)
	n.SQL("CREATE TABLE totals (item TEXT PRIMARY KEY, total BIGINT); INSERT INTO totals VALUES ('pen', 3), ('ink', 7), ('yacht', 5000000000)")
	sink := func(name, options string) string {
		return fmt.Sprintf("CREATE SINK %s FROM totals WITH (connector = 'kafka', url = '%s', topic = '%[1]s_topic', commit = '50ms', %[3]s)", name, n.Kafka, options)
	}
	message := "proto = $$" + totalProto + "$$, message = 'Total'"
	for options, text := range map[string]string{
		"format = 'protobuf'": "needs the option proto", "proto = $$" + totalProto + "$$": `column "item"`, message + ", envelope = 'changes'": "upsert", message + ", subject = 's'": "registry",
	} {
		n.Fails(sink("wrong", options), "", text)
	}
	n.SQL("%s", sink("plain", message))
	n.SQL("%s", sink("prefixed", fmt.Sprintf("%s, registry = 'http://%s', subject = 'totals-value'", message, n.HTTP)))
	id, err := strconv.Atoi(n.Show("SHOW SUBJECT 'totals-value'")[0]["id"])
	n.must(err)
	prefix := append(binary.BigEndian.AppendUint32([]byte{0}, uint32(id)), 2, 2) // one index, which is 1
	n.awaitTotals("prefixed_topic", prefix, `ink {"item":"ink","total":7}`, `pen {"item":"pen","total":3}`)
	n.awaitTotals("plain_topic", nil, `ink {"item":"ink","total":7}`, `pen {"item":"pen","total":3}`)
	n.Await("SELECT count(*) FROM _sink_dead WHERE error LIKE '%out of range%'", "[[2]]")
	n.SQL("DELETE FROM totals WHERE item <> 'pen'; UPDATE totals SET total = 0")
	n.awaitTotals("plain_topic", nil, "ink null false", `pen {"item":"pen"}`, "yacht null false")
	if got := n.Show("VERIFY SINK prefixed")[0]; got["rows"]+got["missing"]+got["extra"]+got["different"] != "1000" {
		t.Errorf("VERIFY SINK returns %v", got)
	}
}
