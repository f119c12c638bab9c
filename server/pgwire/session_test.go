package pgwire

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/leaks"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/compile"
	"github.com/millrace/millrace/sql/dml"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
)

func TestMain(m *testing.M) { leaks.Main(m) }

var openPolicy = access.NewPolicy(nil)

func (b *memoryBackend) current() *access.Policy {
	if p := b.policy.Load(); p != nil {
		return p
	}
	return openPolicy
}

// server returns one of the backend's sessions.
func (b *memoryBackend) server(t *testing.T, cfg Config) *Server {
	logins := access.NewLogins(func() error { return nil }, b.current, func(access.Event) {}, "folder")
	if b.panics {
		return New(cfg, b, logins, slog.New(slog.DiscardHandler))
	}
	return New(cfg, b, logins, slog.New(panicHandler{slog.DiscardHandler, t}))
}

// memorySession is a session over a catalog of one stream, whose queries give three rows of NULLs. It counts what is open.
type memorySession struct {
	settingChanges uint64
	b              *memoryBackend
	who            access.Identity
	status         byte
	closed         bool
	settings       map[string]string
}

// memoryBackend makes memorySessions.
type memoryBackend struct {
	open    atomic.Int64                  // sessions
	runs    atomic.Int64                  // queries and subscriptions under way
	appends atomic.Int64                  // rows of COPY
	policy  atomic.Pointer[access.Policy] // nil: an open cluster's
	panics  bool                          // in SET
}

func (b *memoryBackend) Begin(g Greeting) (Session, []string, error) {
	b.open.Add(1)
	var warnings []string
	for name := range g.Settings {
		warnings = append(warnings, "unknown setting "+name)
	}
	return &memorySession{b: b, who: g.Who, status: 'I', settings: map[string]string{"server_version": "15.0", "search_path": "public"}}, warnings, nil
}

var clicks = &sql.Object{
	Kind: syntax.ObjectStream, ID: 1, Name: "clicks", Columns: record.Schema{{Name: "page", Type: record.Text}, {Name: "ms", Type: record.BigInt}, {Name: "tags", Type: record.ArrayOf(record.Text)}},
	Stream: &streamv1.Stream{Id: 1, Name: "clicks", Columns: []*millracev1.Column{{Name: "page", Type: "text"}, {Name: "ms", Type: "bigint"}, {Name: "tags", Type: "text[]"}}},
}

func (s *memorySession) Lookup(name string) (*sql.Object, bool) { return clicks, name == "clicks" }
func (s *memorySession) Names() []string                        { return []string{"clicks"} }

func (s *memorySession) Describe(_ context.Context, st syntax.Statement, given []record.Type) (*compile.Description, error) {
	if _, ok := st.(*syntax.Subscribe); ok {
		return &compile.Description{Output: clicks.Columns}, nil
	}
	return compile.Prepare(st, given, s)
}

func (s *memorySession) Followed() {}

func (s *memorySession) Settle(context.Context) error { return nil }

func (s *memorySession) Execute(ctx context.Context, st syntax.Statement, out Output) (string, error) {
	switch st := st.(type) {
	case *syntax.Transaction:
		s.status = 'I'
		if st.Action == syntax.Begin {
			s.status = 'T'
		}
		return string(st.Action), nil
	case *syntax.Select, *syntax.Subscribe:
		run, err := s.Open(ctx, st)
		if err != nil {
			return "", err
		}
		return run(ctx, out)
	case *syntax.Insert:
		if _, err := dml.PlanInsert(st, s); err != nil {
			return "", err
		}
		return "INSERT 0 1", out.Notice("01000", "nobody keeps it")
	case *syntax.Set:
		if s.b.panics {
			panic("a defect")
		}
		s.settings[st.Name] = st.Value
		return "SET", nil
	}
	return "", fault.SQL(fault.Unsupported, "0A000", "%T is not supported", st)
}

func (s *memorySession) Open(_ context.Context, st syntax.Statement) (Run, error) {
	sel, ok := st.(*syntax.Select)
	if !ok { // a subscription, which only ends with its context
		return func(ctx context.Context, out Output) (string, error) {
			s.b.runs.Add(1)
			defer s.b.runs.Add(-1)
			if err := out.Schema(clicks.Columns); err != nil {
				return "", err
			}
			if err := out.Progress(ids.Tick(1)); err != nil {
				return "", err
			}
			<-ctx.Done()
			return "", context.Cause(ctx)
		}, nil
	}
	p, err := compile.PlanSelect(sel, s)
	if err != nil {
		return nil, err
	}
	return func(ctx context.Context, out Output) (string, error) {
		if err := out.Schema(p.Output); err != nil {
			return "", err
		}
		d := record.NewDelta(p.Output, 3)
		for range 3 {
			for i := range d.Cols {
				d.Cols[i].AppendNull()
			}
			d.N++
		}
		return "SELECT 3", out.Rows(d)
	}, nil
}

// memoryTarget counts rows.
type memoryTarget struct{ s *memorySession }

func (t memoryTarget) Columns() record.Schema       { return clicks.Columns }
func (t memoryTarget) Commit(context.Context) error { return nil }
func (t memoryTarget) Close() error                 { return nil }
func (t memoryTarget) Append(_ context.Context, rows *record.Delta) error {
	t.s.b.appends.Add(int64(rows.N))
	return nil
}

