package httpsql

import (
	"net/http"
	"net/url"
	"strings"

	"github.com/millrace/millrace/internal/fault"
)

// Origin returns a site's URL as browsers send it in the Origin header, or "" if the URL is not just an HTTP scheme and a host.
func Origin(site string) string {
	u, err := url.Parse(strings.ToLower(site))
	if err != nil || u.Hostname() == "" || strings.Contains(u.Host, "*") || u.User != nil || u.Path != "" && u.Path != "/" || u.RawQuery != "" || u.Fragment != "" {
		return ""
	}
	switch u.Scheme {
	case "http":
		return "http://" + strings.TrimSuffix(u.Host, ":80")
	case "https":
		return "https://" + strings.TrimSuffix(u.Host, ":443")
	}
	return ""
}

// checkOrigin rejects a request from a page of another site, unless that site is allowed. foreign reports an allowed site.
func (s *Server) checkOrigin(h http.Header, r *http.Request) (foreign bool, err error) {
	h.Set("Vary", "Origin")
	origin, site := r.Header.Get("Origin"), r.Header.Get("Sec-Fetch-Site")
	_, host, _ := strings.Cut(origin, "://")
	switch {
	case origin != "" && s.origins[origin]:
		h.Set("Access-Control-Allow-Origin", origin)
		return site != "same-origin", nil
	case site == "same-origin", site == "none":
		return false, nil
	case site == "" && (origin == "" || host != "" && strings.EqualFold(host, r.Host)): // browsers omit Sec-Fetch-Site over plain HTTP
		return false, nil
	}
	return false, fault.New(fault.Denied, "the request came from a page of another site; to allow that site, start the node with --http-origin and its URL")
}

// checkHost prevents DNS rebinding, by which another site's page appears to have this node's origin. Such a page has no credentials, so it matters
// only while authentication is off. The check applies to all clients, because the page's GET request cannot be told from that of a program.
func (s *Server) checkHost(r *http.Request) error {
	if !s.cfg.Auth.Applied.Policy().Open() || s.cfg.KnownHost(r.Host) {
		return nil
	}
	return fault.New(fault.Denied, "SQL is not served under the name %q while authentication is off; "+
		"use the node's IP address or localhost, or start the node with --console-host and that name", r.Host)
}

// AllowSites lets the pages of the allowed sites use the routes under a prefix as programs do. Such a page can already run any statement.
func (s *Server) AllowSites(prefix string, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, prefix) {
			foreign, _ := s.checkOrigin(w.Header(), r) // next refuses the other sites
			if foreign && r.Method == http.MethodOptions {
				s.preflight(w, r)
				return
			} else if foreign {
				for _, name := range []string{"Cookie", "Origin", "Sec-Fetch-Site"} {
					r.Header.Del(name)
				}
			}
		}
		next.ServeHTTP(w, r)
	})
}

// preflight tells a browser whether a page may send a request.
func (s *Server) preflight(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	if foreign, err := s.checkOrigin(h, r); err != nil {
		fail(w, err)
	} else if foreign {
		h.Set("Access-Control-Allow-Methods", "GET, POST")
		h.Set("Access-Control-Allow-Headers", "Authorization, Content-Type, Idempotency-Key, Last-Event-ID")
		h.Set("Access-Control-Max-Age", "600")
	}
}
