package collect

import (
	"bytes"
	"fmt"
	"io"
	"math"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/snappy"
	writev2 "github.com/prometheus/client_golang/exp/api/remote/genproto/v2"
	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/test/kit/process"
)

func TestHistograms(t *testing.T) {
	testsize.Slow(t)
	t.Parallel()
	n, now := process.Start(t), time.Now().UnixMilli()
	write := func(stream string, count int, h *writev2.Histogram) {
		t.Helper()
		request := &writev2.Request{Symbols: []string{"", "__name__", "wait", "queue"}}
		for i := range count {
			request.Symbols = append(request.Symbols, fmt.Sprint(i))
			request.Timeseries = append(request.Timeseries, &writev2.TimeSeries{LabelsRefs: []uint32{1, 2, 3, uint32(4 + i)}, Histograms: []*writev2.Histogram{h}})
		}
		data, err := proto.Marshal(request)
		must(t, err)
		resp, err := http.Post("http://"+n.HTTP+"/api/v1/write?stream="+stream, "application/x-protobuf;proto=io.prometheus.write.v2.Request", bytes.NewReader(snappy.Encode(nil, data)))
		must(t, err)
		defer resp.Body.Close()
		if text, _ := io.ReadAll(resp.Body); resp.StatusCode != http.StatusNoContent || resp.Header.Get("X-Prometheus-Remote-Write-Histograms-Written") != fmt.Sprint(count) {
			t.Fatalf("%s %v: %s", resp.Status, resp.Header, text)
		}
	}
	export := func(stream, kind string, count int, point string) {
		t.Helper()
		body := fmt.Sprintf(`{"resourceMetrics":[{"scopeMetrics":[{"metrics":[{"name":"wait",%q:{"dataPoints":[%s]}}]}]}]}`, kind, strings.Repeat(point+",", count-1)+point)
		post(t, n, "/v1/metrics?stream="+stream, body, http.StatusOK, "")
	}

	// A batch of Prometheus's default size has more buckets than a request may have records.
	write("wide", 2000, &writev2.Histogram{Count: &writev2.Histogram_CountInt{CountInt: 130}, Sum: 1, Schema: 3, Timestamp: now,
		PositiveSpans: []*writev2.BucketSpan{{Length: 130}}, PositiveDeltas: append([]int64{1}, make([]int64, 129)...)})
	await(t, n, "SELECT count(*) FROM wide", "266000")
	point := `{"count":130,"sum":1,"scale":3,"positive":{"bucketCounts":[1` + strings.Repeat(",1", 129) + `]}}`
	export("wide", "exponentialHistogram", 2000, point)
	await(t, n, "SELECT count(*) FROM wide", "532000")

	const ended = "SELECT concat(name, labels->>'le', value) FROM %s ORDER BY 1"
	write("stale", 1, &writev2.Histogram{Sum: math.Float64frombits(0x7ff0000000000002), Timestamp: now})
	await(t, n, fmt.Sprintf(ended, "stale"), "wait_bucket+Inf; wait_count; wait_sum")
	for _, c := range []struct{ kind, point, want string }{
		{"exponentialHistogram", `{"flags":1}`, "wait_bucket+Inf; wait_count; wait_sum"},
		{"histogram", `{"flags":1,"explicitBounds":[5]}`, "wait_bucket+Inf; wait_bucket5; wait_count; wait_sum"},
		{"summary", `{"flags":1,"quantileValues":[{"quantile":0.5}]}`, "wait; wait_count; wait_sum"},
	} {
		export(strings.ToLower(c.kind), c.kind, 1, c.point)
		await(t, n, fmt.Sprintf(ended, c.kind), c.want)
	}
}
