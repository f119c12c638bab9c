package httpserver

import (
	"container/list"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/pprof"
	"time"

	"github.com/klauspost/compress/gzhttp"
	"google.golang.org/grpc"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/ingest"
	"github.com/millrace/millrace/server/console"
	"github.com/millrace/millrace/server/httpingest"
	"github.com/millrace/millrace/server/httpsql"
	"github.com/millrace/millrace/server/promapi"
	"github.com/millrace/millrace/server/registry"
	"github.com/millrace/millrace/service/auth"
	"github.com/millrace/millrace/session"
)

// Probes reports the node's liveness and readiness.
type Probes interface {
	Healthy() error
	Ready() (ready bool, reason string)
	Started() bool
}

// Deps is what a Server needs.
type Deps struct {
	Applied *catalogcache.Applied
	Auth    *auth.Gate
	Log     *slog.Logger

	Probes   Probes
	Metrics  http.Handler
	Keys     http.Handler // counts the keys in the stores
	Console  *console.Server
	Registry *registry.Registry
	SQL      *session.Server
	Appender *ingest.Appender
	Dedup    *ingest.Deduplicator

	Applications *httpsql.Server // POST /sql and GET /subscribe
	Prometheus   *promapi.Server

	PProf            bool          // serve /debug/pprof and /debug/keys
	IngestBytes      int64         // memory for the requests of the ingest endpoints
	MaxRecordBytes   int           // of an ingested record
	StatementTimeout time.Duration // of a request's statement or append
}

// Server is a node's HTTP server.
type Server struct {
	Deps
	http      *http.Server
	routes    *routes
	endpoints *httpingest.Server
	idle      idleConns
}

// New returns a server with all its routes.
func New(d Deps) *Server {
	s := &Server{Deps: d, idle: idleConns{entries: map[net.Conn]*list.Element{}}}
	s.routes = &routes{server: s, mux: http.NewServeMux()}
	s.addMonitoring(s.routes)
	compressed, err := gzhttp.NewWrapper()
	if err != nil {
		panic(err) // its defaults are valid
	}
	guard := httpingest.Guarded(d.Console.KnownHost)
	s.routes.Handle("GET /metrics/views/{name}", guard(http.HandlerFunc(s.viewMetrics)))
	s.endpoints = s.newIngest()
	s.endpoints.Register(s.routes)
	registry.NewServer(d.Registry, d.Log.With("part", "registry")).Register(s.routes, guard)
	d.Prometheus.Register(s.routes, func(next http.Handler) http.Handler { return guard(compressed(next)) })
	pages := compressed(d.Console)
	d.Applications.Register(s.routes, pages)
	s.routes.Handle("/", s.endpoints.Elastic(pages))
	s.http = &http.Server{
		Handler:           RequireTLS(d.Auth.TLS, registry.TrimSlash(d.Applications.AllowSites("/ingest/", s.routes.mux))),
		ReadHeaderTimeout: 5 * time.Second, IdleTimeout: 2 * time.Minute, MaxHeaderBytes: 64 << 10, ConnState: s.idle.track,
	}
	return s
}

// RegisterGRPC adds the ingest endpoints that also have a gRPC form: those of OTLP.
func (s *Server) RegisterGRPC(to grpc.ServiceRegistrar) { s.endpoints.RegisterGRPC(to) }

// Serve serves the connections of l until Shutdown is called.
func (s *Server) Serve(l net.Listener) error {
	if err := s.http.Serve(l); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

// Shutdown waits for running requests until ctx ends, and then closes their connections.
func (s *Server) Shutdown(ctx context.Context) {
	if err := s.http.Shutdown(ctx); err != nil {
		s.http.Close()
	}
}

// addMonitoring adds the health checks, the metrics and the profiles.
func (s *Server) addMonitoring(mux *routes) {
	status := func(w http.ResponseWriter, r *http.Request, why string) {
		if why != "" {
			http.Error(w, s.reasonFor(r, why, "unavailable; authenticate to see the reason"), http.StatusServiceUnavailable)
			return
		}
		fmt.Fprintln(w, "ok")
	}
	healthy := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		why := ""
		if err := s.Probes.Healthy(); err != nil {
			why = err.Error()
		}
		status(w, r, why)
	})
	ready := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, why := s.Probes.Ready()
		status(w, r, why)
	})
	mux.Handle("GET /healthz", healthy)
	mux.Handle("GET /readyz", ready)
	mux.Handle("GET /-/healthy", healthy) // Prometheus's paths
	mux.Handle("GET /-/ready", ready)
	mux.Handle("GET /metrics", s.Metrics)
	if s.PProf {
		mux.Handle("GET /debug/keys", s.Keys)
		mux.Handle("/debug/pprof/", http.HandlerFunc(pprof.Index))
		mux.Handle("/debug/pprof/cmdline", http.HandlerFunc(pprof.Cmdline))
		mux.Handle("/debug/pprof/profile", http.HandlerFunc(pprof.Profile))
		mux.Handle("/debug/pprof/symbol", http.HandlerFunc(pprof.Symbol))
		mux.Handle("/debug/pprof/trace", http.HandlerFunc(pprof.Trace))
	}
}
