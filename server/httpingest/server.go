package httpingest

import (
	"context"
	"log/slog"
	"net/http"
	"runtime/debug"
	"strconv"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/millrace/millrace/internal/fault"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record/sample"
)

// Backend is the node as inlets see it. Its calls may run at once; errors are those of package fault.
type Backend interface {
	// Stream returns the definition of a stream or table. NotFound: there is none of the name.
	Stream(ctx context.Context, name string) (*streamv1.Stream, error)
	// Streams returns the number of objects for which CountsTowardLimit is true.
	Streams() int
	// Execute runs a statement that defines something.
	Execute(ctx context.Context, statement string) error
	// Append appends records in their order, and returns the tick at which all of them can be read. They are on disk on every in-sync replica then.
	Append(ctx context.Context, stream string, records []*millracev1.Record) (tick uint64, err error)
	// AppendOnce is Append that is atomic, and does nothing if a recent call had the same key.
	AppendOnce(ctx context.Context, stream string, records []*millracev1.Record, key string) (Appended, error)
	// AppendSamples is Append for a metrics stream, and also stores the descriptions of metrics. It does not keep the batch.
	AppendSamples(ctx context.Context, stream string, samples *sample.Batch, metrics []sample.Metadata) (tick uint64, err error)
}

// Appended is the result of Backend.AppendOnce.
type Appended struct {
	Tick     uint64
	Repeated bool // an earlier call has stored the records
}

// Config is the settings of all inlets.
type Config struct {
	MaxBytes  int64 // of a request, once it is decompressed
	MaxRecord int   // bytes of one stored record
	Memory    int64 // bytes of all requests that are worked on at once
	// Guard refuses requests that browsers send for other websites, and passes on others.
	Guard func(http.Handler) http.Handler
	// Elastic is around Elasticsearch's API, which has no route of its own: it finds out who asks.
	Elastic func(http.Handler) http.Handler
}

// Mux is where routes are added.
type Mux interface {
	Handle(pattern string, h http.Handler)
}

// Server serves the inlets.
type Server struct {
	cfg     Config
	backend Backend
	log     *slog.Logger
	memory  *semaphore.Weighted
	streams streams
}

// New makes the inlets of a node.
func New(cfg Config, backend Backend, log *slog.Logger) *Server {
	return &Server{cfg: cfg, backend: backend, log: log, memory: semaphore.NewWeighted(cfg.Memory), streams: streams{backend: backend}}
}

// Register adds the routes of all inlets but those of Elastic.
func (s *Server) Register(mux Mux) {
	handle := func(pattern string, h http.HandlerFunc) { mux.Handle(pattern, s.cfg.Guard(s.sound(h))) }
	handle("POST /ingest/{stream}", s.json)
	handle("/ingest/", notIngest) // not a page of the console's, as senders are programs
	handle("POST /v1/logs", s.otlp(logsSignal))
	handle("POST /v1/metrics", s.otlp(metricsSignal))
	handle("POST /v1/traces", s.otlp(tracesSignal))
	handle("POST /api/v1/write", s.remoteWrite)
	handle("POST /api/v1/otlp/v1/metrics", s.otlp(metricsSignal)) // Prometheus's path for OTLP
	handle("POST /loki/api/v1/push", s.loki)
	handle("POST /api/prom/push", s.loki)
	handle("POST /otlp/v1/logs", s.otlp(logsSignal)) // Loki's path for OTLP
	s.registerInflux(handle)
}

// sound answers a defect in a handler with an error, and logs where it is.
func (s *Server) sound(next http.HandlerFunc) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		defer func() {
			if p := recover(); p != nil {
				s.log.Error("internal error in a request; please report it", "path", r.URL.Path, "panic", p, "stack", string(debug.Stack()))
				http.Error(w, "internal error; see the node's log for details", http.StatusInternalServerError)
			}
		}()
		next(w, r)
	})
}

// fromBrowser reports whether a browser sent a request. Sec-Fetch-Mode does not show that, because Node.js sends it too.
func fromBrowser(r *http.Request) bool {
	return r.Header["Origin"] != nil || r.Header["Sec-Fetch-Site"] != nil
}

// relayed reports whether a request for an unknown host name has come through a program, such as Grafana, that passes on the headers of its own page
// without Origin. A browser sends Sec-Fetch-Site only to localhost and over HTTPS, where a website cannot point its own name at this node.
func relayed(r *http.Request) bool {
	return r.Header["Origin"] == nil && r.Header.Get("Sec-Fetch-Site") == "same-origin"
}

// Guarded returns a guard that refuses the requests of other websites. Programs may use any host name. Browsers must use one that knownHost
// accepts, because a website could point its own name at this node.
func Guarded(knownHost func(host string) bool) func(http.Handler) http.Handler {
	crossOrigin := http.NewCrossOriginProtection()
	return func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch {
			case !fromBrowser(r):
				next.ServeHTTP(w, r)
			case !knownHost(r.Host) && !relayed(r):
				http.Error(w, "browsers cannot use this host name; use the node's IP address or localhost, or start the node with --console-host and that name",
					http.StatusMisdirectedRequest)
			case crossOrigin.Check(r) != nil:
				http.Error(w, "this request came from another website", http.StatusForbidden)
			default:
				w.Header().Set("Content-Security-Policy", "default-src 'none'; frame-ancestors 'none'")
				w.Header().Set("X-Content-Type-Options", "nosniff")
				w.Header().Set("Cross-Origin-Resource-Policy", "same-origin")
				next.ServeHTTP(w, r)
			}
		})
	}
}

// statusOf is the HTTP status that tells senders whether to come back with the same request: they do after 429 and 503.
func statusOf(err error) int {
	switch fault.KindOf(err) {
	case fault.Exhausted:
		return http.StatusTooManyRequests
	case fault.Unavailable, fault.NotPrimary, fault.Stale, fault.Deadline, fault.Canceled:
		return http.StatusServiceUnavailable
	case fault.TooLarge:
		return http.StatusRequestEntityTooLarge
	case fault.NotFound:
		return http.StatusNotFound
	case fault.Unauthenticated:
		return http.StatusUnauthorized
	case fault.Denied:
		return http.StatusForbidden
	case fault.Invalid, fault.Exists, fault.Conflict, fault.Unsupported:
		return http.StatusBadRequest
	}
	return http.StatusInternalServerError
}

// patientStatusOf is statusOf for senders of which some drop what is refused with 429 and come back after 503: Telegraf and Prometheus.
func patientStatusOf(err error) int {
	if status := statusOf(err); status != http.StatusTooManyRequests {
		return status
	}
	return http.StatusServiceUnavailable
}

// retryAfter is when senders are told to come back: whole seconds are all that HTTP can say.
const retryAfter = time.Second

// retryLater says in an answer's head when to come back, where that helps.
func retryLater(w http.ResponseWriter, status int) {
	if status == http.StatusTooManyRequests || status == http.StatusServiceUnavailable {
		w.Header().Set("Retry-After", strconv.Itoa(int(retryAfter/time.Second)))
	}
}

// answerJSON answers with a body of JSON.
func answerJSON(w http.ResponseWriter, status int, body []byte) {
	retryLater(w, status)
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	w.Write(body) //nolint:errcheck // nobody is left to be told
}

// bodyTime is how long a sender may take for a request's body.
const bodyTime = time.Minute
