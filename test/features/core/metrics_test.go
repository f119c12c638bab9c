package core

import (
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus/testutil/promlint"
	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"

	"github.com/millrace/millrace/internal/monitoring"
	"github.com/millrace/millrace/test/kit/process"
)

// scrape is what a node tells at /metrics.
type scrape struct {
	text     string
	families map[string]*dto.MetricFamily // by name
}

// value returns the first figure of a name that has some labels, each as NAME=VALUE; of a histogram how often it was observed. -1: there is none.
func (s scrape) value(name string, labels ...string) float64 {
	for _, m := range s.families[name].GetMetric() {
		has := map[string]string{}
		for _, l := range m.Label {
			has[l.GetName()] = l.GetValue()
		}
		if !slices.ContainsFunc(labels, func(l string) bool { k, v, _ := strings.Cut(l, "="); return has[k] != v }) {
			return m.GetCounter().GetValue() + m.GetGauge().GetValue() + float64(m.GetHistogram().GetSampleCount())
		}
	}
	return -1
}

func scraped(t *testing.T, s *process.Node) scrape {
	t.Helper()
	resp, err := http.Get("http://" + s.HTTP + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		t.Fatalf("/metrics: %s, %v", resp.Status, err)
	}
	parser := expfmt.NewTextParser(model.UTF8Validation)
	families, err := parser.TextToMetricFamilies(strings.NewReader(string(text)))
	if err != nil {
		t.Fatal(err)
	}
	return scrape{string(text), families}
}

// oldNames were given before anybody looked at Prometheus' rules for them, and stay.
var oldNames = []string{"millrace_tick_microseconds", "millrace_view_tick_microseconds"}

// releasedMetrics are those that users' dashboards and alerts may have, with their labels. None of them goes or loses a label, and none
// gets another one, with which a ratio of two metrics would find no partners.
var releasedMetrics = map[string]string{
	"tick_microseconds": "gauge", "leader": "gauge", "partitions": "gauge role", "replicas_held": "gauge", "partition_end_bytes": "gauge partition",
	"stream_records": "gauge stream", "stream_bytes": "gauge stream", "stream_dead_records": "gauge stream",
	"appends_total": "counter", "append_pending_bytes": "gauge",
	"appends_refused_total": "counter reason", // had no label at first; its sum is what it was
	"log_fsyncs_total":      "counter", "log_fsync_seconds_total": "counter", "disk_bytes": "gauge store",
	"compactions_total": "counter", "compaction_copied_records_total": "counter", "compaction_removed_bytes_total": "counter",
	"view_tick_microseconds": "gauge view", "view_rows": "gauge view", "view_state_bytes": "gauge view",
	"view_errors_total": "counter view", "view_late_total": "counter view",
	"ship_sent_bytes_total": "counter", "ship_copied_bytes_total": "counter", "ship_received_bytes_total": "counter",
	"ship_lag_seconds": "gauge", "ship_replicas_behind": "gauge", "ship_backlog_bytes": "gauge",
	"ingest_held_bytes": "gauge", "ingest_refused_total": "counter", "query_held_bytes": "gauge", "query_refused_total": "counter", "readers": "gauge",
	"memory_budget_bytes": "gauge part", "memory_used_bytes": "gauge part", "disk_free_bytes": "gauge", "disk_refused_total": "counter store",
	"grpc_call_seconds": "histogram code method",
}

// stillReleased looks the released metrics up in what a node tells.
func stillReleased(t *testing.T, families map[string]*dto.MetricFamily) {
	t.Helper()
	for name, want := range releasedMetrics {
		f := families[monitoring.Prefix+name]
		if f == nil {
			t.Errorf("%s was released and is gone", name)
			continue
		}
		for _, m := range f.Metric {
			labels := []string{strings.ToLower(f.GetType().String())}
			for _, l := range m.Label {
				labels = append(labels, l.GetName())
			}
			if got := strings.Join(labels, " "); got != want {
				t.Errorf("%s was released as %q, and is %q", name, want, got)
				break
			}
		}
	}
}

