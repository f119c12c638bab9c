package browser

import (
	"fmt"
	"net/url"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"

	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/test/kit/process"
)

// TestTruthfulPages checks that pages show what has really happened. Its parts share one node, and the last ones turn authentication on.
func TestTruthfulPages(t *testing.T) {
	testsize.Slow(t)
	t.Parallel()
	browser := browse(t)
	p := &pagesTest{node: process.Start(t, "--partitions", "2"), axe: axeSource(t)}
	for _, part := range []struct {
		name string
		run  func(*testing.T, *tab)
	}{
		{"explain", p.explain}, {"effects", p.effects}, {"transactions", p.transactions}, {"cancel", p.cancelRun}, {"live results", p.liveResults},
		{"deletions", p.deletions}, {"undated records", p.undatedRecords}, {"download", p.download}, {"subscriptions", p.subscriptions},
		{"dashboard dates", p.dashboardDates}, {"totals", p.totals}, {"corrected types", p.correctedTypes}, {"typed times", p.typedTimes},
		{"failing jobs", p.failingJobs}, {"redrive", p.redrive}, {"wrong input", p.wrongInput}, {"revoke", p.revoke},
		{"query links", p.queryLinks}, {"limited roles", p.limitedRoles}, {"ended session", p.endedSession},
	} {
		t.Run(part.name, func(t *testing.T) { part.run(t, siteOf(p.node).tab(t, browser)) })
	}
}

func (b *tab) setZone(name string) {
	b.t.Helper()
	for _, id := range []string{"", name} { // an override cannot replace another
		if _, err := chromedp.Call(b.ctx, emulation.SetTimezoneOverride, emulation.SetTimezoneOverrideParams{TimezoneID: id}); err != nil {
			b.t.Fatal(err)
		}
	}
}

// awaitTexts waits until the elements of a selector have the given texts.
func (b *tab) awaitTexts(selector string, want ...string) {
	b.t.Helper()
	process.Eventually(b.t, func() error {
		if got := b.texts(selector); !slices.Equal(got, want) {
			return fmt.Errorf("%s has the texts %q, want %q", selector, got, want)
		}
		return nil
	})
}

func (b *tab) query(text string) {
	b.t.Helper()
	b.open("/sql?q=" + url.QueryEscape(text))
}

// runMarked runs a text in the worksheet, and compares the marks of its results, without those of notices.
func (b *tab) runMarked(text string, want ...string) {
	b.t.Helper()
	b.write(text)
	b.run()
	if got := slices.DeleteFunc(b.texts(".result .mark"), func(mark string) bool { return mark == "notice" }); !slices.Equal(got, want) {
		b.t.Errorf("%s: the marks are %q, want %q\n%s", text, got, want, b.texts(".result"))
	}
}

func (p *pagesTest) explain(t *testing.T, b *tab) {
	p.node.SQL("CREATE TABLE t1 (id int PRIMARY KEY); CREATE TABLE t2 (id int PRIMARY KEY); INSERT INTO t1 VALUES (1)")
	for _, c := range []struct{ text, button, shown string }{
		{"SELECT * FROM t1; DELETE FROM t1; DROP TABLE t2;", "Explain", "not supported"},
		{"-- first\nEXPLAIN SELECT * FROM t1; /* ; */ DELETE FROM t1; INSERT INTO t1 VALUES (2)", "Explain", "EXPLAIN INSERT INTO t1"},
		{"; DELETE FROM t1", "Explain", "EXPLAIN DELETE"},
		{"CREATE MATERIALIZED VIEW never AS SELECT count(*) FROM t1; DELETE FROM t1; DROP TABLE t2", "Rehearse", "REHEARSE DROP"},
	} {
		b.open("/sql")
		b.write(c.text)
		b.follow(c.button)
		b.shows(c.shown)
		p.node.Expect("SELECT (SELECT sum(id) FROM t1) + (SELECT count(*) FROM t2)", "[[1]]")
	}
}

