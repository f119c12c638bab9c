package console

import (
	"crypto/rand"
	"net"
	"net/http"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/fault"
)

// policy lets a page load and send nothing but from and to this node, and lets no other page frame it.
const policy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; form-action 'self'; " +
	"base-uri 'none'; frame-ancestors 'none'"

// allowStyleSheet extends the policy of one response to style elements that carry the returned nonce. CodeMirror creates such an element;
// inline styles without the nonce, and all inline scripts, remain forbidden.
func allowStyleSheet(h http.Header) (nonce string) {
	nonce = rand.Text()
	h.Set("Content-Security-Policy", strings.Replace(policy, "style-src 'self'", "style-src 'self' 'nonce-"+nonce+"'", 1))
	return nonce
}

// maxFormBytes bounds what a browser may post.
const maxFormBytes = 2 << 20

// guard keeps other websites out: without a login, whoever can reach the port may do everything, and a browser carries the
// requests of every page that its user opens.
func (s *Server) guard(next http.Handler) http.Handler {
	elsewhere := func(w http.ResponseWriter, r *http.Request) {
		s.fail(w, r, http.StatusForbidden, fault.New(fault.Invalid, "this request came from another website; use the console directly"))
	}
	crossOrigin := http.NewCrossOriginProtection()
	crossOrigin.SetDenyHandler(http.HandlerFunc(elsewhere))
	next = crossOrigin.Handler(next)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("Content-Security-Policy", policy)
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Referrer-Policy", "same-origin")
		h.Set("Cross-Origin-Resource-Policy", "same-origin")
		h.Set("Cross-Origin-Opener-Policy", "same-origin")
		if !s.KnownHost(r.Host) {
			s.fail(w, r, http.StatusMisdirectedRequest, fault.New(fault.Invalid,
				"the console is not served under the name %q; use the node's IP address or localhost, or start the node with --console-host %s",
				hostname(r.Host), hostname(r.Host)))
			return
		}
		// A live page is read by its own script alone, and may run statements: another site's mustn't cause that work.
		if site := r.Header.Get("Sec-Fetch-Site"); isLive(r) && site != "" && site != "same-origin" {
			elsewhere(w, r)
			return
		}
		limit := int64(maxFormBytes)
		if r.URL.Path == uploadPath {
			limit = maxUploadRequest
		}
		r.Body = http.MaxBytesReader(w, r.Body, limit)
		next.ServeHTTP(w, r)
	})
}

// KnownHost reports whether a request's Host header is safe from DNS rebinding, in which a website points its own name at this node and so
// becomes the node's origin. An IP address cannot be rebound.
func (s *Server) KnownHost(host string) bool {
	name := hostname(host)
	if net.ParseIP(name) != nil || name == "localhost" || strings.HasSuffix(name, ".localhost") {
		return true
	}
	same := func(other string) bool { return other != "" && strings.EqualFold(strings.TrimSuffix(other, "."), name) }
	return same(s.machine) || slices.ContainsFunc(s.cfg.Hosts, same)
}

// hostname is a Host header without port, brackets and a last dot, in lower case.
func hostname(host string) string {
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	return strings.ToLower(strings.TrimSuffix(strings.Trim(host, "[]"), "."))
}
