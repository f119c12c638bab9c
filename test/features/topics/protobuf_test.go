package topics

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/millrace/millrace/internal/prototest"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
)

const tripV1 = `syntax = "proto3"; package rides; import "google/protobuf/timestamp.proto"; import "google/protobuf/any.proto";
message Trip {
  string id = 1; Money fare = 2; repeated string tags = 3; Status status = 4; Meta meta = 5; google.protobuf.Any detail = 6;
  oneof event { string started = 7; /* branch */ } /* field */
}
message Money { int64 cents = 1; /* nested */ }
message Meta { string rider = 1; google.protobuf.Timestamp at = 2; }
enum Status { OPEN = 0; DONE = 1; /* value */ }`

var tripV2 = strings.NewReplacer("/* branch */", "string canceled = 8;", "/* field */", "string city = 9;", "/* nested */", "string currency = 2;", "/* value */", "LOST = 2;").Replace(tripV1)

// trip returns a record from protobuf's text format.
func trip(t *testing.T, source, text string) []byte {
	t.Helper()
	var set descriptorpb.FileDescriptorSet
	if err := proto.Unmarshal(prototest.Compile(t, source), &set); err != nil {
		t.Fatal(err)
	}
	file, err := protodesc.NewFile(set.File[0], protoregistry.GlobalFiles)
	if err != nil {
		t.Fatal(err)
	}
	m := dynamicpb.NewMessage(file.Messages().ByName(protoreflect.Name("Trip")))
	err = prototext.Unmarshal([]byte(text), m)
	wire, otherErr := proto.Marshal(m)
	if err = errors.Join(err, otherErr); err != nil {
		t.Fatal(err)
	}
	return wire
}

