package console

import (
	"context"
	"fmt"
	"html"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/server/pgwire"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/compile"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
)

// fakeNode is a backend with a few answers. It notes which statements ran.
type fakeNode struct {
	Backend
	closed  bool // who has no cookie has to log in
	figures Figures
	detail  *ViewDetail
	cluster *millracev1.DescribeResponse
	catalog uint64

	mu  sync.Mutex
	ran []string
}

func (f *fakeNode) Begin(context.Context) (Session, error)               { return &fakeSession{node: f}, nil }
func (f *fakeNode) Known(string) bool                                    { return false }
func (f *fakeNode) ViewByID(uint64) *sql.Object                          { return nil }
func (f *fakeNode) CatalogIndex() uint64                                 { return f.catalog }
func (f *fakeNode) History(context.Context, time.Time) ([]Series, error) { return nil, nil }
func (f *fakeNode) Reads(_ context.Context, st *syntax.Select) (QueryReads, error) {
	return QueryReads{Views: []string{"traffic"}, Moves: strings.Contains(st.Text(), "pg_catalog")}, nil
}

func (f *fakeNode) Figures(context.Context) (*Figures, error) {
	now := f.figures
	return &now, nil
}

func (f *fakeNode) Describe(context.Context, *millracev1.DescribeRequest) (*millracev1.DescribeResponse, error) {
	return f.cluster, nil
}

func (f *fakeNode) Tail(_ context.Context, t Tail, take func(*Tailed) error) error {
	if t.Where != "" {
		return take(&Tailed{})
	}
	return take(&Tailed{Columns: record.Schema{{Name: "page", Type: record.Text}}, Rows: []Row{{Cells: []Cell{{Text: "<b>"}}}}})
}

func (f *fakeNode) View(_ context.Context, name string) (*ViewDetail, error) {
	if f.detail == nil || f.detail.Name != name {
		return nil, fault.New(fault.NotFound, "there is no materialized view or alert %q", name)
	}
	d := *f.detail
	return &d, nil
}

func (f *fakeNode) took() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	out := f.ran
	f.ran = nil
	return out
}

type fakeSession struct {
	pgwire.Session
	node *fakeNode
}

func (s *fakeSession) Status() byte                       { return 'I' }
func (s *fakeSession) TransactionProgress() (int, int)    { return 0, 0 }
func (s *fakeSession) Meaning() syntax.Names              { return nil }
func (s *fakeSession) HasTemporaries() bool               { return false }
func (s *fakeSession) Close()                             {}
func (s *fakeSession) Seen() ids.Tick                     { return 1_000_000 }
func (s *fakeSession) Began(syntax.Statement) func(error) { return func(error) {} }

func (s *fakeSession) Parse(text string, _ bool, _ func(string, string)) ([]syntax.Statement, error) {
	return parser.Parse(text)
}

func (s *fakeSession) Describe(context.Context, syntax.Statement, []record.Type) (*compile.Description, error) {
	return &compile.Description{}, nil
}

// Execute answers a SELECT with as many rows as its text has a number for, of values that are easily lost on the way.
func (s *fakeSession) Execute(ctx context.Context, st syntax.Statement, out pgwire.Output) (string, error) {
	text := st.Text()
	if strings.Contains(text, `"stuck"`) { // a view whose rows aren't there yet
		<-ctx.Done()
		return "", ctx.Err()
	}
	s.node.mu.Lock()
	s.node.ran = append(s.node.ran, text)
	s.node.mu.Unlock()
	if !strings.HasPrefix(text, "SELECT") {
		return "DONE", nil
	}
	if i := strings.Index(text, "wrong"); i >= 0 {
		e := fault.New(fault.Invalid, "unknown column \"wrong\"")
		e.Place = &fault.Place{Char: len("SELECT 1;\nSELECT ") + 1}
		return "", e
	}
	n := 1
	fmt.Sscanf(text, "SELECT %d", &n)
	if err := out.Schema(record.Schema{{Name: "big", Type: record.BigInt}, {Name: "none", Type: record.Text}, {Name: "empty", Type: record.Text}, {Name: "text", Type: record.Text}}); err != nil {
		return "", err
	}
	cols := []record.Column{record.NewColumn(record.BigInt, n), record.NewColumn(record.Text, n), record.NewColumn(record.Text, n), record.NewColumn(record.Text, n)}
	for range n {
		cols[0].AppendInt(9223372036854775807)
		cols[1].AppendNull()
		cols[2].AppendBytes(nil)
		cols[3].AppendBytes([]byte("=1+<b>\"x\"</b>"))
	}
	return "SELECT", out.Rows(&record.Delta{N: n, Cols: cols})
}

