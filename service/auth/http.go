package auth

import (
	"context"
	"net/http"
	"strings"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/access"
)

// credentialsOf reads the credentials of a request. Browsers send a cookie, and InfluxDB clients may put a name and password in the URL.
func (g *Gate) credentialsOf(r *http.Request) (s Credentials, err error) {
	s.From = r.RemoteAddr
	if r.TLS != nil {
		s.Certificate = g.Certs.Role(*r.TLS)
	}
	if header := r.Header.Get("Authorization"); header != "" {
		return s, s.ParseHeader(header)
	}
	if strings.HasPrefix(r.URL.Path+"/", "/subscribe/") { // EventSource cannot set headers
		for name, values := range r.URL.Query() {
			if IsTokenParameter(name, values[0], len(g.Applied.Policy().Providers()) > 0) {
				s.token = values[0]
				return s, nil
			}
		}
	}
	if s.cookie = cookieOf(r, CookieName); s.cookie != "" {
		return s, nil
	}
	if influxRoutes[r.URL.Path] {
		if q := r.URL.Query(); q.Get("u") != "" {
			s.setLogin(q.Get("u"), q.Get("p"))
		}
	}
	return s, nil
}

// IsTokenParameter reports whether a URL parameter of a subscription is a credential. With any other value, it filters a column of that name.
// jwts says whether JSON Web Tokens count.
func IsTokenParameter(name, value string, jwts bool) bool {
	return (name == "token" || name == "access_token") && (access.IsToken(value) || jwts && access.IsJWT(value))
}

// influxRoutes are the routes that accept credentials in the URL.
var influxRoutes = map[string]bool{"/write": true, "/query": true, "/ping": true}

// AdmitRequest authenticates a request and returns it with the client's identity in its context.
func (g *Gate) AdmitRequest(r *http.Request) (*http.Request, error) {
	return g.admitRequest(r, g.Admit)
}

// AdmitOperatorRequest is AdmitOperator for a request.
func (g *Gate) AdmitOperatorRequest(r *http.Request) (*http.Request, error) {
	return g.admitRequest(r, g.AdmitOperator)
}

func (g *Gate) admitRequest(r *http.Request, admit func(context.Context, Credentials) (context.Context, error)) (*http.Request, error) {
	if _, in := r.Context().Value(callerKey{}).(*caller); in {
		return r, nil
	}
	if g.Applied.Snapshot() == nil {
		return r, catalogcache.NotReady()
	}
	s, err := g.credentialsOf(r)
	if err != nil && !g.Applied.Policy().Open() {
		return r, err
	}
	ctx, err := admit(r.Context(), s)
	return r.WithContext(ctx), err
}
