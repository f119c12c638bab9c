package brokers

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/systems"
)

// TestDebeziumEvents reads events from a topic of the node itself, so it needs no server.
func TestDebeziumEvents(t *testing.T) {
	node := process.Start(t)
	k := kafka{t, node.Kafka}
	k.create("events", 1, nil)
	const columns = "id BIGINT PRIMARY KEY, d DATE, t TIME, ts TIMESTAMP, b BYTEA, j JSONB, m NUMERIC(10, 2), doc TEXT"
	node.SQL("CREATE TABLE t (%s) WITH (connector = 'kafka', url = '%s', topic = 'events', envelope = 'debezium')", columns, node.Kafka)
	k.publish("events",
		message{`{"id":1}`, `{"op":"c","after":{"id":1,"d":19000,"t":36000000000,"ts":2592000000000,"b":"AP8=","j":"{\"a\":1}","m":"BNI=","doc":"long"}}`},
		message{`{"id":2}`, `{"op":"c","after":{"id":2,"b":"not base64"}}`},
	)
	node.Await("SELECT * FROM t", `[[1 2022-01-08 10:00:00 1970-01-31 00:00:00 \x00ff {"a": 1} 12.34 long]]`)
	node.Await("SELECT count(*) FROM dead_letters('t') WHERE error LIKE '%is not base64%'", "[[1]]")
	k.publish("events", message{`{"id":1}`, `{"op":"u","after":{"id":1,"d":0,"j":"__debezium_unavailable_value","doc":"__debezium_unavailable_value"}}`})
	node.Await("SELECT d, j, doc FROM t", `[[1970-01-01 {"a": 1} long]]`)

	node.SQL("CREATE TABLE direct (id BIGINT PRIMARY KEY, doc TEXT)")
	k.publish("direct", message{"1", `{"id":1,"doc":"long"}`})
	if err := k.produce("direct", message{"1", `{"id":1,"doc":"__debezium_unavailable_value"}`}); !errors.Is(err, kerr.InvalidRecord) {
		t.Errorf("a table's topic answers a placeholder with %v", err)
	}
	node.Await("SELECT doc FROM direct", "[[long]]")

	k.create("unordered", 2, nil)
	create := "CREATE TABLE u (id BIGINT PRIMARY KEY) WITH (connector = 'kafka', url = '%s', topic = 'unordered', envelope = 'debezium', %s)"
	k.publish("unordered", message{`{"id":1}`, `{"op":"c","after":{"id":1}}`})
	node.SQL(create, node.Kafka, "start = 'earliest'")
	node.Await("SELECT id FROM u", "[[1]]")
	k.publish("unordered", message{"", `{"op":"t"}`})
	_, start, _ := strings.Cut(awaitStatus(t, node, "u", "failed", "was truncated"), "create it again with ")
	k.publish("unordered", message{`{"id":2}`, `{"op":"c","after":{"id":2}}`})
	node.SQL("DROP TABLE u")
	node.SQL(create, node.Kafka, start)
	node.Await("SELECT id FROM u", "[[2]]")
}

// debeziumColumns has a key that Debezium encodes, and columns that PostgreSQL stores out of line.
const debeziumColumns = `id BIGINT, day DATE, d DATE, t TIME, t3 TIME(3), ts TIMESTAMP, ts3 TIMESTAMP(3), tz TIMESTAMPTZ, span INTERVAL, b BYTEA, j JSONB, m NUMERIC(12, 2), free NUMERIC,
	f DOUBLE PRECISION, r REAL, u UUID, ok BOOLEAN, doc TEXT, words TEXT[], numbers BIGINT[], days DATE[], PRIMARY KEY (id, day)`

const directColumns = "d DATE, t TIME, ts TIMESTAMP, m NUMERIC(12, 2)"

