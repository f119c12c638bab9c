package agent

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/leaks"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/test/kit/poll"
)

func TestMain(m *testing.M) { leaks.Main(m) }

// entries takes what a queue has, as a sender would, and returns the records.
func entries(t *testing.T, q *queue) []string {
	t.Helper()
	var out []string
	var r reader
	defer r.close()
	for {
		e, lines, ok, err := q.head(&r)
		if err != nil {
			t.Fatal(err)
		}
		if !ok {
			return out
		}
		raw, err := formats.Decompress(nil, e.records, millracev1.Compression_COMPRESSION_ZSTD, e.size)
		if err != nil {
			t.Fatal(err)
		}
		for it := formats.NewIter(raw); it.Next(); {
			out = append(out, string(it.Value()))
		}
		if err := q.sent(lines); err != nil {
			t.Fatal(err)
		}
	}
}

func opened(t *testing.T, dir string) *queue {
	t.Helper()
	q, err := openQueue(dir, "s", leastBuffer)
	if err != nil {
		t.Fatal(err)
	}
	return q
}

func put(t *testing.T, q *queue, at string, records ...string) {
	t.Helper()
	var all [][]byte
	for _, r := range records {
		all = append(all, []byte(r))
	}
	if err := q.put(t.Context(), all, positions{"in": json.RawMessage(at)}, false, nil); err != nil {
		t.Fatal(err)
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if err := q.flush(); err != nil {
		t.Fatal(err)
	}
}

// TestQueueAfterCrash: records and positions are there together or not at all, wherever the last write was cut.
func TestQueueAfterCrash(t *testing.T) {
	dir := t.TempDir()
	q := opened(t, dir)
	put(t, q, "1", "a", "b")
	first := q.waiting()
	put(t, q, "2", "c")
	path := q.journal.path(1)
	whole, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for cut := first; cut <= int64(len(whole)); cut++ {
		again := t.TempDir()
		if err := os.WriteFile(filepath.Join(again, filepath.Base(path)), whole[:cut], 0o600); err != nil {
			t.Fatal(err)
		}
		q := opened(t, again)
		position, records := string(q.position("in")), strings.Join(entries(t, q), "")
		want := "1 ab"
		if cut == int64(len(whole)) {
			want = "2 abc"
		}
		if got := position + " " + records; got != want {
			t.Errorf("cut at %d of %d: %q, want %q", cut, len(whole), got, want)
		}
		put(t, q, "3", "d") // it goes on
		if got := entries(t, opened(t, again)); !slices.Contains(got, "d") {
			t.Errorf("cut at %d: then %q", cut, got)
		}
	}
}

// TestQueueIsBounded: what can wait does, and the rest is refused.
func TestQueueIsBounded(t *testing.T) {
	q := opened(t, t.TempDir())
	noise := make([]byte, 1<<20) // of a sequence without a pattern, so that it doesn't compress
	for i, x := 0, uint32(1); i < len(noise); i++ {
		x = x*1664525 + 1013904223
		noise[i] = byte(x >> 24)
	}
	n := 0
	for ; ; n++ {
		if err := q.put(t.Context(), [][]byte{noise}, nil, false, nil); err != nil {
			if err != errFull {
				t.Fatal(err)
			}
			break
		}
	}
	if size := q.waiting(); size < leastBuffer || size > leastBuffer+2<<20 {
		t.Errorf("%d bytes wait, of at most about %d", size, leastBuffer)
	}
	var log bytes.Buffer
	(&output{q: q, log: slog.New(slog.NewTextHandler(&log, nil))}).put(t.Context(), [][]byte{noise, noise}, nil)
	if !strings.Contains(log.String(), "dropped=2") {
		t.Errorf("an input that cannot wait logged %q", &log)
	}
	waited := make(chan error, 1)
	go func() { waited <- q.put(t.Context(), [][]byte{[]byte("last")}, nil, true, nil) }()
	got := entries(t, q)
	if err := <-waited; err != nil {
		t.Error(err)
	}
	if len(got) != n && len(got) != n+1 { // the last one may have come in between
		t.Errorf("%d records came, %d were taken", len(got), n)
	}
}

// script runs an input over files, and returns the messages that came of them after each step.
type script struct {
	log  slog.Handler
	t    *testing.T
	dir  string
	q    *queue
	in   FileInput
	stop func()
	ends chan error
}

func newScript(t *testing.T, in FileInput) *script {
	s := &script{t: t, dir: t.TempDir(), q: opened(t, t.TempDir()), log: slog.DiscardHandler}
	for i := range in.Paths {
		in.Paths[i] = filepath.Join(s.dir, in.Paths[i])
	}
	if err := in.validate(); err != nil {
		t.Fatal(err)
	}
	s.in = in
	return s
}

func (s *script) start() {
	ctx, cancel := context.WithCancel(s.t.Context())
	s.stop, s.ends = cancel, make(chan error, 1)
	in := newFiles(s.in, nil, "", s.q, slog.New(s.log))
	go func() { s.ends <- in.run(ctx) }()
}

func (s *script) end() {
	s.stop()
	if err := <-s.ends; err != nil {
		s.t.Error(err)
	}
}

func (s *script) write(name, text string) {
	s.t.Helper()
	f, err := os.OpenFile(filepath.Join(s.dir, name), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		s.t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteString(text); err != nil {
		s.t.Fatal(err)
	}
}

// await waits until the messages that have come since the last call are these.
func (s *script) await(want ...string) {
	s.t.Helper()
	var got []string
	poll.Often.Require(s.t, func() error {
		if got = append(got, s.came()...); len(got) < len(want) {
			return fmt.Errorf("got %q, want %q", got, want)
		}
		return nil
	})
	if !slices.Equal(got, want) {
		s.t.Fatalf("got %q, want %q", got, want)
	}
}

// came returns the messages that have come since the last call.
func (s *script) came() (got []string) {
	s.t.Helper()
	s.q.mu.Lock()
	err := s.q.flush()
	s.q.mu.Unlock()
	if err != nil {
		s.t.Fatal(err)
	}
	for _, r := range entries(s.t, s.q) {
		var m struct{ Message string }
		if err := json.Unmarshal([]byte(r), &m); err != nil {
			s.t.Fatal(err)
		}
		got = append(got, m.Message)
	}
	return got
}

func (s *script) rename(from, to string) {
	s.t.Helper()
	if err := os.Rename(filepath.Join(s.dir, from), filepath.Join(s.dir, to)); err != nil {
		s.t.Fatal(err)
	}
}

// date makes a file older: a test writes several within one tick of the kernel, by which it dates them.
func (s *script) date(name string, ago time.Duration) {
	s.t.Helper()
	then := time.Now().Add(-ago)
	if err := os.Chtimes(filepath.Join(s.dir, name), then, then); err != nil {
		s.t.Fatal(err)
	}
}

// TestFiles: each line comes once, whatever rotation does, and whether somebody follows meanwhile or not.
func TestFiles(t *testing.T) {
	t.Run("rename", func(t *testing.T) {
		t.Parallel()
		s := newScript(t, FileInput{Paths: []string{"app.log"}, Multiline: "off"})
		s.write("app.log", "1\n2\n")
		s.write("app.log.1", "old\n")
		s.date("app.log.1", time.Minute)
		s.start()
		s.await("1", "2")
		s.write("app.log", "3\nends la")
		s.await("3")
		s.write("app.log", "ter\n")
		s.await("ends later")
		s.rename("app.log", "app.log.2")
		s.write("app.log.2", "4\n") // its writer still has it
		s.write("app.log", "5\n")
		s.await("4", "5")
		s.end()
		s.write("app.log", "6\n")
		s.rename("app.log", "app.log.3")
		s.date("app.log.3", time.Second)
		s.write("app.log", "7\n")
		s.rename("app.log", "app.log.4") // nobody has seen it under its name
		s.write("app.log", "8\n")
		s.start()
		s.await("6", "7", "8")
		s.end()
	})
	t.Run("copy and truncate", func(t *testing.T) {
		t.Parallel()
		s := newScript(t, FileInput{Paths: []string{"*.log*"}, Multiline: "off"})
		s.write("app.log", "1\n2\n")
		s.start()
		s.await("1", "2")
		s.write("app.log.1", "1\n2\n")
		if err := os.WriteFile(filepath.Join(s.dir, "app.log"), []byte("3 is longer than both\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		s.await("3 is longer than both")
		s.write("app.log.gz", "no\n")
		s.write("packed.log", "\x1f\x8bno\n")
		s.write("other.log", "1\n2\n") // equal, but no copy
		s.await("1", "2")
		s.end()
	})
	t.Run("traces", func(t *testing.T) {
		t.Parallel()
		s := newScript(t, FileInput{Paths: []string{"*.log"}})
		java := "java.lang.IllegalStateException: x\n\tat a.B.c(B.java:1)\nCaused by: java.io.IOException\n\t... 3 more"
		python := "Traceback (most recent call last):\n  File \"a.py\", line 1\nValueError: x"
		s.write("app.log", "before\n"+java+"\nbetween\n"+python+"\nafter\n")
		s.start()
		s.await("before", java, "between", python, "after")
		s.end()
	})
	t.Run("pattern", func(t *testing.T) {
		t.Parallel()
		s := newScript(t, FileInput{Paths: []string{"*.log"}, Multiline: "^#"})
		s.write("app.log", "# a\nb\n\nc\n# d\n")
		s.start()
		s.await("# a\nb\n\nc", "# d")
		s.end()
	})
	t.Run("encodings", func(t *testing.T) {
		t.Parallel()
		s := newScript(t, FileInput{Paths: []string{"*.log"}, Multiline: "off", Encoding: "windows-1252"})
		s.write("a.log", "caf\xe9\r\n")
		s.write("b.log", "\xff\xfec\x00a\x00f\x00\xe9\x00\r\x00\n\x00")
		s.write("c.log", "\xfe\xff\x00c\x00a\x00f\x00\xe9\x00\n")
		s.write("d.log", "")
		s.start()
		s.await("café", "café", "café")
		s.write("d.log", "\xff\xfec\x00a\x00f\x00\xe9\x00\r\x00\n\x00") // it was empty when it was opened
		s.await("café")
		s.end()
	})
}

func TestStatedEncodingWithoutMark(t *testing.T) {
	s := newScript(t, FileInput{Paths: []string{"*.log"}, Multiline: "off", Encoding: "utf-16be"})
	s.write("a.log", "\x01\x00\x0a\x05\x00\n\x00b\x00\n") // the bytes of a line feed also span the first two characters
	s.start()
	s.await("\u0100\u0a05", "b")
	s.end()
}

func TestInvalidTextIsReportedOnce(t *testing.T) {
	s := newScript(t, FileInput{Paths: []string{"*.log"}, Multiline: "off"})
	var logged bytes.Buffer
	s.log = slog.NewTextHandler(&logged, nil)
	s.start()
	for _, line := range []string{"a", "b"} {
		s.write("a.log", line+"\xe9\n")
		s.await(line + "\ufffd")
	}
	s.end()
	if n := strings.Count(logged.String(), "set the option encoding"); n != 1 {
		t.Errorf("got %d warnings: %s", n, &logged)
	}
}

func TestSyslogMessages(t *testing.T) {
	p, now := newSyslogParser(), time.Date(2026, 12, 20, 12, 0, 0, 0, time.UTC)
	for _, c := range []struct{ message, want string }{
		{`<34>1 2026-10-11T22:14:15.003Z web su 7 ID47 [a@1 k="v"] 'su root' failed`,
			`{"time":"2026-10-11T22:14:15.003000Z","severity":"crit","service":"su","host":"web","message":"'su root' failed","attributes":{"syslog.facility":"auth","syslog.procid":"7","syslog.msgid":"ID47","a@1.k":"v"}}`},
		{`<13>2026-10-11T22:14:15Z web app[7]: hello`,
			`{"time":"2026-10-11T22:14:15.000000Z","severity":"notice","service":"app","host":"web","message":"hello","attributes":{"syslog.facility":"user","syslog.procid":"7"}}`},
		{"<13>Dec 20 10:00:00 web app: \x1b[31mred\x1b[0m\n\tat line 2",
			`{"time":"2026-12-20T10:00:00.000000Z","severity":"notice","service":"app","host":"web","message":"\u001b[31mred\u001b[0m\n\tat line 2","attributes":{"syslog.facility":"user"}}`},
		{`<13>Dec 20 10:00:00 web {"level":"info"}`,
			`{"time":"2026-12-20T10:00:00.000000Z","severity":"notice","host":"web","message":"{\"level\":\"info\"}","attributes":{"syslog.facility":"user"}}`},
		{`<13>1 2026-10-11T22:14:15Z web su - - [cut k="v"`,
			`{"time":"2026-10-11T22:14:15.000000Z","severity":"notice","service":"su","host":"web","message":"1 2026-10-11T22:14:15Z web su - - [cut k=\"v\"","attributes":{"syslog.facility":"user"}}`},
		{`<189>29: *Dec 20 10:00:00.123: %SYS-5-CONFIG_I: Configured`,
			`{"time":"2026-12-20T12:00:00.000000Z","severity":"notice","host":"10.0.0.1","message":"29: *Dec 20 10:00:00.123: %SYS-5-CONFIG_I: Configured","attributes":{"syslog.facility":"local7"}}`},
		{`no syslog at all`, `{"time":"2026-12-20T12:00:00.000000Z","host":"10.0.0.1","message":"no syslog at all"}`},
	} {
		if got := string(p.record([]byte(c.message), "10.0.0.1", now)); got != c.want {
			t.Errorf("%s\ngot  %s\nwant %s", c.message, got, c.want)
		}
	}
}

// TestSyslogFrames: each way in which senders part their messages on a connection.
func TestSyslogFrames(t *testing.T) {
	for name, c := range map[string]struct{ sent, want string }{
		"lines":             {"<13>a\n<13>b\r\n<13>c", "<13>a|<13>b|<13>c"},
		"lengths":           {"8 <13>a\nb\n5 <13>c", "<13>a\nb|<13>c"},
		"zero bytes":        {"<13>a\nat main\x00<13>b\x00", "<13>a\nat main|<13>b"},
		"a date first":      {"2026-12-26 a\n<13>b\n", "2026-12-26 a|<13>b"},
		"nothing":           {"", ""},
		"a length too long": {"99999999 a", ""},
	} {
		r, end := bufio.NewReader(strings.NewReader(c.sent)), -1
		var got []string
		for {
			if end < 0 {
				end = endOfMessages(r)
			}
			m, err := frame(r, byte(end))
			if m = bytes.TrimRight(m, "\r\n\x00"); len(m) > 0 {
				got = append(got, string(m))
			}
			if err != nil {
				break
			}
		}
		if strings.Join(got, "|") != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestLeadingTime(t *testing.T) {
	defer func(old *time.Location) { time.Local = old }(time.Local)
	time.Local = time.FixedZone("here", 5*3600) // not UTC, which it may be where tests run
	now := time.Date(2026, 1, 2, 0, 0, 0, 0, time.UTC)
	local := func(y int, m time.Month, d, h, mi, s, ns int) time.Time {
		return time.Date(y, m, d, h, mi, s, ns, time.Local)
	}
	for line, want := range map[string]time.Time{
		"2026-01-01T10:00:00.25Z x":         time.Date(2026, 1, 1, 10, 0, 0, 250e6, time.UTC),
		"[2026-01-01T10:00:00+02:00] x":     time.Date(2026, 1, 1, 8, 0, 0, 0, time.UTC),
		"2026-01-01 10:00:00,123 INFO x":    local(2026, 1, 1, 10, 0, 0, 123e6),
		"2026/01/01 10:00:00 [error] x":     local(2026, 1, 1, 10, 0, 0, 0),
		"Dec 31 10:00:00 host x":            local(2025, 12, 31, 10, 0, 0, 0),
		"2026-01-01 10:00:00 -0100 message": time.Date(2026, 1, 1, 11, 0, 0, 0, time.UTC),
		"2026-01-01 10:00:00 UTC [7] LOG":   time.Date(2026, 1, 1, 10, 0, 0, 0, time.UTC),
		"2026-01-01 10:00:00 Zone is ready": local(2026, 1, 1, 10, 0, 0, 0),
		"10 apples":                         {},
		"":                                  {},
	} {
		got, ok := leadingTime([]byte(line), now)
		if ok == want.IsZero() || ok && !got.Equal(want) {
			t.Errorf("%q: %v %v, want %v", line, got, ok, want)
		}
	}
}

// TestJSONLines: a line of JSON is a record as it came, but for the NaN that Python writes.
func TestJSONLines(t *testing.T) {
	s := source{format: formatJSON}
	for line, want := range map[string]string{`{"a": 1}`: `{"a": 1}`, `{"a": NaN, "b": "NaN", "c": -Infinity}`: `{"a": "NaN", "b": "NaN", "c": "-Infinity"}`, `Infinity`: `"Infinity"`} {
		if got := string(s.record([]byte(line), time.Time{})); got != want {
			t.Errorf("%s becomes %s, want %s", line, got, want)
		}
	}
}

func TestValidate(t *testing.T) {
	for _, c := range []struct{ text, want string }{
		{``, "nothing to collect"},
		{"[[file]]\npaths = [\"[\"]", `"[" is not a valid path pattern`},
		{"[[file]]\npaths = [\"a\"]\nformat = \"xml\"", `format "xml"`},
		{"[[file]]\npaths = [\"a\"]\nmultiline = \"(\"", "multiline"},
		{"[[file]]\npaths = [\"a\"]\npath = 1", `unknown key "file.path"`},
		{"[[syslog]]\nlisten = \"127.0.0.1:1\"", "udp://"},
		{"[[fluentd]]\nlisten = \"udp://127.0.0.1:1\"", "tcp://"},
		{"[[gelf]]\nlisten = \"udp://127.0.0.1\"", "udp://HOST:PORT or tcp://HOST:PORT or tls://HOST:PORT"},
		{"[[gelf]]\nlisten = \"tls://127.0.0.1:1\"", "certs: specify the directory"},
		{"[[gelf]]\nlisten = \"tcp://127.0.0.1:1\"\nclient_certs = true", "client_certs"},
		{"[[journal]]\nfrom = \"now\"", "use start or end"},
		{"[[statsd]]\nlisten = \"udp://127.0.0.1:1\"\nevery = \"1ms\"", "every"},
		{"[[mqtt]]\nurl = \"mqtt://u:p@h:1\"\ntopics = [\"a\"]", "password_file"},
		{"buffer = \"1kB\"\n[[metrics]]", "buffer"},
		{"[[metrics]]\nevery = \"1ms\"", "every"},
		{"[[metrics", ":1:"},
		{"[[metrics]]", ""},
	} {
		path := filepath.Join(t.TempDir(), "a.toml")
		if err := os.WriteFile(path, []byte(c.text), 0o600); err != nil {
			t.Fatal(err)
		}
		cfg := DefaultConfig()
		err := cfg.ReadFile(path)
		if err == nil {
			err = cfg.Validate()
		}
		if got := fmt.Sprint(err); c.want == "" && err != nil || !strings.Contains(got, c.want) {
			t.Errorf("%s\ngives %s, want %s", c.text, got, c.want)
		}
	}
}

// TestCommand: lines come from both outputs, and nothing that the command has started outlives it.
func TestCommand(t *testing.T) {
	q := opened(t, t.TempDir())
	ctx, cancel := context.WithCancel(t.Context())
	in := &command{CommandInput: CommandInput{Run: "echo a; echo b >&2; sleep 1000 | cat"}, agent: &Config{}, out: &output{q: q, log: slog.New(slog.DiscardHandler)}}
	ended := make(chan error, 1)
	go func() { ended <- in.run(ctx) }()
	s := &script{t: t, q: q}
	s.await("a", "b")
	cancel()
	if err := <-ended; err != nil { // the test times out if run waits for the command
		t.Error(err)
	}
}
