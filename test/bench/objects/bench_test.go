package objects

import (
	"flag"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/test/kit/process"
)

var objects = flag.Int("objects", 1000, "number of objects in the larger catalog of BenchmarkCatalog; the smaller has a tenth")

// BenchmarkCatalog fills a catalog with equal numbers of streams, tables and materialized views. At a tenth of the objects and at all of them, it
// measures the median time of a CREATE or DROP, and the time from a kill until every view answers.
//
//	make bench-objects
func BenchmarkCatalog(b *testing.B) {
	n := process.Start(b, "--pprof")
	b.Log("profiles:", n.HTTP)
	created := 0
	for _, size := range []int{*objects / 10, *objects} {
		fill(b, n, created, size)
		created = size
		conn := connect(b, n)
		cpu := n.Metric("process_cpu_seconds_total")
		times := measureDDL(b, conn, created)
		cpu = n.Metric("process_cpu_seconds_total") - cpu
		slices.Sort(times)
		report := func(value float64, unit string) { b.ReportMetric(value, fmt.Sprintf("%s@%d", unit, size)) }
		report(times[len(times)/2].Seconds()*1e3, "ddl-ms")
		report(cpu*1e3/float64(len(times)), "ddl-cpu-ms")

		n.Kill()
		start := time.Now()
		n.Restart()
		last := (created/3)*3 - 1
		process.Eventually(b, func() error {
			_, err := n.Try(fmt.Sprintf("SELECT * FROM o2 UNION ALL SELECT * FROM o%d", last))
			return err
		})
		report(time.Since(start).Seconds(), "restart-s")
		report(n.Metric("process_cpu_seconds_total"), "restart-cpu-s")
		report(n.Metric("process_resident_memory_bytes")/1e6, "resident-MB")
	}
}

// fill creates the objects from..to-1. It uses many sessions, because the node then reconfigures its views once for several statements.
func fill(b *testing.B, n *process.Node, from, to int) {
	for kind := range 3 {
		var sessions errgroup.Group
		sessions.SetLimit(32)
		for i := from; i < to; i++ {
			if i%3 == kind {
				sessions.Go(func() error {
					_, err := n.Try(create(i))
					return err
				})
			}
		}
		if err := sessions.Wait(); err != nil {
			b.Fatal(err)
		}
	}
}

// create returns the statement for object i. A view reads the stream two objects before it.
func create(i int) string {
	switch i % 3 {
	case 0:
		return fmt.Sprintf("CREATE STREAM o%d (k bigint, v bigint)", i)
	case 1:
		return fmt.Sprintf("CREATE TABLE o%d (k bigint PRIMARY KEY, v bigint)", i)
	default:
		return fmt.Sprintf("CREATE MATERIALIZED VIEW o%d AS SELECT k, sum(v) AS total FROM o%d GROUP BY k", i, i-2)
	}
}

// measureDDL creates and drops objects whose numbers are above the given one, and returns the time of each statement.
func measureDDL(b *testing.B, conn *pgconn.PgConn, above int) (times []time.Duration) {
	first := (above/3 + 1) * 3
	for range 10 {
		for _, sql := range []string{
			create(first), create(first + 1), create(first + 2),
			fmt.Sprint("DROP MATERIALIZED VIEW o", first+2), fmt.Sprint("DROP TABLE o", first+1), fmt.Sprint("DROP STREAM o", first),
		} {
			start := time.Now()
			run(b, conn, sql)
			times = append(times, time.Since(start))
		}
	}
	return times
}

func connect(b *testing.B, n *process.Node) *pgconn.PgConn {
	conn, err := pgconn.Connect(b.Context(), n.URL())
	if err != nil {
		b.Fatal(err)
	}
	return conn
}

func run(b *testing.B, conn *pgconn.PgConn, sql string) {
	if _, err := conn.Exec(b.Context(), sql).ReadAll(); err != nil {
		b.Fatalf("%s: %v", sql, err)
	}
}
