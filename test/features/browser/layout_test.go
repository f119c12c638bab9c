package browser

import (
	"fmt"
	"testing"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"
)

// resize sets the size of the window in CSS pixels. A size of zero restores the default.
func (b *tab) resize(width, height int64) {
	b.t.Helper()
	size := emulation.SetDeviceMetricsOverrideParams{Width: width, Height: height}
	if _, err := chromedp.Call(b.ctx, emulation.SetDeviceMetricsOverride, size); err != nil {
		b.t.Fatal(err)
	}
}

// fitsPhone checks the open page at a width of 390 pixels: it does not scroll sideways, the header takes one line, its menu shows every
// link of the navigation, and no Copy button covers its text.
func (b *tab) fitsPhone() {
	b.t.Helper()
	b.resize(390, 844)
	defer b.resize(0, 0)
	b.await("innerWidth == 390 && document.documentElement.scrollWidth <= innerWidth") // charts are redrawn a frame later
	const toggleMenu = `document.querySelector("header [popovertarget]")?.click()`     // the login page has no menu
	js[any](b, toggleMenu)
	defer js[any](b, toggleMenu)
	for _, f := range js[[]string](b, `[
		...(document.querySelector("header.frame")?.offsetHeight > 60 ? ["the header takes several lines"] : []),
		...[...document.querySelectorAll("header nav a")].filter((a) => {
			const box = a.getBoundingClientRect();
			return box.width == 0 || box.left < 0 || box.right > innerWidth || box.bottom > innerHeight;
		}).map((a) => "the link " + a.textContent + " is not visible"),
		...[...document.querySelectorAll(".command")].filter((c) => {
			const text = c.querySelector("pre").getBoundingClientRect(), button = c.querySelector("button").getBoundingClientRect();
			return button.left < text.right && button.top < text.bottom;
		}).map((c) => "the Copy button covers " + c.textContent),
	]`) {
		b.t.Errorf("%s at 390 px: %s", js[string](b, "location.pathname"), f)
	}
}

// awaitRowsInWindow waits until a number of rows are completely visible without scrolling.
func (b *tab) awaitRowsInWindow(selector string, least int) {
	b.t.Helper()
	b.await(fmt.Sprintf(`scrollY == 0 && [...document.querySelectorAll(%q)].filter((row) => {
		const box = row.getBoundingClientRect();
		return row.contains(document.elementFromPoint(box.left + 2, box.bottom - 2));
	}).length >= %d`, selector, least))
}

// TestLayout checks what a laptop and a phone show without scrolling.
func TestLayout(t *testing.T) {
	t.Parallel()
	browser := browse(t)
	s := serve(t)
	s.exec(t, "CREATE STREAM logs (seen timestamptz, host text, message text)",
		"INSERT INTO logs SELECT now(), 'db-' || i % 3, 'disk full ' || i FROM generate_series(1, 100) AS i",
		"CREATE TABLE orders (id bigint PRIMARY KEY, customer bigint)", "CREATE TABLE customers (id bigint PRIMARY KEY, name text)",
		"CREATE MATERIALIZED VIEW placed AS SELECT o.id, name FROM orders o JOIN customers c ON c.id = o.customer",
		"INSERT INTO customers VALUES (7, 'Ana')", "INSERT INTO orders SELECT i, 7 FROM generate_series(1, 999) AS i",
		"CREATE ALERT early WITH (notify = '') AS SELECT id FROM orders WHERE id <= 30")

	t.Run("rows come first", func(t *testing.T) {
		b := s.tab(t, browser)
		for _, page := range []struct {
			path, rows    string
			laptop, phone int
		}{
			{"/streams/logs", ".rows tbody tr", 12, 4}, {"/streams/logs/search?words=disk", ".rows tbody tr", 8, 1}, {"/streams/orders", ".rows tbody tr", 12, 4},
			{"/views/placed", ".latest tbody tr", 12, 4}, {"/views/early", ".latest tbody tr", 12, 3}, {"/alerts", ".instances li", 12, 4},
		} {
			b.resize(1360, 850)
			b.open(page.path)
			b.awaitRowsInWindow(page.rows, page.laptop)
			b.resize(390, 844)
			b.awaitRowsInWindow(page.rows, page.phone)
			b.await(fmt.Sprintf(`[...document.querySelector(%q).children].every((value) => value.getBoundingClientRect().right <= innerWidth)`, page.rows))
		}
	})

	t.Run("the menu works with the keyboard", func(t *testing.T) {
		b := s.tab(t, browser)
		const shown = `document.querySelector("header nav a").checkVisibility()`
		openMenu := func() {
			t.Helper()
			b.await("!" + shown)
			js[any](b, `document.querySelector(".find input").focus()`)
			b.press("Tab", "Enter")
			b.await(shown)
		}
		b.resize(390, 844)
		b.open("/views")
		openMenu()
		b.press("Tab", "Escape")
		b.await(`document.activeElement.textContent == "Menu"`)
		openMenu()
		for range js[int](b, `document.querySelectorAll("header nav a").length`) + 1 {
			b.press("Tab")
		}
		b.await(`document.activeElement.closest("main")`)
		openMenu() // it has closed, because it would cover the focus
		b.press("Tab", "Tab", "Enter")
		b.await(`location.pathname == "/dashboards" && document.readyState == "complete"`)
		b.press("g", "s")
		b.await(`location.pathname == "/streams"`)
	})

	t.Run("a join shows its CPU time and skew", func(t *testing.T) {
		b := s.tab(t, browser)
		b.open("/views/placed")
		// All 1,000 input rows have the same key. innerText omits what is collapsed.
		b.await(`[...document.querySelectorAll(".operators tr")].some((row) => row.innerText.startsWith("join") && row.cells[1].innerText == "999" &&
			/\d m?s$/.test(row.cells[2].innerText) && /Skew: partition \d+ has received 100 % of the rows/.test(row.closest("section").innerText))`)
		b.await(`((shares) => Math.abs(shares.reduce((sum, bar) => sum + bar.value, 0) - 1) < 0.01)([...document.querySelectorAll(".operators progress")])`)
		b.accessible(axeSource(t))
	})
}
