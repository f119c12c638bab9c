//go:build bench

package prometheus

import (
	"flag"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/test/kit/process"
)

var (
	benchSeries  = flag.String("series", "100000,1000000", "numbers of series")
	benchScrapes = flag.Int("scrapes", 120, "samples of each series, 15 seconds apart")
	benchPeer    = flag.Bool("peer", true, "run Prometheus too")
)

// panels are range queries over all scrapes with a step of 15 seconds, unless they have another path.
var panels = []struct{ name, path, query string }{
	{"ten series", "query_range", `rate(http_3_requests_total{instance="host-0-7:9100"}[5m])`},
	{"one host's CPU", "query_range", `sum by (mode) (rate(cpu_1_seconds_total{instance=~"host-0-7:.*"}[1m]))`},
	{"a job's error ratio", "query_range", `sum(rate(http_1_requests_total{job="job-3",status=~"5.."}[5m])) / sum(rate(http_1_requests_total{job="job-3"}[5m]))`},
	{"a job's p99", "query_range", `histogram_quantile(0.99, sum by (le) (rate(http_2_duration_seconds_bucket{job="job-3"}[5m])))`},
	{"top ten of all hosts", "query_range", `topk(10, memory_5_bytes)`},
	{"requests of all hosts", "query_range", `sum by (job) (rate(http_1_requests_total[5m]))`},
	{"instant sum of all hosts", "query", `sum by (cluster) (memory_7_bytes)`},
	{"values of a variable", "label/instance/values", `memory_1_bytes{job="job-3"}`},
}

// TestSystemBench alternates between the servers for each scrape and each query, so that a change in the machine's speed affects both. CPU time
// includes all work until the samples are sealed, or in a block.
func TestSystemBench(t *testing.T) {
	for text := range strings.SplitSeq(*benchSeries, ",") {
		t.Run(text, func(t *testing.T) {
			count, err := strconv.Atoi(text)
			must(t, err)
			total := float64(count * *benchScrapes)
			n := process.Start(t, "--pprof")
			servers := []api{api(n.HTTP)}
			fmt.Printf("\n%d series\n\n| | samples per CPU second | bytes per sample | resident MB |\n|---|---|---|---|\n", count)
			report := func(name string, a api, size float64) {
				fmt.Printf("| %s | %.0f | %.2f | %.0f |\n", name, total/a.gauge(t, cpuSeconds), size/total, a.gauge(t, "process_resident_memory_bytes")/1e6)
			}
			fleets, peerData := []*fleet{newFleet(count)}, ""
			if *benchPeer {
				peer, _, data := startPrometheus(t, "", "--web.enable-admin-api")
				servers, fleets, peerData = append(servers, peer), append(fleets, newFleet(count)), data
			}
			for scrape := range *benchScrapes {
				for i, f := range fleets {
					f.load(t, scrape, scrape+1, servers[i])
				}
			}
			if *benchPeer {
				_, _, err := servers[1].post("/api/v1/admin/tsdb/snapshot", nil, []byte{}) // writes the head as a block
				must(t, err)
				report("Prometheus", servers[1], directoryBytes(filepath.Join(peerData, "snapshots")))
			}
			awaitRest(t, servers[0], 8)
			report("Millrace", servers[0], diskBytes(t, n))
			timePanels(t, servers)
			n.Stop() // frees the files of the write-ahead log that are kept for reuse
			n.Restart()
			fmt.Printf("\nMillrace's log store has %.2f bytes per sample, with batch headers and space that is not reclaimed yet.\n", directoryBytes(filepath.Join(n.Dir, "log"))/total)
		})
	}
}

const cpuSeconds = "process_cpu_seconds_total"

// awaitRest waits until a server has been nearly idle for some seconds.
func awaitRest(t *testing.T, a api, seconds int) {
	second := time.NewTicker(time.Second)
	defer second.Stop()
	for idle, used := 0, 0.0; idle < seconds; idle++ {
		<-second.C
		now := a.gauge(t, cpuSeconds)
		if now-used > 0.1 {
			idle = 0
		}
		used = now
	}
}

func directoryBytes(dir string) (size float64) {
	_ = filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
		if err == nil {
			size += float64(info.Size())
		}
		return nil
	})
	return size
}

// timePanels prints the median time of each panel on each server, after checking that their results agree.
func timePanels(t *testing.T, servers []api) {
	const runs = 21
	fmt.Print("\n| query | Millrace, ms | Prometheus, ms | ratio |\n|---|---|---|---|\n")
	end := strconv.Itoa(epoch + *benchScrapes*scrapeMillis/1000)
	for _, p := range panels {
		params := []string{"query", p.query, "match[]", p.query, "start", strconv.Itoa(epoch), "end", end, "time", end, "step", "15"}
		if _, err := compare(servers[0], servers[len(servers)-1], p.path, params...); err != nil {
			t.Error(err)
		}
		times := make([][]float64, len(servers))
		for i := range runs * len(servers) {
			began, s := time.Now(), i%len(servers)
			_, err := servers[s].get(p.path, params...)
			must(t, err)
			times[s] = append(times[s], time.Since(began).Seconds()*1000)
			slices.Sort(times[s])
		}
		own, peer := times[0][runs/2], times[len(times)-1][runs/2]
		fmt.Printf("| %s | %.1f | %.1f | %.2f |\n", p.name, own, peer, own/peer)
	}
}

// TestSystemBenchChurn replaces all of 100,000 series every five minutes of their time.
func TestSystemBenchChurn(t *testing.T) {
	const live, scrapes = 100_000, 20
	n, f := process.Start(t), newFleet(live)
	fmt.Print("\n| series so far | MB in heads, highest | resident MB, highest |\n|---|---|---|\n")
	var heads, resident float64
	for ; f.generation < 30; f.generation++ {
		a := api(n.HTTP)
		f.load(t, f.generation*scrapes, (f.generation+1)*scrapes, a)
		heads, resident = max(heads, a.gauge(t, `millrace_memory_used_bytes{part="series"}`)), max(resident, a.gauge(t, "process_resident_memory_bytes"))
		if f.generation%10 == 9 {
			fmt.Printf("| %d | %.0f | %.0f |\n", (f.generation+1)*live, heads/1e6, resident/1e6)
			heads, resident = 0, 0
		}
	}
}
