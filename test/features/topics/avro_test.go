package topics

import (
	"encoding/binary"
	"fmt"
	"math/big"
	"strings"
	"testing"
	"time"

	"github.com/twmb/avro"
	"github.com/twmb/franz-go/pkg/kgo"
)

func order(fields string) string {
	return `{"type":"record","name":"Order","namespace":"shop","fields":[{"name":"id","type":"long"}` + fields + `]}`
}

var (
	orderV1 = order(`,{"name":"user","type":"string"}`)
	orderV2 = order(`,{"name":"customer","type":"string","aliases":["user"]},{"name":"country","type":"string","default":"CH"},
		{"name":"price","type":["null",{"type":"bytes","logicalType":"decimal","precision":9,"scale":2}],"default":null},
		{"name":"at","type":{"type":"long","logicalType":"timestamp-millis"},"default":1000},
		{"name":"address","type":{"type":"record","name":"Address","fields":[{"name":"city","type":"string"}]},"default":{"city":"Bern"}},
		{"name":"tags","type":{"type":"array","items":"string"},"default":[]}`)
	orderV3 = order(`,{"name":"client","type":"string","aliases":["customer"]}`)
)

// The rows and the dead letters of a topic stay the same whatever happens to the registry, the node, or the cluster.
func TestAvroInPlace(t *testing.T) {
	n := start(t)
	n.topic("orders", 20, nil) // more partitions than the cluster has
	v1, v2 := n.register("orders-value", object{"schema": orderV1}), n.register("orders-value", object{"schema": orderV2})
	n.produce("orders", n.serialize(v1, orderV1, object{"id": 1, "user": "ann"}), n.serialize(v2, orderV2, object{
		"id": 2, "customer": "bob", "country": "DE", "price": big.NewRat(250, 100), "at": time.UnixMilli(5), "address": object{"city": "Ulm"}, "tags": []any{"a"},
	}))
	n.SQL("CREATE STREAM o WITH (topic = 'orders', format = 'avro')")
	n.SQL("CREATE MATERIALIZED VIEW seen AS SELECT id, customer, country, count(*) FROM o GROUP BY 1, 2, 3")
	n.expect("SELECT * FROM o ORDER BY id", "[[1 ann CH <NULL> 1970-01-01 00:00:01+00 (Bern) {}] [2 bob DE 2.50 1970-01-01 00:00:00.005+00 (Ulm) {a}]]")

	// Record 3 names the next ID before that is registered, and record 4 afterwards. Record 5 has a schema of another subject, with a reference.
	early := n.serialize(v2+1, orderV3, object{"id": 3, "client": "early"})
	n.produce("orders", early, []byte(`{"id":9}`), framed(v1, []byte{2}), nil)
	n.expect("SELECT count(*) FROM dead_letters('o')", "[[3]]")
	v3 := n.register("orders-value", object{"schema": orderV3})
	n.register("name", object{"schema": `{"type":"enum","name":"shop.Name","symbols":["eve"]}`})
	other := n.register("other", object{"schema": order(`,{"name":"customer","type":"Name"}`), "references": []object{{"name": "shop.Name", "subject": "name", "version": 1}}})
	n.deleteSubject("other")
	n.deleteSubject("name")
	n.produce("orders", n.serialize(v3, orderV3, object{"id": 4, "client": "dan"}), framed(other, []byte{10, 0}))
	check := func(n *node) {
		t.Helper()
		const want = "[[1 ann CH] [2 bob DE] [4 dan CH] [5 eve CH]]"
		n.expect("SELECT id, customer, country FROM seen ORDER BY id", want)
		n.expect("SELECT id, customer, country FROM o ORDER BY id", want)
		n.expect("SELECT count(*) FROM dead_letters('o')", "[[3]]")
	}
	check(n)
	n.deleteSubject("orders-value")
	n.Restart()
	check(n)
	check(n.restore())
}

// A view that is running meets schemas that nobody has read yet, among records that are not Avro.
func TestAvroViewFetchesSchemas(t *testing.T) {
	n := start(t)
	n.SQL("CREATE STREAM s (id BIGINT) WITH (format = 'avro')")
	n.SQL("CREATE MATERIALIZED VIEW total AS SELECT count(*) AS n, sum(id) AS sum FROM s")
	for i := range 5 {
		schema := order(fmt.Sprintf(`,{"name":"f%d","type":"int","default":0}`, i))
		n.produce("s", framed(1000+uint32(i), []byte{2}), n.serialize(n.register("s-value", object{"schema": schema}), schema, object{"id": i}))
	}
	n.expect("SELECT * FROM total", "[[5 10]]")
	n.expect("SELECT count(*) FROM dead_letters('s')", "[[5]]")
}

