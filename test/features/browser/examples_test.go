package browser

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/millrace/millrace/examples"
	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/test/kit/process"
)

// exampleTab is a tab for an example whose data has ended, so that only the test changes its rows.
type exampleTab struct {
	*tab
	demo *process.Demo
}

func startExample(t *testing.T, browser context.Context, name string) exampleTab {
	demo := process.StartDemo(t, name, "--duration", "100ms", "--keep")
	s := &site{url: demo.HTTP(), pages: demo.Await(`its SQL: +(http://[^/]+)/`)}
	demo.Await(`(the data has ended)`)
	return exampleTab{s.tab(t, browser), demo}
}

// sql returns the first column of a statement's rows.
func (b exampleTab) sql(statement string) (column []string) {
	b.t.Helper()
	rows, err := process.Query(b.demo.URL(), statement)
	if err != nil {
		b.t.Fatalf("%s: %v", statement, err)
	}
	for _, row := range rows {
		column = append(column, row[0])
	}
	return column
}

// mirrors waits until the texts of the selected elements are the rows of a query, with single spaces between their parts.
func (b exampleTab) mirrors(selector, query string) {
	b.t.Helper()
	process.Eventually(b.t, func() error {
		got := js[string](b.tab, fmt.Sprintf(`[...document.querySelectorAll(%q)].map(e => e.innerText.replace(/\s+/g, " ").trim()).join("\n")`, selector))
		if want := strings.Join(b.sql(query), "\n"); got != want || got == "" {
			return fmt.Errorf("%s has\n%s\nwant\n%s", selector, got, want)
		}
		return nil
	})
}

func (b exampleTab) clickOn(selector string) {
	b.t.Helper()
	b.await(fmt.Sprintf("(document.querySelector(%q).click(), true)", selector))
}

var examplePages = map[string]func(exampleTab){"feeds": checkFeedsPage, "sports": checkSportsPage, "stocks": checkStocksPage, "trucks": checkTrucksPage}

func TestExamples(t *testing.T) {
	testsize.Slow(t)
	t.Parallel()
	browser := browse(t)
	axe := axeSource(t)
	for _, e := range examples.All {
		t.Run(e.Name, func(t *testing.T) {
			b := startExample(t, browser, e.Name)
			b.do(chromedp.Navigate(b.demo.Await(`dashboard: +(\S+)\n`)))
			checkDashboard(b.tab, e.History > 0)
			if e.HasPage() {
				b.do(chromedp.Navigate(b.demo.Await(`web page: +(\S+)\n`)))
				examplePages[e.Name](b)
				b.await(`document.querySelector("#status").textContent === ""`)
				b.accessible(axe)
			}
		})
	}
}

// checkDashboard waits until no panel has failed, and every panel shows a chart, a number or a table. Without history, the panels that
// need some seconds of data may be empty.
func checkDashboard(b *tab, hasHistory bool) {
	b.t.Helper()
	b.await(`document.querySelector(".board-status .mark").innerText === "Live"`)
	const panels = `[...document.querySelectorAll("[data-panel]")]`
	filled := panels + `.filter(panel => panel.querySelector("canvas, strong, .bar-value, td")).length`
	b.await(filled + ` >= 4 && !document.querySelector("[data-panel] .failure")`)
	if hasHistory {
		b.await(filled + " === " + panels + ".length")
	}
}

func checkFeedsPage(b exampleTab) {
	feed := func(reader string) {
		b.t.Helper()
		b.mirrors("#feed p", "SELECT body FROM feed WHERE reader = '"+reader+"' ORDER BY at DESC")
		b.mirrors("#feed button", "SELECT '♥ ' || likes FROM feed WHERE reader = '"+reader+"' ORDER BY at DESC")
	}
	feed("ada")
	b.mirrors("#trending li", "SELECT tag || ' ' || posts || ' posts' FROM trending ORDER BY posts DESC, tag")

	const post = "<img src=x> it's #new"
	js[any](b.tab, fmt.Sprintf(`document.querySelector("#body").value = %q; null`, post))
	b.clickOn("form button")
	b.await(fmt.Sprintf(`document.querySelector("#feed p").innerText === %q`, post))
	b.clickOn("#feed button")
	b.await(`document.querySelector("#feed button").innerText === "♥ 1"`)
	b.clickOn(`[data-author="ada"][aria-pressed="true"]`)
	b.await(`![...document.querySelectorAll("#feed strong")].some(author => author.innerText === "ada")`)
	b.clickOn(`[data-author="ada"][aria-pressed="false"]`)
	b.shows(post)
	feed("ada")

	js[any](b.tab, `{ const reader = document.querySelector("#reader"); reader.value = "kofi"; reader.dispatchEvent(new Event("change")) }; null`)
	feed("kofi")
}

func checkSportsPage(b exampleTab) {
	const table = "SELECT concat_ws(' ', position, team, played, scored || ':' || conceded, points) FROM standings ORDER BY position, team"
	b.mirrors("#standings tr", table)
	b.sql("INSERT INTO events SELECT season, round, home, away, minute, 'goal', away FROM scoreboard, generate_series(1, 10)")
	b.await(`[...document.querySelectorAll("#matches strong")].every(score => / : 1\d$/.test(score.innerText))`)
	b.mirrors("#matches li", "SELECT concat_ws(' ', home, home_goals, ':', away_goals, away, 'minute', minute) FROM scoreboard ORDER BY home")
	b.mirrors("#standings tr", table)
}

func checkStocksPage(b exampleTab) {
	b.clickOn(`[data-symbol="KITE"]`)
	b.sql("INSERT INTO trades VALUES ('KITE', 252.80, 10, now())")
	b.shows("252.80\t+100.00%")
	b.mirrors("#ticker td:nth-child(3)", "SELECT price FROM ticker ORDER BY symbol")
	b.await(`document.querySelectorAll("#candles rect").length === 30 && [...document.querySelectorAll("#candles text")].at(-1).textContent === "252.80"`)
}

func checkTrucksPage(b exampleTab) {
	b.mirrors("#arrivals tr", "SELECT concat_ws(' ', truck, depot, minutes) FROM arrivals ORDER BY truck")
	b.sql("INSERT INTO positions VALUES ('truck-99', 8.2, 50.9, 'Alder', 'Fir', 0, now())")
	b.clickOn(`button[data-truck="truck-99"]`)
	for _, via := range []string{"Birch", "Elm"} {
		b.sql("UPDATE roads SET minutes = CASE WHEN '" + via + "' IN (src, dst) THEN 8 ELSE 30 END")
		b.shows("truck-99: Fir → " + via + " → Alder")
	}
	b.mirrors("#arrivals tr:last-child", "SELECT 'truck-99 Alder 16'")
}
