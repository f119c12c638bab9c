package views

import (
	"slices"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/storage"
)

// SnapshotState returns a snapshot of the state store for a backup. It returns an Unavailable error while a primary on this node may still have to
// fetch irreplaceable state, because a cluster that is restored from the snapshot could not.
func (rt *Runtime) SnapshotState() (*storage.Snapshot, error) {
	rt.reg.mu.Lock()
	defer rt.reg.mu.Unlock()
	inv := rt.all.Load()
	for _, cfg := range rt.latest.Load().GetPartitions() {
		if cfg.Primary == string(rt.cfg.NodeID) && !slices.Contains(inv.primaries, ids.PartitionID(cfg.Id)) {
			return nil, fault.New(fault.Unavailable, "the views of partition %d are being loaded; retry", cfg.Id)
		}
	}
	if err := rt.recovery.checkComplete(inv); err != nil {
		return nil, err
	}
	return rt.store.Snapshot(), nil
}

// StateChunks calls fn with all that a snapshot of the state store has of a view in a partition, in chunks of storage.Export. It omits the
// column copy.
func StateChunks(snap *storage.Snapshot, view ids.StreamID, p ids.PartitionID, maxChunkBytes int, fn func(chunk []byte) error) error {
	lo, hi := storage.StatePartitionRange(view, p)
	copyLo, copyHi := storage.CopyRange(view, p)
	if err := storage.Export(snap, lo, copyLo, maxChunkBytes, fn); err != nil {
		return err
	}
	return storage.Export(snap, copyHi, hi, maxChunkBytes, fn)
}
