package backup

import (
	"cmp"
	"context"
	"slices"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/version"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage"
)

// A log file omits the records that its primary had removed. After a failover or a crash just after a trim, the next primary may still have them,
// and the facts of its backups say so. A restore would then miss them in a reused file.

// findEarlier sets t.earlier.
func (t *taking) findEarlier(ctx context.Context) error {
	if t.earlier = nil; t.series != nil && t.series.previous != nil {
		t.earlier = t.series.previous
		return nil
	}
	all, err := IDs(ctx, t.store)
	if ours := OfCluster(all, t.cut.ClusterId); len(ours) > 0 {
		t.earlier, _ = readManifest(ctx, t.store, ours[len(ours)-1]) // without it, the files themselves are checked
	}
	return err
}

// lacksRecords reports whether the reused files of a partition omit records that its facts retain. It reads them only if the earlier backup,
// which has passed the same check, does not vouch for them.
func (t *taking) lacksRecords(ctx context.Context, p *internalv1.BackupPartition, reused []*internalv1.BackupFile) (bool, error) {
	if len(reused) == 0 || len(t.catalog.Streams) == 0 {
		return false, nil
	}
	earlier := &internalv1.BackupPartition{}
	if all := t.earlier.GetPartitions(); int(p.Partition) < len(all) && t.earlier.WrittenBy == version.Number {
		earlier = all[p.Partition]
	}
	vouched := includes(earlier.Log, reused)
	if vouched && includes(p.Facts, earlier.Facts) { // an idle partition
		return false, nil
	}
	now, err := t.logStarts(ctx, p)
	if err != nil {
		return false, err
	}
	before, err := t.logStarts(ctx, earlier)
	for log, start := range before {
		if start > now[log] {
			return true, nil
		}
	}
	if vouched && err == nil {
		return false, nil
	}
	return t.hasGap(ctx, p, now)
}

func includes(all, some []*internalv1.BackupFile) bool {
	names := map[string]bool{}
	for _, f := range all {
		names[f.Name] = true
	}
	return !slices.ContainsFunc(some, func(f *internalv1.BackupFile) bool { return !names[f.Name] })
}

// logStarts returns the first retained offsets of a partition's logs, as far as its facts have them.
func (t *taking) logStarts(ctx context.Context, p *internalv1.BackupPartition) (starts map[ids.StreamID]ids.Offset, err error) {
	starts = map[ids.StreamID]ids.Offset{}
	note := func(key, value []byte) (err error) {
		if log, ok := logformat.ParseStreamKey(key); ok && t.exists(log) {
			var state logformat.StreamState
			err = state.Decode(value)
			starts[log] = state.Start
		}
		return err
	}
	for i := 0; i < len(p.Facts) && err == nil; i++ {
		err = Records(ctx, t.store, p.Facts[i], func(chunk []byte) error { return storage.DecodeChunk(chunk, note) })
	}
	return starts, err
}

func (t *taking) exists(log ids.StreamID) bool {
	return catalog.StreamByID(t.catalog, uint64(logformat.OwnerOf(log))) != nil
}

// hasGap reads a partition's log files, and reports whether a log misses records after its start. It modifies next, which has the starts.
func (t *taking) hasGap(ctx context.Context, p *internalv1.BackupPartition, next map[ids.StreamID]ids.Offset) (gap bool, err error) {
	for i := 0; i < len(p.Log) && err == nil && !gap; i++ {
		err = Entries(ctx, t.store, p.Log[i], func(e *internalv1.LogEntry) error {
			if e.File != nil {
				return nil
			}
			var h logformat.Header
			err := h.Decode(e.Header)
			if err == nil && uint64(h.LSN) >= p.First && uint64(h.LSN) <= p.End && t.exists(h.Stream) && h.End() > next[h.Stream] {
				gap, next[h.Stream] = gap || e.Gone || h.Base > next[h.Stream], h.End()
			}
			return cmp.Or(err, ctx.Err())
		})
	}
	return gap, err
}
