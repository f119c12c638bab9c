package privileges

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

// TestAlertRecords checks that every type of receiver gets the records that the alert's owner may read, as of the tick at which it fired, and
// that they are stored nowhere.
func TestAlertRecords(t *testing.T) {
	t.Parallel()
	var mu sync.Mutex
	bodies := map[string][]string{} // by the receiver's type
	receiver := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		mu.Lock()
		defer mu.Unlock()
		kind := strings.Split(r.URL.Path, "/")[1]
		bodies[kind] = append(bodies[kind], string(body))
	}))
	t.Cleanup(receiver.Close)
	notification := func(kind, alert string) (body string) {
		t.Helper()
		process.Eventually(t, func() error {
			mu.Lock()
			defer mu.Unlock()
			if i := slices.IndexFunc(bodies[kind], func(b string) bool { return strings.Contains(b, alert) }); i >= 0 {
				body = bodies[kind][i]
				return nil
			}
			return fmt.Errorf("%s has no notification of %s", kind, alert)
		})
		return body
	}

	c := start(t)
	kinds := []string{"webhook", "slack", "pagerduty", "alertmanager"}
	for _, kind := range kinds {
		c.admin.do("CREATE RECEIVER %s WITH (type = '%[1]s', url = '%s/%[1]s'%[3]s)", kind, receiver.URL, map[string]string{"pagerduty": ", routing_key = 'k'"}[kind])
	}
	c.admin.do(`CREATE STREAM events (host TEXT, tenant TEXT, note TEXT) WITH (key = 'host');
		CREATE MATERIALIZED VIEW totals AS SELECT host, count(*) AS n FROM events GROUP BY host;
		ALTER STREAM events ENABLE ROW LEVEL SECURITY; CREATE POLICY own ON events USING (tenant = current_setting('app.tenant'))`)
	ann := c.role("ann", "CREATE ON SCHEMA public", "SELECT ON totals", "SELECT ON events")
	bob := c.role("bob", "CREATE ON SCHEMA public", "SELECT ON totals")
	c.admin.do("ALTER ROLE ann SET app.tenant = 'a'")
	const query = "AS SELECT host, n FROM totals WHERE n >= 4"
	ann.do("CREATE ALERT of_ann WITH (records = 2, for = '200 milliseconds') " + query + "; GRANT SELECT ON of_ann TO bob")
	bob.do("CREATE ALERT of_bob " + query + "; ALTER ALERT of_bob SET (records = 2)")
	ann.do("CREATE ALERT without_option " + query)
	bob.refused("42501", "owner", "ALTER ALERT of_ann SET (records = 10)")
	bob.refused("42501", "owner", "CREATE OR REPLACE ALERT of_ann WITH (records = 10) "+query)

	c.admin.do(`INSERT INTO events VALUES ('it''s', 'a', 'note-oldest'), ('it''s', 'a', 'note-1'), ('it''s', 'a', 'note-2'), ('it''s', 'b', 'note-foreign'),
		('other', 'a', 'note-unrelated')`)
	notification("alertmanager", "of_ann")
	c.admin.do("INSERT INTO events VALUES ('it''s', 'a', 'note-later'); CREATE TABLE new_catalog (k INT PRIMARY KEY)") // the others trace again
	for _, kind := range kinds {
		body := notification(kind, "of_ann")
		if strings.Count(body, "note-") != 2 || !strings.Contains(body, "note-1") || !strings.Contains(body, "note-2") || !strings.Contains(body, "2 of 3 records") {
			t.Errorf("%s received %s", kind, body)
		}
		if body := notification(kind, "of_bob"); strings.Contains(body, "note-") || !strings.Contains(body, "permission denied for stream events") {
			t.Errorf("%s received %s", kind, body)
		}
		if body := notification(kind, "without_option"); strings.Contains(body, "note-") || strings.Contains(body, "records") {
			t.Errorf("%s received %s", kind, body)
		}
	}
	var hook struct {
		Alerts []struct{ Trace struct{ Statement string } }
	}
	must(t, json.Unmarshal([]byte(notification("webhook", "of_ann")), &hook))
	if all := ann.do("%s", hook.Alerts[0].Trace.Statement); strings.Count(all, "note-") != 4 {
		t.Errorf("%s returned\n%s", hook.Alerts[0].Trace.Statement, all)
	}
	c.admin.awaits("SELECT * FROM _alert_history", "of_ann", true)
	if stored := c.admin.do("SELECT * FROM _alert_history") + c.admin.do("SELECT * FROM _notified") + c.Log(); strings.Contains(stored, "note-") {
		t.Errorf("a record was stored:\n%s", stored)
	}
	if _, page := bob.http("/views/totals/trace?where=n+%3E+0", ""); strings.Contains(page, "note-") || !strings.Contains(page, "GRANT SELECT ON events TO bob") {
		t.Errorf("the console shows a role without the privilege:\n%s", page)
	}
}
