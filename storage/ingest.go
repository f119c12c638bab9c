package storage

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"

	"github.com/millrace/millrace/storage/diskio"
)

// A large run of new keys is written as a finished table, which Pebble ingests. That table is durable at once, but its batch and all earlier
// ones are not. An undo record is therefore ingested with it, and the batch deletes that record. See "Ingestion" in DESIGN.md.

// Run is a sequence of writes in strictly ascending order of their keys.
type Run struct {
	Prefix []byte // precedes each key
	Len    int    // the number of writes
	Bytes  int    // of their keys and values, without the prefix
	// Paced is set if Entry limits the rate of the work. Ingestion, which leaves none to the background, is then also used for a smaller run.
	Paced bool
	// Entry returns a write. It is called repeatedly, until the batch has been committed, reset or closed.
	Entry func(i int) (key, value []byte, deleted bool)
}

// runEntryBytes bounds what a write needs in a batch besides its key and its value.
const runEntryBytes = 8

// pacedShare is the part of IngestBytes, as 1/pacedShare, from which a paced run is ingested.
const pacedShare = 8

// size returns the bytes that the run needs in a batch.
func (r *Run) size() int { return r.Bytes + r.Len*(len(r.Prefix)+runEntryBytes) }

// span returns the range from one write to another, including both.
func (r *Run) span(first, last int) keyRange {
	lo, _, _ := r.Entry(first)
	hi, _, _ := r.Entry(last)
	return keyRange{slices.Concat(r.Prefix, lo), slices.Concat(r.Prefix, hi, []byte{0})}
}

// ingestion is the state of a store's ingestions.
type ingestion struct {
	allowed atomic.Bool
	least   int   // see Options.IngestBytes; 0 if nothing may be ingested
	window  int64 // the bytes of runs after which the memtables are flushed
	options sstable.WriterOptions
	staged  atomic.Uint64 // counts the staged tables, to name them

	// mu is locked from an ingestion until its batch has been applied. Snapshots are taken with a read lock, so they have both or neither.
	mu        sync.RWMutex
	last      uint64 // the number of the newest undo record
	unflushed int64  // bytes of runs since they last caused a flush
}

// ingestWindow is the volume of runs, in memtables, that a crash can undo. Runs do not fill the memtables, so nothing else would flush them.
const ingestWindow = 4

// AllowIngestion lets a state store ingest runs. Release 0.4 would not undo them after a crash, so the node first calls MarkUpgraded.
func (s *Store) AllowIngestion() { s.ingest.allowed.Store(s.kind == kindState) }

// IngestBytes returns the size from which SetRun ingests a run, or 0 if it never does.
func (s *Store) IngestBytes() int {
	if !s.ingest.allowed.Load() {
		return 0
	}
	return s.ingest.least
}

// stagedRun is a run whose table has been written, but is not part of the store yet.
type stagedRun struct {
	Run
	path   string
	bounds keyRange // of the table
}

// SetRun adds the writes of a run. It is much cheaper than Set if the run is large, and the store has no key between its first and its last.
//
// Until Commit returns, nothing else may write to that range, in this batch or in another. Readers without a snapshot may see the run before
// the rest of the batch. The keys must not be those of blocks, whose values may belong in value files.
func (b *Batch) SetRun(r Run) {
	if r.Len == 0 || !b.fits(r.size()) {
		return
	}
	if least := b.s.IngestBytes(); least > 0 && (r.Bytes >= least || r.Paced && r.Bytes >= least/pacedShare) && b.run == nil {
		if b.run = b.s.stageRun(r); b.run != nil {
			return
		}
	}
	b.addRun(r)
}

// addRun adds a run as ordinary writes.
func (b *Batch) addRun(r Run) {
	var whole []byte
	for i := range r.Len {
		key, value, deleted := r.Entry(i)
		if deleted {
			whole = append(append(whole[:0], r.Prefix...), key...)
			b.Delete(whole)
			continue
		}
		k, v := b.SetDeferred(len(r.Prefix)+len(key), len(value))
		copy(k[copy(k, r.Prefix):], key)
		copy(v, value)
	}
}

