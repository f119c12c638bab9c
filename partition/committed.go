package partition

import (
	"cmp"
	"context"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
)

// ReadRecords is ReadTicks from the start, for who wants the records as SQL has them: those of a transaction come at the marker that commits it, with
// their own offsets and the marker's tick, and markers and what was aborted don't come at all.
func (h *Host) ReadRecords(p ids.PartitionID, stream ids.StreamID, maxTick ids.Tick, fn func(*logformat.Batch) (more bool, err error)) error {
	_, err := h.readRecords(p, stream, 0, maxTick, false, fn)
	return err
}

// ReadRecordsFrom is ReadRecords from the batch at an offset on, and returns where to go on. A transaction comes whole: where fn doesn't want more, it ends
// behind it. If retention has removed what is at the offset the error has ReasonRemoved. A sealed batch may lack its payload until fn calls Raw.
func (h *Host) ReadRecordsFrom(p ids.PartitionID, stream ids.StreamID, from ids.Offset, maxTick ids.Tick, fn func(*logformat.Batch) (more bool, err error)) (next ids.Offset, err error) {
	return h.readRecords(p, stream, from, maxTick, true, fn)
}

func (h *Host) readRecords(p ids.PartitionID, stream ids.StreamID, from ids.Offset, maxTick ids.Tick, all bool, fn func(*logformat.Batch) (more bool, err error)) (next ids.Offset, err error) {
	next = from
	if maxTick == 0 {
		return next, nil
	}
	s := &scan{h: h, Cursor: logformat.Cursor{Partition: p, Stream: stream, Next: from}, maxTick: maxTick, lazy: all, trims: true}
	s.fn = func(b *logformat.Batch) (more bool, err error) {
		end := b.BaseOffset + ids.Offset(b.Count) // a transaction's batches come in b's memory
		switch {
		case b.Committed:
			enough := false
			more, err = h.readTransaction(p, stream, b, true, func(b *logformat.Batch) (bool, error) {
				more, err := fn(b)
				enough = enough || !more
				return true, err
			})
			more = more && !enough
		case b.Control, b.Transactional:
			more = true
		default:
			more, err = fn(b)
		}
		if err == nil {
			next = end
		}
		return more, err
	}
	err = s.run(all)
	return next, err
}

// OffsetAfter returns the offset of the first batch that is stamped above a tick; the committed end when there is none. Errors as Read.
func (h *Host) OffsetAfter(p ids.PartitionID, stream ids.StreamID, tick ids.Tick) (ids.Offset, error) {
	x, err := h.extent(p, stream, 0)
	if err != nil || x.Start == x.End {
		return x.End, err
	}
	at, err := h.search(p, stream, x.Start, x.End, func(b *logformat.Header) bool { return b.Tick > tick })
	return max(at.Base, x.Start), err
}

// readTransaction hands out the batches of the transaction that a marker commits. trims is scan.trims.
func (h *Host) readTransaction(p ids.PartitionID, stream ids.StreamID, marker *logformat.Batch, trims bool, fn func(*logformat.Batch) (more bool, err error)) (more bool, err error) {
	more = true
	s := &scan{h: h, Cursor: logformat.Cursor{Partition: p, Stream: stream, Next: marker.First}, to: marker.BaseOffset, trims: trims}
	s.fn = func(b *logformat.Batch) (bool, error) {
		if b.BaseOffset >= marker.BaseOffset {
			return false, nil
		}
		if !b.Transactional || b.Control || b.ProducerID != marker.ProducerID {
			return true, nil
		}
		b.Tick = marker.Tick
		var err error
		more, err = fn(b)
		return more, err
	}
	err = s.run(false)
	return more, err
}

// ReadStable is Read for who wants committed records in the order of their offsets. It ends where the oldest open transaction begins: then waits is true, and
// more can be read once LogEnd.Stable has risen. A batch whose records don't count, as it is a marker or was aborted, comes with counts false.
func (h *Host) ReadStable(p ids.PartitionID, stream ids.StreamID, from ids.Offset, maxBytes int, fn func(b *logformat.Batch, counts bool) (more bool, err error)) (waits bool, err error) {
	return h.ReadStableReady(p, stream, from, maxBytes, nil, fn)
}