func (s *memorySession) Into(_ context.Context, relation string, columns []string) (Target, error) {
	if relation != "clicks" || columns != nil {
		return nil, fault.SQL(fault.NotFound, "42P01", "relation %q does not exist", relation)
	}
	return memoryTarget{s}, nil
}

func (s *memorySession) Began(syntax.Statement) func(error) { return func(error) {} }

func (s *memorySession) Close() {
	if !s.closed {
		s.closed = true
		s.b.open.Add(-1)
	}
}

func (s *memorySession) Standing() error { return s.b.current().Standing(s.who) }
func (s *memorySession) Status() byte    { return s.status }
func (s *memorySession) Fail() {
	if s.status == 'T' {
		s.status = 'E'
	}
}
func (s *memorySession) Setting(name string) (string, bool) { v, ok := s.settings[name]; return v, ok }
func (s *memorySession) Locale() *record.Locale             { return nil }

func (s *memorySession) IdleTimeout() time.Duration            { return 0 }
func (s *memorySession) Discard(context.Context, string) error { return nil }
func (s *memorySession) SettingChanges() uint64                { s.settingChanges++; return s.settingChanges }
func (s *memorySession) CatalogVersion() any                   { return nil }
func (s *memorySession) Meaning() syntax.Names                 { return nil }
func (s *memorySession) Notified() []Notification              { return nil }
func (s *memorySession) Listens() bool                         { return false }
func (s *memorySession) Parse(text string, _ bool, cut func(name, left string)) ([]syntax.Statement, error) {
	return (&parser.Parser{Database: "d", Cut: cut}).Parse(text)
}

// panicHandler makes a test fail when a connection recovers from a panic, which it logs as an error.
type panicHandler struct {
	slog.Handler
	t *testing.T
}

func (h panicHandler) Handle(_ context.Context, r slog.Record) error {
	r.Attrs(func(a slog.Attr) bool {
		h.t.Errorf("%s: %s=%v", r.Message, a.Key, a.Value)
		return true
	})
	return nil
}

// memoryConn is a client that has said all that it says, and takes every answer.
type memoryConn struct {
	in  []byte
	out []byte
}

func (c *memoryConn) Read(b []byte) (int, error) {
	if len(c.in) == 0 {
		return 0, io.EOF
	}
	n := copy(b, c.in)
	c.in = c.in[n:]
	return n, nil
}

func (c *memoryConn) Write(b []byte) (int, error) {
	c.out = append(c.out, b...)
	return len(b), nil
}

func (c *memoryConn) Close() error                     { return nil }
func (c *memoryConn) LocalAddr() net.Addr              { return &net.TCPAddr{} }
func (c *memoryConn) RemoteAddr() net.Addr             { return &net.TCPAddr{} }
func (c *memoryConn) SetDeadline(time.Time) error      { return nil }
func (c *memoryConn) SetReadDeadline(time.Time) error  { return nil }
func (c *memoryConn) SetWriteDeadline(time.Time) error { return nil }

// TestTooLong: a message that is too large is refused, and what comes after it is answered: at the end an empty query.
func TestTooLong(t *testing.T) {
	long := strings.Repeat("x", 1<<20)
	said := greeting(t)
	for _, m := range []pgproto3.FrontendMessage{
		&pgproto3.Query{String: long}, &pgproto3.Parse{Query: long}, &pgproto3.Execute{}, &pgproto3.Sync{}, &pgproto3.CopyData{Data: []byte(long)}, &pgproto3.Query{String: ";"},
	} {
		said = append(said, message(t, m)...)
	}
	told := speak(t, said)
	if refused := bytes.Count(told, []byte("C54000")); refused != 2 || !bytes.HasSuffix(told, []byte("I\x00\x00\x00\x04Z\x00\x00\x00\x05I")) {
		t.Errorf("refused %d times: %q", refused, told)
	}
}

func TestPanicDoesNotLookLikeSuccess(t *testing.T) {
	const ready = "Z\x00\x00\x00\x05I"
	told := speakTo(t, &memoryBackend{panics: true}, append(greeting(t), message(t, &pgproto3.Query{String: "SET a.b = 1"})...))
	if _, answer, _ := bytes.Cut(told, []byte(ready)); bytes.Contains(answer, []byte(ready)) || !bytes.Contains(answer, []byte("a defect")) {
		t.Errorf("the answer is %q", answer)
	}
}

// speak lets a client say something and go, and returns what it was told. Nothing may be left of it.
func speak(t *testing.T, said []byte) []byte { return speakTo(t, &memoryBackend{}, said) }

// speakTo is speak with a backend that may be closed.
func speakTo(t *testing.T, b *memoryBackend, said []byte) []byte {
	cfg := DefaultConfig()
	cfg.MaxMessageBytes, cfg.MaxStatementBytes = 1<<16, 1<<14
	s := b.server(t, cfg)
	c := &memoryConn{in: said}
	serving := newConn(s, c)
	if !s.enter(serving) {
		t.Fatal("the server is full")
	}
	serving.serve()
	s.served.Done()
	if n := s.Connections(); n != 0 || b.open.Load() != 0 || b.runs.Load() != 0 {
		t.Errorf("left behind: %d connections, %d sessions, %d queries", n, b.open.Load(), b.runs.Load())
	}
	s.Shutdown(context.Background())
	if t.Failed() {
		t.Logf("said %q", said)
	}
	return c.out
}

func (s *memorySession) UserType(uint32) (record.Field, bool) { return record.Field{}, false }
