package core

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/systems"
)

// hook is a webhook that knows keys: it notes what it is told of each instance, once.
type hook struct {
	*httptest.Server
	secret string

	mu     sync.Mutex
	status int // that it answers with; 0: it takes everything
	keys   map[string]bool
	began  map[string]string // when what fires has begun, by alert and host
	said   []string          // "slow a firing", in order: what was news
	wrong  []string
}

func newHook(t *testing.T, secret string) *hook {
	h := &hook{secret: secret, keys: map[string]bool{}, began: map[string]string{}}
	h.Server = httptest.NewServer(h)
	t.Cleanup(h.Close)
	return h
}

func (h *hook) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body) // the signature tells
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.status != 0 {
		w.WriteHeader(h.status)
		return
	}
	mac := hmac.New(sha256.New, []byte(h.secret))
	mac.Write(body)
	if want := "sha256=" + hex.EncodeToString(mac.Sum(nil)); h.secret != "" && r.Header.Get("X-Millrace-Signature") != want {
		h.wrong = append(h.wrong, "a message isn't signed")
	}
	key := r.Header.Get("Idempotency-Key")
	if key == "" {
		h.wrong = append(h.wrong, "a message has no key")
	}
	if h.keys[key] {
		return
	}
	h.keys[key] = true
	var message struct {
		Version string
		Alerts  []struct {
			Status   string
			Labels   map[string]string
			StartsAt string
		}
	}
	if err := json.Unmarshal(body, &message); err != nil || message.Version != "4" || len(message.Alerts) == 0 {
		h.wrong = append(h.wrong, fmt.Sprintf("%v in %s", err, body))
	}
	news := len(h.said)
	for _, a := range message.Alerts {
		who := a.Labels["alertname"] + " " + a.Labels["host"]
		if a.Status == "firing" && h.began[who] == a.StartsAt {
			continue // it stands there as it fires still
		}
		if h.began[who] = a.StartsAt; a.Status != "firing" {
			delete(h.began, who)
		}
		h.said = append(h.said, who+" "+a.Status)
	}
	if len(h.said) == news {
		h.wrong = append(h.wrong, fmt.Sprintf("a message without news: %s", body))
	}
}

func (h *hook) answer(status int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.status = status
}

// hears waits until all that was told of an alert is this.
func (h *hook) hears(t *testing.T, alert string, want ...string) {
	t.Helper()
	eventually(t, func() string {
		h.mu.Lock()
		defer h.mu.Unlock()
		var got []string
		for _, s := range h.said {
			if rest, ok := strings.CutPrefix(s, alert+" "); ok {
				got = append(got, rest)
			}
		}
		switch {
		case len(h.wrong) > 0:
			t.Fatal(h.wrong)
		case len(got) > len(want):
			t.Fatalf("of %s was told %q, not %q", alert, got, want)
		case !slices.Equal(got, want):
			return fmt.Sprintf("of %s was told %q, not %q", alert, got, want)
		}
		return ""
	})
}

