package kafka

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/recordbatch"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/test/kit/poll"
)

// converse sends bytes, says that there will be no more, and returns the answers, each without its length.
func converse(t testing.TB, addr string, sent []byte) [][]byte {
	t.Helper()
	return converseUntil(t, addr, sent, 0)
}

// converseUntil is like converse, but waits for a number of answers before it closes its side. After that, the server gives a request only goneAfter.
func converseUntil(t testing.TB, addr string, sent []byte, awaited int) [][]byte {
	t.Helper()
	c, err := net.Dial("tcp", addr)
	if errors.Is(err, syscall.ECONNRESET) {
		return nil
	}
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if err := c.SetDeadline(time.Now().Add(30 * time.Second)); err != nil {
		t.Fatal(err)
	}
	var early bytes.Buffer
	if _, err := c.Write(sent); err == nil { // else the server has closed it already, and may have answered
		for range awaited {
			var size uint32
			if binary.Read(io.TeeReader(c, &early), binary.BigEndian, &size) == nil {
				_, _ = io.CopyN(&early, c, int64(size)) // a missing or incomplete answer is reported below or by the caller
			}
		}
		_ = c.(*net.TCPConn).CloseWrite()
	}
	got, err := io.ReadAll(io.MultiReader(&early, c))
	if err != nil && !strings.Contains(err.Error(), "reset") {
		t.Fatalf("after %d bytes: %v", len(got), err)
	}
	var answers [][]byte
	for len(got) > 0 {
		if len(got) < lengthBytes || int(binary.BigEndian.Uint32(got)) > len(got)-lengthBytes {
			if err != nil {
				break // cut off by a reset
			}
			t.Fatalf("%d bytes are no answer: %x", len(got), got[:min(len(got), 40)])
		}
		n := int(binary.BigEndian.Uint32(got)) + lengthBytes
		answers, got = append(answers, got[lengthBytes:n]), got[n:]
	}
	return answers
}

// request is a whole request as clients send it.
func request(req kmsg.Request, version int16, correlation int32) []byte {
	req.SetVersion(version)
	return kmsg.NewRequestFormatter(kmsg.FormatterClientID("test")).AppendRequest(nil, req, correlation)
}

// batch is a record batch of values.
func batch(t testing.TB, values ...string) []byte {
	t.Helper()
	var records []recordbatch.Record
	for _, v := range values {
		records = append(records, recordbatch.Record{Value: []byte(v)})
	}
	return batchOf(t, records...)
}

func batchOf(t testing.TB, records ...recordbatch.Record) []byte {
	t.Helper()
	var b recordbatch.Builder
	b.Reset(recordbatch.Plain(recordbatch.None))
	for i, r := range records {
		r.OffsetDelta, r.Timestamp = int32(i), 1000+int64(i)
		b.Add(&r)
	}
	body, err := b.Body()
	if err != nil {
		t.Fatal(err)
	}
	return append(recordbatch.Frame(nil, 0, -1, recordbatch.Checksum(body), len(body)), body...)
}

func raw(name string) *internalv1.StreamDef {
	return &internalv1.StreamDef{Stream: &streamv1.Stream{Name: name, Format: "raw", Columns: []*millracev1.Column{{Name: "value", Type: "bytea"}}}}
}

// requests are some of each kind that this package's server answers, as clients send them.
func requests(t testing.TB) []kmsg.Request {
	name := "t"
	produce := kmsg.NewPtrProduceRequest()
	produce.Acks, produce.TimeoutMillis = -1, 1000
	part := kmsg.NewProduceRequestTopicPartition()
	part.Records = batch(t, "a", "b")
	topic := kmsg.NewProduceRequestTopic()
	topic.Topic, topic.Partitions = name, []kmsg.ProduceRequestTopicPartition{part}
	produce.Topics = []kmsg.ProduceRequestTopic{topic}
	fetch := kmsg.NewPtrFetchRequest()
	fetch.MaxWaitMillis, fetch.MinBytes, fetch.MaxBytes = 10, 1, 1<<20
	fp := kmsg.NewFetchRequestTopicPartition()
	fp.PartitionMaxBytes = 1 << 20
	ft := kmsg.NewFetchRequestTopic()
	ft.Topic, ft.Partitions = name, []kmsg.FetchRequestTopicPartition{fp}
	fetch.Topics = []kmsg.FetchRequestTopic{ft}
	metadata := kmsg.NewPtrMetadataRequest()
	mt := kmsg.NewMetadataRequestTopic()
	mt.Topic = &name
	metadata.Topics = []kmsg.MetadataRequestTopic{mt}
	offsets := kmsg.NewPtrListOffsetsRequest()
	op := kmsg.NewListOffsetsRequestTopicPartition()
	op.Timestamp = -1
	ot := kmsg.NewListOffsetsRequestTopic()
	ot.Topic, ot.Partitions = name, []kmsg.ListOffsetsRequestTopicPartition{op}
	offsets.Topics = []kmsg.ListOffsetsRequestTopic{ot}
	return []kmsg.Request{produce, fetch, metadata, offsets, kmsg.NewPtrApiVersionsRequest()}
}

