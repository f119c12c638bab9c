package txn

import (
	"context"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/commits"
	"github.com/millrace/millrace/cluster/horizon"
	"github.com/millrace/millrace/cluster/queues"
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/cluster/rowlocks"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record/sample"
	"github.com/millrace/millrace/service/jobs"
	"github.com/millrace/millrace/sql/plancache"
)

// Limits bound statements and transactions.
type Limits struct {
	MaxRecordBytes   int           // of an encoded row
	MaxStaleness     time.Duration // the default of the setting max_staleness
	StatementTimeout time.Duration // how long a statement waits for other nodes
	TransactionBytes int64         // of buffered changes; views receive them all in one tick
	BulkBytes        int64         // of the old and new rows of a bulk transaction; views receive them in at most 255 pieces
}

// buffered returns how many bytes of changes a transaction may hold until COMMIT.
func (l Limits) buffered() int64 { return min(MaxBufferedBytes, l.TransactionBytes) }

// Leader is the cluster's leader as a source of ticks and catalog changes.
type Leader interface {
	Propose(context.Context, *internalv1.Command) (*internalv1.CommandResult, error)
	// NewestTick returns a tick above all that have been issued.
	NewestTick(context.Context) (ids.Tick, error)
	LastTick() (ids.Tick, time.Time)
	RequestTick()
	AwaitTicks() ids.Tick
}

// Committer commits writes to several logs at one tick. See commits.Server.
type Committer interface {
	Commit(ctx context.Context, seen ids.Tick, writes []commits.Write, claims ...commits.Claim) (commits.Result, error)
	BeginBulk(ctx context.Context, tables []ids.StreamID) (*commits.Bulk, error)
}

// Appender writes to logs. The caller has checked the privileges.
type Appender interface {
	commits.Placer
	Append(context.Context, *millracev1.AppendRequest) (*millracev1.AppendResponse, error)
	// CheckRecords returns the error with which Append would reject records.
	CheckRecords(context.Context, *streamv1.Stream, []*millracev1.Record) error
	AppendSamples(ctx context.Context, stream string, samples *sample.Batch, seen ids.Tick) (ids.Tick, error)
	// Ends returns the end offset of each partition of a stream. The cluster must be upgraded.
	Ends(ctx context.Context, stream uint64) ([]uint64, ids.Tick, error)
}

// Quotas enforces the append rates of roles.
type Quotas interface {
	Charge(role uint64, bytes int64)
	// Admit waits until the role may append again, for at most limit.
	Admit(ctx context.Context, role uint64, bytes int64, limit time.Duration) error
}

// Auditor records who proposes a catalog change.
type Auditor interface {
	Attribute(*internalv1.Command, access.Identity) error
}

// Jobs runs the changes that take several steps. See jobs.Client.
type Jobs interface {
	Run(context.Context, *internalv1.Command, jobs.Request) (*internalv1.CommandResult, error)
}

// Queues turns receipts into the writes that acknowledge their jobs. See queues.Service.
type Queues interface {
	Acknowledgments([]queues.Receipt) ([]commits.Write, error)
}

// Config lists the components that an Engine uses.
type Config struct {
	Limits     Limits
	Catalog    *catalogcache.Applied
	Statements *plancache.Cache // caches plans
	Gateway    *reading.Gateway
	Horizons   *horizon.Finder
	Memory     *reading.Memory
	Written    *reading.Written
	Leader     Leader
	Committer  Committer
	Producers  *commits.Producers
	Groups     *commits.Groups
	Appender   Appender
	Quotas     Quotas
	Auditor    Auditor
	Jobs       Jobs
	Queues     Queues
	RowLocks   *rowlocks.Service
}

// Engine is shared by the sessions of a node. It is safe for concurrent use.
type Engine struct {
	limits     Limits
	catalog    *catalogcache.Applied
	statements *plancache.Cache
	gateway    *reading.Gateway
	horizons   *horizon.Finder
	memory     *reading.Memory
	written    *reading.Written
	leader     Leader
	committer  Committer
	producers  *commits.Producers
	groups     *commits.Groups
	appender   Appender
	quotas     Quotas
	auditor    Auditor
	jobs       Jobs
	queues     Queues
	rowLocks   *rowlocks.Service

	tables  tableWriters
	writers activeWriters
}

// NewEngine returns an engine without any state.
func NewEngine(c Config) *Engine {
	return &Engine{
		limits: c.Limits, catalog: c.Catalog, statements: c.Statements, gateway: c.Gateway, horizons: c.Horizons, memory: c.Memory, written: c.Written,
		leader: c.Leader, committer: c.Committer, producers: c.Producers, groups: c.Groups, appender: c.Appender,
		quotas: c.Quotas, auditor: c.Auditor, jobs: c.Jobs, queues: c.Queues, rowLocks: c.RowLocks,
	}
}

// ForCatalog returns an engine that can only change a private catalog.
func (en *Engine) ForCatalog(catalog *catalogcache.Applied, leader Leader, jobs Jobs) *Engine {
	return &Engine{limits: en.limits, catalog: catalog, gateway: en.gateway, horizons: en.horizons, memory: en.memory, written: en.written, leader: leader, auditor: en.auditor, jobs: jobs}
}

// Limits returns the limits that the engine was configured with.
func (en *Engine) Limits() Limits { return en.limits }

// Configure releases the state of tables and sequences that are no longer in the catalog.
func (en *Engine) Configure(c *catalogcache.Snapshot) { en.tables.configure(c) }

// EstimateRows is reading.Gateway.EstimateRows.
func (en *Engine) EstimateRows(object ids.StreamID) int64 { return en.gateway.EstimateRows(object) }
