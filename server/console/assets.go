package console

import (
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"fmt"
	"html/template"
	"io/fs"
	"net/http"
	"strings"
	"sync"
)

//go:embed templates static
var embedded embed.FS

// fingerprint tells the static files of one binary from those of another, so that browsers can keep them for ever.
var fingerprint = func() string {
	h := sha256.New()
	err := fs.WalkDir(embedded, "static", func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		text, err := embedded.ReadFile(path)
		fmt.Fprintf(h, "%s %d ", path, len(text))
		h.Write(text)
		return err
	})
	if err != nil {
		panic(err) // of embedded files
	}
	return hex.EncodeToString(h.Sum(nil))[:12]
}()

// staticFiles serves the script, the style sheets and uPlot, under names that have the fingerprint in them.
func staticFiles() http.Handler {
	files := http.FileServerFS(embedded)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		name, versioned := strings.CutPrefix(r.URL.Path, "/static/"+fingerprint+"/")
		if name == "" || strings.HasSuffix(name, "/") {
			http.NotFound(w, r)
			return
		}
		if versioned {
			w.Header().Set("Cache-Control", "public, max-age=31536000, immutable")
			r.URL.Path = "/static/" + name
		}
		files.ServeHTTP(w, r)
	})
}

// lazyTemplate parses a page's template at its first use. All of them would be three quarters of an idle node's objects, which every garbage
// collection has to mark.
func lazyTemplate(name string) func() *template.Template {
	return sync.OnceValue(func() *template.Template { return parse(name) })
}

// parse reads a page's template with the layout and the shared templates in pieces*.html.
func parse(name string) *template.Template {
	t := template.New(name).Funcs(functions)
	t.Funcs(template.FuncMap{
		// part shows a template of the page, in an element whose content the script replaces.
		"part": func(name string, data any) (template.HTML, error) {
			var b strings.Builder
			if err := t.ExecuteTemplate(&b, name, data); err != nil {
				return "", err
			}
			return template.HTML(`<div data-part="` + template.HTMLEscapeString(name) + `">` + b.String() + `</div>`), nil
		},
	})
	return template.Must(t.ParseFS(embedded, "templates/layout.html", "templates/pieces*.html", "templates/"+name+".html"))
}
