package session

import (
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/service/activity"
	"github.com/millrace/millrace/session/admin"
	"github.com/millrace/millrace/session/authz"
	"github.com/millrace/millrace/session/connectorddl"
	"github.com/millrace/millrace/session/ddl"
	"github.com/millrace/millrace/session/locks"
	"github.com/millrace/millrace/session/notify"
	"github.com/millrace/millrace/session/queuesql"
	"github.com/millrace/millrace/session/resolve"
	"github.com/millrace/millrace/session/roles"
	"github.com/millrace/millrace/session/show"
	"github.com/millrace/millrace/session/txn"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
)

// Session runs the statements of one client, one at a time.
type Session struct {
	SettingChanges uint64 // how often a setting has been set or reset

	srv      *Server
	catalog  *catalogcache.Applied
	protocol string  // for metrics; empty for the node's own sessions
	startup  Startup // what the client sent when it connected
	timed    bool    // the protocol times the current statement as a whole; see Began
	followed bool    // more statements follow the current one before the client waits

	settingState
	atBegin     *settingState     // the state before the transaction; nil if that has changed no setting
	defaults    map[string]string // the values that RESET restores, from the role and the startup message, and of all custom settings
	changed     map[string]bool   // the settings that have changed since TakeChanged
	timeout     time.Duration     // statement_timeout; 0 disables it
	idleTimeout time.Duration     // idle_in_transaction_session_timeout; 0 disables it

	auth       *authz.Principal
	names      *resolve.Resolver
	tx         *txn.Controller
	reader     *txn.Reader
	writer     *txn.Writer
	ddl        *ddl.Executor
	alter      *ddl.Alterer
	temp       *ddl.Temporaries
	connectors *connectorddl.Executor
	roles      *roles.Executor
	show       *show.Executor
	admin      *admin.Executor
	queues     queuesql.Executor
	locks      *locks.Set
	listener   *notify.Client
	backend    *activity.Backend // nil unless it is a connection of the PostgreSQL protocol
}

// Own returns a session with the privileges of the node.
// It ignores LOCK TABLE, because it may run a job for which the lock's holder is waiting.
func Own(srv *Server) *Session {
	s := New(srv, access.Node)
	s.tx.TableLocks = nil
	return s
}

// New returns a session with default settings for an authenticated client.
func New(srv *Server, who access.Identity) *Session {
	c := &srv.cfg
	s := &Session{
		srv: srv, catalog: c.Catalog, startup: Startup{Database: defaultDatabase}, auth: authz.New(c.Catalog, who),
		settingState: settingState{map[string]settingValue{}, map[string]settingValue{}}, defaults: map[string]string{}, changed: map[string]bool{},
	}
	s.auth.Auditor = c.Auditor
	s.names = resolve.New(c.Catalog, s.auth, &systemSource{s})
	s.names.Rows, s.names.Counter = c.Engine.EstimateRows, c.Stats
	s.tx, s.reader, s.writer = txn.New(c.Engine, s.auth, s.names, s, s)
	s.names.Samples = s.reader
	s.connectors = connectorddl.New(c.Connectors, c.Catalog, s.auth, s.names, s.tx, s.reader)
	s.roles = roles.New(c.Catalog, s.auth, s.tx, s.connectors, srv, c.HasTLS)
	s.ddl, s.alter, s.temp = ddl.New(ddl.Config{
		Catalog: c.Catalog, Cluster: c.Cluster, Registry: c.Registry, Node: srv, Stats: c.Stats,
		Session: s, Auth: s.auth, Names: s.names, Tx: s.tx, Reader: s.reader, Writer: s.writer, Connectors: s.connectors, Roles: s.roles,
	})
	s.show = show.New(show.Config{
		Catalog: c.Catalog, Stats: c.Stats, Ticks: c.Member, Monitor: c.Monitor, Lists: &c.Lists, Node: srv, Settings: s, Auth: s.auth, Names: s.names, Tx: s.tx, Reader: s.reader,
		Metrics: promClient{s: s}.read,
	})
	s.admin = admin.New(&c.Admin, s.auth, s.tx)
	s.queues = queuesql.Executor{Config: &c.Queues, Names: s.names, Auth: s.auth, Tx: s.tx, Reader: s.reader, Writer: s.writer}
	s.locks = locks.New(c.Catalog, c.Member, c.Lifetime, c.Log, s.tx, s.reader)
	s.tx.TableLocks = s.locks
	s.listener = srv.notify.NewClient(s.tx, s.reader)
	return s
}

// Resume returns a session for one gRPC request, which carries the client's tick and settings.
func Resume(srv *Server, who access.Identity, seen ids.Tick, settings map[string]string) (*Session, error) {
	if err := srv.catalog.CheckSeenTick(seen); err != nil {
		return nil, err
	}
	s := New(srv, who)
	s.protocol, s.reader.Seen = ProtocolGRPC, seen
	for name, v := range srv.catalog.Policy().RoleByID(who.Role).GetSettings() {
		if isCustom(name) { // a policy must admit the same rows over every protocol
			s.defaults[name] = v
		}
	}
	if srv.ReadsStrictly(who) {
		s.defaults[settingConsistency], s.reader.Strict = consistencyStrict, true
	}
	for _, name := range inOrder(settings) {
		if err := s.set(name, settings[name]); err != nil {
			return nil, err
		}
	}
	clear(s.changed)
	return s, nil
}

// Abandon rolls back the transaction that a gRPC request has left open.
func (s *Session) Abandon() { s.tx.Abandon() }

// Seen returns the newest tick that the session has read or written at.
func (s *Session) Seen() ids.Tick { return s.reader.Seen }

// ParseRequest parses the text of a gRPC request.
func (s *Session) ParseRequest(text string) ([]syntax.Statement, error) {
	began := time.Now()
	statements, err := s.srv.cfg.Statements.ParseToRun(&parser.Parser{Known: s.srv.known, Names: s.names}, text)
	if err != nil {
		s.srv.cfg.Metrics.Statement(s.protocol, kindUnparsed, began, err)
	}
	return statements, err
}
