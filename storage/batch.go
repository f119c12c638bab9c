package storage

import (
	"bytes"
	"encoding/binary"

	"github.com/cockroachdb/pebble/v2"

	"github.com/millrace/millrace/internal/fault"
)

// MaxBatchBytes bounds a batch. It is far above what one commit should hold: a batch is in memory two or three times
// while it is committed.
const MaxBatchBytes = 1 << 30

// maxRetainedBatch is the largest buffer that Reset keeps, so that one writer that reuses its batch doesn't allocate
// and clear it anew each time.
const maxRetainedBatch = 16 << 20

// Batch collects writes that are committed together or not at all. Writes apply in the order they were added. It isn't
// safe for concurrent use. After Commit, successful or not, Reset it or Close it.
type Batch struct {
	s         *Store
	b         *pebble.Batch
	deletes   int        // deletions among the writes
	ranges    []keyRange // deleted, in a log store
	err       error
	committed bool
	isOwed    bool
	run       *stagedRun // see SetRun; may be nil

	// large are values that go to value files. They are written by Prepare, or Commit; in a state store they are already.
	large      []largeWrite
	largeBytes int
	prepared   bool
	replaces   bool // or deletes what may have been in one
}

// NewBatch returns an empty batch of this store.
func (s *Store) NewBatch() *Batch {
	return &Batch{s: s, b: s.db.NewBatch(pebble.WithMaxRetainedSizeBytes(maxRetainedBatch))}
}

// NewBatchOf is NewBatch for some bytes of writes, about, which saves a large batch growing piece by piece.
func (s *Store) NewBatchOf(bytes int) *Batch {
	if bytes >= roomyBatch && bytes <= maxRetainedBatch {
		if b, ok := s.roomy.Get().(*pebble.Batch); ok && cap(b.Repr()) >= bytes {
			return &Batch{s: s, b: b}
		}
		bytes = min(bytes+bytes/2, maxRetainedBatch) // for the next one too; what isn't written takes no memory
	}
	// WithInitialSizeBytes would do nothing for a batch that Pebble uses again.
	return &Batch{s: s, b: s.db.NewBatchWithSize(min(max(bytes, 1<<10), MaxBatchBytes/2), pebble.WithMaxRetainedSizeBytes(maxRetainedBatch))}
}

// roomyBatch is from how many bytes on the memory of a state store's batch is kept for the next large one. Pebble would give it to whoever comes next,
// mostly for a few bytes.
const roomyBatch = 1 << 20

// fits keeps a batch within its bound; Pebble panics beyond its own. Commit returns the error.
func (b *Batch) fits(n int) bool {
	if b.err == nil && b.Len()+n+32 > MaxBatchBytes {
		b.err = fault.New(fault.TooLarge, "storage: a batch exceeds %d bytes; commit smaller batches", MaxBatchBytes)
	}
	return b.err == nil
}

// Owed says that others have been promised these writes, or wait for them: until Reset they are taken down to half of Options.ReserveBytes. What is owed must be bounded, and far less than that.
func (b *Batch) Owed() { b.isOwed = true }

func (b *Batch) urgency() urgency {
	switch {
	case b.deletes == b.Count():
		return deletions
	case b.isOwed:
		return owed
	}
	return ordinary
}

// Set makes key hold value. It copies both.
func (b *Batch) Set(key, value []byte) {
	if b.s.kind == kindState && b.s.liesApart(key, len(value)) {
		b.setWritten(key, nil, value)
		return
	}
	b.replaces = b.replaces || isLogKey(key)
	k, v := b.SetDeferred(len(key), len(value))
	copy(k, key)
	copy(v, value)
}

// SetDeferred adds a Set whose key and value the caller writes into the returned slices before the next call on b,
// saving the copy that Set would make.
func (b *Batch) SetDeferred(keyLen, valueLen int) (key, value []byte) {
	if !b.fits(keyLen + valueLen) {
		return make([]byte, keyLen), make([]byte, valueLen)
	}
	op := b.b.SetDeferred(keyLen, valueLen)
	return op.Key, op.Value
}

// SetParts is a Set whose value is head and payload, one behind the other. A large payload in a stream's log isn't copied: it must stay as
// it is until the batch was committed, Reset or closed. Nor is it checked when it is read: who needs that has a checksum in head.
func (b *Batch) SetParts(key, head, payload []byte) { b.setParts(key, head, payload, false) }

// SetReplica is SetParts for a value that is read from another node, as long as that is there: see pageCache.
func (b *Batch) SetReplica(key, head, payload []byte) { b.setParts(key, head, payload, true) }

func (b *Batch) setParts(key, head, payload []byte, replica bool) {
	apart := b.s.liesApart(key, len(payload)) && len(head) <= maxHead
	if apart && b.s.kind == kindState {
		b.setWritten(key, head, payload)
		return
	}
	if !apart || !b.fits(len(key)+len(head)+len(payload)) {
		k, v := b.SetDeferred(len(key), len(head)+len(payload))
		copy(k, key)
		copy(v[copy(v, head):], payload)
		return
	}
	w := b.s.values.reserve(b.large, len(payload))
	w.value, w.replica = payload, replica
	w.ref = reference{place: place{w.file.number, w.offset, w.length}, head: head}
	b.large, b.largeBytes, b.prepared = append(b.large, w), b.largeBytes+len(payload), false
	b.refer(key, &w)
}

