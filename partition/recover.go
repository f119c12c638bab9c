package partition

import (
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	"github.com/millrace/millrace/storage"
)

// recover finds the replicas in the log store. It reads a few keys of each, and what wasn't known to be committed.
func (h *Host) recover() (err error) {
	lo, hi := storage.ReplicasRange()
	it, err := h.store.Iter(lo, hi)
	if err != nil {
		return err
	}
	defer func() {
		if cerr := it.Close(); err == nil {
			err = cerr
		}
	}()
	for ok := it.First(); ok; {
		p, isReplica := logformat.PartitionOf(it.Key())
		if !isReplica {
			return fault.New(fault.Corrupted, "the log store has unexpected key %x among its partitions", it.Key())
		}
		hd := h.newHosted(p)
		if err := load(hd.r, h.store); err != nil {
			if fault.KindOf(err) != fault.Corrupted {
				return err
			}
			term := hd.r.Term()
			hd = h.newHosted(p)
			hd.r.InitFailed(term, err) // its first event reports the damage
		}
		h.replicas.resize(int(p) + 1)
		h.replicas.setSlot(p, hd)
		_, next := storage.PartitionRange(p)
		ok = it.SeekGE(next)
	}
	return it.Error()
}

// load loads a replica, even if some of its batches are damaged.
func load(r *replica.Replica, from storage.Reader) error {
	it, err := from.Iter(storage.PartitionRange(r.ID()))
	if err != nil {
		return err
	}
	defer it.Close()
	return r.Load(&logformat.HeaderIter{Iter: it, Reader: from})
}
