package logformat

import (
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/storage"
)

// Locator is an offset in one log. Its methods read through an iterator over that log's keys.
type Locator struct {
	Partition ids.PartitionID
	Stream    ids.StreamID
	Next      ids.Offset // the offset to read
}

// ScanSegments calls fn for the entries of a stream's segment log that end above an offset, in order, until it returns false.
func ScanSegments(r storage.Reader, p ids.PartitionID, stream ids.StreamID, o ids.Offset, fn func(*Segment) bool) (err error) {
	s := &Locator{Partition: p, Stream: SegmentLogOf(stream), Next: o}
	it, err := r.Iter(storage.LogRange(p, s.Stream))
	if err != nil {
		return err
	}
	defer func() {
		if cerr := it.Close(); err == nil {
			err = cerr
		}
	}()
	for ok := s.Seek(it); ok; ok = it.Next() {
		head, payload, err := s.Decode(it)
		if err != nil {
			return err
		}
		if head.End() <= o {
			continue
		}
		g, err := DecodeSegment(&head, payload)
		if err != nil || !fn(g) {
			return err
		}
	}
	return it.Error()
}

// Seek positions the iterator at the batch that contains Next, or else at the first batch. It returns false if there is none.
func (s *Locator) Seek(it *storage.Iter) bool {
	if it.SeekLT(storage.LogKey(s.Partition, s.Stream, s.Next+1)) {
		return true
	}
	return it.First()
}

// Decode returns the batch at the iterator, after verifying its position and checksums. The payload is valid until the iterator moves.
func (s *Locator) Decode(it *storage.Iter) (h Header, payload []byte, err error) {
	_, _, base, _ := storage.ParseLogKey(it.Key())
	value := it.Value()
	if h, err = s.decodeHeader(it, base, value); err != nil {
		return h, nil, err
	}
	payload = value[HeaderLen:]
	return h, payload, DamageAt(s.Stream, h.Base, h.CheckPayload(payload))
}

// DecodeHeader is Decode without reading the payload.
func (s *Locator) DecodeHeader(it *storage.Iter) (Header, error) {
	_, _, base, _ := storage.ParseLogKey(it.Key())
	return s.decodeHeader(it, base, it.Head())
}

// decodeHeader decodes the header at the beginning of value, which was read from the iterator.
func (s *Locator) decodeHeader(it *storage.Iter, base ids.Offset, value []byte) (h Header, err error) {
	if err = it.Error(); err == nil {
		err = h.Decode(value)
	}
	if err == nil && (h.Partition != s.Partition || h.Stream != s.Stream || h.Base != base) {
		err = fault.New(fault.Corrupted, "the batch at offset %d has a header for another position", base)
	}
	return h, DamageAt(s.Stream, base, err)
}

// Position is the position of a batch in a stream's log, or the log's end if LSN is 0.
type Position struct {
	Base  ids.Offset
	Bytes uint64 // payload bytes before it
	LSN   LSN
}

// Search returns the first stored batch in [start, end) for which keep is true, or the position of end. keep must be false for all earlier
// batches and true for all later ones. The search is fastest near start.
func Search(r storage.Reader, p ids.PartitionID, stream ids.StreamID, start, end ids.Offset, keep func(*Header) bool) (at Position, err error) {
	it, err := r.Iter(storage.LogKey(p, stream, 0), storage.LogKey(p, stream, end))
	if err != nil {
		return at, err
	}
	defer func() {
		if cerr := it.Close(); err == nil {
			err = cerr
		}
	}()
	s := &Locator{Partition: p, Stream: stream}
	at = Position{Base: end}
	// look returns the batch that holds an offset, and whether it is kept.
	look := func(o ids.Offset) (head Header, kept bool, err error) {
		s.Next = o
		if !s.Seek(it) {
			return head, true, it.Error()
		}
		if head, err = s.DecodeHeader(it); fault.KindOf(err) == fault.Corrupted || err == nil && head.End() <= o {
			// Retention and reads of other ranges must get past a damaged batch.
			if indexed, _ := s.IndexedHeader(r); indexed.LSN != 0 {
				fresh, err := r.Iter(storage.LogKey(p, stream, 0), storage.LogKey(p, stream, end))
				if err == nil {
					_ = it.Close() // its error is the damage
					it = fresh
				}
				return indexed, keep(&indexed), err
			}
		}
		return head, err == nil && keep(&head), err
	}
	lo, hi, step := start, end, ids.Offset(1) // batches that begin below lo aren't kept; a kept one begins at hi, or hi is end
	for lo < hi {
		o := lo + (hi-lo)/2
		if at.LSN == 0 && lo+step < o {
			o = lo + step
			step *= 4
		}
		head, kept, err := look(o)
		switch {
		case err != nil:
			return at, err
		case head.LSN == 0: // removed meanwhile
			return Position{Base: end}, nil
		case kept:
			at = Position{head.Base, head.StreamBytes, head.LSN}
			hi = min(head.Base, o) // the batch at o may have been removed meanwhile
		case head.End() <= lo:
			return at, fault.New(fault.Unavailable, "partition %d, stream %d: the batch at offset %d is not stored", p, stream, o)
		default:
			lo = head.End()
			if at.LSN == 0 {
				at.Bytes = head.StreamBytes + uint64(head.PayloadLen)
			}
		}
	}
	return at, nil
}

// ProducerLoader returns the function that reads a producer's record from disk.
func ProducerLoader(r storage.Reader, p ids.PartitionID) func(ProducerKey) (ProducerRecord, bool, error) {
	return func(k ProducerKey) (rec ProducerRecord, found bool, err error) {
		v, closer, err := r.Get(ProducerStoreKey(p, k))
		if fault.KindOf(err) == fault.NotFound {
			return rec, false, nil
		}
		if err != nil {
			return rec, false, err
		}
		defer closer.Close()
		return rec, true, rec.Decode(v)
	}
}

// ReadPayload returns a copy of the stored payload of an index entry's batch, or nil if retention or a DROP has removed it. It updates the header,
// because the batch may have another form, or may have been compacted since the index was read.
func ReadPayload(r storage.Reader, head *Header) ([]byte, error) {
	v, closer, err := r.Get(storage.LogKey(head.Partition, head.Stream, head.Base))
	if fault.KindOf(err) == fault.NotFound {
		return nil, nil
	}
	if err != nil {
		return nil, DamageAt(head.Stream, head.Base, err)
	}
	defer closer.Close()
	var found Header
	if found.Decode(v) != nil || !found.SameBatch(*head) {
		return nil, DamageAt(head.Stream, head.Base, errNotIndexed(head))
	}
	*head = found
	if err := head.CheckPayload(v[HeaderLen:]); err != nil {
		return nil, DamageAt(head.Stream, head.Base, err)
	}
	return append([]byte(nil), v[HeaderLen:]...), nil
}
