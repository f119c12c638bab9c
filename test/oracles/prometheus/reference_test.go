package prometheus

import (
	"cmp"
	"fmt"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/systems"
)

// dashboardQueries returns queries of the kinds that dashboards for the node exporter and for services have.
func dashboardQueries() (all []string) {
	each := func(selectors, forms []string) {
		for _, s := range selectors {
			for _, f := range forms {
				all = append(all, strings.ReplaceAll(f, "§", s))
			}
		}
	}
	each([]string{
		`node_cpu_seconds_total{mode!="idle"}`, `node_network_receive_bytes_total{device=~"lo|e.*"}`, "node_context_switches_total", "process_cpu_seconds_total",
		`promhttp_metric_handler_requests_total{code!~"5.."}`, `node_disk_written_bytes_total{job="node",missing=""}`,
	}, []string{
		"§", "rate(§[4s])", "irate(§[4s])", "increase(§[20s])", "resets(§[1m])", "sum by (instance) (rate(§[5s]))", "avg without (cpu) (irate(§[5s])) * 100",
		"max_over_time(rate(§[3s])[10s:2s])", "rate(§[5s] offset 3s)", "count(§)", "rate(§[5s]) >= bool 1", "timestamp(§)",
		`rate(§[5s]) * on (instance) group_left (nodename) node_uname_info`, "§ - § @ end()",
	})
	each([]string{"node_load1", "node_memory_MemAvailable_bytes", `node_filesystem_avail_bytes{fstype!~"tmpfs"}`, "up", `go_gc_duration_seconds{quantile="0.5"}`, "scrape_duration_seconds"}, []string{
		"§", "avg_over_time(§[10s])", "min_over_time(§[10s])", "quantile_over_time(0.9, §[10s])", "stddev_over_time(§[10s])", "count_over_time(§[10s])",
		"last_over_time(§[3s])", "changes(§[20s])", "delta(§[5s])", "deriv(§[10s])", "predict_linear(§[10s], 60)", "sum(topk(2, §))", "quantile(0.5, §)",
		"clamp_max(round(§ / 1024), 100)", `label_replace(§, "host", "$1", "instance", "(.*):.*")`, "absent(§) or § * 0", "§ and on (job) up == 1", `count_values("v", sgn(§))`,
	})
	each([]string{"prometheus_http_request_duration_seconds"}, []string{
		"§", "rate(§[10s])", "histogram_quantile(0.9, sum(rate(§[10s])))", "histogram_count(rate(§[10s]))", "histogram_avg(§)", "histogram_fraction(0, 0.1, §)",
		"histogram_quantile(0.99, sum by (le, handler) (rate(§_bucket[10s])))", "rate(§_sum[10s]) / rate(§_count[10s])", "§_bucket",
	})
	return append(all, `{job="node"}`, "time() - node_boot_time_seconds", "scalar(count(up))", "1 - node_memory_MemAvailable_bytes / node_memory_MemTotal_bytes")
}

