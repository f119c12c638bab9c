package core

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"

	commonv1 "go.opentelemetry.io/proto/otlp/common/v1"
	logsv1 "go.opentelemetry.io/proto/otlp/logs/v1"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	_ "google.golang.org/grpc/encoding/gzip" // as collectors send
	"google.golang.org/protobuf/types/known/emptypb"
)

// TestInlets: what agents send over HTTP and gRPC is in streams that nobody had to make, and browsers send nothing for other websites.
func TestInlets(t *testing.T) {
	t.Parallel()
	s := serve(t, "inlets")
	post := func(path, body string, headers ...string) (int, string) {
		r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+s.HTTP+path, strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		for i := 0; i < len(headers); i += 2 {
			if r.Header.Set(headers[i], headers[i+1]); headers[i] == "Host" {
				r.Host = headers[i+1]
			}
		}
		resp, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Error(err)
			return 0, ""
		}
		defer resp.Body.Close()
		text, _ := io.ReadAll(resp.Body)
		return resp.StatusCode, string(text)
	}

	// Many begin at the same time, each with a column of its own.
	var all sync.WaitGroup
	for i := range 8 {
		all.Go(func() {
			if status, text := post("/write", fmt.Sprintf("cpu,host=h%d usage=%d,own%d=1i\n", i, i, i)); status != http.StatusNoContent {
				t.Errorf("write %d: %d %s", i, status, text)
			}
		})
	}
	all.Wait()
	got := one(t, s.GRPC, "SELECT count(*) AS n, sum(usage) AS total, sum(own0) AS first, sum(own7) AS last, count(extra) AS extra FROM cpu")
	if fmt.Sprint(got) != "map[extra:0 first:1 last:1 n:8 total:28]" {
		t.Errorf("the points are %v", got)
	}

	// OTLP on the port of gRPC.
	conn, err := grpc.NewClient(s.GRPC, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	export := func(ctx context.Context, text string) error {
		logs := &logsv1.LogsData{ResourceLogs: []*logsv1.ResourceLogs{{ScopeLogs: []*logsv1.ScopeLogs{{LogRecords: []*logsv1.LogRecord{
			{Body: &commonv1.AnyValue{Value: &commonv1.AnyValue_StringValue{StringValue: text}}}}}}}}}
		return conn.Invoke(ctx, "/opentelemetry.proto.collector.logs.v1.LogsService/Export", logs, new(emptypb.Empty), grpc.UseCompressor("gzip"))
	}
	if err := export(t.Context(), "hello"); err != nil {
		t.Error(err)
	}
	if got := one(t, s.GRPC, "SELECT message FROM logs"); got["message"] != "hello" {
		t.Errorf("the log has %v", got)
	}

	for _, c := range []struct {
		name    string
		headers []string
		status  int
	}{
		{"another website", []string{"Origin", "http://elsewhere.example"}, http.StatusForbidden},
		{"another website's frame", []string{"Origin", "null"}, http.StatusForbidden},
		{"a browser that tells so", []string{"Sec-Fetch-Site", "cross-site"}, http.StatusForbidden},
		{"a name that was given this address", []string{"Host", "elsewhere.example", "Origin", "http://elsewhere.example"}, http.StatusMisdirectedRequest},
		{"a page of the console", []string{"Origin", "http://" + s.HTTP}, http.StatusOK},
		{"Node.js under a service name", []string{"Host", "millrace", "Sec-Fetch-Mode", "cors"}, http.StatusOK},
		{"an agent that knows the node by a name", []string{"Host", "millrace"}, http.StatusOK},
	} {
		if status, text := post("/ingest/pages", `{"a":1}`, c.headers...); status != c.status || strings.Contains(text, "<html") {
			t.Errorf("%s: %d, want %d: %.200s", c.name, status, c.status, text)
		}
	}
}
