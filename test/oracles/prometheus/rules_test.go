package prometheus

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/prompb"

	"github.com/millrace/millrace/record/sample"
	"github.com/millrace/millrace/test/kit/process"
)

// webhook records the alerts that it receives.
type webhook struct {
	mu     sync.Mutex
	alerts []string
}

func (h *webhook) ServeHTTP(_ http.ResponseWriter, r *http.Request) {
	var message struct {
		Alerts []struct {
			Status              string
			Labels, Annotations map[string]string
		}
	}
	_ = json.NewDecoder(r.Body).Decode(&message)
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, a := range message.Alerts {
		if a.Labels["alertname"] != "cluster" {
			h.alerts = append(h.alerts, fmt.Sprint(a.Status, " ", labels.FromMap(a.Labels), " ", a.Annotations["summary"]))
		}
	}
}

func (h *webhook) await(t *testing.T, want ...string) {
	t.Helper()
	process.Eventually(t, func() error {
		h.mu.Lock()
		defer h.mu.Unlock()
		return matches("notifications", strings.Join(slices.Compact(slices.Clone(h.alerts)), "\n"), strings.Join(want, "\n"))
	})
}

const diskRules = `groups:
- name: disks
  interval: 200ms
  labels: {team: ops}
  rules:
  - record: disk:used:ratio
    expr: disk_used / 100
  - alert: DiskFull
    expr: disk:used:ratio > 0.8
    for: 1s
    labels: {severity: page}
    annotations: {summary: "{{ $labels.host }}'s disk is at {{ $value | humanizePercentage }}"}
  - alert: DiskFull
    expr: disk:used:ratio > 0.5
    for: 1h
`

func setDisk(t *testing.T, n *process.Node, used float64) {
	req := samples(t, `disk_used{host="a"} 0=0`)
	req.Timeseries[0].Samples[0] = prompb.Sample{Timestamp: time.Now().UnixMilli(), Value: used}
	process.Eventually(t, func() error { return api(n.HTTP).send("", req) })
}

func loadRules(t *testing.T, n *process.Node, content string) string {
	return run(process.Binary(t), "rules", "load", "--addr", n.GRPC, writeFile(t, t.TempDir(), "disks.yml", content))
}

func awaitShown(t *testing.T, n *process.Node, statement, pattern string) {
	t.Helper()
	process.Eventually(t, func() error {
		if got := rows(n.URL(), statement); !regexp.MustCompile(pattern).MatchString(got) {
			return fmt.Errorf("%s: %s does not match %s", statement, got, pattern)
		}
		return nil
	})
}

// evaluatedFromNow returns a condition that holds at the ticks after the next evaluation of the only group.
func evaluatedFromNow() string {
	return fmt.Sprintf("(SELECT evaluated_at > '%s' FROM _rule_groups)", time.Now().Format(time.RFC3339Nano))
}

func TestRulesSurviveFailovers(t *testing.T) {
	t.Parallel()
	nodes, received := process.StartCluster(t, 3), &webhook{}
	n, hook := nodes[0], httptest.NewServer(received)
	defer hook.Close()
	n.SQL("CREATE RECEIVER hook WITH (type = 'webhook', url = '%s')", hook.URL)
	check(t, "load", loadRules(t, n, "\ufeff"+strings.ReplaceAll(diskRules, "\n", "\r\n")), "disks.yml: loaded 3 rules")
	setDisk(t, n, 90)
	const instance = ` {alertname="DiskFull", host="a", severity="page", team="ops"} a's disk is at 90%`
	received.await(t, "firing"+instance)
	awaitShown(t, n, "SHOW ALERTS", `DiskFull\|firing\|1\|1\|`)
	api(n.HTTP).await(t, "count by (alertstate) (ALERTS)", `{alertstate="firing"} 1; {alertstate="pending"} 1`)
	awaitRows(t, n, `SELECT _fired_at - _since >= '1 s' FROM "DiskFull" WHERE _state = 'firing'`, "t")

	const timers = `SELECT _state, _since, _fired_at FROM "DiskFull"`
	before := rows(n.URL(), timers+" ORDER BY 1")
	evaluatedAgain := func(at *process.Node) {
		t.Helper()
		awaitRows(t, at, timers+" WHERE "+evaluatedFromNow()+" ORDER BY 1", before)
	}
	for i, victim := range nodes {
		victim.Kill()
		evaluatedAgain(nodes[(i+1)%3])
		victim.Restart()
		victim.AwaitInSync(3)
	}
	check(t, "reload", loadRules(t, n, strings.Replace(diskRules, "0.8", "0.85", 1)), "disks.yml: loaded 3 rules")
	evaluatedAgain(n)

	setDisk(t, n, sample.Stale())
	received.await(t, "firing"+instance, "resolved"+instance)
	api(n.HTTP).await(t, `{team="ops"}`, "")
	api(n.HTTP).expectData(t, `{"alerts":[]}`, "alerts")
}

func TestAlertOfASenderThatIsCutOff(t *testing.T) {
	t.Parallel()
	n := process.Start(t, "--partitions", "1")
	check(t, "load", loadRules(t, n, "groups: [{name: g, interval: 200ms, rules: [{alert: Hot, expr: 'last_over_time(heat[30s]) > 0'}]}]"), "disks.yml: loaded 1 rules")
	// The samples leave the rule's range 8 seconds from now. One series stops, and the other one ends.
	last := time.Now().Unix() - epoch - 22
	points := fmt.Sprintf(" %d=1 %d=1 %d=1", last-2, last-1, last)
	api(n.HTTP).write(t, `heat{host="cut"}`+points, `heat{host="ended"}`+points+fmt.Sprintf(" %d=stale", last+1))
	awaitRows(t, n, `SELECT labels->>'host', annotations->>'millrace_no_data' LIKE '%host="cut"} has had no sample since%' IS TRUE FROM "Hot"
		WHERE _state = 'resolved' ORDER BY 1`, "cut|t; ended|f")
}