func console(t *testing.T, f *fakeNode) (get func(path string) (int, string), post func(path string, form url.Values, header ...string) *http.Response) {
	t.Helper()
	s := New(Config{Node: "n1", Serving: t.Context()}, f, slog.New(slog.NewTextHandler(io.Discard, nil)))
	get = func(path string) (int, string) {
		w := httptest.NewRecorder()
		r := httptest.NewRequest(http.MethodGet, path, nil)
		r.Host = "127.0.0.1:7080"
		s.ServeHTTP(w, r)
		return w.Code, w.Body.String()
	}
	post = func(path string, form url.Values, header ...string) *http.Response {
		w := httptest.NewRecorder()
		r := httptest.NewRequest(http.MethodPost, path, strings.NewReader(form.Encode()))
		r.Host = "127.0.0.1:7080"
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		for i := 0; i+1 < len(header); i += 2 {
			r.Header.Set(header[i], header[i+1])
		}
		s.ServeHTTP(w, r)
		return w.Result()
	}
	return get, post
}

func has(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, p := range parts {
		if !strings.Contains(text, p) {
			_, text, _ = strings.Cut(text, "<main")
			t.Errorf("no %q in\n%s", p, text[:min(len(text), 3000)])
		}
	}
}

// TestOnlyPostChanges: a page that is opened runs what only reads, in a session that can't write; a form runs all else.
func TestOnlyPostChanges(t *testing.T) {
	f := &fakeNode{}
	get, post := console(t, f)
	for _, text := range []string{"DROP VIEW traffic", "SELECT 1; INSERT INTO t VALUES (1)", "CREATE TABLE t (a BIGINT)", "SET timezone = 'UTC'", "BEGIN", "TRUNCATE t"} {
		_, page := get("/sql?q=" + url.QueryEscape(text))
		if ran := f.took(); len(ran) > 0 {
			t.Errorf("opening a page with %q ran %q", text, ran)
		}
		has(t, html.UnescapeString(page), "Press Run", text)
		if code, _ := get("/sql/csv?q=" + url.QueryEscape(text)); code != http.StatusBadRequest || len(f.took()) > 0 {
			t.Errorf("a download of %q: %d", text, code)
		}
		if resp := post("/sql", url.Values{"q": {text}}, "Sec-Fetch-Site", "cross-site"); resp.StatusCode != http.StatusForbidden || len(f.took()) > 0 {
			t.Errorf("another website ran %q: %d", text, resp.StatusCode)
		}
		resp := post("/sql", url.Values{"q": {text}})
		if ran := f.took(); resp.StatusCode != http.StatusSeeOther || strings.Join(ran, "; ") != text {
			t.Errorf("%q by POST: %d, ran %q", text, resp.StatusCode, ran)
		}
		to := resp.Header.Get("Location")
		_, page = get(to)
		if has(t, html.UnescapeString(page), "DONE", text); len(f.took()) > 0 {
			t.Errorf("%q runs again when its result is shown", text)
		}
	}
	if _, page := get("/sql?ran=UNKNOWN"); !strings.Contains(page, "no longer available") {
		t.Error("a result that isn't kept is no result")
	}
	get("/sql?q=SELECT+1")
	if ran := f.took(); len(ran) != 2 || ran[0] != "SET default_transaction_read_only = on" {
		t.Errorf("a query that a page runs could write: %q", ran)
	}
	if to := post("/sql", url.Values{"q": {"SELECT 1"}}).Header.Get("Location"); to != "/sql?q=SELECT+1" || len(f.took()) > 0 {
		t.Errorf("a query goes to %s", to)
	}
	long := "SELECT 1 -- " + strings.Repeat("x", urlMost)
	to := post("/sql", url.Values{"q": {long}}).Header.Get("Location")
	if _, page := get(to); len(to) > 100 || !strings.Contains(page, "9223372036854775807") {
		t.Errorf("a long text goes to %.100s", to)
	}
}

