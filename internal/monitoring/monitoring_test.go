package monitoring

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/systems"
)

var (
	metricNames = regexp.MustCompile(`millrace_[a-z_]+`)
	groupings   = regexp.MustCompile(`\b(?:by|on) \(([a-z, ]+)\)`)
)

// known checks that all metrics in an expression are told by nodes, as what they are, and that they have the labels that it groups by.
func known(t *testing.T, where, expr string) {
	t.Helper()
	labels := []string{"instance", "job", "le"}
	names := metricNames.FindAllString(expr, -1)
	for _, name := range names {
		m := Find(name)
		if base := regexp.MustCompile(`_(bucket|count|sum)$`).ReplaceAllString(name, ""); m == nil {
			if m = Find(base); m == nil || m.Kind != Histogram {
				t.Errorf("%s: no node tells %s", where, name)
				continue
			}
		}
		if m.Old {
			t.Errorf("%s: %s is there for others only", where, name)
		}
		labels = append(labels, m.Labels...)
		counted := regexp.MustCompile(`(rate|increase)\(` + name + `\b`).MatchString(expr)
		if m.Kind == Gauge && counted || m.Kind == Counter && !counted {
			t.Errorf("%s: %s is a %s", where, name, m.Kind)
		}
	}
	for _, g := range groupings.FindAllStringSubmatch(expr, -1) {
		for l := range strings.SplitSeq(g[1], ", ") {
			if !slices.Contains(labels, l) {
				t.Errorf("%s: %v have no label %s", where, names, l)
			}
		}
	}
}

func TestExpressions(t *testing.T) {
	for _, r := range Rules {
		known(t, r.Name, r.Expr)
		if r.Summary == "" || r.Advice == "" || !slices.Contains([]string{"critical", "warning", "info"}, r.Severity) {
			t.Errorf("%s lacks something: %+v", r.Name, r)
		}
	}
	for _, row := range Rows {
		for _, p := range row.Panels {
			for _, q := range p.Queries {
				known(t, p.Title, q.Expr)
				if !strings.Contains(q.Expr, "{$") || strings.Contains(expr(q.Expr), "{$") {
					t.Errorf("%s: %s doesn't heed which nodes were chosen", p.Title, q.Expr)
				}
			}
		}
	}
}

// TestDashboard checks what Grafana demands of a dashboard that it provisions: a title and a uid of up to 40 characters that are its own, no id, panels
// that don't overlap, and a data source that is there without anybody's choosing it.
func TestDashboard(t *testing.T) {
	var d struct {
		ID            *int
		UID, Title    string
		SchemaVersion int
		Inputs        any `json:"__inputs"`
		Templating    struct {
			List []struct{ Name, Type string }
		}
		Panels []struct {
			ID         int
			Type       string
			Title      string
			GridPos    struct{ X, Y, W, H int }
			Datasource struct{ Type, UID string }
			Targets    []struct {
				RefID, Expr string
				Datasource  struct{ Type, UID string }
			}
		}
	}
	text := dashboard()
	if err := json.Unmarshal(text, &d); err != nil {
		t.Fatal(err)
	}
	if d.ID != nil || d.Inputs != nil || d.Title == "" || !regexp.MustCompile(`^[a-zA-Z0-9_-]{1,40}$`).MatchString(d.UID) || d.SchemaVersion < 36 {
		t.Errorf("id %v, inputs %v, title %q, uid %q, schema %d", d.ID, d.Inputs, d.Title, d.UID, d.SchemaVersion)
	}
	variables := map[string]string{}
	for _, v := range d.Templating.List {
		variables[v.Name] = v.Type
	}
	if variables["source"] != "datasource" {
		t.Errorf("the data source is no variable: %v", variables)
	}
	for _, name := range regexp.MustCompile(`\$\{?([a-z]+)`).FindAllStringSubmatch(string(text), -1) {
		if variables[name[1]] == "" && !strings.HasPrefix(name[0], "$__") {
			t.Errorf("no variable %s", name[0])
		}
	}
	ids, taken := map[int]bool{}, map[[2]int]string{}
	for _, p := range d.Panels {
		if ids[p.ID] || p.ID == 0 || p.Title == "" {
			t.Errorf("panel %d %q: its id isn't its own, or it has no title", p.ID, p.Title)
		}
		ids[p.ID] = true
		for x := p.GridPos.X; x < p.GridPos.X+p.GridPos.W; x++ {
			for y := p.GridPos.Y; y < p.GridPos.Y+p.GridPos.H; y++ {
				if other := taken[[2]int{x, y}]; other != "" || x >= gridWidth {
					t.Fatalf("%q is over %q, or over the edge", p.Title, other)
				}
				taken[[2]int{x, y}] = p.Title
			}
		}
		if p.Type == "row" {
			continue
		}
		if p.Datasource.UID != "${source}" || p.Datasource.Type != "prometheus" || len(p.Targets) == 0 {
			t.Errorf("%q has the data source %+v and %d queries", p.Title, p.Datasource, len(p.Targets))
		}
		for _, q := range p.Targets {
			if q.RefID == "" || q.Expr == "" || q.Datasource.UID != "${source}" {
				t.Errorf("%q has a query %+v", p.Title, q)
			}
		}
	}
}