// stageRun writes the table of a run. It returns nil if the run must be written in the ordinary way, which reports any failure of the disk.
func (s *Store) stageRun(r Run) *stagedRun {
	if s.enter() != nil {
		return nil
	}
	defer s.leave()
	if s.Healthy() != nil || s.space.admit(int64(r.size()), ordinary) != nil || !s.isEmpty(r.span(0, r.Len-1)) {
		return nil
	}
	first, last := -1, -1
	path, err := s.stageTable(func(w *sstable.Writer) error {
		whole := slices.Clone(r.Prefix)
		for i := range r.Len {
			key, value, deleted := r.Entry(i)
			if deleted { // the range is empty
				continue
			}
			if last = i; first < 0 {
				first = i
			}
			whole = append(whole[:len(r.Prefix)], key...)
			if err := w.Set(whole, value); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil || first < 0 {
		s.removeStaged(path)
		return nil
	}
	return &stagedRun{Run: r, path: path, bounds: r.span(first, last)}
}

// isEmpty reports whether a range is known to have no keys.
func (s *Store) isEmpty(span keyRange) bool {
	it, err := s.db.NewIter(&pebble.IterOptions{LowerBound: span.lo, UpperBound: span.hi})
	if err != nil {
		return false
	}
	found := it.First()
	return it.Close() == nil && !found
}

// dropRun removes the table of a run that has not been ingested.
func (b *Batch) dropRun() {
	if b.run != nil && b.s.enter() == nil { // after Close, the next process removes it
		b.s.removeStaged(b.run.path)
		b.s.leave()
	}
	b.run = nil
}

// applyWithRun ingests a batch's run, and then applies its other writes.
func (s *Store) applyWithRun(b *Batch) error {
	in, run := &s.ingest, b.run
	b.run = nil
	in.mu.Lock()
	defer in.mu.Unlock()
	in.last++
	if s.ingestRun(run, in.last) != nil { // nothing has changed: the disk is frozen, or a neighboring table is damaged
		b.addRun(run.Run)
		if b.err != nil {
			return b.err
		}
		return s.db.Apply(b.b, pebble.NoSync)
	}
	// Deleting number 0 too makes the flushed tables of these deletions overlap. Pebble would otherwise see no need to compact them.
	err := cmp.Or(b.b.Set(ingestedKey, binary.BigEndian.AppendUint64(nil, in.last), nil), b.b.Delete(undoKey(0), nil), b.b.Delete(undoKey(in.last), nil))
	if err == nil {
		err = s.db.Apply(b.b, pebble.NoSync)
	}
	if err != nil {
		s.disk.freeze(err) // later commits could depend on the run, which the next start undoes
		return err
	}
	if in.unflushed += int64(run.Bytes); in.unflushed >= in.window {
		in.unflushed = 0
		_, err = s.db.AsyncFlush()
	}
	return err
}

// ingestRun ingests a run's table together with its undo record.
func (s *Store) ingestRun(run *stagedRun, number uint64) error {
	// The record has the bounds of the table, not those of the run. Only between these does Pebble first flush the deletions that have emptied
	// the range, so beyond them a crash can bring keys back.
	record := slices.Concat(binary.AppendUvarint(nil, uint64(len(run.bounds.lo))), run.bounds.lo, run.bounds.hi)
	undo, err := s.stageTable(func(w *sstable.Writer) error { return w.Set(undoKey(number), record) })
	if err == nil {
		err = s.db.Ingest(context.Background(), []string{run.path, undo})
	}
	if err != nil {
		s.removeStaged(run.path, undo)
	}
	return err
}

// ingestedKey has the number of the last undo record that a batch has deleted. Damage to the tables of such records then does not matter.
var ingestedKey = []byte{prefixIngested}

// readIngested sets ingestion.last to the stored number, if there is one.
func (s *Store) readIngested() error {
	stored, closer, err := s.db.Get(ingestedKey)
	switch {
	case errors.Is(err, pebble.ErrNotFound):
		return nil
	case isDamage(err):
		s.ingest.least = 0 // if the number became readable again, it could hide new records
		return nil
	case err != nil:
		return err
	}
	if len(stored) == 8 {
		s.ingest.last = binary.BigEndian.Uint64(stored)
	}
	return closer.Close()
}

// undoIngestions deletes the runs whose batches were lost in a crash. The deletions need no flush, because they take the records with them.
// An ingestion that reuses a record's number overlaps its deletion, and so waits for that flush.
func (s *Store) undoIngestions() error {
	if err := cmp.Or(s.removeAllStaged(), s.readIngested()); err != nil {
		return err
	}
	it, err := s.db.NewIter(&pebble.IterOptions{LowerBound: undoKey(s.ingest.last + 1), UpperBound: []byte{prefixUndo + 1}})
	if err != nil {
		return err
	}
	b := s.db.NewBatch()
	defer b.Close()
	for ok := it.First(); ok && err == nil; ok = it.Next() {
		var record []byte
		if record, err = it.ValueAndErr(); err != nil {
			break
		}
		from, to, valid := cutBytes(record)
		if !valid || bytes.Compare(from, to) >= 0 {
			err = diskio.Corrupted("the undo record %x of an ingested table cannot be decoded", it.Key())
			break
		}
		err = cmp.Or(b.DeleteRange(from, to, nil), b.Delete(it.Key(), nil))
	}
	if err = cmp.Or(err, it.Close()); isDamage(err) {
		return diskio.Corrupted("the undo records of the ingested tables in %s cannot be read: %v", s.dir, diskio.FirstLine(err))
	}
	if err != nil || b.Empty() {
		return err
	}
	return s.db.Apply(b, pebble.NoSync)
}

// appendChanges appends the run's writes in the encoding of Changes.
func (r *Run) appendChanges(dst []byte) []byte {
	for i := range r.Len {
		key, value, deleted := r.Entry(i)
		kind := pebble.InternalKeyKindSet
		if deleted {
			kind = pebble.InternalKeyKindDelete
		}
		dst = binary.AppendUvarint(append(dst, byte(kind)), uint64(len(r.Prefix)+len(key)))
		if dst = append(append(dst, r.Prefix...), key...); !deleted {
			dst = append(binary.AppendUvarint(dst, uint64(len(value))), value...)
		}
	}
	return dst
}
