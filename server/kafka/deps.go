package kafka

import (
	"context"
	"iter"
	"log/slog"
	"time"

	"github.com/millrace/millrace/cluster/queues"
	"github.com/millrace/millrace/cluster/rowguard"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/certs"
	"github.com/millrace/millrace/internal/chores"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record/formats"
)

// Deps is what the server needs of its node.
type Deps struct {
	Config       Config
	Self         ids.NodeID
	Address      string // HOST:PORT at which clients reach this node
	JournalBytes int64  // see journal.Config.SnapshotBytes

	Catalog
	Consensus  Consensus
	Logs       *partition.Host
	Appender   Appender
	Peers      partition.Peers
	Ends       Ends // nil: a producer's transaction commits at a separate tick in each log
	Queues     *queues.Service
	ViewTopics ViewTopics

	Certs  *certs.Store // may be nil
	TLS    certs.Mode
	Logins *access.Logins
	Roles  Roles
	Audit  Auditor

	Status  Status
	Metrics Observer
	Refused *fault.Counts // of batches, before they reached a log
	Chores  *chores.Clock // may be nil
	Log     *slog.Logger
}

// Catalog is this node's copy of the cluster state; see catalogcache.Applied.
type Catalog interface {
	State() *internalv1.ClusterState // nil before the first
	Policy() *access.Policy
	NextState() <-chan struct{} // closed when there is another state
	Sync(context.Context) error // waits until this node has applied all that Raft has committed
	Fresh(time.Duration) error  // fails if no tick has arrived for that long
}

// Consensus changes the cluster state; see coordinator.Coordinator.
type Consensus interface {
	// Propose returns when this node has applied the command.
	Propose(context.Context, *internalv1.Command) (*internalv1.CommandResult, error)
	Term() (term uint64, leader ids.NodeID)
}

// Appender applies the limits and checks that the appends of all protocols share; see ingest.Appender.
type Appender interface {
	// Claim waits for memory for a request of the connection from addr, which is not read meanwhile. It fails only with ctx.
	Claim(ctx context.Context, addr string, size int64) (free func(), err error)
	// Throttle waits, up to most, until the client of ctx may append size more bytes.
	Throttle(ctx context.Context, size int64, most time.Duration) error
	// AdmitAvro returns a table's definition with the Avro schemas of records that are about to be appended.
	AdmitAvro(context.Context, *streamv1.Stream, iter.Seq[[]byte]) (*streamv1.Stream, error)
	// KeyExtractor lends a function that returns the key of a table's record as text, or false if the record is not a row.
	KeyExtractor(*streamv1.Stream) (keyOf func(value []byte) (key []byte, ok bool), release func(), err error)
	// CheckPolicies tests a batch of the client of ctx against the INSERT policies of a stream.
	CheckPolicies(ctx context.Context, seen ids.Tick, def *streamv1.Stream, raw []byte, m formats.Meta) error
	// RowGuard appends to tables for clients that lack UPDATE.
	RowGuard() rowguard.Guard
}

// ViewTopics presents the changes of views as topics; see changelog.Topics.
type ViewTopics interface {
	// View returns the ID of the view with a name, or 0.
	View(name string) (uint64, error)
	// AwaitRows waits briefly until a view's new log of changes has the view's rows.
	AwaitRows(ctx context.Context, view, log uint64)
}

// Roles changes roles and privileges, for the requests about ACLs and SCRAM users.
type Roles interface {
	// Execute runs a statement with the privileges of the client of ctx.
	Execute(ctx context.Context, statement string) error
}

// Auditor writes the audit log; see audit.Log. Its methods do not block.
type Auditor interface {
	// Attribute records the client in a command, and refuses names that the client may not use.
	Attribute(*internalv1.Command, access.Identity) error
	Refused(who access.Identity, request, object string, err error)
	Read(who access.Identity, topic string)
}

// Status describes the node.
type Status interface {
	Ready() (ok bool, why string)
	// Disk returns the size and the free space of the data directory's file system, in bytes.
	Disk() (total, free uint64, err error)
}

// Observer measures requests.
type Observer interface {
	// KafkaServed gets a request's name, and the time from its receipt until its response was ready.
	KafkaServed(request string, took time.Duration)
}
