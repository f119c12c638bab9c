package browser

import (
	"context"
	"fmt"
	"testing"

	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/chromedp"
)

// worksheet runs statements as a person does, by keyboard alone.
func (s *site) worksheet(t *testing.T, browser context.Context) {
	b := s.tab(t, browser)
	b.open("/sql")
	b.await(`document.activeElement.matches(".cm-content")`)
	b.write("CREATE TABLE notes (id BIGINT PRIMARY KEY, note TEXT); INSERT INTO notes VALUES (9223372036854775807, '" + `<b id="x">` + "')")
	b.run()
	b.shows("INSERT 0 1")
	b.write("SELECT * FROM notes")
	b.run()
	b.await(`document.querySelector(".rows td.n").textContent == "9223372036854775807" && location.search.includes("q=SELECT")`)
	if js[bool](b, "!!document.getElementById('x')") {
		t.Error("a value became markup")
	}
	s.exec(t, "INSERT INTO notes VALUES (2, 'came while it was looked at')") // the result stays live
	b.shows("came while it was looked at")
	b.write("SELECT id,\n  nite FROM notes")
	b.run()
	b.shows("line 2, column 3")
	b.do(chromedp.Click(`[data-do="mistake"]`))
	b.await(`getSelection().toString() == "nite"`)
	b.await(`[...document.querySelectorAll(".history li")].length == 3`)
	b.open("/sql?q=SUBSCRIBE+TO+notes")
	b.shows("came while it was looked at")
	b.open("/sql?q=DROP+TABLE+notes") // by a link from anywhere: it doesn't run
	b.shows("Press Run")
	s.exec(t, "INSERT INTO notes VALUES (3, 'still there')")
}

// write replaces the editor's text, as pasting does.
func (b *tab) write(text string) {
	b.t.Helper()
	b.await(`document.querySelector(".cm-content")`)
	js[any](b, `document.querySelector(".cm-content").focus()`)
	js[any](b, fmt.Sprintf(`{
		const view = CodeMirror.EditorView.findFromDOM(document.querySelector(".cm-editor")), text = %q;
		view.dispatch({ changes: { from: 0, to: view.state.doc.length, insert: text }, selection: { anchor: text.length } });
	}`, text))
}

// run presses Ctrl and Enter, and waits for the next page.
func (b *tab) run() {
	b.t.Helper()
	js[any](b, "window.before = true; null")
	for _, kind := range []input.DispatchKeyEventType{input.DispatchKeyEventTypeKeyDown, input.DispatchKeyEventTypeKeyUp} {
		event := input.DispatchKeyEventParams{Type: kind, Key: "Enter", Code: "Enter", WindowsVirtualKeyCode: 13, Modifiers: 2}
		if _, err := chromedp.Call(b.ctx, input.DispatchKeyEvent, event); err != nil {
			b.t.Fatal(err)
		}
	}
	b.await(`!window.before && document.readyState == "complete"`)
}

// dataflow looks at a view while its rows change.
func (s *site) dataflow(t *testing.T, browser context.Context) {
	s.exec(t, "CREATE MATERIALIZED VIEW per_channel AS SELECT channel, count(*) AS bids FROM fast GROUP BY channel",
		"CREATE MATERIALIZED VIEW top_channels AS SELECT * FROM per_channel ORDER BY bids DESC LIMIT 3")
	b := s.tab(t, browser)
	b.open("/views/per_channel")
	b.await(`[...document.querySelectorAll(".graph .fact")].some((f) => /^[\d,]{5,}\/s$/.test(f.textContent))`)
	b.shows("The most recently inserted")
	b.do(chromedp.Click(`.graph a[href="/views/top_channels"]`)) // views over views lead to each other
	b.await(`location.pathname == "/views/top_channels" && document.readyState == "complete"`)
	b.do(chromedp.Click(`.graph a[href="/views/per_channel"]`))
	b.await(`location.pathname == "/views/per_channel"`)
}