// ask has statements of all kinds come by PostgreSQL's protocol, and some by the console.
func ask(t *testing.T, s *process.Node) {
	t.Helper()
	c := pgConnect(t, s, "").PgConn()
	if _, err := c.Exec(t.Context(), "CREATE TABLE copied (a BIGINT PRIMARY KEY)").ReadAll(); err != nil {
		t.Fatal(err)
	}
	if _, err := c.CopyFrom(t.Context(), strings.NewReader("7\n8\n9\n"), "COPY copied FROM STDIN"); err != nil {
		t.Fatal(err)
	}
	if _, err := c.CopyTo(t.Context(), io.Discard, "COPY copied TO STDOUT"); err != nil {
		t.Fatal(err)
	}
	for _, text := range []string{"SELEC 1", "SELECT * FROM nothing"} {
		if _, err := c.Exec(t.Context(), text).ReadAll(); err == nil {
			t.Errorf("%s: no error", text)
		}
	}
	if _, err := c.Prepare(t.Context(), "p", "SELECT * FROM nothing", nil); err == nil {
		t.Error("a table that isn't there can be read")
	}
	if _, err := c.Exec(t.Context(), "BEGIN; DECLARE c CURSOR FOR SELECT a FROM copied; FETCH 1 FROM c; FETCH ALL FROM c; CLOSE c; COMMIT").ReadAll(); err != nil {
		t.Error(err)
	}
	for _, text := range []string{"SELECT+a+FROM+copied", "SELECT+nothing+FROM+copied"} {
		resp, err := http.Get("http://" + s.HTTP + "/sql/csv?q=" + text)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
	}
	resp, err := http.PostForm("http://"+s.HTTP+"/sql", url.Values{"q": {"SELEC 1"}})
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	if cli(t, nil, "sql", "--addr", s.GRPC, "-c", "SELEC 1").code == 0 {
		t.Error("SELEC is a statement")
	}
	if err := kafkaClient(t, []*process.Node{s}).Ping(t.Context()); err != nil {
		t.Error(err)
	}
}

// TestMetrics does things of all kinds on a node, and looks at what it tells of them.
func TestMetrics(t *testing.T) {
	t.Parallel()
	s := serve(t, "measured", "--partitions", "2")
	sql(t, s.GRPC, `CREATE STREAM clicks (a BIGINT) WITH (quiet_after = '1 day'); CREATE TABLE kept (a BIGINT PRIMARY KEY);
		CREATE STREAM silent (a BIGINT) WITH (quiet_after = '1 second'); CREATE QUEUE jobs ON clicks;
		CREATE MATERIALIZED VIEW shares AS SELECT a, count(*) AS n, sum(10 / a) AS x FROM clicks GROUP BY a`)
	sql(t, s.GRPC, fmt.Sprintf(`CREATE CONNECTION itself WITH (type = 'kafka', url = '%s');
		CREATE STREAM echo (a BIGINT) WITH (connection = itself, topic = 'silent', format = 'json');
		CREATE SINK written FROM kept WITH (connection = itself, topic = 'kept_changes')`, s.Kafka))
	sendText(t, s.GRPC, "clicks", strings.Repeat(`{"a":1}`+"\n", 20)+`{"a":0}`+"\n"+`{"a":"x"}`+"\n")
	sql(t, s.GRPC, "SELECT * FROM shares")
	if cli(t, nil, "sql", "--addr", s.GRPC, "-c", "SELECT * FROM nothing").code == 0 {
		t.Fatal("a table that isn't there can be read")
	}
	ask(t, s)
	var told scrape
	eventually(t, func() string { // the dead letter is found within a second
		if told = scraped(t, s); told.value("millrace_stream_dead_records_total", "stream=clicks") != 1 {
			return "no dead letter was counted"
		}
		if told.value("millrace_connector_held_bytes") < 0 || told.value("millrace_connector_behind_records") < 0 {
			return "the source or the sink doesn't run yet"
		}
		return ""
	})
	t.Run("problems", func(t *testing.T) { problemsFound(t, s) })
	t.Run("a view as metrics", func(t *testing.T) { viewAsMetrics(t, s) })
	t.Run("the table of metrics", func(t *testing.T) { sameAsTable(t, told.families) })
	t.Run("released names", func(t *testing.T) { stillReleased(t, told.families) })
	t.Run("Prometheus' rules", func(t *testing.T) { keepsNamingRules(t, told.text) })
	t.Run("memory", func(t *testing.T) { reportsEveryPool(t, s, told) })
	t.Run("what was done", func(t *testing.T) { countsWhatWasDone(t, told) })
}

func reportsEveryPool(t *testing.T, s *process.Node, told scrape) {
	for _, m := range told.families["millrace_memory_budget_bytes"].GetMetric() {
		part := m.Label[0].GetValue()
		pool := !slices.Contains([]string{"total", "heap", "statement", "transaction"}, part)
		if used := told.value("millrace_memory_used_bytes", "part="+part); pool != (used >= 0) {
			t.Errorf("the use of %s is %v", part, used)
		}
	}
	eventually(t, func() string {
		sendText(t, s.GRPC, "clicks", `{"a":1}`+"\n")
		for _, part := range []string{"batches", "changes"} {
			if scraped(t, s).value("millrace_memory_used_bytes", "part="+part) <= 0 {
				return part + " is empty"
			}
		}
		return ""
	})
}

func problemsFound(t *testing.T, s *process.Node) {
	eventually(t, func() string {
		found := ""
		for _, p := range sql(t, s.GRPC, "SHOW PROBLEMS") {
			found += fmt.Sprintf("%s %s; ", p["problem"], p["object"])
		}
		if found != "source_quiet silent; records_dead clicks; " {
			return "the problems are " + found
		}
		return ""
	})
}

