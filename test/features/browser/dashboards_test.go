package browser

import (
	"context"
	"fmt"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/millrace/millrace/test/kit/proxy"
)

func TestDashboards(t *testing.T) {
	browser, s, axe := browse(t), serve(t), axeSource(t)
	s.exec(t, "CREATE STREAM sales (day DATE, at TIMESTAMPTZ, region TEXT, amount NUMERIC, place GEOMETRY)",
		`INSERT INTO sales SELECT DATE '2025-03-01' + n / 10, TIMESTAMPTZ '2025-03-01Z' + n / 10 * INTERVAL '12 hours', 'r' || n % 10, n, ST_Point(n, n)
		 FROM generate_series(0, 49) n`)
	t.Run("a result becomes a panel, which can be edited", func(t *testing.T) { s.editDashboard(t, browser, axe) })
	t.Run("every type of panel", func(t *testing.T) { s.panelTypes(t, browser, axe) })
	t.Run("all panels show the same tick", func(t *testing.T) { s.sameTick(t, browser) })
	t.Run("stale data is not shown as live", func(t *testing.T) { s.staleDashboard(t, browser) })
}

// inPanel returns an expression for an element of a panel.
func inPanel(name, selector string) string {
	return fmt.Sprintf("document.querySelector(%q)", fmt.Sprintf("[data-panel=%q] %s", name, selector))
}

// submitDashboardForm fills fields of the form that posts to an action, submits it, and waits for the next page.
func (b *tab) submitDashboardForm(action string, fields map[string]string) {
	b.t.Helper()
	form := fmt.Sprintf(`document.querySelector('form[action="/dashboards/%s"]')`, action)
	b.await(form)
	for name, value := range fields {
		js[any](b, fmt.Sprintf("%s.elements[%q].value = %q; null", form, name, value))
	}
	js[any](b, "window.before = true; "+form+".requestSubmit(); null")
	b.await(`!window.before && document.readyState == "complete"`)
}

func (b *tab) showsPanels(names string) {
	b.t.Helper()
	b.await(fmt.Sprintf(`[...document.querySelectorAll("[data-panel]")].map((p) => p.dataset.panel).join(" ") == %q`, names))
}

func (s *site) editDashboard(t *testing.T, browser context.Context, axe string) {
	const first = "amount_by_at_and_region"
	b := s.tab(t, browser)
	b.open("/sql?as=chart&q=" + url.QueryEscape("SELECT at, region, amount FROM sales"))
	b.await(`new Set([...document.querySelectorAll(".legend .swatch")].map((s) => getComputedStyle(s).color)).size == 10`)
	b.click("[data-add-panel]")
	b.await(inPanel(first, "canvas") + ` && location.pathname == "/dashboards/my_dashboard"`)
	b.shows("CREATE DASHBOARD my_dashboard")
	s.exec(t, "INSERT INTO sales (at, region, amount) VALUES ('2025-03-02Z', 'late', 1)")
	b.await(inPanel(first, ".legend") + `.textContent.includes("late")`)

	b.click(`.heading [data-link="panel"]`)
	b.submitDashboardForm("panel", map[string]string{"q": "SELECT nothing FROM sales", "title": "Total"})
	b.shows(`Unknown column "nothing"`)
	b.expected("400")
	b.accessible(axe)
	b.submitDashboardForm("panel", map[string]string{"q": "SELECT sum(amount) / 3 FROM sales"})
	b.await(inPanel("total", "strong") + `.textContent == "408.67"`)
	js[any](b, inPanel("total", `[data-link="panel"]`)+".click(); null")
	b.submitDashboardForm("panel", map[string]string{"prefix": "$", "decimals": "0"})
	b.await(inPanel("total", "strong") + `.textContent == "$409"`)
	b.click(`[data-panel="total"] summary`, `[data-panel="total"] [data-do="earlier"]`)
	b.showsPanels("total " + first)
	b.shows("MOVE PANEL total BEFORE " + first)

	_, export := s.get(t, "/dashboards/my_dashboard/export", nil)
	js[any](b, inPanel(first, `[data-link="remove"]`)+".click(); null")
	b.shows("DROP PANEL " + first)
	b.submitDashboardForm("remove", nil)
	b.showsPanels("total")
	b.open("/dashboards/my_dashboard/settings")
	b.accessible(axe)
	b.open("/dashboards/my_dashboard/remove")
	b.submitDashboardForm("remove", nil)
	b.shows("There are no dashboards yet")
	b.open("/dashboards-new")
	b.accessible(axe)
	b.submitDashboardForm("import", map[string]string{"definition": export})
	b.showsPanels("total " + first)
	b.open("/dashboards")
	b.shows("2 panels")
	b.accessible(axe)
}

