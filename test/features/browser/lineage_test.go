package browser

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/chromedp"
)

// edges is an expression for the arrows in the lineage graph, as sorted text.
const edges = `[...document.querySelectorAll(".edges path")].map((e) => [e.dataset.from, e.dataset.to]
	.map((n) => document.querySelectorAll(".nodes a")[n].dataset.object.replace("object:", "")).join(" > ")).sort().join(", ")`

func (b *tab) awaitEdges(want ...string) {
	b.t.Helper()
	slices.Sort(want)
	b.await(fmt.Sprintf("document.readyState == 'complete' && %s == %q", edges, strings.Join(want, ", ")))
}

func TestLineage(t *testing.T) {
	browser := browse(t)
	s := serve(t)
	axe := axeSource(t)
	target := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer target.Close()

	b := s.tab(t, browser)
	b.open("/lineage")
	b.shows("There are no streams, tables or views yet")
	s.exec(t, "CREATE STREAM bids WITH (source = 'nexmark', kind = 'bid', events = 0, rate = 200)",
		"CREATE TABLE owners (channel TEXT PRIMARY KEY, team TEXT)",
		"CREATE VIEW dear AS SELECT channel, price FROM bids WHERE price > 100",
		"CREATE MATERIALIZED VIEW channels AS SELECT channel, count(*) AS n FROM dear GROUP BY channel",
		`CREATE MATERIALIZED VIEW "<b>teams" AS SELECT team, sum(n) AS n FROM channels JOIN owners USING (channel) GROUP BY team`,
		"CREATE ALERT busy WITH (notify = '') AS SELECT channel FROM channels WHERE n > 20",
		fmt.Sprintf("CREATE SINK export FROM channels WITH (connector = 'webhook', url = '%s')", target.URL))
	upstream := []string{"source:bids > bids", "bids > dear", "dear > channels"}
	downstream := []string{"channels > <b>teams", "channels > busy", "channels > export"}

	// The open page follows the catalog and the metrics.
	b.awaitEdges(slices.Concat(upstream, downstream, []string{"owners > <b>teams"})...)
	for object, metrics := range map[string]string{"bids": `^[1-9][\d.]*\/s$`, "channels": `^[1-9][\d.]*\/s · lag `, "export": `^[1-9][\d.]*\/s · lag `} {
		b.await(fmt.Sprintf(`/%s/.test(document.querySelector('[data-object="object:%s"] .metrics').textContent)`, metrics, object))
	}
	b.await(`document.querySelector('[data-object="object:busy"][data-mark="warning"] .state').textContent == "firing"`)
	b.await(`!document.querySelector("main b")`)
	b.accessible(axe)

	b.open("/lineage?q=chann") // a single match
	b.awaitEdges(slices.Concat(upstream, downstream)...)
	b.shows("3 upstream")
	b.accessible(axe)
	b.click(`.segments a:last-child`)
	b.awaitEdges(downstream...)
	b.click(`.segments a:first-child`)
	b.awaitEdges(upstream...)

	js[any](b, `document.querySelector('.nodes [tabindex="0"]').focus()`)
	b.press("ArrowLeft", "ArrowLeft", "ArrowRight", "Enter")
	b.await(`location.search == "?focus=dear"`)

	// A view may read a stream both directly and through a plain view.
	s.exec(t, "CREATE VIEW twice AS SELECT price FROM dear UNION ALL SELECT price FROM bids", "CREATE VIEW once AS SELECT price AS bids FROM dear")
	b.open("/lineage?q=ce")
	b.awaitEdges("bids > dear", "bids > twice", "dear > twice", "dear > once")

	s.exec(t, "CREATE MATERIALIZED VIEW edits AS WITH c AS CHANGELOG FROM owners SELECT count(*) AS n FROM c")
	b.open("/lineage?focus=edits")
	b.await(edges + `.includes("owners > owners_changelog") && ` + edges + `.includes("owners_changelog > edits")`)

	s.exec(t, "CREATE STREAM emails (address TEXT)", "CREATE QUEUE outgoing ON emails", "INSERT INTO emails VALUES ('a'), ('b')",
		"CREATE VIEW reasons AS SELECT reason FROM outgoing_dead")
	b.open("/lineage?focus=outgoing")
	b.awaitEdges("emails > outgoing", "outgoing > outgoing_dead", "outgoing_dead > reasons")
	b.await(`document.querySelector('[data-object="object:outgoing"] .metrics').textContent == "backlog 2"`)
	b.follow("Details")
	b.shows("address: a")
	b.awaitRow("*", "waiting", "0")

	s.exec(t, "DROP SINK export", `BEGIN; CREATE ROLE ana LOGIN PASSWORD 'ana-secret'; GRANT SELECT ON bids, channels, "<b>teams" TO ana; COMMIT`)
	b.open("/login")
	b.login("ana", "ana-secret", "/lineage")
	b.awaitEdges("source:bids > bids", "channels > <b>teams")
	for _, hidden := range []string{"dear", "owners", "busy", "outgoing"} {
		if strings.Contains(js[string](b, "document.documentElement.outerHTML"), hidden) {
			t.Errorf("the page names %s, which the role may not see", hidden)
		}
	}
	b.open("/lineage?focus=owners")
	b.shows(`"owners" does not exist`)
	b.expected("404")
	b.expected("401") // the event stream that was open when authentication began
}

// largeLineage uses the graph of a cluster with 2,000 objects; see large.
func (b *tab) largeLineage() {
	b.t.Helper()
	b.open("/lineage")
	b.await(`document.querySelectorAll(".nodes a").length == 2000 && document.querySelectorAll('.nodes [tabindex="0"]').length == 1`)
	const viewport = `document.querySelector(".viewport")`
	b.await(`document.querySelector(".nodes a").getBoundingClientRect().width > 130`) // it opens at a readable size

	at := js[[]float64](b, `{ const box = `+viewport+`.getBoundingClientRect(); [box.x + 300, box.y + 150] }`)
	for i, kind := range []input.DispatchMouseEventType{"mousePressed", "mouseMoved", "mouseMoved", "mouseReleased"} {
		event := input.DispatchMouseEventParams{Type: kind, X: at[0] - float64(100*min(i, 2)), Y: at[1], Button: "left", Buttons: 1, ClickCount: 1}
		if _, err := chromedp.Call(b.ctx, input.DispatchMouseEvent, event); err != nil {
			b.t.Fatal(err)
		}
	}
	b.await(viewport + `.scrollLeft == 200 && location.search == ""`)
	b.press("0")
	b.await(viewport + `.scrollWidth <= ` + viewport + `.clientWidth && ` + viewport + `.scrollHeight <= ` + viewport + `.clientHeight`)

	b.open("/lineage?q=view_0017")
	b.awaitEdges("stream_0017 > view_0017", "view_0016 > view_0017", "stream_0016 > view_0016", "view_0015 > view_0016", "stream_0015 > view_0015",
		"view_0017 > view_0018", "view_0018 > view_0019")
}
