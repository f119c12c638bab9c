package rabbitmq

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/snappy"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/systems"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// await waits until the result of a query matches a pattern.
func await(t *testing.T, n *process.Node, query, pattern string) {
	t.Helper()
	process.Eventually(t, func() error {
		if got := fmt.Sprint(n.SQL("%s", query)); !regexp.MustCompile(pattern).MatchString(got) {
			return fmt.Errorf("%s returns %.1000s, want %s; the sources are %v", query, got, pattern, n.SQL("SHOW SOURCES"))
		}
		return nil
	})
}

// startNode returns a node with a connection for each protocol.
func startNode(t *testing.T) *process.Node {
	address, n := strings.Replace(server(t), "guest:guest@", "", 1), process.Start(t)
	n.SQL("CREATE CONNECTION mq WITH (type = 'rabbitmq', url = '%s')", address)
	n.SQL("CREATE CONNECTION amqp10 WITH (type = 'amqp', url = '%s')", address)
	n.SQL("CREATE CONNECTION native WITH (type = 'rabbitmq', url = '%s', stream_port = %s)", address, systems.Shared(t, "rabbitmq").Get("RABBITMQ_STREAM_PORT"))
	return n
}

// publishBatch publishes 100 messages as one compressed entry, and then stores a position as a consumer would.
func publishBatch(t *testing.T, stream string, codec byte) {
	const keyDeclarePublisher, keyPublish, keyPublishConfirm, keyStoreOffset = 0x01, 0x02, 0x03, 0x0a
	var plain []byte
	for i := range 100 {
		body := fmt.Sprintf(`{"n":%d}`, 100*int(codec)+i)
		plain = append(append(binary.BigEndian.AppendUint32(plain, uint32(5+len(body))), 0, 0x53, 0x75, 0xa0, byte(len(body))), body...)
	}
	var packed bytes.Buffer
	z, err := zstd.NewWriter(&packed)
	must(t, err)
	w := []io.WriteCloser{gzip.NewWriter(&packed), snappy.NewBufferedWriter(&packed), lz4.NewWriter(&packed), z}[codec-1]
	_, err = w.Write(plain)
	must(t, errors.Join(err, w.Close()))

	conn, err := net.Dial("tcp", "127.0.0.1:"+systems.Shared(t, "rabbitmq").Get("RABBITMQ_STREAM_PORT"))
	must(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	c := &streamConn{conn}
	must(t, c.login(&amqp.PlainAuth{Username: "guest", Password: "guest"}, "/"))
	must(t, c.call(keyDeclarePublisher, uint8(0), "", stream))
	must(t, c.send(keyPublish, uint8(0), uint32(1), uint64(1), batchBit|codec<<4, uint16(100), uint32(len(plain)), uint32(packed.Len()), packed.Bytes()))
	_, err = c.receive(keyPublishConfirm, 0)
	must(t, err)
	must(t, c.send(keyStoreOffset, "other", stream, uint64(codec)))
}

func TestSystemCompressedBatches(t *testing.T) {
	t.Parallel()
	stream, ch, n := declare(t, server(t), "stream"), channel(t, server(t)), startNode(t)
	must(t, send(t.Context(), ch, stream, amqp.Publishing{Body: []byte(`{"n":1}`), Headers: amqp.Table{"key": "k", "h": "v"}, Type: "t", AppId: "a"}))
	for codec := range byte(4) {
		publishBatch(t, stream, codec+1)
	}
	n.SQL("CREATE STREAM whole (n INT) WITH (connection = native, queue = '%s')", stream)
	await(t, n, "SELECT count(DISTINCT n) FROM whole", "401")
	n.Restart() // resumes at the end of a batch
	must(t, send(t.Context(), ch, stream, amqp.Publishing{Body: []byte(`{"n":2}`)}))
	await(t, n, "SELECT count(*), count(DISTINCT n) FROM whole", "402 402")
	if status := n.Show("SHOW SOURCES")[0]; status["last_error"] != process.Null {
		t.Errorf("the positions of other consumers cause an error: %v", status)
	}

	n.SQL("CREATE STREAM partial (n INT) WITH (connection = mq, queue = '%s')", stream)
	await(t, n, "SELECT error FROM dead_letters('partial')", `offsets 1 to 40\d .* stream_port`)
	await(t, n, "SELECT _key, _headers FROM whole WHERE n = 1", regexp.QuoteMeta(fmt.Sprint(n.SQL("SELECT _key, _headers FROM partial WHERE n = 1"))))
}

// TestSystemOnlyCompressedBatches has no later message that would reveal a gap.
func TestSystemOnlyCompressedBatches(t *testing.T) {
	systems.RequireAll(t)
	t.Parallel()
	stream, n := declare(t, server(t), "stream"), startNode(t)
	publishBatch(t, stream, 1)
	n.SQL("CREATE STREAM s (n INT) WITH (connection = mq, queue = '%s')", stream)
	await(t, n, "SHOW SOURCES", "does not deliver the last offsets")
}

// TestSystemEmptyStream resumes sources whose streams have no messages, because these have expired or because the stream was recreated.
func TestSystemEmptyStream(t *testing.T) {
	systems.RequireAll(t)
	t.Parallel()
	ch, n := channel(t, server(t)), startNode(t)
	create := func(stream string) {
		_, err := ch.QueueDeclare(stream, true, false, false, false, amqp.Table{"x-queue-type": "stream", "x-stream-max-segment-size-bytes": 2000})
		must(t, err)
	}
	streams := map[string]string{"expired": "mq", "expired_native": "native", "recreated": "mq"}
	for stream, connection := range streams {
		create(stream)
		for range 3 {
			must(t, send(t.Context(), ch, stream, amqp.Publishing{Body: fmt.Appendf(nil, `{"n":%3000d}`, 1)}))
		}
		n.SQL("CREATE STREAM %[1]s (n INT) WITH (connection = %[2]s, queue = '%[1]s')", stream, connection)
		await(t, n, "SELECT count(*) FROM "+stream, "3")
	}
	n.Stop()
	_, err := ch.QueueDelete("recreated", false, false, false)
	must(t, err)
	create("recreated")
	age := 0
	process.Eventually(t, func() error { // each change of the policy applies the retention
		age++
		policy := fmt.Sprintf(` set_policy age ^expired '{"max-age": "%ds"}'`, 1+age%2)
		must(t, exec.Command("sh", "-c", systems.Shared(t, "rabbitmq").Get("RABBITMQ_CTL")+policy).Run())
		o, err := connect.ParseOptions(Connector().Connection, map[string]string{"url": server(t)})
		must(t, err)
		r := &reader{source: &source{spec: connect.SourceSpec{Options: o}, queue: "expired", probeWait: time.Second}}
		if first, err := r.firstFrom(t.Context(), "first"); first != nil || err != nil {
			return errors.Join(err, errors.New("the messages have not expired"))
		}
		return nil
	})
	n.Restart()
	await(t, n, "SHOW SOURCES", "running.*running.*running")
	for stream := range streams {
		must(t, send(t.Context(), ch, stream, amqp.Publishing{Body: []byte(`{"n":2}`)}))
	}
	await(t, n, "SELECT (SELECT count(*) FROM expired), (SELECT count(*) FROM expired_native)", "4 4")
	await(t, n, "SHOW SOURCES", "stream recreated was recreated")
}
