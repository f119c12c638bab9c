package views

import (
	"context"
	"io"
	"log/slog"
	"time"

	"google.golang.org/grpc"

	"github.com/millrace/millrace/internal/chores"
	"github.com/millrace/millrace/internal/damage"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/resource"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/storage"
	"github.com/millrace/millrace/views/shipping"
	"github.com/millrace/millrace/views/source"
)

// Config is the settings of a Runtime.
type Config struct {
	NodeID ids.NodeID // this node's identity

	// Workers is how many goroutines run stages; usually GOMAXPROCS.
	Workers int
	// ChunkBytes is how much of a log, in bytes of encoded records, a worker handles before it looks for other work.
	ChunkBytes int
	// DirtyBytes bounds what all targets together keep in memory before it is written to the state store.
	DirtyBytes int64
	// CacheBytes bounds the clean state that all targets together keep in memory.
	CacheBytes int64
	// DecodedBytes bounds the decoded records that are kept for other views to read.
	DecodedBytes int64
	// ScratchBytes bounds what the sources keep to work in from one tick to the next, all together; those that have rested
	// longest make it anew. A quarter of it is for the texts of ticks that are being worked on, which no target keeps for itself.
	ScratchBytes int64
	// TickBytes limits the memory of the ticks in progress if there is no Deps.Resources.
	TickBytes int64
	// ExchangeBytes bounds the rows that are under way to this node's targets or wait there, for all views together.
	ExchangeBytes int64
	// FeedBytes is what a feed (the rows of one source partition for a view's targets here) is granted of it at least.
	FeedBytes int64
	// FlushInterval is how long changes stay in memory before they go to the state store; longer where writing them
	// takes more than a twentieth of it, for one target or (then up to four times as long) for all together, or while a view's history is
	// read, which a crash may well set back.
	FlushInterval time.Duration
	// DurableInterval is how often the state store is made durable when a stream's retention waits for it.
	DurableInterval time.Duration

	// RetainTicks is for how long output deltas are kept, in ticks (microseconds): how far back a read or the resume of
	// a subscription may reach.
	RetainTicks ids.Tick
	// RetainBytes bounds the kept output deltas of all targets together, in bytes; the oldest go first. Those that an irreplaceable view
	// has yet to read are exempt.
	RetainBytes int64
	// RecentBytes bounds the part of them that is kept in memory too.
	RecentBytes int64

	// UndoBytes bounds the encoded output deltas that a read takes back in a partition to reach an older tick.
	UndoBytes int

	// ReadBytes bounds the rows of a view that a read hands over at a time, about; one row may be larger.
	ReadBytes int
	// RestBytes is how much a read takes from the state store before it closes its iterator and opens another one, so that
	// the store can free memory.
	RestBytes int

	// UnalignedTicks says that ticks need not be multiples of TickStep, as in recorded test cases. The logs then have no bulk transactions.
	UnalignedTicks bool
	// RetryMin and RetryMax bound the pause before something that failed for now is tried again.
	RetryMin, RetryMax time.Duration
	// ShareWait is how long a new scan of a view's history waits for the other nodes' readers, to be read once for all.
	ShareWait time.Duration

	// Ship is how state gets to the other replicas.
	Ship shipping.Config

	deferPatience time.Duration // set by tests; see source.Config
}

// DefaultConfig returns the defaults; NodeID and Workers must be set.
func DefaultConfig() Config {
	return Config{
		ChunkBytes:      1 << 20,
		DirtyBytes:      128 << 20,
		CacheBytes:      256 << 20,
		DecodedBytes:    32 << 20,
		ScratchBytes:    128 << 20,
		TickBytes:       1 << 30,
		ExchangeBytes:   128 << 20,
		FeedBytes:       16 << 10,
		FlushInterval:   time.Second,
		DurableInterval: 30 * time.Second,
		RetainTicks:     60_000_000,
		RetainBytes:     1 << 30,
		RecentBytes:     64 << 20,
		UndoBytes:       256 << 20,
		ReadBytes:       256 << 10,
		RestBytes:       4 << 20,
		RetryMin:        10 * time.Millisecond,
		RetryMax:        2 * time.Second,
		ShareWait:       200 * time.Millisecond,
		Ship:            shipping.DefaultConfig(),
	}
}

