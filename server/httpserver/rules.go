package httpserver

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/certs"
	"github.com/millrace/millrace/internal/fault"
)

// routeRule defines who may request a route. The handler checks the privileges on the objects that a request names.
type routeRule uint8

const (
	noRoute         routeRule = iota
	forAnybody                // unauthenticated clients get only a status
	forMonitors               // members of pg_monitor
	forAgents                 // any authenticated client
	forElastic                // the same, with errors in Elasticsearch's format
	forPrometheus             // the same, with errors in Prometheus's format
	forRegistry               // the same, with the schema registry's privileges and error format
	forConsole                // the console authenticates its users itself
	forApplications           // package httpsql authenticates its clients itself, after it has checked their origin
)

// routeRules has the rule of each route, by pattern. A route without a rule is not served.
var routeRules = map[string]routeRule{
	"GET /healthz":   forAnybody,
	"GET /readyz":    forAnybody,
	"GET /-/healthy": forAnybody,
	"GET /-/ready":   forAnybody,

	"GET /metrics":              forMonitors,
	"GET /debug/keys":           forMonitors,
	"/debug/pprof/":             forMonitors,
	"/debug/pprof/cmdline":      forMonitors,
	"/debug/pprof/profile":      forMonitors,
	"/debug/pprof/symbol":       forMonitors,
	"/debug/pprof/trace":        forMonitors,
	"GET /metrics/views/{name}": forAgents,

	"POST /ingest/{stream}": forAgents,
	"/ingest/":              forAgents,
	"POST /v1/logs":         forAgents,
	"POST /v1/metrics":      forAgents,
	"POST /v1/traces":       forAgents,
	"POST /api/v1/write":    forAgents,
	"GET /ping":             forAgents,
	"GET /health":           forAnybody,
	"POST /write":           forAgents,
	"POST /api/v2/write":    forAgents,
	"GET /query":            forAgents,
	"POST /query":           forAgents,

	"POST /loki/api/v1/push":       forAgents,
	"POST /api/prom/push":          forAgents,
	"POST /otlp/v1/logs":           forAgents,
	"POST /api/v1/otlp/v1/metrics": forAgents,

	"GET /api/v1/query":               forPrometheus,
	"POST /api/v1/query":              forPrometheus,
	"GET /api/v1/query_range":         forPrometheus,
	"POST /api/v1/query_range":        forPrometheus,
	"GET /api/v1/series":              forPrometheus,
	"POST /api/v1/series":             forPrometheus,
	"GET /api/v1/labels":              forPrometheus,
	"POST /api/v1/labels":             forPrometheus,
	"GET /api/v1/query_exemplars":     forPrometheus,
	"POST /api/v1/query_exemplars":    forPrometheus,
	"GET /api/v1/format_query":        forPrometheus,
	"POST /api/v1/format_query":       forPrometheus,
	"GET /api/v1/label/{name}/values": forPrometheus,
	"GET /api/v1/metadata":            forPrometheus,
	"GET /api/v1/status/buildinfo":    forPrometheus,
	"GET /api/v1/rules":               forPrometheus,
	"GET /api/v1/alerts":              forPrometheus,
	"GET /api/v1/targets":             forPrometheus,
	"GET /api/v1/":                    forPrometheus,
	"GET /federate":                   forPrometheus,
	"POST /api/v1/read":               forPrometheus,

	"GET /schemas/types":                                        forRegistry,
	"GET /schemas/ids/{id}":                                     forRegistry,
	"GET /schemas/ids/{id}/schema":                              forRegistry,
	"GET /schemas/ids/{id}/subjects":                            forRegistry,
	"GET /schemas/ids/{id}/versions":                            forRegistry,
	"GET /schemas/guids/{guid}":                                 forRegistry,
	"GET /schemas/guids/{guid}/ids":                             forRegistry,
	"GET /schemas":                                              forRegistry,
	"GET /contexts":                                             forRegistry,
	"GET /subjects":                                             forRegistry,
	"POST /subjects/{subject}":                                  forRegistry,
	"DELETE /subjects/{subject}":                                forRegistry,
	"GET /subjects/{subject}/versions":                          forRegistry,
	"POST /subjects/{subject}/versions":                         forRegistry,
	"GET /subjects/{subject}/versions/{version}":                forRegistry,
	"DELETE /subjects/{subject}/versions/{version}":             forRegistry,
	"GET /subjects/{subject}/versions/{version}/schema":         forRegistry,
	"GET /subjects/{subject}/versions/{version}/referencedby":   forRegistry,
	"POST /compatibility/subjects/{subject}/versions":           forRegistry,
	"POST /compatibility/subjects/{subject}/versions/{version}": forRegistry,
	"GET /associations/resources/{namespace}/{name}":            forRegistry,
	"/subjects/":               forRegistry,
	"/schemas/":                forRegistry,
	"/compatibility/":          forRegistry,
	"/associations/":           forRegistry,
	"/config/":                 forRegistry,
	"/mode/":                   forRegistry,
	"GET /config":              forRegistry,
	"PUT /config":              forRegistry,
	"DELETE /config":           forRegistry,
	"GET /config/{subject}":    forRegistry,
	"PUT /config/{subject}":    forRegistry,
	"DELETE /config/{subject}": forRegistry,
	"GET /mode":                forRegistry,
	"PUT /mode":                forRegistry,
	"DELETE /mode":             forRegistry,
	"GET /mode/{subject}":      forRegistry,
	"PUT /mode/{subject}":      forRegistry,
	"DELETE /mode/{subject}":   forRegistry,

	"POST /sql":                 forApplications,
	"GET /subscribe/{name}":     forApplications,
	"GET /subscribe":            forApplications,
	"OPTIONS /subscribe":        forAnybody,
	"OPTIONS /sql":              forAnybody,
	"OPTIONS /subscribe/{name}": forAnybody,

	"/": forConsole,
}

