package partition

import (
	"bytes"
	"maps"
	"slices"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	"github.com/millrace/millrace/storage"
)

// A standby rebuilds a partition again for each backup, and keeps the entries that it has. The store itself records the progress: it has a prefix
// of the batches after a crash, so its last index entry is where to continue. The calls are Inspect, Resume, Entry and Pause. To finish the
// replica, Facts follows Resume, and Finish replaces Pause.

// inspected is what Resume needs to know of a backup's facts.
type inspected struct {
	hist    logformat.History
	streams map[ids.StreamID]logformat.StreamState
}

// KeepUnknown keeps the batches of the streams from first on, which were created after the backup's catalog was read. They would count as dropped,
// but the next backup may list them, and their batches are not read again. A rebuild that is to be finished must not call it.
func (b *Rebuild) KeepUnknown(first ids.StreamID) { b.cat.NextID = first }

// Inspect reads a chunk of facts for Resume, and stores nothing.
func (b *Rebuild) Inspect(chunk []byte) error {
	return storage.DecodeChunk(chunk, func(key, value []byte) error {
		if bytes.Equal(key, logformat.StateKey(b.p)) {
			b.known = true
			return b.old.Decode(value)
		}
		if _, epoch, ok := storage.ParseEpochKey(key); ok {
			terms, err := logformat.DecodeTerms(epoch, value)
			b.seen.hist.Starts = append(b.seen.hist.Starts, terms...)
			return err
		}
		if s, ok := logformat.ParseStreamKey(key); ok && !b.cat.Dropped(s) {
			var f logformat.StreamState
			if err := f.Decode(value); err != nil {
				return err
			}
			b.seen.streams[s], b.starts[s] = f, f.Start
		}
		return nil
	})
}

// Resume adapts what the store has of the partition to the inspected backup, in one atomic write, and returns the first entry that is needed. It
// removes the batches that the backup no longer has, and discards a log that is not a prefix of the backup's. The store must not have been rebuilt
// from a later backup, or from another cluster's.
//
// The index entries of removed batches accumulate, because only a running replica sweeps them. If there are more than maxEntries, the log is
// discarded too.
func (b *Rebuild) Resume(maxEntries uint64) (next logformat.LSN, err error) {
	if !b.known {
		return 0, fault.New(fault.Corrupted, "partition %d: its state is missing", b.p)
	}
	b.seen.hist.Base, b.seen.hist.BaseTerm = b.old.Base, b.old.BaseTerm
	lo, hi := storage.PartitionRange(b.p)
	it, err := b.store.Iter(lo, hi)
	if err != nil {
		return 0, err
	}
	defer it.Close()
	last, count, err := b.usablePrefix(it)
	switch {
	case err != nil:
		return 0, err
	case last != 0 && count <= maxEntries:
		b.next, b.entries = last+1, count
		if err := b.trimStored(it); err != nil {
			return 0, err
		}
	case it.First():
		b.batch.DeleteRange(lo, hi)
	}
	if err := it.Error(); err != nil {
		return 0, err
	}
	// The next Resume learns from these what has been removed.
	for _, s := range slices.Sorted(maps.Keys(b.seen.streams)) {
		f := b.seen.streams[s]
		b.batch.Set(logformat.StreamKey(b.p, s), f.Append(nil))
	}
	b.setProgress()
	return b.next, b.flush(0)
}

// setProgress stores an interim replica state, which Finish replaces. Its BaseBytes counts the index entries.
func (b *Rebuild) setProgress() {
	state := logformat.HardState{First: b.first, BaseBytes: b.entries}
	b.batch.Set(logformat.StateKey(b.p), state.Append(nil))
}

// usablePrefix returns the last stored entry and an estimate of the number of entries, or 0 if the backup's log does not continue the stored one.
func (b *Rebuild) usablePrefix(it *storage.Iter) (last logformat.LSN, count uint64, err error) {
	var stored logformat.HardState
	if key := logformat.StateKey(b.p); !it.SeekGE(key) || !bytes.Equal(it.Key(), key) {
		return 0, 0, it.Error()
	}
	if err := stored.Decode(it.Value()); err != nil {
		return 0, 0, err
	}
	h, err := replica.LastEntry(it, b.p)
	if err != nil || h.LSN < max(b.first, 1) || h.LSN > b.end || b.seen.hist.At(h.LSN) != h.Term {
		return 0, 0, err
	}
	// After a failover, the new primary may still have what the old one had removed.
	if stored.First > b.first {
		return 0, 0, nil
	}
	for ok := it.SeekGE(logformat.StreamKey(b.p, 0)); ok && bytes.HasPrefix(it.Key(), storage.ReplicaKey(b.p, logformat.KeyStream)); ok = it.Next() {
		s, isStream := logformat.ParseStreamKey(it.Key())
		if !isStream || b.cat.Dropped(s) {
			continue
		}
		var f logformat.StreamState
		if err := f.Decode(it.Value()); err != nil || f.Start > b.starts[s] {
			return 0, 0, err
		}
	}
	if stored.Term != (logformat.Term{}) { // Finish has replaced the interim state
		stored.BaseBytes = 0
	}
	return h.LSN, min(stored.BaseBytes, uint64(h.LSN-b.first)+1), it.Error()
}

// trimStored deletes the stored facts, and the entries that the backup no longer has. It notes where the remaining logs end.
func (b *Rebuild) trimStored(it *storage.Iter) error {
	remove := func(lo, hi []byte) {
		if it.SeekGE(lo) && bytes.Compare(it.Key(), hi) < 0 {
			b.batch.DeleteRange(lo, hi)
		}
	}
	logs, facts := storage.LogPartitionRange(b.p)
	files, _ := storage.ColumnFileRange(b.p)
	remove(facts, logformat.IndexKey(b.p, b.first))
	remove(logformat.IndexKey(b.p, ^logformat.LSN(0)), files)
	b.trimStoredFiles(it)
	for from := logs; it.SeekGE(from) && bytes.Compare(it.Key(), facts) < 0; {
		_, s, _, ok := storage.ParseLogKey(it.Key())
		if !ok {
			return fault.New(fault.Corrupted, "partition %d: unexpected key %x in the log", b.p, it.Key())
		}
		lo, hi := storage.LogRange(b.p, s)
		from = hi
		last, err := headerBefore(it, lo, hi)
		if err != nil {
			return err
		}
		start := b.starts[s]
		if b.cat.Dropped(s) || last.End() <= start {
			remove(lo, hi)
			continue
		}
		b.ends[s] = last.End()
		// A log may start within a batch, which then stays.
		edge, err := headerBefore(it, lo, storage.LogKey(b.p, s, start))
		if err != nil {
			return err
		}
		if edge.End() > start {
			start = edge.Base
		}
		remove(lo, storage.LogKey(b.p, s, start))
	}
	return it.Error()
}

// headerBefore returns the header of the last batch in a range of keys, or a zero header if there is none.
func headerBefore(it *storage.Iter, lo, hi []byte) (h logformat.Header, err error) {
	if !it.SeekLT(hi) || bytes.Compare(it.Key(), lo) < 0 {
		return h, it.Error()
	}
	head := it.Head()
	if err := it.Error(); err != nil {
		return h, err
	}
	err = h.Decode(head)
	return h, err
}

// Pause makes the entries durable without finishing the replica. Only Close may be called afterwards.
func (b *Rebuild) Pause() error {
	if err := b.complete(); err != nil {
		return err
	}
	b.setProgress()
	return b.store.Commit(b.batch, true)
}
