package horizon

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/partition/replica"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/views"
)

// Consensus is this node's part in Raft. See coordinator.Coordinator.
type Consensus interface {
	Horizon() *internalv1.HorizonResponse
	Voters() []string
}

// Logs are this node's replicas. See partition.Host.
type Logs interface {
	Horizon(p ids.PartitionID, unclosed func(ids.StreamID, ids.Tick)) (replica.Horizon, bool)
}

// Kafka is this node's transaction coordinators. See kafka.Server.
type Kafka interface {
	AwaitMarkers(context.Context, []ids.PartitionID) error
}

// Peers are the connections to other nodes.
type Peers interface {
	QueryClient(ids.NodeID) (internalv1.QueryClient, error)
}

// Deps lists the components that a Finder uses.
type Deps struct {
	Self      ids.NodeID
	Catalog   *catalogcache.Applied
	Consensus Consensus
	Logs      Logs
	Kafka     Kafka
	Peers     Peers
}

// Finder finds horizons for the strict reads of a node, and answers the rounds of other nodes. It is safe for concurrent use.
type Finder struct {
	Deps
	reads, rounds atomic.Uint64
	sawKafka      atomic.Bool // the last round has found an open Kafka transaction

	mu      sync.Mutex
	running *search // the last one that has begun; may be nil
	next    *search // has not begun, so reads may join it; may be nil
}

// search is one attempt to find a horizon. The first read that needs it runs it for all.
type search struct {
	done    chan struct{}
	horizon *Horizon // nil after a failure
	err     error    // nil if that read has left before the search could find a cause
}

// New returns a Finder. It has no goroutine of its own.
func New(d Deps) *Finder { return &Finder{Deps: d} }

// Counts returns how many calls of Find have succeeded, and how many rounds have begun.
func (f *Finder) Counts() (reads, rounds uint64) { return f.reads.Load(), f.rounds.Load() }

// Find returns the horizon of a read that has begun before the call. This node has then applied every catalog change that was acknowledged before.
// Find retries until ctx ends, or until the node has received no tick for maxSilence.
//
// Errors: Unavailable.
func (f *Finder) Find(ctx context.Context, maxSilence time.Duration) (*Horizon, error) {
	var cause error = fault.New(fault.Unavailable, "other nodes have not responded in time").WithReason(views.ReasonNotReadable)
	for failures := 0; ; {
		h, err := f.join(ctx)
		if h != nil {
			f.reads.Add(1)
			return h, nil
		}
		if err != nil {
			cause = err
			failures++
			if stale := f.Catalog.Fresh(maxSilence); stale != nil {
				return nil, refusal(stale)
			}
		}
		if ctx.Err() != nil || retry.Pause(ctx, min(time.Duration(failures)*time.Millisecond, retry.Soon)) != nil {
			return nil, refusal(cause)
		}
	}
}

func refusal(cause error) error {
	return fault.New(fault.Unavailable, "cannot confirm that a strict read is current: %v", cause).WithReason(fault.ReasonOf(cause))
}

// join returns the result of a search that begins after the call. A search that is already running may have missed a write that precedes the call.
func (f *Finder) join(ctx context.Context) (*Horizon, error) {
	f.mu.Lock()
	s, previous := f.next, f.running
	if s != nil {
		f.mu.Unlock()
		if !s.wait(ctx) {
			return nil, nil
		}
		return s.horizon, s.err
	}
	s = &search{done: make(chan struct{})}
	f.next = s
	f.mu.Unlock()
	defer close(s.done)

	begins := previous == nil || previous.wait(ctx)
	f.mu.Lock()
	if f.next = nil; begins {
		f.running = s
	}
	f.mu.Unlock()
	if begins {
		s.horizon, s.err = f.search(ctx)
	}
	return s.horizon, s.err
}

// wait reports whether the search has ended before ctx.
func (s *search) wait(ctx context.Context) bool {
	select {
	case <-s.done:
		return true
	case <-ctx.Done():
		return false
	}
}

// search usually needs one round. If a Kafka transaction is open, its commit may have been acknowledged. One round must then wait for the markers
// of such commits, and the next one finds their ticks.
func (f *Finder) search(ctx context.Context) (*Horizon, error) {
	for awaited := false; ; {
		await := !awaited && f.sawKafka.Load()
		h, kafkaOpen, err := f.round(ctx, &internalv1.HorizonRequest{AwaitKafka: await})
		if err != nil {
			f.sawKafka.Store(false) // a coordinator that is stuck must not delay reads unless a transaction is still open
			return nil, err
		}
		if f.sawKafka.Store(kafkaOpen); !kafkaOpen || awaited {
			return h, nil
		}
		awaited = await
	}
}
