package strict

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/millrace/millrace/test/kit/process"
)

var (
	period = flag.Duration("period", 200*time.Millisecond, "the length of each run of BenchmarkCost")
	pairs  = flag.Int("pairs", 1, "the pairs of runs for each of its cases")
)

const (
	costRows    = 10_000
	manyClients = 16
	// writeEvery is the pause of each of the two writers.
	writeEvery = 4 * time.Millisecond
)

var costQueries = []struct{ name, sql string }{
	{"lookup", "SELECT v FROM t WHERE k = $1"},
	{"scan", "SELECT count(*) FROM t WHERE k BETWEEN $1 AND $1 + 20"},
}

// measurement is the result of one run.
type measurement struct {
	p50, p99 float64 // microseconds
	rate     float64 // reads per second
	cpu      float64 // of all nodes, in microseconds per read
	rounds   float64 // per read
}

// BenchmarkCost prints a Markdown table. Each cell has the medians of the runs with the default consistency and of those with 'strict'.
func BenchmarkCost(b *testing.B) {
	fmt.Println("\n| Nodes | Writes | Read | Clients | p50, µs | p99, µs | Reads per second | CPU, µs per read | Rounds per read | Noise |\n|---|---|---|---|---|---|---|---|---|---|")
	for _, size := range []int{1, 3} {
		nodes := process.StartCluster(b, size, "--partitions", "8")
		nodes[0].SQL("CREATE TABLE t (k BIGINT PRIMARY KEY, v BIGINT)")
		nodes[0].SQL("INSERT INTO t SELECT g, 0 FROM generate_series(1, %d) g", costRows)
		var conns [2][]*pgx.Conn
		for range manyClients {
			conns[0] = append(conns[0], connect(b, nodes[size-1].URL(), "session"))
			conns[1] = append(conns[1], connect(b, nodes[size-1].URL(), "strict"))
		}
		for _, writes := range []string{"no", "yes"} {
			stop := func() {}
			if writes == "yes" {
				stop = startWriters(b, nodes[0])
			}
			for _, q := range costQueries {
				for _, clients := range []int{1, manyClients} {
					cells := compare(func(strict int, length time.Duration) measurement {
						return measure(b, nodes, conns[strict][:clients], q.sql, length)
					})
					fmt.Printf("| %d | %s | %s | %d | %s |\n", size, writes, q.name, clients, cells)
				}
			}
			stop()
		}
		for _, n := range nodes {
			n.Kill()
		}
	}
}

// compare runs the pairs in alternating order, and returns the cells of their row. The noise is half the range of the default's rates.
func compare(run func(strict int, length time.Duration) measurement) string {
	var runs [2][]measurement
	for strict := range runs {
		run(strict, *period/5)
	}
	for pair := range *pairs {
		for i := range runs {
			strict := (pair + i) % 2
			runs[strict] = append(runs[strict], run(strict, *period))
		}
	}
	sorted := func(strict int, of func(measurement) float64) (values []float64) {
		for _, m := range runs[strict] {
			values = append(values, of(m))
		}
		slices.Sort(values)
		return values
	}
	middle, rate := *pairs/2, func(m measurement) float64 { return m.rate }
	var cells []string
	for _, of := range []func(measurement) float64{
		func(m measurement) float64 { return m.p50 }, func(m measurement) float64 { return m.p99 }, rate, func(m measurement) float64 { return m.cpu },
	} {
		cells = append(cells, fmt.Sprintf("%.0f / %.0f", sorted(0, of)[middle], sorted(1, of)[middle]))
	}
	rates, rounds := sorted(0, rate), sorted(1, func(m measurement) float64 { return m.rounds })
	return fmt.Sprintf("%s | %.2f | %.0f %%", strings.Join(cells, " | "), rounds[middle], 50*(rates[len(rates)-1]-rates[0])/rates[middle])
}

// measure runs a query in a loop on each connection. The connections must be to the last node.
func measure(b *testing.B, nodes []*process.Node, conns []*pgx.Conn, sql string, length time.Duration) measurement {
	rounds := func() float64 { return nodes[len(nodes)-1].Metric("millrace_strict_rounds_total") }
	roundsBefore := rounds()
	cpuBefore, began := cpuTime(b, nodes), time.Now()
	latencies := make([][]time.Duration, len(conns))
	var clients sync.WaitGroup
	for i, conn := range conns {
		clients.Go(func() {
			for at := time.Now(); len(latencies[i]) == 0 || at.Sub(began) < length; at = time.Now() {
				var v int64
				if err := conn.QueryRow(context.Background(), sql, 1+rand.Int64N(costRows)).Scan(&v); err != nil {
					b.Error(err)
					return
				}
				latencies[i] = append(latencies[i], time.Since(at))
			}
		})
	}
	if clients.Wait(); b.Failed() {
		b.FailNow()
	}
	took, cpu := time.Since(began), cpuTime(b, nodes)-cpuBefore
	all := slices.Concat(latencies...)
	slices.Sort(all)
	reads := float64(len(all))
	return measurement{
		p50: all[len(all)/2].Seconds() * 1e6, p99: all[len(all)*99/100].Seconds() * 1e6,
		rate: reads / took.Seconds(), cpu: cpu.Seconds() * 1e6 / reads, rounds: (rounds() - roundsBefore) / reads,
	}
}

// startWriters updates random rows until stop is called.
func startWriters(b *testing.B, n *process.Node) (stop func()) {
	stopped, cancel := context.WithCancel(b.Context())
	var writers sync.WaitGroup
	for range 2 {
		conn := connect(b, n.URL(), "session")
		writers.Go(func() {
			for stopped.Err() == nil {
				if _, err := conn.Exec(context.Background(), "UPDATE t SET v = v + 1 WHERE k = $1", 1+rand.Int64N(costRows)); err != nil {
					b.Error(err)
					return
				}
				time.Sleep(writeEvery)
			}
		})
	}
	return func() {
		cancel()
		writers.Wait()
	}
}

// cpuTime returns the user and system time of the nodes, in Linux's steps of 10 ms.
func cpuTime(b *testing.B, nodes []*process.Node) (total time.Duration) {
	for _, n := range nodes {
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", n.PID()))
		check(b, err)
		for _, field := range strings.Fields(string(stat[strings.LastIndexByte(string(stat), ')')+1:]))[11:13] {
			steps, err := strconv.Atoi(field)
			check(b, err)
			total += time.Duration(steps) * 10 * time.Millisecond
		}
	}
	return total
}
