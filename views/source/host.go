package source

import (
	"cmp"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/views/closedticks"
	"github.com/millrace/millrace/views/graph"
	"github.com/millrace/millrace/views/memory"
	"github.com/millrace/millrace/views/progress"
	"github.com/millrace/millrace/views/scheduler"
	"github.com/millrace/millrace/views/shuffle"
)

// Config holds the settings of a Host.
type Config struct {
	ChunkBytes    int           // input that a source reads in one piece of work
	DecodedBytes  int64         // limit of the cache of decoded batches
	RetainTicks   ids.Tick      // how long after its creation a view can still start from a table's compacted log
	ShareWait     time.Duration // how long a new backfill scan waits for more readers
	DeferPatience time.Duration // how long deferred sources wait if no tick is closed; 0: 250 ms
	Backoff       retry.Backoff // between attempts to read a log
}

// Deps holds the dependencies of a Host.
type Deps struct {
	Logs      LogReader
	Sealed    SealedLogs // may be nil
	Tiered    TieredLogs // may be nil
	Scheduler *scheduler.Scheduler
	Closed    *closedticks.Tracker
	Memory    *memory.Budget
	Logger    *slog.Logger

	// Avro supplies the schemas of Avro records. It and the following fields may be nil, and must not block.
	Avro formats.AvroSource
	// Valid is notified of a range of offsets whose records have all been decoded.
	Valid func(p ids.PartitionID, stream ids.StreamID, from, to ids.Offset)
	// Trace is called with the steps of each chunk before they are delivered.
	Trace func(s *Source, steps []*shuffle.Step, start time.Time)
}

// Host holds what all sources of a node share. It is safe for concurrent use.
type Host struct {
	cfg      Config
	deps     Deps
	decoded  *decodedBatches
	deferred deferredSources
	pieces   sync.Pool    // memory of small steps; one of thousands of views has few rows in flight
	waiting  atomic.Bool  // see TakeWaiting
	nodes    atomic.Int32 // with primaries

	metDamage atomic.Bool

	altered atomic.Pointer[map[ids.StreamID]*streamv1.Stream] // the announced streams whose time rules have changed; may be nil
	retimed catalog.Subset[*internalv1.StreamDef]             // the same
}

// NewHost returns a host without sources.
func NewHost(cfg Config, deps Deps) *Host {
	h := &Host{cfg: cfg, deps: deps, decoded: newDecodedBatches(cfg.DecodedBytes)}
	h.decoded.avro, h.decoded.valid = deps.Avro, deps.Valid
	h.deferred.patience = cmp.Or(cfg.DeferPatience, deferPatience)
	return h
}

// Configure applies the changes of the stream definitions since its last call. It reports whether MayTruncate has changed for an existing stream.
func (h *Host) Configure(changes []catalog.Change[*internalv1.StreamDef]) (truncation bool) {
	h.decoded.learn(changes)
	return slices.ContainsFunc(changes, func(c catalog.Change[*internalv1.StreamDef]) bool {
		return c.Old != nil && c.New != nil && trimmed(c.Old.Stream) != trimmed(c.New.Stream)
	})
}

// Announce must be called with every new state before the node closes a tick that depends on it. It does not block.
func (h *Host) Announce(st *internalv1.ClusterState) {
	altered := map[ids.StreamID]*streamv1.Stream{}
	for _, s := range h.retimed.Of(st.Streams, func(s *internalv1.StreamDef) bool { return len(s.Stream.EarlierTimeRules) > 0 }) {
		altered[ids.StreamID(s.Stream.Id)] = s.Stream
	}
	if len(altered) > 0 {
		h.altered.Store(&altered)
	}
}

// knownUntil returns the last tick for which a compiled log has its stream's time rules. Its view is then about to be compiled again.
func (h *Host) knownUntil(l *graph.Log) ids.Tick {
	if altered := h.altered.Load(); altered != nil {
		if rules, known := (*altered)[l.ID].GetEarlierTimeRules(), len(l.Stream.EarlierTimeRules); len(rules) > known {
			return ids.Tick(rules[known].LastTick)
		}
	}
	return progress.MaxTick
}

// DecodedBytes returns the size of the cache of decoded batches.
func (h *Host) DecodedBytes() int64 { return h.decoded.size() }

// Wake schedules or defers the sources of a log whose closed tick has advanced from before to closed.
func (h *Host) Wake(sources []*Source, before, closed ids.Tick, hasRecords bool) {
	for _, s := range sources {
		if before < s.view.Created || hasRecords && !h.deferred.add(s, before, closed) && !h.pace(s, before, closed) {
			h.deps.Scheduler.Wake(s)
		}
	}
}

// WakeDeferred schedules the deferred sources that are due at a closed tick.
func (h *Host) WakeDeferred(closed ids.Tick) { h.deferred.advance(closed) }

// TakeWaiting reports whether, since the last call, a source has waited for its upstream stage to reach a view's created_tick. A stage
// can get there without running, so the caller must then call PollUpstream on the sources.
func (h *Host) TakeWaiting() bool { return h.waiting.Swap(false) }

// MayTruncate reports whether a log's first records may be removed. ALTER and TRUNCATE can make that true after the view was compiled.
func (h *Host) MayTruncate(l *graph.Log) bool {
	streams := h.decoded.streams.Load()
	return l.Compacted() || l.Stream.Log != 0 || trimmed(l.Stream) || streams != nil && trimmed((*streams)[l.ID])
}

func trimmed(s *streamv1.Stream) bool {
	return s.GetRetentionUs() > 0 || s.GetRetentionBytes() > 0 || s.GetTruncated()
}
