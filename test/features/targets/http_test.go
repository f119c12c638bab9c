package targets

import (
	"fmt"
	"io"
	"math"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/sinkcheck"
)

// receiver is a webhook that counts its rows, and accepts only a number of them.
type receiver struct {
	url string

	mu          sync.Mutex
	rows        map[string]int
	total, room int
}

func serve(t *testing.T, handler func(r *http.Request, body string) (status int, answer string)) string {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if body, err := io.ReadAll(r.Body); err == nil {
			status, answer := handler(r, string(body))
			w.WriteHeader(status)
			_, _ = io.WriteString(w, answer)
		}
	}))
	t.Cleanup(server.Close)
	return server.URL
}

var rowOfMessage = regexp.MustCompile(`"row":(\{.*?\})`)

func startReceiver(t *testing.T, room int) *receiver {
	r := &receiver{rows: map[string]int{}, room: room}
	r.url = serve(t, func(_ *http.Request, body string) (int, string) {
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.total >= r.room || strings.Contains(body, "poison") {
			return http.StatusServiceUnavailable, ""
		}
		for _, match := range rowOfMessage.FindAllStringSubmatch(body, -1) {
			r.rows[match[1]]++
			r.total++
		}
		return http.StatusNoContent, ""
	})
	return r
}

// awaitRetry waits until an attempt of a sink has failed. The sink has then stored its progress.
func awaitRetry(t *testing.T, n *process.Node, sink string) {
	t.Helper()
	await(t, "a failed attempt of "+sink, func() bool {
		return slices.ContainsFunc(n.Show("SHOW SINKS"), func(s map[string]string) bool { return s["name"] == sink && strings.Contains(s["last_error"], "503") })
	})
}

func (r *receiver) open() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.room = math.MaxInt
}

func (r *receiver) received() (rows string, distinct, total int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return fmt.Sprint(r.rows), len(r.rows), r.total
}

// TestKillWithinCommit checks that confirmed rows are not sent again, for each kind of commit.
func TestKillWithinCommit(t *testing.T) {
	t.Parallel()
	n := process.Start(t)
	n.SQL("CREATE STREAM events (id INT) WITH (key = 'id'); CREATE MATERIALIZED VIEW appended AS SELECT id FROM events; CREATE TABLE keyed (id INT PRIMARY KEY)")
	receivers := map[string]*receiver{}
	createSinks := func(suffix string) {
		for _, input := range []string{"events", "appended", "keyed"} {
			r := startReceiver(t, 700)
			receivers[input+suffix] = r
			n.SQL("CREATE SINK %s%s FROM %[1]s WITH (connector = 'webhook', url = '%[3]s', batch = 10, commit = '50ms')", input, suffix, r.url)
		}
	}
	insert := func(from, to int) {
		n.SQL("INSERT INTO events SELECT generate_series(%d, %d); INSERT INTO keyed SELECT generate_series(%[1]d, %[2]d)", from, to)
	}
	createSinks("_changes")
	sinkcheck.CatchUp(t, n)
	insert(1, 2000)
	createSinks("_snapshot")
	for name := range receivers {
		awaitRetry(t, n, name)
	}
	insert(2001, 2100)
	n.Kill()
	for _, r := range receivers {
		r.open()
	}
	n.Restart()
	sinkcheck.CatchUp(t, n)
	for name, r := range receivers {
		if _, distinct, total := r.received(); distinct != 2100 || total != 2100 {
			t.Errorf("%s sent %d rows in %d messages, want 2100", name, distinct, total)
		}
	}
}

// TestCorrectedRow checks that an interrupted commit does not insist on a row that the user has corrected since.
func TestCorrectedRow(t *testing.T) {
	t.Parallel()
	n, r := process.Start(t), startReceiver(t, math.MaxInt)
	n.SQL("CREATE TABLE t (id INT PRIMARY KEY, v TEXT); CREATE SINK s FROM t WITH (connector = 'webhook', url = '%s', commit = '50ms')", r.url)
	sinkcheck.CatchUp(t, n)
	n.SQL("INSERT INTO t SELECT x, CASE x WHEN 7 THEN 'poison' END FROM generate_series(1, 50) x")
	awaitRetry(t, n, "s")
	n.SQL("UPDATE t SET v = 'good' WHERE id = 7")
	sinkcheck.CatchUp(t, n)
	if rows, distinct, total := r.received(); distinct != 50 || total != 50 {
		t.Errorf("the receiver has %s", rows)
	}
	contains(t, n.Show("SHOW SINKS")[0]["last_error"], process.Null)
}

