package restore

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage"
)

// stateLayer is one of the two sets of files with the views' state: that of all views, and the newer state of some.
type stateLayer struct {
	files func(*internalv1.BackupPartition) []*internalv1.BackupFile
	views map[ids.StreamID]bool // those whose state is taken from these files
}

func (r *run) stateLayers() (base, refreshed stateLayer) {
	base = stateLayer{(*internalv1.BackupPartition).GetState, map[ids.StreamID]bool{}}
	refreshed = stateLayer{(*internalv1.BackupPartition).GetRefreshedState, map[ids.StreamID]bool{}}
	for _, v := range r.cluster.State.Views {
		base.views[ids.StreamID(v.Id)] = true
	}
	for _, v := range r.manifest.RefreshedViews {
		if id := ids.StreamID(v); base.views[id] {
			base.views[id], refreshed.views[id] = false, true
		}
	}
	return base, refreshed
}

// restoreState writes the views' state.
func (r *run) restoreState(ctx context.Context) error {
	base, refreshed := r.stateLayers()
	if r.folder.standby != nil {
		return r.updateState(ctx, base, refreshed)
	}
	if err := r.importState(ctx, base); err != nil {
		return err
	}
	return r.importState(ctx, refreshed)
}

// updateState replaces the layers of a standby's state that have changed. The standby file names a layer only while the store has all of it.
func (r *run) updateState(ctx context.Context, base, refreshed stateLayer) error {
	f := r.folder
	want := *f.standby
	want.State, want.Refreshed = r.identify(base), r.identify(refreshed)
	want.Replaced = r.manifest.RefreshedViews
	newBase := f.standby.State != want.State || r.lostBase(base)
	newRefreshed := newBase || f.standby.Refreshed != want.Refreshed
	if newBase {
		if err := f.discard(false); err != nil {
			return err
		}
		if err := r.importState(ctx, base); err != nil {
			return err
		}
	} else if newRefreshed {
		changing := want
		changing.Refreshed = ""
		if err := f.record(changing); err != nil {
			return err
		}
	}
	removed, err := r.removeState(func(view ids.StreamID) bool { return base.views[view] || refreshed.views[view] && !newRefreshed })
	if err == nil && newRefreshed {
		err = r.importState(ctx, refreshed)
	}
	if err == nil && (removed || newRefreshed) {
		err = f.state.Flush()
	}
	if err != nil {
		return err
	}
	return f.record(want)
}

// lostBase reports whether the standby has replaced state that the backup takes from its base layer. That takes a second series of backups whose
// base layer has the same content.
func (r *run) lostBase(base stateLayer) bool {
	for _, v := range r.folder.standby.Replaced {
		if base.views[ids.StreamID(v)] {
			return true
		}
	}
	return false
}

// identify returns a hash of a layer's files on this node. Their names contain the hashes of their contents.
func (r *run) identify(layer stateLayer) string {
	h := sha256.New()
	for _, p := range r.mine {
		fmt.Fprintln(h, p.Partition)
		for _, f := range layer.files(p) {
			fmt.Fprintln(h, f.Name)
		}
	}
	return hex.EncodeToString(h.Sum(nil))
}

// removeState deletes the state of the views that keep rejects, and reports whether there was any.
func (r *run) removeState(keep func(ids.StreamID) bool) (bool, error) {
	from, _ := storage.StateViewRange(0)
	_, end := storage.StateViewRange(^ids.StreamID(0))
	it, err := r.folder.state.Iter(from, end)
	if err != nil {
		return false, err
	}
	defer it.Close()
	b := r.folder.state.NewBatch()
	defer b.Close()
	for it.SeekGE(from) {
		view, _, _, _, ok := storage.ParseStateKey(it.Key())
		if !ok {
			return false, fault.New(fault.Corrupted, "unexpected key %x in the standby's view state", it.Key())
		}
		lo, hi := storage.StateViewRange(view)
		if from = hi; !keep(view) {
			b.DeleteRange(lo, hi)
		}
	}
	if err := it.Error(); err != nil || b.Count() == 0 {
		return false, err
	}
	return true, r.folder.state.Commit(b, false)
}

func (r *run) importState(ctx context.Context, layer stateLayer) error {
	return r.each(ctx, func(ctx context.Context, p *internalv1.BackupPartition) error {
		return r.records(ctx, layer.files(p), func(chunk []byte) error {
			if err := ctx.Err(); err != nil {
				return err
			}
			return r.importChunk(ids.PartitionID(p.Partition), layer, chunk)
		})
	})
}

func (r *run) importChunk(p ids.PartitionID, layer stateLayer, chunk []byte) error {
	b := r.folder.state.NewBatch()
	defer b.Close()
	err := storage.DecodeChunk(chunk, func(key, value []byte) error {
		view, of, _, _, ok := storage.ParseStateKey(key)
		if !ok || of != p {
			return fault.New(fault.Corrupted, "unexpected key %x in the state of partition %d", key, p)
		}
		if layer.views[view] {
			b.Set(key, value)
		}
		return nil
	})
	if err != nil {
		return err
	}
	return r.folder.state.Commit(b, false)
}
