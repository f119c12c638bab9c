package prometheus

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/prompb"

	"github.com/millrace/millrace/record/sample"
	"github.com/millrace/millrace/test/kit/poll"
	"github.com/millrace/millrace/test/kit/process"
)

func importCommand(t *testing.T, n *process.Node, from api, state string, args ...string) *exec.Cmd {
	return exec.CommandContext(t.Context(), process.Binary(t), append([]string{"metrics", "import", "http://" + string(from), "--addr", n.GRPC, "--state", state}, args...)...)
}

// expectImport runs an import, whose output must contain each wanted text.
func expectImport(t *testing.T, cmd *exec.Cmd, want ...string) {
	t.Helper()
	out, err := cmd.CombinedOutput()
	for _, text := range want {
		if !bytes.Contains(out, []byte(text)) {
			t.Fatalf("%v: %v\n got: %s\nwant: %s", cmd.Args[1:], err, out, text)
		}
	}
}

func rfc3339(seconds int64) string { return time.Unix(seconds, 0).UTC().Format(time.RFC3339) }

// front is a proxy for Prometheus. It passes each response of remote read through a function.
func front(t *testing.T, to api, filter func(body []byte) io.Reader) api {
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: string(to)})
	proxy.ErrorHandler = func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) }
	proxy.ModifyResponse = func(resp *http.Response) error {
		if !strings.HasSuffix(resp.Request.URL.Path, "/read") {
			return nil
		}
		defer resp.Body.Close()
		body, err := io.ReadAll(resp.Body)
		resp.Body, resp.ContentLength = io.NopCloser(filter(body)), -1
		resp.Header.Del("Content-Length")
		return err
	}
	server := httptest.NewServer(proxy)
	t.Cleanup(server.Close)
	return api(server.Listener.Addr().String())
}

// A node serves remote read too, so this test needs no Prometheus.
func TestImport(t *testing.T) {
	t.Parallel()
	n, state := process.Start(t), t.TempDir()
	a := api(n.HTTP)
	a.write(t, `m{k="a"} 0=1 15=stale 30=NaN 9000000=4`, `m{k="b"} 20=2`, `other 20=3`)
	expectImport(t, importCommand(t, n, a, state, "--stream", "copy", "--match", "m", "--end", rfc3339(epoch+30)), "imported 3 samples into copy", "are late")
	a.expect(t, 15, `{__name__=~".+"}`, "", "stream", "copy")
	expectImport(t, importCommand(t, n, a, state, "--stream", "copy", "--match", "m"), "resuming", "imported 2 samples")
	expectImport(t, importCommand(t, n, a, state, "--stream", "copy", "--match", "m"), "imported 0 samples")
	a.expect(t, 9000000, `{__name__=~".+"}[1y]`, `m{k="a"} 0=1 30=NaN 9e+06=4; m{k="b"} 20=2`, "stream", "copy")
	awaitRows(t, n, "SELECT count(*), count(value) FROM copy", "5|4")

	// The stream's watermark is now far ahead of these samples.
	n.SQL("ALTER STREAM copy SET (retention = '1 day')")
	expectImport(t, importCommand(t, n, a, t.TempDir(), "--stream", "copy", "--match", "other", "--start", "2023-11-14"), "retention of 1d", "imported 1 samples")
	a.expect(t, 20, "other", "other 3", "stream", "copy")
	awaitRows(t, n, "SELECT count(*) FROM copy", "6")

	n.SQL("CREATE STREAM plain (a TEXT); ALTER STREAM metrics SET (retention_bytes = '1 GB')")
	damaged := t.TempDir()
	writeFile(t, damaged, "state.json", "{")
	for want, cmd := range map[string]*exec.Cmd{
		"belongs to the import of":   importCommand(t, n, a, state, "--stream", "copy"),
		"is not a metrics stream":    importCommand(t, n, a, state, "--stream", "plain"),
		"the option retention_bytes": importCommand(t, n, a, state),
		"--end is in the future":     importCommand(t, n, a, state, "--end", "2200-01-01"),
		"expected a time":            importCommand(t, n, a, state, "--start", "yesterday"),
		"without /api/v1":            importCommand(t, n, a+"/api/v1", state),
		"cannot read":                importCommand(t, n, a, damaged, "--stream", "copy"),
	} {
		if expectImport(t, cmd, want); cmd.ProcessState.Success() {
			t.Errorf("%s: the command succeeded", want)
		}
	}
}

