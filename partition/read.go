package partition

import (
	"cmp"
	"context"
	"errors"
	"math"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/recordbatch"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	"github.com/millrace/millrace/partition/sealing"
	"github.com/millrace/millrace/storage"
)

// extent returns what may be read of a stream from an offset on.
func (h *Host) extent(p ids.PartitionID, s ids.StreamID, from ids.Offset) (x replica.Extent, err error) {
	hd := h.slot(p)
	if hd == nil {
		return x, fault.New(fault.NotPrimary, "partition %d is not on this node; retry", p)
	}
	hd.mu.Lock()
	defer hd.mu.Unlock()
	if err := hd.r.Readable(); err != nil {
		return x, err
	}
	return hd.r.Extent(s, from), nil
}

// Read hands the committed batches of a stream to fn, in order, from the one that holds `from`, or the first one that is
// there above it, until about maxBytes of payloads were handed out (0: no bound; one batch always is), the committed end is reached, or fn
// returns false or an error, which Read returns. A batch and its payload are valid during fn only, and must not be
// changed. Every payload's checksum is verified. It works on the primary and on in-sync followers, which may lag behind
// by a tick.
//
// Errors: NotPrimary when the partition isn't here; Unavailable when it isn't in sync; NotFound when the stream is dropped meanwhile;
// ReasonDamaged at a damaged batch that cannot be repaired within a few seconds. Archived batches are waited for, and can fail
// with ReasonArchiveUnavailable or ReasonArchiveDamaged.
func (h *Host) Read(p ids.PartitionID, stream ids.StreamID, from ids.Offset, maxBytes int, fn func(*logformat.Batch) (more bool, err error)) error {
	return (&scan{h: h, Cursor: logformat.Cursor{Partition: p, Stream: stream, Next: from}, left: maxBytes, fn: fn}).run(false)
}

// ReadTicks is Read without a bound on bytes, up to the last batch with a tick <= maxTick. It rebuilds a sealed batch only if fn calls Raw.
func (h *Host) ReadTicks(p ids.PartitionID, stream ids.StreamID, from ids.Offset, maxTick ids.Tick, fn func(*logformat.Batch) (more bool, err error)) error {
	return h.ReadForView(0, p, stream, from, maxTick, fn)
}

// ReadForView is ReadTicks for a view, which still receives the records that were erased after its creation.
func (h *Host) ReadForView(view ids.StreamID, p ids.PartitionID, stream ids.StreamID, from ids.Offset, maxTick ids.Tick, fn func(*logformat.Batch) (more bool, err error)) error {
	if maxTick == 0 {
		return nil
	}
	return (&scan{h: h, Cursor: logformat.Cursor{Partition: p, Stream: stream, Next: from}, maxTick: maxTick, fn: fn, lazy: true, view: view, trims: view != 0}).run(false)
}

// scan is a read under way.
type scan struct {
	logformat.Cursor
	h        *Host
	first    ids.Offset // where it begins
	left     int        // bytes; maxInt: no bound
	maxTick  ids.Tick
	fn       func(*logformat.Batch) (bool, error)
	batch    logformat.Batch
	finished bool
	aborted  bool // fn has returned an error
	kept     bool // the batches come from memory

	view  ids.StreamID // see ReadForView; 0 for other readers
	masks logformat.Masks
	trims bool       // the records below start are hidden
	start ids.Offset // of the log

	rebuilt      *sealing.Rebuilt // the last batches that were rebuilt
	archivedFile []byte           // the tiering.Block.File of the batches that are being read
	lazy         bool             // sealed batches are rebuilt by Batch.Raw

	ctx  context.Context // ends a wait for the archive; nil: only the host's stop does
	to   ids.Offset      // no batch from here on is delivered or prefetched; 0: no bound
	wake func()          // if set, the read does not wait for the archive; see ReadReady
}

