package dashboards

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace/millrace/test/kit/process"
)

var (
	costRate       = flag.Int("rate", 100_000, "records per second in BenchmarkCost")
	costDashboards = flag.Int("dashboards", 20, "open dashboards in BenchmarkCost")
	costPeriod     = flag.Duration("period", 20*time.Second, "length of each measurement in BenchmarkCost")
)

var costViews = []string{
	"per_second AS SELECT date_trunc('second', _time) AS at, auction % 4 AS shard, count(*) AS bids, sum(price) AS volume FROM bids GROUP BY 1, 2",
	"per_group AS SELECT auction % 200 AS grp, count(*) AS bids, sum(price) AS volume, max(price) AS highest FROM bids GROUP BY 1",
}

// costPanels has N for the number of the dashboard, so that different dashboards have different queries. All inputs change at every tick.
var costPanels = []string{
	"SELECT sum(bids) + N FROM per_group",
	"SELECT sum(volume) / sum(bids) + N FROM per_group",
	"SELECT sum(bids) + N FROM per_second WHERE at >= $1",
	"SELECT at, shard::text, bids + N FROM per_second",
	"SELECT at, sum(volume) + N FROM per_second GROUP BY at",
	"SELECT grp::text, volume + N FROM per_group ORDER BY volume DESC LIMIT 10",
	"SELECT grp::text, bids + N, volume, highest FROM per_group ORDER BY bids DESC LIMIT 20",
	"SELECT grp % 20 AS lon, grp / 20 AS lat, bids + N FROM per_group",
}

// BenchmarkCost reports the CPU time that open dashboards of eight panels add to a busy node, in percent of a core. In the case "scans", one panel of
// each dashboard reads the whole stream.
func BenchmarkCost(b *testing.B) {
	for _, name := range []string{"different", "same", "scans"} {
		b.Run(name, func(b *testing.B) {
			n := process.Start(b, "--pprof")
			n.SQL("CREATE STREAM bids WITH (source = 'nexmark', kind = 'bid', events = 0, rate = %d)", *costRate)
			for _, view := range costViews {
				n.SQL("CREATE MATERIALIZED VIEW %s", view)
			}
			names := make([]string, *costDashboards)
			for i := range names {
				if names[i] = fmt.Sprint("d", i); name == "same" && i > 0 {
					names[i] = names[0]
					continue
				}
				var panels []string
				for k, query := range costPanels {
					if name == "scans" && k == 0 {
						query = "SELECT sum(price) + N FROM bids"
					}
					panels = append(panels, fmt.Sprintf("PANEL p%d AS (%s)", k, regexp.MustCompile(`\bN\b`).ReplaceAllString(query, strconv.Itoa(i))))
				}
				n.SQL("CREATE DASHBOARD %s WITH (time_range = '5 minutes') (%s)", names[i], strings.Join(panels, ", "))
			}
			for b.Loop() {
				measureCost(b, n, names)
			}
		})
	}
}

// measureCost compares a period with open dashboards with the mean of the periods before and after it.
func measureCost(b *testing.B, n *process.Node, names []string) {
	before := cpuShare(b, n)
	ctx, cancel := context.WithCancel(b.Context())
	var frames atomic.Int64
	var wg sync.WaitGroup
	for _, name := range names {
		events := subscribe(ctx, b, n, "", name)
		wg.Go(func() {
			for {
				_, data, err := readEvent(events)
				if err != nil {
					return
				}
				var f frame
				if json.Unmarshal([]byte(data), &f) != nil || strings.Contains(data, `"error"`) {
					b.Errorf("%s failed: %.300s", name, data)
				}
				frames.Add(1)
			}
		})
	}
	time.Sleep(*costPeriod / 4) // the first two frames measure the cost of the panels
	frames.Store(0)
	during := cpuShare(b, n)
	b.ReportMetric(float64(frames.Load())/float64(len(names))/costPeriod.Seconds(), "frames/s")
	cancel()
	wg.Wait()
	closed := (before + cpuShare(b, n)) / 2
	b.ReportMetric(closed, "%core-closed")
	b.ReportMetric(during-closed, "%core-added")
	b.ReportMetric(0, "ns/op")
}

// cpuShare returns the node's CPU use over one period, in percent of a core.
func cpuShare(b *testing.B, n *process.Node) float64 {
	seconds := func() float64 {
		resp, err := http.Get("http://" + n.HTTP + "/metrics")
		if err != nil {
			b.Fatal(err)
		}
		defer resp.Body.Close()
		text, err := io.ReadAll(resp.Body)
		match := regexp.MustCompile(`(?m)^process_cpu_seconds_total (\S+)`).FindSubmatch(text)
		if err != nil || match == nil {
			b.Fatalf("the metrics lack the CPU time: %v", err)
		}
		total, _ := strconv.ParseFloat(string(match[1]), 64)
		return total
	}
	first, began := seconds(), time.Now()
	time.Sleep(*costPeriod)
	return 100 * (seconds() - first) / time.Since(began).Seconds()
}
