package partition

import (
	"encoding/binary"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/storage"
)

// A repair must not store erased records after this node has been rewritten for their erasure, and must not omit them while a view has yet to
// read them. Host.erasable separates the two cases: all views have passed the erasures up to that Raft index, and this node has yet to be
// rewritten for the later ones.

const metaKeyErasable = "partition erasable"

func (h *Host) loadErasable() error {
	value, err := h.store.Load(nil, storage.MetaKey(metaKeyErasable))
	if fault.KindOf(err) == fault.NotFound {
		return nil
	}
	index, _ := binary.Uvarint(value)
	h.erasable.Store(index)
	return err
}

func (h *Host) raiseErasable(index uint64) error {
	if index <= h.erasable.Load() {
		return nil
	}
	b := h.store.NewBatch()
	defer b.Close()
	b.Set(storage.MetaKey(metaKeyErasable), binary.AppendUvarint(nil, index))
	err := h.store.Commit(b, true)
	if err == nil {
		h.erasable.Store(index)
	}
	return err
}
