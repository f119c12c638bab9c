//go:build bench

package tpc

import (
	"flag"
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/millrace/millrace/test/kit/process"
)

var (
	memory       = flag.String("memory", "256MiB", "the smaller --memory in TestSystemTPCHBesideDuckDB")
	queryTimeout = flag.String("query-timeout", "10min", "statement_timeout of the measured queries")
)

// TestSystemTPCHAfterLoad prints the CPU time of two runs of each TPC-H query, and that of DuckDB's second run on one thread, with its tables
// in memory. Nothing has scanned the tables before.
func TestSystemTPCHAfterLoad(t *testing.T) {
	s := generate(t, "tpch", *scale)
	n := process.Start(t)
	s.load(t, n)
	n.AwaitIdle(3 * time.Second)
	fmt.Printf("The load and its background work took %.0f CPU seconds.\n\n", n.CPUSeconds())
	s.measure(t, n, "no earlier scan")
}

// TestSystemTPCHBesideDuckDB is the same after the node has made the column copies of the tables. The node runs with its default memory, and
// then with little.
func TestSystemTPCHBesideDuckDB(t *testing.T) {
	s := generate(t, "tpch", *scale)
	n := process.Start(t)
	s.load(t, n)
	s.scan(t, n)
	s.measure(t, n, "default memory")
	n.Stop()
	n.Args = []string{"--memory", *memory}
	n.Restart()
	s.scan(t, n)
	s.measure(t, n, *memory)
}

func connectPatiently(t *testing.T, n *process.Node) *pgconn.PgConn {
	conn := connect(t, n)
	run(t, conn, "SET statement_timeout = '"+*queryTimeout+"'")
	return conn
}

// scan reads each table once, and waits for the background work that follows.
func (s *suite) scan(t *testing.T, n *process.Node) {
	conn := connectPatiently(t, n)
	n.AwaitIdle(3 * time.Second)
	begin := n.CPUSeconds()
	for _, table := range s.Tables {
		run(t, conn, "SELECT sum("+strings.Fields(table.Columns[0])[0]+") FROM "+table.Name)
	}
	n.AwaitIdle(3 * time.Second)
	fmt.Printf("The first scans and the column copies took %.0f CPU seconds.\n\n", n.CPUSeconds()-begin)
}

func (s *suite) measure(t *testing.T, n *process.Node, title string) {
	conn := connectPatiently(t, n)
	fmt.Printf("| TPC-H at scale factor %g with %s: CPU seconds | first run | second run | DuckDB | ratios |\n|---|---|---|---|---|\n", *scale, title)
	var logFirst, logSecond, finished float64
	for _, q := range s.Queries {
		t.Run(fmt.Sprintf("%s/query%02d", title, q.Number), func(t *testing.T) {
			once := func() float64 {
				begin := n.CPUSeconds()
				rows := run(t, conn, q.Text)
				seconds := max(n.CPUSeconds()-begin, 0.01) // the clock's resolution
				q.check(t, rows)
				return seconds
			}
			first, second := once(), once()
			fmt.Printf("| %d | %.2f | %.2f | %.3f | %.1f, %.1f |\n", q.Number, first, second, q.Seconds, first/q.Seconds, second/q.Seconds)
			logFirst, logSecond, finished = logFirst+math.Log(first/q.Seconds), logSecond+math.Log(second/q.Seconds), finished+1
		})
	}
	fmt.Printf("| geometric mean of %.0f queries | | | | %.1f, %.1f |\n", finished, math.Exp(logFirst/finished), math.Exp(logSecond/finished))
}
