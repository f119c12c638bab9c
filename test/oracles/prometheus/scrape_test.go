package prometheus

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/millrace/millrace/cmd/agent/scrape"
	"github.com/millrace/millrace/test/kit/process"
)

// exporter serves a text that the test can change. An empty one is an error.
func exporter(t *testing.T, text string) (address string, set func(string)) {
	var current atomic.Value
	current.Store(text)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "text/plain; version=0.0.4")
		if current.Load() == "" {
			w.WriteHeader(http.StatusInternalServerError)
		}
		user, password, _ := r.BasicAuth()
		fmt.Fprintf(w, "%srequest{url=%q,login=\"%s:%s\"} 1\n", current.Load(), r.URL, user, password)
	}))
	t.Cleanup(server.Close)
	return server.Listener.Addr().String(), func(text string) { current.Store(text) }
}

const exposition = `# HELP jobs_total Jobs "done".
# TYPE jobs_total counter
jobs_total{job="own",exported_job="older"} 3
debug_cache 1
# TYPE wait histogram
wait_bucket{le="1"} 1
wait_bucket{le="+Inf"} 2
wait_sum 3
wait_count 2
`

// scrapeConfig has the address of an exporter and a directory as its arguments.
const scrapeConfig = `global: {scrape_interval: 200ms, evaluation_interval: 1m}
scrape_configs:
- job_name: static
  metrics_path: /probe
  params: {module: [a, b]}
  basic_auth: {username: u, password: p}
  static_configs: [{targets: [web-1, skipped], labels: {env: prod}}]
  relabel_configs:
  - {source_labels: [__address__], regex: skipped, action: drop}
  - {source_labels: [__address__], target_label: __param_target}
  - {source_labels: [__param_target], target_label: instance}
  - {target_label: __address__, replacement: "%[1]s"}
  metric_relabel_configs: [{source_labels: [__name__], regex: debug_.*, action: drop}]
- job_name: files
  honor_labels: true
  file_sd_configs: [{files: ["%[2]s/*.json"]}]
- job_name: limited
  sample_limit: 2
  static_configs: [{targets: ["%[1]s"], labels: {instance: x}}]
`

func startAgent(t *testing.T, n *process.Node, config string) {
	launch(t, process.Binary(t), "agent", "--addr", n.GRPC, "--data", t.TempDir(), "--scrape", writeFile(t, t.TempDir(), "prometheus.yml", config))
}

func TestAgentScrapes(t *testing.T) {
	t.Parallel()
	n, dir := process.Start(t), t.TempDir()
	a := api(n.HTTP)
	address, set := exporter(t, exposition)
	startAgent(t, n, strings.Replace(fmt.Sprintf(scrapeConfig, address, dir), "global: {", "global: {external_labels: {env: other}, ", 1))
	a.await(t, "up", `up{env="other",instance="x",job="limited"} 0; up{env="prod",instance="web-1",job="static"} 1`)
	a.await(t, "sum by (url, login) (request)", `{login="u:p",url="/probe?module=a&module=b&target=web-1"} 1`)
	a.await(t, "jobs_total or debug_cache", `jobs_total{env="prod",exported_exported_job="own",exported_job="older",instance="web-1",job="static"} 3`)
	a.expectData(t, `{"jobs_total":[{"type":"counter","help":"Jobs \"done\".","unit":""}]}`, "metadata")

	targets := writeFile(t, dir, "a.json", `[{"targets": ["`+address+`"], "labels": {"instance": "f"}}]`)
	a.await(t, `jobs_total{instance="f"}`, `jobs_total{env="other",exported_job="older",instance="f",job="own"} 3`)
	must(t, os.Remove(targets))
	a.await(t, `{instance="f"}`, "")

	set("other 1\n")
	a.await(t, `sum by (__name__) ({__name__=~"jobs_total|other|up",job="static"})`, "other 1; up 1")
	set("")
	a.await(t, `sum by (__name__) ({__name__=~"other|up"})`, "up 0")
	awaitRows(t, n, "SELECT count(DISTINCT _partition) FROM metrics WHERE labels->>'job' = 'static'", "1")
}

