// Package eventtimes records the event times that the new partitions of a widened stream inherit.
//
// Until the leader has recorded them, nothing can decide whether a record in such a partition is late, so windowed views and queries wait.
package eventtimes

import (
	"context"
	"log/slog"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/proto/streamv1"
)

// Coordinator proposes changes of the catalog.
type Coordinator interface {
	IsLeader() bool
	Propose(context.Context, *internalv1.Command) (*internalv1.CommandResult, error)
}

// Logs reads the highest event times of a stream's partitions at a tick.
type Logs interface {
	EventTimes(ctx context.Context, stream *streamv1.Stream, tick ids.Tick) (map[uint32]int64, error)
}

// Deps is what a Recorder needs.
type Deps struct {
	Applied *catalogcache.Applied
	Coord   Coordinator
	Logs    Logs
	Log     *slog.Logger
}

// Recorder records inherited event times while this node is the leader.
type Recorder struct {
	Deps
	wake chan struct{} // buffered: there is a new catalog
}

// New returns a Recorder that does nothing until Run is called.
func New(d Deps) *Recorder { return &Recorder{Deps: d, wake: make(chan struct{}, 1)} }

// Configure signals a new catalog. It does not block.
func (r *Recorder) Configure(*catalogcache.Snapshot) {
	select {
	case r.wake <- struct{}{}:
	default:
	}
}

// firstAttempt bounds the first attempt to read a stream, in case a node does not respond. Each timeout doubles it, because a log without summaries
// has to be read completely.
const firstAttempt = 5 * time.Second

// Run records event times until ctx ends.
func (r *Recorder) Run(ctx context.Context) error {
	var subset catalog.Subset[*internalv1.StreamDef]
	unrecorded := func() []*internalv1.StreamDef {
		return subset.Of(r.Applied.State().GetStreams(), func(s *internalv1.StreamDef) bool { return catalog.UnrecordedWidening(s.Stream) != 0 })
	}
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-r.wake:
		}
		backoff, limit := retry.Backoff{Min: retry.Soon, Max: time.Second}, firstAttempt
		for streams := unrecorded(); len(streams) > 0; streams = unrecorded() {
			for _, s := range streams {
				if !r.Coord.IsLeader() {
					continue
				}
				began := time.Now()
				if err := r.record(ctx, s.Stream, limit); err != nil && ctx.Err() == nil && !fault.Retryable(err) {
					r.Log.Warn("could not determine the first watermark of a stream's new partitions; retrying", "stream", s.Stream.Name, "error", err)
				}
				if time.Since(began) >= limit {
					limit *= 2
				}
			}
			if backoff.Wait(ctx) != nil {
				return nil
			}
		}
	}
}

func (r *Recorder) record(ctx context.Context, s *streamv1.Stream, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	tick := catalog.UnrecordedWidening(s)
	highest, err := r.Logs.EventTimes(ctx, s, tick)
	if err != nil {
		return err
	}
	_, err = r.Coord.Propose(ctx, &internalv1.Command{Op: &internalv1.Command_RecordEventTimes{RecordEventTimes: &internalv1.RecordEventTimes{
		Stream: s.Id, AfterTick: uint64(tick), Highest: highest,
	}}})
	return err
}
