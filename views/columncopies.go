package views

import (
	"context"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/views/store"
)

const (
	// copyMemoryShare is the part of Config.CacheBytes that the changed keys of column copies may take.
	copyMemoryShare = 8
	// minCopyBuilders lets a small node build the copies of both sides of a join at once.
	minCopyBuilders = 4
)

// errNotPublished keeps the maintenance of copies away from a target that Configure is still loading.
var errNotPublished = fault.New(fault.Unavailable, "the partition is being loaded")

// newCopies returns the node's column copies. Their memory counts as cached state.
func newCopies(cfg *Config, in Store, usage *stateMemory) *store.Copies {
	return &store.Copies{
		Store: in, MaxMemory: cfg.CacheBytes / copyMemoryShare, MaxBuilders: int32(max(cfg.Workers, minCopyBuilders)),
		Account: func(bytes int64) { usage.total.Add(bytes) },
	}
}

// Copies returns the column copies of this node.
func (r *Reader) Copies() *store.Copies { return r.copies }

// ReadCopied reads all rows of a view's partition through its column copy; see store.Copies.Scan. It waits for the tick. It returns false and reads
// nothing if the caller must use Read. Errors: as Read.
func (r *Reader) ReadCopied(ctx context.Context, view ids.StreamID, p ids.PartitionID, scan store.CopyScan) (bool, error) {
	t, err := r.find(view, p)
	if err != nil || !t.plan.Codec.Copyable() || scan.Tick < t.view.Created {
		return false, nil
	}
	if _, err := r.await(ctx, t, scan.Tick); err != nil {
		return false, err
	}
	if len(scan.Skipped) != len(t.plan.Codec.Schema()) {
		scan.Skipped = nil
	}
	done, err := r.copies.Scan(ctx, t, scan)
	return done, interrupted(ctx, err)
}

// WithRows implements store.CopySource.
func (t *target) WithRows(ctx context.Context, stored bool, fn func(*store.Partition, ids.Tick) error) error {
	if err := t.lockToRead(ctx); err != nil {
		return err
	}
	defer t.mu.Unlock()
	if t.closed || t.view.halted() {
		return store.ErrStopped
	}
	if t.rt.all.Load().target(targetKey{t.view.ID, t.plan.Index, t.p}) != t || t.group == nil {
		return errNotPublished
	}
	if stored {
		if err := t.storeRows(); err != nil {
			return err
		}
	}
	return fn(t.data, t.lastChange())
}

// lastChange returns a tick after which the rows have not changed. The backfill must be complete.
func (t *target) lastChange() ids.Tick { return max(ids.Tick(t.output.last.Load()), t.view.Created) }

// loadCopy resumes the stored column copy of a target that has just been loaded.
func (t *target) loadCopy() {
	if t.plan.Last && t.plan.Codec.Copyable() && !t.backfilling() {
		t.rt.reader.copies.Load(t, t.data, t.lastChange())
	}
}