func TestSystemImportSurvivesInterruptions(t *testing.T) {
	reference, _, _ := startPrometheus(t, "storage: {tsdb: {out_of_order_time_window: 10y}}", "--storage.tsdb.retention.time", "10y")
	const series, scrapes = 1000, 300
	f := newFleet(series)
	for i := range int64(scrapes) {
		must(t, f.scrape(epoch*1000+i*60_000, reference))
	}
	var requests atomic.Int64
	from := front(t, reference, func(body []byte) io.Reader {
		if len(body) > 100_000 && requests.Add(1)%3 == 0 {
			return io.MultiReader(bytes.NewReader(body[:len(body)/2]), strings.NewReader("an error that Prometheus 2 appends"))
		}
		return bytes.NewReader(body)
	})
	n, state := process.Start(t), t.TempDir()
	saved := func() []byte {
		text, _ := os.ReadFile(filepath.Join(state, "state.json")) // it is missing at first
		return text
	}
	for i, signal := range []syscall.Signal{syscall.SIGKILL, syscall.SIGINT, syscall.SIGKILL, syscall.SIGKILL, syscall.SIGKILL, syscall.SIGKILL} {
		before, cmd := saved(), importCommand(t, n, from, state)
		must(t, cmd.Start())
		poll.Until(t, "the import makes progress", func() bool { return !bytes.Equal(saved(), before) })
		time.Sleep(time.Duration(i*i) * time.Millisecond) // so that the saved batches are unsent, in flight or acknowledged
		must(t, cmd.Process.Signal(signal))
		if cmd.Wait() == nil && i == 0 {
			t.Fatal("the import ended before it was interrupted")
		}
		switch i {
		case 2:
			n.Kill()
			n.Restart()
		case 3:
			n.SQL("ALTER STREAM metrics SET (partitions = 37)")
		}
	}
	expectImport(t, importCommand(t, n, from, state), "the history is complete")
	const counts = "SELECT count(*), count(DISTINCT (name, labels, time)) FROM metrics"
	awaitRows(t, n, counts, fmt.Sprintf("%d|%[1]d", series*scrapes))
	for _, query := range []string{`sum_over_time({__name__="http_0_requests_total"}[1d])`, `{__name__=~"cpu_1_.*|memory_9_.*"}[1d]`} {
		_, err := compare(api(n.HTTP), reference, "query", "query", query, "time", strconv.Itoa(epoch+scrapes*60))
		must(t, err)
	}
}

// A load balancer sends the request for the configuration to one server, and the reads to another.
func TestSystemImportThroughLoadBalancer(t *testing.T) {
	var servers []*httputil.ReverseProxy
	for _, external := range []string{"{replica: a}", "{replica: b}"} {
		server, _, _ := startRelease(t, "prometheus", "{global: {external_labels: "+external+"}, storage: {tsdb: {out_of_order_time_window: 10y}}}")
		server.write(t, `a{replica="own"} 0=1`, `m 0=1 9000=2`)
		servers = append(servers, httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: string(server)}))
	}
	n := process.Start(t)
	for i, pair := range [][2]int{{0, 1}, {0, 0}} {
		balancer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if strings.HasSuffix(r.URL.Path, "/read") {
				servers[pair[1]].ServeHTTP(w, r)
			} else {
				servers[pair[0]].ServeHTTP(w, r)
			}
		}))
		defer balancer.Close()
		stream, want := fmt.Sprint("copy", i), "several servers answer"
		if pair[0] == pair[1] {
			want = "imported 3 samples"
		}
		expectImport(t, importCommand(t, n, api(balancer.Listener.Addr().String()), t.TempDir(), "--stream", stream), want)
		awaitRows(t, n, "SELECT count(*) FROM "+stream+" WHERE name = 'm' AND labels ? 'replica'", "0")
	}
}

func TestSystemImportOfSpecialSeries(t *testing.T) {
	reference, _, _ := startPrometheus(t, "{global: {external_labels: {env: prod, dc: a.b}}, storage: {tsdb: {out_of_order_time_window: 10y}}}")
	// Prometheus's windows of two hours end 6400 seconds after the epoch.
	req := samples(t, "wait ", `m 0=1 6399=2 6400=3 6401=stale 6500=NaN 6600=+Inf`, `m{env="prod"} 0=4`, `m{env="test"} 0=5`, `m{dc="a.b",env="prod"} 0=6`, `m{dc="aXb"} 0=7`, `{"a.b","c d"="é\""} 0=8`)
	for i, count := range []int64{2, 4, 1, 0, 3} {
		h := &histogram.Histogram{Count: uint64(2 * count), Sum: 10, PositiveSpans: []histogram.Span{{Offset: 1, Length: 2}}, PositiveBuckets: []int64{count, 0}}
		if count == 0 {
			h = &histogram.Histogram{Sum: sample.Stale()}
		}
		req.Timeseries[0].Histograms = append(req.Timeseries[0].Histograms, prompb.FromIntHistogram((epoch+6300+60*int64(i))*1000, h))
	}
	must(t, reference.send("", req))
	reference.write(t, "m 100=9")
	n := process.Start(t)
	n.SQL(`CREATE STREAM keyed (time TIMESTAMPTZ, name TEXT, value DOUBLE PRECISION, labels JSONB, type TEXT, unit TEXT, service TEXT, host TEXT, resource JSONB) WITH (key = 'name')`)
	own := api(n.HTTP)
	for _, stream := range []string{"metrics", "keyed"} {
		expectImport(t, importCommand(t, n, reference, t.TempDir(), "--stream", stream), "imported 17 samples", `external labels {dc="a.b", env="prod"} are not stored`)
		for _, query := range []string{`{__name__=~".+"}`, "increase(wait[5m])", "resets(wait[5m])", "histogram_quantile(0.5, wait)", "count_over_time(m[1d])"} {
			_, err := compare(own, reference, "query_range", "query", query, "start", strconv.Itoa(epoch), "end", strconv.Itoa(epoch+7000), "step", "10", "stream", stream)
			must(t, err)
		}
	}
	awaitRows(t, n, "SELECT count(*) FROM keyed WHERE name = 'm'", "11")
	expectImport(t, importCommand(t, n, reference, t.TempDir(), "--stream", "labeled", "--external-labels", "--match", `m{env="test"}`), "imported 1 samples")
	own.expect(t, 0, "m", `m{dc="a.b",env="test"} 5`, "stream", "labeled")
	expectImport(t, importCommand(t, n, reference, t.TempDir(), "--stream", "own", "--match", `m{env="prod"}`), "imported 2 samples")
	own.expect(t, 0, "m", `m{dc="a.b",env="prod"} 6; m{env="prod"} 4`, "stream", "own")
}
