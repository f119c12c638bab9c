package derived

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"slices"
	"time"

	"google.golang.org/grpc"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/dataflow/columnscan"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/offsets"
	"github.com/millrace/millrace/partition"
	"github.com/millrace/millrace/partition/replica"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/record/sample"
)

const (
	// filesPerTurn bounds the files that one log gets before the other logs have their turn.
	filesPerTurn = 8
	// QuietAfter is how long a log must have had no appends for its incomplete end to be sealed and summarized.
	QuietAfter = 5 * time.Second
	// surveyEvery is the interval at which the sealer checks all logs, so that a follower finds the files that it has missed. For the same time
	// after a change of the partitions, every pass checks all logs.
	surveyEvery = 30 * time.Second
)

// Deps is what a Sealer needs of its node.
type Deps struct {
	Self    ids.NodeID
	Applied *catalogcache.Applied
	Logs    *partition.Host
	Peers   partition.Peers
	Demand  *Demand
	Limits  columnscan.Limits
	Log     *slog.Logger

	Avro func(context.Context) formats.AvroSource
	// Valid is notified of offsets, from up to to, whose records are no dead letters. It must not block.
	Valid func(p ids.PartitionID, stream ids.StreamID, from, to ids.Offset)
	// Summarize builds the missing summaries of a range that has just been sealed.
	Summarize func(ctx context.Context, def *streamv1.Stream, p ids.PartitionID, from, to ids.Offset)
	Guarded   func(func() error) func() error // keeps a panic from ending the node
}

// Sealer is the Builder of column files. It builds those of the logs that this node leads. For its other replicas, it fetches them, and series
// files too.
type Sealer struct {
	Deps
	logs  map[logID]*logState
	peers peerNews
	last  keptBuilder

	due      map[logID]bool                        // the logs that had enough pending records at their last turn
	explicit catalog.Subset[*internalv1.StreamDef] // the streams with seal_after

	placement          []*internalv1.PartitionConfig
	placedAt, surveyed time.Time
}

// NewSealer returns a sealer that does nothing until a Scheduler runs it.
func NewSealer(d Deps) *Sealer { return &Sealer{Deps: d, logs: map[logID]*logState{}} }

// Register adds the service for other nodes.
func (s *Sealer) Register(to grpc.ServiceRegistrar) {
	internalv1.RegisterSealingServer(to, &announcements{news: &s.peers, demand: s.Demand})
}

// logState is the work on one log.
type logState struct {
	def    *streamv1.Stream
	files  *partition.ColumnFiles
	source ids.NodeID // the node that builds the files

	pending offsets.Set
	whole   ids.Offset // the offsets below it have been added to pending because the whole log is wanted
	waits   attempt    // that found nothing due
}

// attempt is what decides whether the end of a log is due.
type attempt struct {
	pending offsets.Range
	end     ids.Offset
	quiet   bool
}

// round is what all logs have in common during one pass.
type round struct {
	*Sealer
	pace    *Pacer
	catalog *catalogcache.Snapshot
	now     time.Time
	tight   bool // this node needs space
}

// Pass implements Builder.
func (s *Sealer) Pass(ctx context.Context, pace *Pacer) (more bool) {
	r := &round{Sealer: s, pace: pace, catalog: s.Applied.Snapshot(), now: time.Now(), tight: s.Logs.Files().NeedsSpace()}
	if r.now.Sub(s.last.usedAt) > keepBuilder {
		s.last = keptBuilder{}
	}
	logs, before := r.candidates(), s.logs
	if s.due = map[logID]bool{}; s.surveyed.Equal(r.now) {
		s.logs = make(map[logID]*logState, len(before))
		s.Demand.keep(func(log logID) bool { return r.catalog.Streams[log.stream] != nil && r.hasReplica(log.p, s.Self) })
	}
	for _, log := range logs {
		if def := r.catalog.Streams[log.stream]; def != nil && sealable(def) && r.hasReplica(log.p, s.Self) && ctx.Err() == nil {
			more = r.visit(ctx, r.catalog.State.Partitions[log.p], log, def.Stream, before[log]) || more
		}
	}
	r.announce(ctx)
	return more
}

