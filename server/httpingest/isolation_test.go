package httpingest

import (
	"bytes"
	"encoding/json/jsontext"
	"fmt"
	"io"
	"net/http/httptest"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/klauspost/compress/flate"
	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/snappy"
	"github.com/klauspost/compress/zlib"
	"github.com/klauspost/compress/zstd"
	logsv1 "go.opentelemetry.io/proto/otlp/logs/v1"

	"github.com/millrace/millrace/record/autoschema"
)

func otlpLogs(bodies ...string) string {
	var records []any
	for _, body := range bodies {
		records = append(records, 2, message(5, message(1, body)))
	}
	return string(message(1, message(2, message(records...))))
}

func lokiPush(streams ...[]byte) string {
	var fields []any
	for _, s := range streams {
		fields = append(fields, 1, s)
	}
	return string(snappy.Encode(nil, message(fields...)))
}

func lokiStream(labels, line string) []byte {
	return message(1, labels, 2, message(1, message(1, 1766248000), 2, line))
}

func remoteSeries(name string, millis int) []byte {
	return message(1, message(1, message(1, "__name__", 2, name), 2, message(2, millis)))
}

// TestOneBadRecord sends a bad record between two good ones to every endpoint. The good ones must be stored, and the response must report the bad one.
func TestOneBadRecord(t *testing.T) {
	const asJSON, asProtobuf = "application/json", "application/x-protobuf"
	large := strings.Repeat("x", 5<<10)
	remote := func(bad []byte) string {
		return string(snappy.Encode(nil, bytes.Join([][]byte{remoteSeries("good", 1), bad, remoteSeries("good", 2)}, nil)))
	}
	loki := func(bad []byte) string { return lokiPush(lokiStream("{}", "good"), bad, lokiStream("{}", "good")) }
	around := func(format, good, bad string) string { return fmt.Sprintf(format, good, bad, good) }
	const (
		otlpRecords = `{"resourceLogs":[{"scopeLogs":[{"logRecords":[%s,%s,%s]}]}]}`
		otlpRecord  = `{"body":{"stringValue":"good"}}`
		otlpPoints  = `{"resourceMetrics":[{"scopeMetrics":[{"metrics":[{"name":"good","gauge":{"dataPoints":[%s,%s,%s]}}]}]}]}`
		bulk        = "{\"index\":{}}\n%s\n{\"index\":{}}\n%s\n{\"index\":{}}\n%s\n"
		lokiValues  = `{"streams":[{"values":[%s,%s,%s]}]}`
	)
	for _, c := range []struct {
		name, path, contentType, body string
		status, stored                int
		says                          string
	}{
		{"OTLP, invalid UTF-8", "/v1/logs", asProtobuf, otlpLogs("good", "caf\xe9", "good"), 200, 3, "caf\ufffd"},
		{"OTLP, too large", "/v1/logs", asProtobuf, otlpLogs("good", large, "good"), 200, 2, "record 2 was rejected"},
		{"OTLP JSON, invalid characters", "/v1/logs", asJSON, around(otlpRecords, otlpRecord, "{\"severityText\":\"\xe9\\ud83d\"}"), 200, 3, "\ufffd\ufffd"},
		{"OTLP JSON, malformed", "/v1/logs", asJSON, around(otlpRecords, otlpRecord, `{"timeUnixNano":"soon"}`), 200, 2, `"rejectedLogRecords":"1"`},
		{"OTLP JSON, malformed point", "/v1/metrics", asJSON, around(otlpPoints, `{"asInt":"1"}`, `{"asInt":"x"}`), 200, 2, `"rejectedDataPoints":"1"`},
		{"OTLP JSON, no value", "/v1/metrics", asJSON, around(otlpPoints, `{"asInt":"1"}`, `{}`), 200, 2, `"rejectedDataPoints":"1"`},
		{"bulk, too large", "/a/_bulk", "", around(bulk, `{"m":"good"}`, `{"m":"`+large+`"}`), 200, 2, `"status":400`},
		{"bulk, invalid UTF-8", "/a/_bulk", "", around(bulk, `{"m":"good"}`, "{\"m\":\"\xe9\"}"), 200, 3, `"errors":false`},
		{"bulk, malformed", "/a/_bulk", "", around(bulk, `{"m":"good"}`, `{"m"`), 200, 2, `"status":400`},
		{"JSON, too large", "/ingest/a", "", around("%s\n%s\n%s", `{"m":"good"}`, `{"m":"`+large+`"}`), 400, 2, `"rejected":[{"line":2`},
		{"JSON, invalid escapes", "/ingest/a", "", around("%s\n%s\n%s", `{"m":"good"}`, `{"m":"\ud83d\u0000"}`), 200, 3, `\ufffd\ufffd`},
		{"Influx, too large", "/write", "", around("%s\n%s\n%s", `a m="good"`, `a m="`+large+`"`), 400, 2, "dropped=1"},
		{"Loki, too large", "/loki/api/v1/push", asProtobuf, loki(lokiStream("{}", large)), 400, 2, "entry 2 was rejected"},
		{"Loki, malformed labels", "/loki/api/v1/push", asProtobuf, loki(lokiStream("{a=}", "bad")), 400, 2, "entry 2 was rejected"},
		{"Loki JSON, malformed", "/loki/api/v1/push", asJSON, around(lokiValues, `["1","good"]`, `["soon","bad"]`), 400, 2, "entry 2 was rejected"},
		{"remote write, too large", "/api/v1/write", "", remote(remoteSeries(large, 1)), 400, 2, "sample 2 was rejected"},
		{"remote write, wrong unit", "/api/v1/write", "", remote(remoteSeries("bad", 1766248000000000000)), 400, 2, "milliseconds"},
		{"remote write, no content type", "/api/v1/write", "", remote(nil), 204, 2, ""},
	} {
		f, h := newFake(t, 1<<20)
		r, w := httptest.NewRequest("POST", c.path, strings.NewReader(c.body)), httptest.NewRecorder()
		r.Header.Set("Content-Type", c.contentType)
		h.ServeHTTP(w, r)
		stored := f.take()
		if w.Code != c.status || strings.Count(stored, " <- ") != c.stored || strings.Count(stored, `"good"`) != 2 || !strings.Contains(w.Body.String()+stored, c.says) {
			t.Errorf("%s: got %d %q, want %d with %q and %d records\n%.1000s", c.name, w.Code, w.Body, c.status, c.says, c.stored, stored)
		}
	}
}

