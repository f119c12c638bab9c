package dashboards

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/test/kit/process"
)

// frame is an event of a dashboard's stream.
type frame struct {
	Tick     int64 `json:",string"`
	Interval int
	Queries  int
	Panels   []*struct {
		Error string
		Chart struct {
			Rows   [][]*string
			Series []struct{ Values []any }
			Notes  []string
		}
	}
}

// page is an open dashboard. It keeps what a browser would show.
type page struct {
	t      testing.TB
	events *bufio.Reader
	frame  frame
	shown  []string // by panel: its error, its first value, or its first series; one element if the dashboard is unavailable
}

// subscribe opens a dashboard's event stream, which ends with ctx.
func subscribe(ctx context.Context, t testing.TB, n *process.Node, user, path string) *bufio.Reader {
	t.Helper()
	separator := "?"
	if strings.Contains(path, "?") {
		separator = "&"
	}
	browser := strconv.FormatInt(time.Now().UnixNano(), 36)
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+n.HTTP+"/dashboards/"+path+separator+"live="+browser, nil)
	if err != nil {
		t.Fatal(err)
	}
	if user != "" {
		req.SetBasicAuth(user, user)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { resp.Body.Close() })
	if resp.StatusCode != http.StatusOK {
		t.Fatalf("%s: %s", path, resp.Status)
	}
	return bufio.NewReader(resp.Body)
}

// open returns a page with its first frame.
func open(t testing.TB, n *process.Node, user, path string) *page {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	p := &page{t: t, events: subscribe(ctx, t, n, user, path)}
	p.next()
	return p
}

// readEvent returns the next event that has data.
func readEvent(r *bufio.Reader) (name, data string, err error) {
	for {
		line, err := r.ReadString('\n')
		if err != nil {
			return "", "", err
		}
		if text, ok := strings.CutPrefix(line, "event: "); ok {
			name = strings.TrimSpace(text)
		} else if text, ok := strings.CutPrefix(line, "data: "); ok && name != "hello" {
			return name, text, nil
		}
	}
}

func (p *page) next() {
	p.t.Helper()
	name, data, err := readEvent(p.events)
	if err != nil {
		p.t.Fatalf("%v, while the page shows %q", err, p.shown)
	}
	if p.frame = (frame{}); name != "frame" {
		p.shown = []string{data}
		return
	}
	if err := json.Unmarshal([]byte(data), &p.frame); err != nil {
		p.t.Fatalf("%v: %s", err, data)
	}
	if len(p.shown) != len(p.frame.Panels) {
		p.shown = make([]string, len(p.frame.Panels))
	}
	for i, panel := range p.frame.Panels {
		switch {
		case panel == nil:
		case panel.Error != "":
			p.shown[i] = panel.Error
		case len(panel.Chart.Series) > 0:
			p.shown[i] = fmt.Sprint(panel.Chart.Series[0].Values)
		case len(panel.Chart.Rows) > 0 && panel.Chart.Rows[0][0] != nil:
			p.shown[i] = *panel.Chart.Rows[0][0]
		default:
			p.shown[i] = "none"
		}
	}
}

func (p *page) String() string { return strings.Join(p.shown, " | ") }

// await reads events until the page contains a text.
func (p *page) await(part string) {
	p.t.Helper()
	for !strings.Contains(p.String(), part) {
		p.next()
	}
}

func TestPanelsRunAsTheViewer(t *testing.T) {
	admin, ann, _ := office(t)
	ann.do(`CREATE DASHBOARD shop WITH (refresh = '1 hour') (PANEL total AS (SELECT sum(amount) FROM sales), PANEL one AS (SELECT 1))`,
		`CREATE DASHBOARD personal WITH (refresh = '1 hour') (PANEL who AS (SELECT current_user FROM sales))`)
	owner, guest := open(t, ann.node, "ann", "shop"), open(t, ann.node, "bob", "shop")
	owner.await("4711 | 1")
	if !strings.Contains(guest.String(), "Permission denied for dashboard shop") {
		t.Fatalf("a role without privileges sees %s", guest)
	}
	ann.do("GRANT SELECT ON DASHBOARD shop, personal TO bob")
	guest.await(" | 1")
	if !strings.Contains(guest.String(), "Permission denied for table sales") {
		t.Fatalf("a role without SELECT on the table sees %s", guest)
	}

	// With equal plans the roles share a frame, which the long refresh interval keeps unchanged.
	ann.do("GRANT SELECT ON sales TO bob")
	guest.await("4711 | 1")
	if guest.frame.Tick != owner.frame.Tick {
		t.Errorf("the viewers do not share a frame: ticks %d and %d", owner.frame.Tick, guest.frame.Tick)
	}
	for _, name := range []string{"ann", "bob"} {
		if p := open(t, ann.node, name, "personal"); p.String() != name {
			t.Errorf("%s sees the user %s", name, p)
		}
	}

	ann.do("REVOKE SELECT ON sales FROM bob")
	guest.await("Permission denied for table sales")
	admin.do("DROP DASHBOARD shop")
	owner.await("does not exist")
}