// viewAsMetrics: Prometheus can scrape a view's rows.
func viewAsMetrics(t *testing.T, s *process.Node) {
	want := "# HELP shares_n Column n of shares.\n# TYPE shares_n gauge\nshares_n{a=\"0\"} 1\nshares_n{a=\"1\"} 20\n"
	if series := get(t, "http://"+s.HTTP+"/metrics/views/shares"); !strings.Contains(series, want) {
		t.Errorf("a view as metrics: %s", series)
	}
	if resp, err := http.Get("http://" + s.HTTP + "/metrics/views/clicks"); err != nil || resp.StatusCode != http.StatusNotFound {
		t.Errorf("a stream as metrics: %v %v", resp, err)
	}
}

// sameAsTable compares a node's figures with the table that the dashboard and the rules are made from.
func sameAsTable(t *testing.T, families map[string]*dto.MetricFamily) {
	for _, m := range monitoring.Metrics {
		name := monitoring.Prefix + m.Name
		f := families[name]
		if f == nil && (m.Name == "damage_info" || m.Name == "notifications_total" || m.Name == "kafka_group_lag_records" || m.Name == "tls_expiry_timestamp_seconds") {
			continue // nobody was told of anything yet, and there is no damage, no group and no certificate
		}
		if f == nil {
			t.Errorf("%s isn't told", name)
			continue
		}
		if got := strings.ToLower(f.GetType().String()); got != string(m.Kind) || f.GetHelp() != m.Help {
			t.Errorf("%s is a %s, %q; not a %s, %q", name, got, f.GetHelp(), m.Kind, m.Help)
		}
		for _, l := range f.Metric[0].Label {
			if !slices.Contains(m.Labels, l.GetName()) || !m.Old && slices.Contains([]string{"partition", "user", "key"}, l.GetName()) {
				t.Errorf("%s has a label %s", name, l.GetName())
			}
		}
	}
	for name := range families {
		if strings.HasPrefix(name, monitoring.Prefix) && monitoring.Find(name) == nil {
			t.Errorf("%s isn't in the table", name)
		}
	}
}

func keepsNamingRules(t *testing.T, text string) {
	problems, err := promlint.New(strings.NewReader(text)).Lint()
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range problems {
		if strings.HasPrefix(p.Metric, monitoring.Prefix) && !slices.Contains(oldNames, p.Metric) {
			t.Errorf("%s: %s", p.Metric, p.Text)
		}
	}
}

func countsWhatWasDone(t *testing.T, told scrape) {
	for _, c := range []struct {
		want float64
		name string
		with []string
	}{
		{22, "millrace_stream_appended_records_total", []string{"stream=clicks"}},
		{0, "millrace_stream_appended_records_total", []string{"stream=kept"}},
		{1, "millrace_view_errors_total", []string{"view=shares"}},
		{1, "millrace_cluster_nodes", []string{"state=alive"}},
		{0, "millrace_cluster_nodes", []string{"state=dead"}},
		{2, "millrace_cluster_partitions", []string{"state=whole"}},
		{1, "millrace_statement_duration_seconds", []string{"protocol=grpc", "kind=select", "code=OK"}},
		{1, "millrace_statement_duration_seconds", []string{"protocol=grpc", "kind=select", "code=NotFound"}},
		{1, "millrace_statement_duration_seconds", []string{"protocol=grpc", "kind=unparsed", "code=InvalidArgument"}},
		{2, "millrace_statement_duration_seconds", []string{"protocol=postgresql", "kind=copy", "code=OK"}},
		{4, "millrace_statement_duration_seconds", []string{"protocol=postgresql", "kind=cursor", "code=OK"}},
		{2, "millrace_statement_duration_seconds", []string{"protocol=postgresql", "kind=select", "code=NotFound"}},
		{-1, "millrace_statement_duration_seconds", []string{"protocol=postgresql", "kind=select", "code=OK"}}, // those were parts of the others
		{1, "millrace_statement_duration_seconds", []string{"protocol=postgresql", "kind=unparsed", "code=InvalidArgument"}},
		{1, "millrace_statement_duration_seconds", []string{"protocol=console", "kind=select", "code=OK"}},
		{1, "millrace_statement_duration_seconds", []string{"protocol=console", "kind=select", "code=InvalidArgument"}},
		{1, "millrace_statement_duration_seconds", []string{"protocol=console", "kind=unparsed", "code=InvalidArgument"}},
	} {
		if got := told.value(c.name, c.with...); got != c.want {
			t.Errorf("%s%v is %v, not %v", c.name, c.with, got, c.want)
		}
	}
	sum := func(name string) (all float64) {
		for _, m := range told.families[name].GetMetric() {
			all += m.GetGauge().GetValue()
		}
		return all
	}
	if parts, streams := sum("millrace_partition_end_bytes"), sum("millrace_stream_bytes"); len(told.families["millrace_partition_end_bytes"].GetMetric()) != 2 || parts < streams || streams <= 0 {
		t.Errorf("two partitions have %v bytes, and their streams %v", parts, streams)
	}
	for _, name := range []string{"millrace_append_duration_seconds", "millrace_view_latency_seconds", "millrace_log_fsync_duration_seconds"} {
		if told.value(name) <= 0 {
			t.Errorf("%s has nothing", name)
		}
	}
}
