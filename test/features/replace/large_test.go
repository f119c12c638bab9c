package replace

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/millrace/millrace/test/kit/process"
)

var benchGroups = flag.Int("groups", 100_000, "the number of groups in BenchmarkLargeView")

// BenchmarkLargeView recomputes single keys of a view, and then gives it another select list after its stream has been truncated.
func BenchmarkLargeView(b *testing.B) {
	for b.Loop() {
		n := process.Start(b)
		n.SQL(`CREATE STREAM ev (k BIGINT, v BIGINT) WITH (key = 'k'); CREATE MATERIALIZED VIEW large AS SELECT k, count(*) AS n, sum(v) AS total FROM ev GROUP BY k;
			CREATE STREAM probes (v BIGINT); CREATE MATERIALIZED VIEW other AS SELECT count(*) AS n FROM probes`)
		const step = 100_000
		for from := 0; from < *benchGroups; from += step {
			n.SQL("INSERT INTO ev SELECT g, 2 FROM generate_series(%d, %d) g; SELECT n FROM large WHERE k = 0", from, min(from+step, *benchGroups)-1)
		}
		const query, recompute = "SELECT k, count(*), sum(v) FROM ev WHERE k = %d GROUP BY k", "ALTER MATERIALIZED VIEW large RECOMPUTE WHERE k = %d"
		b.ReportMetric(millis(n, recompute, 1), "first-recompute-ms")
		b.ReportMetric(millis(n, query, 1), "first-query-ms") // it builds the summaries of the blocks
		b.ReportMetric(medianMillis(n, query, 0), "query-ms")
		b.ReportMetric(medianMillis(n, recompute, 0), "recompute-in-series-ms") // each waits until the one before is durable
		b.ReportMetric(medianMillis(n, recompute, 4*time.Second), "recompute-ms")
		n.SQL("TRUNCATE ev")

		atRest := func() float64 { return p99During(b, n, func() { time.Sleep(20 * time.Second) }) } // the length of the measurement
		b.ReportMetric(atRest(), "p99-before-ms")
		b.ReportMetric(p99During(b, n, func() {
			began := time.Now()
			n.SQL("CREATE OR REPLACE MATERIALIZED VIEW large AS SELECT k, n, total, total / n AS mean FROM (SELECT k, count(*) AS n, sum(v) AS total FROM ev GROUP BY k) g")
			for waiting := true; waiting; { // it may take longer than a statement's timeout
				_, err := n.Try("ALTER MATERIALIZED VIEW large WAIT FOR REPLACEMENT")
				waiting = process.SQLState(err) == "57014" || errors.Is(err, context.DeadlineExceeded)
			}
			b.ReportMetric(time.Since(began).Seconds(), "replace-s")
		}), "p99-during-ms")
		b.ReportMetric(atRest(), "p99-after-ms")
		n.Expect("SELECT count(*) FROM large WHERE mean = 2", fmt.Sprintf("[[%d]]", *benchGroups))
	}
}

func millis(n *process.Node, statement string, key int) float64 {
	began := time.Now()
	n.SQL(statement, key)
	return time.Since(began).Seconds() * 1000
}

// medianMillis runs a statement for several keys, each after a pause.
func medianMillis(n *process.Node, statement string, pause time.Duration) float64 {
	var took []float64
	for i := range 9 {
		time.Sleep(pause)
		took = append(took, millis(n, statement, *benchGroups/10*i+7))
	}
	return slices.Sorted(slices.Values(took))[len(took)/2]
}

// p99During returns how many milliseconds it takes to append a record and to read it from another view, while work runs.
func p99During(b *testing.B, n *process.Node, work func()) float64 {
	conn, err := pgconn.Connect(b.Context(), n.URL())
	if err != nil {
		b.Fatal(err)
	}
	defer conn.Close(b.Context())
	running, stop := context.WithCancel(b.Context())
	defer stop()
	result := make(chan []float64, 1)
	go func() {
		var took []float64
		for ; running.Err() == nil; time.Sleep(5 * time.Millisecond) {
			began := time.Now()
			if _, err := conn.Exec(b.Context(), "INSERT INTO probes VALUES (1); SELECT n FROM other").ReadAll(); err != nil {
				b.Error(err)
			}
			took = append(took, time.Since(began).Seconds()*1000)
		}
		result <- took
	}()
	work()
	stop()
	took := slices.Sorted(slices.Values(<-result))
	return took[len(took)*99/100]
}
