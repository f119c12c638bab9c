// Package promapi serves Prometheus's HTTP API for queries, rules, targets and remote read.
//
// Each request runs as a statement of its client's role. The package only parses requests and formats results: service/promquery evaluates them and
// checks the privileges.
package promapi

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"runtime"
	"strconv"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/lifetime"
	"github.com/millrace/millrace/internal/version"
	"github.com/millrace/millrace/service/auth"
	"github.com/millrace/millrace/service/promquery"
	"github.com/millrace/millrace/service/rules"
	"github.com/millrace/millrace/session"
)

const (
	// maxRequestBytes bounds the body of a request, also after decompression.
	maxRequestBytes = 1 << 20
	// clientTimeout is how long a client may take to send its request, or to accept a part of the response.
	clientTimeout = 30 * time.Second
	// prometheusVersion is the release whose engine the binary has. Grafana chooses its requests by it.
	prometheusVersion = "3.16.0"
)

// Server serves the routes of the package.
type Server struct {
	Sessions *session.Server
	Auth     *auth.Gate
	Scope    *lifetime.Scope
	Metadata *promquery.Metadata
	Rules    *rules.Service
	Now      func() time.Time
}

// request is a request with what answers it.
type request struct {
	*http.Request
	body   []byte
	reader *promquery.Reader
	out    *response
	limit  int // of series or labels; 0 is none
}

// Register adds the routes. wrap must refuse the requests of other websites.
func (s *Server) Register(mux interface{ Handle(string, http.Handler) }, wrap func(http.Handler) http.Handler) {
	for pattern, handler := range map[string]func(context.Context, *request) error{
		"GET /api/v1/query": s.query, "POST /api/v1/query": s.query,
		"GET /api/v1/query_range": queryRange, "POST /api/v1/query_range": queryRange,
		"GET /api/v1/series": listSeries, "POST /api/v1/series": listSeries,
		"GET /api/v1/labels": listLabels, "POST /api/v1/labels": listLabels,
		"GET /api/v1/query_exemplars": exemplars, "POST /api/v1/query_exemplars": exemplars,
		"GET /api/v1/format_query": formatQuery, "POST /api/v1/format_query": formatQuery,

		"GET /api/v1/label/{name}/values": listLabels,
		"GET /api/v1/metadata":            s.metadata,
		"GET /api/v1/status/buildinfo":    buildInfo,
		"GET /api/v1/rules":               s.listRules,
		"GET /api/v1/alerts":              s.listAlerts,
		"GET /api/v1/targets":             s.listTargets,
		"POST " + readPath:                remoteRead,
	} {
		mux.Handle(pattern, wrap(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			out := &response{ResponseWriter: w}
			if err := s.Scope.Guarded(func() error { return s.serve(out, r, handler) })(); err != nil && out.started {
				panic(http.ErrAbortHandler) // the client must not take a part for the whole
			} else if err != nil {
				writeError(w, err)
			}
		})))
	}
	mux.Handle("GET /api/v1/", http.HandlerFunc(unsupported))
	mux.Handle("GET /federate", http.HandlerFunc(unsupported))
}

// unsupported answers Prometheus's other routes in a form that its clients can show.
func unsupported(w http.ResponseWriter, r *http.Request) {
	writeStatus(w, http.StatusNotFound, "not_found", "Millrace does not support GET "+r.URL.Path)
}

// serve parses the parameters that all routes have, and runs a handler as a statement.
func (s *Server) serve(out *response, r *http.Request, handler func(context.Context, *request) error) error {
	who, err := s.Auth.Who(r.Context())
	if err != nil {
		return err
	}
	req := &request{Request: r, out: out}
	if err := req.readBody(); err != nil {
		return err
	}
	timeout, err := req.duration("timeout")
	if text := r.Form.Get("limit"); text != "" && err == nil {
		if req.limit, err = strconv.Atoi(text); err != nil || req.limit < 0 && r.URL.Path != "/api/v1/metadata" {
			err = badParameter("limit", "it must be a non-negative integer")
		}
	}
	if err != nil {
		return err
	}
	ctx, cancel := s.Scope.WhileServing(r.Context())
	defer cancel()
	ctx, cancelTimeout := context.WithTimeout(ctx, min(cmp.Or(timeout, promquery.Timeout), promquery.Timeout))
	defer cancelTimeout()
	stream, text := cmp.Or(r.Form.Get("stream"), r.Header.Get("X-Millrace-Stream")), cmp.Or(r.Form.Get("query"), r.URL.Path)
	return s.Sessions.PromQL(ctx, who, text, stream, func(ctx context.Context, reader *promquery.Reader) error {
		req.reader, reader.KeepReplicas = reader, r.Form.Get("dedup") == "false"
		return handler(ctx, req)
	})
}

// readBody reads the whole body before the request takes one of its role's statements.
func (r *request) readBody() error {
	control := http.NewResponseController(r.out.ResponseWriter)
	_ = control.SetReadDeadline(time.Now().Add(clientTimeout)) // it fails only on a closed connection
	body, err := io.ReadAll(http.MaxBytesReader(nil, r.Body, maxRequestBytes))
	_ = control.SetReadDeadline(time.Time{})
	if r.Body, r.Form, r.body = io.NopCloser(bytes.NewReader(body)), nil, body; r.URL.Path == readPath {
		r.Body = http.NoBody // whatever its Content-Type, it is no form
	}
	if err == nil {
		err = r.ParseForm()
	}
	if err != nil {
		return fault.Wrap(fault.Invalid, err, "cannot read the request, which may have %d bytes", maxRequestBytes)
	}
	return nil
}

// writeError responds with an error in Prometheus's format.
func writeError(w http.ResponseWriter, err error) {
	status, kind := http.StatusInternalServerError, "internal"
	switch fault.KindOf(err) {
	case fault.Invalid, fault.NotFound:
		if status, kind = http.StatusBadRequest, "bad_data"; errors.As(err, new(executionError)) {
			status, kind = http.StatusUnprocessableEntity, "execution"
		}
	case fault.Exhausted, fault.TooLarge, fault.Unsupported, fault.Conflict:
		status, kind = http.StatusUnprocessableEntity, "execution"
	case fault.Deadline:
		status, kind = http.StatusServiceUnavailable, "timeout"
	case fault.Canceled:
		status, kind = 499, "canceled"
	case fault.Unavailable, fault.NotPrimary, fault.Stale:
		status, kind = http.StatusServiceUnavailable, "unavailable"
	case fault.Denied:
		status, kind = http.StatusForbidden, "forbidden"
	}
	writeStatus(w, status, kind, err.Error())
}

func writeStatus(w http.ResponseWriter, status int, kind, message string) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(map[string]string{"status": "error", "errorType": kind, "error": message}) // the client has gone
}

// executionError marks the error of a query that is valid.
type executionError struct{ error }

func (e executionError) Unwrap() error { return e.error }

func buildInfo(_ context.Context, r *request) error {
	return r.out.succeed(map[string]string{
		"version": prometheusVersion, "revision": "millrace-" + version.Number, "branch": "", "buildUser": "", "buildDate": "", "goVersion": runtime.Version(),
	})
}

// exemplars answers as Prometheus does without its exemplar storage. Grafana reports an error otherwise.
func exemplars(_ context.Context, r *request) error { return r.out.succeed([]struct{}{}) }
