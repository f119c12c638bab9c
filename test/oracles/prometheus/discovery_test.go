package prometheus

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/millrace/millrace/test/kit/process"
)

func TestAgentDiscoversByHTTP(t *testing.T) {
	t.Parallel()
	n, dir := process.Start(t), t.TempDir()
	a := api(n.HTTP)
	address, set := exporter(t, "m 1\n")
	var instance atomic.Value // of the only target; "fail" and "hang" are faults
	var failures atomic.Int64
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		for instance.Load() == "hang" && r.Context().Err() == nil {
			time.Sleep(10 * time.Millisecond)
		}
		name := instance.Load()
		if name == "fail" {
			failures.Add(1)
			w.WriteHeader(http.StatusBadGateway)
		}
		fmt.Fprintf(w, `[{"targets": [%q], "labels": {"__meta_name": %q}}]`, address, name)
	}))
	t.Cleanup(server.Close)
	configure := func(static string) string {
		return writeFile(t, dir, "prometheus.yml", fmt.Sprintf(`global: {scrape_interval: 200ms}
scrape_configs:
- job_name: j
  http_sd_configs: [{url: %q, refresh_interval: 100ms}]
  static_configs: [{targets: [%q], labels: {__meta_name: %s}}]
  relabel_configs: [{source_labels: [__meta_name], target_label: instance}]`, server.URL, address, static))
	}
	args := []string{"agent", "--addr", n.GRPC, "--data", dir, "--scrape", configure("s1")}
	for name, want := range map[string]string{"fail": "status 502", "a": "job j: 2 targets"} {
		instance.Store(name)
		if got := run(process.Binary(t), append(args, "check")...); !strings.Contains(got, want) {
			t.Error(got)
		}
	}
	instance.Store("a")
	agent := launch(t, process.Binary(t), args...)
	const all = "sum by (instance) (m)"
	a.await(t, all, `{instance="a"} 1; {instance="s1"} 1`)
	instance.Store("b")
	a.await(t, all, `{instance="b"} 1; {instance="s1"} 1`)

	// The target outlasts an outage of discovery, and a reload during it.
	failures.Store(0)
	instance.Store("fail")
	process.Eventually(t, func() error { return matches("failed", fmt.Sprint(failures.Load() > 1), "true") })
	a.awaitList(t, "jobs", "health targets lastError", "down 2 http_sd_configs: "+server.Listener.Addr().String()+": status 502 Bad Gateway")
	configure("s2")
	must(t, agent.Cmd.Process.Signal(syscall.SIGHUP))
	a.await(t, `count(m{instance="s2"})`, "1")
	set("m 2\n")
	a.await(t, all, `{instance="b"} 2; {instance="s2"} 2`)

	// After a restart, slow discovery neither delays the static target nor ends the series of the other.
	agent.Stop(syscall.SIGTERM)
	instance.Store("hang")
	set("m 3\n")
	launch(t, process.Binary(t), args...)
	a.await(t, all, `{instance="b"} 2; {instance="s2"} 3`)
	instance.Store("b")
	a.await(t, all, `{instance="b"} 3; {instance="s2"} 3`)
	// Only the end of a target marks up as stale. A scrape that times out on a busy machine marks the other series too.
	awaitRows(t, n, "SELECT DISTINCT labels->>'instance' FROM metrics WHERE value IS NULL AND name = 'up' ORDER BY 1", "a; s1")
}
