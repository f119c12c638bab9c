package targets

import (
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/sinkcheck"
	"github.com/millrace/millrace/test/kit/systems"
)

// TestSystemExpiredRows checks that rows beyond a server's retention become dead letters after few requests, and that all other rows arrive.
func TestSystemExpiredRows(t *testing.T) {
	for _, c := range []struct{ system, options, setup, query, want string }{
		{"influxdb", "database = 'short'", "/query?q=CREATE+DATABASE+short+WITH+DURATION+2h", "/query?db=short&q=SELECT+count(v)+FROM+s", ",600]"},
		{"prometheus", "value = 'v'", "/api/v1/labels", "/api/v1/query?query=count_over_time(s[1d])", `"600"`},
	} {
		t.Run(c.system, func(t *testing.T) {
			t.Parallel()
			address := systems.Start(t, c.system).Get(strings.ToUpper(c.system) + "_URL")
			post := func(path string) string {
				response, err := http.PostForm(address+path, nil)
				must(t, err)
				defer response.Body.Close()
				body, err := io.ReadAll(response.Body)
				must(t, err)
				return string(body)
			}
			post(c.setup)
			server, err := url.Parse(address)
			must(t, err)
			var requests atomic.Int64
			counter := httptest.NewServer(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) { requests.Add(1); r.SetURL(server) }})
			t.Cleanup(counter.Close)

			n := process.Start(t)
			n.SQL("CREATE STREAM present (at TIMESTAMPTZ, v INT); CREATE STREAM past (at TIMESTAMPTZ, v INT); INSERT INTO present VALUES (now(), 1)")
			n.SQL("INSERT INTO past SELECT now() - x * interval '10 ms' - CASE mod(x, 21) WHEN 0 THEN interval '35 min' ELSE interval '9 days' END, x FROM generate_series(1, 12600) x")
			for _, sink := range []string{"first FROM present", "s FROM past"} { // the age limit of Prometheus is relative to its newest sample
				n.SQL("CREATE SINK %s WITH (connector = '%s', url = '%s', time = 'at', commit = '200ms', %s)", sink, c.system, counter.URL, c.options)
				sinkcheck.CatchUp(t, n)
			}
			contains(t, n.Show("SHOW SINKS"), "refused:12000 ")
			if contains(t, post(c.query), c.want); requests.Load() > 300 {
				t.Errorf("the sink made %d requests", requests.Load())
			}
		})
	}
}