func TestMissedEvaluationsAreLogged(t *testing.T) {
	t.Parallel()
	n := process.Start(t)
	check(t, "load", loadRules(t, n, "groups: [{name: g, interval: 200ms, rules: [{record: one, expr: 1}]}]"), "disks.yml: loaded 1 rules")
	awaitShown(t, n, "SHOW RULES", `one\|recording\|metrics\|ok`)
	n.Kill()
	time.Sleep(time.Second) // the outage
	n.Restart()
	process.Eventually(t, func() error {
		if !strings.Contains(n.Log(), "has missed evaluations") {
			return errors.New("the log lacks the gap")
		}
		return nil
	})
}

func TestRulesWithoutTheirInput(t *testing.T) {
	t.Parallel()
	n := process.Start(t, "--partitions", "1")
	n.SQL(`CREATE STREAM p (card TEXT, amount INT, at TIMESTAMPTZ, WATERMARK FOR at AS at - INTERVAL '5 seconds') WITH (key = 'card');
		CREATE MATERIALIZED VIEW v AS SELECT * FROM p MATCH_RECOGNIZE (PARTITION BY card ORDER BY at MEASURES big.amount AS value
		PATTERN ((small | other)+ big) WITHIN INTERVAL '10' MINUTE DEFINE small AS amount < 300, other AS amount < 300, big AS amount > 500 + sum(small.amount));
		CREATE METRIC fraud AS SELECT card, value FROM v`)
	check(t, "load", loadRules(t, n, diskRules+"  - {alert: Fraud, expr: fraud}\n"), "disks.yml: loaded 4 rules")
	// Each sum of a subset of these rows is a partial match, so a few of them exceed the limit.
	n.SQL(`INSERT INTO p SELECT 'busy', g, TIMESTAMPTZ '2026-01-01 00:00Z' + g * INTERVAL '20 ms' FROM generate_series(1, 200) g;
		INSERT INTO p VALUES ('calm', 1, '2026-01-01 00:05Z'), ('calm', 900, '2026-01-01 00:06Z'), ('later', 5, '2026-01-01 01:00Z')`)
	awaitShown(t, n, "SHOW RULES", `Fraud\|alerting\|metrics\|err\|.*incomplete`)
	awaitRows(t, n, `SELECT coalesce(labels->>'card', labels->>'millrace_incomplete'), _state FROM "Fraud" ORDER BY 1`, "calm|firing; true|firing")

	setDisk(t, n, 90)
	const states = `SELECT string_agg(_state, ' ' ORDER BY _state) FROM "DiskFull"`
	awaitRows(t, n, states, "firing pending")
	n.SQL("ALTER STREAM metrics RENAME TO old_metrics")
	awaitRows(t, n, states+" WHERE "+evaluatedFromNow(), "firing pending")
	awaitShown(t, n, "SHOW RULES", `DiskFull\|alerting\|metrics\|err\|[^;]*dropped or renamed`)
}

func TestRuleMistakes(t *testing.T) {
	t.Parallel()
	n := process.Start(t)
	n.SQL("CREATE TABLE taken (id BIGINT PRIMARY KEY)")
	file := func(rules string) string { return "groups:\n- name: g\n  interval: 200ms\n  rules: [" + rules + "]\n" }
	for content, want := range map[string]string{
		file("{alert: A, expr: 'sum('}"):                      `4:28: group "g", rule 1, "A": could not parse expression`,
		file("{alert: A, expr: up, fro: 1m}"):                 "line 4: field fro not found",
		file("{alert: A, expr: up}, {alert: taken, expr: 1}"): `needs the name of table "taken"`,
		file("") + "---\n" + file(""):                         "several YAML documents",
	} {
		if got := loadRules(t, n, content); !strings.Contains(got, want) {
			t.Errorf("%s: %s", content, got)
		}
	}
	check(t, "after the mistakes", rows(n.URL(), `TABLE "A"`), "ERROR: unknown stream or view...")

	long := strings.Repeat("Long name. ", 8) + "it's"
	clash := `{alert: Clash, expr: 'vector(1) or label_replace(vector(1), "a", "b", "", "")', labels: {a: c}}`
	check(t, "load", loadRules(t, n, file(clash+`, {alert: "`+long+`", expr: 1}, {record: one, expr: 1}`)), "disks.yml: loaded 3 rules")
	awaitShown(t, n, "SHOW RULES", `Clash\|alerting\|metrics\|err\|.*several series of the result`)
	awaitShown(t, n, "SHOW ALERTS", `Long name_ .*\|firing\|1.*Clash\|failed\|`)
	awaitShown(t, n, "SHOW PROBLEMS", `rules_failing\|disks.yml`)
	api(n.HTTP).await(t, "ALERTS", `ALERTS{alertname="`+long+`",alertstate="firing"} 1`)
	definition := n.SQL(`SHOW CREATE ALERT "Clash"`)[0][1]
	n.SQL(`DROP ALERT "Clash"`)
	awaitShown(t, n, "SHOW RULES", "its alert was dropped")
	n.SQL("%s", definition)

	n.SQL(`DROP RULES "disks.yml"`)
	check(t, "after the drop", rows(n.URL(), `TABLE "Clash"`), "ERROR: unknown stream or view...")
	api(n.HTTP).await(t, "one or ALERTS", "")
	awaitRows(t, n, "SELECT count(*) FROM _rule_alerts", "0")
}
