package reading

import (
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/pruning"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition"
	"github.com/millrace/millrace/plan"
)

// SkipBlocks lets a backfill use the summaries of a log; see source.SealedLogs. After an error it skips nothing, and leaves it to the read to
// report that error.
func SkipBlocks(host *partition.Host, c *catalogcache.Snapshot, p ids.PartitionID, stream ids.StreamID, filter *plan.Stage, from ids.Offset, last ids.Tick) (to ids.Offset, mark int64, ok bool) {
	def := c.Streams[stream].GetStream()
	if def == nil {
		return 0, 0, false
	}
	bounds, shape := pruning.BoundsOf(filter, def, last), pruning.ShapeOf(def, c.PartitionsOf(def))
	if shape == nil || !bounds.NeedSummaries() {
		return 0, 0, false
	}
	summaries := host.Files().Summaries(p, stream) // before the log is located
	if summaries == nil {
		return 0, 0, false
	}
	everything := pruning.Unbounded()
	headers, log := everything.OfHeaders(), catalogcache.RecordsOf(def)
	headers.MaxTick = int64(last)
	loc, err := host.Reader().Locate(p, log, headers)
	if err != nil || from < loc.Start { // a jump would hide that records have been removed
		return 0, 0, false
	}
	to, mark, err = pruning.Seek(shape, summaries, &bounds, from, loc.To)
	if summaries.Release(); err != nil || to <= max(from, loc.Local) {
		return 0, 0, false
	}
	// The last batch is always read, because its tick decides whether the partition is idle.
	to, err = host.Reader().BatchStart(p, log, min(to, loc.To-1))
	return to, mark, err == nil && to > from
}