// effects checks that a query that acts runs once, and only when the user presses Run.
func (p *pagesTest) effects(t *testing.T, b *tab) {
	p.node.SQL("CREATE SEQUENCE tickets")
	for _, text := range []string{"EXPLAIN ANALYZE SELECT pg_terminate_backend(1)", "SELECT set_config('default_transaction_read_only', 'off', false); SELECT nextval('tickets')"} {
		b.query(text)
		b.shows("Press Run")
	}
	b.awaitCells("SELECT nextval('tickets')", "1")
	p.node.Expect("SELECT nextval('tickets')", "[[2]]")
}

func (p *pagesTest) transactions(t *testing.T, b *tab) {
	const done, undone = "done", "rolled back"
	p.node.SQL("CREATE TABLE ledger (id int PRIMARY KEY); CREATE TABLE doomed (id int PRIMARY KEY)")
	b.open("/sql")
	b.runMarked("BEGIN; INSERT INTO ledger VALUES (9);", done, undone, undone)
	b.shows("The transaction was rolled back")
	p.check(b)
	b.runMarked("COMMIT", "no effect")
	b.runMarked("SET TIME ZONE 'Europe/Berlin'", "no effect")
	b.runMarked("INSERT INTO ledger VALUES (1); BEGIN; INSERT INTO ledger VALUES (8) RETURNING id; SELECT 1 / (id - 8) FROM ledger; COMMIT", done, done, undone, "error", undone)
	b.runMarked("BEGIN; INSERT INTO ledger VALUES (2); SAVEPOINT s; INSERT INTO ledger VALUES (7); ROLLBACK TO s; COMMIT", done, done, done, undone, done, done)
	b.runMarked("BEGIN; INSERT INTO ledger VALUES (3); CREATE STREAM commits_early (n int); INSERT INTO ledger VALUES (6)", done, done, done, undone, undone)
	b.runMarked("BEGIN; DROP TABLE doomed", done, undone, undone)
	// The worksheet stops counting a long result, which must not end the transaction.
	b.runMarked("BEGIN; INSERT INTO ledger VALUES (4); SELECT generate_series(1, 200001); COMMIT", done, done, done)
	p.node.Expect("SELECT string_agg(id::text, '' ORDER BY id) || (SELECT count(*) FROM doomed) FROM ledger", "[[12340]]")
	b.runMarked("CREATE TEMP TABLE scratch (id int PRIMARY KEY)", done)
	b.shows("have been dropped")
	p.node.Await("SELECT count(*) FROM pg_class WHERE relname = 'scratch'", "[[0]]")

	p.node.SQL("CREATE SCHEMA staging; CREATE TABLE staging.ledger (id int PRIMARY KEY); INSERT INTO staging.ledger VALUES (1)")
	b.runMarked("SET search_path = staging; DELETE FROM ledger", done, done)
	p.node.Expect("SELECT count(*), (SELECT count(*) FROM staging.ledger) FROM ledger", "[[4 0]]")
}

func (p *pagesTest) cancelRun(t *testing.T, b *tab) {
	p.node.SQL("CREATE TABLE steps (id int PRIMARY KEY)")
	b.query("SELECT 'previous' || ' result'")
	b.write("INSERT INTO steps VALUES (1); SELECT pg_sleep(100); INSERT INTO steps VALUES (2)")
	// A test cannot evaluate scripts while the page is navigating, so the page itself waits for the row and then presses Cancel.
	js[any](b, `(async () => {
		await new Promise((resolve) => setTimeout(resolve));
		document.querySelector(".sheet button").click();
		while (!(await (await fetch("/statements")).text()).includes("pg_sleep"));
		document.querySelector('[data-do="cancel"]').click();
	})(); null`)
	b.shows("INSERT 0 1")
	b.shows("Canceling statement")
	b.shows("1 statement after it did not run")
	b.lacks("previous result")
	p.check(b)
	p.node.Expect("SELECT sum(id) FROM steps", "[[1]]")
}

