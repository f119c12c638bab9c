package pruning

import (
	"flag"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/millrace/millrace/test/kit/process"
)

var benchRecords = flag.Int("records", 1_000_000, "records in the stream of BenchmarkPruning; it then grows to ten times as many")

// BenchmarkPruning compares queries over 1 % of a stream with a full scan, and repeats them when the stream is ten times as long.
// Each reports the median of its runs, and its share of the full scan's time at the same length.
//
//	make bench-pruning
func BenchmarkPruning(b *testing.B) {
	const each = 2000 // records in one statement, which makes batches of 250
	node := process.Start(b)
	node.SQL("CREATE STREAM s (n BIGINT, k BIGINT, page TEXT, at TIMESTAMPTZ, WATERMARK FOR at AS at) WITH (key = 'k')")
	base, loaded := *benchRecords, 0
	var times []string
	for _, size := range []int{base, 10 * base} {
		for step := each; loaded < size; loaded += step {
			if loaded >= base {
				step = 10 * each
			}
			node.SQL("INSERT INTO s SELECT i, i %% 10000, '/products/' || i %% 977, TIMESTAMPTZ '2020-01-01' + i * INTERVAL '1 second' FROM generate_series(%d, %d) AS g (i)",
				loaded, loaded+step-1)
		}
		from, to := base/2, base/2+base/100
		if times == nil {
			times = node.SQL("SELECT min(_time), max(_time) FROM s WHERE n >= %d AND n < %d", from, to)[0]
		}
		process.Eventually(b, func() error { // the background summarizer does this too, but at its own pace
			if c := explain(b, node, "", "SELECT count(*) FROM s"); c.records > 0 {
				return fmt.Errorf("count(*) reads %+v", c)
			}
			return nil
		})
		at := func(n int) string {
			return fmt.Sprintf("TIMESTAMPTZ '2020-01-01' + INTERVAL '%d seconds'", n)
		}
		var full time.Duration
		for _, q := range [][2]string{
			{"full", "SELECT sum(n) FROM s"},
			{"time", fmt.Sprintf("SELECT sum(n) FROM s WHERE _time BETWEEN '%s' AND '%s'", times[0], times[1])},
			{"event-time", fmt.Sprintf("SELECT sum(n) FROM s WHERE at >= %s AND at < %s", at(from), at(to))},
			{"key", "SELECT sum(n) FROM s WHERE k = 7"},
			{"tail", "SELECT * FROM s ORDER BY _time DESC LIMIT 10"},
			{"count", "SELECT count(*) FROM s"},
		} {
			b.Run(fmt.Sprintf("records=%d/%s", size, q[0]), func(b *testing.B) {
				median := medianTime(b, node, q[1])
				if q[0] == "full" {
					full = median
				}
				b.ReportMetric(median.Seconds()*1000, "median-ms")
				b.ReportMetric(100*median.Seconds()/full.Seconds(), "%-of-full")
				b.ReportMetric(float64(explain(b, node, "", q[1]).records), "records-read")
			})
		}
	}
}

func medianTime(b *testing.B, node *process.Node, query string) time.Duration {
	conn, err := pgx.Connect(b.Context(), node.URL())
	if err != nil {
		b.Fatal(err)
	}
	defer conn.Close(b.Context())
	var times []time.Duration
	for b.Loop() {
		began := time.Now()
		if _, err := conn.Exec(b.Context(), query); err != nil {
			b.Fatal(err)
		}
		times = append(times, time.Since(began))
	}
	slices.Sort(times)
	return times[len(times)/2]
}
