package reading

import (
	"context"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/derived"
	"github.com/millrace/millrace/cluster/pruning"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
)

// Summarize implements partition.DerivedFiles.
func (pr *Partitions) Summarize(ctx context.Context, p ids.PartitionID, stream ids.StreamID, from, to ids.Offset) {
	if def := pr.catalog().Streams[stream]; def != nil && def.Stream.Source == nil {
		// The block at the end is completed now, while all its batches are local.
		pr.SummarizeRange(ctx, def.Stream, p, from, to+pruning.BlockOffsets-1)
	}
}

// SummarizeRange builds the missing summaries of a stream's local batches in a range of offsets. A failure only makes queries read more.
func (pr *Partitions) SummarizeRange(ctx context.Context, def *streamv1.Stream, p ids.PartitionID, from, to ids.Offset) {
	err := pr.guarded(func() error {
		w, err := pr.newLogWalk(ctx, def, &plan.Scan{Kind: plan.ScanStream}, p, func(*record.Delta) error { return nil })
		if err != nil {
			return err
		}
		defer w.close()
		if w.useSummaries(func(*pruning.Summary, bool) pruning.Action { return pruning.Skip }, true); w.summaries == nil {
			return nil
		}
		w.openFiles()
		return w.summarize(ctx, from, to)
	})()
	if err != nil && ctx.Err() == nil && !fault.Retryable(err) {
		pr.log.Warn("could not summarize a log; queries will read more of it", "stream", def.Name, "partition", p, "error", err)
	}
}

func (w *logWalk) summarize(ctx context.Context, from, to ids.Offset) error {
	everything := pruning.Unbounded()
	loc, err := w.host.Reader().Locate(w.p, catalogcache.RecordsOf(w.def), everything.OfHeaders())
	if err != nil {
		return err
	}
	w.begin(loc, ids.Tick(w.host.Time().UnixMicro()), derived.QuietAfter)
	if to < loc.End || !w.walk.BuildLast {
		to = pruning.BlockStart(min(to, loc.End))
	}
	w.readFrom = pruning.BlockStart(max(from, loc.Local))
	from = pruning.GroupStart(max(from, loc.Local), to) // a walk only merges the groups that begin within its range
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