func (p *pagesTest) liveResults(t *testing.T, b *tab) {
	p.node.SQL(`CREATE TABLE seen (id int PRIMARY KEY, at timestamptz); CREATE TABLE other (id int PRIMARY KEY);
		CREATE VIEW recent AS SELECT * FROM seen WHERE at > now() - interval '2 seconds'; CREATE VIEW chosen AS SELECT id FROM seen`)
	b.query("SELECT count(*) FROM recent")
	b.shows("rerun every second")
	p.node.SQL("INSERT INTO seen VALUES (1, now() + interval '1 second')")
	b.awaitTexts(".result td", "1")
	b.awaitTexts(".result td", "0")

	b.query("SELECT id FROM chosen")
	b.shows("updated on every change")
	p.node.SQL("INSERT INTO other VALUES (5); CREATE OR REPLACE VIEW chosen AS SELECT id FROM other")
	b.awaitTexts(".result td", "5")
	p.node.SQL("UPDATE other SET id = 6")
	b.awaitTexts(".result td", "6")
	b.click(`footer [data-do="pause"]`)
	b.await(`document.querySelector(".ways").innerText.includes("Paused") && !document.querySelector(".ways").innerText.includes("Live")`)
	p.check(b)
	p.node.SQL("UPDATE other SET id = 7")
	b.click(`footer [data-do="pause"]`)
	b.awaitTexts(".result td", "7")
	b.shows("Live")
}

func (p *pagesTest) deletions(t *testing.T, b *tab) {
	p.node.SQL(`CREATE TABLE members (id int PRIMARY KEY, team text); INSERT INTO members VALUES (1, 'first');
		CREATE MATERIALIZED VIEW teams AS SELECT team, count(*) AS n FROM members GROUP BY team`)
	b.open("/views/teams")
	b.shows("first")
	p.node.SQL("INSERT INTO members VALUES (2, 'gone'), (3, 'stays')")
	b.awaitRow("*", "gone", "1")
	p.node.SQL("UPDATE members SET team = 'stays' WHERE id = 2")
	b.awaitTexts(`.latest .deleted [data-label="team"]`, "gone")
	b.awaitTexts(`.latest tr:not(.deleted) [data-label]`, "stays", "2", "stays", "1")
	p.check(b)

	p.node.SQL("CREATE TABLE many (id int PRIMARY KEY); INSERT INTO many SELECT generate_series(1, 20000)")
	p.node.Await("SELECT count(*) FROM many", "[[20000]]")
	b.query("SUBSCRIBE TO many")
	b.shows("The newest 500 of 20,000 rows")
}

func (p *pagesTest) undatedRecords(t *testing.T, b *tab) {
	p.node.SQL(`CREATE STREAM logs (seen timestamptz, message text, WATERMARK FOR seen AS seen - INTERVAL '1 minute');
		INSERT INTO logs VALUES ('2020-03-01 02:00Z', 'disk old'), (NULL, 'disk undated'), ('0044-03-15 BC', 'disk ancient'), (NULL, 'other')`)
	b.open("/streams/logs/search?range=all&words=disk")
	b.shows("3 records from")
	b.shows("disk undated")
	b.shows("disk old")
	p.check(b)
	b.open("/streams/logs/search?words=disk") // the last hour, in which the undated records have arrived
	b.shows("2 records from")
	b.open("/streams/logs/search?words=disk&from=2020-01-01T00:00:00Z&to=2021-01-01T00:00:00Z")
	b.shows("1 record from")
}