func TestContentEncodings(t *testing.T) {
	for _, c := range []struct {
		encoding string
		writer   func(io.Writer) io.WriteCloser
		loki     bool
	}{
		{"gzip", func(w io.Writer) io.WriteCloser { return gzip.NewWriter(w) }, true},
		{"deflate", func(w io.Writer) io.WriteCloser { return zlib.NewWriter(w) }, true},
		{"deflate", func(w io.Writer) io.WriteCloser { z, _ := flate.NewWriter(w, 1); return z }, true},
		{"zstd", func(w io.Writer) io.WriteCloser { z, _ := zstd.NewWriter(w); return z }, false},
	} {
		path, body := "/ingest/a", `{"m":"good"}`
		if c.loki {
			path, body = "/loki/api/v1/push", lokiPush(lokiStream("{}", "good"))
		}
		var compressed bytes.Buffer
		z := c.writer(&compressed)
		fmt.Fprint(z, body)
		z.Close()
		f, h := newFake(t, 1<<20)
		r, w := httptest.NewRequest("POST", path, &compressed), httptest.NewRecorder()
		r.Header.Set("Content-Encoding", c.encoding)
		if h.ServeHTTP(w, r); w.Code >= 300 || !strings.Contains(f.take(), `"good"`) {
			t.Errorf("%s to %s: %d %s", c.encoding, path, w.Code, w.Body)
		}
	}
}

func TestLimits(t *testing.T) {
	f, h := newFake(t, 1<<20)
	post := func(path, body string) (int, string) {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest("POST", path, strings.NewReader(body)))
		return w.Code, f.take()
	}
	if status, done := post("/ingest/a", strings.Repeat("{}", autoschema.MaxRows+1)); status != 413 || done != "" {
		t.Errorf("too many records: %d %.100s", status, done)
	}
	wide := `{"c0":0`
	for i := 1; i <= autoschema.MaxColumns; i++ {
		wide += fmt.Sprintf(`,"c%d":%d`, i, i)
	}
	if _, done := post("/ingest/a", wide+"}"); len(f.objects["a"].Stream.Columns) != autoschema.MaxColumns || !strings.Contains(done, `"extra":{"c99":99,"c100":100}`) {
		t.Errorf("too many fields: %s", done)
	}
	if err := f.Execute(t.Context(), "CREATE STREAM topic WITH (format = 'raw')"); err != nil {
		t.Fatal(err)
	}
	for i := range maxStreams {
		f.objects[fmt.Sprint("topic", i)] = f.objects["topic"]
	}
	if status, done := post("/ingest/beside_topics", `{"a":1}`); status != 200 {
		t.Errorf("many topics: %d %s", status, done)
	}
	for i := 2; i < maxStreams; i++ {
		f.objects[fmt.Sprint("s", i)] = f.objects["a"]
	}
	if status, done := post("/ingest/b", `{"a":1}`); status != 400 || done != "" {
		t.Errorf("too many streams: %d %s", status, done)
	}
}

func FuzzRepair(f *testing.F) {
	f.Add([]byte(`["\ud83d\ude00","\ud83d\u0041","\\u0000","\u0000"]`))
	f.Add([]byte(otlpLogs("caf\xe9")))
	f.Fuzz(func(t *testing.T, data []byte) {
		value := jsontext.Value(data)
		repaired := jsontext.Value(autoschema.RepairJSON(data))
		if value.IsValid(autoschema.LenientJSON) && (!utf8.Valid(repaired) || !repaired.IsValid(jsontext.AllowDuplicateNames(true))) {
			t.Errorf("%q was repaired to %q", data, repaired)
		}
		_ = unmarshalRepaired(data, new(logsv1.LogsData)) // it must not panic
		_ = unmarshalOTLPJSON(data, new(logsv1.LogsData), new(writer))
	})
}
