package console

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/service/sso"
)

func (f *fakeNode) Enter(r *http.Request) (*http.Request, error) {
	if _, err := r.Cookie("in"); err != nil && f.closed {
		return r, fault.New(fault.Unauthenticated, "log in")
	}
	return r, nil
}

type fakeLogins struct{ Logins }

func (f *fakeNode) Logins() Logins { return fakeLogins{} }

func (fakeLogins) Login(w http.ResponseWriter, _ *http.Request, _, password string) error {
	if password != "right" {
		return fault.New(fault.Unauthenticated, "no such <login>")
	}
	http.SetCookie(w, &http.Cookie{Name: "in", Value: "1"})
	return nil
}

func (fakeLogins) Logout(w http.ResponseWriter, _ *http.Request) error {
	http.SetCookie(w, &http.Cookie{Name: "in", MaxAge: -1})
	return nil
}

func (fakeLogins) Offers() []sso.Offer { return nil }

func (f *fakeNode) Who(context.Context) (access.Identity, error) {
	return access.Identity{Name: "ann", How: access.Unasked}, nil
}
func (f *fakeNode) Episodes(context.Context, int) ([]Episode, error) { return nil, nil }

func (f *fakeNode) Can(context.Context, Ability, string) bool { return true }

func (f *fakeNode) Sees(context.Context, string) bool { return true }

func TestLogin(t *testing.T) {
	s := New(Config{Serving: t.Context()}, &fakeNode{closed: true}, slog.New(slog.DiscardHandler))
	ask := func(method, path string, form url.Values, cookies ...*http.Cookie) *http.Response {
		r := httptest.NewRequest(method, "http://localhost"+path, strings.NewReader(form.Encode()))
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		for _, c := range cookies {
			r.AddCookie(c)
		}
		w := httptest.NewRecorder()
		s.ServeHTTP(w, r)
		return w.Result()
	}
	for path, to := range map[string]string{"/": "/login?to=%2F", "/views?q=a&sort=lag": "/login?to=%2Fviews%3Fq%3Da%26sort%3Dlag"} {
		if got := ask("GET", path, nil); got.StatusCode != http.StatusSeeOther || got.Header.Get("Location") != to {
			t.Errorf("%s: %d to %s", path, got.StatusCode, got.Header.Get("Location"))
		}
	}
	if got := ask("GET", "/?live=1", nil); got.StatusCode != http.StatusUnauthorized {
		t.Errorf("the events of a page: %d", got.StatusCode)
	}
	if got := ask("POST", "/sql", url.Values{"q": {"DROP TABLE a"}}); got.Header.Get("Location") != "/login" {
		t.Errorf("a form: %d", got.StatusCode)
	}
	if got := ask("POST", "/login", url.Values{"name": {"ann"}, "password": {"wrong"}}); got.StatusCode != http.StatusUnauthorized || len(got.Cookies()) > 0 {
		t.Errorf("a wrong password: %d", got.StatusCode)
	}
	for to, want := range map[string]string{"/views": "/views", "": "/", "//evil.example": "/", "https://evil.example": "/", `/\evil.example`: "/", "/\t/evil.example": "/"} {
		got := ask("POST", "/login", url.Values{"name": {"ann"}, "password": {"right"}, "to": {to}})
		if got.StatusCode != http.StatusSeeOther || got.Header.Get("Location") != want || len(got.Cookies()) != 1 {
			t.Errorf("to %q: %d to %q", to, got.StatusCode, got.Header.Get("Location"))
		}
	}
	in := &http.Cookie{Name: "in", Value: "1"}
	if got := ask("GET", "/find", nil, in); got.StatusCode != http.StatusOK {
		t.Errorf("with the cookie: %d", got.StatusCode)
	}
	if got := ask("POST", "/logout", nil, in); len(got.Cookies()) != 1 || got.Cookies()[0].MaxAge >= 0 {
		t.Errorf("logging out leaves the cookie")
	}
}
