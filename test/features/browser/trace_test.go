package browser

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/millrace/millrace/test/kit/process"
)

// TestTrace opens the records behind rows wherever the console shows them.
func TestTrace(t *testing.T) {
	t.Parallel()
	browser := browse(t)
	p := &pagesTest{node: process.Start(t, "--partitions", "2"), axe: axeSource(t)}
	for _, part := range []struct {
		name string
		run  func(*testing.T, *tab)
	}{{"fraud", p.traceFraud}, {"types", p.traceTypes}, {"ticks", p.traceTicks}} {
		t.Run(part.name, func(t *testing.T) { part.run(t, siteOf(p.node).tab(t, browser)) })
	}
}

// traced waits for the dialog, checks the values in one of its columns, and closes it.
func (b *tab) traced(column string, want ...string) {
	b.t.Helper()
	b.await(`document.querySelector("#trace[open] .trace")`)
	if got := b.texts(fmt.Sprintf(`#trace td[data-label=%q]`, column)); !slices.Equal(got, want) {
		b.t.Errorf("the column %s has %q, want %q:\n%s", column, got, want, js[string](b, `document.querySelector("#trace").innerText`))
	}
	b.press("Escape")
	b.await(`!document.querySelector("#trace").open`)
}

// traceFraud follows docs/recipes/fraud-alert.md.
func (p *pagesTest) traceFraud(t *testing.T, b *tab) {
	p.node.MustCommand("sql", "-f", "../../../examples/fraud/schema.sql", "-f", "../../../examples/fraud/dashboard.sql")
	p.node.SQL(`INSERT INTO payments (id, card, amount, city, at)
		SELECT id, 'card-42', amount, '<b id="x">', now() - (10 - id) * INTERVAL '5 seconds'
		FROM unnest(ARRAY[1, 1.5, 2, 900]) WITH ORDINALITY AS p (amount, id);
		INSERT INTO payments (id, card, amount, at) SELECT i, 'card-' || i, 20, now() FROM generate_series(100, 199) i`)
	amounts := []string{"1.00", "1.50", "2.00", "900.00"}
	b.open("/alerts")
	b.shows("card-42 is not blocked")
	b.do(chromedp.Click(".instances li span"))
	b.shows("Records behind this row of unblocked_card")
	b.shows("when the row was shown")
	if js[bool](b, "!!document.getElementById('x')") {
		t.Error("a value became markup")
	}
	b.accessible(p.axe)
	b.traced("amount", amounts...)

	// With the keyboard, and on to the editor.
	js[any](b, `document.querySelector(".instances .trace-link").focus()`)
	b.press("Enter")
	b.click(`#trace[open] a[href^="/sql"]`)
	b.await(`location.pathname == "/sql" && document.querySelectorAll(".result tbody tr").length == 4`)
	b.await(`document.querySelector(".cm-content .tok-keyword").textContent == "TRACE"`)

	b.open("/dashboards/fraud")
	b.await(`document.querySelector('[data-panel="latest"] .trace-link')`)
	b.click(`[data-panel="latest"] td`)
	b.shows("when the row was shown")
	b.traced("amount", amounts...)

	// Without the script, the link leads to a page, whose records link to the log.
	b.open("/views/fraud_cases")
	b.await(`document.querySelector(".latest .trace-link")`)
	b.open(js[string](b, `document.querySelector(".latest .trace-link").getAttribute("href")`))
	p.check(b)
	b.click(".trace tbody tr:last-child a")
	b.await(`document.querySelector("pre.value").innerText.includes("900")`)
}