// TestResults: values come whole, NULL is told from an empty text, and of many rows there is a window.
func TestResults(t *testing.T) {
	get, _ := console(t, &fakeNode{})
	_, page := get("/sql?q=SELECT+1")
	has(t, page, "9223372036854775807", `<span class="null">NULL</span>`, "<td></td>", "=1+&lt;b&gt;&#34;x&#34;&lt;/b&gt;", "updated on every change", "tick 1000000", "1 row")
	_, page = get("/sql?q=SELECT+3;SELECT+4")
	has(t, page, "SELECT 3;SELECT 4", "3 rows", "4 rows")
	_, page = get("/sql?q=SELECT+1234")
	if has(t, page, "500 of 1,234 rows"); strings.Count(page, "<tr>") != 501 {
		t.Errorf("%d rows are on the page", strings.Count(page, "<tr>"))
	}
	_, page = get("/sql?q=SELECT+200001")
	has(t, page, "500 of more than 200,000 rows")
	_, page = get("/sql?q=" + url.QueryEscape("SELECT 1;\nSELECT wrong"))
	has(t, page, "line 2, column 8", "SELECT wrong\n       ^", "9223372036854775807")
	_, page = get("/sql?q=" + url.QueryEscape("SELECT wrong; SELECT 1; SELECT 2"))
	has(t, page, "2 statements after it did not run")
	if _, page, _ = strings.Cut(page, "</form>"); strings.Contains(page, "updated on every change") {
		t.Error("a result that failed is said to stay up to date")
	}
	_, page = get("/sql?q=" + url.QueryEscape("SELECT relname FROM pg_catalog.pg_class"))
	has(t, page, "1 row", "rerun every second")
	_, page = get("/sql?q=" + url.QueryEscape("SELEC 1"))
	has(t, page, "line 1, column 1", "aria-invalid")
	_, page = get("/sql?q=" + url.QueryEscape("</textarea><script>"))
	if strings.Contains(page, "</textarea><script>") {
		t.Error("a text leaves its field")
	}
}

// TestDownload: a file has all rows, and no text that a spreadsheet would run.
func TestDownload(t *testing.T) {
	get, _ := console(t, &fakeNode{})
	code, text := get("/sql/csv?q=SELECT+600")
	lines := strings.Split(strings.TrimSuffix(text, "\r\n"), "\r\n")
	if code != http.StatusOK || len(lines) != 601 || lines[0] != "\ufeffbig,none,empty,text" || lines[600] != `9223372036854775807,,"","'=1+<b>""x""</b>"` {
		t.Errorf("%d, %d lines: %q, %q", code, len(lines), lines[0], lines[len(lines)-1])
	}
	for _, path := range []string{"/sql/csv?q=SELECT+wrong", "/sql/csv?q=SELEC", "/sql/csv"} {
		if code, text := get(path); code != http.StatusBadRequest || !strings.Contains(text, "<h1>") {
			t.Errorf("%s: %d", path, code)
		}
	}
}