// candidates returns the logs that may have work, ordered by stream. Most logs are sealed only on demand.
func (r *round) candidates() (logs []logID) {
	st := r.catalog.State
	if !slices.Equal(r.placement, st.Partitions) {
		r.placement, r.placedAt = st.Partitions, r.now
	}
	streams := r.explicit.Of(st.Streams, func(def *internalv1.StreamDef) bool {
		_, explicit := catalog.SealAfter(def)
		return explicit
	})
	if len(streams) > 0 {
		streams = slices.Concat(streams, r.catalog.Aliases())
	}
	short := r.tight || slices.ContainsFunc(st.Partitions, func(p *internalv1.PartitionConfig) bool { return r.peers.needSpace(p.Replicas, r.now) })
	if short || st.Archive != nil || r.now.Sub(r.placedAt) < surveyEvery || r.now.Sub(r.surveyed) >= surveyEvery {
		streams, r.surveyed = st.Streams, r.now
	}
	logs = slices.AppendSeq(r.Demand.wanted(r.now), maps.Keys(r.due))
	for _, def := range streams {
		for _, part := range st.Partitions {
			if slices.Contains(part.Replicas, string(r.Self)) {
				logs = append(logs, logID{ids.PartitionID(part.Id), ids.StreamID(def.Stream.Id)})
			}
		}
	}
	slices.SortFunc(logs, func(a, b logID) int { return cmp.Or(cmp.Compare(a.stream, b.stream), cmp.Compare(a.p, b.p)) })
	return slices.Compact(logs)
}

// Built announces a file that another builder has stored on the primary. Only the scheduler's goroutine may call it.
func (s *Sealer) Built(p ids.PartitionID, stream ids.StreamID, from, to ids.Offset) {
	s.peers.built(s.Applied.Snapshot().State.Partitions[p], s.Self, logID{p, stream}, columnscan.Range{From: from, End: to})
}

// sealable reports whether a stream can have column files or series files.
func sealable(def *internalv1.StreamDef) bool {
	s := def.Stream
	return !def.Internal && s.Source == nil && len(s.PrimaryKey) == 0 && (s.Log == 0 || columnscan.Applies(s))
}

func (r *round) hasReplica(p ids.PartitionID, node ids.NodeID) bool {
	all := r.catalog.State.GetPartitions()
	return int(p) < len(all) && slices.Contains(all[p].Replicas, string(node))
}

// visit gives a log its turn, and reports whether it has more to do.
func (r *round) visit(ctx context.Context, part *internalv1.PartitionConfig, log logID, def *streamv1.Stream, st *logState) (more bool) {
	end, err := r.Logs.End(log.p, catalogcache.RecordsOf(def))
	if err != nil || end.Local == end.End {
		return false
	}
	files, source := r.Logs.Files().ColumnFiles(log.p, log.stream), ids.NodeID(part.Primary)
	if files == nil {
		return false
	}
	if source == r.Self && sample.IsStream(def) { // it has series files instead
		return false
	}
	if st == nil || st.def != def || st.source != source || !files.SameLog(st.files) {
		st = restarted(st, def, files, source)
		if source != r.Self { // it may have missed announcements
			st.pending = withRange(st.pending, end.Local, end.End)
		}
	}
	r.logs[log] = st
	t := &turn{round: r, logID: log, logState: st, part: part, end: end}
	if !t.plan() {
		return false
	}
	err = r.Guarded(func() (err error) { more, err = t.run(ctx); return err })()
	if err != nil && ctx.Err() == nil && !fault.Retryable(err) {
		r.Log.Warn("could not store a column file; its records stay in their batches", "stream", def.Name, "partition", log.p, "error", err)
		st.pending = nil
	}
	return more
}

