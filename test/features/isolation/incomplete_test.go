package isolation

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/test/kit/process"
)

// pager is a webhook that records the changes of each instance. It names an instance by its alert and its label k, or "incomplete".
type pager struct {
	mu      sync.Mutex
	changes map[string][]string
}

func (p *pager) ServeHTTP(_ http.ResponseWriter, r *http.Request) {
	var body struct {
		Alerts []struct {
			Status              string
			Labels, Annotations map[string]string
		}
	}
	_ = json.NewDecoder(r.Body).Decode(&body) // the expected changes would be missing
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, a := range body.Alerts {
		name := a.Labels["alertname"] + "/" + a.Labels["k"]
		if a.Labels["millrace_incomplete"] == "true" && (a.Status == "resolved" || strings.Contains(a.Annotations["summary"], `view "v" has set keys aside`)) {
			name += "incomplete"
		}
		if a.Labels["alertname"] != "cluster" {
			p.changes[name] = slices.Compact(append(p.changes[name], a.Status))
		}
	}
}

// await waits until both alerts have had exactly these changes.
func (p *pager) await(t *testing.T, changes map[string][]string) {
	t.Helper()
	want := map[string][]string{}
	for instance, states := range changes {
		want["over/"+instance], want["Over/"+instance] = states, states
	}
	process.Eventually(t, func() error {
		p.mu.Lock()
		defer p.mu.Unlock()
		if !maps.EqualFunc(p.changes, want, slices.Equal) {
			return fmt.Errorf("the receiver got %v, want %v", p.changes, want)
		}
		return nil
	})
}

// The key "busy" exceeds its quota all the time, but the view stops counting its rows. The alerts are several views away from that one.
func TestAlertsOverIncompleteView(t *testing.T) {
	testsize.Slow(t)
	t.Parallel()
	n := startLimited(t, 1, runningText)[0]
	p := &pager{changes: map[string][]string{}}
	receiver := httptest.NewServer(p)
	defer receiver.Close()
	n.SQL(`CREATE RECEIVER ops WITH (type = 'webhook', url = '%s'); CREATE TABLE quotas (k TEXT PRIMARY KEY, most BIGINT);
		CREATE MATERIALIZED VIEW counts AS SELECT k, count(*) AS n FROM v GROUP BY k;
		CREATE MATERIALIZED VIEW excess AS SELECT k, n - most AS n FROM counts JOIN quotas USING (k);
		CREATE ALERT over WITH (labels = 'k') AS SELECT k, n FROM excess WHERE n > 0;
		CREATE METRIC excess_rows AS SELECT k, n AS value FROM excess`, receiver.URL)
	n.SQL("CREATE RULES quotas AS 'groups: [{name: g, interval: 1s, rules: [{alert: Over, expr: excess_rows > 0}]}]'")
	n.SQL("INSERT INTO quotas VALUES ('busy', 1), ('calm', 1); INSERT INTO s VALUES ('busy', 1), ('busy', 2)")
	firing, resolved := []string{"firing"}, []string{"firing", "resolved"}
	p.await(t, map[string][]string{"busy": firing})

	n.SQL("INSERT INTO s SELECT 'busy', g FROM generate_series(3, 1000) g")
	awaitRow(t, n.URL(), "SHOW VIEWS", `^excess\|incomplete\|`)
	n.SQL("UPDATE quotas SET most = 500 WHERE k = 'busy'")
	n.AwaitRows("SELECT _state FROM over", one("resolved"))
	awaitRow(t, n.URL(), "SHOW ALERTS", `^over\|incomplete\|`)
	p.await(t, map[string][]string{"busy": firing, "incomplete": firing})

	// A resolution would precede the notification of this later change.
	n.Stop()
	n.Restart()
	n.SQL("INSERT INTO s VALUES ('calm', 1), ('calm', 2)")
	p.await(t, map[string][]string{"busy": firing, "incomplete": firing, "calm": firing})
	n.AwaitRows("SELECT count(*), count(resolved_at) FROM _alert_history WHERE alert = 'over'", one("2", "0"))

	n.SQL("UPDATE quotas SET most = 5 WHERE k = 'calm'")
	n.SQL("ALTER RESOURCE GROUP default RESET (memory_share); ALTER MATERIALIZED VIEW v REBUILD")
	p.await(t, map[string][]string{"busy": firing, "incomplete": resolved, "calm": resolved})
	n.AwaitRows(`SELECT labels->>'k' FROM _alert_history WHERE alert = 'over' AND resolved_at IS NULL`, one("busy"))
}

func TestSinksAndQueuesReportIncompleteInput(t *testing.T) {
	t.Parallel()
	n := startLimited(t, 1, "SELECT k, max(n) AS n FROM ("+runningText+") r GROUP BY k")[0]
	target := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer target.Close()
	create := func(suffix string) {
		n.SQL("CREATE QUEUE jobs_%s ON third; CREATE SINK copy_%[1]s FROM third WITH (connector = 'http', url = '%s')", suffix, target.URL)
	}
	n.SQL("CREATE MATERIALIZED VIEW second AS SELECT * FROM v; CREATE MATERIALIZED VIEW third AS SELECT * FROM second; SELECT * FROM third")
	create("before")
	n.SQL("INSERT INTO s SELECT 'busy', g FROM generate_series(1, 1000) g UNION ALL SELECT 'calm', 1")
	awaitRow(t, n.URL(), "SHOW VIEWS", `^third\|incomplete\|`)
	create("after")
	for _, name := range []string{"jobs_before", "jobs_after", "copy_before", "copy_after"} {
		awaitRow(t, n.URL(), "SHOW PROBLEMS", `^input_incomplete\|`+name+`\|.*view v has set keys aside`)
	}
	awaitRow(t, n.URL(), "SHOW SINKS", `^copy_after\|.*incomplete, because view "v"`)
	worker := connect(t, n.URL())
	if worker.run(t, "RECEIVE FROM jobs_after WAIT '1 minute'"); len(worker.Notices) != 1 || !strings.Contains(worker.Notices[0].Message, "incomplete") {
		t.Errorf("the worker's warnings are %v", worker.Notices)
	}

	n.SQL("ALTER RESOURCE GROUP default RESET (memory_share); ALTER MATERIALIZED VIEW v REBUILD")
	process.Eventually(t, func() error {
		if rows, err := process.Query(n.URL(), "SHOW PROBLEMS"); err != nil || strings.Contains(fmt.Sprint(rows), "incomplete") {
			return fmt.Errorf("the problems are %v, %v", rows, err)
		}
		return nil
	})
	awaitRow(t, n.URL(), "RECEIVE 10 FROM jobs_before", `busy\|32000`)
}
