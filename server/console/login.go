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

// Door lets people in. Pages show, and do, what the one who asks may see and do: he is in the context of all calls to the node.
type Door interface {
	// Enter returns a request with who asks in its context. Unauthenticated: he has to log in.
	Enter(*http.Request) (*http.Request, error)
	// Logins returns what begins and ends the sessions of browsers.
	Logins() Logins
	// Who tells who asks, as long as he may.
	Who(context.Context) (access.Identity, error)
	// Sees tells whether he may know how a stream or view is doing; of "", the cluster.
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

// enter passes on requests of who has logged in, and shows others where to.
func (s *Server) enter(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/static/") || slices.Contains([]string{"/login", "/login/providers", "/login/start", sso.CallbackPath}, r.URL.Path) {
			next.ServeHTTP(w, r)
			return
		}
		in, err := s.backend.Enter(r)
		switch {
		case err == nil:
			next.ServeHTTP(w, in)
		case fault.KindOf(err) != fault.Unauthenticated || isLive(r):
			s.fail(w, r, statusOf(err), err)
		case r.Method == http.MethodGet || r.Method == http.MethodHead:
			http.Redirect(w, r, "/login?to="+url.QueryEscape(r.URL.RequestURI()), http.StatusSeeOther)
		default:
			http.Redirect(w, r, "/login", http.StatusSeeOther)
		}
	})
}

func (s *Server) showLogin(w http.ResponseWriter, r *http.Request) {
	s.show(w, r, http.StatusOK, &loginPage, loginForm{To: r.URL.Query().Get("to"), Providers: s.backend.Logins().Offers()})
}

func (s *Server) login(w http.ResponseWriter, r *http.Request) {
	form := loginForm{To: r.PostFormValue("to"), Name: r.PostFormValue("name")}
	s.continueLogin(w, r, form, here(form.To), s.backend.Logins().Login(w, r, form.Name, r.PostFormValue("password")))
}

func (s *Server) beginSignOn(w http.ResponseWriter, r *http.Request) {
	to := r.URL.Query().Get("to")
	page, err := s.backend.Logins().BeginSignOn(w, r, r.URL.Query().Get("provider"), to)
	s.continueLogin(w, r, loginForm{To: to}, page, err)
}

func (s *Server) finishSignOn(w http.ResponseWriter, r *http.Request) {
	to, err := s.backend.Logins().FinishSignOn(w, r)
	s.continueLogin(w, r, loginForm{To: to}, here(to), err)
}

// continueLogin redirects to the next page, or shows the form again with an error.
func (s *Server) continueLogin(w http.ResponseWriter, r *http.Request, form loginForm, next string, err error) {
	if err == nil {
		http.Redirect(w, r, next, http.StatusSeeOther)
		return
	}
	form.Error, form.Providers = err.Error(), s.backend.Logins().Offers()
	s.show(w, r, statusOf(err), &loginPage, form)
}

// listProviders serves millrace login.
func (s *Server) listProviders(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(s.backend.Logins().Offers()) // it fails only if the client has left
}

// here is a page of the console: a link to the login mustn't lead elsewhere after it.
func here(to string) string {
	if !strings.HasPrefix(to, "/") || strings.HasPrefix(to, "//") || strings.ContainsAny(to, "\\\r\n\t") {
		return "/"
	}
	return to
}

func (s *Server) logout(w http.ResponseWriter, r *http.Request) {
	if err := s.backend.Logins().Logout(w, r); err != nil {
		s.fail(w, r, statusOf(err), err)
		return
	}
	http.Redirect(w, r, "/login", http.StatusSeeOther)
}

// user is who asks, for the frame of a page; empty: nobody has logged in.
func (s *Server) user(ctx context.Context) string {
	who, err := s.backend.Who(ctx)
	if err != nil || who.How == access.Unasked {
		return ""
	}
	return who.Label()
}
