package tiering

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/semaphore"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage"
)

// Host is what tiered storage needs from the node beyond access to its replicas.
type Host interface {
	// DescribeSegment adds the transactions and summaries of a segment that ends at an offset to its entry d.
	DescribeSegment(ctx context.Context, hd replica.Handle, l *replica.LogState, end ids.Offset, d *internalv1.Segment) error
	// AppendSegment appends the entry of an uploaded segment to the segment log, and waits for its commit.
	AppendSegment(ctx context.Context, hd replica.Handle, l *replica.LogState, d *internalv1.Segment) error
	// Throttle waits until the node's rate limit for copies admits a number of bytes.
	Throttle(ctx context.Context, bytes int) error
	// Unseal returns the payload of a sealed batch in another form, which it sets in the header.
	Unseal(snapshot *storage.Snapshot, head *logformat.Header, stub []byte) ([]byte, error)
	// LiveLowWater returns the offset at which eviction stops for the sake of views. It does not block.
	LiveLowWater(ids.PartitionID, ids.StreamID) ids.Offset
	// EvictionPaused reports whether a backup forbids evictions now. It may be called with a replica's lock held.
	EvictionPaused() bool
	// PeerDiskNearlyFull reports whether a follower is short of space. Uploads then start early.
	PeerDiskNearlyFull() bool
}

// Tier is the tiered storage of one node. It is safe for concurrent use.
type Tier struct {
	cfg     Config
	driver  replica.Driver
	host    Host
	store   *storage.Store
	log     *slog.Logger
	stopCtx context.Context

	archiver  archiver
	blocks    *blockCache
	requests  *semaphore.Weighted // of FileReaders
	damage    damageList
	uploading sync.Map     // the names of the segments that are being uploaded
	outgoing  atomic.Int64 // the bytes of those segments
	counts    struct{ segmentsUploaded, bytesUploaded, blocksFetched, bytesFetched, archiveErrors atomic.Int64 }
}

// New returns the tiered storage for the replicas in a log store. cfg must be valid. Readers' requests to the archive end with stop.
func New(stop context.Context, cfg Config, driver replica.Driver, host Host, store *storage.Store, log *slog.Logger) *Tier {
	t := &Tier{cfg: cfg, driver: driver, host: host, store: store, log: log, stopCtx: stop, requests: semaphore.NewWeighted(maxFileRequests)}
	t.archiver.tier, t.archiver.notify = t, make(chan struct{}, 1)
	t.blocks = newBlockCache(t, cfg.CacheBytes)
	return t
}

// Run uploads and evicts batches, and rechecks damaged segments, until ctx ends. It returns at once if Config.Store is nil.
func (t *Tier) Run(ctx context.Context) {
	if t.cfg.Store == nil {
		return
	}
	var wg sync.WaitGroup
	wg.Go(func() { t.watchDamage(ctx) })
	t.archiver.run(ctx)
	wg.Wait()
}

// Close rejects new requests for blocks, and waits for the pending ones. Cancel the context that was passed to New first.
func (t *Tier) Close() { t.blocks.close() }

// Counters are totals since the process started.
type Counters struct {
	SegmentsUploaded, BytesUploaded uint64
	BlocksFetched, BytesFetched     uint64
	Errors                          uint64 // failed uploads, evictions and fetches
}

// Memory returns the bytes of the cached blocks and of the segments that are being uploaded.
func (t *Tier) Memory() int64 { return t.blocks.memory() + t.outgoing.Load() }

// Counters returns the current totals.
func (t *Tier) Counters() Counters {
	c := &t.counts
	return Counters{
		SegmentsUploaded: uint64(c.segmentsUploaded.Load()), BytesUploaded: uint64(c.bytesUploaded.Load()),
		BlocksFetched: uint64(c.blocksFetched.Load()), BytesFetched: uint64(c.bytesFetched.Load()), Errors: uint64(c.archiveErrors.Load()),
	}
}

// replicaLog is the state of a log at one moment, with the replica from which it was read.
type replicaLog struct {
	replica.LogState
	hd replica.Handle
}

func (t *Tier) logOf(p ids.PartitionID, s ids.StreamID) (replicaLog, error) {
	hd := t.driver.Replica(p)
	if hd == nil {
		return replicaLog{}, fault.New(fault.NotPrimary, "partition %d is not on this node; retry", p)
	}
	l, err := hd.Log(s)
	return replicaLog{l, hd}, err
}
