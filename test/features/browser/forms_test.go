package browser

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

// siteOf returns the console of a node that runs as a process.
func siteOf(n *process.Node) *site { return &site{url: "http://" + n.HTTP} }

// follow clicks the first link or button in the page's content that has a text or a label, and waits for the next page.
func (b *tab) follow(text string) {
	b.t.Helper()
	find := fmt.Sprintf(`[...document.querySelectorAll("main a, main button")].find((e) => e.textContent.trim() == %q || e.ariaLabel == %[1]q)`, text)
	b.await(find)
	js[any](b, "window.previousPage = true; "+find+".click()")
	b.await(`!window.previousPage && document.readyState == "complete"`)
}

// fill sets fields of the page's form, given as names and values. The value "on" checks a checkbox.
func (b *tab) fill(pairs ...string) {
	b.t.Helper()
	for pair := range slices.Chunk(pairs, 2) {
		js[any](b, fmt.Sprintf(`{ const e = document.querySelector("main form").elements[%q]; if (e.type == "checkbox") e.checked = true; else e.value = %q; }; null`, pair[0], pair[1]))
	}
}

// awaitRow waits for a table row whose first cells have the given texts. The text "*" matches any cell.
func (b *tab) awaitRow(cells ...string) {
	b.t.Helper()
	quoted := make([]string, len(cells))
	for i, c := range cells {
		quoted[i] = fmt.Sprintf("%q", c)
	}
	b.await(`[...document.querySelectorAll("main tr")].some((row) => [` + strings.Join(quoted, ",") + `].every((text, i) => text == "*" || row.cells[i]?.innerText.trim() == text))`)
}

// lacks fails if the page's markup contains one of the texts.
func (b *tab) lacks(texts ...string) {
	b.t.Helper()
	page := js[string](b, "document.documentElement.outerHTML + location.href")
	for _, text := range texts {
		if strings.Contains(page, text) {
			b.t.Errorf("%s contains %q", js[string](b, "location.href"), text)
		}
	}
}

// ran waits for the outcome of an action, and checks the statement that it shows.
func (b *tab) ran(statement string) {
	b.t.Helper()
	b.await(`document.querySelector(".outcome pre")`)
	if got := b.texts(".outcome pre")[0]; got != statement {
		b.t.Errorf("the page shows the statement\n%s\nwant\n%s", got, statement)
	}
}

// wantSQL fails unless a query returns one value.
func wantSQL(t *testing.T, url, query, want string) {
	t.Helper()
	if rows, err := process.Query(url, query); len(rows) != 1 || rows[0][0] != want {
		t.Errorf("%s returns %q, %v; want %q", query, rows, err, want)
	}
}