func TestFormsRunAsTheRole(t *testing.T) {
	admin, ann, _ := office(t)
	ann.do("CREATE DASHBOARD shop (PANEL one AS (SELECT 1))", "GRANT SELECT ON DASHBOARD shop TO bob")
	for _, c := range []struct{ user, action, form, want string }{
		{"bob", "remove", "dashboard=shop&panel=one", "permission denied for dashboard shop"},
		{"bob", "remove", "dashboard=shop", "must be owner"},
		{"bob", "share", "dashboard=shop&role=bob&access=edit", "only its owner"},
		{"bob", "add", "q=SELECT 1", "permission denied for schema public"},
		{"ann", "import", "definition=CREATE DASHBOARD x%3B DROP TABLE sales", "must be one create dashboard statement"},
		{"ann", "panel", "dashboard=shop&q=SELECT 1)%3B DROP TABLE sales%3B SELECT (1", "syntax error"},
		{"ann", "panel", "dashboard=shop&q=SELECT 1&width=1) AS (SELECT 1)%3B DROP TABLE sales --", "invalid value"},
		{"ann", "panel", "dashboard=shop&title=it's&q=SELECT 2%3B -- two", "alter dashboard shop add panel it_s"},
		{"ann", "add", "q=SELECT sum(amount) AS total FROM sales", "create dashboard ann_dashboard"},
	} {
		form, err := url.ParseQuery(c.form)
		if err != nil {
			t.Fatal(err)
		}
		resp, err := http.PostForm(fmt.Sprintf("http://%s:%[1]s@%s/dashboards/%s", c.user, ann.node.HTTP, c.action), form)
		if err != nil {
			t.Fatal(err)
		}
		body, err := io.ReadAll(resp.Body)
		if resp.Body.Close(); err != nil || !strings.Contains(strings.ToLower(string(body)), c.want) {
			t.Errorf("%s posts %s: the page lacks %q (%v):\n%s", c.user, c.form, c.want, err, body)
		}
	}
	admin.gets("SHOW DASHBOARDS", "[[ann_dashboard Dashboard of ann ann 1 <NULL>] [shop <NULL> ann 2 <NULL>]]")
	admin.gets("SELECT count(*) FROM sales", "[[1]]")
}

// TestReusedResultsAreCurrent changes the inputs in several ways while their panels are being skipped. The frames after the tick of each change
// must show it.
func TestReusedResultsAreCurrent(t *testing.T) {
	n := process.Start(t, "--partitions", "2")
	n.SQL(`CREATE STREAM s (n BIGINT); CREATE TABLE t (id BIGINT PRIMARY KEY)`)
	n.SQL(`CREATE MATERIALIZED VIEW v AS SELECT count(*) AS n FROM t`)
	n.SQL(`CREATE DASHBOARD d WITH (refresh = '250 ms') (
		PANEL s AS (SELECT sum(n) FROM s), PANEL t AS (SELECT sum(t.id) FROM t), PANEL v AS (SELECT n FROM v))`)
	p := open(t, n, "", "d")
	for _, step := range []struct{ sql, want string }{
		{"INSERT INTO s VALUES (1)", "1 | none | 0"},
		{"INSERT INTO t VALUES (5), (6)", "1 | 11 | 2"},
		{"BEGIN; INSERT INTO s VALUES (2); DELETE FROM t WHERE id = 5; COMMIT", "3 | 6 | 1"},
		{"TRUNCATE s", "none | 6 | 1"},
		{"ALTER TABLE t RENAME TO u", "none | 6 | 1"},
		{"CREATE TABLE t (id BIGINT PRIMARY KEY); INSERT INTO u VALUES (7)", "none | 13 | 2"},
		{"DROP MATERIALIZED VIEW v", `none | 13 | Unknown stream or view "v"`},
		{"CREATE VIEW v AS SELECT 42 AS n", "none | 13 | 42"},
	} {
		for p.next(); p.frame.Queries > 1; { // a truncated stream is always evaluated
			p.next()
		}
		n.SQL("%s", step.sql)
		tick := time.Now().UnixMicro()
		for p.frame.Tick < tick {
			p.next()
		}
		p.next() // that frame may have been planned before the change
		if !strings.HasPrefix(p.String(), step.want) {
			t.Fatalf("after %s, the page shows %s, want %s", step.sql, p, step.want)
		}
	}
}

