package projects

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

func TestRehearsalNotifiesNobody(t *testing.T) {
	t.Parallel()
	bodies := make(chan string, 100)
	hook := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		bodies <- string(body)
	}))
	defer hook.Close()
	n := process.Start(t)
	n.SQL("CREATE RECEIVER pager WITH (type = 'webhook', url = '%s'); CREATE TABLE t (k INT PRIMARY KEY); INSERT INTO t VALUES (1)", hook.URL)
	const alert = "CREATE ALERT %s WITH (notify = 'pager') AS SELECT k FROM t"
	contains(t, lines(n.SQL("REHEARSE "+alert, "rehearsed")), "firing")
	n.SQL(alert, "deployed")
	if seen := <-bodies + lines(n.SQL("SELECT alert FROM _alert_history")); strings.Contains(seen, "rehearsed") {
		t.Errorf("the rehearsal has left a trace: %s", seen)
	}
}

func TestRehearsalIsBounded(t *testing.T) {
	t.Parallel()
	n := process.Start(t, "--query-memory", "16MiB")
	n.SQL("CREATE STREAM s (v BIGINT); INSERT INTO s SELECT generate_series(1, 20000)")
	const view = "REHEARSE WITH (max_rows = 5) CREATE MATERIALIZED VIEW v AS "
	for _, query := range []string{
		"SELECT DISTINCT repeat(v::text, 1000) FROM s",
		"SELECT a.v, b.v AS w, count(*) FROM s a JOIN s b ON a.v % 2 = b.v % 2 GROUP BY 1, 2",
		"SELECT string_agg(v::text, ',') OVER (ORDER BY v) FROM s",
	} {
		_, err := n.Try(view + query)
		contains(t, fmt.Sprint(err), `cannot rehearse "v"`, "option last")
	}
	if rows := n.SQL(view + "SELECT v FROM s"); len(rows) != 5 {
		t.Errorf("got %d rows", len(rows))
	}
}