// broken is what nodes tell when something breaks, which rule has to fire after how long, and what it says then.
var broken = []struct {
	series  string
	at      string
	alert   string
	labels  map[string]string
	summary string
}{
	{`millrace_leader{instance="a"} 0x20`, "1m", "MillraceNoLeader", nil, "The cluster has no leader: views are not updated, and failover is not possible"},
	{`up{job="millrace",instance="b"} 1x2 0x20`, "4m", "MillraceNodeGone", map[string]string{"instance": "b", "job": "millrace"}, "Node b is unreachable"},
	{`millrace_cluster_partitions{state="refusing"} 2x20`, "1m", "MillraceAppendsRefused", nil, "Partitions that reject appends because too few replicas are reachable: 2"},
	{`millrace_cluster_partitions{state="under_replicated"} 8x20`, "10m", "MillraceReplicasMissing", nil, "Partitions with fewer in-sync replicas than the target: 8"},
	{`millrace_views_differing{instance="a"} 1x20`, "1m", "MillraceViewDiffers", nil, "A view differs from its query, or between its replicas"},
	{`millrace_damaged_ranges{instance="a"} 1x20`, "1m", "MillraceDataDamaged", map[string]string{"instance": "a"}, "Node a has damaged data that is not repaired"},
	{`millrace_disk_failing{instance="a"} 1x20`, "1m", "MillraceDiskFailing", map[string]string{"instance": "a"}, "Node a has found damaged data repeatedly"},
	{`millrace_replicas_held{instance="a"} 1x20`, "1m", "MillraceReplicaHeld", map[string]string{"instance": "a"}, "Node a holds acknowledged records that the partition's primary does not have"},
	{`millrace_views{state="failed"} 1x20`, "1m", "MillraceViewFailed", nil, "Views that have failed or are waiting for a missing node: 1"},
	{`millrace_view_lag_seconds{view="v",instance="a"} 31+60x20`, "2m", "MillraceViewBehind", map[string]string{"view": "v"}, "View v is lagging by 2m 31s"},
	{`millrace_stream_dead_records_total{stream="s"} 0+2x20`, "10m", "MillraceRecordsDead", map[string]string{"stream": "s"}, "2% of the records appended to stream s cannot be decoded"},
	{`millrace_connector_up{name="out",kind="sink",instance="b"} 0x20`, "6m", "MillraceConnectorAway", map[string]string{"name": "out", "kind": "sink"}, "The sink out cannot exchange data with its external system"},
	{`millrace_archive_stalled_seconds{instance="a"} 90+60x20`, "6m", "MillraceArchiveBehind", map[string]string{"instance": "a"}, "Node a cannot move records to or from the archive"},
	{`millrace_archive_damaged_ranges{instance="a"} 1x20`, "2m", "MillraceArchiveDamaged", map[string]string{"instance": "a"}, "Node a has found missing or corrupt segments in the archive"},
	{`millrace_stream_quiet_seconds{stream="s",instance="b"} 0+60x20`, "6m", "MillraceSourceQuiet", map[string]string{"stream": "s"}, "No records have been appended to stream s for 6m 0s, which exceeds its quiet_after setting"},
	{`millrace_stream_appended_records_total{stream="t"} 0+600x60 36000x60`, "75m", "MillraceSourceStopped", map[string]string{"stream": "t"}, "No records have been appended to stream t for 10 minutes, although it was receiving records an hour ago"},
	{`millrace_disk_free_bytes{instance="a"} 1024x20`, "1m", "MillraceDiskLow", map[string]string{"instance": "a"}, "The disk of a is nearly full: 1kiB is free, and the node will soon reject appends"},
	{`millrace_disk_free_bytes{instance="c"} 100000-100x200`, "95m", "MillraceDiskFills", map[string]string{"instance": "c"}, "The disk of c will be full within a day at the current rate"},
	{`millrace_tls_expiry_timestamp_seconds{certificate="node",instance="a"} 90000x200`, "70m", "MillraceCertificateExpires", map[string]string{"instance": "a", "certificate": "node"}, "The certificate of a (node) expires in 23h 50m 0s"},
}

