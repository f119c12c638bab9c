package browser

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/chromedp"
)

// TestConsole goes through the console in the order in which a cluster fills.
func TestConsole(t *testing.T) {
	t.Parallel()
	browser := browse(t)
	s := serve(t)
	axe := axeSource(t)

	t.Run("an empty cluster says what to do first", func(t *testing.T) {
		b := s.tab(t, browser)
		b.open("/")
		b.shows("All is well")
		b.shows("CREATE STREAM clicks")
		b.shows("--addr " + s.addr.GRPC)
		b.accessible(axe)
		for _, path := range []string{"/streams", "/alerts"} {
			b.open(path)
			b.shows("yet")
			b.accessible(axe)
		}
	})
	s.exec(t, "CREATE STREAM clicks (at TIMESTAMPTZ, page TEXT, ms BIGINT) WITH (format = 'json', key = 'page')",
		"CREATE TABLE pages (page TEXT PRIMARY KEY, title TEXT)",
		"CREATE MATERIALIZED VIEW traffic AS SELECT page, count(*) AS clicks, avg(ms) AS mean_ms FROM clicks GROUP BY page")
	s.send(t, "clicks", `{"at":"2026-01-01T12:00:01Z","page":"/help","ms":12}`, `{"at":"2026-01-01T12:00:02Z","page":"/","ms":31}`,
		`{"at":"yesterday?","page":1}`, `{"at":"2026-01-01T12:00:03Z","page":"`+strings.Repeat("long ", 2000)+`","ms":1}`)

	t.Run("screens", func(t *testing.T) {
		b := s.tab(t, browser) // each further tab would start a process and compile axe-core again
		for _, screen := range []struct{ path, has string }{
			{"/", "Records appended"}, {"/streams", "clicks"}, {"/streams/clicks", "/help"}, {"/streams/clicks/dead", "yesterday?"},
			{"/streams/pages", "No records yet"}, {"/cluster", "Partitions"}, {"/cluster?drain=n1", "to confirm"},
			{"/views", "traffic"}, {"/views/traffic", "Aggregate by page"}, {"/sql", "Explain"}, {"/sql?q=SELECT+*+FROM+traffic", "/help"},
			{"/sql?q=SELECT+nothing", "Go to line"}, {"/alerts", "lerts"}, {"/find?q=c", "clicks"}, {"/find?q=nothing", "No matches for"},
		} {
			b.open(screen.path)
			b.shows(screen.has)
			b.accessible(axe)
		}
	})
	t.Run("a worksheet", func(t *testing.T) { s.worksheet(t, browser) })
	t.Run("what a user wrote stays text", func(t *testing.T) { s.markup(t, browser) })
	t.Run("a live tail", func(t *testing.T) { s.tail(t, browser) })
	s.exec(t, "CREATE STREAM fast WITH (source = 'nexmark', kind = 'bid', events = 0, rate = 100000)")
	t.Run("100,000 records a second", func(t *testing.T) { s.busy(t, browser) })
	t.Run("a view's dataflow", func(t *testing.T) { s.dataflow(t, browser) })
	s.exec(t, "DROP MATERIALIZED VIEW IF EXISTS top_channels", "DROP MATERIALIZED VIEW IF EXISTS per_channel", "DROP STREAM fast") // the other tests want the machine
	t.Run("eight tabs", func(t *testing.T) { s.manyTabs(t, browser) })
	t.Run("keyboard alone", func(t *testing.T) { s.keyboard(t, browser) })
	t.Run("over a bad line", func(t *testing.T) { s.badLine(t, browser) })
	t.Run("other websites stay out", s.guarded)
	t.Run("1,000 views and 40 nodes", func(t *testing.T) { manyViews(t, browser) })
}

const evil = `<script>document.title = 'taken'</script><img src=x onerror="document.title = 'taken'">`