// TestSystemSameResultsAsPrometheus lets Prometheus scrape a node exporter and itself, and write to a cluster with both versions of the protocol. A third
// stream gets the same history by an import.
func TestSystemSameResultsAsPrometheus(t *testing.T) {
	programs := systems.Install(t, "prometheus3")
	nodes, exporter, dir := process.StartCluster(t, 3), freeAddress(t), t.TempDir()
	flags := []string{"--web.listen-address", exporter, "--collector.disable-defaults"}
	for name := range strings.FieldsSeq("cpu diskstats filefd filesystem loadavg meminfo netdev netstat sockstat stat time uname vmstat") {
		flags = append(flags, "--collector."+name)
	}
	program := launch(t, programs["NODE_EXPORTER"], flags...)
	reference, _, _ := startPrometheus(t, fmt.Sprintf(`
global: {scrape_interval: 1s, scrape_native_histograms: true, always_scrape_classic_histograms: true}
scrape_configs:
- {job_name: node, static_configs: [{targets: ["%s"]}]}
- {job_name: self, file_sd_configs: [{files: ["%s/*.json"]}]}
remote_write:
- {url: "http://%s/api/v1/write", send_native_histograms: true, queue_config: {batch_send_deadline: 200ms}, metadata_config: {send_interval: 2s}}
- {url: "http://%s/api/v1/write?stream=v2", protobuf_message: io.prometheus.write.v2.Request, send_native_histograms: true, queue_config: {batch_send_deadline: 200ms}}
`, exporter, dir, nodes[0].HTTP, nodes[1].HTTP))
	writeFile(t, dir, "self.json", `[{"targets": ["`+string(reference)+`"]}]`)
	start := strconv.FormatInt(time.Now().Unix(), 10)
	scrapes := func(n int) {
		reference.await(t, fmt.Sprintf(`min(sum_over_time(up[1h])) >= bool %d and count(up) == 2`, n), "1")
	}
	scrapes(6)
	nodes[0].Kill()
	scrapes(10)
	nodes[0].Restart()
	program.Kill()
	reference.await(t, "min(up)", "0")
	launch(t, programs["NODE_EXPORTER"], flags...)
	scrapes(18)
	end, own := strconv.FormatInt(time.Now().Unix(), 10), api(nodes[1].HTTP)
	own.await(t, `count(timestamp(up) > 3 + `+end+`) + count(timestamp(up{__stream__="v2"}) > 3 + `+end+`)`, "4")
	nodes[0].AwaitInSync(3)
	expectImport(t, importCommand(t, nodes[1], reference, t.TempDir(), "--stream", "imported", "--end", time.Now().Format(time.RFC3339Nano)), "the history is complete")
	nodes[2].Kill()

	queries := dashboardQueries()
	for _, stream := range []string{"metrics", "v2", "imported"} {
		same := func(path string, params ...string) {
			if size, err := compare(own, reference, path, append(params, "stream", stream, "start", start, "end", end)...); err != nil {
				t.Error(err)
			} else if path == "query_range" && size < 50 {
				t.Errorf("%v has no result", params)
			}
		}
		for _, q := range queries {
			same("query_range", "query", q, "step", "0.7")
			same("query", "query", q, "time", end)
		}
		same("query", "query", `{job=~".+"}[1h]`, "time", end)
		same("series", "match[]", `{job="node"}`)
		same("labels", "match[]", `{job="node"}`)
		same("label/mode/values")
	}
	t.Logf("compared %d queries", len(queries))
	_, err := compare(own, reference, "metadata", "metric", "node_load1")
	must(t, err)

	reader, _, _ := startPrometheus(t, fmt.Sprintf(`remote_read: [{url: "http://%s/api/v1/read", read_recent: true}]`, own))
	_, err = compare(reader, reference, "query", "query", `{job=~".+"}[1h]`, "time", end)
	must(t, err)
	for _, args := range [][]string{{"instant", "--time", end, "sum(up)"}, {"range", "--start", start, "--end", end, "node_load1"}, {"labels", "job"}, {"series", "--match=node_load1"}} {
		promtool := func(a api) string {
			return run(programs["PROMTOOL"], slices.Concat([]string{"query", args[0], "http://" + string(a)}, args[1:])...)
		}
		check(t, fmt.Sprint(args), promtool(own), promtool(reference))
	}
}

func TestSystemOTLPAsInPrometheus(t *testing.T) {
	reference, _, _ := startPrometheus(t, "")
	own := api(process.Start(t).HTTP)
	request, err := os.ReadFile("testdata/otlp.json")
	must(t, err)
	for _, a := range []api{own, reference} {
		status, text, err := a.post("/api/v1/otlp/v1/metrics", http.Header{"Content-Type": {"application/json"}}, request)
		check(t, string(text), fmt.Sprint(status, err), "200 <nil>")
	}
	reference.expect(t, 1, `count({__name__=~".+"})`, "19")
	_, err = compare(own, reference, "query", "query", `{__name__=~".+"}`, "time", strconv.Itoa(epoch+1))
	must(t, err)
}

func TestSystemScrapesAndRulesAsInPrometheus(t *testing.T) {
	address, _ := exporter(t, exposition+"disk_used{host=\"a\"} 90\n")
	dir := t.TempDir()
	writeFile(t, dir, "a.json", `[{"targets": ["`+address+`"]}]`)
	config := fmt.Sprintf(scrapeConfig, address, dir) + "rule_files: [" + writeFile(t, dir, "disks.yml", diskRules) + "]\n"
	reference, _, _ := startPrometheus(t, config)
	n := process.Start(t)
	startAgent(t, n, config)
	check(t, "load", loadRules(t, n, diskRules), "disks.yml: loaded 3 rules")
	reference.await(t, `count(ALERTS{alertstate="firing"})`, "2")
	const all = `{__name__=~".+",__name__!~"scrape_duration_seconds|ALERTS_FOR_STATE"} unless on (__name__, job) {__name__=~"scrape_.*",job="limited"}`
	api(n.HTTP).await(t, all, reference.query(all))

	const members = "scrapePool labels health scrapeInterval scrapeTimeout"
	api(n.HTTP).awaitList(t, "activeTargets", members, reference.targetList("activeTargets", members))
	check(t, "URL", api(n.HTTP).targetList("activeTargets", "scrapeUrl", "scrapePool", "files"), reference.targetList("activeTargets", "scrapeUrl", "scrapePool", "files"))
	for _, a := range []api{api(n.HTTP), reference} {
		a.expectBody(t, "/api/v1/targets", `"droppedTargetCounts":{"files":0,"limited":0,"static":1}`)
	}

	varying := regexp.MustCompile(`"(activeAt|lastEvaluation|evaluationTime|file)":[^,}]+`)
	got, gotErr := api(n.HTTP).get("rules")
	want, wantErr := reference.get("rules")
	must(t, cmp.Or(gotErr, wantErr, sameData(varying.ReplaceAll(got, []byte(`"$1":0`)), varying.ReplaceAll(want, []byte(`"$1":0`)))))
}
