package reading

import (
	"context"
	"math"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/pruning"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record"
)

// summarizeOffsets bounds the work between two pauses.
const summarizeOffsets = 8 * pruning.BlockOffsets

// summarizer builds the summaries of the logs that this node leads, so that the first query finds them. Queries build what it has
// not reached, so it can yield to appends without a bound on its lag.
type summarizer struct {
	n    *reading
	pace *pacer
	done map[logID]summarizedTo
}

// summarizedTo is the state of a log at which a pass found nothing to build.
type summarizedTo struct {
	def   *millracev1.Stream
	since ids.Epoch
	end   ids.Offset
}

func (s *summarizer) pass(ctx context.Context) {
	before := s.done
	s.done = make(map[logID]summarizedTo, len(before))
	for log, def := range s.n.userLogs(ctx, true) {
		if done, ok := s.advance(ctx, log, def, before[log]); ok {
			s.done[log] = done
		}
	}
}

// advance summarizes what a log has gained, and returns how far it is known to be summarized.
func (s *summarizer) advance(ctx context.Context, log logID, def *millracev1.Stream, done summarizedTo) (summarizedTo, bool) {
	end, err := s.n.host.End(log.p, catalogcache.RecordsOf(def))
	if err != nil || end.Start == end.End {
		return done, false
	}
	target := summarizedTo{def, end.LeaderSince, end.End}
	to := ids.Offset(math.MaxInt64)
	if old := s.n.sealableEnd(log.p, def, end.End); old < end.End {
		to, target.end = old, pruning.BlockStart(old)
	} else if !s.n.isQuiet(end.LastTick) {
		target.end = pruning.BlockStart(end.End)
	}
	if done.def == target.def && done.since == target.since && done.end >= target.end {
		return done, true
	}
	s.pace.begin()
	// After a permanent error, the next attempt waits until the log or its definition has changed.
	return target, !fault.Retryable(s.n.summarize(ctx, def, log.p, 0, to, s.pace.pause))
}

// Summarize implements partition.Config.Summarize.
func (pr Partitions) Summarize(ctx context.Context, p ids.PartitionID, stream ids.StreamID, from, to ids.Offset) {
	if def := pr.n.catalog().Streams[stream]; def != nil && def.Stream.Source == nil {
		// The block at the end is completed now, while all its batches are local. A failure only makes queries read more.
		_ = pr.n.summarize(ctx, def.Stream, p, from, to+pruning.BlockOffsets-1, nil)
	}
}

// summarize builds the missing summaries of a stream's local batches in a range of offsets. It calls pause, unless that is nil,
// after every few blocks. It logs permanent errors.
func (n *reading) summarize(ctx context.Context, def *millracev1.Stream, p ids.PartitionID, from, to ids.Offset, pause func(context.Context) error) error {
	err := n.guarded(func() error {
		w, err := n.newLogWalk(ctx, def, &plan.Scan{Kind: plan.ScanStream}, p, func(*record.Delta) error { return nil })
		if err != nil {
			return err
		}
		if w.useSummaries(func(*pruning.Summary, bool) pruning.Action { return pruning.Skip }, true); w.summaries == nil {
			return nil
		}
		w.walk.MaxBuild, w.afterBuild = summarizeOffsets, pause
		return w.summarize(ctx, from, to)
	})()
	if err != nil && ctx.Err() == nil && !fault.Retryable(err) {
		n.log.Warn("could not summarize a log; queries will read more of it", "stream", def.Name, "partition", p, "error", err)
	}
	return err
}

func (w *logWalk) summarize(ctx context.Context, from, to ids.Offset) error {
	everything := pruning.Unbounded()
	loc, err := w.host.Locate(w.p, catalogcache.RecordsOf(w.def), everything.OfHeaders())
	if err != nil {
		return err
	}
	w.begin(loc, ids.Tick(w.host.Time().UnixMicro()), quietForBackground)
	if to < loc.End || !w.walk.BuildLast {
		to = pruning.BlockStart(min(to, loc.End))
	}
	from = pruning.GroupStart(max(from, loc.Local)) // a walk only merges the groups that begin within its range
	w.readFrom = pruning.BlockStart(loc.Local)
	// Each walk merges the summaries of one more level.
	for range pruning.Levels {
		before := w.stored
		if err := w.visit(ctx, max(from, loc.First), min(to, loc.End)); err != nil || w.stored == before {
			return err
		}
		w.summaries.Sync(ctx)
	}
	return nil
}
