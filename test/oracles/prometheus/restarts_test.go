package prometheus

import (
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"github.com/millrace/millrace/test/kit/process"
)

func TestRulesAfterAnOutage(t *testing.T) {
	t.Parallel()
	var mu sync.Mutex
	received := map[string]bool{}
	alertmanager := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var alerts []struct{ Labels, Annotations map[string]string }
		_ = json.NewDecoder(r.Body).Decode(&alerts)
		mu.Lock()
		defer mu.Unlock()
		for _, a := range alerts {
			if a.Labels["alertname"] != "cluster" {
				received[fmt.Sprint(labels.FromMap(a.Labels), a.Annotations)] = true
			}
		}
	}))
	defer alertmanager.Close()
	awaitNotifications := func() {
		t.Helper()
		process.Eventually(t, func() error {
			mu.Lock()
			defer mu.Unlock()
			return matches("notifications", strings.Join(slices.Sorted(maps.Keys(received)), "; "),
				`{alertname="Hot", site="x"} map[summary:in x]; {alertname="plain", k="1", severity="warning"} map[]`)
		})
	}
	n := process.Start(t, "--external-label", "site=x")
	a, sent := api(n.HTTP), time.Now().Unix()-10
	sendUntil := func(ahead int64) {
		line := "heat"
		for end := time.Now().Unix() + ahead; sent <= end; sent++ {
			line += fmt.Sprintf(" %d=1", sent-epoch)
		}
		process.Eventually(t, func() error { return a.send("", samples(t, line+" ")) })
	}
	n.SQL("CREATE RECEIVER am WITH (type = 'alertmanager', url = '%s'); CREATE TABLE t (k INT PRIMARY KEY); INSERT INTO t VALUES (1); CREATE ALERT plain AS TABLE t", alertmanager.URL)
	n.SQL(`CREATE RULES r AS 'groups: [{name: g, interval: 500ms, rules: [{record: hot, expr: "max_over_time(heat[3s])"},
		{alert: Hot, expr: hot > 0, annotations: {summary: "in {{ $externalLabels.site }}"}}]}]'`)
	const state = `SELECT state, since FROM _rule_alerts`
	process.Eventually(t, func() error {
		sendUntil(5)
		return matches("notified", rows(n.URL(), "SELECT count(*) FROM _notified WHERE told ? 'open' AND alert <> 'cluster'"), "2")
	})
	before := rows(n.URL(), state)
	n.Kill()
	awaitNotifications()
	mu.Lock()
	clear(received)
	mu.Unlock()
	<-time.After(time.Until(time.Unix(sent+3, 0))) // the samples leave the rule's range
	n.Restart()
	a = api(n.HTTP)
	awaitRows(t, n, state+" WHERE "+evaluatedFromNow(), before)
	sendUntil(300)
	a.await(t, "time() - timestamp(ALERTS) < bool 3", `{alertname="Hot",alertstate="firing"} 1`)
	check(t, "the instance", rows(n.URL(), state), before)
	awaitNotifications()
}

func TestRuleSettingsAndMoves(t *testing.T) {
	t.Parallel()
	n := process.Start(t, "--evaluation-interval", "15s")
	a := api(n.HTTP)
	a.expect(t, 0, "count_over_time(vector(1)[5m:])", "20")
	n.SQL("CREATE TABLE jobs (id INT PRIMARY KEY); INSERT INTO jobs VALUES (1), (2); CREATE METRIC depth AS SELECT count(*) AS value FROM jobs")
	loadRules(t, n, "groups: [{name: g, query_offset: 2m, rules: [{alert: Deep, expr: depth > 1}, {record: was, expr: depth offset 5m}]}]")
	awaitRows(t, n, `SELECT _state FROM "Deep"`, "firing")
	awaitShown(t, n, "SHOW RULES", "no earlier values")
	a.expectBody(t, "/api/v1/rules", `"interval":15`)
	check(t, "load", loadRules(t, n, "groups: []"), `warning: replacing rule file "disks.yml" has removed the rules Deep, was;...`)

	for _, file := range []string{"old", "new"} {
		n.SQL(`CREATE RULES %s AS 'groups: [{name: g, interval: 1h, rules: [{record: answer, expr: vector(42)}, {record: answer, expr: 1, labels: {file: %[1]s}},
			{alert: Moved, expr: 1, labels: {file: %[1]s}}]}]'`, file)
		awaitRows(t, n, "SELECT count(*) FROM _rule_groups WHERE rule_group ~ '"+file+"'", "1")
	}
	const history = "SELECT labels->>'file', resolved_at IS NULL FROM _alert_history WHERE alert = 'Moved' ORDER BY 1"
	awaitRows(t, n, history, "new|t; old|t")
	n.SQL("DROP RULES old")
	awaitRows(t, n, history, "new|t; old|f")
	a.await(t, "answer", `answer 42; answer{file="new"} 1`)
}