// TestManyViews: a thousand views are found by search and in pages, each of them small.
func TestManyViews(t *testing.T) {
	f := &fakeNode{}
	for i := range 1000 {
		f.figures.Views = append(f.figures.Views, View{Name: fmt.Sprintf("view_%03d", i), State: "live", LagKnown: true, Lag: time.Duration(i) * time.Millisecond, Rows: uint64(i)})
	}
	f.figures.Views[5].State = "plain" // which isn't behind, and has no rows of its own
	f.figures.Views[7].State, f.figures.Views[7].WaitsFor = "backfilling", "stage 1 (partition 3): <b>"
	get, _ := console(t, f)
	_, page := get("/views")
	has(t, page, "view_000", "view_099", "page 1 of 10", "stage 1 (partition 3): &lt;b&gt;", `href="?page=2"`)
	if n := strings.Count(page, "<tr>"); n != viewsPage+1 || len(page) > 60_000 {
		t.Errorf("%d rows in %d bytes", n, len(page))
	}
	if _, row, _ := strings.Cut(page, "view_005</a>"); !strings.Contains(row[:strings.Index(row, "</tr>")], `plain</span></td>
<td class="n">-</td>`) {
		t.Errorf("a plain view has figures: %.300s", row)
	}
	_, page = get("/views?sort=lag&page=2")
	has(t, page, "view_899", "view_800", `href="?page=3&amp;sort=lag"`)
	_, page = get("/views?page=99")
	has(t, page, "view_999", "page 10 of 10")
	_, page = get("/views?q=VIEW_99")
	if has(t, page, "view_990", "view_999"); strings.Contains(page, "view_989") {
		t.Error("the search finds what it shouldn't")
	}
	_, page = get("/views?q=%3Cscript%3E")
	has(t, page, "No name contains “&lt;script&gt;”")
}

// TestNames: whatever a view is called, its page has an address that browsers and the node leave as it is.
func TestNames(t *testing.T) {
	for _, name := range []string{"..", ".", "~..", "~~.", "~a", "a/b", "a?b#c%2Fd+e;f", "static", "größe \"<b>\"", "..."} {
		f := &fakeNode{detail: &ViewDetail{View: View{Name: name, State: "plain"}, Statement: "CREATE VIEW v AS SELECT 1"}}
		f.figures.Views = []View{f.detail.View}
		get, _ := console(t, f)
		_, list := get("/views")
		_, link, _ := strings.Cut(list, `<td><a href="`)
		link, _, _ = strings.Cut(link, `"`)
		at, err := url.Parse("http://127.0.0.1/views")
		if err == nil {
			at, err = at.Parse(html.UnescapeString(link)) // as a browser does
		}
		if err != nil {
			t.Fatal(err)
		}
		if code, page := get(at.EscapedPath()); code != http.StatusOK || !strings.Contains(html.UnescapeString(page), "<h1>"+name+"</h1>") {
			t.Errorf("%q is linked as %s: %d", name, link, code)
		}
	}
}

// TestStreamPage: it says what is known when it is opened, from one look.
func TestStreamPage(t *testing.T) {
	columns := []*millracev1.Column{{Name: "page"}}
	f := &fakeNode{figures: Figures{Streams: []Stream{{Name: "clicks", Def: &streamv1.Stream{Columns: columns}}}}}
	get, _ := console(t, f)
	code, page := get("/streams/clicks")
	if has(t, page, "These are the newest records.", "&lt;b&gt;"); code != http.StatusOK || strings.Contains(page, "No records are arriving") {
		t.Errorf("%d: who has just come is told that nothing comes in", code)
	}
	_, page = get("/streams/clicks?where=page+%3D+'x'")
	has(t, page, "None of the newest records match")
	if _, page := get("/streams/clicks/dead"); !strings.Contains(page, "clicks has no dead letters") { // without a look at any
		t.Error("a stream whose records all decode isn't said to be one")
	}
	if code, _ := get("/streams/nothing"); code != http.StatusNotFound {
		t.Errorf("a stream that isn't there: %d", code)
	}
}