// TestAlerts is what people want to be told: a latency above a limit, and a source that stops sending.
func TestAlerts(t *testing.T) {
	t.Parallel()
	s := serve(t, "alerts")
	told := newHook(t, "hush")
	sql(t, s.GRPC, `CREATE RECEIVER ops WITH (type = 'webhook', url = '`+told.URL+`', secret = 'hush');
		CREATE TABLE latency (host TEXT PRIMARY KEY, p99 BIGINT);
		CREATE STREAM readings (host TEXT, celsius BIGINT) WITH (format = 'json');
		CREATE ALERT slow WITH (until = 'p99 < 300', severity = 'critical', summary = '{host}: p99 is {p99} ms') AS SELECT host, p99 FROM latency WHERE p99 > 500;
		CREATE ALERT quiet AS SELECT host, last FROM (SELECT host, max(_time) AS last FROM readings GROUP BY host) d WHERE last < now() - INTERVAL '8 seconds';
		CREATE ALERT unheard WITH (notify = '') AS SELECT host FROM latency;
		INSERT INTO latency VALUES ('a', 612), ('b', 499), ('c', 700);
		INSERT INTO readings VALUES ('x', 20);
		SILENCE slow WHERE host = 'c' FOR INTERVAL '1 hour'`)
	told.hears(t, "slow", "a firing")
	// It swings around the limit without ever being well, then it is.
	for _, p99 := range []int{450, 550, 301, 900, 299} {
		sql(t, s.GRPC, fmt.Sprintf("UPDATE latency SET p99 = %d WHERE host = 'a'", p99))
	}
	told.hears(t, "slow", "a firing", "a resolved")
	told.hears(t, "quiet", "x firing")
	told.hears(t, "unheard")
	eventually(t, func() string {
		got := sql(t, s.GRPC, "SELECT summary FROM _alert_history WHERE alert = 'slow' AND labels->>'host' = 'a' AND resolved_at > fired_at")
		if len(got) != 1 {
			return fmt.Sprintf("the history has %v", got)
		}
		return ""
	})
	sql(t, s.GRPC, "CREATE OR REPLACE ALERT unheard WITH (notify = '') AS SELECT host FROM latency WHERE p99 > 5000") // what fired is over
	eventually(t, func() string {
		if got := sql(t, s.GRPC, "SELECT instance FROM _alert_history WHERE alert = 'unheard' AND resolved_at IS NULL"); len(got) > 0 {
			return fmt.Sprintf("by the history fires still %v", got)
		}
		return ""
	})
	if got := one(t, s.GRPC, "SHOW RECEIVERS"); got["name"] != "ops" || got["last_told"] == nil || got["last_error"] != nil {
		t.Errorf("SHOW RECEIVERS says %v", got)
	}
	if n := s.Metric("millrace_notifications_total"); n < 3 {
		t.Errorf("%v notifications were counted", n)
	}
	sql(t, s.GRPC, "DROP ALERT quiet") // nobody would ever hear that it has ended
	told.hears(t, "quiet", "x firing", "x resolved")
}

// TestAlertFailover kills the node that tells a receiver while that is down: each change is told once, and none that isn't true.
func TestAlertFailover(t *testing.T) {
	testsize.Slow(t)
	t.Parallel()
	servers := cluster(t, 3)
	told := newHook(t, "")
	sql(t, servers[0].GRPC, `CREATE RECEIVER ops WITH (type = 'webhook', url = '`+told.URL+`');
		CREATE TABLE latency (host TEXT PRIMARY KEY, p99 BIGINT);
		CREATE ALERT slow AS SELECT host, p99 FROM latency WHERE p99 > 500;
		INSERT INTO latency VALUES ('a', 600)`)
	told.hears(t, "slow", "a firing")
	var owner *process.Node
	eventually(t, func() string {
		for _, s := range servers {
			if strings.Contains(get(t, "http://"+s.HTTP+"/metrics"), `millrace_notifications_total{receiver="ops",result="sent"}`) {
				if owner != nil && owner != s {
					t.Fatal("two nodes have told the receiver")
				}
				owner = s
			}
		}
		if owner == nil {
			return "no node has counted what it told the receiver"
		}
		return ""
	})
	told.answer(http.StatusInternalServerError)
	rest := slices.DeleteFunc(slices.Clone(servers), func(s *process.Node) bool { return s == owner })
	sql(t, rest[0].GRPC, "INSERT INTO latency VALUES ('b', 600), ('c', 600)")
	eventually(t, func() string { // b and c are being told
		if !strings.Contains(get(t, "http://"+owner.HTTP+"/metrics"), `millrace_notifications_total{receiver="ops",result="failed"}`) {
			return "nobody has tried to tell the receiver"
		}
		return ""
	})
	owner.Kill()
	sql(t, rest[0].GRPC, "UPDATE latency SET p99 = 1 WHERE host = 'c'")
	told.answer(0)
	eventually(t, func() string {
		told.mu.Lock()
		defer told.mu.Unlock()
		if told.began["slow b"] == "" || told.began["slow c"] != "" {
			return fmt.Sprintf("the receiver was told %q", told.said)
		}
		return ""
	})
	sql(t, rest[0].GRPC, "UPDATE latency SET p99 = 1 WHERE host = 'a'")
	eventually(t, func() string {
		told.mu.Lock()
		defer told.mu.Unlock()
		if len(told.wrong) > 0 {
			t.Fatal(told.wrong)
		}
		if !slices.Contains(told.said, "slow a resolved") {
			return fmt.Sprintf("the receiver was told %q", told.said)
		}
		for _, once := range []string{"slow a firing", "slow b firing", "slow a resolved"} {
			if n := strings.Count(strings.Join(told.said, ","), once); n != 1 {
				t.Fatalf("%q was told %d times: %q", once, n, told.said)
			}
		}
		if slices.Contains(told.said, "slow b resolved") {
			t.Fatalf("b fires: %q", told.said)
		}
		return ""
	})
}