const debeziumRows = `
	(%[1]d + 1, '2022-01-08', '1970-01-02', '10:00:00', '10:00:00.5', '1970-01-31', '2024-02-29 01:02:03.456', '2024-02-29 01:02:03.456789+01', '01:02:03.000004', '\x00ff', '{"a": 1.10}',
		-26588.24, 1.1, 0.1, 0.1, 'ffffffff-0000-4000-8000-000000000001', true, 'é\n', '{a,NULL}', '{1,-9223372036854775808}', '{2022-01-08}'),
	(%[1]d + 2, '1969-12-31', '9999-12-31', '24:00:00', '00:00:00.001', '1969-12-31 23:59:59.999999', '0001-01-01', '12345-01-01 00:00:00+00', '-00:00:01', '\x', '"text"',
		9999999999.99, -123456789012345678901234567890.000000001, 'NaN', '-Infinity', NULL, false, '', '{}', '{}', '{}'),
	(%[1]d + 3, '0001-01-01', 'infinity', NULL, NULL, 'infinity', '-infinity', 'infinity', NULL, NULL, '[]', 0, 0, '-Infinity', NULL, NULL, NULL, NULL, NULL, NULL, NULL),
	(%[1]d + 4, '0001-01-01', '-infinity', NULL, NULL, '-infinity', 'infinity', '-infinity', NULL, NULL, 'null', -0.01, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL)`

// testRealDebezium captures a PostgreSQL table with Debezium's default settings, with and without schemas, and compares Millrace's tables with it.
func testRealDebezium(t *testing.T, broker string) {
	database := systems.Start(t, "postgresql").Get("POSTGRESQL_URL")
	upstream := func(sql string) [][]string {
		rows, err := process.Query(database+"&timezone=UTC", sql)
		must(t, err)
		return rows
	}
	upstream(fmt.Sprintf("CREATE TABLE t (%s); INSERT INTO t VALUES %s", debeziumColumns, fmt.Sprintf(debeziumRows, 0)))
	const long = "(SELECT string_agg(md5(i::text), '') FROM generate_series(1, 400) i)"
	upstream("CREATE TABLE direct (id BIGINT PRIMARY KEY, n BIGINT, doc TEXT, " + directColumns + "); INSERT INTO direct VALUES (1, 0, " + long + ", '1970-01-02', '10:00:00', '1970-01-31', 12.5)")
	connect := kafkaConnect{t, systems.Start(t, "debezium", "KAFKA_BOOTSTRAP="+broker, "PATIENCE=600").Get("CONNECT_URL"), database}
	node := process.Start(t)
	tables := map[string]string{"with_schemas": "true", "without_schemas": "false"}
	for name, schemas := range tables {
		kafka{t, broker}.create(name+".public.t", 2, nil)
		connect.put(name, "t", map[string]string{"key.converter.schemas.enable": schemas, "value.converter.schemas.enable": schemas})
		node.SQL("CREATE TABLE %s (%s) WITH (connector = 'kafka', url = '%s', topic = '%[1]s.public.t', envelope = 'debezium')", name, debeziumColumns, broker)
	}
	converge := func() {
		want := mapped(upstream("SELECT * FROM t"), joined)
		for name := range tables {
			process.Eventually(t, func() error {
				got := mapped(node.SQL("SELECT * FROM %s", name), joined)
				if err := compare(name, got, want, true); err != nil {
					return fmt.Errorf("%w\nrows: %.600q\ndead letters: %q", err, got, node.SQL("SELECT error FROM dead_letters('%s')", name))
				}
				return nil
			})
		}
	}
	converge()
	upstream("INSERT INTO t VALUES " + fmt.Sprintf(debeziumRows, 10))
	upstream(`INSERT INTO t (id, day, doc, b, j, words, numbers) SELECT 20, '2022-01-08', v, convert_to(v, 'UTF8'), to_jsonb(v), ARRAY[v],
		(SELECT array_agg(hashtextextended(i::text, 0)) FROM generate_series(1, 2000) i) FROM ` + long + " AS x(v)")
	upstream("UPDATE t SET m = 1.5 WHERE id = 20; DELETE FROM t WHERE id IN (2, 13); UPDATE t SET day = '2000-01-01' WHERE id = 1")
	converge()
	testDirectWrites(t, node, connect, upstream)
}

