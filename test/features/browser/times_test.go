package browser

import (
	"fmt"
	"net/url"
	"slices"
	"testing"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"
)

// TestTimes checks that all times have one format, in a time zone that has daylight saving time and is not a whole number of hours from UTC.
func TestTimes(t *testing.T) {
	t.Parallel()
	browser := browse(t)
	s := serve(t)
	s.exec(t, "CREATE STREAM logs (seen timestamptz, message text, WATERMARK FOR seen AS seen - INTERVAL '1 minute')",
		"INSERT INTO logs VALUES ('2020-03-01 02:00:21.057185Z', 'first'), ('2020-03-01 03:39:00Z', 'last')",
		"CREATE MATERIALIZED VIEW earliest AS SELECT min(seen) AS seen FROM logs")
	b := s.tab(t, browser)
	if _, err := chromedp.Call(b.ctx, emulation.SetTimezoneOverride, emulation.SetTimezoneOverrideParams{TimezoneID: "America/St_Johns"}); err != nil {
		t.Fatal(err)
	}
	const first = "2020-02-29 22:30:21.057185-03:30"

	// Statements are excepted, because they are shown as they ran.
	const otherFormats = `(() => {
		const page = document.querySelector("main").cloneNode(true);
		page.querySelectorAll(".origin, .command, .sheet, .shelf").forEach((e) => e.remove());
		return page.textContent.replace(/\d{4}-\d\d-\d\d \d\d:\d\d:\d\d(\.\d+)?-0[23]:30/g, "").match(/.{0,12}\d:\d\d.{0,12}/g) ?? [];
	})()`
	for _, path := range []string{"/streams/logs", "/streams/logs/seek?from=time&time=2020-01-01T00:00", "/views/earliest", "/sql?q=SELECT+*+FROM+logs", "/streams/logs/search?range=all"} {
		b.open(path)
		b.shows(first)
		if others := js[[]string](b, otherFormats); len(others) > 0 {
			t.Errorf("%s has times in other formats: %q", path, others)
		}
	}

	// The histogram's caption, tooltip and axis. The axis is drawn on a canvas, whose texts are recorded while it is drawn again.
	b.shows("2 records from 2020-02-29 22:30:00-03:30 to 2020-03-01 00:10:00-03:30")
	b.mouseInHistogram("mouseMoved", 0.005)
	b.await(`document.querySelector(".histogram .tip p").textContent == "2020-02-29 22:30:00-03:30"`)
	js[any](b, `window.drawn = []; CanvasRenderingContext2D.prototype.fillText = (text) => drawn.push(text); null`)
	b.resize(1360, 850)
	b.await(`["2020-02-29", "23:00:00", "2020-03-01", "00:00:00"].every((label) => drawn.includes(label))`)

	// A live update is converted too.
	b.open("/streams/logs")
	s.exec(t, "INSERT INTO logs VALUES ('2020-07-01 12:00:00Z', 'summer')")
	b.awaitRow("*", "2020-07-01 09:30:00-02:30", "summer")

	// Only instants are converted, and the text that is shown denotes the same instant in a statement.
	b.open("/sql?q=" + url.QueryEscape(fmt.Sprintf(`SELECT seen, seen::timestamp AS plain, seen::date AS day, seen::text AS text, 'infinity'::timestamptz AS never
		FROM logs WHERE seen = '%s'`, first)))
	b.shows("1 row")
	want := []string{first, "2020-03-01 02:00:21.057185", "2020-03-01", "2020-03-01 02:00:21.057185+00", "infinity"}
	if got := b.texts(".rows td"); !slices.Equal(got, want) {
		t.Errorf("the result is %q, want %q", got, want)
	}
}
