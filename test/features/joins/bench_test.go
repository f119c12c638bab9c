//go:build bench

package joins

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/test/kit/process"
)

// settled is how long a node must be idle before its background work counts as done. Views are flushed within that time.
const settled = 1500 * time.Millisecond

// cpuOf returns the CPU seconds that each node needs for some work, including what follows in the background.
func cpuOf(nodes []*process.Node, work func()) []float64 {
	seconds := make([]float64, len(nodes))
	for i, n := range nodes {
		seconds[i] = -n.CPUSeconds()
	}
	work()
	awaitIdle(nodes)
	for i, n := range nodes {
		seconds[i] += n.CPUSeconds()
	}
	return seconds
}

func awaitIdle(nodes []*process.Node) {
	var all sync.WaitGroup
	for _, n := range nodes {
		all.Go(func() { n.AwaitIdle(settled) })
	}
	all.Wait()
}

// backfill creates and drops a view, and prints its cost.
func backfill(n *process.Node, title, query string) {
	seconds := cpuOf([]*process.Node{n}, func() { n.SQL("CREATE MATERIALIZED VIEW measured AS " + query + "; SELECT count(*) FROM measured") })[0]
	fmt.Printf("| %s | %.2f | %.2f |\n", title, n.ViewBytes("measured")/1e6, seconds)
	n.SQL("DROP MATERIALIZED VIEW measured")
}

func TestBenchStar(t *testing.T) {
	for _, kind := range []string{"TABLE", "STREAM"} {
		n := process.Start(t)
		createStar(n, kind, 300_000)
		n.SQL("CREATE TABLE flat (id BIGINT PRIMARY KEY, amount BIGINT, customer TEXT, product TEXT, store TEXT, day TEXT); INSERT INTO flat " + starQuery)
		n.AwaitIdle(settled)
		fmt.Printf("| 300,000 facts in a %s | stored MB | CPU seconds |\n|---|---|---|\n", kind)
		backfill(n, "the same rows from one table", "SELECT * FROM flat")
		backfill(n, "four dimensions", starQuery)
		for _, order := range []string{"facts, stores, customers, products, days", "customers, facts, products, days, stores"} {
			backfill(n, "one region, FROM "+order, filteredStar(order))
		}
		n.Kill()
	}
}

func TestBenchLookup(t *testing.T) {
	n := process.Start(t)
	createLookup(n, 500_000)
	n.AwaitIdle(settled)
	fmt.Println("| a table of 500,000 rows | stored MB | CPU seconds |\n|---|---|---|")
	backfill(n, "joined with 1,000 records", lookupQuery)
}

// TestBenchSkew prints the share of the busiest node where one key has 90 % of the records.
func TestBenchSkew(t *testing.T) {
	const records = "INSERT INTO clicks SELECT i, CASE WHEN i %% 10 > 0 THEN 7 ELSE i / 10 %% 1000 END, md5(i::text) FROM generate_series(%d, %[1]d + 49999) i"
	fmt.Println("| the busiest node's share of the CPU time | backfill | live | CPU seconds of both |\n|---|---|---|---|")
	for _, count := range []int{3, 6} {
		nodes := process.StartCluster(t, count, "--partitions", "12")
		n, sent := nodes[0], 0
		send := func() {
			for i := range 12 {
				nodes[i%count].SQL(records, sent)
				sent += 50_000
			}
		}
		n.SQL("CREATE TABLE pages (id BIGINT PRIMARY KEY, title TEXT); INSERT INTO pages SELECT i, 'page ' || i FROM generate_series(0, 999) i")
		for _, view := range [][2]string{
			{"join", "SELECT c.id, visitor, title FROM clicks c JOIN pages p ON p.id = c.page"},
			{"count(DISTINCT)", "SELECT page, count(DISTINCT visitor) FROM clicks GROUP BY page"},
		} {
			n.SQL("CREATE STREAM clicks (id BIGINT, page BIGINT, visitor TEXT) WITH (key = 'id')")
			cpuOf(nodes, send)
			past := cpuOf(nodes, func() { n.SQL("CREATE MATERIALIZED VIEW measured AS " + view[1] + "; SELECT count(*) FROM measured") })
			live := cpuOf(nodes, send)
			fmt.Printf("| %s on %d nodes | %.0f %% | %.0f %% | %.1f |\n", view[0], count, 100*slices.Max(past)/sum(past), 100*slices.Max(live)/sum(live), sum(past)+sum(live))
			n.SQL("DROP STREAM clicks CASCADE")
		}
		for _, n := range nodes {
			n.Kill()
		}
	}
}

func sum(values []float64) (total float64) {
	for _, v := range values {
		total += v
	}
	return total
}
