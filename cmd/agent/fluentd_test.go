package agent

import (
	"bytes"
	"context"
	"crypto/sha512"
	"encoding/hex"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/gzip"
	"github.com/tinylib/msgp/msgp"
)

// msgpack writes values as MessagePack.
func msgpack(t *testing.T, values ...any) []byte {
	t.Helper()
	var out []byte
	for _, v := range values {
		var err error
		if out, err = msgp.AppendIntf(out, v); err != nil {
			t.Fatal(err)
		}
	}
	return out
}

// fluentSender is the other side of a connection to the agent.
type fluentSender struct {
	t    *testing.T
	conn net.Conn
	in   *msgp.Reader
	q    *queue
	end  func()
}

func newFluentSender(t *testing.T, format, key string) *fluentSender {
	t.Helper()
	in := &fluentdServer{FluentdInput: FluentdInput{Format: format}, agent: &Config{}, key: key}
	in.out = &output{q: opened(t, t.TempDir()), log: slog.New(slog.DiscardHandler)}
	ctx, cancel := context.WithCancel(t.Context())
	ours, theirs := net.Pipe()
	ended := make(chan struct{}, 2)
	go func() { in.serve(ctx, theirs); theirs.Close(); ended <- struct{}{} }()
	go func() { in.out.q.keep(ctx, func(err error) { t.Error(err) }); ended <- struct{}{} }()
	s := &fluentSender{t: t, conn: ours, in: msgp.NewReader(ours), q: in.out.q}
	s.end = func() {
		ours.Close()
		cancel()
		<-ended
		<-ended
	}
	return s
}

func (s *fluentSender) write(message []byte) {
	s.t.Helper()
	if _, err := s.conn.Write(message); err != nil {
		s.t.Fatal(err)
	}
}

func (s *fluentSender) read() any {
	s.t.Helper()
	if err := s.conn.SetReadDeadline(time.Now().Add(time.Minute)); err != nil {
		s.t.Fatal(err)
	}
	v, err := s.in.ReadIntf()
	if err != nil {
		s.t.Fatal(err)
	}
	return v
}

// TestFluentd: each form of a message gives its records, and one is confirmed when they are on disk.
func TestFluentd(t *testing.T) {
	at := &msgp.RawExtension{Type: eventTime, Data: []byte{0x69, 0x46, 0xcf, 0xc0, 0x07, 0x5b, 0xcd, 0x15}} // 2025-12-20T16:33:04.123456789Z
	event := func(text string) []any { return []any{at, map[string]any{"log": text}} }
	var zipped bytes.Buffer
	z := gzip.NewWriter(&zipped)
	z.Write(msgpack(t, event("d"), event("e"))) //nolint:errcheck // to memory
	z.Close()
	option := map[string]any{"chunk": "c1"}
	s := newFluentSender(t, formatText, "")
	defer s.end()
	for _, c := range []struct {
		name    string
		message any
		want    []string
	}{
		{"one event", []any{"app", int64(1766248384), map[string]any{"log": []byte("a")}, option}, []string{
			`{"time":"2025-12-20T16:33:04.000000Z","service":"app","host":"pipe","message":"a","attributes":{"tag":"app"}}`}},
		{"events", []any{"app", []any{event("b"), []any{[]any{at, map[string]any{}}, map[string]any{"level": "warn", "container_name": "/shop", "message": ""}}}, option}, []string{
			`{"time":"2025-12-20T16:33:04.123456Z","service":"app","host":"pipe","message":"b","attributes":{"tag":"app"}}`,
			`{"time":"2025-12-20T16:33:04.123456Z","severity":"warn","service":"shop","host":"pipe","message":"","attributes":{"tag":"app"}}`}},
		{"packed", []any{"app", msgpack(t, event("c")), option}, []string{
			`{"time":"2025-12-20T16:33:04.123456Z","service":"app","host":"pipe","message":"c","attributes":{"tag":"app"}}`}},
		{"compressed", []any{"app", zipped.Bytes(), option}, []string{
			`{"time":"2025-12-20T16:33:04.123456Z","service":"app","host":"pipe","message":"d","attributes":{"tag":"app"}}`,
			`{"time":"2025-12-20T16:33:04.123456Z","service":"app","host":"pipe","message":"e","attributes":{"tag":"app"}}`}},
		{"Fluent Bit's metrics", []any{"app", msgpack(t, map[string]any{"meta": map[string]any{}}, "more"), option}, nil},
		{"long", []any{"app", []any{event(strings.Repeat("x", maxRecord+1))}, option}, []string{
			`{"time":"2025-12-20T16:33:04.123456Z","service":"app","host":"pipe","message":"` + strings.Repeat("x", maxRecord) + `","attributes":{"tag":"app","truncated_strings":1}}`}},
		{"nothing", []any{"app", []any{}, option}, nil},
		{"values", []any{"app", []any{[]any{at, map[string]any{"k": []any{int64(-1), uint64(1 << 63), 1.5, float32(0.5), true, nil, map[string]any{"a.b": "é\x00\xff"}}}}}, option}, []string{
			`{"time":"2025-12-20T16:33:04.123456Z","service":"app","host":"pipe","attributes":{"tag":"app","k":[-1,9223372036854775808,1.5,0.5,true,null,{"a.b":"é��"}]}}`}},
	} {
		s.write(msgpack(t, c.message))
		if ack, ok := s.read().(map[string]any); !ok || ack["ack"] != "c1" {
			t.Errorf("%s is confirmed by %v", c.name, ack)
		}
		if got := entries(t, s.q); !slices.Equal(got, c.want) {
			t.Errorf("%s gives\n%s\nwant\n%s", c.name, strings.Join(got, "\n"), strings.Join(c.want, "\n"))
		}
	}
}

