package session

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"maps"
	"strings"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/channels"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/service/activity"
	"github.com/millrace/millrace/session/authz"
	"github.com/millrace/millrace/session/panels"
	"github.com/millrace/millrace/session/resolve"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/session/txn"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/compile"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
)

// refusedTools maps the application_name of tools that would fail later, with an unhelpful error, to an alternative.
var refusedTools = map[string]string{
	"pg_dump":    "copy tables with COPY ... TO STDOUT, and save their definitions with SHOW CREATE TABLE, or use millrace backup",
	"pg_dumpall": "copy tables with COPY ... TO STDOUT, and save their definitions with SHOW CREATE TABLE",
	"pg_restore": "create the tables, and load them with COPY ... FROM STDIN",
}

// Startup is what a client with a lasting connection sends when it connects.
type Startup struct {
	Who      access.Identity
	Database string
	Settings map[string]string
	TLS      *tls.ConnectionState // nil for plaintext
	ID       uint32               // the number of the connection
	Client   channels.Client      // receives notifications; may be nil
	Control  activity.Connection  // nil unless the session is listed in pg_stat_activity
}

// Run sends the rows of an opened query or subscription, and returns its tag.
type Run = func(context.Context, result.Output) (tag string, err error)

// Connect returns a session that lasts until Close. A setting that cannot be applied causes a warning.
func Connect(srv *Server, startup Startup) (s *Session, warnings []string, err error) {
	if instead, ok := refusedTools[startup.Settings["application_name"]]; ok {
		return nil, nil, fault.SQL(fault.Unsupported, "0A000", "%s is not supported; %s", startup.Settings["application_name"], instead)
	}
	s = New(srv, startup.Who)
	startup.Database = cmp.Or(startup.Database, s.auth.User)
	s.protocol, s.startup, s.tx.Interactive = ProtocolPG, startup, true
	s.listener.Connect(startup.ID, startup.Client)
	s.defaults["session_authorization"] = s.auth.User
	given := map[string]string{}
	maps.Copy(given, srv.catalog.Policy().RoleByID(startup.Who.Role).GetSettings())
	maps.Copy(given, startup.Settings)
	for _, name := range inOrder(given) {
		if err := s.set(name, given[name]); err != nil && (name == "search_path" || name == settingConsistency || name == settingRole && startup.Settings[name] != "" && !srv.catalog.Policy().Open()) {
			return nil, nil, err // with only a warning, tenants would share their tables or their privileges, or reads would not be strict
		} else if err != nil {
			warnings = append(warnings, err.Error())
		} else if v := s.values[name]; v.isSet {
			s.defaults[name] = v.shown
		}
	}
	clear(s.changed)
	s.auth.Alias = s.defaults["session_authorization"]
	s.locks.Owner = &internalv1.Session{Node: string(srv.cfg.Member.ID()), Incarnation: srv.cfg.Member.Incarnation(), Number: srv.connections.Add(1)}
	s.temp.Enable(s.locks.Owner)
	if startup.Control != nil {
		s.backend = srv.cfg.Activity.Connect(startup.ID, startup.Database, s.client(), startup.Control)
	}
	return s, warnings, nil
}

// Console returns a session for the web console.
func Console(srv *Server, who access.Identity) (*Session, error) {
	s, _, err := Connect(srv, Startup{Who: who, Settings: map[string]string{"application_name": "console"}})
	if err != nil {
		return nil, err
	}
	s.protocol, s.names.System = protocolConsole, catalogReader{&systemSource{s}}
	return s, nil
}

// HTTP returns a session for one HTTP request, with the settings of the client's role. It must be closed.
func HTTP(srv *Server, who access.Identity) (*Session, error) {
	s, _, err := Connect(srv, Startup{Who: who, Database: defaultDatabase, Settings: map[string]string{"application_name": "http"}})
	if err != nil {
		return nil, err
	}
	s.protocol = protocolHTTP
	return s, nil
}

// Close rolls back the transaction. It releases temporary objects and locks in the background.
func (s *Session) Close() {
	s.backend.Close()
	s.tx.Abandon()
	s.listener.Close()
	c := &s.srv.cfg
	if names := s.temp.Names(); len(names) > 0 {
		c.Lifetime.Go(func() {
			ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
			defer cancel()
			if err := Own(s.srv).temp.Drop(ctx, names); err != nil {
				c.Log.Info("could not drop the temporary objects of a closed session; the leader will drop them", "error", err)
			}
		})
	}
	if s.locks.MayHoldLocks() {
		c.Lifetime.Go(func() { Own(s.srv).locks.ReleaseSession(s.locks.Owner) })
	}
}

