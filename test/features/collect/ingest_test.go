package collect

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/millrace/millrace/test/kit/process"
)

const lokiLine = `{"streams":[{"values":[["1766248000000000000","from Loki"]]}]}`

func TestIngestKeepsFields(t *testing.T) {
	t.Parallel()
	n := process.Start(t)
	post(t, n, "/api/prom/push", lokiLine, 204, "")
	post(t, n, "/ingest/logs", `{"timestamp":"2025-12-26T10:00:00Z","msg":"hello","level":"info","user":7}`, 200, "")
	post(t, n, "/write?db=prod", "job n=1i,time=1700000000i 1766248000000000000", 204, "")
	post(t, n, "/write?db=staging", "job n=2i 1766248000000000000", 204, "")
	n.Restart() // what has been acknowledged survives SIGKILL
	await(t, n, "SELECT time, message, attributes FROM logs WHERE severity = 'info'", `2025-12-26 10:00:00+00 hello {"user": 7}`)
	await(t, n, "SELECT influx_db, time, extra FROM job ORDER BY n", `prod 2025-12-20 16:26:40+00 {"time": 1700000000}; staging 2025-12-20 16:26:40+00 <NULL>`)

	// A declared stream keeps other fields in its records, where a second stream can read them.
	n.SQL("CREATE STREAM own (id BIGINT, time TIMESTAMPTZ)")
	post(t, n, "/ingest/own", `{"id":1,"more":10}`, 200, `"undeclared_fields":["more"]`)
	post(t, n, "/write", "own id=2i,more=20i", 204, "")
	post(t, n, "/ingest/own", `{"id":"three"}`, 200, `"unread_records":1`)
	n.SQL("CREATE STREAM wider (id BIGINT, more BIGINT) WITH (topic = 'own', format = 'json')")
	await(t, n, "SELECT id, more FROM wider ORDER BY id", "1 10; 2 20")
	await(t, n, "SELECT count(*) FROM dead_letters('own')", "1")

	// A stream over a topic cannot get columns, so new fields go to extra.
	n.SQL("CREATE STREAM topic WITH (format = 'raw'); CREATE STREAM fixed (id BIGINT, extra JSONB) WITH (topic = 'topic', format = 'json')")
	post(t, n, "/ingest/fixed", `{"id":1,"more":10}`, 200, "")
	await(t, n, "SELECT id, extra FROM fixed", `1 {"more": 10}`)

	// A table cannot keep them. Each remedy that the error names works.
	n.SQL("CREATE TABLE t (id BIGINT PRIMARY KEY)")
	post(t, n, "/ingest/t", `{"id":1}{"id":2,"more":2}`, 400, "unknown_fields=ignore")
	post(t, n, "/ingest/t?unknown_fields=ignore", `{"id":3,"more":3}`, 200, "")
	n.SQL("ALTER TABLE t ADD COLUMN more BIGINT")
	post(t, n, "/ingest/t", `{"id":4,"more":4}{"id":4,"more":4}`, 200, "")
	n.SQL("ALTER TABLE t ADD COLUMN extra JSONB")
	post(t, n, "/ingest/t", `{"id":5,"more":"five"}{"id":1,"_deleted":true}`, 200, "")
	await(t, n, "SELECT id, more, extra FROM t ORDER BY id", `3 <NULL> <NULL>; 4 4 <NULL>; 5 <NULL> {"more": "five"}`)
}

// nested wraps a value in length-delimited protobuf fields, the outermost first.
func nested(value []byte, numbers ...protowire.Number) []byte {
	if len(numbers) == 0 {
		return value
	}
	return protowire.AppendBytes(protowire.AppendTag(nil, numbers[0], protowire.BytesType), nested(value, numbers[1:]...))
}

func TestTopicNamedLogsAndBadRecordsOverGRPC(t *testing.T) {
	t.Parallel()
	n := process.Start(t)
	n.SQL("CREATE STREAM logs WITH (format = 'raw')")
	post(t, n, "/loki/api/v1/push", lokiLine, 400, "Kafka topic")
	post(t, n, "/loki/api/v1/push?stream=app_logs", lokiLine, 204, "")

	conn, err := grpc.NewClient(n.GRPC, grpc.WithTransportCredentials(insecure.NewCredentials()))
	must(t, err)
	defer conn.Close()
	var data []byte
	for _, body := range []string{"a", "caf\xe9", strings.Repeat("x", 9<<20)} {
		data = append(data, nested([]byte(body), 1, 2, 2, 5, 1)...)
	}
	request, response := new(emptypb.Empty), new(emptypb.Empty)
	request.ProtoReflect().SetUnknown(data)
	ctx := metadata.AppendToOutgoingContext(t.Context(), "x-millrace-stream", "app_logs")
	must(t, conn.Invoke(ctx, "/opentelemetry.proto.collector.logs.v1.LogsService/Export", request, response))
	if got := string(response.ProtoReflect().GetUnknown()); !strings.Contains(got, "\x08\x01") || !strings.Contains(got, "record 3 was rejected") {
		t.Errorf("the partial success is %q", got)
	}
	await(t, n, "SELECT message FROM app_logs ORDER BY message", "a; caf\ufffd; from Loki")
}

func TestShipperWithToken(t *testing.T) {
	t.Parallel()
	n := process.Start(t)
	post(t, n, "/ingest/shared", `{"a":1}`, 200, "")
	created := n.Show("CREATE ROLE root LOGIN SUPERUSER PASSWORD 'secret'; CREATE ROLE shipper LOGIN; " +
		"GRANT CREATE ON SCHEMA public TO shipper; GRANT INSERT ON shared TO shipper; CREATE TOKEN web1 FOR shipper")
	var token string
	for _, value := range created[0] {
		if strings.HasPrefix(value, "mrt_") {
			token = value
		}
	}
	post(t, n, "/write", "own a=1", 401, "")
	for _, line := range []string{"own a=1", "own b=2", "shared b=2"} {
		post(t, n, "/write?u=shipper&p="+token, line, 204, "")
	}
	process.Background(t, exec.Command(n.Program, "agent", "--config", tempFile(t, "agent.toml", fmt.Sprintf(
		"addr = [%q]\ndata = %q\ntoken_file = %q\n[[command]]\nrun = 'echo from the agent'", n.GRPC, t.TempDir(), tempFile(t, "token", token)))))
	process.Eventually(t, func() error {
		rows, err := process.Query("postgres://root:secret@"+n.PG+"/millrace?sslmode=disable",
			"SELECT (SELECT max(b) FROM own), (SELECT max(extra->>'b') FROM shared), (SELECT max(message) FROM logs), (SELECT count(*) > 1 FROM logs)")
		if got := fmt.Sprint(rows); got != "[[2 2 from the agent t]]" { // the command is restarted when it exits
			return fmt.Errorf("got %s (error: %v)", got, err)
		}
		return nil
	})
}