func TestAvroTable(t *testing.T) {
	n := start(t)
	v1 := n.register("t-value", object{"schema": orderV1})
	n.SQL("CREATE TABLE t (PRIMARY KEY (id)) WITH (format = 'avro')")
	n.SQL("INSERT INTO t VALUES (1, 'ann'), (2, 'bob')")
	for _, r := range n.consume("t", 2) {
		var got object
		if _, err := avro.MustParse(orderV1).Decode(r.Value[5:], &got); err != nil || binary.BigEndian.Uint32(r.Value[1:]) != v1 || fmt.Sprint(got["id"]) != string(r.Key) {
			t.Errorf("a consumer reads %x as %v, %v", r.Value, got, err)
		}
	}
	next := order(`,{"name":"user","type":"string"},{"name":"note","type":["null","string"],"default":null}`)
	send := func(key string, value []byte) error {
		return n.kafka.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Key: []byte(key), Value: value}).FirstErr()
	}
	if err := send("3", n.serialize(v1+1, next, object{"id": 3, "user": "x"})); err == nil {
		t.Error("a table accepted a record whose schema is not registered")
	}
	n.SQL("ALTER TABLE t ADD COLUMN note TEXT")
	_, remedy, _ := strings.Cut(n.refuses("UPDATE t SET note = 'n'", `no field "note"`), "and then run ")
	v2 := n.register("t-value", object{"schema": next})
	if err := send("4", n.serialize(v2, next, object{"id": 3, "user": "x"})); err == nil {
		t.Error("a table accepted a row under another key")
	}
	n.must(send("3", n.serialize(v2, next, object{"id": 3, "user": "cy", "note": "hi"})))
	n.must(send("2", nil))
	n.SQL(remedy[:strings.Index(remedy, ")")+1])
	n.SQL("UPDATE t SET note = 'n' WHERE id = 1")
	n.expect("SELECT * FROM t ORDER BY id", "[[1 ann n] [3 cy hi]]")
	n.Restart()
	n.expect("SELECT * FROM t ORDER BY id", "[[1 ann n] [3 cy hi]]")
}

// Without a subject, SQL writes with a generated schema that consumers can fetch, and that does not constrain the subject.
func TestAvroWithoutSubject(t *testing.T) {
	n := start(t)
	n.SQL("CREATE TABLE t (id BIGINT PRIMARY KEY, doc JSONB) WITH (format = 'avro')")
	n.SQL(`INSERT INTO t VALUES (1, '{"a": 1}')`)
	value := n.consume("t", 1)[0].Value
	var got object
	schema := n.registry("GET", fmt.Sprintf("/schemas/ids/%d/schema", binary.BigEndian.Uint32(value[1:])), nil)
	if _, err := avro.MustParse(schema).Decode(value[5:], &got); err != nil || got["doc"] != `{"a": 1}` {
		t.Errorf("a consumer reads %v, %v", got, err)
	}
	n.SQL("ALTER TABLE t ADD COLUMN n NUMERIC DEFAULT 1.5")
	n.SQL("ALTER TABLE t RENAME COLUMN doc TO body")
	n.SQL("INSERT INTO t VALUES (2, '[]', 7)")
	n.expect("SELECT * FROM t ORDER BY id", `[[1 {"a": 1} 1.5] [2 [] 7]]`)
	if subjects, id := n.registry("GET", "/subjects/", nil), n.register("t-value", object{"schema": orderV1}); subjects != "[]" || id != 1 {
		t.Errorf("the registry had the subjects %s, and assigned ID %d", subjects, id)
	}
	definition := n.SQL("SHOW CREATE TABLE t")[0][1]
	n.SQL("DROP TABLE t")
	n.SQL(definition)
}

func TestColumnsFromSubject(t *testing.T) {
	n := start(t)
	n.topic("p", 1, nil)
	id := n.register("p-value", object{"schemaType": "PROTOBUF", "schema": `syntax = "proto3"; package shop; import "google/type/money.proto";
		message Sale { int64 id = 1; google.type.Money price = 2; optional string note = 3 [(confluent.field_meta).doc = "x"]; }`})
	n.produce("p", framed(id, []byte{0, 8, 7, 18, 2, 16, 3}))
	n.SQL("CREATE STREAM sales WITH (topic = 'p')")
	n.expect("SELECT * FROM sales", `[[7 ("",3,0) <NULL>]]`)
	n.SQL("CREATE STREAM ids (id BIGINT) WITH (topic = 'p', format = 'protobuf', message = 'Sale')")
	n.expect("SELECT * FROM ids", "[[7]]")
	n.refuses("CREATE STREAM wrong WITH (topic = 'p', format = 'avro')", "is not of format avro")
	n.refuses("CREATE STREAM nothing WITH (format = 'avro')", `subject "nothing-value" does not exist`)

	n.topic("j", 1, nil)
	id = n.register("events", object{"schemaType": "JSON", "schema": `{"type":"object","properties":{"z":{"type":"integer"},"at":{"type":"string","format":"date-time"},
		"a":{"oneOf":[{"type":"null"},{"$ref":"#/$defs/a"}]},"any":{}},"$defs":{"a":{"type":"object","properties":{"l":{"type":"array","items":{"type":"number"}}}}}}`})
	n.produce("j", framed(id, []byte(`{"a":{"l":[1.5]},"z":1,"at":"2026-01-01T00:00:00Z","any":[true]}`)))
	n.SQL("CREATE STREAM events (WATERMARK FOR at AS at - INTERVAL '1 second') WITH (topic = 'j', format = 'json', subject = 'events')")
	n.expect("SELECT * FROM events", "[[1 2026-01-01 00:00:00+00 ({1.5}) [true]]]")
}
