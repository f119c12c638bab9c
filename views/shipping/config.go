package shipping

import (
	"context"
	"log/slog"
	"time"

	"google.golang.org/grpc"

	"github.com/millrace/millrace/internal/chores"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage"
	"github.com/millrace/millrace/views/closedticks"
	"github.com/millrace/millrace/views/graph"
)

// Config holds the settings of state shipping.
type Config struct {
	// BytesPerSecond bounds what this node sends of its views' state to all other replicas together.
	BytesPerSecond int64
	// BacklogBytes bounds the batches that are kept in memory for replicas that are behind, of all shards together. A
	// replica that is further behind gets a copy of the shard.
	BacklogBytes int64
	// ChunkBytes is about how much of a copy goes into one batch, and the most that one message carries.
	ChunkBytes int
	// BatchBytes bounds a batch that is reassembled from such messages: the writes of a flush, or a single row in a copy.
	BatchBytes int
	// WindowBytes bounds the unacknowledged data in flight to one node.
	WindowBytes int64
	// NoticeInterval is how often replicas are notified which ticks are closed, and which state hasn't changed.
	NoticeInterval time.Duration
	// CopyPause is how long a shard waits before a copy that fell too far behind is begun again; each time twice as long,
	// up to 64 times.
	CopyPause time.Duration
	// Patience is how long a replica that makes no progress may keep logs from being truncated. For an irreplaceable view, it
	// applies only once a quorum of the replicas has the state.
	Patience time.Duration
}

// DefaultConfig returns the defaults.
func DefaultConfig() Config {
	return Config{
		BytesPerSecond: 64 << 20,
		BacklogBytes:   64 << 20,
		ChunkBytes:     1 << 20,
		BatchBytes:     512 << 20,
		WindowBytes:    4 << 20,
		NoticeInterval: 250 * time.Millisecond,
		CopyPause:      time.Second,
		Patience:       10 * time.Minute,
	}
}

// Validate returns an Invalid error that names the first setting out of range.
func (c *Config) Validate() error {
	bad := func(name string) error {
		return fault.New(fault.Invalid, "views: Ship.%s must be set and positive", name)
	}
	switch {
	case c.BytesPerSecond <= 0:
		return bad("BytesPerSecond")
	case c.BacklogBytes < 0:
		return fault.New(fault.Invalid, "views: Ship.BacklogBytes must not be negative")
	case c.ChunkBytes <= 0 || c.ChunkBytes > 8<<20:
		return fault.New(fault.Invalid, "views: Ship.ChunkBytes must be positive and at most 8 MiB")
	case c.BatchBytes <= 0:
		return bad("BatchBytes")
	case c.WindowBytes <= 0:
		return bad("WindowBytes")
	case c.NoticeInterval <= 0:
		return bad("NoticeInterval")
	case c.CopyPause <= 0:
		return bad("CopyPause")
	case c.Patience <= 0:
		return bad("Patience")
	}
	return nil
}

// Store is the node's state store.
type Store interface {
	storage.Reader
	NewBatch() *storage.Batch
	Commit(b *storage.Batch, sync bool) error
	Snapshot() *storage.Snapshot
}

// Node is the view runtime around a Shipper. Its methods must not wait for a lock.
type Node interface {
	// ClusterID is empty until the node has received the cluster state.
	ClusterID() string
	// Lookup returns a shard's view, or nil, and whether its target runs here. ready is false while the node starts or stops.
	Lookup(k Key) (v *graph.View, primary, ready bool)
	// Progress reads a shard's progress record, which is nil if it has none.
	Progress(r storage.Reader, k Key) (*internalv1.TargetProgress, error)
	// ReplicaDurable is called when the result of some Writer.Replicated may have advanced.
	ReplicaDurable()
	// Damage returns a Corrupted error if the stored state of a shard is known to be damaged.
	Damage(k Key) error
	// InheritedShard returns the snapshot of a shard that is kept for a replacement with a created_tick. A Stale error means that it is gone.
	InheritedShard(k Key, replacement ids.StreamID, tick ids.Tick) (snap *storage.Snapshot, release func(), err error)
	// Irreplaceable reports whether a view's state may be impossible to recompute.
	Irreplaceable(view ids.StreamID) bool
}

// Deps holds the dependencies of a Shipper.
type Deps struct {
	Self    ids.NodeID
	Node    Node
	Store   Store
	Closed  *closedticks.Tracker
	Conn    func(ids.NodeID) (grpc.ClientConnInterface, error)
	Go      func(func()) // starts a goroutine for which the caller of New waits
	Backoff retry.Backoff
	Chores  *chores.Clock // may be nil
	Logger  *slog.Logger

	// Digest computes a digest of a shard, for the comparison of replicas.
	Digest func(context.Context, *storage.Snapshot, Key, *internalv1.DigestRequest) (*internalv1.StateDigest, error)

	// Committed returns how far this node's log of a partition is known to be committed. If it is nil, Follower.LogTick returns no tick.
	Committed func(ids.PartitionID) (uint64, error)
}
