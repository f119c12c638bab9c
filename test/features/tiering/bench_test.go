package tiering_test

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/test/kit/fakes3"
	"github.com/millrace/millrace/test/kit/process"
)

var historyMiB = flag.Int("tiering.mib", 200, "MiB of records that BenchmarkTieredStorage appends")

// logBytes returns the size of a node's log store. Its WAL files are preallocated, and do not depend on the history.
func logBytes(t testing.TB, n *process.Node) (size int64) {
	for _, name := range filesIn(t, filepath.Join(n.Dir, "log"), "") {
		if info, err := os.Stat(name); err == nil && filepath.Ext(name) != ".log" {
			size += info.Size()
		}
	}
	return size
}

// BenchmarkTieredStorage passes a history through three nodes whose archive has a latency of 50 ms. It then reads the history, queries a hundredth of
// it, backs it up, computes a view from it and replaces a node. Run it with -benchtime 1x.
func BenchmarkTieredStorage(b *testing.B) {
	r := newRig(b, "--replicas", "3")
	r.s3.SpillTo(b.TempDir())
	r.s3.Set(fakes3.Faults{Delay: 50 * time.Millisecond})
	nodes := []*process.Node{r.Node}
	join := func() {
		n := newNode(b, "--name", fmt.Sprint("n", len(nodes)+1), "--join", r.Gossip)
		n.Restart()
		nodes = append(nodes, n)
	}
	join()
	join()
	r.run(0, "cluster", "archive", r.s3.URL(), "--addr", r.GRPC)
	const parts = 100
	var peak int64
	var times []string // of the beginning of each part
	for range parts {
		times = append(times, time.Now().UTC().Format(time.RFC3339Nano))
		r.produce(*historyMiB * perMiB / parts &^ 1)
		for _, n := range nodes {
			peak = max(peak, logBytes(b, n))
		}
	}
	r.awaitEviction()
	b.ReportMetric(float64(peak)/1e6, "peak-log-MB")

	before := r.s3.RangedBytes.Load()
	r.SQL("SELECT count(pad) FROM events WHERE _time >= '%s' AND _time < '%s'", times[parts/2], times[parts/2+1])
	part := r.s3.RangedBytes.Load() - before
	began := time.Now()
	r.consume(r.kafka(kgo.ConsumeTopics("events")), 0, r.records)
	b.ReportMetric(float64(r.stream("bytes"))/1e6/time.Since(began).Seconds(), "cold-MB/s")
	result := r.backup(r.s3.URL())
	b.ReportMetric(100*float64(part)/float64(result.Bytes), "%-fetched-for-1%")
	b.ReportMetric(float64(result.Written)/1e6, "backup-MB")

	b.ReportMetric(float64(r.latencyDuringBackfill().Microseconds())/1000, "live-p99-ms")

	began = time.Now()
	join()
	r.run(0, "cluster", "drain", "n3", "--addr", r.GRPC)
	b.ReportMetric(time.Since(began).Seconds(), "replace-s")
	b.ReportMetric(float64(logBytes(b, nodes[3]))/1e6, "copied-MB")
}

// latencyDuringBackfill returns the 99th percentile of the time from an INSERT to its change in a view, while another view reads the whole history.
func (r *rig) latencyDuringBackfill() time.Duration {
	r.SQL("CREATE STREAM other (id BIGINT); CREATE MATERIALIZED VIEW others AS SELECT count(*) AS n FROM other")
	c, err := client.Dial(r.t.Context(), []string{r.GRPC})
	if err != nil {
		r.t.Fatal(err)
	}
	defer c.Close()
	r.SQL("CREATE MATERIALIZED VIEW totals AS SELECT count(pad) AS n, sum(id) AS ids FROM events")
	var latencies []time.Duration
	var sent time.Time
	for change, err := range c.Subscribe(r.t.Context(), "others") {
		if err != nil {
			r.t.Fatal(err)
		}
		if len(change.Rows) == 0 {
			continue
		}
		if !sent.IsZero() {
			latencies = append(latencies, time.Since(sent))
		}
		if len(latencies)%20 == 19 && !slices.ContainsFunc(r.Show("SHOW VIEWS"), func(v map[string]string) bool { return v["state"] != "live" }) {
			break
		}
		sent = time.Now()
		if _, err := c.Exec(r.t.Context(), "INSERT INTO other VALUES (1)"); err != nil {
			r.t.Fatal(err)
		}
	}
	r.Await("SELECT * FROM totals", r.total())
	slices.Sort(latencies)
	return latencies[len(latencies)*99/100]
}
