package httpsql

import (
	"encoding/json"
	"errors"
	"mime"
	"net/http"
	"strconv"
	"time"

	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/lifetime"
	"github.com/millrace/millrace/service/auth"
	"github.com/millrace/millrace/session"
)

// writeTimeout is how long a client may take to accept writeBytes of a response before it is disconnected.
const (
	writeTimeout = 15 * time.Second
	writeBytes   = 32 << 10
)

// Config is what a Server needs.
type Config struct {
	Sessions *session.Server
	Auth     *auth.Gate
	Scope    *lifetime.Scope
	Memory   *reading.Memory // counts the requests and results that are held

	Origins           []string               // the sites whose pages may send requests; see Origin
	KnownHost         func(host string) bool // reports whether a Host header is safe from DNS rebinding
	MaxStatementBytes int
	MaxRequestBytes   int
}

// Server serves the routes of the package.
type Server struct {
	cfg     Config
	origins map[string]bool
}

// New returns a server.
func New(cfg Config) *Server {
	s := &Server{cfg: cfg, origins: map[string]bool{}}
	for _, site := range cfg.Origins {
		s.origins[Origin(site)] = true
	}
	return s
}

// Mux is where routes are registered.
type Mux interface {
	Handle(pattern string, h http.Handler)
}

// Register adds the routes. The console's SQL page posts its form to the same path, so console receives those requests.
func (s *Server) Register(mux Mux, console http.Handler) {
	mux.Handle("POST /sql", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if mediaType(r) == "application/x-www-form-urlencoded" {
			console.ServeHTTP(w, r)
		} else if err := s.serveStatements(w, r); err != nil {
			fail(w, err)
		}
	}))
	mux.Handle("GET /subscribe/{name}", http.HandlerFunc(s.serveEvents))
	mux.Handle("GET /subscribe", http.HandlerFunc(s.serveEvents))
	mux.Handle("OPTIONS /subscribe", http.HandlerFunc(s.preflight))
	mux.Handle("OPTIONS /sql", http.HandlerFunc(s.preflight))
	mux.Handle("OPTIONS /subscribe/{name}", http.HandlerFunc(s.preflight))
}

func mediaType(r *http.Request) string {
	name, _, _ := mime.ParseMediaType(r.Header.Get("Content-Type")) // a malformed type matches none
	return name
}

// admit checks where a request comes from and authenticates it.
func (s *Server) admit(w http.ResponseWriter, r *http.Request) (*http.Request, error) {
	h := w.Header()
	h.Set("Cache-Control", "no-store")
	h.Set("X-Content-Type-Options", "nosniff")
	foreign, err := s.checkOrigin(h, r)
	if err != nil {
		return r, err
	}
	if foreign { // a login to the console is not meant for another site's pages
		r.Header.Del("Cookie")
	}
	if r, err = s.cfg.Auth.AdmitRequest(r); err != nil {
		return r, err
	}
	return r, s.checkHost(r)
}

// session returns a session for the client of an admitted request. It must be closed.
func (s *Server) session(r *http.Request) (*session.Session, error) {
	who, err := s.cfg.Auth.Who(r.Context())
	if err != nil {
		return nil, err
	}
	return session.HTTP(s.cfg.Sessions, who)
}

// errorBody is the JSON form of an error.
type errorBody struct {
	Code       string `json:"code"` // the SQLSTATE
	Reason     string `json:"reason,omitempty"`
	Message    string `json:"message"`
	Position   int    `json:"position,omitempty"` // in the statement, in characters from 1
	Constraint string `json:"constraint,omitempty"`
	Temporary  bool   `json:"temporary,omitempty"` // the request may succeed later, or on another node
}

func asFault(err error) *fault.Error {
	f := &fault.Error{Kind: fault.KindOf(err)}
	errors.As(err, &f)
	return f
}

func errorJSON(err error) []byte {
	f := asFault(err)
	body := errorBody{Code: f.GetSQLState(), Reason: f.GetReason(), Message: err.Error(), Temporary: fault.Retryable(err)}
	if f.Place != nil {
		body.Position = f.Place.Char
	}
	if f.Rule != nil {
		body.Constraint = f.Rule.Constraint
	}
	text, _ := json.Marshal(map[string]errorBody{"error": body}) // strings and numbers cannot fail
	return text
}

// fail responds with an error.
func fail(w http.ResponseWriter, err error) {
	f, status := asFault(err), http.StatusBadRequest
	switch f.Kind {
	case fault.Unauthenticated:
		status = http.StatusUnauthorized
		w.Header().Set("WWW-Authenticate", `Bearer realm="millrace"`) // Basic would make a browser prompt for a password
	case fault.Denied:
		status = http.StatusForbidden
	case fault.NotFound:
		status = http.StatusNotFound
	case fault.Exists, fault.Conflict:
		status = http.StatusConflict
	case fault.TooLarge:
		status = http.StatusRequestEntityTooLarge
	case fault.Exhausted:
		status = http.StatusTooManyRequests
	case fault.Unavailable, fault.NotPrimary, fault.Stale, fault.Deadline, fault.Canceled:
		status = http.StatusServiceUnavailable
	case fault.Internal, fault.Corrupted:
		status = http.StatusInternalServerError
	}
	if f == errMediaType {
		status = http.StatusUnsupportedMediaType
	}
	if f.RetryAfter > 0 {
		w.Header().Set("Retry-After", strconv.Itoa(int((f.RetryAfter+time.Second-1)/time.Second)))
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = write(w, append(errorJSON(err), '\n')) // the client has gone
}

// write sends text at once. It fails if the client stops reading.
func write(w http.ResponseWriter, text []byte) error {
	control := http.NewResponseController(w)
	for len(text) > 0 {
		n := min(len(text), writeBytes)
		if err := control.SetWriteDeadline(time.Now().Add(writeTimeout)); err != nil {
			return err
		}
		if _, err := w.Write(text[:n]); err != nil {
			return err
		}
		text = text[n:]
	}
	if err := control.Flush(); err != nil {
		return err
	}
	return control.SetWriteDeadline(time.Time{}) // in HTTP/2, a deadline also ends a response that is idle
}
