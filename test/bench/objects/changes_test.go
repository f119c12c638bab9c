//go:build bench

package objects

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/test/kit/process"
)

const (
	// settling lets the views become dormant, and the work that follows the start of a node end.
	settling = 40 * time.Second
	// idleWindow includes one of the garbage collections that Go forces every two minutes.
	idleWindow = 2 * time.Minute
	// changes is the number of statements in a round. The objects that they replace stay in the catalog for 20 s, so more would enlarge it.
	changes = 10
)

// BenchmarkChanges starts two nodes with 100 and 1,000 streams, each with one record and one view. It measures their CPU time while they are idle,
// and for adding a column to a table and replacing a view. The time of the changes is the median of five rounds, without that of an idle node.
//
//	make bench-changes
func BenchmarkChanges(b *testing.B) {
	sizes := []int{100, 1000}
	nodes, idle := make([]*process.Node, len(sizes)), make([]float64, len(sizes))
	for i, size := range sizes {
		nodes[i] = process.Start(b)
		addStreamsWithViews(b, nodes[i], size)
	}
	time.Sleep(settling)
	for i, n := range nodes {
		idle[i] = n.CPUSeconds()
	}
	time.Sleep(idleWindow)
	for i, n := range nodes {
		idle[i] = (n.CPUSeconds() - idle[i]) / idleWindow.Seconds()
		b.ReportMetric(idle[i]*1e3, fmt.Sprintf("idle-cpu-ms/s@%d", sizes[i]))
	}
	for i, n := range nodes {
		conn := connect(b, n)
		for t := range changes {
			run(b, conn, fmt.Sprintf("CREATE TABLE t%d (k bigint PRIMARY KEY)", t))
		}
		for _, change := range []struct{ name, sql string }{
			{"alter", "ALTER TABLE t%[1]d ADD COLUMN c%[2]d int"},
			{"replace", "CREATE OR REPLACE MATERIALIZED VIEW v%[1]d AS SELECT k, sum(v) + %[2]d AS total FROM s%[1]d GROUP BY k"},
		} {
			var rounds []float64
			for round := 1; round <= 5; round++ {
				start, cpu := time.Now(), n.CPUSeconds()
				for object := range changes {
					run(b, conn, fmt.Sprintf(change.sql, object, round))
				}
				n.AwaitIdle(200 * time.Millisecond)
				rounds = append(rounds, (n.CPUSeconds()-cpu-idle[i]*time.Since(start).Seconds())/changes)
			}
			slices.Sort(rounds)
			b.ReportMetric(rounds[len(rounds)/2]*1e3, fmt.Sprintf("%s-cpu-ms@%d", change.name, sizes[i]))
		}
		n.Kill() // it would retire the replaced views while the next node is measured
	}
}

func addStreamsWithViews(b *testing.B, n *process.Node, count int) {
	var sessions errgroup.Group
	sessions.SetLimit(16)
	for i := range count {
		sessions.Go(func() error {
			for _, sql := range []string{
				"CREATE STREAM s%d (k bigint, v bigint)",
				"INSERT INTO s%d VALUES (1, 1)",
				"CREATE MATERIALIZED VIEW v%[1]d AS SELECT k, sum(v) AS total FROM s%[1]d GROUP BY k",
			} {
				if _, err := n.Try(fmt.Sprintf(sql, i)); err != nil {
					return err
				}
			}
			return nil
		})
	}
	if err := sessions.Wait(); err != nil {
		b.Fatal(err)
	}
}
