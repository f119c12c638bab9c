//go:build bench

package isolation

import (
	"cmp"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"testing"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/test/kit/process"
)

var (
	baseline = flag.String("baseline", "", "the binary with which BenchmarkUndisturbed compares")
	pairs    = flag.Int("pairs", 150, "how many pairs it measures for each view")
)

// BenchmarkUndisturbed reports the speed from a producer to a view's result, relative to another binary, as the geometric mean of
// pairs that alternate, with its standard error.
func BenchmarkUndisturbed(b *testing.B) {
	if *baseline == "" {
		b.Fatal("pass -baseline BINARY")
	}
	records := make([][]byte, 600_000)
	for i := range records {
		records[i] = fmt.Appendf(nil, `{"k":%d,"n":%d}`, rand.IntN(50_000), rand.IntN(1e6))
	}
	for _, c := range []struct{ name, query string }{
		{"grouping", "SELECT k, sum(n) AS n FROM s GROUP BY k"},
		{"join", "SELECT region AS k, sum(n) AS n FROM s JOIN regions USING (k) GROUP BY region"},
		{"window", "SELECT k, n - lag(n) OVER (PARTITION BY k % 1000 ORDER BY k) AS n FROM (SELECT k, sum(n) AS n FROM s GROUP BY k) g"},
	} {
		b.Run(c.name, func(b *testing.B) {
			programs := [2]string{*baseline, process.Binary(b)}
			var sum, squares float64
			for pair := range *pairs {
				var took [2]float64
				for _, i := range []int{pair % 2, 1 - pair%2} {
					took[i] = timeAlone(b, programs[i], c.query, records).Seconds()
				}
				ratio := math.Log(took[0] / took[1])
				sum, squares = sum+ratio, squares+ratio*ratio
			}
			n := float64(*pairs)
			b.ReportMetric(math.Exp(sum/n), "speed")
			b.ReportMetric(math.Sqrt((squares-sum*sum/n)/(n-1)/n), "error")
		})
	}
}

// timeAlone measures a new node after a warm-up. If both nodes of a pair kept running, the background work of one would slow the other.
func timeAlone(b *testing.B, program, query string, records [][]byte) time.Duration {
	n := process.New(b)
	n.Program = program
	n.Restart()
	defer os.RemoveAll(n.Dir)
	defer n.Kill()
	n.SQL("%s", `CREATE STREAM s (k BIGINT, n BIGINT); CREATE TABLE regions (k BIGINT PRIMARY KEY, region BIGINT);
		INSERT INTO regions SELECT g, g % 10 FROM generate_series(0, 50000) g; CREATE MATERIALIZED VIEW v AS `+query)
	timeToResult(b, n, records[:len(records)/3])
	return timeToResult(b, n, records)
}

func timeToResult(b *testing.B, n *process.Node, records [][]byte) time.Duration {
	c, err := client.Dial(b.Context(), []string{n.GRPC})
	if err != nil {
		b.Fatal(err)
	}
	defer c.Close()
	p, err := c.Producer(b.Context(), "s")
	if err != nil {
		b.Fatal(err)
	}
	began := time.Now()
	for i := 0; i < len(records) && err == nil; i++ {
		err = p.Send(b.Context(), nil, records[i], nil)
	}
	if err := cmp.Or(err, p.Close(b.Context())); err != nil {
		b.Fatal(err)
	}
	n.SQL("INSERT INTO s VALUES (0, 0); SELECT count(*) FROM v") // a session's read waits for its write
	return time.Since(began)
}