func get(t *testing.T, url string) string {
	t.Helper()
	resp, err := http.Get(url)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return string(body)
}

// TestSystemAlertmanager notifies a real Alertmanager, and compares what it forwards to a webhook with what a webhook receives directly.
func TestSystemAlertmanager(t *testing.T) {
	binary := systems.Install(t, "prometheus")["ALERTMANAGER"]
	t.Parallel()
	passedOn := make(chan map[string]any, 100)
	sink := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var body map[string]any
		if err := json.NewDecoder(r.Body).Decode(&body); err != nil {
			t.Error(err)
		}
		passedOn <- body
	}))
	defer sink.Close()
	direct := make(chan map[string]any, 100)
	own := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var body map[string]any
		if err := json.NewDecoder(r.Body).Decode(&body); err != nil {
			t.Error(err)
		}
		direct <- body
	}))
	defer own.Close()
	dir, at := t.TempDir(), process.Address(t)
	config := filepath.Join(dir, "alertmanager.yml")
	text := "route: {receiver: ops, group_by: [alertname], group_wait: 1s, group_interval: 1s}\nreceivers: [{name: ops, webhook_configs: [{url: '" + sink.URL + "'}]}]\n"
	if err := os.WriteFile(config, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	process.Background(t, exec.Command(binary, "--config.file="+config, "--storage.path="+filepath.Join(dir, "data"), "--web.listen-address="+at, "--cluster.listen-address="))
	s := serve(t, "manager")
	sql(t, s.GRPC, `CREATE RECEIVER am WITH (type = 'alertmanager', url = 'http://`+at+`'); CREATE RECEIVER ops WITH (type = 'webhook', url = '`+own.URL+`');
		CREATE TABLE latency (host TEXT PRIMARY KEY, p99 BIGINT);
		CREATE ALERT slow WITH (summary = '{host}: p99 is {p99} ms') AS SELECT host, p99 FROM latency WHERE p99 > 500;
		INSERT INTO latency VALUES ('a', 612)`)
	compare := func(status string) {
		t.Helper()
		var bodies [2]map[string]any
		for i, from := range []chan map[string]any{passedOn, direct} {
			select {
			case bodies[i] = <-from:
			case <-time.After(stepTimeout):
				t.Fatalf("no message that it is %s from %d", status, i)
			}
			if bodies[i]["status"] != status {
				t.Fatalf("message %d says %v, not %s", i, bodies[i]["status"], status)
			}
		}
		for name, want := range bodies[0] {
			if name != "externalURL" && fmt.Sprint(bodies[1][name]) != fmt.Sprint(want) {
				t.Errorf("%s: Alertmanager sends\n%v\nand a webhook gets\n%v", name, want, bodies[1][name])
			}
		}
	}
	compare("firing")
	var alerts []struct{ StartsAt, EndsAt time.Time }
	if err := json.Unmarshal([]byte(get(t, "http://"+at+"/api/v2/alerts")), &alerts); err != nil || len(alerts) != 1 {
		t.Fatalf("it has %v, %v", alerts, err)
	}
	if left := time.Until(alerts[0].EndsAt); left < 3*time.Minute || left > 4*time.Minute { // so it doesn't end when a repetition is lost
		t.Errorf("it would end in %v", left)
	}
	sql(t, s.GRPC, "UPDATE latency SET p99 = 1")
	compare("resolved")
}
