package console

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/service/sso"
)

// Door authenticates requests. The client's identity is in the context of every call to the node, which applies that role's privileges.
type Door interface {
	// Enter returns the request with the client's identity in its context. The error is Unauthenticated if the client must log in.
	Enter(*http.Request) (*http.Request, error)
	// Logins returns the component that begins and ends the sessions of browsers.
	Logins() Logins
	// Who returns the client's identity, or an error once it is no longer valid.
	Who(context.Context) (access.Identity, error)
	// Sees reports whether the client may monitor a stream or view. The empty name stands for the cluster.
	Sees(ctx context.Context, object string) bool
}

// Logins sets and deletes the cookies of logins; see auth.Gate.
type Logins interface {
	Login(w http.ResponseWriter, r *http.Request, name, password string) error
	Logout(http.ResponseWriter, *http.Request) error
	Offers() []sso.Offer
	BeginSignOn(w http.ResponseWriter, r *http.Request, provider, to string) (page string, err error)
	FinishSignOn(http.ResponseWriter, *http.Request) (to string, err error)
}

// loginForm is the page for a name and a password.
type loginForm struct {
	To, Name, Error string
	Providers       []sso.Offer
}

var loginPage = page{template: "login", section: "login"}

// loginHandler authenticates requests, and serves the login form and single sign-on. The node stores the sessions, so it has no state.
type loginHandler struct {
	door interface {
		Enter(*http.Request) (*http.Request, error)
		Logins() Logins
	}
	render *renderer
}

// authenticate passes on authenticated requests, and redirects others to the login form. Static files and the login itself are exempt.
func (h *loginHandler) authenticate(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/static/") || slices.Contains([]string{"/login", "/login/providers", "/login/start", sso.CallbackPath}, r.URL.Path) {
			next.ServeHTTP(w, r)
			return
		}
		in, err := h.door.Enter(r)
		switch {
		case err == nil:
			next.ServeHTTP(w, in)
		case fault.KindOf(err) != fault.Unauthenticated || isLive(r):
			h.render.fail(w, r, statusOf(err), err)
		case r.Method == http.MethodGet || r.Method == http.MethodHead:
			http.Redirect(w, r, "/login?to="+url.QueryEscape(r.URL.RequestURI()), http.StatusSeeOther)
		default:
			http.Redirect(w, r, "/login", http.StatusSeeOther)
		}
	})
}

func (h *loginHandler) showLogin(w http.ResponseWriter, r *http.Request) {
	h.render.show(w, r, http.StatusOK, &loginPage, loginForm{To: r.URL.Query().Get("to"), Providers: h.door.Logins().Offers()})
}

func (h *loginHandler) login(w http.ResponseWriter, r *http.Request) {
	form := loginForm{To: r.PostFormValue("to"), Name: r.PostFormValue("name")}
	h.continueLogin(w, r, form, here(form.To), h.door.Logins().Login(w, r, form.Name, r.PostFormValue("password")))
}

func (h *loginHandler) beginSignOn(w http.ResponseWriter, r *http.Request) {
	to := r.URL.Query().Get("to")
	page, err := h.door.Logins().BeginSignOn(w, r, r.URL.Query().Get("provider"), to)
	h.continueLogin(w, r, loginForm{To: to}, page, err)
}

func (h *loginHandler) finishSignOn(w http.ResponseWriter, r *http.Request) {
	to, err := h.door.Logins().FinishSignOn(w, r)
	h.continueLogin(w, r, loginForm{To: to}, here(to), err)
}

// continueLogin redirects to the next page, or shows the form again with an error.
func (h *loginHandler) continueLogin(w http.ResponseWriter, r *http.Request, form loginForm, next string, err error) {
	if err == nil {
		http.Redirect(w, r, next, http.StatusSeeOther)
		return
	}
	form.Error, form.Providers = err.Error(), h.door.Logins().Offers()
	h.render.show(w, r, statusOf(err), &loginPage, form)
}

// listProviders serves millrace login.
func (h *loginHandler) listProviders(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(h.door.Logins().Offers()) // it fails only if the client has left
}

// here is a page of the console: a link to the login mustn't lead elsewhere after it.
func here(to string) string {
	if !strings.HasPrefix(to, "/") || strings.HasPrefix(to, "//") || strings.ContainsAny(to, "\\\r\n\t") {
		return "/"
	}
	return to
}

func (h *loginHandler) logout(w http.ResponseWriter, r *http.Request) {
	if err := h.door.Logins().Logout(w, r); err != nil {
		h.render.fail(w, r, statusOf(err), err)
		return
	}
	http.Redirect(w, r, "/login", http.StatusSeeOther)
}
