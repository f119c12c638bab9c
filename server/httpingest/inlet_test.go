package httpingest

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"
	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/snappy"
	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/fault"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record/sample"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/define"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
)

// fakeNode keeps definitions, made by the statements that inlets write, and the records that they append.
type fakeNode struct {
	objects map[string]*sql.Object
	lines   []string // what was done, for the scenario to show
	refuse  error    // of Append
}

func (f *fakeNode) Lookup(name string) (*sql.Object, bool) { o, ok := f.objects[name]; return o, ok }
func (f *fakeNode) Names() []string                        { return slices.Sorted(maps.Keys(f.objects)) }

func (f *fakeNode) Streams() (n int) {
	for _, o := range f.objects {
		if CountsTowardLimit(o.Stream) {
			n++
		}
	}
	return n
}

func (f *fakeNode) Stream(_ context.Context, name string) (*streamv1.Stream, error) {
	if o := f.objects[name]; o != nil {
		return o.Stream, nil
	}
	return nil, fault.New(fault.NotFound, "unknown stream %q", name)
}

func (f *fakeNode) Execute(_ context.Context, statement string) error {
	f.lines = append(f.lines, statement)
	parsed, err := parser.Parse(statement)
	if err != nil {
		return err
	}
	switch st := parsed[0].(type) {
	case *syntax.CreateStream:
		def, err := define.StreamOf(st)
		if err != nil {
			return err
		}
		f.objects[def.Name] = &sql.Object{Name: def.Name, Kind: syntax.ObjectStream, Stream: def}
		return nil
	case *syntax.AlterColumns:
		o, changes, err := define.PlanAlter(st, f)
		if err != nil {
			return err
		}
		o.Stream = proto.CloneOf(o.Stream)
		for _, c := range changes {
			o.Stream.Columns = append(o.Stream.Columns, c.Add)
		}
		return nil
	}
	return fmt.Errorf("inlets don't write %T", parsed[0])
}

func (f *fakeNode) AppendOnce(context.Context, string, []*millracev1.Record, string) (Appended, error) {
	return Appended{}, errors.ErrUnsupported // test/features/push covers it on real nodes
}

func (f *fakeNode) Append(_ context.Context, stream string, records []*millracev1.Record) (uint64, error) {
	if f.refuse != nil {
		return 0, f.refuse
	}
	for _, r := range records {
		f.lines = append(f.lines, stream+" <- "+string(r.Value))
	}
	return 7, nil
}

func (f *fakeNode) AppendSamples(ctx context.Context, stream string, samples *sample.Batch, _ []sample.Metadata) (uint64, error) {
	records := make([]*millracev1.Record, samples.Len())
	for i := range records {
		value, _ := samples.Record(i)
		records[i] = &millracev1.Record{Value: value}
	}
	return f.Append(ctx, stream, records)
}

// take returns what was done since the last call.
func (f *fakeNode) take() string {
	out := strings.Join(f.lines, "\n")
	f.lines = nil
	return out
}

func newFake(t *testing.T, maxBytes int64) (*fakeNode, http.Handler) {
	t.Helper()
	f := &fakeNode{objects: map[string]*sql.Object{}}
	s := New(Config{MaxBytes: maxBytes, MaxRecord: min(int(maxBytes), 4<<10), Memory: 8 * maxBytes, Guard: func(h http.Handler) http.Handler { return h }, Elastic: func(h http.Handler) http.Handler { return h }}, f, slog.New(slog.DiscardHandler))
	mux := http.NewServeMux()
	s.Register(mux)
	mux.Handle("/", s.Elastic(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "the console") })))
	return f, mux
}

// passing is what differs from run to run: times, and the blanks in errors of package protobuf.
var passing = regexp.MustCompile(`("took":|event time 2100-01-01 00:00:00\+00 is )\d+|(proto:[^"]*|arrival at [^,]*)`)

// TestScenarios sends the requests of testdata and shows the answers, the statements that were run and the records that were appended.
func TestScenarios(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		f, h := newFake(t, 1<<20)
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			if d.Cmd == "sql" {
				if err := f.Execute(t.Context(), d.Input); err != nil {
					t.Fatal(err)
				}
				f.take()
				return ""
			}
			path := d.CmdArgs[0].Key
			if query := d.CmdArgs[0].Vals; len(query) > 0 {
				path += "=" + query[0]
			}
			r := httptest.NewRequest(d.Cmd, path, strings.NewReader(d.Input))
			for _, a := range d.CmdArgs[1:] {
				r.Header.Set(a.Key, strings.Join(a.Vals, ","))
			}
			w := httptest.NewRecorder()
			h.ServeHTTP(w, r)
			return passing.ReplaceAllString(strings.TrimSpace(fmt.Sprintf("%d %s\n%s", w.Code, strings.TrimSpace(w.Body.String()), f.take())), "$1...")
		})
	})
}