// Execute is Do for a lasting connection.
func (s *Session) Execute(ctx context.Context, st syntax.Statement, out result.Output) (string, error) {
	tag, err := s.Do(ctx, st, out)
	clear(s.changed)
	return tag, s.splitRuleSchema(err)
}

// Followed announces that more statements follow the next one before the client waits. They form an implicit transaction until Settle.
func (s *Session) Followed() { s.tx.Followed = true }

// Settle ends a query string or a pipeline. Outside a transaction block, it commits their rows and settings.
func (s *Session) Settle(ctx context.Context) error {
	err := s.commitImplicit(ctx)
	if !s.tx.InBlock() {
		s.EndSettings(err == nil)
	}
	return err
}

// commitImplicit commits the rows of the implicit transaction, if one is open.
func (s *Session) commitImplicit(ctx context.Context) error {
	s.tx.EndRequest()
	if err := s.tx.FlushNotifications(ctx); err != nil { // of a query that was read through a cursor
		return err
	}
	if !s.tx.IsImplicit() {
		return nil
	}
	ctx = s.reader.LimitMemory(ctx)
	defer s.locks.ReleaseTransaction()
	return cmp.Or(s.splitRuleSchema(s.tx.EndImplicit(ctx)), s.temp.OnCommit(ctx))
}

// CopyInto returns the target of COPY FROM.
func (s *Session) CopyInto(ctx context.Context, relation string, columns []string) (*txn.CopyTarget, error) {
	if err := s.tx.Writable("COPY FROM"); err != nil {
		return nil, err
	}
	if err := s.commitImplicit(ctx); err != nil {
		return nil, err
	}
	target, err := s.writer.CopyInto(ctx, relation, columns)
	s.refused(&syntax.Copy{}, err)
	return target, err
}

// Status returns the transaction state: 'I' (idle), 'T' (open) or 'E' (failed).
func (s *Session) Status() byte { return s.tx.Status() }

// Notifications returns the notifications that have arrived since the last call, and none inside a transaction.
func (s *Session) Notifications() []channels.Notification { return s.listener.Notified() }

// Listens reports whether the session has ever run LISTEN.
func (s *Session) Listens() bool { return s.listener.Listens() }

// Describe returns a statement's parameters and result columns.
func (s *Session) Describe(ctx context.Context, st syntax.Statement, given []record.Type) (*compile.Description, error) {
	d, err := s.prepare(ctx, st, given)
	s.refused(st, err)
	return d, err
}

// refused audits a statement that was denied before it reached Do.
func (s *Session) refused(st syntax.Statement, err error) {
	s.srv.cfg.Auditor.Refused(s.auth.Current(), authz.StatementTag(st), "", err)
}

// splitRuleSchema puts the schema and the table of a constraint violation into separate fields, as drivers expect.
func (s *Session) splitRuleSchema(err error) error {
	var f *fault.Error
	if errors.As(err, &f) && f.Rule != nil && f.Rule.Schema == "" {
		rule := *f.Rule
		rule.Schema, rule.Table = s.catalog.Snapshot().Split(rule.Table)
		f.Rule = &rule
	}
	return err
}

// Began starts timing a statement that the protocol runs itself, such as COPY or FETCH. The returned function ends it.
func (s *Session) Began(st syntax.Statement) func(error) {
	began := time.Now()
	if s.timed = true; st != nil {
		s.backend.Began(st, began)
	}
	return func(err error) {
		if s.timed = false; st != nil || err != nil {
			s.noteIdle()
			s.srv.cfg.Metrics.Statement(s.protocol, statementKind(st), began, err)
		}
	}
}

