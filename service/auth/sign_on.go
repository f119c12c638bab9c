package auth

import (
	"net/http"
	"net/url"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/service/sso"
)

const (
	attemptCookie = "millrace_login"
	// attemptLife is how long a person may take to log in at an identity provider.
	attemptLife = 15 * time.Minute
)

// attempt is the content of attemptCookie.
type attempt struct {
	sso.Attempt
	To      string // the page that the person has asked for
	Expires time.Time
}

// BeginSignOn returns the page of an identity provider at which a browser logs in.
func (g *Gate) BeginSignOn(w http.ResponseWriter, r *http.Request, provider, to string) (string, error) {
	if err := g.Logins.Ready(); err != nil {
		return "", err
	}
	origin := url.URL{Scheme: "http", Host: r.Host}
	if r.TLS != nil {
		origin.Scheme = "https"
	}
	begun, page, err := g.Providers.Begin(r.Context(), provider, origin.String())
	if err != nil {
		return "", err
	}
	p := g.Applied.Policy()
	value, err := seal(p, attemptCookie, attempt{begun, to, p.Time().Add(attemptLife)})
	g.setCookie(w, r, attemptCookie, value, attemptLife)
	return page, err
}

// FinishSignOn begins the session of a browser that returns from its provider, and returns the page that it had asked for.
func (g *Gate) FinishSignOn(w http.ResponseWriter, r *http.Request) (string, error) {
	if err := g.Logins.Ready(); err != nil {
		return "", err
	}
	var a attempt
	if p := g.Applied.Policy(); !unseal(p, cookieOf(r, attemptCookie), &a, func() string { return attemptCookie }) || p.Time().After(a.Expires) {
		return "", fault.New(fault.Unauthenticated, "the login has timed out, or was begun in another browser or under another host name; try again")
	}
	g.setCookie(w, r, attemptCookie, "", 0)
	user, role, err := g.Providers.Finish(r.Context(), a.Attempt, r.URL.Query())
	who, err := g.Logins.JWT(r.RemoteAddr, user, role, err)
	if err != nil {
		return a.To, err
	}
	return a.To, g.beginSession(w, r, who, time.UnixMicro(user.Expires))
}

// Offers lists the providers for the login page.
func (g *Gate) Offers() []sso.Offer {
	if g.Logins.Ready() != nil {
		return nil
	}
	return sso.Offers(g.Applied.Policy())
}
