package compaction

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage"
)

// Config is the settings of a Compactor.
type Config struct {
	// Interval is how often the logs are examined. It must be positive.
	Interval time.Duration
	// MinBytes is the size from which a table's log is compacted. It also bounds the end of a topic's log that is left alone. With 0, only
	// VACUUM FULL and widening cause compaction.
	MinBytes int64
	// MemoryBytes bounds the keys of one pass. The remaining keys are left for the next pass.
	MemoryBytes int64
	// Delay is how long superseded records of a table stay readable, in ticks (microseconds).
	Delay ids.Tick
}

// Reader reads the committed batches of local logs. The methods call fn in log order until it returns false or an error.
type Reader interface {
	// Read passes the batches that a cursor selects.
	Read(*logformat.Cursor, func(*logformat.Batch) (more bool, err error)) error
	// ReadTransaction passes the batches that a marker commits.
	ReadTransaction(p ids.PartitionID, stream ids.StreamID, marker *logformat.Batch, fn func(*logformat.Batch) (bool, error)) (more bool, err error)
	// EndedTransactions passes the transactions whose markers are at or after an offset.
	EndedTransactions(p ids.PartitionID, stream ids.StreamID, from ids.Offset, fn func(marker ids.Offset, t *logformat.EndedTransaction) bool) error
	// TableRows returns how many rows the log of a table recently had in a partition, or 0 if that is unknown. It reads no batch.
	TableRows(p ids.PartitionID, stream ids.StreamID) int64
}

// Writer changes logs within the limits that the node enforces for all writers.
type Writer interface {
	// Reserve waits for capacity among the bytes in flight. It fails with Exhausted if none becomes free in time.
	Reserve(ctx context.Context, hd replica.Handle, bytes int64) error
	// Release returns reserved bytes that are not passed to AppendCopies.
	Release(hd replica.Handle, bytes int64)
	// AppendCopies sets the arrival time of a request whose payload has been reserved, and passes it to Sequencer.AppendCopies.
	AppendCopies(hd replica.Handle, q *replica.Request)
	// LowWater returns the first offset that views still need, or the highest possible offset if no view reads the log. It does not block.
	LowWater(p ids.PartitionID, stream ids.StreamID) ids.Offset
	// Unseal restores a log's sealed batches and deletes its column files. It reports whether there were any.
	Unseal(ctx context.Context, hd replica.Handle, stream ids.StreamID) (found bool, err error)
	// Trim removes a prefix of a primary's log, unless a view or a transaction needs it. The caller holds the replica's lock.
	Trim(r *replica.Replica, stream ids.StreamID, to replica.TrimPoint) bool
}

// Cluster is what the copying of a widened table's rows needs from the catalog and from other nodes.
type Cluster interface {
	// Streams returns the definitions of all streams and tables.
	Streams() []*internalv1.StreamDef
	// Stream returns one of them, or nil.
	Stream(id ids.StreamID) *internalv1.StreamDef
	// AskMovedRecords calls Compactor.MovedRecords on the primary of the old partition.
	AskMovedRecords(ctx context.Context, old ids.PartitionID, req *internalv1.MovedRecordsRequest, fn func(*internalv1.MovedRecordsResponse) error) error
}

// Compactor compacts the logs of one node. It is safe for concurrent use.
type Compactor struct {
	cfg     Config
	driver  replica.Driver
	reader  Reader
	writer  Writer
	cluster Cluster
	store   storage.Reader
	log     *slog.Logger

	adoptions chan struct{} // wakes adoptRows
	counts    struct{ compacted, copiedRecords, compactedBytes atomic.Int64 }
}

// New returns a Compactor for the replicas in a log store.
func New(cfg Config, driver replica.Driver, reader Reader, writer Writer, cluster Cluster, store storage.Reader, log *slog.Logger) *Compactor {
	return &Compactor{cfg: cfg, driver: driver, reader: reader, writer: writer, cluster: cluster, store: store, log: log, adoptions: make(chan struct{}, 1)}
}

// Run compacts logs, and copies the rows of widened tables, until ctx ends. It logs and retries failed passes.
func (c *Compactor) Run(ctx context.Context) {
	var wg sync.WaitGroup
	wg.Go(func() { c.adoptRows(ctx) })
	c.compact(ctx)
	wg.Wait()
}

// ClusterChanged makes Run look for new partitions that need rows. It does not block.
func (c *Compactor) ClusterChanged() {
	select {
	case c.adoptions <- struct{}{}:
	default:
	}
}

// Counters are totals since the process started.
type Counters struct {
	Passes        uint64 // completed passes over the log of a table in one partition
	CopiedRecords uint64 // rows that were appended again
	RemovedBytes  uint64 // of payloads
}

// Counters returns the current totals.
func (c *Compactor) Counters() Counters {
	return Counters{uint64(c.counts.compacted.Load()), uint64(c.counts.copiedRecords.Load()), uint64(c.counts.compactedBytes.Load())}
}