// ReadStableReady is ReadStable that, like ReadReady, does not wait for the archive, unless wake is nil.
func (h *Host) ReadStableReady(p ids.PartitionID, stream ids.StreamID, from ids.Offset, maxBytes int, wake func(), fn func(b *logformat.Batch, counts bool) (more bool, err error)) (waits bool, err error) {
	var known *outcomes
	err = h.ReadReady(p, stream, from, maxBytes, 0, wake, func(b *logformat.Batch) (bool, error) {
		if !b.Transactional && !b.Control {
			return fn(b, true)
		}
		if known == nil || b.BaseOffset >= known.until {
			if known, err = h.outcomes(p, stream, b.BaseOffset); err != nil {
				return false, err
			}
		}
		if b.BaseOffset >= known.stable {
			waits = true
			return false, nil
		}
		return fn(b, known.counts(b))
	})
	return waits, err
}

// outcomes tells how the transactions of a stretch of a log have ended.
type outcomes struct {
	stable  ids.Offset           // the last stable offset
	until   ids.Offset           // the stretch ends here
	aborted []AbortedTransaction // that haven't begun yet
	now     map[uint64]bool      // producers with an aborted one under way
}

func (h *Host) outcomes(p ids.PartitionID, stream ids.StreamID, from ids.Offset) (*outcomes, error) {
	end, err := h.End(p, stream)
	if err != nil || from >= end.Stable {
		return &outcomes{}, err
	}
	const stretch = 1 << 20 // bounds the work of one read in a long history
	o := &outcomes{stable: end.Stable, until: min(end.Stable, from+stretch), now: map[uint64]bool{}}
	o.aborted, err = h.Aborted(p, stream, from, o.until)
	return o, err
}

// counts tells whether a transactional batch's records count. Batches must come in order.
func (o *outcomes) counts(b *logformat.Batch) bool {
	for len(o.aborted) > 0 && o.aborted[0].First <= b.BaseOffset {
		o.now[uint64(o.aborted[0].ProducerID)] = true
		o.aborted = o.aborted[1:]
	}
	if b.Control {
		delete(o.now, b.ProducerID)
		return false
	}
	return !o.now[b.ProducerID]
}

// ReadRange passes the batches of records from the one that contains `from` to the last that begins below `to`, and returns the offset after the
// last batch that it has visited. With committed, it skips aborted transactions, and `to` must not be above the last stable offset. A sealed batch
// lacks its payload until fn calls Raw. Errors: as Read.
func (h *Host) ReadRange(p ids.PartitionID, stream ids.StreamID, from, to ids.Offset, committed bool, fn func(*logformat.Batch) (more bool, err error)) (next ids.Offset, err error) {
	var known *outcomes
	next = to // compaction may have removed the last batches
	err = h.ReadTicks(p, stream, from, ^ids.Tick(0), func(b *logformat.Batch) (more bool, err error) {
		if b.BaseOffset >= to {
			return false, nil
		}
		counts, end := !b.Control, b.BaseOffset+ids.Offset(b.Count)
		if committed && (b.Transactional || b.Control) {
			if known == nil {
				known = &outcomes{now: map[uint64]bool{}}
				if known.aborted, err = h.Aborted(p, stream, b.BaseOffset, to); err != nil {
					return false, err
				}
			}
			counts = known.counts(b)
		}
		if counts {
			if more, err = fn(b); !more || err != nil {
				next = min(end, to)
				return false, err
			}
		}
		return end < to, nil
	})
	return next, err
}

// ReadAborted passes the stored records that no query returns to fn: those of aborted transactions, and those below the start of the log.
// Errors: as Read.
func (h *Host) ReadAborted(ctx context.Context, p ids.PartitionID, stream ids.StreamID, fn func(*logformat.Batch) error) error {
	x, own := h.extent(p, stream, 0)
	if own != nil {
		return own
	}
	if x.Start > 0 {
		err := h.Read(p, stream, x.Start, 1, func(b *logformat.Batch) (bool, error) {
			if b.BaseOffset >= x.Start {
				return false, nil
			}
			if err := b.HideFrom(x.Start); err != nil {
				return false, err
			}
			return false, fn(b)
		})
		if err != nil {
			return err
		}
	}
	err := h.endedFrom(p, stream, x.Start, func(marker ids.Offset, t *logformat.EndedTransaction) bool {
		if t.Commits || t.First == marker {
			return true
		}
		end := &logformat.Batch{BaseOffset: marker, First: t.First, ProducerID: uint64(logformat.KafkaID(t.Producer))}
		_, own = h.readTransaction(p, stream, end, true, func(b *logformat.Batch) (bool, error) {
			b.Tick = ids.Tick(b.TimeMicros) // there is no commit tick, and a decoder compares event times with the tick
			return true, cmp.Or(ctx.Err(), fn(b))
		})
		return own == nil
	})
	return cmp.Or(own, err)
}
