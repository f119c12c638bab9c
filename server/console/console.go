package console

import (
	"context"
	"html/template"
	"log/slog"
	"net/http"
	"os"
	"time"

	"github.com/millrace/millrace/internal/ids"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/server/pgwire"
	"github.com/millrace/millrace/service/health"
)

// Backend is the node as the console sees it. Its calls may run at once; errors are those of package fault.
type Backend interface {
	Cluster
	Watcher
	Reader
	Viewer
	Dashboards
	Cataloger
	Loader
	Door
	Authorizer
	QueueReader
	FunctionNamer
	// Begin returns a session of who asks for statements, as clients of PostgreSQL's protocol have it.
	Begin(context.Context) (Session, error)
	// Known tells whether a relation has a name.
	Known(name string) bool
	// CatalogIndex returns a number that grows with every change of the catalog.
	CatalogIndex() uint64
}

// Cluster describes the cluster and changes its membership: millrace.v1.Cluster.
type Cluster interface {
	Describe(context.Context, *millracev1.DescribeRequest) (*millracev1.DescribeResponse, error)
	Drain(context.Context, *millracev1.DrainRequest) (*millracev1.DrainResponse, error)
	Remove(context.Context, *millracev1.RemoveRequest) (*millracev1.RemoveResponse, error)
}

// Watcher tells how the cluster is doing.
type Watcher interface {
	// Problems returns the problems that the client may know of, the worst first.
	Problems(context.Context) ([]health.Problem, error)
	// Figures is what streams, tables and views hold, and how fresh these are.
	Figures(context.Context) (*Figures, error)
	// Episodes returns the latest history of the alerts that the client may read, newest first.
	Episodes(ctx context.Context, limit int) ([]Episode, error)
	// History is the figures of the time since then, at most the last hour's.
	History(ctx context.Context, since time.Time) ([]Series, error)
}

// Session runs statements, one at a time.
type Session interface {
	pgwire.Session
	// Seen is the newest tick that a statement of the session has read or written at.
	Seen() ids.Tick
	// TransactionProgress returns how often DDL has committed a transaction's earlier changes, and how many catalog changes wait for COMMIT.
	TransactionProgress() (earlyCommits, deferred int)
	// HasTemporaries reports whether the session has temporary tables or views.
	HasTemporaries() bool
}

// Reader reads the logs of streams and tables.
type Reader interface {
	// Tail gives take the newest records, then what comes, until ctx ends or take returns an error.
	Tail(ctx context.Context, t Tail, take func(*Tailed) error) error
	// Dead returns up to limit recent dead letters, the newest first. The search ends early once it has found the expected number.
	Dead(ctx context.Context, stream string, limit int, expected uint64) ([]Row, error)
	// Record returns one record, whole. NotFound when the log doesn't have it.
	Record(ctx context.Context, stream string, partition uint32, offset uint64) (*millracev1.ReadRecord, error)
}

// Figures is what the nodes that answer hold.
type Figures struct {
	Streams []Stream // and tables, by name
	Views   []View   // by name
	Alerts  []View   // in no order
	Missing int      // partitions of which no node tells
}

// Stream is a stream, or a table, whose log is one.
type Stream struct {
	Def                  *streamv1.Stream
	Name                 string
	Table                bool
	Records, Bytes, Dead uint64 // of its log
}

// Series is one figure of one node over time.
type Series struct {
	Node, Name, Object string
	At                 []int64 // milliseconds since the Unix epoch, ascending
	Values             []float64
}

// Config is the console's settings.
type Config struct {
	Node     string          // this node's name
	Hosts    []string        // names by which browsers may ask, besides localhost, IP addresses and the machine's own
	Serving  context.Context // ends when pages that go on for ever must end
	TempDir  string          // for uploaded files
	DiskRoom func() int64    // the bytes of disk space that they may still take

	IdleProcessors func() float64 // see panels.Hub
}

// Server is the console's HTTP handler. The state of the pages is in their handlers; see DESIGN.md.
type Server struct {
	guard   *guard
	handler http.Handler
}

// New returns the console of a node.
func New(cfg Config, backend Backend, log *slog.Logger) *Server {
	outcomes := &outcomes{identity: backend}
	render := &renderer{node: cfg.Node, identity: backend, outcomes: outcomes, log: log, templates: map[string]func() *template.Template{}}
	live := &liveUpdates{serving: cfg.Serving, render: render, log: log}
	h := newHandlers(cfg, backend, render, outcomes, log)
	machine, _ := os.Hostname() // after an error, only the other host names are accepted
	g := &guard{machine: machine, hosts: cfg.Hosts, render: render}
	// The guard comes first, so that it also covers the login, and so that every response has its headers.
	return &Server{guard: g, handler: g.protect(h.login.authenticate(h.routes(render, live)))}
}

// ServeHTTP implements http.Handler.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) { s.handler.ServeHTTP(w, r) }

// KnownHost reports whether a request's Host header is safe from DNS rebinding, in which a website points its own name at this node and so
// becomes the node's origin. An IP address cannot be rebound.
func (s *Server) KnownHost(host string) bool { return s.guard.knownHost(host) }