// TestLatestRowOfKey has the rows of a key in different partitions.
func TestLatestRowOfKey(t *testing.T) {
	t.Parallel()
	n, r := process.Start(t), startReceiver(t, math.MaxInt)
	replacedRows(n, "a")
	n.SQL("CREATE SINK s FROM seen WITH (connector = 'webhook', url = '%s', key = 'k', batch = 500, commit = '50ms')", r.url)
	sinkcheck.CatchUp(t, n)
	if rows, _, total := r.received(); total != 2000 || strings.Count(rows, `"a":9,"b":0`) != 2000 {
		t.Errorf("the receiver has %d rows: %.300s", total, rows)
	}
}

func TestLatestDistinctRow(t *testing.T) {
	t.Parallel()
	n, r := process.Start(t), startReceiver(t, math.MaxInt)
	n.SQL("CREATE STREAM e (id INT, k INT, v INT, at TIMESTAMPTZ)")
	n.SQL("CREATE MATERIALIZED VIEW d AS SELECT DISTINCT id, k, v, at FROM e")
	for v := range 4 {
		n.SQL("INSERT INTO e SELECT 10 * k - %d, k, %[1]d, now() FROM generate_series(1, 200) k", v)
		n.SQL("SELECT count(*) FROM d") // the next rows get a later tick
	}
	n.SQL("CREATE SINK s FROM d WITH (connector = 'webhook', url = '%s', key = 'k', batch = 500, commit = '50ms')", r.url)
	sinkcheck.CatchUp(t, n)
	if rows, _, total := r.received(); total != 200 || strings.Count(rows, `"v":3`) != 200 {
		t.Errorf("the receiver has %d rows: %.300s", total, rows)
	}
}

// TestRequestsShrink has a gateway that times out on large requests.
func TestRequestsShrink(t *testing.T) {
	t.Parallel()
	var points atomic.Int64
	address := serve(t, func(_ *http.Request, body string) (int, string) {
		if strings.Count(body, "\n") > 200 {
			return http.StatusGatewayTimeout, ""
		}
		points.Add(int64(strings.Count(body, "\n")))
		return http.StatusNoContent, ""
	})
	n := process.Start(t)
	n.SQL("CREATE STREAM e (v INT); INSERT INTO e SELECT generate_series(1, 2000)")
	n.SQL("CREATE SINK s FROM e WITH (connector = 'influxdb', url = '%s', database = 'd', compression = 'none', commit = '50ms')", address)
	if sinkcheck.CatchUp(t, n); points.Load() != 2000 {
		t.Errorf("%d points arrived", points.Load())
	}
}

func TestConnectionOptions(t *testing.T) {
	t.Parallel()
	n := process.New(t)
	n.Env = []string{"HEADERS=Authorization: Key abc, X-Scope-OrgID: shop"}
	n.Restart()
	n.SQL("CREATE SECRET h FROM ENV 'HEADERS'")
	n.SQL("CREATE TABLE t (k TEXT PRIMARY KEY, v INT); INSERT INTO t VALUES ('a', 1), ('b', 2)")
	refusal := func(format string, args ...any) error {
		_, err := n.Try(fmt.Sprintf(format, args...))
		return err
	}
	rejecting := func(answer string) string {
		return serve(t, func(*http.Request, string) (int, string) { return http.StatusBadRequest, answer })
	}
	const influx = "CREATE SINK s FROM t WITH (connector = 'influxdb', url = '%s', bucket = 'b')"
	contains(t, refusal(influx, rejecting(`{"code":"invalid","message":"Please provide either orgID or org"}`)), "version 2 requires org")
	n.SQL(influx, rejecting("an unknown complaint"))
	await(t, "the sink to stop", func() bool { return n.Show("SHOW SINKS")[0]["state"] == "failed" })
	contains(t, n.SQL("SELECT count(*) FROM dead_letters('s')"), "[[0]]")

	mimir := serve(t, func(r *http.Request, _ string) (int, string) {
		if r.Header.Get("X-Scope-OrgID") != "shop" {
			return http.StatusUnauthorized, "no org id"
		}
		return http.StatusOK, ""
	})
	down := serve(t, func(*http.Request, string) (int, string) { return http.StatusServiceUnavailable, "" })
	const connection = "CREATE OR REPLACE CONNECTION c WITH (type = 'prometheus', url = '%s'%s)"
	contains(t, refusal(connection, mimir, ""), "set the option tenant")
	n.SQL(connection, mimir, ", headers = 'Accept: a, b, X-Scope-OrgID: shop'")
	contains(t, refusal(connection, mimir, ", headers = 'Authorization: Key abc'"), "would appear in histories")
	n.SQL(connection, mimir, ", headers = SECRET h")
	n.SQL(connection, down+","+mimir, ", tenant = 'shop'")
	contains(t, refusal(connection, down+","+strings.Replace(mimir, "//", "//me:word@", 1), ""), "contains a password")
	contains(t, notices(t, n, connection, mimir, ", tenant = 'shop', compression = 'gzip'"), "option compression has no effect")
	contains(t, notices(t, n, connection, mimir, ", tenant = 'shop', ca = 'x'"), "option ca has no effect")
}