func (n *node) grpc(t *testing.T) *grpc.ClientConn {
	conn, err := grpc.NewClient(n.GRPC, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return conn
}

// appendPlain appends records as a plain gRPC client does.
func (n *node) appendPlain(t *testing.T, stream string, values ...[]byte) {
	t.Helper()
	req := &millracev1.AppendRequest{Stream: stream, Records: &millracev1.Records{}}
	for _, v := range values {
		req.Records.Records = append(req.Records.Records, &millracev1.Record{Value: v})
	}
	if _, err := millracev1.NewIngestClient(n.grpc(t)).Append(t.Context(), req); err != nil {
		t.Fatal(err)
	}
}

// advised runs a statement, and returns the statement that its warning advises.
func (n *node) advised(t *testing.T, sql string) (advice string) {
	t.Helper()
	config, err := pgconn.ParseConfig("postgres://admin@" + n.PG + "/millrace")
	if err != nil {
		t.Fatal(err)
	}
	config.OnNotice = func(_ *pgconn.PgConn, notice *pgconn.Notice) {
		_, advice, _ = strings.Cut(notice.Message, "to read them, run ")
	}
	conn, err := pgconn.ConnectConfig(t.Context(), config)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(context.Background())
	if err := conn.Exec(t.Context(), sql).Close(); err != nil || advice == "" {
		t.Fatalf("%s gives no advice: %v", sql, err)
	}
	return advice
}

func TestProtobufStreamEvolves(t *testing.T) {
	n := start(t)
	n.SQL(`CREATE STREAM trips (WATERMARK FOR "meta.at" AS "meta.at" - INTERVAL '1 minute') WITH (proto = $$%s$$, key = 'meta.rider')`, tripV1)
	n.SQL("CREATE MATERIALIZED VIEW fares AS SELECT event, count(*) AS n, avg((fare).cents)::bigint AS mean FROM trips GROUP BY event")
	n.SQL("CREATE MATERIALIZED VIEW whole AS SELECT fare, count(*) AS n FROM trips GROUP BY fare")
	n.SQL("CREATE VIEW plain AS SELECT id, fare FROM trips")
	n.appendPlain(t, "trips",
		trip(t, tripV1, `id: "a" fare {} started: "x" meta { rider: "ann" at { seconds: 60 } } detail { type_url: "x/Other" value: "ab" }`),
		trip(t, tripV1, `id: "b" fare { cents: 1000 } tags: ["p", "q"] status: DONE started: "" meta { rider: "ann" }`))
	n.expect("SELECT * FROM fares", "[[started 2 500]]")
	n.expect(`SELECT id, tags, status, "meta.at", detail, _key FROM trips ORDER BY id`,
		`[[a {} OPEN 1970-01-01 00:01:00+00 {"@type": "x/Other", "value": "YWI="} ann] [b {p,q} DONE <NULL> <NULL> ann]]`)

	n.refuses("ALTER STREAM trips ADD COLUMN city TEXT", "no field has that name")
	for want, change := range map[string][2]string{
		"rides.Money.cents is of type int64": {"int64 cents", "double cents"},
		"rides.Trip.tags has number 3":       {"tags = 3", "tags = 30"},
		`column "tags"`:                      {"repeated string tags = 3;", ""},
	} {
		n.refuses("ALTER STREAM trips SET (proto = $$"+strings.Replace(tripV1, change[0], change[1], 1)+"$$)", want)
	}
	// Only the views still have the first two records' results, so they cannot be rebuilt.
	n.SQL("CREATE STREAM kept WITH (topic = 'trips', proto = $$%s$$)", tripV1)
	n.expect("SELECT count(*) FROM kept", "[[2]]")
	n.SQL("TRUNCATE trips")
	n.appendPlain(t, "trips", trip(t, tripV1, `id: "c" fare { cents: 1000 } started: "x"`))
	n.SQL("%s", n.advised(t, "ALTER STREAM trips SET (proto = $$"+tripV2+"$$)"))
	n.appendPlain(t, "trips", trip(t, tripV2, `id: "d" fare { cents: 1000 currency: "EUR" } status: LOST canceled: "rain" city: "Ulm"`), trip(t, tripV1, `id: "e" fare {}`))
	n.SQL("CREATE OR REPLACE MATERIALIZED VIEW fares AS SELECT event, count(*) AS n, avg((fare).cents)::bigint AS mean, count(*) * 2 AS twice FROM trips GROUP BY event")
	n.refuses("CREATE OR REPLACE MATERIALIZED VIEW whole AS SELECT fare, count(*) AS n, 1 AS one FROM trips GROUP BY fare", "lose")
	n.refuses("ALTER MATERIALIZED VIEW whole CONTINUE AS SELECT fare, count(*) AS n FROM trips WHERE id <> '' GROUP BY fare", "cannot")
	n.SQL("INSERT INTO trips (id, fare, canceled) VALUES ('f', ROW(2000, 'CHF'), 'late')")

	// A renamed field takes its column along, and a reserved one leaves it NULL.
	v3 := strings.NewReplacer("string city", "string town", "repeated string tags = 3;", `reserved 3; reserved "tags";`).Replace(tripV2)
	n.SQL("ALTER STREAM trips SET (proto = $$%s$$)", v3)
	n.appendPlain(t, "trips", trip(t, tripV2, `id: "g" tags: "old" city: "Bern"`))
	check := func(n *node) {
		t.Helper()
		n.expect("SELECT id, fare, tags, status, event, town FROM trips ORDER BY id",
			`[[c (1000,) {} OPEN started ] [d (1000,EUR) {} LOST canceled Ulm] [e (0,"") {} OPEN <NULL> ] [f (2000,CHF) {} OPEN canceled ] [g <NULL> <NULL> OPEN <NULL> Bern]]`)
		n.expect("SELECT * FROM fares ORDER BY event", "[[canceled 2 1500 4] [started 3 667 6] [<NULL> 2 0 4]]")
		n.expect("SELECT * FROM whole ORDER BY fare", "[[(0) 2] [(1000) 3] [(2000) 1] [<NULL> 1]]")
		n.expect("SELECT fare, (fare).currency FROM plain WHERE id = 'd'", "[[(1000,EUR) EUR]]")
	}
	check(n)
	n.Restart()
	check(n)
	check(n.restore())
}

// A record that names its schema is decoded by it, whichever protocol has brought it.
func TestProtobufRecordsNameTheirSchema(t *testing.T) {
	n := start(t)
	v1 := n.register("trips-value", object{"schemaType": "PROTOBUF", "schema": tripV1})
	n.SQL("CREATE STREAM trips WITH (subject = 'trips-value', key = 'id', seal_after = 0)")
	n.SQL("CREATE MATERIALIZED VIEW events AS SELECT id, status, event FROM trips")
	v2 := n.register("trips-value", object{"schemaType": "PROTOBUF", "schema": tripV2})
	v3 := n.register("other-value", object{"schemaType": "PROTOBUF", "schema": tripV1 + " message Other {}"})
	first, money := []byte{0}, []byte{2, 2, 8, 1} // the positions of Trip and Money in the file, and a Money
	n.produce("trips", framed(v2, slices.Concat(first, trip(t, tripV2, `id: "a" status: LOST canceled: "rain"`))), framed(v1, money), framed(999, first))
	n.appendPlain(t, "trips", framed(v2, slices.Concat(first, trip(t, tripV2, `id: "b" canceled: ""`))))
	file := filepath.Join(t.TempDir(), "trips.bin") // with a schema that the stream has not met yet
	n.must(os.WriteFile(file, protowire.AppendBytes(nil, framed(v3, slices.Concat(first, trip(t, tripV1, `id: "c" started: ""`)))), 0o644))
	n.MustCommand("send", "trips", file, "--delimited")
	n.SQL("ALTER STREAM trips ADD COLUMN city TEXT")
	n.produce("trips", framed(v2, slices.Concat(first, trip(t, tripV2, `id: "d" city: "Ulm"`))), framed(v1, slices.Concat(first, trip(t, tripV1, `id: "e"`))))
	check := func(n *node) {
		t.Helper()
		n.expect("SELECT * FROM events ORDER BY id", "[[a LOST canceled] [b OPEN canceled] [c OPEN started] [d OPEN <NULL>] [e OPEN <NULL>]]")
		n.expect("SELECT id, city FROM trips WHERE id > 'b' ORDER BY id", "[[c <NULL>] [d Ulm] [e ]]")
		n.expect("SELECT error FROM dead_letters('trips') ORDER BY 1", "[[schema 999 was not in the cluster's schema registry when the record was first read] "+
			"[the record is a message of type rides.Money, not rides.Trip]]")
	}
	check(n)
	n.deleteSubject("trips-value")
	n.Restart()
	check(n)
	check(n.restore())
}

func TestProtobufTable(t *testing.T) {
	n := start(t)
	n.SQL("CREATE TABLE trips (PRIMARY KEY (id)) WITH (proto = $$%s$$)", tripV1)
	n.SQL("CREATE MATERIALIZED VIEW total AS SELECT sum((fare).cents) FROM trips")
	n.appendPlain(t, "trips", trip(t, tripV1, `id: "a" fare { cents: 5 } detail { type_url: "x/Other" value: "ab" }`))
	n.SQL("INSERT INTO trips (id, fare, tags) VALUES ('b', ROW(7), '{x}')")
	n.SQL("%s", n.advised(t, "ALTER TABLE trips SET (proto = $$"+tripV2+"$$)"))
	n.SQL("UPDATE trips SET status = 'LOST'")
	n.SQL("UPDATE trips SET fare = ROW(8, 'EUR'), city = 'Ulm' WHERE id = 'b'")
	n.refuses("UPDATE trips SET started = 'x', canceled = 'y'", "can have one field")
	n.refuses("UPDATE trips SET city = NULL", "NULL cannot be stored")
	n.refuses("ALTER TABLE trips RENAME COLUMN city TO town", "no field has that name")
	for range 2 {
		n.expect("SELECT id, fare, tags, status, detail, city FROM trips ORDER BY id", `[[a (5,"") {} LOST {"@type": "x/Other", "value": "YWI="} ] [b (8,EUR) {x} LOST <NULL> Ulm]]`)
		n.expect("SELECT * FROM total", "[[13]]")
		n.Restart()
	}
}

// Constraints see the values that a table stores, also in the columns that follow from others.
func TestProtobufTableChecksDerivedColumns(t *testing.T) {
	n := start(t)
	n.SQL(`CREATE TABLE trips (id TEXT PRIMARY KEY, event TEXT UNIQUE, started TEXT, fare STRUCT<cents BIGINT>, "fare.cents" BIGINT CHECK ("fare.cents" > 0))
		WITH (proto = $$%s$$)`, tripV1)
	n.SQL("INSERT INTO trips VALUES ('a', 'started', 'x', ROW(1), 1), ('b', NULL, NULL, NULL, NULL)")
	n.refuses("INSERT INTO trips (id, started) VALUES ('c', 'y')", "unique")
	n.refuses("INSERT INTO trips (id, event, started) VALUES ('c', 'started', 'y')", "unique")
	n.refuses("UPDATE trips SET fare = ROW(0) WHERE id = 'b'", "check constraint")
	n.refuses("INSERT INTO trips (id, fare) VALUES ('c', ROW(NULL))", "check constraint")
	n.refuses("INSERT INTO trips (id) VALUES ('b') ON CONFLICT (id) DO UPDATE SET fare = ROW(0)", "check constraint")
	n.expect("SELECT id, event, fare FROM trips ORDER BY id", "[[a started (1)] [b <NULL> <NULL>]]")
}

// Keys and constraints apply to a value as the record's format stores it.
func TestTablesCheckStoredValues(t *testing.T) {
	n := start(t)
	n.register("by_avro-value", object{"schema": `{"type": "record", "name": "M", "fields": [{"name": "id", "type": "long"}, {"name": "x", "type": "float"}]}`})
	for table, options := range map[string]string{"by_avro": "format = 'avro'", "by_protobuf": `proto = 'syntax = "proto3"; message M { int64 id = 1; float x = 2; }'`} {
		n.SQL("CREATE TABLE %s (id BIGINT PRIMARY KEY, x DOUBLE PRECISION CHECK (x < 2)) WITH (%s)", table, options)
		n.expect("INSERT INTO "+table+" VALUES (1, 1.00000000001) RETURNING *", "[[1 1]]")
		n.refuses("INSERT INTO "+table+" VALUES (2, 1.99999999999)", "check constraint")
		n.refuses("UPDATE "+table+" SET x = 1.99999999999", "check constraint")
		n.expect("SELECT * FROM "+table, "[[1 1]]")
	}
	n.SQL(`CREATE TABLE by_enum (PRIMARY KEY (e)) WITH (proto = 'syntax = "proto3"; message M { E e = 1; } enum E { A = 0; B = 1; }')`)
	n.SQL("INSERT INTO by_enum VALUES ('1')")
	n.refuses("INSERT INTO by_enum VALUES ('B')", "duplicate key")
}

func TestProtobufByCommandsAndHTTP(t *testing.T) {
	n := start(t)
	dir := t.TempDir()
	write := func(name string, content ...[]byte) string {
		path := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, slices.Concat(content...), 0o644)); err != nil {
			t.Fatal(err)
		}
		return path
	}
	delimited := func(text string) []byte { return protowire.AppendBytes(nil, trip(t, tripV1, text)) }
	const money = "message Money { int64 cents = 1; /* nested */ }"
	write("rides/money.proto", []byte(`syntax = "proto3"; package rides; `+money))
	file := write("rides/trip.proto", []byte(strings.Replace(tripV1, money, `import "rides/money.proto";`, 1)))
	n.MustCommand("send", "trips", write("a.jsonl", []byte(`{"id": "a", "fare": {"cents": 1}, "status": "DONE"}`)), "--proto", file, "--key", "meta.rider")
	n.MustCommand("send", "trips", write("b.bin", delimited(`id: "b"`), delimited(`id: "c" tags: "x"`)), "--delimited")
	cut := write("cut.bin", delimited(`id: "cut"`)[:3])
	for want, flags := range map[string][]string{"record 1 cannot be read": nil, "do not apply": {"--format", "csv"}, "its key is not id": {"--proto", file, "--key", "id"}} {
		if _, stderr, err := n.Command(append([]string{"send", "trips", cut, "--delimited"}, flags...)...); err == nil || !strings.Contains(stderr, want) {
			t.Errorf("a truncated file with %v gives %v: %s", flags, err, stderr)
		}
	}

	for _, request := range []struct {
		contentType string
		body        []byte
		deadLetters int
	}{
		{"application/x-protobuf", trip(t, tripV1, `id: "d"`), 0},
		{"application/protobuf; delimited=true", slices.Concat(delimited(`id: "e"`), []byte{1, 0xff}), 1},
		{"application/json", []byte(`{"id": "f", "fare": {}}`), 0},
	} {
		resp, err := http.Post("http://"+n.HTTP+"/ingest/trips", request.contentType, strings.NewReader(string(request.body)))
		if err != nil {
			t.Fatal(err)
		}
		body, _ := io.ReadAll(resp.Body)
		resp.Body.Close()
		var answer struct {
			DeadLetters int `json:"unread_records"`
		}
		if err := json.Unmarshal(body, &answer); err != nil || resp.StatusCode >= 300 || answer.DeadLetters != request.deadLetters {
			t.Errorf("%s: %s %s", request.contentType, resp.Status, body)
		}
	}
	n.expect("SELECT id, fare, tags, status FROM trips ORDER BY id", "[[a (1) {} DONE] [b <NULL> {} OPEN] [c <NULL> {x} OPEN] [d <NULL> {} OPEN] [e <NULL> {} OPEN] [f (0) {} OPEN]]")
	if stdout, _ := n.MustCommand("read", "trips"); !strings.Contains(stdout, `"fare":{"cents":1}`) {
		t.Errorf("read prints %s", stdout)
	}
	_, stderr := n.MustCommand("send", "trips", write("none.bin"), "--delimited", "--proto", write("v2.proto", []byte(tripV2)), "--update-schema")
	if !strings.Contains(stderr, "ADD COLUMN canceled text, ADD COLUMN city text") {
		t.Errorf("--update-schema prints %s", stderr)
	}

	// A project follows its message, and a dump of it describes the cluster.
	for _, version := range []string{tripV1, tripV2} {
		project := filepath.Dir(write("project/app.sql", fmt.Appendf(nil,
			"CREATE SCHEMA app; CREATE STREAM app.trips WITH (proto = $$%s$$); CREATE MATERIALIZED VIEW app.total AS SELECT sum((fare).cents) FROM app.trips;", version)))
		n.MustCommand("apply", project, "--keep")
		n.appendPlain(t, "app.trips", trip(t, version, `fare { cents: 2 }`))
		n.MustCommand("plan", project, "--check", "--keep")
	}
	n.expect("SELECT fare, city FROM app.trips ORDER BY _tick", `[[(2,) ] [(2,"") ]]`)
	n.expect("SELECT * FROM app.total", "[[4]]")
	n.MustCommand("dump", filepath.Join(dir, "dump"))
	n.MustCommand("plan", filepath.Join(dir, "dump"), "--check")
}