func (p *pagesTest) download(t *testing.T, b *tab) {
	b.query(`SELECT -1.5 AS "Größe", 'x;=1+1;' AS a, E'y\n@z,"=2' AS b`)
	b.await(`document.querySelectorAll("a[download]").length == 2`)
	for i, want := range []string{
		"\ufeffGröße,a,b\r\n-1.5,\"x;'=1+1;\",\"y\n'@z,\"\"=2\"\r\n",
		"\ufeffGröße;a;b\r\n-1,5;\"x;=1+1;\";\"y\n'@z,'\"\"=2\"\r\n",
	} {
		link := js[string](b, fmt.Sprintf(`document.querySelectorAll("a[download]")[%d].getAttribute("href")`, i))
		if _, got := b.site.get(t, link, nil); got != want {
			t.Errorf("%s:\n%q\nwant\n%q", link, got, want)
		}
	}
}

func (p *pagesTest) subscriptions(t *testing.T, b *tab) {
	p.node.SQL("CREATE STREAM sales (n int); CREATE MATERIALIZED VIEW totals AS SELECT sum(n) FROM sales")
	client := exec.CommandContext(t.Context(), p.node.Program, "sql", "--addr", p.node.GRPC, "-c", "SUBSCRIBE TO totals")
	ended := make(chan []byte, 1)
	go func() { out, _ := client.CombinedOutput(); ended <- out }()
	b.open("/statements?q=totals")
	b.awaitRow("SUBSCRIBE TO totals", "*", "millrace")
	b.follow("Cancel")
	b.follow("Cancel statement")
	select {
	case out := <-ended:
		if !strings.Contains(string(out), "canceling statement") {
			t.Errorf("the client ended with %s", out)
		}
	case <-time.After(patience):
		t.Error("the client has resumed the subscription")
	}
}

func (p *pagesTest) dashboardDates(t *testing.T, b *tab) {
	p.node.SQL(`CREATE TABLE days (day date PRIMARY KEY, local timestamp, at timestamptz);
		INSERT INTO days SELECT d::date, d + interval '30 minutes', (d + interval '12 hours') AT TIME ZONE 'UTC'
			FROM generate_series(timestamp '2026-10-03', timestamp '2026-10-10', interval '1 day') AS d;
		CREATE DASHBOARD dates (
			PANEL listed WITH (type = 'table', time_column = 'day') AS (SELECT day FROM days ORDER BY day),
			PANEL stamps WITH (type = 'table', time_column = 'local') AS (SELECT local FROM days ORDER BY local),
			PANEL bounds WITH (type = 'number') AS (SELECT min(extract(day FROM local)) * 1000000 AS first_local_day, max(extract(day FROM day)) * 1000000 AS last_local_day
				FROM days WHERE local >= $1 AND day < $2),
			PANEL instants WITH (type = 'number') AS (SELECT count(*) FROM days WHERE at >= $1 AND at < $2))`)
	for _, zone := range []string{"Europe/Berlin", "America/Los_Angeles"} {
		b.setZone(zone)
		b.open("/dashboards/dates")
		b.showsPanels("listed stamps bounds instants")
		js[any](b, `{ const f = document.querySelector(".dates form"); f.elements.from.value = "2026-10-05T00:00"; f.elements.to.value = "2026-10-08T00:00"; f.requestSubmit() }`)
		b.awaitTexts(`[data-panel="listed"] td`, "2026-10-05", "2026-10-06", "2026-10-07")
		b.awaitTexts(`[data-panel="stamps"] td`, "2026-10-05 00:30:00", "2026-10-06 00:30:00", "2026-10-07 00:30:00")
		b.awaitTexts(`[data-panel="bounds"] strong`, "5,000,000", "7,000,000")
		b.awaitTexts(`[data-panel="instants"] strong`, "3")
	}
	p.check(b)
	b.resize(390, 844)
	b.await(`innerWidth == 390 && [...document.querySelectorAll(".number p > *")].every((e) => {
		const box = e.getBoundingClientRect(), panel = e.closest(".panel").getBoundingClientRect();
		return e.scrollWidth <= e.clientWidth && box.right <= panel.right && box.bottom <= panel.bottom;
	})`)
}
