package browser

import (
	"context"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"
)

func TestEditor(t *testing.T) {
	browser := browse(t)
	s := serve(t)
	axe := axeSource(t)

	t.Run("examples run on an empty cluster", func(t *testing.T) {
		b := s.tab(t, browser)
		b.open("/sql")
		links := js[[]string](b, `[...document.querySelectorAll(".starters a")].map((a) => a.getAttribute("href"))`)
		if len(links) < 5 {
			t.Fatalf("%d examples", len(links))
		}
		for _, link := range links {
			b.open(link)
			b.run()
			b.await(`document.querySelector(".result")`)
			if failure := js[string](b, `document.querySelector(".problem")?.innerText ?? ""`); failure != "" {
				t.Errorf("%s: %s", link, failure)
			}
		}
	})
	s.exec(t, "CREATE SCHEMA shop", `CREATE TABLE shop.orders (id BIGINT PRIMARY KEY, "Unit Price" NUMERIC, "select" TEXT)`,
		`CREATE TABLE "<img src=x>" ("<b>v" TEXT PRIMARY KEY)`, "CREATE TABLE payroll (salary BIGINT PRIMARY KEY)",
		"CREATE FUNCTION twice(n BIGINT) RETURNS BIGINT LANGUAGE sql RETURN 2 * n")

	t.Run("completion", func(t *testing.T) { s.completion(t, browser, axe) })
	t.Run("errors", func(t *testing.T) { s.errorMarks(t, browser) })
	t.Run("rehearsal", func(t *testing.T) { s.rehearsal(t, browser, axe) })
	t.Run("objects and history", func(t *testing.T) { s.shelf(t, browser, axe) })

	s.exec(t, "BEGIN; CREATE ROLE ana LOGIN PASSWORD 'ana-secret'; GRANT SELECT ON sample_traffic TO ana; COMMIT")
	t.Run("a role sees only its objects", func(t *testing.T) {
		b := s.tab(t, browser)
		b.login("ana", "ana-secret", "/sql")
		b.await(`document.querySelector(".objects li")`)
		if got := b.texts(".objects li summary span"); !slices.Equal(got, []string{"sample_traffic"}) {
			t.Errorf("the object browser lists %q", got)
		}
		js[any](b, `fetch("/sql/vocabulary").then((r) => r.text()).then((text) => window.vocabulary = text); null`)
		b.await("window.vocabulary")
		for _, hidden := range []string{"payroll", "salary", "sample_clicks", "Unit Price"} {
			if strings.Contains(js[string](b, "window.vocabulary"), hidden) {
				t.Errorf("the editor receives %q", hidden)
			}
		}
		if got := b.texts(".history li"); len(got) > 0 {
			t.Errorf("the history of another user is shown: %q", got)
		}
	})
}

// texts returns the text of each element that matches a selector.
func (b *tab) texts(selector string) []string {
	b.t.Helper()
	return js[[]string](b, fmt.Sprintf(`[...document.querySelectorAll(%q)].map((e) => e.textContent)`, selector))
}

// login logs in through the form, and waits for a page.
func (b *tab) login(name, password, path string) {
	b.t.Helper()
	b.open(path)
	js[any](b, fmt.Sprintf(`{ const f = document.querySelector("main form"); f.elements.name.value = %q; f.elements.password.value = %q; f.submit() }`, name, password))
	b.await(`location.pathname != "/login" && document.readyState == "complete"`)
}

