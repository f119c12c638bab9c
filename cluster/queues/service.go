// Package queues delivers the records of streams as jobs, for SQL queues and Kafka share groups. A shard has the jobs of one queue in one partition
// of a stream, and runs on that partition's primary. Package ledger decides everything about a shard's jobs; this package does its I/O, and routes
// requests. It never checks privileges. DESIGN.md has the invariants.
package queues

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/commits"
	"github.com/millrace/millrace/cluster/peers"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/partition"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record/formats"
)

// Committer commits writes to several logs at one tick. Its appends must pass through Service.Gate.
type Committer interface {
	Commit(ctx context.Context, seen ids.Tick, writes []commits.Write, claims ...commits.Claim) (commits.Result, error)
}

// MaxLogBytes is the highest useful Deps.LogBytes. A new primary replays about that much before it delivers jobs.
const MaxLogBytes = 2 << 20

// Deps lists what a Service uses.
type Deps struct {
	Self    ids.NodeID
	Applied *catalogcache.Applied
	Logs    *partition.Host
	Peers   *peers.Pool
	Commits Committer
	Avro    func(context.Context) formats.AvroSource
	// ShareOptions returns the current settings of a share group.
	ShareOptions func(st *internalv1.ClusterState, group string) *internalv1.QueueOptions
	Log          *slog.Logger

	MemoryBytes int64         // for the windows and the cached batches of all shards
	LogBytes    int64         // the growth of a partition's state log after which it is shortened
	Timeout     time.Duration // how long a request waits for a partition
}

// Service runs the shards of a node. It is safe for concurrent use.
type Service struct {
	Deps
	layouts atomic.Pointer[layout]
	stores  sync.Map // from ids.PartitionID to the loaded *store
	broken  sync.Map // from ids.PartitionID to the error that keeps its store from running
	totals  nodeTotals

	windowJobs, cachedBytes atomic.Int64
}

// Run serves the partitions whose primary is this node, until ctx ends.
func (s *Service) Run(ctx context.Context) error {
	var tasks sync.WaitGroup
	defer tasks.Wait()
	for started := 0; ; {
		changed := s.Applied.NextState()
		for st := s.Applied.State(); st.GetQueueStateLog() != 0 && started < len(st.Partitions); started++ {
			p := ids.PartitionID(started)
			tasks.Go(func() { s.servePartition(ctx, p) })
		}
		if started > 0 {
			s.totals.forgetDropped(s.layout())
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil
		}
	}
}

// servePartition runs a store whenever this node is the primary. A store has ended completely before the next one is loaded.
func (s *Service) servePartition(ctx context.Context, p ids.PartitionID) {
	for failures := 0; ctx.Err() == nil; {
		if s.Applied.AwaitState(ctx, func(c *catalogcache.Snapshot) bool { return primaryOf(c, p) == s.Self }) != nil {
			return
		}
		st, err := s.loadStore(p)
		failures++
		pause := min(time.Duration(failures)*5*time.Millisecond, 200*time.Millisecond)
		if err == nil {
			s.broken.Delete(p)
			failures, err = 0, st.run(ctx)
		}
		if !fault.Retryable(err) && ctx.Err() == nil {
			s.Log.Error("the queues of a partition are unavailable; retrying", "partition", p, "error", err)
			s.broken.Store(p, err)
			pause = 5 * time.Second
		}
		_ = retry.Pause(ctx, pause) // the loop checks ctx
	}
}

func primaryOf(c *catalogcache.Snapshot, p ids.PartitionID) ids.NodeID {
	return ids.NodeID(c.State.Partitions[p].Primary)
}

// Exists reports whether this node's catalog has a shard.
func (s *Service) Exists(id ShardID) bool {
	_, ok := s.layout().places[id]
	return ok
}

// shard returns a local shard. Errors: NotPrimary; Unavailable while its state is being loaded; NotFound if its queue has been dropped.
func (s *Service) shard(id ShardID) (*shard, error) {
	l := s.layout()
	at, err := l.place(id)
	if err != nil {
		return nil, err
	}
	if primaryOf(l.catalog, at.partition) != s.Self {
		return nil, errMoved(at.partition)
	}
	st, loaded := s.stores.Load(at.partition)
	if !loaded {
		return nil, errLoading(at.partition)
	}
	return st.(*store).open(l.queues[id.Queue], id, at.log)
}

func errMoved(p ids.PartitionID) error {
	return fault.New(fault.NotPrimary, "the queues of partition %d have moved to another node; retry", p)
}

func errLoading(p ids.PartitionID) error {
	return fault.New(fault.Unavailable, "the queues of partition %d are being loaded; retry", p).WithRetryAfter(retry.Soon)
}

// QueuedFrom implements partition.RetentionHolds. As in Kafka, share groups do not hold records back.
func (s *Service) QueuedFrom(p ids.PartitionID, log ids.StreamID) ids.Offset {
	l, first := s.layout(), noOffset
	for _, id := range l.holders[place{p, log}] {
		st, loaded := s.stores.Load(p)
		if !loaded {
			return 0
		}
		first = min(first, st.(*store).heldFrom(id, l.queues[id.Queue].def.RedriveTick))
	}
	return first
}
