package partition

import (
	"cmp"
	"context"
	"errors"
	"math"

	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/recordbatch"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	"github.com/millrace/millrace/partition/sealing"
	"github.com/millrace/millrace/partition/tiering"
	"github.com/millrace/millrace/storage"
)

// Reader reads and searches the committed logs of this node, whether their batches are in memory, on disk, sealed or archived. It has no
// state or lock of its own. It copies a log's extent under the replica's lock, and does its I/O without that lock.
type Reader struct {
	replicas *replicaTable
	store    *storage.Store
	tier     *tiering.Tier
	rebuilt  *rebuiltCache
	stopCtx  context.Context // ends when the host stops
}

// Read passes the replicated batches that a cursor selects to fn, and advances the cursor. It returns at the cursor's bounds, at the offset where
// the log ended when it began, or when fn returns false or an error. The cursor does not pass a batch for which fn has failed.
//
// A batch and its payload are valid only during fn, and must not be changed. Every payload's checksum is verified. Read works on the primary
// and on in-sync followers, which may lag by a tick.
//
// Errors: those of fn; NotPrimary if the partition is not here; Unavailable if it is not in sync; NotFound if the stream is dropped meanwhile,
// or with ReasonRemoved; ReasonDamaged at a batch that cannot be repaired within a few seconds; ReasonArchiveUnavailable and
// ReasonArchiveDamaged at an archived batch.
func (rd *Reader) Read(c *logformat.Cursor, fn func(*logformat.Batch) (more bool, err error)) error {
	c.Blocked = false
	switch {
	case c.Isolation == logformat.Invisible:
		return rd.readInvisible(c, fn)
	case c.MaxTick == 0 || c.Next >= c.To:
		return nil
	}
	s := &scan{Cursor: *c, reader: rd, fn: fn, left: c.MaxBytes, reached: c.Next}
	err := s.run()
	c.Next, c.Blocked = s.reached, s.Blocked
	return err
}

// scan is one call of Read.
type scan struct {
	logformat.Cursor
	reader   *Reader
	fn       func(*logformat.Batch) (bool, error)
	first    ids.Offset // where it begins
	reached  ids.Offset // where the next read continues; Next can be further
	left     int        // of MaxBytes
	batch    logformat.Batch
	finished bool
	aborted  bool // fn has returned an error
	kept     bool // the batches come from memory

	masks    logformat.Masks
	later    logformat.Masks // those that do not apply to View
	extent   replica.Extent  // of the log, at the last look
	outcomes *outcomes       // for InOffsetOrder; nil before the first transaction

	recent []replica.RecentBatch // whose leases the scan holds
	lease  *buffer.Lease         // of the one that is being delivered

	rebuilt      *sealing.Rebuilt // the last batches that were rebuilt, whose lease the scan holds
	archivedFile []byte           // the tiering.Block.File of the batches that are being read
}

// run reads from memory, the disk and the archive, whichever has the next offset.
func (s *scan) run() error {
	p, stream := s.Partition, s.Stream
	if s.left <= 0 {
		s.left = math.MaxInt
	}
	var stop ids.Offset     // the committed end at the beginning
	var repeated ids.Offset // 1 + the offset that was last read again after a repair
	defer s.releaseRecent()
	defer s.releaseRebuilt()
	for first := true; ; first = false {
		x, err := s.look()
		if err != nil {
			return err
		}
		if s.masks = x.Masks; s.View != 0 {
			s.masks = x.Masks.For(s.View)
			s.later = x.Masks[len(s.masks):]
		}
		if first {
			stop = x.End
		}
		if s.FailIfRemoved && s.Next < x.Start {
			return fault.New(fault.NotFound, "partition %d: retention has removed records %d to %d", p, s.Next, x.Start-1).WithReason(ReasonRemoved)
		}
		s.Next, s.extent = max(s.Next, x.Start), x
		if first {
			s.first = s.Next
		}
		if s.Next >= stop || s.finished {
			return nil
		}
		switch {
		case x.End < stop:
			return fault.New(fault.NotFound, "partition %d: stream %d was dropped while it was being read", p, stream)
		case s.Next < x.Local:
			err = s.cold(x)
		case len(s.recent) > 0:
			err = s.memory(stop)
		default:
			err = s.disk(x, stop)
		}
		if err == nil {
			continue
		}
		if s.aborted || s.Next+1 == repeated {
			return err
		}
		if err = s.awaitRepair(err); err != nil && !errors.Is(err, errResealed) {
			return err
		}
		repeated = s.Next + 1
	}
}