// TestVersions asks for what clients begin with in every version that is advertised.
func TestVersions(t *testing.T) {
	k := newKit(t, nil)
	k.create(raw("t"))
	for _, req := range append(requests(t), adminRequests()...) {
		api := k.srv.handlers[req.Key()]
		for v := api.min; v <= api.max; v++ {
			t.Run(fmt.Sprint(keyName(req.Key()), v), func(t *testing.T) {
				answers := converse(t, k.addr, request(req, v, 7))
				if len(answers) != 1 || binary.BigEndian.Uint32(answers[0]) != 7 {
					t.Fatalf("%d answers: %x", len(answers), answers)
				}
				resp := req.ResponseKind()
				resp.SetVersion(v)
				body := answers[0][4:]
				if resp.IsFlexible() && req.Key() != kmsg.ApiVersions.Int16() {
					body = body[1:]
				}
				if err := resp.ReadFrom(body); err != nil {
					t.Fatal(err)
				}
				again := resp.AppendTo(nil)
				if string(again) != string(body) {
					t.Errorf("kmsg writes it otherwise:\n%x\n%x", again, body)
				}
			})
		}
	}
}

// TestForeign sends what isn't Kafka's protocol, or can't be served: the connection is closed with a line that says why.
func TestForeign(t *testing.T) {
	k := newKit(t, nil)
	k.create(raw("t"))
	unknown := request(kmsg.NewPtrMetadataRequest(), 1, 1)
	unknown[lengthBytes+1] = 93
	newer := request(kmsg.NewPtrMetadataRequest(), 13, 1)
	newer[lengthBytes+3] = 99
	cut := request(requests(t)[1], 12, 1)
	cut = cut[:len(cut)-8]
	binary.BigEndian.PutUint32(cut, uint32(len(cut)-lengthBytes))
	for _, test := range []struct {
		name, said string
		sent       []byte
	}{
		{"HTTP", "received an HTTP request", []byte("GET / HTTP/1.1\r\nHost: x\r\n\r\n")},
		{"TLS", "security.protocol=PLAINTEXT", append([]byte{0x16, 3, 1, 2, 0, 1, 0, 1, 0xfc, 3, 3}, make([]byte, 500)...)},
		{"a negative length", "size of -1 bytes", []byte{0xff, 0xff, 0xff, 0xff, 0, 0, 0, 0, 0, 0, 0, 0}},
		{"a huge length", "size of 2147483647 bytes", []byte{0x7f, 0xff, 0xff, 0xff, 0, 0, 0, 0, 0, 0, 0, 0}},
		{"more than the node takes", "lower the producer's max.request.size", []byte{5, 0, 0, 0, 0, 0, 0, 9, 0, 0, 0, 0}},
		{"a request that isn't served", "type 93", unknown},
		{"a newer version", "versions 0 to 13, not 99", newer},
		{"a request that is cut", "Fetch, version 12", cut},
	} {
		t.Run(test.name, func(t *testing.T) {
			before := k.srv.Stats().Broken
			if answers := converse(t, k.addr, test.sent); len(answers) != 0 {
				t.Errorf("it is answered: %x", answers)
			}
			if k.srv.Stats().Broken != before+1 {
				t.Error("it isn't counted")
			}
			if line := k.lines.Load(); !strings.Contains(*line, test.said) {
				t.Errorf("the log says %q, not %q", *line, test.said)
			}
		})
	}
	answers := converse(t, k.addr, request(kmsg.NewPtrApiVersionsRequest(), 4, 9))
	v := request(kmsg.NewPtrApiVersionsRequest(), 4, 9)
	v[lengthBytes+3] = 77
	older := converse(t, k.addr, v)
	resp := kmsg.NewPtrApiVersionsResponse()
	if len(older) != 1 || resp.ReadFrom(older[0][4:]) != nil || resp.ErrorCode != kerr.UnsupportedVersion.Code || len(resp.ApiKeys) != len(k.srv.handlers) {
		t.Errorf("a newer ApiVersions is answered with %x", older)
	}
	if len(answers) != 1 {
		t.Error("the server has lost its mind")
	}
}

