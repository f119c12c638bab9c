package console

import (
	"log/slog"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/sql/typing"
)

func TestBuiltinFunctions(t *testing.T) {
	byName := map[string]editorFunction{}
	for _, f := range builtinFunctions() {
		byName[f.Name] = f
		if f.Description == "" || strings.Contains(f.Description, "`") || strings.Contains(f.Description, "](") {
			t.Errorf("%s has the description %q", f.Name, f.Description)
		}
	}
	want := []string{"coalesce", "now", "row_number", "generate_series", "date_trunc"}
	for name := range typing.Aggregates() {
		want = append(want, name)
	}
	if missing := slices.DeleteFunc(want, func(name string) bool { return byName[name].Name != "" }); len(missing) > 0 {
		t.Errorf("completion lacks %v", missing)
	}
	if got := byName["count"].Signature; !strings.HasPrefix(got, "count(*) → bigint\ncount(any) → bigint\n") {
		t.Errorf("the overloads of count are %q", got)
	}
}

// Only the editor's page admits a style element, and only one with that response's nonce.
func TestEditorPolicy(t *testing.T) {
	s := New(Config{Serving: t.Context()}, &fakeNode{}, slog.New(slog.DiscardHandler))
	get := func(path string) (header, nonce string) {
		w := httptest.NewRecorder()
		s.ServeHTTP(w, httptest.NewRequest("GET", "http://localhost"+path, nil))
		if m := regexp.MustCompile(` nonce="(\w+)"`).FindStringSubmatch(w.Body.String()); m != nil {
			nonce = m[1]
		}
		return w.Header().Get("Content-Security-Policy"), nonce
	}
	header, nonce := get("/sql")
	if want := strings.Replace(policy, "style-src 'self'", "style-src 'self' 'nonce-"+nonce+"'", 1); nonce == "" || header != want {
		t.Errorf("the policy is %q, with the nonce %q", header, nonce)
	}
	if _, next := get("/sql"); next == nonce {
		t.Error("a nonce was used twice")
	}
	if header, _ := get("/find"); header != policy || strings.Contains(header, "unsafe") {
		t.Errorf("the policy of another page is %q", header)
	}
}
