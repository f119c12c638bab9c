package logformat

import (
	"bytes"
	"cmp"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/storage"
)

// The index has a copy of each batch's header. It therefore describes a batch whose own value is damaged or missing.

// Damage adds a position to an error of the kind Corrupted.
type Damage struct {
	error
	Stream ids.StreamID
	Offset ids.Offset
	File   bool // it concerns the column file that has the offset, and not the batch
}

func (d *Damage) Unwrap() error { return d.error }

// ErrMissing means that the store lacks the key of a batch.
var ErrMissing = fault.New(fault.Corrupted, "a batch is missing")

// DamageAt attributes an error of the kind Corrupted to the batch that has an offset. It returns other errors unchanged.
func DamageAt(stream ids.StreamID, offset ids.Offset, err error) error {
	if err == nil || fault.KindOf(err) != fault.Corrupted {
		return err
	}
	return &Damage{error: err, Stream: stream, Offset: offset}
}

// SameBatch reports whether two headers describe the same entry, whatever its form and however far it has been compacted.
func (h Header) SameBatch(o Header) bool {
	if h.Form = o.Form; (h.Flags | o.Flags).Has(FlagCompacted) {
		h.Flags, h.PayloadLen, h.PayloadCRC = o.Flags, o.PayloadLen, o.PayloadCRC
	}
	return h == o
}

// IndexedHeader returns the index's header of the batch that has the offset Next. Its LSN is 0 if the index has none.
func (s *Locator) IndexedHeader(r storage.Reader) (Header, error) {
	return s.indexedAfter(r, s.earlierLSN(r))
}

// earlierLSN returns the LSN of a readable batch before Next, or 0. It only shortens a scan of the index, so it ignores errors.
func (s *Locator) earlierLSN(r storage.Reader) LSN {
	for below, step := s.Next, ids.Offset(1); below > 0; step *= 2 {
		it, err := r.Iter(storage.LogKey(s.Partition, s.Stream, 0), storage.LogKey(s.Partition, s.Stream, below))
		if err != nil {
			return 0
		}
		var head Header
		if below = 0; it.Last() {
			_, _, below, _ = storage.ParseLogKey(it.Key())
			head, err = s.DecodeHeader(it)
		}
		if cmp.Or(err, it.Close()) == nil && head.End() <= s.Next {
			return head.LSN
		}
		below -= min(below, step-1)
	}
	return 0
}

func (s *Locator) indexedAfter(r storage.Reader, after LSN) (Header, error) {
	it, err := r.Iter(IndexKey(s.Partition, after+1), IndexKey(s.Partition, ^LSN(0)))
	if err != nil {
		return Header{}, err
	}
	defer it.Close()
	for ok := it.First(); ok; ok = it.Next() {
		switch head, _, err := DecodeIndex(it.Value()); {
		case err != nil:
			return Header{}, cmp.Or(it.Error(), err)
		case head.Stream != s.Stream || head.End() <= s.Next:
		case head.Base > s.Next:
			return Header{}, nil
		default:
			return head, nil
		}
	}
	return Header{}, it.Error()
}

// Inspect calls fn for each batch from Next up to an offset, until fn returns false, and advances Next past the batches that fn has received.
// For a damaged or missing batch, fn receives the index's header, no payload, and the cause. That includes a batch which retention has removed,
// but which is still in the index. Offsets that neither the log nor the index describes are skipped.
func (s *Locator) Inspect(r *storage.Snapshot, to ids.Offset, fn func(head *Header, payload []byte, cause error) (more bool, err error)) error {
	w := inspection{Locator: s, r: r, to: to, fn: fn, more: true}
	var err error
	if w.index, err = r.Iter(IndexKey(s.Partition, 0), IndexKey(s.Partition, ^LSN(0))); err != nil {
		return err
	}
	for err == nil && w.more && s.Next < to {
		var cause error
		if cause, err = w.passIntact(); cause != nil {
			err = w.passDamaged(cause)
		}
	}
	return cmp.Or(err, w.index.Close())
}

type inspection struct {
	*Locator
	r     *storage.Snapshot
	index *storage.Iter
	to    ids.Offset
	fn    func(*Header, []byte, error) (bool, error)
	more  bool
	last  LSN // of the previous batch
}

func (w *inspection) visit(head *Header, payload []byte, cause error) (err error) {
	w.Next, w.last = head.End(), head.LSN
	w.more, err = w.fn(head, payload, cause)
	return err
}

// passIntact visits batches up to the first damaged one. An iterator cannot continue after an unreadable value, so each call has its own.
func (w *inspection) passIntact() (cause, err error) {
	it, err := w.r.Iter(storage.LogRange(w.Partition, w.Stream))
	if err != nil {
		return nil, err
	}
	defer it.Close()
	for ok := w.Seek(it); ok; ok = it.Next() {
		head, payload, err := w.Decode(it)
		switch {
		case fault.KindOf(err) == fault.Corrupted:
			return err, nil
		case err != nil:
			return nil, err
		case head.Base > w.Next || head.End() <= w.Next:
			return ErrMissing, nil
		case w.contradicts(&head):
			return errNotIndexed(&head), nil
		}
		if err := w.visit(&head, payload, nil); err != nil || !w.more || w.Next >= w.to {
			return nil, err
		}
	}
	if err := it.Error(); err != nil {
		return nil, err
	}
	return ErrMissing, nil
}

// contradicts reports whether the index has another batch at a header's LSN.
func (w *inspection) contradicts(head *Header) bool {
	key := IndexKey(w.Partition, head.LSN)
	if !w.index.SeekGE(key) || !bytes.Equal(w.index.Key(), key) {
		return false
	}
	indexed, _, err := DecodeIndex(w.index.Value())
	return err == nil && !indexed.SameBatch(*head)
}

func errNotIndexed(h *Header) error {
	return fault.New(fault.Corrupted, "batch %d of partition %d does not match its index entry", h.LSN, h.Partition)
}

func (w *inspection) passDamaged(cause error) error {
	if w.last == 0 {
		w.last = w.earlierLSN(w.r)
	}
	head, err := w.indexedAfter(w.r, w.last)
	if err != nil {
		return err
	}
	if head.LSN != 0 {
		return w.visit(&head, nil, cause)
	}
	it, err := w.r.Iter(storage.LogKey(w.Partition, w.Stream, w.Next+1), storage.LogKey(w.Partition, w.Stream, w.to))
	if err != nil {
		return err
	}
	if w.Next = w.to; it.First() {
		_, _, w.Next, _ = storage.ParseLogKey(it.Key())
	}
	return it.Close()
}

// HeaderIter is an iterator whose Value returns only the header of a batch, and takes it from the index if the batch is damaged.
type HeaderIter struct {
	*storage.Iter
	Reader storage.Reader // that Iter reads
	err    error
}

// Value is storage.Iter.Value for all keys other than those of batches.
func (i *HeaderIter) Value() []byte {
	p, stream, base, isBatch := storage.ParseLogKey(i.Key())
	if !isBatch {
		return i.Iter.Value()
	}
	var encoded []byte
	_, i.err = Search(i.Reader, p, stream, base, base+1, func(h *Header) bool { encoded = h.Bytes(0); return true })
	return encoded
}

// Error returns the error of the iterator or of the last Value.
func (i *HeaderIter) Error() error { return cmp.Or(i.err, i.Iter.Error()) }