// routes is the mux of the node's HTTP server.
type routes struct {
	server   *Server
	mux      *http.ServeMux
	patterns []string
}

// Handle adds a route and enforces its rule.
func (r *routes) Handle(pattern string, next http.Handler) {
	r.patterns = append(r.patterns, pattern)
	r.mux.Handle(pattern, r.server.enforce(routeRules[pattern], next))
}

// enforce wraps a handler with the checks of a rule.
func (s *Server) enforce(rule routeRule, next http.Handler) http.Handler {
	admit := s.Auth.AdmitRequest
	switch rule {
	case forMonitors:
		admit = s.Auth.AdmitOperatorRequest
	case forAnybody, forConsole, forApplications:
		return next
	case noRoute:
		return http.NotFoundHandler()
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		in, err := admit(r)
		if err == nil && rule == forMonitors {
			err = s.Auth.RequireMonitor(in.Context(), r.URL.Path)
		} else if err == nil && rule == forRegistry {
			err = s.authorizeRegistry(in)
		}
		if fault.KindOf(err) == fault.Denied {
			who, _ := s.Auth.Who(in.Context())
			s.Auth.Audit.Refused(who, r.Method, r.URL.Path, err)
		}
		if err != nil {
			refuseRequest(w, r, rule, err)
			return
		}
		next.ServeHTTP(w, in)
	})
}

// RequireTLS redirects plaintext requests to HTTPS if mode requires TLS.
func RequireTLS(mode certs.Mode, next http.Handler) http.Handler {
	if mode != certs.Require {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.TLS != nil:
			next.ServeHTTP(w, r)
		case (r.Method == http.MethodGet || r.Method == http.MethodHead) && r.Host != "":
			http.Redirect(w, r, "https://"+r.Host+r.URL.RequestURI(), http.StatusPermanentRedirect)
		default: // the body has already been sent in plaintext, so a redirect would hide the mistake
			http.Error(w, "this port requires HTTPS", http.StatusBadRequest)
		}
	})
}

// reasonFor returns why for an authenticated client, and instead for any other.
func (s *Server) reasonFor(r *http.Request, why, instead string) string {
	if !s.Probes.Started() { // no client can authenticate yet, and the reason reveals nothing of the catalog
		return why
	}
	if in, err := s.Auth.AdmitRequest(r); err != nil || access.From(in.Context()).How == access.Nobody {
		return instead
	}
	return why
}

// refuseRequest writes an authentication or authorization error in the format of the route's API.
func refuseRequest(w http.ResponseWriter, r *http.Request, rule routeRule, err error) {
	status := http.StatusServiceUnavailable
	switch fault.KindOf(err) {
	case fault.Unauthenticated:
		status = http.StatusUnauthorized
		w.Header().Set("WWW-Authenticate", `Basic realm="millrace", charset="UTF-8"`)
	case fault.Denied:
		status = http.StatusForbidden
	case fault.Exhausted:
		status = http.StatusTooManyRequests
		w.Header().Set("Retry-After", "5")
	}
	var body any
	switch rule {
	case forElastic:
		body = map[string]any{"error": map[string]string{"type": "security_exception", "reason": err.Error()}, "status": status}
	case forPrometheus:
		body = map[string]any{"status": "error", "errorType": strings.ToLower(http.StatusText(status)), "error": err.Error()}
	case forRegistry:
		body = map[string]any{"error_code": status, "message": err.Error()}
	default:
		http.Error(w, err.Error(), status)
		return
	}
	text, _ := json.Marshal(body)
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	w.Write(text) //nolint:errcheck // nobody is left to be told
}

// Routes returns the pattern of each route, and whether it can be requested without authentication. It returns an error unless every route has a
// rule, and every rule a route.
func (s *Server) Routes() (public map[string]bool, err error) {
	public = map[string]bool{}
	for _, pattern := range s.routes.patterns {
		if public[pattern] = routeRules[pattern] == forAnybody; routeRules[pattern] == noRoute {
			err = errors.Join(err, fmt.Errorf("%s has no rule; add it to routeRules", pattern))
		}
	}
	for pattern := range routeRules {
		if _, served := public[pattern]; !served {
			err = errors.Join(err, fmt.Errorf("%s has a rule but is not served", pattern))
		}
	}
	return public, err
}