// restarted returns the state for a log that has changed. It keeps the pending ranges of old, which may be nil.
func restarted(old *logState, def *streamv1.Stream, files *partition.ColumnFiles, source ids.NodeID) *logState {
	st := &logState{def: def, files: files, source: source}
	if old != nil {
		st.pending = old.pending
	}
	return st
}

// turn is the work on one log during one pass.
type turn struct {
	*round
	logID
	*logState
	part *internalv1.PartitionConfig
	end  replica.LogEnd
	old  ids.Offset // seal_after permits sealing the records below it
}

// plan adds what has become worth sealing to the pending ranges, and reports whether any may be due.
func (t *turn) plan() bool {
	records := t.catalog.Streams[catalogcache.RecordsOf(t.def)]
	age, explicit := catalog.SealAfter(records)
	indexes := sample.IsStream(t.def) // its files may be of any size, and are needed even if they seal nothing
	for _, r := range t.Demand.take(t.logID, t.end.End, t.now) {
		t.pending = withRange(t.pending, r.From, r.To)
	}
	if t.old = t.end.End; age < 0 && !indexes {
		t.pending, t.whole = nil, 0
		return false
	}
	if age > 0 && t.source == t.Self {
		young, err := t.Logs.Reader().OffsetAtTime(t.p, catalogcache.RecordsOf(t.def), t.Logs.Time().UnixMicro()-age)
		if t.old = min(young, t.end.End); err != nil {
			return false
		}
	}
	// A follower that needs space looks once for files whose announcement it has missed.
	if t.source == t.Self && (explicit || t.wantsWhole(records)) || t.source != t.Self && t.tight && t.whole == 0 {
		t.pending, t.whole = withRange(t.pending, t.whole, t.end.End), t.end.End
	}
	if t.pending = t.pending.From(t.end.Local); t.end.End-t.end.Local < ids.Offset(t.Limits.Shortest()) && !indexes {
		return false
	}
	if len(t.pending) == 0 {
		return false
	}
	t.due[t.logID] = true
	return t.waits != t.attempt()
}

// wantsWhole reports whether all of a log without seal_after is sealed, whoever reads it.
func (t *turn) wantsWhole(records *internalv1.StreamDef) bool {
	st := t.catalog.State
	uploaded := st.Archive != nil && !st.Archive.ReadOnly && catalog.Uploaded(records)
	return t.def.Log == 0 && (uploaded || t.spaceIsShort())
}

// spaceIsShort reports whether a replica's node needs space.
func (t *turn) spaceIsShort() bool { return t.tight || t.peers.needSpace(t.part.Replicas, t.now) }

func (t *turn) attempt() attempt {
	quiet := ids.Tick(t.Logs.Time().UnixMicro()) > t.end.LastTick+ids.Tick(QuietAfter.Microseconds())
	return attempt{offsets.Range{From: t.pending[0].From, To: min(t.pending[0].To, t.old)}, t.end.End, quiet}
}

// run stores some of the pending files, and reports whether there may be more.
func (t *turn) run(ctx context.Context) (more bool, err error) {
	step := t.fetch
	if t.source == t.Self {
		step = newFileBuilder(ctx, t).build
	}
	t.pace.Begin(t.source == t.Self && t.spaceIsShort())
	for stored := 0; len(t.pending) > 0 && ctx.Err() == nil; {
		if stored == filesPerTurn {
			return true, nil
		}
		first := &t.pending[0]
		done, isNew, err := step(ctx, offsets.Range{From: max(first.From, t.end.Local), To: first.To})
		if isNew {
			stored++
		}
		if done <= first.From || err != nil {
			return false, err
		}
		if t.pending = t.pending.From(done); len(t.pending) > 0 {
			t.pending[0].From = max(t.pending[0].From, done)
		}
		t.pace.Step()
	}
	return false, nil
}