func TestScrapeConfigMistakes(t *testing.T) {
	t.Parallel()
	for job, want := range map[string]string{
		"consul_sd_configs: [{}]":                                         `job "j": line 3: consul_sd_configs is not supported`,
		"dns_sd_configs: [{names: [a], type: A}]":                         "the type A needs a port",
		"dns_sd_configs: [null]":                                          "names must have a name",
		"http_sd_configs: [{url: a}]":                                     "url must begin with",
		"http_sd_configs: [{uri: a}]":                                     "the key uri is unknown",
		"kubernetes_sd_configs: [{role: pods}]":                           "role must be pod, service",
		"kubernetes_sd_configs: [{role: node, selectors: [{role: pod}]}]": "has no effect",
		"kubernetes_sd_configs: [{role: pod, bearer_token: t}]":           "require api_server",
		"scrape_intervall: 1s":                                            "the key scrape_intervall is unknown",
		"tls_config: {ca: x, insecure: true}":                             "the key insecure is unknown",
		"scrape_timeout: 2m":                                              "scrape_timeout is longer",
		"static_configs: [{targets: ['http://a/b']}]":                     "must be HOST:PORT",
		"relabel_configs: [{regex: '(', action: keep}]":                   "missing closing )",
		"relabel_configs: [{action: hashmod}]":                            "modulus",
		"tls_config: {ca_file: missing.pem}":                              "missing.pem",
		"static_configs: []\n- job_name: j":                               "job_name of its own",
	} {
		c, err := scrape.Load(writeFile(t, t.TempDir(), "prometheus.yml", "scrape_configs:\n- job_name: j\n  "+job+"\n- job_name: valid"))
		must(t, err)
		if len(c.Failed) != 1 || !strings.Contains(c.Failed[0].Err.Error(), want) || c.Jobs[len(c.Jobs)-1].Name != "valid" {
			t.Errorf("%s: %v", job, c.Failed)
		}
	}
	_, err := scrape.Load(writeFile(t, t.TempDir(), "prometheus.yml", "scrape_configs: [{job_name: j, scrape_timeout: 2m}]"))
	if !strings.Contains(fmt.Sprint(err), "scrape_timeout is longer") {
		t.Errorf("without a valid job: %v", err)
	}
}

func TestAgentIsolatesJobs(t *testing.T) {
	t.Parallel()
	n, dir := process.Start(t), t.TempDir()
	a := api(n.HTTP)
	address, set := exporter(t, "m 1\n")
	configure := func(first, second string) string {
		return writeFile(t, dir, "prometheus.yml", fmt.Sprintf(`global: {scrape_interval: 200ms}
scrape_configs:
- {%s job_name: first, static_configs: [{targets: ['%s']}]}
- {%s job_name: second, static_configs: [{targets: ['%[2]s']}]}`, first, address, second))
	}
	args := []string{"agent", "--addr", n.GRPC, "--data", dir, "--scrape", configure("consul_sd_configs: [],", "")}
	if got := run(process.Binary(t), append(args, "check")...); !strings.Contains(got, `job "first": line 3: consul_sd_configs is not supported`) ||
		!strings.Contains(got, "job second: 1 targets") || !strings.HasSuffix(got, "1 problems") {
		t.Error(got)
	}
	agent := launch(t, process.Binary(t), args...)
	a.await(t, "sum by (job) (m)", `{job="second"} 1`)

	configure("", "relabel_configs: [{regex: '('}],")
	must(t, agent.Cmd.Process.Signal(syscall.SIGHUP))
	a.await(t, "sum by (job) (m)", `{job="first"} 1; {job="second"} 1`)
	set("m 2\n")
	a.await(t, "sum by (job) (m)", `{job="first"} 2; {job="second"} 2`)
}