// beside is what nodes tell besides: without it a rule has nothing to compare with, or would fire too.
const beside = `millrace_leader{instance="a"} 1x200
millrace_stream_appended_records_total{stream="s"} 0+100x200
millrace_stream_quiet_seconds{stream="s",instance="b"} 0x200
millrace_stream_quiet_after_seconds{stream="s",instance="b"} 300x200
millrace_disk_reserve_bytes{instance="a"} 900x200
millrace_disk_reserve_bytes{instance="c"} 900x200`

// TestSystemRules has promtool run each rule over what nodes tell when something breaks: it fires, and no other one does.
func TestSystemRules(t *testing.T) {
	promtool := systems.Install(t, "prometheus")["PROMTOOL"]
	dir := t.TempDir()
	for _, f := range Files(Options{Targets: []string{"127.0.0.1:7080", "[::1]:7080"}, Alertmanagers: []string{"127.0.0.1:9093"}, Prometheus: "http://127.0.0.1:9090", Dashboards: `/a "b" $c`}) {
		path := filepath.Join(dir, f.Path)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, f.Text, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if out, err := exec.Command(promtool, "check", "config", filepath.Join(dir, "prometheus.yml")).CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
	var tests strings.Builder
	tests.WriteString("rule_files: [millrace.rules.yml]\nevaluation_interval: 1m\ntests:\n")
	fired := map[string]bool{}
	for _, b := range broken {
		fired[b.alert] = true
		fmt.Fprintf(&tests, "  - name: %s\n    interval: 1m\n    input_series:\n", b.alert)
		name, _, _ := strings.Cut(b.series, " ")
		for _, s := range append(strings.Split(beside, "\n"), b.series) {
			if key, values, _ := strings.Cut(s, " "); s == b.series || key != name {
				fmt.Fprintf(&tests, "      - {series: '%s', values: '%s'}\n", key, values)
			}
		}
		tests.WriteString("    alert_rule_test:\n")
		for _, r := range Rules {
			fmt.Fprintf(&tests, "      - {eval_time: %s, alertname: %s, exp_alerts: [", b.at, r.Name)
			if r.Name == b.alert {
				advice, labels := r.Advice, "severity: "+r.Severity
				for k, v := range b.labels {
					advice = strings.ReplaceAll(advice, "{{ $labels."+k+" }}", v)
					labels += ", " + k + ": " + v
				}
				fmt.Fprintf(&tests, "{exp_labels: {%s}, exp_annotations: {summary: %s, description: %s}}", labels, quote(b.summary), quote(advice))
			}
			tests.WriteString("]}\n")
		}
	}
	for _, r := range Rules {
		if !fired[r.Name] {
			t.Errorf("nothing shows that %s fires", r.Name)
		}
	}
	path := filepath.Join(dir, "test.yml")
	if err := os.WriteFile(path, []byte(tests.String()), 0o644); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command(promtool, "test", "rules", path).CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
