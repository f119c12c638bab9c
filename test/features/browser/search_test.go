package browser

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/chromedp"
)

// mouseInHistogram sends a mouse event at a fraction of the histogram's width.
func (b *tab) mouseInHistogram(kind input.DispatchMouseEventType, at float64) {
	b.t.Helper()
	b.await(`document.querySelector(".histogram .u-over")?.clientWidth`)
	box := js[struct{ X, Y, Width float64 }](b, `document.querySelector(".histogram .u-over").getBoundingClientRect().toJSON()`)
	event := input.DispatchMouseEventParams{Type: kind, X: box.X + at*box.Width, Y: box.Y + 20, Button: "left", ClickCount: 1}
	if _, err := chromedp.Call(b.ctx, input.DispatchMouseEvent, event); err != nil {
		b.t.Fatal(err)
	}
}

// dragInHistogram presses and releases the mouse button at two fractions of the histogram's width.
func (b *tab) dragInHistogram(from, to float64) {
	b.t.Helper()
	b.mouseInHistogram("mouseMoved", from)
	b.mouseInHistogram("mousePressed", from)
	b.mouseInHistogram("mouseMoved", to)
	b.mouseInHistogram("mouseReleased", to)
}

// TestSearch searches a stream for words, and narrows the time range with the mouse.
func TestSearch(t *testing.T) {
	t.Parallel()
	browser := browse(t)
	s := serve(t)
	s.exec(t, `CREATE STREAM logs (seen timestamptz, host varchar(20), message text, WATERMARK FOR seen AS seen - INTERVAL '1 minute')`,
		`INSERT INTO logs SELECT timestamptz '2020-03-01 10:00:00Z' + i * INTERVAL '10 seconds', 'db-' || i % 3,
			CASE WHEN i % 2 = 0 THEN 'Disk full: <b>it''s</b> ' ELSE 'disk checked ' END || i FROM generate_series(0, 599) AS i`,
		`CREATE STREAM readings (value bigint)`, `INSERT INTO readings VALUES (7)`)
	b := s.tab(t, browser)
	wantMessages := func(from, to int) {
		t.Helper()
		var want []string
		for i := to; i >= from; i -= 2 {
			want = append(want, fmt.Sprint("Disk full: <b>it's</b> ", i))
		}
		if got := b.texts("table.rows td:last-child"); !slices.Equal(got, want) {
			t.Errorf("the page shows %q, want %q", got, want)
		}
	}
	wantMarks := func(selector string, want ...string) {
		t.Helper()
		if got := b.texts(selector + " mark"); !slices.Equal(got, want) {
			t.Errorf("the page highlights %q, want %q", got, want)
		}
	}

	b.resize(1360, 850)
	b.open("/streams/logs")
	js[any](b, `document.querySelector("main [name=words]").value = "disk -checked it's"`)
	b.follow("Search records")
	b.shows("No records match in this time range")
	b.follow("Search all time")
	b.shows("300 records from")
	wantMessages(500, 598)
	wantMarks(".rows tr:first-child", "Disk", "it's")
	b.accessible(axeSource(t))
	b.fitsPhone()

	// The histogram has 100 bars of one minute. The click is in the right half of a bar, which is nearer to the start of the next one.
	b.open("/streams/logs/search?words=full&range=all")
	b.dragInHistogram(0.308, 0.308)
	b.shows("3 records from")
	if address := js[string](b, "decodeURIComponent(location.search)"); !strings.Contains(address, "from=2020-03-01T10:30:00Z&to=2020-03-01T10:31:00Z") {
		t.Errorf("the click led to %s", address)
	}
	wantMessages(180, 184)

	// Another search keeps the narrowed range.
	b.fill("words", "db-1", "column", "")
	b.click("main form button")
	b.shows("2 records from")
	wantMarks(".rows", "db-1", "db-1")

	// The drag starts and ends between two records, at 10:30:15 and 10:30:45.
	b.open("/streams/logs/search?from=2020-03-01T10:30:00Z&to=2020-03-01T10:31:00Z")
	b.dragInHistogram(0.25, 0.75)
	b.shows("3 records from")

	b.open("/streams/readings/search")
	b.shows("no text column")
	b.shows("1 record from")

	// A match within markup, far into a long value, in a column that is beyond the window.
	s.exec(t, "CREATE STREAM traces (id text, message text)", `INSERT INTO traces VALUES (repeat('0', 60), repeat('frame ', 1000) || '<img src=x>')`)
	b.resize(800, 850)
	b.open("/streams/traces/search?range=all&words=" + url.QueryEscape(`"img src"`))
	wantMarks(".rows", "img src")
	b.await(`/^… [a-z ]+<img src=x>$/.test(document.querySelector(".rows td:last-child").textContent) && !document.querySelector("main img")`)
	b.await(`document.querySelector("mark").getBoundingClientRect().right <= innerWidth`)

	b.open("/streams?q=ADI")
	wantMarks("main", "adi")
}
