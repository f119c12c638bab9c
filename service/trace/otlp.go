package trace

import (
	"encoding/hex"
	"encoding/json"
	"strconv"
	"time"

	"github.com/millrace/millrace/internal/version"
)

// The messages of OTLP's JSON encoding, as far as they are needed (opentelemetry-proto, trace/v1/trace.proto): ids are hex, 64-bit
// numbers are strings.
type (
	otlpRequest struct {
		ResourceSpans []resourceSpans `json:"resourceSpans"`
	}
	resourceSpans struct {
		Resource   resource     `json:"resource"`
		ScopeSpans []scopeSpans `json:"scopeSpans"`
	}
	resource struct {
		Attributes []keyValue `json:"attributes"`
	}
	scopeSpans struct {
		Scope scope      `json:"scope"`
		Spans []otlpSpan `json:"spans"`
	}
	scope struct {
		Name    string `json:"name"`
		Version string `json:"version,omitempty"`
	}
	otlpSpan struct {
		TraceID      string     `json:"traceId"`
		SpanID       string     `json:"spanId"`
		ParentSpanID string     `json:"parentSpanId,omitempty"`
		Name         string     `json:"name"`
		Kind         int        `json:"kind"`
		Start        string     `json:"startTimeUnixNano"`
		End          string     `json:"endTimeUnixNano"`
		Attributes   []keyValue `json:"attributes,omitempty"`
		Links        []otlpLink `json:"links,omitempty"`
		Status       status     `json:"status"`
	}
	otlpLink struct {
		TraceID string `json:"traceId"`
		SpanID  string `json:"spanId"`
	}
	status struct {
		Code    int    `json:"code,omitempty"`
		Message string `json:"message,omitempty"`
	}
	keyValue struct {
		Key   string   `json:"key"`
		Value anyValue `json:"value"`
	}
	anyValue struct {
		String *string `json:"stringValue,omitempty"`
		Int    string  `json:"intValue,omitempty"`
	}
)

const (
	kindInternal = 1
	kindServer   = 2
	statusError  = 2
)

// encode makes the body of one request.
func encode(node string, spans []Span) ([]byte, error) {
	all := make([]otlpSpan, len(spans))
	for i := range spans {
		all[i] = encodeSpan(&spans[i])
	}
	return json.Marshal(otlpRequest{[]resourceSpans{{
		Resource:   resource{attributes([]Attr{{"service.name", "millrace"}, {"service.instance.id", node}, {"service.version", version.Number}})},
		ScopeSpans: []scopeSpans{{scope{Name: "millrace"}, all}},
	}}})
}

func encodeSpan(s *Span) otlpSpan {
	out := otlpSpan{
		TraceID: hex.EncodeToString(s.Trace[:]), SpanID: hex.EncodeToString(s.Span[:]), Name: s.Name, Kind: kindInternal,
		Start: nanos(s.Start), End: nanos(s.End), Attributes: attributes(s.Attrs),
	}
	if s.Parent != (SpanID{}) {
		out.ParentSpanID, out.Kind = hex.EncodeToString(s.Parent[:]), kindServer // only callers of ours are parents
	}
	for _, l := range s.Links {
		out.Links = append(out.Links, otlpLink{hex.EncodeToString(l.Trace[:]), hex.EncodeToString(l.Span[:])})
	}
	if s.Failed != "" {
		out.Status = status{statusError, s.Failed}
	}
	return out
}

func nanos(t time.Time) string { return strconv.FormatInt(t.UnixNano(), 10) }

func attributes(all []Attr) []keyValue {
	out := make([]keyValue, len(all))
	for i, a := range all {
		out[i].Key = a.Key
		switch v := a.Value.(type) {
		case int64:
			out[i].Value.Int = strconv.FormatInt(v, 10)
		case string:
			out[i].Value.String = &v
		}
	}
	return out
}
