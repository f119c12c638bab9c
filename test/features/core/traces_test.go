package core

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
)

// otlpSpan is what the test looks at of a span in OTLP's JSON.
type otlpSpan struct {
	TraceID      string
	SpanID       string
	ParentSpanID string
	Name         string
	Links        []struct{ TraceID, SpanID string }
}

// collector keeps the spans that it is sent.
type collector struct {
	mu    sync.Mutex
	spans []otlpSpan
}

func (c *collector) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var body struct {
		ResourceSpans []struct{ ScopeSpans []struct{ Spans []otlpSpan } }
	}
	if err := json.NewDecoder(r.Body).Decode(&body); err != nil || r.URL.Path != "/v1/traces" {
		http.Error(w, "not OTLP", http.StatusBadRequest)
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, r := range body.ResourceSpans {
		for _, s := range r.ScopeSpans {
			c.spans = append(c.spans, s.Spans...)
		}
	}
}

// TestTraces follows a record from a caller's trace to the view that it changes.
func TestTraces(t *testing.T) {
	t.Parallel()
	got := &collector{}
	at := httptest.NewServer(got)
	defer at.Close()
	s := serve(t, "traced", "--traces", at.URL, "--trace-share", "1")
	sql(t, s.GRPC, "CREATE STREAM readings (device TEXT, celsius BIGINT) WITH (format = 'json')")
	sql(t, s.GRPC, "CREATE MATERIALIZED VIEW warmest AS SELECT device, max(celsius) AS celsius FROM readings GROUP BY device")
	told := newHook(t, "")
	sql(t, s.GRPC, "CREATE RECEIVER ops WITH (type = 'webhook', url = '"+told.URL+"'); CREATE ALERT hot AS SELECT device AS host FROM warmest WHERE celsius > 20")
	sql(t, s.GRPC, "INSERT INTO readings VALUES ('b', 30)")
	told.hears(t, "hot", "b firing") // the alert is followed

	conn, err := grpc.NewClient(s.GRPC, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	const trace, caller = "0af7651916cd43dd8448eb211c80319c", "b7ad6b7169203331"
	ctx := metadata.AppendToOutgoingContext(t.Context(), "traceparent", "00-"+trace+"-"+caller+"-01")
	_, err = millracev1.NewIngestClient(conn).Append(ctx, &millracev1.AppendRequest{Stream: "readings", Records: &millracev1.Records{
		Records: []*millracev1.Record{{Value: []byte(`{"device":"a","celsius":21}`)}},
	}})
	if err != nil {
		t.Fatal(err)
	}
	eventually(t, func() string {
		got.mu.Lock()
		defer got.mu.Unlock()
		var tick string // the trace that the caller's span links to
		for _, span := range got.spans {
			if span.TraceID == trace && span.ParentSpanID == caller && span.Name == "append readings" && len(span.Links) == 1 {
				tick = span.Links[0].TraceID
			}
		}
		if tick == "" {
			return "the caller's trace has no span of ours that links to a tick"
		}
		missing := map[string]bool{"append readings": true, "close tick": true, "read for warmest": true, "compute warmest": true, "notify ops": true}
		for _, span := range got.spans {
			if span.TraceID == tick {
				delete(missing, span.Name)
			}
		}
		if len(missing) > 0 {
			names := make([]string, 0, len(missing))
			for name := range missing {
				names = append(names, name)
			}
			return "the tick's trace lacks " + strings.Join(names, ", ")
		}
		return ""
	})
}
