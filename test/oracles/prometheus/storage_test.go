package prometheus

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/cespare/xxhash/v2"

	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/test/kit/process"
)

// fingerprint describes the stream metrics as each kind of reader sees it.
func fingerprint(t *testing.T, n *process.Node) string {
	at := []string{"time", strconv.Itoa(epoch + 3000)}
	records := strings.Split(run(n.Program, "read", "metrics", "--addr", n.GRPC), "\n")
	slices.Sort(records)
	return strings.Join([]string{
		api(n.HTTP).query(`sum by (mode) (sum_over_time(cpu_3_seconds_total[1h]))`, at...),
		api(n.HTTP).query(`sum(count_over_time(http_2_requests_total{status!~"[12].*"}[1h]))`, at...),
		rows(n.URL(), "SELECT count(*), count(DISTINCT labels), sum(value), sum(extract(epoch FROM time) * length(name)) FROM metrics"),
		rows(n.URL(), "SELECT count(*), sum(value) FROM metrics WHERE name LIKE 'cpu%' AND labels->>'mode' = 'user' AND time > '2023-11-14 22:15Z'"),
		fmt.Sprint(len(records), " records ", xxhash.Sum64String(strings.Join(records, "\n"))),
	}, "\n")
}

func awaitSealed(t *testing.T, n *process.Node, samples int) {
	t.Helper()
	process.Eventually(t, func() error {
		if size := diskBytes(t, n) / float64(samples); size > 2 {
			return fmt.Errorf("%.1f bytes per sample", size)
		}
		return nil
	})
}

// Followers build no series files, so they get small only by fetching the primary's. They still index the newest samples, for a failover.
func TestFollowersFetchSeriesFiles(t *testing.T) {
	testsize.Slow(t)
	t.Parallel()
	const series, scrapes = 3000, 30
	first := process.StartWithShortIntervals(t, "--partitions", "1", "--pprof")
	nodes := []*process.Node{first, process.StartWithShortIntervals(t, "--join", first.Gossip, "--name", "n2", "--pprof")}
	nodes = append(nodes, process.StartWithShortIntervals(t, "--join", first.Gossip, "--name", "n3", "--pprof"))
	first.AwaitInSync(3)
	f := newFleet(series)
	for _, to := range []int{scrapes, 2 * scrapes} {
		f.load(t, to-scrapes, to, api(first.HTTP))
		for _, n := range nodes {
			process.Eventually(t, func() error {
				if size := n.StoredBytes("log/batches/metrics"); size == 0 || size > 1000*to { // stubs take 300 bytes for each scrape
					return fmt.Errorf("a node stores %d bytes of batches for %d scrapes", size, to)
				}
				return nil
			})
		}
	}
	f.load(t, 2*scrapes, 2*scrapes+1, api(first.HTTP))
	want := fingerprint(t, first)
	first.Stop()
	check(t, "after a failover", fingerprint(t, nodes[1]), want)
}

// TestSealedSamples compares with what the readers saw before the log became quiet, when its rows came from the JSON decoder.
func TestSealedSamples(t *testing.T) {
	t.Parallel()
	const series, scrapes = 3000, 50
	n := process.Start(t, "--partitions", "2")
	newFleet(series).load(t, 0, scrapes, api(n.HTTP))
	want := fingerprint(t, n)
	if !strings.Contains(want, "\n1800\n150000|") || !strings.Contains(want, "\n150000 records") {
		t.Fatal(want)
	}
	awaitSealed(t, n, series*scrapes)
	n.Restart()
	before := api(n.HTTP).gauge(t, "millrace_series_read_bytes_total")
	api(n.HTTP).expect(t, 600, `count(http_3_requests_total{instance="host-0-1:9100"})`, "10")
	if read := api(n.HTTP).gauge(t, "millrace_series_read_bytes_total") - before; read == 0 || read > diskBytes(t, n)/15 {
		t.Errorf("a query over ten series read %v of %v bytes", read, diskBytes(t, n))
	}
	check(t, "sealed", fingerprint(t, n), want)
	n.SQL("CREATE MATERIALIZED VIEW total AS SELECT count(*) AS n, sum(value) AS v FROM metrics")
	awaitRows(t, n, "TABLE total", rows(n.URL(), "SELECT count(*), sum(value) FROM metrics"))

	run(n.Program, "cluster", "grow", "--partitions", "3", "--widen", "--addr", n.GRPC)
	backup, restored := t.TempDir(), process.New(t)
	t.Log(run(n.Program, "backup", backup, "--addr", n.GRPC), run(n.Program, "restore", backup, "--data", restored.Dir))
	restored.Restart()
	check(t, "widened and restored", fingerprint(t, restored), want)

	eraseSamples(t, restored)

	n.SQL("DROP MATERIALIZED VIEW total; ALTER STREAM metrics ADD COLUMN note TEXT")
	check(t, "with another column", fingerprint(t, n), want)
	n.SQL("ALTER STREAM metrics DROP COLUMN note")
	check(t, "without that column", fingerprint(t, n), want)

	restored.SQL("TRUNCATE metrics")
	api(restored.HTTP).write(t, "after 0=1")
	api(restored.HTTP).expect(t, 100, `{__name__=~".+"}`, "after 1")
	api(restored.HTTP).expectData(t, `["__name__"]`, "labels")
}

// eraseSamples erases a sealed series and one that is still in memory.
func eraseSamples(t *testing.T, n *process.Node) {
	a := api(n.HTTP)
	a.write(t, "recent 500=1")
	a.expect(t, 600, "recent", "recent 1")
	const others = `sum(count_over_time(http_3_requests_total{instance!="host-0-1:9100"}[1h]))`
	want := a.query(others, "time", strconv.Itoa(epoch+600))
	n.SQL("ERASE FROM metrics WHERE name = 'recent' OR labels->>'instance' = 'host-0-1:9100'")
	expectErased := func() {
		t.Helper()
		a.expect(t, 600, `recent or {instance="host-0-1:9100"}`, "")
		a.expect(t, 600, others, want)
		a.expectData(t, "[]", "series", "match[]", "recent")
	}
	expectErased()
	process.Eventually(t, func() error { return matches("the erasure", n.Show("SHOW ERASURES")[0]["state"], "succeeded") })
	expectErased()
	n.Restart()
	expectErased()
}

func TestArchivedSamples(t *testing.T) {
	t.Parallel()
	n := process.StartWithShortIntervals(t, "--partitions", "1")
	t.Log(run(n.Program, "cluster", "archive", t.TempDir(), "--addr", n.GRPC))
	newFleet(2000).load(t, 0, 50, api(n.HTTP))
	want := fingerprint(t, n)
	n.SQL("ALTER STREAM metrics SET (local_retention = '0')")
	process.Eventually(t, func() error {
		s := n.Show("SHOW STREAMS")[0]
		if len(s["local_bytes"]) >= len(s["bytes"]) {
			return fmt.Errorf("not evicted: %v", s)
		}
		return nil
	})
	n.Restart()
	check(t, "archived", fingerprint(t, n), want)
}
