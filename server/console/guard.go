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

// guard rejects requests from other websites. With authentication off, any client that reaches the port may do everything, and a browser sends
// the requests of every page that its user opens. It has no mutable state.
type guard struct {
	machine string   // the host name of this machine
	hosts   []string // see Config.Hosts
	render  *renderer
}

// protect sets the security headers, checks a request's host and origin, and limits the size of its body.
func (g *guard) protect(next http.Handler) http.Handler {
	elsewhere := func(w http.ResponseWriter, r *http.Request) {
		g.render.fail(w, r, http.StatusForbidden, fault.New(fault.Invalid, "this request came from another website; use the console directly"))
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
		if !g.knownHost(r.Host) {
			g.render.fail(w, r, http.StatusMisdirectedRequest, fault.New(fault.Invalid,
				"the console is not served under the name %q; use the node's IP address or localhost, or start the node with --console-host %s",
				hostname(r.Host), hostname(r.Host)))
			return
		}
		// An event stream may run statements, so other websites must not open one, although it is a GET request.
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

// knownHost implements Server.KnownHost.
func (g *guard) knownHost(host string) bool {
	name := hostname(host)
	if net.ParseIP(name) != nil || name == "localhost" || strings.HasSuffix(name, ".localhost") {
		return true
	}
	same := func(other string) bool { return other != "" && strings.EqualFold(strings.TrimSuffix(other, "."), name) }
	return same(g.machine) || slices.ContainsFunc(g.hosts, same)
}

// hostname is a Host header without port, brackets and a last dot, in lower case.
func hostname(host string) string {
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	return strings.ToLower(strings.TrimSuffix(strings.Trim(host, "[]"), "."))
}
