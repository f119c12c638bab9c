package txn

import (
	"context"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/commits"
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/cluster/rowlocks"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/session/authz"
	"github.com/millrace/millrace/session/resolve"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
)

// Host runs the parts of a transaction that belong to other packages.
type Host interface {
	// RunNested authorizes and runs a statement on behalf of the current one.
	RunNested(ctx context.Context, st syntax.Statement, out result.Output) (tag string, err error)
	// RunDeferred applies a catalog change that waited for COMMIT.
	RunDeferred(context.Context, Deferred) error
	// WarnBeforeCommit sends the warnings about changes of roles that are about to be committed.
	WarnBeforeCommit([]*internalv1.AccessChange, result.Output) error
	// PrepareListen starts listening before a commit. finish completes or undoes that.
	PrepareListen(context.Context, []Subscription) (finish func(committed bool), err error)
}

// Settings are the session's settings, which take part in its transactions.
type Settings interface {
	// MarkSettings returns a function that restores the present state, for a savepoint.
	MarkSettings() (restore func())
	// EndLocalSettings undoes SET LOCAL.
	EndLocalSettings()
	// EndSettings undoes SET LOCAL, and also SET unless the transaction has committed.
	EndSettings(committed bool)
}

// Controller owns the state of a session's transaction, from BEGIN to COMMIT or ROLLBACK.
type Controller struct {
	DefaultReadOnly  bool     // default_transaction_read_only
	DefaultIsolation string   // default_transaction_isolation
	Interactive      bool     // the client has a lasting connection and receives warnings
	Followed         bool     // more statements follow before the client waits for the result; see implicit.go
	NotifiedAt       ids.Tick // the tick of the session's last notifications, until its client has received them

	// ForJob, unless it is nil, makes catalog changes fail once that job has been canceled or taken over.
	ForJob *internalv1.UpdateJob
	// ProtectedOrigin says that new relations get the rows, or take the place, of a protected one; see withheld.go.
	ProtectedOrigin bool
	// TableLocks is nil in a session that ignores LOCK TABLE.
	TableLocks TableLocks

	engine   *Engine
	catalog  *catalogcache.Applied
	auth     *authz.Principal
	session  Host
	settings Settings
	reader   *Reader
	writer   *Writer
	tx       transaction
	outbox   outbox
	block    uint64           // identifies the transaction block in the catalog; 0 outside one
	held     *rowlocks.Holder // nil until the transaction locks or changes a row

	earlyCommits   int      // see Progress
	warnings       []string // of the running statement
	committedEarly bool     // a statement has committed the implicit transaction before the end of its query string or pipeline
}

// Reader chooses the ticks at which a session reads, and runs its queries. A session never reads a state older than one that its client has seen.
type Reader struct {
	Seen         ids.Tick        // the newest tick that the client has read or written at
	MinTick      ids.Tick        // the setting min_tick
	MaxStaleness time.Duration   // the setting max_staleness
	FromZone     bool            // the setting read_from is 'zone'
	Strict       bool            // the setting consistency is 'strict'
	calling      context.Context // of the running query over pg_catalog, whose functions may wait; nil if there is none

	changed changedRows
	strict  strictState

	warning *reading.Snapshot // of the running statement's query, if that can have warnings

	compiled compiledStatements // also has the Writer's

	engine  *Engine
	catalog *catalogcache.Applied
	auth    *authz.Principal
	names   *resolve.Resolver
	tc      *Controller
	writer  *Writer
}

// Writer runs the statements of a session that change rows.
type Writer struct {
	encoder tableEncoder
	pace    commits.Pace

	engine  *Engine
	catalog *catalogcache.Applied
	auth    *authz.Principal
	names   *resolve.Resolver
	tc      *Controller
	reader  *Reader
	last    lastNumbers
	drawn   *statementNumbers // of the running DML statement; nil if there is none

	// OnCascade, if not nil, receives the rows that ON DELETE CASCADE is about to delete, and the tick at which they were read. A statement
	// that is repeated after a conflict reads another tick. An error fails the statement.
	OnCascade func(table *sql.Object, read ids.Tick, rows *record.Delta) error

	unchecked bool // foreign keys act, but are not checked; see DeleteKeys
}

// New returns the parts of a new session.
func New(en *Engine, auth *authz.Principal, names *resolve.Resolver, host Host, settings Settings) (*Controller, *Reader, *Writer) {
	tc := &Controller{DefaultIsolation: RepeatableRead, engine: en, catalog: en.catalog, auth: auth, session: host, settings: settings, tx: transaction{status: txIdle}}
	tc.reader = &Reader{MaxStaleness: en.limits.MaxStaleness, engine: en, catalog: en.catalog, auth: auth, names: names, tc: tc}
	tc.writer = &Writer{engine: en, catalog: en.catalog, auth: auth, names: names, tc: tc, reader: tc.reader}
	tc.reader.writer = tc.writer
	return tc, tc.reader, tc.writer
}
