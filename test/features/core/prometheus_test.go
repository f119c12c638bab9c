package core

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/systems"
)

// prometheus runs a server with the files that millrace monitoring wrote, but quicker, until the test ends.
type prometheus struct{ addr string }

func startPrometheus(t *testing.T, binary, dir string) prometheus {
	t.Helper()
	quicker := func(file string, what *regexp.Regexp, with string) {
		path := filepath.Join(dir, file)
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, what.ReplaceAll(text, []byte(with)), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	quicker("prometheus.yml", regexp.MustCompile(`_interval: 15s`), "_interval: 1s")
	quicker("millrace.rules.yml", regexp.MustCompile(`for: \d+m`), "for: 1s")
	p := prometheus{addr: process.Address(t)}
	process.Background(t, exec.Command(binary, "--config.file="+filepath.Join(dir, "prometheus.yml"), "--storage.tsdb.path="+filepath.Join(dir, "data"), "--web.listen-address="+p.addr))
	return p
}

// get asks Prometheus' API; the error says what it said.
func (p prometheus) get(path string, query url.Values, data any) error {
	resp, err := http.Get("http://" + p.addr + "/api/v1/" + path + "?" + query.Encode())
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	var answer struct {
		Status, Error string
		Data          json.RawMessage
	}
	if err := json.NewDecoder(resp.Body).Decode(&answer); err != nil {
		return err
	}
	if answer.Status != "success" {
		return fmt.Errorf("%s: %s", answer.Status, answer.Error)
	}
	return json.Unmarshal(answer.Data, data)
}

// results is how many series a query gives.
func (p prometheus) results(expr string) (int, error) {
	var data struct{ Result []json.RawMessage }
	err := p.get("query", url.Values{"query": {expr}}, &data)
	return len(data.Result), err
}

// TestSystemPrometheus has a real Prometheus scrape a node: every query of the dashboard finds something, and rules fire when a source falls silent, and when the
// node dies.
func TestSystemPrometheus(t *testing.T) {
	program := systems.Install(t, "prometheus")["PROMETHEUS"]
	t.Parallel()
	s := serve(t, "scraped", "--partitions", "2")
	sql(t, s.GRPC, `CREATE STREAM beats (a BIGINT) WITH (quiet_after = '6 seconds'); CREATE MATERIALIZED VIEW pulse AS SELECT a, count(*) AS n FROM beats GROUP BY a`)
	dir := t.TempDir()
	if r := cli(t, nil, "monitoring", dir, "--addr", s.GRPC); r.code != 0 || strings.Count(r.out, "\n") != 5 {
		t.Fatalf("monitoring: %+v", r)
	}
	if r := cli(t, nil, "monitoring", dir); r.code != 1 || !strings.Contains(r.err, "--force") {
		t.Errorf("files that are there are overwritten: %+v", r)
	}
	p := startPrometheus(t, program, dir)

	text, err := os.ReadFile(filepath.Join(dir, "grafana/dashboards/millrace.json"))
	if err != nil {
		t.Fatal(err)
	}
	var dashboard struct {
		Panels []struct {
			Title   string
			Targets []struct{ Expr string }
		}
	}
	if err := json.Unmarshal(text, &dashboard); err != nil {
		t.Fatal(err)
	}
	// What Grafana fills in.
	fill := strings.NewReplacer("$__rate_interval", "1m", "$job", ".*", "$node", ".*")
	left := map[string]string{}
	for _, panel := range dashboard.Panels {
		for _, q := range panel.Targets {
			left[fill.Replace(q.Expr)] = panel.Title
		}
	}
	if len(left) < 30 {
		t.Fatalf("the dashboard has %d queries", len(left))
	}
	eventually(t, func() string {
		sendText(t, s.GRPC, "beats", `{"a":1}`+"\n")
		sql(t, s.GRPC, "SELECT * FROM pulse")
		missing := ""
		for expr, title := range left {
			switch n, err := p.results(expr); {
			case err != nil:
				missing = fmt.Sprintf("%s: %s: %v", title, expr, err)
			case n == 0:
				missing = fmt.Sprintf("%s: nothing for %s", title, expr)
			default:
				delete(left, expr)
			}
		}
		return missing
	})

	alerts := func() map[string]bool {
		var data struct {
			Alerts []struct {
				State  string
				Labels map[string]string
			}
		}
		firing := map[string]bool{}
		if err := p.get("alerts", nil, &data); err != nil {
			t.Fatal(err)
		}
		for _, a := range data.Alerts {
			if a.State == "firing" {
				firing[a.Labels["alertname"]+" "+a.Labels["stream"]] = true
			}
		}
		return firing
	}
	fires := func(name string) {
		t.Helper()
		eventually(t, func() string {
			if got := alerts(); !got[name] {
				return fmt.Sprintf("%q doesn't fire; %v do", name, got)
			}
			return ""
		})
	}
	if got := alerts(); got["MillraceNodeGone "] || got["MillraceNoLeader "] || got["MillraceViewBehind "] {
		t.Errorf("%v fire, and all is well", got)
	}
	fires("MillraceSourceQuiet beats") // nobody sends any more
	s.Kill()
	fires("MillraceNodeGone ")
	fires("MillraceNoLeader ")
}
