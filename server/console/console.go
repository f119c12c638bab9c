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
	"github.com/millrace/millrace/server/console/upload"
	"github.com/millrace/millrace/server/pgwire"
	"github.com/millrace/millrace/service/health"
	"github.com/millrace/millrace/service/sso"
	"github.com/millrace/millrace/session/panels"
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
	// Problems is what isn't well, worst first.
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
	Def                  *millracev1.Stream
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

// Server is the console.
type Server struct {
	machine string // the host name of this machine
	cfg     Config
	backend Backend
	log     *slog.Logger
	pages   map[string]func() *template.Template // by page.template
	streams streams
	handler http.Handler

	described asked[*millracev1.DescribeResponse]
	resources asked[*listing]
	figured   asked[*Figures]
	alerts    asked[*alertsPage]
	connected asked[*connectorsPage]
	fires     asked[[]alertLine]
	hours     asked[[]Chart]
	flows     asked[*flow]
	meters    meters
	past      past
	watched   watched
	sheets    sheets
	panelHub  panels.Hub
	uploads   upload.Store
	outcomes  outcomes
}

// New makes a console over a node.
func New(cfg Config, backend Backend, log *slog.Logger) *Server {
	s := &Server{cfg: cfg, backend: backend, log: log, pages: map[string]func() *template.Template{}}
	s.panelHub.IdleProcessors = cfg.IdleProcessors
	s.machine, _ = os.Hostname() // without it, only the other names are known
	s.uploads.Dir, s.uploads.Room = cfg.TempDir, cfg.DiskRoom
	context.AfterFunc(cfg.Serving, s.uploads.Close)
	mux := http.NewServeMux()
	for i := range pages {
		p := &pages[i]
		s.pages[p.template] = lazyTemplate(p.template)
		mux.HandleFunc("GET "+p.path, func(w http.ResponseWriter, r *http.Request) { s.serve(w, r, p) })
	}
	for _, a := range actions {
		mux.HandleFunc("POST "+a.path, func(w http.ResponseWriter, r *http.Request) { s.act(w, r, a) })
	}
	s.pages["error"], s.pages["login"] = lazyTemplate("error"), lazyTemplate("login")
	s.routeDashboards(mux)
	s.pages["operation"] = lazyTemplate("operation")
	mux.HandleFunc("GET /do/{operation}", s.serveOperation)
	mux.HandleFunc("POST /do/{operation}", s.serveOperation)
	mux.HandleFunc("GET /login", s.showLogin)
	mux.HandleFunc("POST /login", s.login)
	mux.HandleFunc("GET /login/providers", s.listProviders)
	mux.HandleFunc("GET /login/start", s.beginSignOn)
	mux.HandleFunc("GET "+sso.CallbackPath, s.finishSignOn)
	mux.HandleFunc("POST /logout", s.logout)
	mux.Handle("GET /static/", staticFiles())
	mux.HandleFunc("GET /sql/csv", s.download)
	mux.HandleFunc("GET /sql/vocabulary", s.serveVocabulary)
	mux.HandleFunc("POST /sql/check", s.checkSyntax)
	mux.HandleFunc("POST "+uploadPath, s.receiveFile)
	mux.HandleFunc("/", s.notFound)
	s.handler = s.guard(s.enter(mux))
	return s
}

// ServeHTTP implements http.Handler.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) { s.handler.ServeHTTP(w, r) }
