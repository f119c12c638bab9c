//go:build bench

package isolation

import (
	"cmp"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/test/process"
)

var baseline = flag.String("baseline", "", "the binary with which BenchmarkUndisturbed compares")

// BenchmarkUndisturbed reports the speed from a producer to a view's result, relative to another binary, as the median of pairs that alternate.
func BenchmarkUndisturbed(b *testing.B) {
	if *baseline == "" {
		b.Fatal("pass -baseline BINARY")
	}
	const warmUp, pairs = 3, 41
	records := make([][]byte, 200_000)
	for i := range records {
		records[i] = fmt.Appendf(nil, `{"k":%d,"n":%d}`, rand.IntN(50_000), rand.IntN(1e6))
	}
	for _, c := range []struct{ name, query string }{
		{"grouping", "SELECT k, sum(n) AS n FROM s GROUP BY k"},
		{"join", "SELECT region AS k, sum(n) AS n FROM s JOIN regions USING (k) GROUP BY region"},
		{"window", "SELECT k, n - lag(n) OVER (PARTITION BY k % 1000 ORDER BY k) AS n FROM (SELECT k, sum(n) AS n FROM s GROUP BY k) g"},
	} {
		b.Run(c.name, func(b *testing.B) {
			nodes := []*process.Node{process.New(b), process.Start(b)}
			nodes[0].Program = *baseline
			nodes[0].Restart()
			for _, n := range nodes {
				n.SQL("%s", `CREATE STREAM s (k BIGINT, n BIGINT); CREATE TABLE regions (k BIGINT PRIMARY KEY, region BIGINT);
					INSERT INTO regions SELECT g, g % 10 FROM generate_series(0, 50000) g; CREATE MATERIALIZED VIEW v AS `+c.query)
				if _, err := n.Try("ALTER STREAM s SET (seal_after = 'never')"); err != nil && n != nodes[0] { // an old baseline never seals
					b.Fatal(err)
				}
			}
			var ratios []float64
			for pair := range warmUp + pairs {
				var took [2]float64
				for _, i := range []int{pair % 2, 1 - pair%2} {
					took[i] = timeToResult(b, nodes[i], records).Seconds()
				}
				ratios = append(ratios, took[0]/took[1])
			}
			b.ReportMetric(slices.Sorted(slices.Values(ratios[warmUp:]))[pairs/2], "speed")
		})
	}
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