// TestClusterPage: a node that was drained is there, but doesn't serve.
func TestClusterPage(t *testing.T) {
	f := &fakeNode{cluster: &millracev1.DescribeResponse{Leader: "n1", TargetReplicas: 3, Nodes: []*millracev1.Node{
		{Name: "n1", State: "alive"}, {Name: "n2", State: "alive"}, {Name: "n3", State: "drained"}, {Name: "n4", State: "dead"},
	}}}
	get, _ := console(t, f)
	_, page := get("/cluster")
	has(t, page, "2 nodes are serving, 1 is not, 1 is drained", `href="/cluster?drain=n1"`, `href="/cluster?remove=n3"`, `href="/cluster?remove=n4"`)
}

// TestHoldsTheOthersUp: of a view that is behind, one stage is marked: the one that the node names, not those that wait for it.
func TestHoldsTheOthersUp(t *testing.T) {
	schema := record.Schema{{Name: "page", Type: record.Text}}
	input := func(stage int) plan.Op {
		return plan.Op{Kind: plan.OpInput, Schema: schema, Input: &plan.Input{Stage: stage}}
	}
	p := &plan.Plan{Output: schema, Stages: []plan.Stage{
		{Ops: []plan.Op{{Kind: plan.OpScan, Schema: schema, Scan: &plan.Scan{Kind: plan.ScanStream, Name: "clicks"}}}, Exchange: &plan.Exchange{}},
		{Ops: []plan.Op{input(0), {Kind: plan.OpDistinct, Inputs: []int{0}, Schema: schema}}, Exchange: &plan.Exchange{}},
		{Ops: []plan.Op{input(1), {Kind: plan.OpDistinct, Inputs: []int{0}, Schema: schema}}},
	}}
	f := &fakeNode{detail: &ViewDetail{
		View:    View{Name: "pages", State: "live", LagKnown: true, Lag: 9 * time.Second, WaitsFor: "stage 1 (partition 2): it works on its rows", Errors: 3},
		Columns: schema, Plan: p, Holds: 1, Tick: 1_000_000, Newest: 10_000_000, Readers: []string{"over <it>"},
		Stages: []*internalv1.StageStats{
			{Stage: 0, Source: true, Backlog: 7}, {Stage: 1, Busiest: 1, Parts: []*internalv1.StagePartition{{Partition: 2, Errors: 3, LastError: "division by zero"}}}, {Stage: 2},
		},
	}}
	get, _ := console(t, f)
	code, page := get("/views/pages")
	if n := strings.Count(page, "▲ Slowest stage"); code != http.StatusOK || n != 1 {
		t.Errorf("%d: %d stages are marked", code, n)
	}
	has(t, page, `class="stage holds" href="#stage-1"`, "Waiting for stage 1", `href="/streams/clicks"`, `href="/views/over%20%3Cit%3E"`, "division by zero", "9.0 s")
	f.detail.Name = "stuck"
	begun := time.Now()
	if _, page := get("/views/stuck"); time.Since(begun) > sheetPatience {
		t.Errorf("the page of a view that is stuck takes %v", time.Since(begun))
	} else {
		has(t, page, "▲ Slowest stage", "too far behind")
	}
	if code, page := get("/views/nothing"); code != http.StatusNotFound || !strings.Contains(page, "nothing") {
		t.Errorf("a view that isn't there: %d", code)
	}
}

// TestNewStream checks that what was created a moment after the nodes were asked has its page at once.
func TestNewStream(t *testing.T) {
	f := &fakeNode{}
	get, _ := console(t, f)
	if code, _ := get("/streams/clicks"); code != http.StatusNotFound {
		t.Fatalf("a stream that isn't there: %d", code)
	}
	f.figures.Streams = []Stream{{Name: "clicks", Def: &streamv1.Stream{Columns: []*millracev1.Column{{Name: "page"}}}}}
	f.catalog++
	if code, page := get("/streams/clicks"); code != http.StatusOK {
		t.Errorf("a new one: %d %s", code, page)
	}
}
