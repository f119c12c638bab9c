package partition

import (
	"cmp"
	"context"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
)

// deliver applies the cursor's isolation to a stored batch, and passes the result to the reader.
func (s *scan) deliver(b *logformat.Batch) (more bool, err error) {
	switch {
	case s.Context != nil && s.Context.Err() != nil:
		return false, s.Context.Err()
	case s.SkipPartial && b.BaseOffset < s.reached:
		return true, nil
	case s.Isolation == logformat.AsStored || !b.Transactional && !b.Control:
		return s.fn(b)
	case s.Isolation == logformat.InOffsetOrder:
		return s.deliverInPlace(b)
	case b.Committed:
		return s.deliverAtMarker(b)
	}
	return true, nil
}

// deliverAtMarker delivers the whole transaction that a marker commits, because the cursor cannot rest inside it.
func (s *scan) deliverAtMarker(marker *logformat.Batch) (bool, error) {
	fn, enough := s.fn, false
	_, err := s.reader.readTransaction(s.Partition, s.Stream, marker, s.HideTrimmed, func(b *logformat.Batch) (bool, error) {
		more, err := fn(b)
		enough = enough || !more
		return true, err
	})
	return !enough, err
}

// readTransaction is logformat.ReadTransaction for a whole transaction. more is false if fn has stopped it.
func (rd *Reader) readTransaction(p ids.PartitionID, stream ids.StreamID, marker *logformat.Batch, hideTrimmed bool, fn func(*logformat.Batch) (more bool, err error)) (more bool, err error) {
	c := logformat.NewCursor(p, stream, marker.First)
	c.HideTrimmed, more = hideTrimmed, true
	err = logformat.ReadTransaction(rd, c, marker, func(b *logformat.Batch) (_ bool, err error) {
		more, err = fn(b)
		return more, err
	})
	return more, err
}

// deliverInPlace delivers a transaction's batch if the transaction has committed, and blocks the cursor if it is still open.
func (s *scan) deliverInPlace(b *logformat.Batch) (more bool, err error) {
	if s.outcomes == nil || b.BaseOffset >= s.outcomes.until {
		if s.outcomes, err = s.reader.outcomes(s.Partition, s.Stream, b.BaseOffset, s.To); err != nil {
			return false, err
		}
	}
	switch {
	case b.BaseOffset >= s.outcomes.stable:
		s.Blocked = true
		return false, nil
	case s.outcomes.counts(b):
		return s.fn(b)
	}
	return true, nil
}

// outcomes tells how the transactions of a stretch of a log have ended.
type outcomes struct {
	stable  ids.Offset           // the last stable offset
	until   ids.Offset           // the stretch ends here
	aborted []AbortedTransaction // that haven't begun yet
	now     map[uint64]bool      // producers with an aborted one under way
}

func (rd *Reader) outcomes(p ids.PartitionID, stream ids.StreamID, from, to ids.Offset) (*outcomes, error) {
	end, err := rd.replicas.end(p, stream)
	if err != nil || from >= end.Stable {
		return &outcomes{}, err
	}
	const stretch = 1 << 20 // bounds the work of one read in a long history
	o := &outcomes{stable: end.Stable, until: min(end.Stable, from+stretch, to), now: map[uint64]bool{}}
	o.aborted, err = rd.Aborted(p, stream, from, o.until)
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

// readInvisible is Read with logformat.Invisible.
func (rd *Reader) readInvisible(c *logformat.Cursor, fn func(*logformat.Batch) (more bool, err error)) error {
	p, stream, ctx := c.Partition, c.Stream, cmp.Or(c.Context, context.Background())
	x, err := rd.replicas.extent(p, stream)
	more := true
	if err == nil && x.Start > 0 {
		err = rd.Read(logformat.NewCursor(p, stream, x.Start), func(first *logformat.Batch) (_ bool, err error) {
			if first.BaseOffset < x.Start {
				if err = first.HideFrom(x.Start); err == nil {
					more, err = fn(first)
				}
			}
			return false, err
		})
	}
	if err != nil || !more {
		return err
	}
	listErr := rd.endedFrom(p, stream, x.Start, func(marker ids.Offset, t *logformat.EndedTransaction) bool {
		if t.Commits || t.First == marker {
			return true
		}
		end := &logformat.Batch{BaseOffset: marker, First: t.First, ProducerID: uint64(logformat.KafkaID(t.Producer))}
		more, err = rd.readTransaction(p, stream, end, true, func(b *logformat.Batch) (bool, error) {
			b.Tick = ids.Tick(b.TimeMicros) // there is no commit tick, and a decoder compares event times with the tick
			more, err := fn(b)
			return more, cmp.Or(ctx.Err(), err)
		})
		return more && err == nil
	})
	return cmp.Or(err, listErr)
}
