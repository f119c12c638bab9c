package topics

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/avro"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/test/kit/process"
)

// node is a running binary with a Kafka client.
type node struct {
	*process.Node
	t     *testing.T
	kafka *kgo.Client
	admin *kadm.Client
}

func start(t *testing.T) *node {
	t.Parallel()
	return attach(t, process.Start(t))
}

func attach(t *testing.T, p *process.Node) *node {
	n := &node{Node: p, t: t}
	n.kafka = n.client()
	n.admin = kadm.NewClient(n.kafka)
	return n
}

func (n *node) client(options ...kgo.Opt) *kgo.Client {
	c, err := kgo.NewClient(append(options, kgo.SeedBrokers(n.Kafka))...)
	n.must(err)
	n.t.Cleanup(c.Close)
	return c
}

func (n *node) must(err error) {
	n.t.Helper()
	if err != nil {
		n.t.Fatal(err)
	}
}

func (n *node) topic(name string, partitions int32, configs map[string]*string) {
	n.t.Helper()
	_, err := n.admin.CreateTopic(n.t.Context(), partitions, -1, configs, name)
	n.must(err)
	process.Eventually(n.t, func() error { // Kafka responds before its broker has the topic
		ends, err := n.admin.ListEndOffsets(n.t.Context(), name)
		return errors.Join(err, ends.Error())
	})
}

func (n *node) produce(topic string, values ...[]byte) {
	n.t.Helper()
	for _, v := range values {
		n.must(n.kafka.ProduceSync(n.t.Context(), &kgo.Record{Topic: topic, Key: []byte("k"), Value: v}).FirstErr())
	}
}

func (n *node) compare(sql, want string) error {
	rows, err := n.Try(sql)
	if got := fmt.Sprint(rows); err == nil && got != want {
		err = fmt.Errorf("got %s, want %s", got, want)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", sql, err)
	}
	return nil
}

// expect waits until a query returns the rows.
func (n *node) expect(sql, want string) {
	n.t.Helper()
	process.Eventually(n.t, func() error { return n.compare(sql, want) })
}

// refuses checks that a statement fails with a message that contains want, and returns the message.
func (n *node) refuses(sql, want string) string {
	n.t.Helper()
	_, err := n.Try(sql)
	if err == nil || !strings.Contains(err.Error(), want) {
		n.t.Fatalf("%s: got %v, want an error with %q", sql, err, want)
	}
	return err.Error()
}

// registry calls the schema registry, and returns the body of a response with status 200.
func (n *node) registry(method, path string, body any) string {
	n.t.Helper()
	text, err := json.Marshal(body)
	n.must(err)
	req, err := http.NewRequestWithContext(n.t.Context(), method, "http://"+n.HTTP+path, strings.NewReader(string(text)))
	n.must(err)
	req.Close = true // the node may be restarted
	resp, err := http.DefaultClient.Do(req)
	n.must(err)
	defer resp.Body.Close()
	out, err := io.ReadAll(resp.Body)
	if n.must(err); resp.StatusCode != http.StatusOK {
		n.t.Fatalf("%s %s: %s %s", method, path, resp.Status, out)
	}
	return string(out)
}

type object = map[string]any

func (n *node) register(subject string, request object) uint32 {
	n.t.Helper()
	var out struct{ ID uint32 }
	n.must(json.Unmarshal([]byte(n.registry("POST", "/subjects/"+subject+"/versions", request)), &out))
	return out.ID
}

func (n *node) deleteSubject(subject string) {
	n.registry("DELETE", "/subjects/"+subject, nil)
	n.registry("DELETE", "/subjects/"+subject+"?permanent=true", nil)
}

func framed(id uint32, payload []byte) []byte {
	return append(binary.BigEndian.AppendUint32([]byte{0}, id), payload...)
}

// serialize writes a record as Confluent's serializers do, with another implementation of Avro than the node's.
func (n *node) serialize(id uint32, schema string, v any) []byte {
	n.t.Helper()
	payload, err := avro.MustParse(schema).Encode(v)
	n.must(err)
	return framed(id, payload)
}

// consume returns the first records of a topic.
func (n *node) consume(topic string, count int) (records []*kgo.Record) {
	n.t.Helper()
	c := n.client(kgo.ConsumeTopics(topic))
	for len(records) < count {
		fetches := c.PollFetches(n.t.Context())
		n.must(fetches.Err())
		records = append(records, fetches.Records()...)
	}
	return records
}

// restore backs the node up, kills it, and returns a new cluster that was restored from the backup.
func (n *node) restore() *node {
	n.t.Helper()
	archive, restored := filepath.Join(n.t.TempDir(), "archive"), process.New(n.t)
	for _, args := range [][]string{{"backup", archive, "--addr", n.GRPC}, {"restore", archive, "--data", restored.Dir}} {
		process.Output(n.t, n.Program, args...)
	}
	n.Kill()
	restored.Restart()
	return attach(n.t, restored)
}