// Open begins a query or subscription for a cursor. The result may be run once, while the session executes other statements.
func (s *Session) Open(ctx context.Context, st syntax.Statement) (Run, error) {
	var run func(context.Context, result.Output) (string, error)
	s.beginStatement(st)
	err := cmp.Or(s.catchUp(ctx, st), s.awaitErasures(ctx, st))
	if err != nil {
		return nil, err
	}
	switch st := st.(type) {
	case *syntax.Select:
		if st.Lock != nil && s.tx.IsOpen() || s.tx.NeedsRowLocks(st) { // lock all rows now, because the transaction may change them later
			kept := &result.Buffer{Limit: txn.MaxBufferedBytes}
			var tag string
			tag, err = s.writer.WithLocks(ctx, st, kept, s.dispatch)
			run = kept.Replay(tag)
			break
		}
		run, err = s.reader.OpenQuery(ctx, st, true)
		s.tx.PreventReplay()
	case *syntax.Trace:
		if err = s.commitImplicit(ctx); err == nil {
			run, err = s.tracer().Open(ctx, st)
		}
	case *syntax.Subscribe:
		if err = s.commitImplicit(ctx); err == nil {
			run, err = s.openSubscription(ctx, st)
		}
	default:
		err = fault.New(fault.Internal, "cannot open a cursor for %T", st)
	}
	if err != nil {
		s.refused(st, err)
		return nil, err
	}
	return s.trackCursor(st, run), nil
}

// Standing returns an error if the session's login is no longer valid.
func (s *Session) Standing() error { return s.catalog.Policy().Standing(s.auth.Login) }

// Fail marks a transaction block as failed, or rolls back an implicit transaction.
func (s *Session) Fail() {
	if s.tx.Fail(); !s.tx.InBlock() {
		s.EndSettings(false)
	}
	s.noteIdle()
}

// Setting returns the value of a setting, and whether it exists.
func (s *Session) Setting(name string) (string, bool) {
	v, err := s.ShowSetting(name)
	return v, err == nil
}

// Plan returns the plan of a query as the session's role would run it, with its policies and settings, and the result of panels.Effects.
func (s *Session) Plan(ctx context.Context, st *syntax.Select) (p *plan.Plan, effects []string, err error) {
	p, err = resolve.Plan(ctx, s.names, func(c sql.Catalog) (*plan.Plan, error) {
		p, err := compile.PlanSelect(st, c)
		if err == nil {
			effects = panels.Effects(p, c)
		}
		return p, err
	})
	return p, effects, err
}

// HasTemporaries reports whether the session has temporary tables or views.
func (s *Session) HasTemporaries() bool { return len(s.temp.Names()) > 0 }

// TransactionProgress is txn.Controller.Progress.
func (s *Session) TransactionProgress() (earlyCommits, deferred int) { return s.tx.Progress() }

// Locale returns the time zone and date styles, or nil for the defaults.
func (s *Session) Locale() *record.Locale { return s.names.Locale }

// IdleTimeout returns idle_in_transaction_session_timeout.
func (s *Session) IdleTimeout() time.Duration { return s.idleTimeout }

// Discard runs the session's part of DISCARD.
func (s *Session) Discard(ctx context.Context, what string) error {
	switch what {
	case "temp":
		return s.temp.Discard(ctx)
	case "sequences":
		s.writer.DiscardSequences()
	case "all":
		s.listener.Close()
		s.writer.DiscardSequences()
		defer s.EndSettings(true) // a later error must not bring back the settings of the connection's previous user
		return cmp.Or(s.locks.UnlockAll(), s.change(settingAuthorization, nil, false), s.change(settingRole, nil, false), s.resetAll(), s.temp.Discard(ctx))
	}
	return nil
}

// CatalogVersion returns a comparable value that changes whenever a name may resolve differently.
func (s *Session) CatalogVersion() any {
	return catalogVersion{s.catalog.Snapshot(), strings.Join(s.names.Path, ",")}
}

// UserType describes the values of an enum, a domain or an array of them.
func (s *Session) UserType(oid uint32) (record.Field, bool) {
	return s.catalog.Snapshot().TypeByOID(oid)
}

// catalogVersion is the state that name resolution depends on.
type catalogVersion struct {
	catalog *catalogcache.Snapshot
	path    string
}

// Meaning returns the resolver of unqualified names.
func (s *Session) Meaning() syntax.Names { return s.names }

// Parse splits a text into statements, which must not be modified. If runs is set, constants may be replaced by bound parameters. cut is called for
// each truncated name.
func (s *Session) Parse(text string, runs bool, cut func(name, left string)) ([]syntax.Statement, error) {
	parser := &parser.Parser{Database: s.startup.Database, Known: s.srv.known, Names: s.names, Cut: cut}
	if runs {
		return s.srv.cfg.Statements.ParseToRun(parser, text)
	}
	return s.srv.cfg.Statements.Parse(parser, text)
}

// defaultDatabase is the database name for a client that supplies none.
const defaultDatabase = "millrace"