// traceTypes traces the rows of a view without a key, which are identified by a value of every type.
func (p *pagesTest) traceTypes(t *testing.T, b *tab) {
	p.node.SQL("%s", `CREATE SCHEMA lab; CREATE TYPE mood AS ENUM ('sad', 'it''s ok');
		CREATE STREAM lab.samples (id BIGINT, b BOOLEAN, i BIGINT, d DOUBLE PRECISION, r REAL, n NUMERIC, t TEXT, c CHAR(5), bytes BYTEA, tz TIMESTAMPTZ,
			ts TIMESTAMP, day DATE, clock TIME, span INTERVAL, j JSONB, u UUID, ip INET, g GEOMETRY, texts TEXT[], ds DOUBLE PRECISION[], m mood, "Order by" TEXT);
		CREATE MATERIALIZED VIEW lab."All types" AS SELECT b, i, d, r, n, t, c, bytes, tz, ts, day, clock, span, j, u, ip, g, texts, ds, m, "Order by",
			ROW(i, t) AS pair, ARRAY[ROW(i, t)] AS pairs FROM lab.samples;
		INSERT INTO lab.samples VALUES (1, true, -9223372036854775808, 0.1::float8 + 0.2, 0.1, 1.10, E'it''s \\ "é"\r\n; -- &#%', 'ab', '\x00ff27',
			'2026-01-01 00:00:00.000001+02', '0044-03-15 BC', 'infinity', '24:00', '-1 month 2 days -3 seconds', '{"a''": [1.50, null]}',
			'a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11', '10.0.0.1/8', 'POINT(0.1 2)', ARRAY['a,"b', NULL, 'NULL'], ARRAY[0.1, 'NaN']::float8[], 'it''s ok', '');
		INSERT INTO lab.samples (id) VALUES (2);
		INSERT INTO lab.samples (id, d, t, bytes, j) SELECT i, 'NaN', repeat('é', 50000) || i, convert_to(repeat('x', 5000), 'UTF8'), to_jsonb(repeat('"', 5000))
			FROM generate_series(3, 4) i;
		INSERT INTO lab.samples (id, d) VALUES (5, 0.3), (6, 0.1::float8 + 0.2)`)
	b.open("/sql?q=" + url.QueryEscape(`SELECT * FROM lab."All types" ORDER BY b, t, d NULLS FIRST`))
	b.await(`document.querySelectorAll(".result .trace-link").length == 6`)
	for row, id := range []string{"1", "3", "4", "2", "5", "6"} {
		b.click(fmt.Sprintf(".result tbody tr:nth-child(%d) .trace-link", row+1))
		b.traced("id", id)
	}
}

// traceTicks checks that a row is traced as it was shown, and which results can be traced at all.
func (p *pagesTest) traceTicks(t *testing.T, b *tab) {
	p.node.SQL(`CREATE STREAM sales (item TEXT, price BIGINT) WITH (key = 'item'); INSERT INTO sales VALUES ('green tea', 1);
		CREATE MATERIALIZED VIEW totals AS SELECT item, sum(price) AS total FROM sales GROUP BY item`)
	p.node.Await("SELECT total FROM totals", "[[1]]")
	b.open("/sql?q=" + url.QueryEscape("SELECT total * 2, item AS name FROM totals"))
	b.await(`document.querySelector(".result .trace-link")`)
	b.click(`footer [data-do="pause"]`)
	p.node.SQL("INSERT INTO sales VALUES ('green tea', 2)")
	p.node.Await("SELECT total FROM totals", "[[3]]")
	b.click(".result td")
	b.traced("price", "1")

	// A click that ends a selection opens nothing. Timers fire in order, so the page's would have fired before this one.
	js[any](b, `{ const cell = document.querySelector(".result td"); getSelection().selectAllChildren(cell); cell.click(); setTimeout(() => window.waited = true, 300) }`)
	if b.await("window.waited"); js[bool](b, `document.querySelector("#trace").open`) {
		t.Error("selecting text opened the dialog")
	}

	b.open("/sql?q=SUBSCRIBE+TO+totals")
	b.await(`document.querySelector(".result .trace-link")`)
	p.node.SQL("INSERT INTO sales VALUES ('green tea', 4)")
	b.await(`document.querySelectorAll(".result .trace-link").length == 3`)
	for weight, prices := range map[string][]string{"-1": {"1", "2"}, "1": {"1", "2", "4"}} {
		js[any](b, fmt.Sprintf(`[...document.querySelectorAll(".result tbody tr")].find((row) => row.cells[1].innerText == %q).click()`, weight))
		b.traced("price", prices...)
	}

	b.open("/views/totals/trace?tick=1000000&where=" + url.QueryEscape("item = 'green tea'"))
	b.shows("3 records, as of now")
	b.shows("no longer in the view’s history")
	b.open("/views/totals/trace?where=" + url.QueryEscape("true; DROP STREAM sales CASCADE; SELECT 1"))
	b.shows("single condition")

	for _, query := range []string{"SELECT total FROM totals", "SELECT * FROM sales", "SELECT * FROM totals JOIN sales USING (item)", "SELECT item FROM totals GROUP BY ROLLUP (item)"} {
		if _, page := b.site.get(t, "/sql?q="+url.QueryEscape(query), nil); strings.Contains(page, "trace-link") || !strings.Contains(page, "<tbody><tr>") {
			t.Errorf("%s: the rows are missing, or claim to be those of a view", query)
		}
	}
}