// setWritten is a Set whose value goes to a value file at once.
func (b *Batch) setWritten(key, head, payload []byte) {
	if isRowBlockKey(key) {
		size := len(head) + len(payload)
		if p := b.s.Place(key, size, func(dst []byte) { copy(dst[copy(dst, head):], payload) }); p != nil {
			b.SetPlaced(key, p)
			p.Drop()
			return
		}
		k, v := b.SetDeferred(len(key), size)
		copy(k, key)
		copy(v[copy(v, head):], payload)
		return
	}
	v := b.SetLong(key, len(head)+len(payload))
	v.Add(head)
	v.Add(payload)
	v.End()
}

// refer adds what stands for a value in a value file: under its key its place and what comes with that, and whose it is under the place.
func (b *Batch) refer(key []byte, w *largeWrite) {
	w.from = b.b.Len()
	at := w.ref.place
	if b.s.kind == kindState {
		k, v := b.SetDeferred(len(key), stateRefLen)
		copy(k, key)
		w.ref.appendTo(v[:0], b.s.values.later.seal.Load())
	} else {
		k, v := b.SetDeferred(len(key), refLen+len(w.ref.head))
		copy(k, key)
		copy(v[len(at.append(v[:0], refVersion)):], w.ref.head)
	}
	k, v := b.SetDeferred(placeKeyLen, 4+len(key))
	appendPlaceKey(k[:0], at.file, at.offset)
	binary.LittleEndian.PutUint32(v, uint32(at.length))
	copy(v[4:], key)
	w.to = b.b.Len()
}

// liesApart tells whether a value of so many bytes goes to a value file.
func (s *Store) liesApart(key []byte, length int) bool {
	if length < s.values.least {
		return false
	}
	if s.kind == kindState {
		return isBlockKey(key)
	}
	return isLogKey(key) || isColumnFileKey(key)
}

// Delete removes key, which needn't be there.
func (b *Batch) Delete(key []byte) {
	if !b.fits(len(key)) {
		return
	}
	copy(b.b.DeleteDeferred(len(key)).Key, key)
	b.deletes++
}

// DeleteRange removes all keys from lo, inclusive, to hi, exclusive.
func (b *Batch) DeleteRange(lo, hi []byte) {
	if !b.fits(len(lo) + len(hi)) {
		return
	}
	op := b.b.DeleteRangeDeferred(len(lo), len(hi))
	copy(op.Key, lo)
	copy(op.Value, hi)
	b.deletes++
	if b.s.kind == kindState {
		b.replaces = b.replaces || b.s.values.any()
	} else if bytes.Compare(lo, hi) < 0 {
		b.ranges = append(b.ranges, keyRange{bytes.Clone(lo), bytes.Clone(hi)})
	}
}

// Reclaim has a log store free the space of values that were replaced in a range, as it does for deleted ranges. It writes nothing.
func (b *Batch) Reclaim(lo, hi []byte) {
	b.ranges = append(b.ranges, keyRange{bytes.Clone(lo), bytes.Clone(hi)})
	b.s.values.replaced.Store(true)
}

// Len is the size of the batch as it will be written, in bytes.
func (b *Batch) Len() int {
	if b.run != nil {
		return b.b.Len() + b.largeBytes + b.run.size()
	}
	return b.b.Len() + b.largeBytes
}

// Large is the size of the values that go to files of their own, in bytes: what Store.Prepare has to do.
func (b *Batch) Large() int { return b.largeBytes }

// Count is the number of writes in the batch.
func (b *Batch) Count() int {
	if b.run != nil {
		return int(b.b.Count()) + b.run.Len
	}
	return int(b.b.Count())
}

// Reset empties the batch for reuse and keeps its memory up to 16 MiB.
func (b *Batch) Reset() {
	if b.committed && b.err != nil {
		// Pebble may still hold the memory of a batch whose commit failed.
		b.b = b.s.db.NewBatch(pebble.WithMaxRetainedSizeBytes(maxRetainedBatch))
	} else {
		b.b.Reset()
	}
	b.deletes, b.ranges, b.err, b.committed, b.isOwed = 0, nil, nil, false, false
	b.settle()
}

// settle lets go of the large values and the run: they are committed, or never will be.
func (b *Batch) settle() {
	b.dropRun()
	if len(b.large) > 0 {
		b.s.values.settle(b.large)
	}
	clear(b.large)
	b.large, b.largeBytes, b.prepared, b.replaces = b.large[:0], 0, false, false
}

// Close gives the batch's memory back. Safe to call twice; no other call may follow.
func (b *Batch) Close() {
	if b.b == nil {
		return
	}
	switch {
	case b.committed && b.err != nil: // Pebble may still hold its memory
	case b.s.kind == kindState && b.b.Len() >= roomyBatch/2:
		b.b.Reset()
		b.s.roomy.Put(b.b)
	default:
		_ = b.b.Close() // fails only for what the batch isn't: indexed, or being committed
	}
	b.b = nil
	b.settle()
}