func (s *site) panelTypes(t *testing.T, browser context.Context, axe string) {
	const name = `<img src=x>/?#'`
	s.exec(t, strings.ReplaceAll(`CREATE DASHBOARD "`+name+`" WITH (title = EVIL) (
		PANEL line WITH (title = EVIL) AS (SELECT at, sum(amount) AS "<img src=x>", count(*) FROM sales GROUP BY at),
		PANEL bar WITH (format = 'percent') AS (SELECT EVIL, 0.256),
		PANEL number WITH (format = 'bytes', prefix = '<img src=x>') AS (SELECT 1536),
		PANEL "table" WITH (type = 'table') AS (SELECT 9223372036854775807 AS "<img src=x>", EVIL),
		PANEL map AS (SELECT place, EVIL FROM sales),
		PANEL failing AS (SELECT (region || EVIL)::int FROM sales))`, "EVIL", "'"+strings.ReplaceAll(evil, "'", "''")+"'"))
	b := s.tab(t, browser)
	b.open("/dashboards/" + url.PathEscape(name))
	b.shows("Live, 1 of 6 panels failing")
	b.await(inPanel("line", "canvas") + " && " + inPanel("map", "canvas") + `.ariaLabel == "map: 50 points"`)
	for _, text := range []string{"25.6%", "<img src=x>1.5 KiB", "9,223,372,036,854,775,807", evil} {
		b.shows(text)
	}
	if js[bool](b, `!!document.querySelector("main img, main script") || document.title == "taken"`) {
		t.Error("a user's text became markup")
	}
	b.accessible(axe)

	// The axis exists only on the canvas, so the test records what is painted there.
	js[any](b, `window.painted = []; const fill = CanvasRenderingContext2D.prototype.fillText;
		CanvasRenderingContext2D.prototype.fillText = function (text, ...at) { painted.push(text); fill.call(this, text, ...at) };
		document.documentElement.dataset.theme = "dark"; null`)
	b.await(`painted.includes("2025-03-02")`)

	b.do(chromedp.Click(`[data-do="fullscreen"]`))
	b.await(`!document.querySelector("header.frame").checkVisibility() && location.search.includes("full")`)
	js[any](b, `const menu = document.querySelector("[data-range]"); menu.value = "1 hour"; menu.dispatchEvent(new Event("change")); null`)
	b.shows("No rows in this time range")
}

// sameTick moves money between two tables while the page is open. One panel reads a table, and the other a view over the second table.
func (s *site) sameTick(t *testing.T, browser context.Context) {
	s.exec(t, "CREATE TABLE checking (id BIGINT PRIMARY KEY, balance BIGINT)", "CREATE TABLE savings (id BIGINT PRIMARY KEY, balance BIGINT)",
		"INSERT INTO checking VALUES (1, 1000000)", "INSERT INTO savings VALUES (2, 0)",
		"CREATE MATERIALIZED VIEW saved AS SELECT sum(balance) AS balance FROM savings",
		// The middle panel takes long enough for transfers to commit between the other two.
		`CREATE DASHBOARD bank WITH (refresh = '250 ms') (PANEL checking AS (SELECT balance FROM checking),
			PANEL slow AS (SELECT sum(n * balance) FROM checking, generate_series(1, 20000) n), PANEL saved AS (SELECT balance FROM saved))`)
	ctx, stop := context.WithCancel(t.Context())
	var transfers sync.WaitGroup
	defer transfers.Wait()
	defer stop()
	transfers.Go(func() {
		const transfer = "WITH debit AS (UPDATE checking SET balance = balance - 1 WHERE id = 1) UPDATE savings SET balance = balance + 1 WHERE id = 2"
		for ctx.Err() == nil {
			if _, err := s.db.Exec(ctx, transfer); err != nil && ctx.Err() == nil {
				t.Errorf("transfer: %v", err)
				return
			}
		}
	})
	b := s.tab(t, browser)
	b.open("/dashboards/bank")
	js[any](b, fmt.Sprintf(`window.seen = new Map(); new MutationObserver(() => {
		const a = %s?.title, b = %s?.title;
		if (a && b) seen.set(a + " + " + b, +a + +b);
	}).observe(document.querySelector(".panels"), { subtree: true, childList: true, characterData: true, attributes: true }); null`,
		inPanel("checking", "strong"), inPanel("saved", "strong")))
	b.await("seen.size >= 8")
	for balances, total := range js[map[string]int](b, "Object.fromEntries(seen)") {
		if total != 1000000 {
			t.Errorf("the page showed %s = %d", balances, total)
		}
	}
}

func (s *site) staleDashboard(t *testing.T, browser context.Context) {
	s.exec(t, "CREATE TABLE doomed (id BIGINT PRIMARY KEY)", "CREATE DASHBOARD watched WITH (refresh = '250 ms') (PANEL n AS (SELECT count(*) + 4711 FROM doomed))")
	line := proxy.Start(t, s.addr.HTTP)
	remote := &site{url: "http://" + line.Addr}
	b := remote.tab(t, browser)
	state := func(word string, stale bool) {
		t.Helper()
		b.await(fmt.Sprintf(`document.querySelector(".board-status .mark").textContent == %q && !!document.querySelector(".stale") == %t`, word, stale))
	}
	b.open("/dashboards/watched")
	state("Live", false)

	line.Delay(8 * time.Second) // the connection stays open, but delivers nothing
	state("Delayed", true)
	line.Cut()
	state("Disconnected", true)
	line.Delay(0)
	line.Cut()
	state("Live", false)
	b.expected("net::")

	s.exec(t, "DROP TABLE doomed")
	b.await(inPanel("n", ".failure") + ` && !document.body.innerText.includes("4,711")`)
	s.exec(t, "DROP DASHBOARD watched")
	state("Unavailable", true)
	b.showsPanels("")
}
