package restore

import (
	"cmp"
	"context"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/backup"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition"
	"github.com/millrace/millrace/partition/logformat"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage"
)

// workers is how many partitions are written at once. Each holds a file of the archive in memory.
const workers = 3

// run applies one backup to a data directory.
type run struct {
	from     backup.Store
	manifest *internalv1.BackupManifest
	cluster  *catalog.Restored
	node     ids.NodeID
	mine     []*internalv1.BackupPartition // the partitions that this node holds
	progress *Progress

	folder *folder
	finish bool // false: the directory remains a standby
}

// size returns how many bytes the archive has of this node's partitions. In a data directory they take a bit more.
func (r *run) size() (size int64) {
	for _, p := range r.mine {
		for _, f := range backup.DataFiles(p) {
			size += f.Size
		}
	}
	return size
}

// apply brings the stores to the backup. A standby reads only what it lacks.
func (r *run) apply(ctx context.Context) error {
	if r.folder.standby != nil {
		if err := r.prepareStandby(); err != nil {
			return err
		}
	}
	if err := r.each(ctx, r.partition); err != nil {
		return err
	}
	return r.restoreState(ctx)
}

// prepareStandby discards what cannot lead to the backup, and records the backup's tick before anything of it is stored.
func (r *run) prepareStandby() error {
	f, m := r.folder, r.manifest
	timeline, err := backup.Timeline(m)
	if err != nil {
		return err
	}
	// Records that were removed after the backup's tick, or in another timeline, are gone from the standby too.
	if f.standby.Cluster != "" && (cmp.Or(f.standby.Timeline, f.standby.Cluster) != timeline || f.standby.Tick > m.Tick) {
		f.options.Logger.Warn("the standby has a later backup, or one of another cluster or timeline; it is restored from the beginning", "has", f.standby.Backup, "restoring", m.Id)
		if err := f.discard(true); err != nil {
			return err
		}
	}
	file := *f.standby
	file.Cluster, file.Timeline, file.Tick = m.ClusterId, timeline, m.Tick
	if err := f.record(file); err != nil {
		return err
	}
	return r.dropOtherPartitions()
}

// dropOtherPartitions removes the logs that this node no longer holds, because the plan or the number of replicas has changed.
func (r *run) dropOtherPartitions() error {
	it, err := r.folder.log.Iter(storage.ReplicasRange())
	if err != nil {
		return err
	}
	defer it.Close()
	b := r.folder.log.NewBatch()
	defer b.Close()
	for p, cfg := range r.cluster.State.Partitions {
		lo, hi := storage.PartitionRange(ids.PartitionID(p))
		if it.SetBounds(lo, hi); !slices.Contains(cfg.Replicas, string(r.node)) && it.First() {
			b.DeleteRange(lo, hi)
		}
		if err := it.Error(); err != nil {
			return err
		}
	}
	if b.Count() == 0 {
		return nil
	}
	return r.folder.log.Commit(b, true)
}

// each calls fn for this node's partitions, several at once.
func (r *run) each(ctx context.Context, fn func(context.Context, *internalv1.BackupPartition) error) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(workers)
	for _, p := range r.mine {
		g.Go(func() error {
			if err := ctx.Err(); err != nil {
				return err
			}
			return fn(ctx, p)
		})
	}
	return g.Wait()
}

// partition writes one partition's log.
func (r *run) partition(ctx context.Context, p *internalv1.BackupPartition) error {
	b, err := partition.NewRebuild(r.folder.log, r.cluster.State, ids.PartitionID(p.Partition), r.node, logformat.LSN(p.First), logformat.LSN(p.End))
	if err != nil {
		return err
	}
	defer b.Close()
	if !r.finish {
		b.KeepUnknown(r.cluster.FirstUnknown)
	}
	next := logformat.LSN(0)
	if r.folder.standby != nil {
		if err := r.records(ctx, p.Facts, b.Inspect); err != nil {
			return err
		}
		if next, err = b.Resume(maxEntries(p)); err != nil {
			return err
		}
	}
	if r.finish {
		if err := r.records(ctx, slices.Concat(p.Facts, p.Transactions), b.Facts); err != nil {
			return err
		}
	}
	for _, f := range p.Log {
		if f.Last < uint64(next) {
			continue
		}
		err := backup.Entries(ctx, r.from, f, func(e *internalv1.LogEntry) error {
			if err := ctx.Err(); err != nil { // a file takes seconds on a slow disk
				return err
			}
			return b.Entry(e)
		})
		if err != nil {
			return err
		}
		r.progress.Done.Add(f.Size)
	}
	if r.finish {
		return b.Finish()
	}
	return b.Pause()
}

// maxEntries returns the number of index entries from which a standby copies a partition again, to be rid of those of removed batches. It is well
// above the number in the backup, because the checksums of an entry take 8 bytes that cannot be compressed.
func maxEntries(p *internalv1.BackupPartition) uint64 {
	size := int64(0)
	for _, f := range p.Log {
		size += f.Size
	}
	return uint64(size)/8 + 1<<20
}

func (r *run) records(ctx context.Context, files []*internalv1.BackupFile, fn func([]byte) error) error {
	for _, f := range files {
		if err := backup.Records(ctx, r.from, f, fn); err != nil {
			return err
		}
		r.progress.Done.Add(f.Size)
	}
	return nil
}

// explain replaces the error for a file that is missing because its backup has been removed meanwhile. That error is of kind NotFound.
func (r *run) explain(ctx context.Context, err error) error {
	if fault.KindOf(err) != fault.Corrupted {
		return err
	}
	if exists, failed := backup.Exists(ctx, r.from, r.manifest.Id); failed != nil || exists {
		return err
	}
	return fault.New(fault.NotFound, "backup %s was pruned or thinned out while it was being restored; restore a newer one, or copy most of the data "+
		"with --follow first", r.manifest.Id)
}