func (s *site) markup(t *testing.T, browser context.Context) {
	s.exec(t, `CREATE STREAM "<script>alert(1)</script>" (k TEXT, "<b>v" TEXT) WITH (format = 'json', key = 'k')`)
	const path = "/streams/%3Cscript%3Ealert%281%29%3C%2Fscript%3E"
	b := s.tab(t, browser)
	b.open(path)
	b.shows("No records yet")
	s.send(t, "<script>alert(1)</script>", fmt.Sprintf(`{"k":%q,"<b>v":"<i>&amp;"}`, evil)) // comes in while it is watched
	b.shows(evil)
	b.shows("<i>&amp;")
	b.shows("<b>v")
	b.open(path) // and is there from the start
	b.shows(evil)
	b.do(chromedp.Click("table.rows a"))
	b.shows("Record 0 of partition")
	b.shows("<script>document.title")
	b.open("/find?q=" + "%3Cscript%3Ex")
	b.shows("No matches for “<script>x”")
	b.open("/streams?q=%22%3E%3Cscript%3E")
	if title := js[string](b, "document.title"); strings.Contains(title, "taken") {
		t.Errorf("a value ran as a script: %s", title)
	}
}

func (s *site) tail(t *testing.T, browser context.Context) {
	b := s.tab(t, browser)
	b.open("/streams/clicks")
	b.shows("more") // of the long value
	if n := js[int](b, "Math.max(...[...document.querySelectorAll('.rows td')].map(c => c.textContent.length))"); n > 2200 {
		t.Errorf("a value of %d characters is on the page", n)
	}
	b.open("/streams/clicks?where=ms+%3E+20")
	b.await("document.querySelectorAll('.rows tbody tr').length == 1")
	s.send(t, "clicks", `{"at":"2026-01-01T12:00:05Z","page":"/slow","ms":99}`, `{"at":"2026-01-01T12:00:05Z","page":"/quick","ms":2}`)
	b.shows("/slow")
	if js[bool](b, "document.body.innerText.includes('/quick')") {
		t.Error("the filter lets through what it shouldn't")
	}
	b.do(chromedp.Click(`.filter [data-do="pause"]`))
	s.send(t, "clicks", `{"at":"2026-01-01T12:00:06Z","page":"/paused","ms":98}`)
	s.exec(t, "INSERT INTO pages VALUES ('/gone', 'Gone')", "DELETE FROM pages WHERE page = '/gone'")
	b.open("/streams/pages")
	b.await("document.querySelectorAll('.rows .tag').length == 1") // the deletion, not the row before it
	b.open("/streams/clicks?where=prise+%3E+20")
	b.shows(`unknown column "prise"`)
	b.open("/streams/clicks?where=page+IN+(SELECT+page+FROM+pages)")
	b.shows(`unknown stream or view "pages"`)
}

func (s *site) busy(t *testing.T, browser context.Context) {
	b := s.tab(t, browser)
	b.open("/streams/fast")
	b.await(`(document.querySelector(".shown")?.textContent.match(/of ([\d,]+)\/s/)?.[1].replace(",", "") ?? 0) > 50000`)
	if rows := js[int](b, "document.querySelectorAll('.rows tbody tr').length"); rows > 50 {
		t.Errorf("%d rows are on the page", rows)
	}
	// It stays usable. A click could miss the button, which moves as rows arrive.
	js[any](b, `document.querySelector('[data-do="keys"]').focus()`)
	b.press("Enter")
	b.await("document.getElementById('keys').open")
}

func (s *site) manyTabs(t *testing.T, browser context.Context) {
	tabs := make([]*tab, 8)
	for i := range tabs {
		tabs[i] = s.tab(t, browser)
		tabs[i].open("/streams/clicks")
	}
	s.send(t, "clicks", `{"at":"2026-01-01T12:00:07Z","page":"/in-all-tabs","ms":1}`)
	for _, b := range tabs {
		b.shows("/in-all-tabs")
	}
	tabs[0].open("/cluster") // which needs a connection
	tabs[0].shows("Partitions")
}

