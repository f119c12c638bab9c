package httpingest

import (
	"bytes"
	"math"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/klauspost/compress/snappy"
	writev2 "github.com/prometheus/client_golang/exp/api/remote/genproto/v2"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/record/sample"
)

// writeRequest1 is a prometheus.WriteRequest with one series.
func writeRequest1(name string, value float64, millis int64) []byte {
	field := func(dst []byte, number protowire.Number, in []byte) []byte {
		return protowire.AppendBytes(protowire.AppendTag(dst, number, protowire.BytesType), in)
	}
	label := field(field(nil, 1, []byte("__name__")), 2, []byte(name))
	sample := protowire.AppendFixed64(protowire.AppendTag(nil, 1, protowire.Fixed64Type), math.Float64bits(value))
	sample = protowire.AppendVarint(protowire.AppendTag(sample, 2, protowire.VarintType), uint64(millis))
	return snappy.Encode(nil, field(nil, 1, field(field(nil, 1, label), 2, sample)))
}

func writeRequest2(t *testing.T) []byte {
	req := &writev2.Request{
		Symbols: []string{"", "__name__", "lat", "path", `/"a"`, "seconds"},
		Timeseries: []*writev2.TimeSeries{
			{LabelsRefs: []uint32{1, 2, 3, 4}, Metadata: &writev2.Metadata{Type: writev2.Metadata_METRIC_TYPE_GAUGE, UnitRef: 5},
				Samples: []*writev2.Sample{{Value: 1.5, Timestamp: 1000}, {Value: sample.Stale(), Timestamp: 2000}}},
			// Buckets (1, 2] and (4, 8] with 2 and 3 values, 1 at zero, and (-2, -1] with 1.
			{LabelsRefs: []uint32{1, 2}, Histograms: []*writev2.Histogram{{
				Count: &writev2.Histogram_CountInt{CountInt: 7}, ZeroCount: &writev2.Histogram_ZeroCountInt{ZeroCountInt: 1}, Sum: 20, ZeroThreshold: 0.5,
				PositiveSpans: []*writev2.BucketSpan{{Offset: 1, Length: 1}, {Offset: 1, Length: 1}}, PositiveDeltas: []int64{2, 1},
				NegativeSpans: []*writev2.BucketSpan{{Offset: 1, Length: 1}}, NegativeDeltas: []int64{1}, Timestamp: 3000,
			}}},
		},
	}
	data, err := proto.Marshal(req)
	if err != nil {
		t.Fatal(err)
	}
	return snappy.Encode(nil, data)
}

func TestRemoteWrite(t *testing.T) {
	for _, c := range []struct {
		name, kind string
		body       []byte
		status     int
		want       []string
	}{
		{"version 1", "application/x-protobuf", writeRequest1("up", 1, 1500), 204, []string{
			`{"value":1,"time":"1970-01-01T00:00:01.500000Z","name":"up"}`}},
		{"version 2", "application/x-protobuf;proto=io.prometheus.write.v2.Request", writeRequest2(t), 204, []string{
			`{"value":1.5,"time":"1970-01-01T00:00:01.000000Z","name":"lat","labels":{"path":"/\"a\""},"type":"gauge","unit":"seconds"}`,
			`{"time":"1970-01-01T00:00:02.000000Z","name":"lat","labels":{"path":"/\"a\""},"type":"gauge","unit":"seconds"}`,
			`{"value":7,"time":"1970-01-01T00:00:03.000000Z","_histogram":"CAcZAAAAAAAANEApAAAAAAAA4D8wAUIECAIQAUoBAloECAIQAVoECAIQAWICBAI=","name":"lat_count","type":"histogram"}`,
			`{"value":20,"time":"1970-01-01T00:00:03.000000Z","_derived":true,"name":"lat_sum","type":"histogram"}`,
			`{"value":1,"time":"1970-01-01T00:00:03.000000Z","_derived":true,"name":"lat_bucket","labels":{"le":"-1"},"type":"histogram"}`,
			`{"value":2,"time":"1970-01-01T00:00:03.000000Z","_derived":true,"name":"lat_bucket","labels":{"le":"0.5"},"type":"histogram"}`,
			`{"value":4,"time":"1970-01-01T00:00:03.000000Z","_derived":true,"name":"lat_bucket","labels":{"le":"2"},"type":"histogram"}`,
			`{"value":7,"time":"1970-01-01T00:00:03.000000Z","_derived":true,"name":"lat_bucket","labels":{"le":"8"},"type":"histogram"}`,
			`{"value":7,"time":"1970-01-01T00:00:03.000000Z","_derived":true,"name":"lat_bucket","labels":{"le":"+Inf"},"type":"histogram"}`}},
		{"another message", "application/x-protobuf;proto=a.B", nil, 415, nil},
		{"no snappy", "application/x-protobuf", []byte("up 1"), 400, nil},
		{"no protobuf", "application/x-protobuf", snappy.Encode(nil, []byte("up 1")), 400, nil},
		{"longer than allowed", "application/x-protobuf", append(protowire.AppendVarint(nil, 1<<30), 0), 413, nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			f, h := newFake(t, 1<<20)
			r := httptest.NewRequest("POST", "/api/v1/write", bytes.NewReader(c.body))
			r.Header.Set("Content-Type", c.kind)
			r.Header.Set("Content-Encoding", "snappy")
			w := httptest.NewRecorder()
			h.ServeHTTP(w, r)
			if w.Code != c.status {
				t.Fatalf("%d %s, want %d", w.Code, w.Body, c.status)
			}
			got := f.take()
			want := "metrics <- " + strings.Join(c.want, "\nmetrics <- ")
			if _, records, _ := strings.Cut(got, "\n"); len(c.want) > 0 && records != want || len(c.want) == 0 && got != "" {
				t.Errorf("got\n%s\nwant\n%s", records, want)
			}
		})
	}
}

// The buckets of a histogram repeat its labels. Nothing is stored of a request that grows too much in that way.
func TestGrowthOfHistograms(t *testing.T) {
	f, h := newFake(t, 1<<16)
	r := httptest.NewRequest("POST", "/v1/metrics", strings.NewReader(`{"resourceMetrics":[{"scopeMetrics":[{"metrics":[{"name":"`+strings.Repeat("x", 2000)+
		`","exponentialHistogram":{"dataPoints":[{"scale":10,"positive":{"bucketCounts":[1`+strings.Repeat(",1", 3000)+`]}}]}}]}]}]}`))
	r.Header.Set("Content-Type", "application/json")
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	if stored := f.take(); w.Code != 413 || stored != "" {
		t.Errorf("%d %s; stored: %.100s", w.Code, w.Body, stored)
	}
}