// look returns the log's extent, and takes the batches from s.Next on that are in memory.
func (s *scan) look() (x replica.Extent, err error) {
	s.releaseRecent()
	err = s.reader.replicas.readable(s.Partition, func(r *replica.Replica) { x, s.recent = r.Extent(s.Stream), r.Recent(s.recent, s.Stream, s.Next) })
	return x, err
}

func (s *scan) releaseRecent() {
	for _, b := range s.recent {
		b.Lease.Release()
	}
	s.recent = s.recent[:0]
}

func (s *scan) releaseRebuilt() {
	if s.rebuilt != nil && s.rebuilt.Lease != nil {
		s.rebuilt.Lease.Release()
		s.rebuilt = nil
	}
}

// awaitRepair waits for a repair if the reader may block. Views and Kafka fetches share their goroutines, and retry by themselves.
func (s *scan) awaitRepair(err error) error {
	if s.View != 0 || s.Wake != nil {
		return err
	}
	return awaitRepair(cmp.Or(s.Context, s.reader.stopCtx), err)
}

// give hands out one batch, whose stored payload it receives.
func (s *scan) give(h *logformat.Header, payload []byte) error {
	switch {
	case h.Tick > s.MaxTick:
		s.finished = true
		return nil
	case h.Base >= s.To:
		s.finished, s.reached = true, s.To // retention has removed what preceded this batch
		return nil
	}
	if s.OnlyErased && !h.Flags.Has(logformat.FlagControl) && s.later.Of(h) == nil {
		s.Next, s.reached = h.End(), h.End()
		return nil
	}
	h.FillBatch(&s.batch, payload)
	s.batch.Visible, s.batch.Redundant = h.Base, s.extent.Redundant(h.Base)
	if h.Form == logformat.Sealed {
		if err := s.rebuild(h); err != nil {
			return err
		}
	}
	if masks := s.masks.Of(h); masks != nil {
		if err := masks.Hide(&s.batch); err != nil {
			return err
		}
	}
	if s.OnlyErased && !s.batch.Control {
		if err := s.later.Of(h).HideOthers(&s.batch); err != nil {
			return err
		}
	}
	if s.HideTrimmed {
		if err := s.batch.HideBelow(s.extent.Start); err != nil {
			return err
		}
	}
	s.Next = h.End()
	s.left -= int(h.PayloadLen)
	if s.batch.Kept, s.batch.Lease = s.kept, nil; s.kept {
		s.batch.Lease = s.lease
	}
	more, err := s.deliver(&s.batch)
	if s.aborted = err != nil; !s.aborted && !s.Blocked {
		s.reached = s.Next
	}
	s.finished = !more || s.left <= 0 || s.Next >= s.To
	return err
}

// rebuild sets the payload of s.batch, which is sealed.
func (s *scan) rebuild(h *logformat.Header) (err error) {
	b := &s.batch
	if b.Payload = s.rebuilt.Payload(h.Base, b.CRC); b.Payload == nil {
		head, file := *h, s.archivedFile
		b.Rebuild = func() (_ []byte, err error) {
			if s.releaseRebuilt(); file != nil {
				s.rebuilt, err = s.reader.rebuilt.rebuildArchived(file, &head, b.CRC)
			} else {
				s.rebuilt, err = s.reader.rebuildLatest(&head, b.CRC)
			}
			if err != nil && s.Lazy {
				return s.restored(&head, err)
			}
			return s.rebuilt.Payload(head.Base, b.CRC), err
		}
		if s.Lazy {
			return nil
		}
		b.Payload, err = b.Rebuild()
		b.Rebuild = nil
	}
	return err
}

// rebuildLatest is rebuiltCache.rebuildIn for a stub that was read at an earlier moment. It starts a repair if the file is damaged. Errors: also errResealed.
func (rd *Reader) rebuildLatest(head *logformat.Header, checksum uint32) (*sealing.Rebuilt, error) {
	if r := rd.rebuilt.get(head, checksum); r != nil {
		return r, nil
	}
	hd := rd.replicas.slot(head.Partition)
	snapshot := rd.store.Snapshot()
	defer snapshot.Close()
	now := *head
	if stub, _ := logformat.ReadPayload(snapshot, &now); stub == nil || now != *head { // the next read reports an error
		return nil, errResealed
	}
	r, err := rd.rebuilt.rebuildIn(snapshot, head, checksum)
	return r, hd.ReportDamage(err)
}

// restored returns the records of a batch that could not be rebuilt, if a repair has unsealed it. fn has the batch, so the scan cannot go back.
func (s *scan) restored(head *logformat.Header, cause error) ([]byte, error) {
	if err := s.awaitRepair(cause); err != nil && !errors.Is(err, errResealed) {
		return nil, err
	}
	now := *head
	payload, _ := logformat.ReadPayload(s.reader.store, &now) // the next read reports an error
	if payload == nil || now.Form == logformat.Sealed {
		return nil, errResealed
	}
	var b logformat.Batch
	if now.FillBatch(&b, payload); b.Kafka {
		return recordbatch.AppendUncompressed(nil, b.Payload, nil)
	}
	return b.Decompressed(nil)
}