// TestTooLargeBody: a sender that reads no answer before it has sent everything is told that it is too much, on a connection that goes on.
func TestTooLargeBody(t *testing.T) {
	_, h := newFake(t, 1<<20)
	srv := httptest.NewServer(h)
	defer srv.Close()
	c, err := net.Dial("tcp", srv.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	in := bufio.NewReader(c)
	for _, size := range []int{16 << 20, 1} {
		if _, err := fmt.Fprintf(c, "POST /ingest/a HTTP/1.1\r\nHost: a\r\nContent-Length: %d\r\n\r\n%s", size, strings.Repeat("1", size)); err != nil {
			t.Fatal(err)
		}
		r, err := http.ReadResponse(in, nil)
		if err != nil {
			t.Fatal(err)
		}
		body, err := io.ReadAll(r.Body)
		if large := r.StatusCode == http.StatusRequestEntityTooLarge; err != nil || large != (size > 1<<20) {
			t.Errorf("%d bytes: %s, %s, %v", size, r.Status, body, err)
		}
	}
}

// TestOverload: senders are told to come back, with the status after which each of them does.
func TestOverload(t *testing.T) {
	f, h := newFake(t, 1<<20)
	f.refuse = fault.New(fault.Exhausted, "the node is overloaded")
	for _, c := range []struct {
		path, kind, body string
		status           int
	}{
		{"/ingest/a", "", `{"a":1}`, 429},
		{"/write", "", "a b=1", 503},
		{"/api/v2/write", "", "a b=1", 429},
		{"/_bulk", "", `{"create":{"_index":"a"}}` + "\n{}\n", 429},
		{"/_bulk", "", `{"create":{"_index":"a"}}` + "\n{}\n" + `{"create":{"_index":"b"}}` + "\n{}\n", 429},
		{"/a/_doc", "", `{}`, 429},
		{"/loki/api/v1/push", "application/json", `{"streams":[{"values":[["1766248000000000000","a"]]}]}`, 429},
		{"/v1/logs", "application/json", `{"resourceLogs":[{"scopeLogs":[{"logRecords":[{}]}]}]}`, 429},
		{"/api/v1/write", "application/x-protobuf", string(writeRequest1("up", 1, 2)), 503},
	} {
		r := httptest.NewRequest("POST", c.path, strings.NewReader(c.body))
		r.Header.Set("Content-Type", c.kind)
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		if w.Code != c.status || w.Header().Get("Retry-After") == "" {
			t.Errorf("%s: %d, Retry-After %q; want %d and a time\n%s", c.path, w.Code, w.Header().Get("Retry-After"), c.status, w.Body)
		}
	}
}

// TestBodies: a body is bounded as it is when it is decompressed, and one that isn't what its encoding says is told so.
func TestBodies(t *testing.T) {
	f, h := newFake(t, 1000)
	packed := func(n int) string {
		var b bytes.Buffer
		w := gzip.NewWriter(&b)
		fmt.Fprintf(w, `{"a":"%s"}`, strings.Repeat("x", n))
		w.Close()
		return b.String()
	}
	framedSnappy := new(bytes.Buffer)
	framing := snappy.NewBufferedWriter(framedSnappy)
	fmt.Fprint(framing, `{"a":1}`)
	framing.Close()
	for _, c := range []struct {
		encoding, body string
		status         int
	}{
		{"gzip", packed(900), 200}, {"gzip", packed(1000), 413}, {"gzip", packed(1 << 20), 413}, {"", `{"a":"` + strings.Repeat("x", 1000) + `"}`, 413},
		{"snappy", string(snappy.Encode(nil, []byte(`{"a":1}`))), 200}, {"snappy", framedSnappy.String(), 200}, {"x-snappy-framed", framedSnappy.String(), 200},
		{"snappy", string(snappy.Encode(nil, []byte(packed(10)+strings.Repeat("x", 1000)))), 413}, {"snappy", "{}", 400},
		{"gzip", "{}", 400}, {"br", "{}", 400}, {"identity", "{}", 200}, {"zstd", "{}", 400}, {"gzip", packed(10)[:20], 400},
	} {
		r := httptest.NewRequest("POST", "/ingest/a", strings.NewReader(c.body))
		r.Header.Set("Content-Encoding", c.encoding)
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		if w.Code != c.status {
			t.Errorf("%s of %d bytes: %d %s; want %d", c.encoding, len(c.body), w.Code, w.Body, c.status)
		}
		if c.status != 200 && f.take() != "" {
			t.Errorf("%s of %d bytes: something was appended", c.encoding, len(c.body))
		}
		f.take()
	}
	// All memory is there again.
	r := httptest.NewRequest("POST", "/ingest/a", io.LimitReader(strings.NewReader(`{"a":1}`), 1000))
	w := httptest.NewRecorder()
	if h.ServeHTTP(w, r); w.Code != 200 {
		t.Errorf("after all: %d %s", w.Code, w.Body)
	}
}

// TestFiles: people send files as they are saved. What is in them is read, or the answer says what to do.
func TestFiles(t *testing.T) {
	var packed bytes.Buffer
	w := gzip.NewWriter(&packed)
	fmt.Fprint(w, `{"a":"é"}`)
	w.Close()
	utf16 := func(s string) string { // as Windows PowerShell saves
		out := []byte("\xff\xfe")
		for _, r := range s {
			out = append(out, byte(r), byte(r>>8))
		}
		return string(out)
	}
	for name, c := range map[string]struct {
		body, want string
	}{
		"with a mark":                   {"\ufeff{\"a\":\"é\"}", `a <- {"a":"é"}`},
		"UTF-16":                        {utf16("{\"a\":\"é\"}\r\n"), `a <- {"a":"é"}`},
		"gzip":                          {packed.String(), `a <- {"a":"é"}`},
		"an archive":                    {"PK\x03\x04...", "the ZIP archive or workbook is damaged"},
		"Parquet":                       {"PAR1\x15...", "malformed Parquet"},
		"another code page":             {"{\"a\":1}\n{\"a\":\"\xe9\"}", "line 2: not UTF-8: byte 0xE9"},
		"a named code page":             {"{\"a\":\"\xe9\x80\"}", `a <- {"a":"é€"}`},
		"no mark":                       {utf16(`{"a":"é"}`)[2:], "specify the encoding, as in ?encoding=utf-16le"},
		"?encoding=utf-16le":            {utf16(`{"a":"é"}`)[2:], `a <- {"a":"é"}`},
		"?encoding=latin1":              {`{"a":"é"}`, `a <- {"a":"Ã©"}`},
		"?encoding=cp850":               {utf16(`{"a":"é"}`), `a <- {"a":"é"}`},
		"?encoding=klingon":             {`{"a":1}`, "unknown encoding"},
		"?format=csv&encoding=utf-16le": {utf16("a\né\n")[2:], `a <- {"a":"é"}`},
		"NaN":                           {`{"a":NaN,"b":"NaN"}`, `a <- {"a":"NaN","b":"NaN"}`},
		"rows":                          {"a\n1\n", "use millrace send for CSV"},
	} {
		f, h := newFake(t, 1000)
		w := httptest.NewRecorder()
		r := httptest.NewRequest("POST", "/ingest/a", strings.NewReader(c.body))
		if query, ok := strings.CutPrefix(name, "?"); ok {
			r.URL.RawQuery = query
		}
		if name == "a named code page" {
			r.Header.Set("Content-Type", "application/json; charset=windows-1252")
		}
		h.ServeHTTP(w, r)
		if got := w.Body.String() + f.take(); !strings.Contains(got, c.want) || strings.Contains(c.want, "<-") != (w.Code == 200) {
			t.Errorf("%s: %d %s; want %s", name, w.Code, got, c.want)
		}
	}
}

// TestGuarded: only browsers' requests pass the guard that keeps other websites out.
func TestGuarded(t *testing.T) {
	guard := Guarded(func(string) bool { return false })
	h := guard(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	for header, want := range map[string]int{"Origin": 421, "Sec-Fetch-Site": 421, "Sec-Fetch-Mode": 200, "User-Agent": 200} {
		r := httptest.NewRequest("POST", "/ingest/a", nil)
		r.Header.Set(header, "null")
		w := httptest.NewRecorder()
		if h.ServeHTTP(w, r); w.Code != want {
			t.Errorf("with %s: %d, want %d", header, w.Code, want)
		}
	}
}