// TestFluentdRecords: as JSON records keep their names.
func TestFluentdRecords(t *testing.T) {
	s := newFluentSender(t, formatJSON, "")
	defer s.end()
	s.write(msgpack(t, []any{"app", int64(1766248384), map[string]any{"user.id": int64(7)}, map[string]any{"chunk": "x"}}))
	s.read()
	if got, want := strings.Join(entries(t, s.q), ""), `{"time":"2025-12-20T16:33:04.000000Z","user.id":7,"tag":"app"}`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// TestFluentdKey: who has another key gets in nothing.
func TestFluentdKey(t *testing.T) {
	for _, key := range []string{"secret", "another"} {
		s := newFluentSender(t, formatText, "secret")
		hello := s.read().([]any)
		nonce := hello[1].(map[string]any)["nonce"].(string)
		digest := func(name string) string {
			sum := sha512.Sum512([]byte("s\xff\x00lt" + name + nonce + key))
			return hex.EncodeToString(sum[:])
		}
		s.write(msgpack(t, []any{"PING", "web2", []byte("s\xff\x00lt"), digest("web2"), "", ""}))
		pong := s.read().([]any)
		if ok := pong[1].(bool); ok != (key == "secret") || ok && pong[4] != digest(pong[3].(string)) {
			t.Errorf("with the key %q the answer is %v", key, pong)
		}
		if key == "secret" {
			s.write(msgpack(t, []any{"app", int64(1), map[string]any{}, map[string]any{"chunk": "x"}}))
			s.read()
		} else if _, err := s.in.ReadIntf(); err == nil {
			t.Error("the connection goes on")
		}
		s.end()
	}
}

// TestUnpackerBounds: lengths that somebody only claims take no memory, and what is nested without end is refused.
func TestUnpackerBounds(t *testing.T) {
	for name, message := range map[string][]byte{
		"text":    {0xdb, 0xff, 0xff, 0xff, 0xff, 'a'},
		"bytes":   {0xc6, 0xff, 0xff, 0xff, 0xff, 'a'},
		"array":   {0xdd, 0xff, 0xff, 0xff, 0xff, 1},
		"map":     {0xdf, 0xff, 0xff, 0xff, 0xff, 1, 1},
		"own":     {0xc9, 0xff, 0xff, 0xff, 0xff, 0, 1},
		"nesting": bytes.Repeat([]byte{0x91}, 1000),
	} {
		var err error
		allocated := testing.AllocsPerRun(1, func() { _, err = newUnpacker(bytes.NewReader(message)).appendValue(nil, 0) })
		if err == nil || allocated > 1000 {
			t.Errorf("%s: error %v, %v allocations", name, err, allocated)
		}
	}
	long := msgpack(t, strings.Repeat("x", 2*maxRecord), "next") // is cut, and what follows is found
	u := newUnpacker(bytes.NewReader(long))
	if text, err := u.text(); err != nil || len(text) != maxRecord {
		t.Errorf("%d bytes of the text, %v", len(text), err)
	}
	if text, err := u.text(); err != nil || string(text) != "next" {
		t.Errorf("then comes %q, %v", text, err)
	}
}

// TestSender: what comes from this machine is of its name, not of an address that all machines have.
func TestSender(t *testing.T) {
	for addr, want := range map[string]string{"127.0.0.1": "web1", "::1": "web1", "10.0.0.1": "10.0.0.1", "pipe": "pipe"} {
		if got := (&Config{Host: "web1"}).sender(addr); got != want {
			t.Errorf("%s is called %s, want %s", addr, got, want)
		}
	}
}

// TestReadKey: a key is the file without the end of its line.
func TestReadKey(t *testing.T) {
	path := filepath.Join(t.TempDir(), "key")
	for text, want := range map[string]string{"a b\r\n": "a b", "\n": ""} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := readKey(path); got != want || (err != nil) != (want == "") {
			t.Errorf("%q: %q, %v", text, got, err)
		}
	}
}

func TestFluentdRecordThatIsNoMap(t *testing.T) {
	fields, err := newUnpacker(bytes.NewReader(msgp.AppendString(nil, "text"))).fields()
	if err != nil || len(fields) != 1 || fields[0].name != "message" || string(fields[0].value) != `"text"` {
		t.Errorf("got %q, %v", fields, err)
	}
}