func TestAlertHistoryAcrossACrash(t *testing.T) {
	t.Parallel()
	n := process.Start(t)
	n.SQL("CREATE TABLE t (k INT PRIMARY KEY); CREATE ALERT flaps AS TABLE t")
	for range 5 {
		n.SQL("INSERT INTO t VALUES (1)")
		awaitRows(t, n, "SELECT _state FROM flaps", "firing")
		n.SQL("DELETE FROM t")
		awaitRows(t, n, "SELECT _state FROM flaps", "resolved")
	}
	crashed := n.SQL("SELECT _resolved_at FROM flaps")[0][0]
	n.Kill()
	n.Restart()
	awaitRows(t, n, "SELECT count(*), max(resolved_at) FROM _alert_history WHERE alert = 'flaps'", "5|"+crashed)
}

// The alert catches up through more ticks than a view retains.
func TestAlertHistoryAcrossAPause(t *testing.T) {
	t.Parallel()
	n := process.StartWithShortIntervals(t)
	n.SQL("CREATE TABLE t (k INT PRIMARY KEY); CREATE ALERT flaps AS TABLE t; TABLE flaps")
	n.SQL("ALTER ALERT flaps PAUSE")
	for range 5 {
		n.SQL("INSERT INTO t VALUES (1)")
		awaitRows(t, n, "TABLE t", "1")
		n.SQL("DELETE FROM t")
		awaitRows(t, n, "SELECT count(*) FROM t", "0")
	}
	outlastRetention := func() {
		awaitRows(t, n, "SELECT now() > '"+n.SQL("SELECT now() + INTERVAL '3 seconds'")[0][0]+"'", "t")
	}
	outlastRetention()
	n.SQL("ALTER ALERT flaps RESUME")
	awaitRows(t, n, "SELECT count(resolved_at) FROM _alert_history WHERE alert = 'flaps'", "5")

	// The history is also completed from these changes if the alert's node reads them late.
	outlastRetention()
	first := n.SQL("SELECT (extract(epoch FROM min(fired_at)) * 1000000)::bigint FROM _alert_history WHERE alert = 'flaps'")[0][0]
	check(t, "the first episode", rows(n.URL(), "SELECT _state FROM flaps AS OF TICK "+first), "firing")
}

func TestAgentReloads(t *testing.T) {
	t.Parallel()
	n, dir := process.Start(t), t.TempDir()
	a, socket := api(n.HTTP), filepath.Join(dir, "s")
	address, _ := exporter(t, "odd 1 1798816936425000\ngood 1\n")
	listener, err := net.Listen("unix", socket)
	must(t, err)
	local := &httptest.Server{Listener: listener, Config: &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, exposition) })}}
	local.Start()
	defer local.Close()
	configure := func(labels string) string {
		return writeFile(t, dir, "prometheus.yml", "global: {scrape_interval: 500ms, evaluation_interval: 15s, external_labels: {monitor: m}}\n"+
			"scrape_configs: [{job_name: j, static_configs: [{targets: ['"+address+"'], labels: {"+labels+"}}]}]")
	}
	args := []string{"agent", "--addr", n.GRPC, "--data", dir, "--scrape", configure("v: a")}
	if got := run(process.Binary(t), append(args, "check")...); !strings.Contains(got, "--evaluation-interval 15s") || !strings.Contains(got, "--external-label monitor=m") {
		t.Error(got)
	}
	agent := launch(t, process.Binary(t), args...)
	a.await(t, "sum by (v) (good + up)", `{v="a"} 2`)
	configure("v: b")
	must(t, agent.Cmd.Process.Signal(syscall.SIGHUP))
	a.await(t, "sum by (v) (good + up)", `{v="b"} 2`)

	agent.Stop(syscall.SIGTERM)
	configure("v: c, __convert_classic_histograms_to_nhcb__: 'true', __unix_socket__: " + socket)
	launch(t, process.Binary(t), args...)
	a.await(t, "sum by (v) (good or histogram_sum(wait))", `{v="c"} 3`)
}