func (s *site) completion(t *testing.T, browser context.Context, axe string) {
	b := s.tab(t, browser)
	b.open("/sql")
	for _, c := range []struct{ before, key, offered, after string }{
		{"SE", "L", "SELECT", "SELECT"},
		{"TRACE sample_tr", "a", "sample_traffic", "TRACE sample_traffic"},
		{"SELECT * FROM sample_tr", "a", "sample_traffic", "SELECT * FROM sample_traffic"},
		{"SELECT * FROM shop", ".", "orders", "SELECT * FROM shop.orders"},
		{"SELECT * FROM shop.orders o WHERE o.", "U", "Unit Price", `SELECT * FROM shop.orders o WHERE o."Unit Price"`},
		{"SELECT * FROM shop.orders WHERE sel", "e", "select", `SELECT * FROM shop.orders WHERE "select"`},
		{"TABLE payroll; SELECT ';' FROM sample_traffic WHERE m", "e", "mean_ms", "TABLE payroll; SELECT ';' FROM sample_traffic WHERE mean_ms"},
		{"SELECT date_t", "r", "date_trunc", "SELECT date_trunc"},
		{"SELECT twi", "c", "twice", "SELECT twice"},
		{"SELECT * FROM im", "g", "<img src=x>", `SELECT * FROM "<img src=x>"`},
	} {
		b.write(c.before)
		b.press(c.key)
		b.await(fmt.Sprintf(`document.querySelector(".cm-tooltip-autocomplete:not(.cm-tooltip-autocomplete-disabled) [aria-selected] .cm-completionLabel").textContent == %q`, c.offered))
		// The list ignores input for a moment after it opens.
		b.await(fmt.Sprintf(`(CodeMirror.acceptCompletion(CodeMirror.EditorView.findFromDOM(document.querySelector(".cm-editor"))), document.querySelector("textarea").value == %q)`, c.after))
	}
	b.write("SELECT 'text', 1.5::NUMERIC -- comment")
	b.await(`new Set(["keyword", "string", "number", "typeName", "comment"].map((k) => getComputedStyle(document.querySelector(".tok-" + k)).color)).size == 5`)
	b.await(`getComputedStyle(document.querySelector(".cm-scroller")).display == "flex"`) // the policy has admitted CodeMirror's style sheet
	b.accessible(axe)
}

func (s *site) errorMarks(t *testing.T, browser context.Context) {
	b := s.tab(t, browser)
	marks := func(want string) {
		t.Helper()
		b.await(fmt.Sprintf(`[...document.querySelectorAll(".cm-lintRange-error")].map((e) => e.textContent).join("") == %q`, want))
	}
	for text, want := range map[string]string{
		"SELECT 'größe 😀😀';\r\nSELECT '日本😀', salry FROM payroll":      "salry",
		"SELECT '😀'; SELECT 'é' FROM shop.orders WHERE \"Prïce\" > 1": `"Prïce"`,
		"SELECT '😀';\nSELECT '😀' FROM FROM payroll":                   "FROM",
		"SELECT '😀'; SELECT 1 / n FROM generate_series(0, 1) n":       "SELECT 1 / n FROM generate_series(0, 1) n",
		"SELECT 1 +": "+",
	} {
		b.open("/sql?q=" + url.QueryEscape(text))
		marks(want)
	}
	b.write("INSERT INTO payroll VALUES (1); INSERT INTO payroll (bonus) VALUES ('ü')")
	b.run()
	marks("bonus")

	b.write("SELECT '😀';\nSELECT 1 2 FROM payroll") // without running it
	marks("2")
	b.await(`document.querySelector(".syntax").textContent.includes("Syntax error")`)
	b.write("SELECT 1")
	b.await(`document.querySelector(".syntax").textContent == ""`)
	marks("")
}

func (s *site) shelf(t *testing.T, browser context.Context, axe string) {
	b := s.tab(t, browser)
	b.open("/sql")
	b.await(`!document.querySelector(".objects").hidden`)
	b.click(`.history summary`, `[data-do="forget"]`)
	for _, text := range []string{"SELECT '<i>kept'", "CREATE ROLE bo PASSWORD 'not-kept'"} {
		b.write(text)
		b.run()
	}
	if got := b.texts(".history li"); !slices.Equal(got, []string{"SELECT '<i>kept'"}) {
		t.Errorf("the history is %q", got)
	}
	b.click(`.history summary`, `.history li button`)
	b.await(`document.querySelector("textarea").value == "SELECT '<i>kept'"`)

	b.write("SELECT")
	b.await(`document.querySelector(".objects li")`)
	b.click(`.objects input`)
	b.press("<", "b")
	b.await(`document.querySelectorAll(".objects li summary").length == 1`)
	b.click(`.objects li summary`, `.objects li li button`)
	b.await(`document.querySelector("textarea").value == 'SELECT "<b>v"' && !document.querySelector(".shelf img, .shelf b")`)
	b.accessible(axe)
	b.click(`.objects li a`)
	b.await(`document.querySelector("textarea").value == 'SELECT * FROM public."<img src=x>" LIMIT 100'`)
	b.shows("0 rows")
}
