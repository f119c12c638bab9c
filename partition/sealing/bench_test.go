package sealing

import (
	"bytes"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/dataflow/columnscan"
	"github.com/millrace/millrace/internal/recordbatch"
	"github.com/millrace/millrace/record/formats"
)

const benchRecords = 16_400

var uniqueTexts = flag.Bool("unique", false, "in the benchmarks, give each record another message")

// webLogs returns a builder's batches of requests, like those of the history benchmark.
func webLogs(b *testing.B) (*columnscan.Builder, []Batch) {
	rng := rand.New(rand.NewPCG(1, 2))
	paths, resources := rand.NewZipf(rng, 1.2, 2, 4999), strings.Fields("orders users items carts search reviews invoices images")
	records := make([]recordbatch.Record, benchRecords)
	for i := range records {
		at, path := time.UnixMilli(1_740_000_000_000+int64(i)*86).UTC(), paths.Uint64()
		message := choose(rng, "request served from cache shard %d", "request completed after %d queries", "upstream timeout, attempt %d will follow",
			"rendered template with %d blocks", "payment authorized by gateway %d", "rate limit has %d requests left")
		records[i].Timestamp = at.UnixMilli() / 500
		records[i].Value = fmt.Appendf(nil, `{"ts":%q,"host":"web-%02d.example.com","method":%q,"path":"/api/v1/%s/%d","status":%d,"bytes":%d,"ms":%d,`+
			`"user_id":%d,"agent":"Mozilla/5.0 Firefox/%d.0","message":%q}`, at.Format("2006-01-02T15:04:05.000"), rng.IntN(40), choose(rng, "GET", "GET", "GET", "POST"),
			resources[path%8], path/8, choose(rng, 200, 200, 200, 200, 200, 304, 404), int(math.Exp(8+rng.NormFloat64())), int(math.Exp(3+rng.NormFloat64())),
			rng.IntN(100_000), 110+rng.IntN(20), fmt.Sprintf(message, rng.IntN(100)))
		if *uniqueTexts {
			records[i].Value = fmt.Appendf(records[i].Value[:len(records[i].Value)-2], ` for order %d, trace %016x"}`, rng.IntN(1e7), rng.Uint64())
		}
	}
	def := stream(formats.JSON, "ts timestamp, host text, method text, path text, status bigint, bytes bigint, ms bigint, user_id bigint, agent text, message text")
	return columnscan.NewBuilder(def, columnscan.Limits{Rows: 1 << 20, Bytes: 8 << 20}, nil, func() {}), batchesOf(b, records, func(int) bool { return true })
}

func perRecord(b *testing.B, file []byte) {
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/benchRecords, "ns/record")
	b.ReportMetric(float64(len(file))/benchRecords, "bytes/record")
}

func BenchmarkSeal(b *testing.B) {
	builder, batches := webLogs(b)
	var file []byte
	for b.Loop() {
		_, file = sealWith(b, builder, formats.JSON, batches)
	}
	perRecord(b, file)
}

func BenchmarkRebuild(b *testing.B) {
	builder, batches := webLogs(b)
	_, file := sealWith(b, builder, formats.JSON, batches)
	for b.Loop() {
		var r *Rebuilt
		for _, batch := range batches {
			if r == nil || r.batches[len(r.batches)-1].base < batch.Base {
				var err error
				if r, err = Rebuild(bytes.NewReader(file), int64(len(file)), batch.Base, math.MaxInt64, 1<<20); err != nil {
					b.Fatal(err)
				}
			}
		}
	}
	perRecord(b, file)
}