// FuzzRequests sends whole conversations with anything in them. The server answers in order, closes the connection, and goes on.
func FuzzRequests(f *testing.F) {
	k := newKit(f, func(c *Config) { c.MaxRequestBytes = 1 << 20 })
	k.create(raw("t"))
	var all []byte
	for _, key := range slices.Sorted(maps.Keys(k.srv.handlers)) {
		api := k.srv.handlers[key]
		for _, v := range []int16{api.min, api.max} {
			f.Add(request(kmsg.RequestForKey(key), v, int32(key)))
		}
	}
	for _, req := range requests(f) {
		api := k.srv.handlers[req.Key()]
		for v := api.min; v <= api.max; v++ {
			one := request(req, v, int32(v))
			f.Add(one)
			all = append(all, one...)
		}
	}
	f.Add(all)
	f.Fuzz(func(t *testing.T, sent []byte) {
		converse(t, k.addr, sent)
		if answers := converse(t, k.addr, request(kmsg.NewPtrApiVersionsRequest(), 0, 1)); len(answers) != 1 {
			t.Fatal("the server doesn't answer any more")
		}
		if text := k.defect.Load(); text != nil {
			t.Fatal(*text)
		}
	})
}

// TestSilentClient: a client that asks for much and takes nothing loses its connection, and what its answers held is free again.
func TestSilentClient(t *testing.T) {
	k := newKit(t, func(c *Config) { c.WriteTimeout = 100 * time.Millisecond })
	k.create(raw("t"))
	p := requests(t)[0].(*kmsg.ProduceRequest)
	p.Topics[0].Partitions[0].Records = batch(t, strings.Repeat("x", 1<<20))
	converse(t, k.addr, request(p, 12, 1))
	c, err := net.Dial("tcp", k.addr)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	fetch := request(requests(t)[1], 12, 1)
	for range 50 {
		if _, err := c.Write(fetch); err != nil {
			break // it was closed already
		}
	}
	wait(t, func() bool { return k.srv.Stats().Broken > 0 && k.srv.Connections() == 0 })
	if !strings.Contains(*k.lines.Load(), "did not read its response") {
		t.Errorf("the log says %s", *k.lines.Load())
	}
	if k.srv.parts.fetches.Stats().HeldBytes != 0 {
		t.Error("its answers still hold memory")
	}
}

// wait waits for a condition.
func wait(t testing.TB, ok func() bool) {
	t.Helper()
	poll.Until(t, "the condition", ok)
}

// TestTooMany: connections over the limit are closed at once, and the others go on.
func TestTooMany(t *testing.T) {
	k := newKit(t, func(c *Config) { c.MaxConnections = 1 })
	first, err := net.Dial("tcp", k.addr)
	if err != nil {
		t.Fatal(err)
	}
	defer first.Close()
	wait(t, func() bool { return k.srv.Connections() == 1 })
	if answers := converse(t, k.addr, request(kmsg.NewPtrApiVersionsRequest(), 0, 1)); len(answers) != 0 || k.srv.Stats().Refused != 1 {
		t.Errorf("a second connection gets %d answers, and %d were refused", len(answers), k.srv.Stats().Refused)
	}
	first.Close()
	wait(t, func() bool { return k.srv.Connections() == 0 })
	if answers := converse(t, k.addr, request(kmsg.NewPtrApiVersionsRequest(), 0, 1)); len(answers) != 1 {
		t.Error("after the first has gone there is no room")
	}
}

// TestShutdown: a request that waits is answered when the node stops.
func TestShutdown(t *testing.T) {
	k := newKit(t, nil)
	k.create(raw("t"))
	fetch := requests(t)[1].(*kmsg.FetchRequest)
	fetch.MaxWaitMillis = 60_000
	c, err := net.Dial("tcp", k.addr)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, err := c.Write(request(fetch, 12, 5)); err != nil {
		t.Fatal(err)
	}
	wait(t, func() bool { // until it is served: a stopping node answers only what it has begun
		k.srv.mu.Lock()
		defer k.srv.mu.Unlock()
		for c := range k.srv.conns {
			return c.waiting.Load() > 0
		}
		return false
	})
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	k.srv.Shutdown(ctx)
	if got, err := io.ReadAll(c); err != nil || len(got) < 8 || got[7] != 5 {
		t.Errorf("the last answer is %x, %v", got, err)
	}
}