// testDirectWrites has Debezium write into a table's topic. The placeholder fails its task, and the remedy in the error lets it continue.
func testDirectWrites(t *testing.T, node *process.Node, connect kafkaConnect, upstream func(string) [][]string) {
	node.SQL("CREATE TABLE direct (id BIGINT PRIMARY KEY, n BIGINT, doc TEXT, %s)", directColumns)
	direct := map[string]string{
		"producer.override.bootstrap.servers": node.Kafka, "key.converter": "org.apache.kafka.connect.storage.StringConverter", "transforms": "unwrap,key,route",
		"transforms.unwrap.type": "io.debezium.transforms.ExtractNewRecordState", "transforms.key.type": "org.apache.kafka.connect.transforms.ExtractField$Key",
		"transforms.key.field": "id", "transforms.route.type": "org.apache.kafka.connect.transforms.RegexRouter", "transforms.route.regex": `.*\.(.*)`,
		"transforms.route.replacement": "$1", "value.converter.schemas.enable": "false", "decimal.handling.mode": "string", "time.precision.mode": "isostring",
	}
	connect.put("direct", "direct", direct)
	node.Await("SELECT n, length(doc), d, t, ts, m FROM direct", "[[0 12800 1970-01-02 10:00:00 1970-01-31 00:00:00 12.50]]")
	upstream("UPDATE direct SET n = 1")
	process.Eventually(t, func() error {
		if status := connect.call(http.MethodGet, "/connectors/direct/status", nil); !strings.Contains(status, "ReselectColumnsPostProcessor") {
			return fmt.Errorf("the task does not show the remedy: %.3000s", status)
		}
		return nil
	})
	direct["post.processors"], direct["post.processors.reselect.type"] = "reselect", "io.debezium.processors.reselect.ReselectColumnsPostProcessor"
	connect.put("direct", "direct", direct)
	node.Await("SELECT n, length(doc) FROM direct", "[[1 12800]]")
}

type kafkaConnect struct {
	t                 *testing.T
	address, database string
}

func (c kafkaConnect) put(name, table string, more map[string]string) {
	u, err := url.Parse(c.database)
	must(c.t, err)
	config := map[string]string{
		"connector.class": "io.debezium.connector.postgresql.PostgresConnector", "plugin.name": "pgoutput", "topic.prefix": name, "slot.name": name,
		"database.hostname": u.Hostname(), "database.port": u.Port(), "database.user": "postgres", "database.password": "unused", "database.dbname": "postgres",
		"publication.name": name, "publication.autocreate.mode": "filtered", "table.include.list": "public." + table,
		"key.converter": "org.apache.kafka.connect.json.JsonConverter", "value.converter": "org.apache.kafka.connect.json.JsonConverter",
	}
	maps.Copy(config, more)
	process.Eventually(c.t, func() error {
		if answer := c.call(http.MethodPut, "/connectors/"+name+"/config", config); strings.Contains(answer, "error_code") {
			return errors.New(answer)
		}
		return nil
	})
}

func (c kafkaConnect) call(method, path string, body any) string {
	encoded, err := json.Marshal(body)
	must(c.t, err)
	request, err := http.NewRequestWithContext(c.t.Context(), method, c.address+path, bytes.NewReader(encoded))
	must(c.t, err)
	request.Header.Set("Content-Type", "application/json")
	response, err := http.DefaultClient.Do(request)
	must(c.t, err)
	defer response.Body.Close()
	answer, err := io.ReadAll(response.Body)
	must(c.t, err)
	return string(answer)
}