// run reads from memory, the disk and the archive, whichever has the next offset. With all, records that retention has removed are an error.
func (s *scan) run(all bool) error {
	h, p, stream := s.h, s.Partition, s.Stream
	if s.left <= 0 {
		s.left = math.MaxInt
	}
	var stop ids.Offset     // the committed end at the beginning
	var repeated ids.Offset // 1 + the offset that was last read again after a repair
	for first := true; ; first = false {
		x, err := h.extent(p, stream, s.Next)
		if err != nil {
			return err
		}
		if s.masks = x.Masks; s.view != 0 {
			s.masks = x.Masks.For(s.view)
		}
		if first {
			stop = x.End
		}
		if all && s.Next < x.Start {
			return fault.New(fault.NotFound, "partition %d: retention has removed records %d to %d", p, s.Next, x.Start-1).WithReason(ReasonRemoved)
		}
		s.Next, s.start = max(s.Next, x.Start), x.Start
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
		case len(x.Recent) > 0:
			err = s.memory(x.Recent, stop)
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

// awaitRepair is Host.awaitRepair for the readers that may wait. Views and Kafka fetches share their goroutines, and retry by themselves.
func (s *scan) awaitRepair(err error) error {
	if s.view != 0 || s.wake != nil {
		return err
	}
	return s.h.awaitRepair(cmp.Or(s.ctx, s.h.stopCtx), err)
}

// give hands out one batch, whose stored payload it receives.
func (s *scan) give(h *logformat.Header, payload []byte) error {
	if s.maxTick != 0 && h.Tick > s.maxTick || s.to != 0 && h.Base >= s.to {
		s.finished = true
		return nil
	}
	h.FillBatch(&s.batch, payload)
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
	if s.trims {
		if err := s.batch.HideBelow(s.start); err != nil {
			return err
		}
	}
	s.Next = h.End()
	s.left -= int(h.PayloadLen)
	s.batch.Kept = s.kept
	more, err := s.fn(&s.batch)
	s.aborted = err != nil
	s.finished = !more || s.left <= 0 || s.to != 0 && s.Next >= s.to
	return err
}

// rebuild sets the payload of s.batch, which is sealed.
func (s *scan) rebuild(h *logformat.Header) (err error) {
	b := &s.batch
	if b.Payload = s.rebuilt.Payload(h.Base, b.CRC); b.Payload == nil {
		head, file := *h, s.archivedFile
		b.Rebuild = func() (_ []byte, err error) {
			if file != nil {
				s.rebuilt, err = s.h.rebuildArchived(file, &head, b.CRC)
			} else {
				s.rebuilt, err = s.h.rebuildLatest(&head, b.CRC)
			}
			if err != nil && s.lazy {
				return s.restored(&head, err)
			}
			return s.rebuilt.Payload(head.Base, b.CRC), err
		}
		if s.lazy {
			return nil
		}
		b.Payload, err = b.Rebuild()
		b.Rebuild = nil
	}
	return err
}

// restored returns the records of a batch that could not be rebuilt, if a repair has unsealed it. fn has the batch, so the scan cannot go back.
func (s *scan) restored(head *logformat.Header, cause error) ([]byte, error) {
	if err := s.awaitRepair(cause); err != nil && !errors.Is(err, errResealed) {
		return nil, err
	}
	now := *head
	payload, _ := logformat.ReadPayload(s.h.store, &now) // the next read reports an error
	if payload == nil || now.Form == logformat.Sealed {
		return nil, errResealed
	}
	var b logformat.Batch
	if now.FillBatch(&b, payload); b.Kafka {
		return recordbatch.AppendUncompressed(nil, b.Payload, nil)
	}
	return b.Raw(nil)
}

// memory hands out batches that are in memory. They were checked when they came, and haven't been on the disk since.
func (s *scan) memory(entries []replica.RecentBatch, stop ids.Offset) error {
	s.kept = true
	for _, e := range entries {
		if s.finished || e.Base >= stop {
			break
		}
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
	it, err := s.h.store.Iter(lo, hi)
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
			err = s.h.damaged(s.h.slot(s.Partition), err)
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
	now, err := s.h.extent(s.Partition, s.Stream, s.Next)
	if err != nil {
		return fault.KindOf(err) != fault.Corrupted // the replica was removed, or is being copied again
	}
	return now.Local > x.Local || now.End < x.End
}

// unexpected returns the error for the batch at s.Next, which is damaged, or missing if cause is nil. It returns nil if the read does not need the
// batch, or the log begins after its start offset.
func (s *scan) unexpected(x replica.Extent, cause error) error {
	if cause != nil && s.maxTick == 0 { // saves a scan of the index
		return logformat.DamageAt(s.Stream, s.Next, cause)
	}
	head, err := s.IndexedHeader(s.h.store)
	switch {
	case head.LSN != 0 && s.maxTick != 0 && head.Tick > s.maxTick:
		s.finished = true
		return nil
	case head.LSN == 0 && err == nil && cause == nil && s.Next == x.Start:
		return nil
	}
	return logformat.DamageAt(s.Stream, s.Next, cmp.Or[error](cause, logformat.ErrMissing))
}

// End returns the extent of a stream's log; zero when the partition has nothing of it. Errors as Read, but not Corrupted
// for single batches.
func (h *Host) End(p ids.PartitionID, stream ids.StreamID) (replica.LogEnd, error) {
	hd := h.slot(p)
	if hd == nil {
		return replica.LogEnd{}, fault.New(fault.NotPrimary, "partition %d is not on this node; retry", p)
	}
	hd.mu.Lock()
	defer hd.mu.Unlock()
	if err := hd.r.Readable(); err != nil {
		return replica.LogEnd{}, err
	}
	return hd.r.End(stream), nil
}

// OffsetAtTime returns the offset of the first record that was appended at or after a time, in microseconds since the
// Unix epoch: that of its batch; the committed end when there is none. Errors as Read.
func (h *Host) OffsetAtTime(p ids.PartitionID, stream ids.StreamID, micros int64) (ids.Offset, error) {
	x, err := h.extent(p, stream, 0)
	if err != nil || x.Start == x.End {
		return x.End, err
	}
	at, err := h.search(p, stream, x.Start, x.End, func(b *logformat.Header) bool { return b.TimeMicros >= micros })
	return at.Base, err
}

func (h *Host) tieredLog(p ids.PartitionID, s ids.StreamID) (replica.LogState, error) {
	hd := h.slot(p)
	if hd == nil {
		return replica.LogState{}, fault.New(fault.NotPrimary, "partition %d is not on this node; retry", p)
	}
	return hd.Log(s)
}