// TestPanelsShareScans has panels read one table with different columns, key ranges, limits and directions.
func TestPanelsShareScans(t *testing.T) {
	n := process.Start(t, "--partitions", "2")
	n.SQL(`CREATE TABLE t (id BIGINT PRIMARY KEY, a BIGINT, b BIGINT); INSERT INTO t SELECT g, 2 * g, 3 * g FROM generate_series(1, 100) g`)
	n.SQL(`CREATE DASHBOARD d WITH (refresh = '250 ms') (
		PANEL first AS (SELECT a FROM t ORDER BY id LIMIT 1), PANEL few AS (SELECT sum(a) FROM t WHERE id BETWEEN 10 AND 12),
		PANEL total AS (SELECT sum(b) FROM t), PANEL last AS (SELECT b FROM t ORDER BY id DESC LIMIT 1),
		PANEL later AS (SELECT a FROM t WHERE id > 90 ORDER BY id LIMIT 1), PANEL one AS (SELECT b FROM t WHERE id = 7))`)
	p := open(t, n, "", "d")
	p.await("2 | 66 | 15150 | 300 | 182 | 21")
	n.SQL("UPDATE t SET a = a + 1, b = b + 1")
	p.await("3 | 69 | 15250 | 301 | 183 | 22")
}

func TestPanelsShowWarnings(t *testing.T) {
	n := process.Start(t, "--partitions", "1")
	n.SQL(`CREATE STREAM e (at TIMESTAMPTZ, WATERMARK FOR at AS at - INTERVAL '5 seconds');
		INSERT INTO e VALUES ('2024-06-02 12:00Z'), ('2024-06-01 10:00Z'), ('2024-06-01 11:00Z');
		CREATE METRIC daily AS SELECT count(*) AS value FROM TUMBLE(e, at, INTERVAL '1 day') GROUP BY window_start`)
	n.SQL(`CREATE DASHBOARD d (PANEL days AS (SELECT count(*) FROM TUMBLE(e, at, INTERVAL '1 day') GROUP BY window_start),
		PANEL total AS (SELECT count(*) FROM e), PANEL metric AS (SELECT value FROM promql('daily')))`)
	p := open(t, n, "", "d")
	p.await("1 | 3 | 1")
	for i, want := range []bool{true, false, true} {
		if notes := fmt.Sprint(p.frame.Panels[i].Chart.Notes); strings.Contains(notes, "dropped 2 late rows") != want {
			t.Errorf("panel %d has the notes %s", i, notes)
		}
	}
}

func TestTimeRange(t *testing.T) {
	n := process.Start(t, "--partitions", "1")
	n.SQL(`CREATE STREAM s (at TIMESTAMPTZ, n BIGINT)`)
	n.SQL(`INSERT INTO s VALUES ('2020-01-01Z', 1), ('2020-01-02Z', 2), (now() - INTERVAL '3 days', 4), (now(), 8)`)
	n.SQL(`%s`, `CREATE DASHBOARD d WITH (time_range = '2 days') (
		PANEL line AS (SELECT at, n, n FROM s),
		PANEL days AS (SELECT at::date, n FROM s),
		PANEL total AS (SELECT sum(n) FROM s WHERE at >= $1 AND at < $2),
		PANEL newest WITH (type = 'table', time_column = 'at') AS (SELECT n, at FROM s ORDER BY at DESC),
		PANEL unfiltered AS (SELECT sum(n) FROM s))`)
	for path, want := range map[string]string{
		"d":           "[8] | [8] | 8 | 8 | 15",
		"d?range=7d":  "[4 8] | [4 8] | 12 | 8 | 15",
		"d?range=all": "[1 2 4 8] | [1 2 4 8] | 15 | 8 | 15",
		"d?from=2020-01-01T00:00:00Z&to=2020-01-02T00:00:00Z": "[1] | [1] | 1 | 1 | 15",
		"d?from=2019-01-01T00:00:00Z&to=2021-01-01T00:00:00Z": "[1 2] | [1 2] | 3 | 2 | 15",
	} {
		if p := open(t, n, "", path); p.String() != want {
			t.Errorf("%s shows %s, want %s", path, p, want)
		}
	}
}

// TestWindowMoves waits for a row to leave the time range while no input changes.
func TestWindowMoves(t *testing.T) {
	n := process.Start(t, "--partitions", "1")
	n.SQL(`CREATE STREAM s (at TIMESTAMPTZ, n BIGINT)`)
	n.SQL(`%s`, `CREATE DASHBOARD d WITH (time_range = '1 second', refresh = '250 ms') (
		PANEL line AS (SELECT at, n FROM s), PANEL total AS (SELECT sum(n) FROM s WHERE at >= $1), PANEL unfiltered AS (SELECT sum(n) FROM s))`)
	p := open(t, n, "", "d")
	n.SQL(`INSERT INTO s VALUES (now(), 1), (now() + INTERVAL '1 day', 2)`)
	p.await("[2] | 2 | 3")
}