// Validate returns an Invalid error that names the first setting out of range.
func (c *Config) Validate() error {
	bad := func(name string) error { return fault.New(fault.Invalid, "views: %s must be set and positive", name) }
	switch {
	case c.NodeID == "":
		return bad("NodeID")
	case c.Workers <= 0:
		return bad("Workers")
	case c.ChunkBytes <= 0:
		return bad("ChunkBytes")
	case c.DirtyBytes <= 0:
		return bad("DirtyBytes")
	case c.CacheBytes <= 0:
		return bad("CacheBytes")
	case c.DecodedBytes <= 0:
		return bad("DecodedBytes")
	case c.ScratchBytes <= 0:
		return bad("ScratchBytes")
	case c.TickBytes <= 0:
		return bad("TickBytes")
	case c.ExchangeBytes <= 0:
		return bad("ExchangeBytes")
	case c.FeedBytes <= 0:
		return bad("FeedBytes")
	case c.FlushInterval <= 0:
		return bad("FlushInterval")
	case c.DurableInterval <= 0:
		return bad("DurableInterval")
	case c.RetainTicks == 0:
		return bad("RetainTicks")
	case c.ReadBytes <= 0:
		return bad("ReadBytes")
	case c.RestBytes <= 0:
		return bad("RestBytes")
	case c.UndoBytes <= 0:
		return bad("UndoBytes")
	case c.RetainBytes <= 0:
		return bad("RetainBytes")
	case c.RecentBytes <= 0:
		return bad("RecentBytes")
	case c.RetryMin <= 0 || c.RetryMax < c.RetryMin:
		return fault.New(fault.Invalid, "views: RetryMin must be positive and not above RetryMax")
	case c.ShareWait < 0:
		return fault.New(fault.Invalid, "views: ShareWait must not be negative")
	}
	return c.Ship.Validate()
}

// Peers gives connections to other members. Calls may run at once; the connections are shared and not closed here.
type Peers interface {
	Conn(node ids.NodeID) (grpc.ClientConnInterface, error)
}

// Store is the node's state store.
type Store interface {
	NewBatch() *storage.Batch
	NewBatchOf(bytes int) *storage.Batch
	Commit(b *storage.Batch, sync bool) error
	Get(key []byte) ([]byte, io.Closer, error)
	Load(dst, key []byte) ([]byte, error)
	Iter(lo, hi []byte) (*storage.Iter, error)
	Finder(lo, hi []byte) (storage.Finder, error)
	Snapshot() *storage.Snapshot
	Place(key []byte, size int, encode func(dst []byte)) *storage.Placed
	Flush() error
	Tight() bool
	Isolate(views []ids.StreamID)
	DamageStore
	AsideStores
}

// Deps is what a Runtime works with.
type Deps struct {
	Store  Store
	Logs   source.LogReader
	Sealed source.SealedLogs // may be nil
	Tiered source.TieredLogs // may be nil
	Peers  Peers
	Logger *slog.Logger
	// Committed tells how far this node's log of a partition, of which it needn't be the primary, is known to be
	// committed, in the numbers of ticks.Closing.End. Nil: other replicas' logs aren't read here.
	Committed func(p ids.PartitionID) (uint64, error)
	// Restart, if not nil, lets a view begin anew, at a later tick, in the whole cluster, unless created isn't its
	// created_tick any more: what it reads of another view isn't retained. Without it such a view fails.
	Restart func(ctx context.Context, view ids.StreamID, created ids.Tick) error
	// RetryInheritance is like Restart for a pending replacement that can no longer get the old view's state as of created. It has no effect once
	// the replacement has been swapped in. Without it such a replacement fails.
	RetryInheritance func(ctx context.Context, view ids.StreamID, created ids.Tick) error
	// AvroSource supplies the schemas of Avro records, and must not block. It may be nil.
	AvroSource formats.AvroSource
	// Valid, if not nil, is notified of offsets of a stream's own log, from up to to, whose records have all been decoded. It must not block.
	Valid func(p ids.PartitionID, stream ids.StreamID, from, to ids.Offset)
	// NewestTick, if not nil, returns the newest tick that this node has received, or 0.
	NewestTick func() ids.Tick
	// Tracer may be nil.
	Tracer Tracer
	// Readable, if not nil, hears how old a tick with new rows of a view was when it could be read in all partitions here. It is called for
	// the oldest of the ticks that come at once, and must not block.
	Readable func(view ids.StreamID, age time.Duration)
	// Resources limits the views' CPU time and the memory of their ticks. If it is nil, only Config.TickBytes applies.
	Resources *resource.Governor
	// OnFailure, if not nil, is called when Status.Failures has a new entry. It must not block.
	OnFailure func()
	// OnReplicaNeeds, if not nil, is called when Recovery.ReplicaNeeds has changed. It must not block.
	OnReplicaNeeds func()
	// Damage receives reports of damaged state. It may be nil.
	Damage *damage.Registry
	// Quarantine may be nil.
	Quarantine Quarantine
	// Chores says when to flush and the like; nil: a timer does.
	Chores *chores.Clock
}