// memory hands out batches that are in memory. They were checked when they came, and haven't been on the disk since.
func (s *scan) memory(stop ids.Offset) error {
	s.kept = true
	for _, e := range s.recent {
		if s.finished || e.Base >= stop {
			break
		}
		s.lease = e.Lease
		if err := s.give(e.Header, e.Payload); err != nil {
			return err
		}
	}
	return nil
}

// disk hands out batches from disk, up to the committed end as it was when x was taken.
func (s *scan) disk(x replica.Extent, stop ids.Offset) (err error) {
	s.kept = false
	end := min(x.End, stop)
	lo, hi := storage.LogKey(s.Partition, s.Stream, 0), storage.LogKey(s.Partition, s.Stream, end) // the first batch may begin below the log's start
	it, err := s.reader.store.Iter(lo, hi)
	if err != nil {
		return err
	}
	defer func() {
		_ = it.Close() // the loop has seen its error
		switch {
		case s.aborted || fault.KindOf(err) != fault.Corrupted:
		case s.moved(x):
			err = nil // the log was trimmed, dropped or moved away meanwhile
		default:
			err = s.reader.replicas.slot(s.Partition).ReportDamage(err)
		}
	}()
	for ok := s.Seek(it); ; ok = it.Next() {
		if ok && s.Next > s.first && it.ValueLen()-logformat.HeaderLen > s.left {
			s.finished = true // who asked for so much would have no room for it, and it is the reading that costs
			return nil
		}
		if !ok {
			return cmp.Or(it.Error(), logformat.DamageAt(s.Stream, s.Next, logformat.ErrMissing))
		}
		head, payload, err := s.Decode(it)
		if err != nil || head.Base > s.Next || head.End() <= s.Next {
			if s.moved(x) {
				return nil // if an eviction came first, the batches before this one are in the archive
			}
			if err := s.unexpected(x, err); err != nil || s.finished {
				return err
			}
		}
		if err := s.give(&head, payload); err == errResealed && s.Next < head.End() {
			return nil // the caller looks at the log again
		} else if err != nil {
			return err
		}
		if s.finished || s.Next >= end {
			return nil
		}
	}
}

// moved tells whether what was read isn't the log as it is now.
func (s *scan) moved(x replica.Extent) bool {
	now, err := s.reader.replicas.extent(s.Partition, s.Stream)
	if err != nil {
		return fault.KindOf(err) != fault.Corrupted // the replica was removed, or is being copied again
	}
	return now.Local > x.Local || now.End < x.End
}

// unexpected returns the error for the batch at s.Next, which is damaged, or missing if cause is nil. It returns nil if the read does not need the
// batch, or the log begins after its start offset.
func (s *scan) unexpected(x replica.Extent, cause error) error {
	if cause != nil && s.MaxTick == logformat.NoTickBound { // saves a scan of the index
		return logformat.DamageAt(s.Stream, s.Next, cause)
	}
	head, err := s.IndexedHeader(s.reader.store)
	switch {
	case head.LSN != 0 && head.Tick > s.MaxTick:
		s.finished = true
		return nil
	case head.LSN == 0 && err == nil && cause == nil && s.Next == x.Start:
		return nil
	}
	return logformat.DamageAt(s.Stream, s.Next, cmp.Or[error](cause, logformat.ErrMissing))
}

// OffsetAtTime returns the offset of the first batch that was appended at or after a time, in microseconds since the Unix epoch. It returns
// the committed end if there is none. Errors as Read.
func (rd *Reader) OffsetAtTime(p ids.PartitionID, stream ids.StreamID, micros int64) (ids.Offset, error) {
	x, err := rd.replicas.extent(p, stream)
	if err != nil || x.Start == x.End {
		return x.End, err
	}
	at, err := rd.search(p, stream, x.Start, x.End, func(b *logformat.Header) bool { return b.TimeMicros >= micros })
	return at.Base, err
}

// OffsetAfter returns the offset of the first batch that is stamped above a tick; the committed end when there is none. Errors as Read.
func (rd *Reader) OffsetAfter(p ids.PartitionID, stream ids.StreamID, tick ids.Tick) (ids.Offset, error) {
	x, err := rd.replicas.extent(p, stream)
	if err != nil || x.Start == x.End {
		return x.End, err
	}
	at, err := rd.search(p, stream, x.Start, x.End, func(b *logformat.Header) bool { return b.Tick > tick })
	return max(at.Base, x.Start), err
}
