package browser

import (
	"bytes"
	"compress/gzip"
	_ "embed"
	"io"
	"testing"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"

	"github.com/millrace/millrace/internal/testsize"
)

//go:embed testdata/axe.min.js.gz
var axePacked []byte

func axeSource(t *testing.T) string {
	t.Helper()
	r, err := gzip.NewReader(bytes.NewReader(axePacked))
	if err != nil {
		t.Fatal(err)
	}
	text, err := io.ReadAll(r)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// accessible checks the open page with all rules of axe-core, checks its contrast again in the dark theme, and checks that it fits a phone.
// axe-core takes seconds for a page, so only the full run applies it to more than the first page of a tab.
func (b *tab) accessible(axe string) {
	b.t.Helper()
	defer b.fitsPhone()
	if b.audited && !testsize.All() {
		return
	}
	b.audited = true
	js[any](b, axe+"; null")
	for theme, rules := range map[string]string{"light": "", "dark": `, runOnly: ["color-contrast"]`} {
		_, err := chromedp.Call(b.ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{
			Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: theme}},
		})
		if err != nil {
			b.t.Fatal(err)
		}
		found, err := chromedp.Run(b.ctx, chromedp.Evaluate[[]string](`axe.run({resultTypes: ["violations"]`+rules+`}).then(r => r.violations.flatMap(v => v.nodes.map(n => v.id + ": " + n.failureSummary + " " + n.html)))`,
			chromedp.EvalAwaitPromise))
		if err != nil {
			b.t.Fatal(err)
		}
		for _, f := range found {
			b.t.Errorf("%s, %s: %s", js[string](b, "location.pathname + location.search"), theme, f)
		}
	}
}