func (s *site) keyboard(t *testing.T, browser context.Context) {
	b := s.tab(t, browser)
	b.open("/")
	b.press("g", "s")
	b.await(`location.pathname == "/streams"`)
	b.await(`document.readyState == "complete"`)
	b.press("/")
	b.press("c", "l", "i", "Enter")
	b.await(`location.search == "?q=cli"`)
	b.await(`document.readyState == "complete"`)
	for range 30 { // to the stream's link
		if js[string](b, "document.activeElement.textContent") == "clicks" {
			break
		}
		b.press("Tab")
	}
	b.press("Enter")
	b.await(`location.pathname == "/streams/clicks"`)
	b.await(`document.readyState == "complete"`)
	b.press("?")
	b.await("document.getElementById('keys').open")
	b.press("Escape")
	b.await("!document.getElementById('keys').open")
	b.press("p")
	b.await(`document.querySelector('[data-do="pause"]').textContent == "Resume"`)
	// A key counts at once when the dialog closes: until the next frame the focus is still in one of its fields.
	if text := js[string](b, `(() => {
		document.getElementById("keys").showModal();
		document.getElementById("keys").close();
		document.activeElement.dispatchEvent(new KeyboardEvent("keydown", { key: "p", bubbles: true }));
		return document.querySelector('[data-do="pause"]').textContent;
	})()`); text != "Pause" {
		t.Errorf("a key right after the dialog does nothing: %q", text)
	}
	// Single keys can be turned off, for those who talk to their computer.
	js[any](b, `document.querySelector('[data-setting="keys"]').click()`)
	b.press("g", "c", "?")
	if at := js[string](b, `location.pathname + document.getElementById("keys").open`); at != "/streams/clicksfalse" {
		t.Errorf("keys that are off do something: %s", at)
	}
	js[any](b, `localStorage.clear()`)
}

// badLine opens the first page as over a mobile network at its edge.
func (s *site) badLine(t *testing.T, browser context.Context) {
	b := s.tab(t, browser, chromedp.WithNewBrowserContext()) // whose cache is empty
	_, err := chromedp.Call(b.ctx, network.EmulateNetworkConditionsByRule, network.EmulateNetworkConditionsByRuleParams{
		MatchedNetworkConditions: []*network.Conditions{{Latency: 300, DownloadThroughput: 50 << 10, UploadThroughput: 20 << 10}},
	})
	if err != nil {
		t.Fatal(err)
	}
	begun := time.Now()
	b.open("/")
	b.shows("Records appended")
	t.Logf("there after %v, with %.0f KiB", time.Since(begun).Round(time.Millisecond), b.received/1024)
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.received > 60<<10 {
		t.Errorf("the first page takes %.0f KiB", b.received/1024)
	}
}

// guarded asks as a browser does for a page of another website.
func (s *site) guarded(t *testing.T) {
	for _, c := range []struct {
		name, path string
		header     http.Header
		status     int
	}{
		{"an address", "/", nil, 200},
		{"a name of this machine", "/", http.Header{"Host": {"localhost:7080"}}, 200},
		{"a name that was pointed here", "/", http.Header{"Host": {"evil.example:7080"}}, 421},
		{"the same for metrics", "/metrics", http.Header{"Host": {"evil.example:7080"}}, 200},
		{"a stream of another site's page", "/?live=x", http.Header{"Sec-Fetch-Site": {"cross-site"}}, 403},
		{"what isn't there", "/nothing", nil, 404},
		{"a stream that isn't there", "/streams/nothing", nil, 404},
	} {
		t.Run(c.name, func(t *testing.T) {
			if status, body := s.get(t, c.path, c.header); status != c.status {
				t.Errorf("%d, not %d: %s", status, c.status, body)
			}
		})
	}
	resp, err := http.PostForm(s.url+"/cluster/drain", nil)
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	if resp.StatusCode != 400 {
		t.Errorf("a drain that nobody confirmed: %d", resp.StatusCode)
	}
	req, err := http.NewRequest(http.MethodPost, s.url+"/cluster/drain", strings.NewReader("node=n1&typed=n1"))
	if err != nil {
		t.Fatal(err)
	}
	req.Header = http.Header{"Content-Type": {"application/x-www-form-urlencoded"}, "Sec-Fetch-Site": {"cross-site"}}
	if resp, err = http.DefaultClient.Do(req); err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	if resp.StatusCode != 403 {
		t.Errorf("a drain that another site asks for: %d", resp.StatusCode)
	}
}
