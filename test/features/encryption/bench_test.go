package encryption

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/test/kit/process"
)

// BenchmarkCost reports the speed of an encrypted node relative to an unencrypted one, as the median of pairs that alternate:
//
//	make bench-encryption
func BenchmarkCost(b *testing.B) {
	for _, memory := range []string{"6GiB", "1GiB"} { // with and without a cache of decrypted values
		b.Run(memory, func(b *testing.B) { benchmarkCost(b, "--memory="+memory) })
	}
}

func benchmarkCost(b *testing.B, memory string) {
	nodes := []*process.Node{process.Start(b, memory), process.Start(b, memory, writeKeys(b, filepath.Join(b.TempDir(), "key"), "1"))}
	const pairs = 41
	compare := func(name string, work func(*process.Node)) {
		var ratios []float64
		for pair := range pairs {
			var took [2]float64
			for _, i := range []int{pair % 2, 1 - pair%2} {
				began := time.Now()
				work(nodes[i])
				took[i] = time.Since(began).Seconds()
			}
			ratios = append(ratios, took[0]/took[1])
		}
		slices.Sort(ratios)
		b.ReportMetric(ratios[pairs/2], name)
	}
	records := make([][]byte, 300_000)
	for i := range records {
		records[i] = fmt.Appendf(nil, `{"n":%d,"kind":"kind-%d","note":"%016x%016x%016x%016x"}`, rand.IntN(1e6), i%20, rand.Uint64(), rand.Uint64(), rand.Uint64(), rand.Uint64())
	}
	for _, n := range nodes {
		n.SQL("CREATE STREAM s (n BIGINT, kind TEXT, note TEXT) WITH (seal_after = 'never')")
	}
	compare("appends", func(n *process.Node) { send(b, n, records) })
	for _, n := range nodes { // sealing all those records would take many minutes
		n.SQL("TRUNCATE s")
		for range 8 {
			send(b, n, records)
		}
	}
	scans := func(of string) {
		awaitRest(b, nodes)
		compare("sum-"+of, func(n *process.Node) { n.SQL("SELECT kind, sum(n) FROM s GROUP BY 1") })
		compare("text-"+of, func(n *process.Node) { n.SQL("SELECT count(*) FROM s WHERE note LIKE '%abcd%'") })
	}
	scans("unsealed")
	for _, n := range nodes {
		n.SQL("ALTER STREAM s SET (seal_after = '1 second')")
	}
	scans("sealed")
}

func send(b *testing.B, n *process.Node, records [][]byte) {
	c, err := client.Dial(b.Context(), []string{n.GRPC})
	must(b, err)
	defer c.Close()
	p, err := c.Producer(b.Context(), "s")
	for i := 0; i < len(records) && err == nil; i++ {
		err = p.Send(b.Context(), nil, records[i], nil)
	}
	must(b, err)
	must(b, p.Close(b.Context()))
}

// awaitRest waits until the nodes have used little CPU time for a while.
func awaitRest(b *testing.B, nodes []*process.Node) {
	for before, ticks := 0, time.Tick(6*time.Second); ; <-ticks {
		used := 0 // hundredths of a second
		for _, n := range nodes {
			stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", n.PID()))
			must(b, err)
			user, err := strconv.Atoi(strings.Fields(string(stat))[13])
			must(b, err)
			used += user
		}
		if used-before < 50 {
			return
		}
		before = used
	}
}
