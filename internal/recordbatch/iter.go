package recordbatch

import (
	"encoding/binary"
	"iter"

	"github.com/millrace/millrace/internal/fault"
)

// Record is one of a batch.
type Record struct {
	OffsetDelta int32  // from the batch's base offset
	Timestamp   int64  // milliseconds since the Unix epoch; -1: its producer gave none
	Key, Value  []byte // nil: null
	Headers     Headers
}

// Headers are a record's, still encoded.
type Headers struct {
	raw   []byte
	count int32
}

// Len returns how many there are; names may repeat.
func (h Headers) Len() int { return int(h.count) }

// Add appends a header. A nil value is null.
func (h *Headers) Add(name string, value []byte) {
	h.raw = binary.AppendVarint(h.raw, int64(len(name)))
	h.raw = appendBytes(append(h.raw, name...), value)
	h.count++
}

// All returns names and values in their order; both alias the batch. A nil value is null.
func (h Headers) All() iter.Seq2[[]byte, []byte] {
	return func(yield func([]byte, []byte) bool) {
		rest := h.raw
		for range h.count {
			name, tail, _ := takeBytes(rest) // they were walked over before
			value, tail, _ := takeBytes(tail)
			if rest = tail; !yield(name, value) {
				return
			}
		}
	}
}

// Iter walks over a batch's records. What they hold aliases the body, or the buffer that it was unpacked to.
type Iter struct {
	Record // valid after Next returned true

	head Head
	rest []byte
	left int32
	last int32 // offset delta of the record before; -1 at first
	err  error
}

// Open returns an iterator before the first record of a body. Compressed records are unpacked into *buf, which grows as needed and can be used
// again once the records aren't; nil: into new memory. A body that isn't one is fault.Corrupted, an unknown compression fault.Unsupported, more than
// MaxUnpackedBytes fault.TooLarge.
func Open(body []byte, buf *[]byte) (Iter, error) { return open(body, buf, MaxUnpackedBytes) }

func open(body []byte, buf *[]byte, limit int) (Iter, error) {
	if HasRows(body) {
		return openRestored(body, buf, limit)
	}
	h, err := ParseHead(body)
	if err != nil {
		return Iter{}, err
	}
	records := body[HeadLen:]
	if codec := h.Codec(); codec != None && h.Count > 0 {
		if buf == nil {
			buf = new([]byte)
		}
		if records, err = codec.unpack(records, buf, limit); err != nil {
			return Iter{}, err
		}
	} else if len(records) > limit {
		return Iter{}, tooLarge(limit)
	}
	return Iter{head: h, rest: records, left: h.Count, last: -1}, nil
}

// Head returns the batch's head.
func (it *Iter) Head() Head { return it.head }

// Err returns what stopped Next (fault.Corrupted), or nil at a proper end.
func (it *Iter) Err() error { return it.err }

// Next moves to the next record and tells whether there is one. It returns false at the end and at a record that isn't valid; Err tells which.
func (it *Iter) Next() bool {
	if it.left <= 0 {
		if len(it.rest) > 0 && it.err == nil && it.head.Count > 0 {
			return it.fail("%d bytes follow its last record", len(it.rest))
		}
		return false
	}
	return it.nextCommon() || it.nextAny()
}

func (it *Iter) nextAny() bool {
	size, n := varint(it.rest)
	if n <= 0 || size < 0 || size > int64(len(it.rest)-n) {
		return it.fail("record %d of %d extends past the end of the batch", it.head.Count-it.left, it.head.Count)
	}
	rec := it.rest[n : n+int(size) : n+int(size)]
	it.rest = it.rest[n+int(size):]
	if !it.parse(rec) {
		return it.fail("record %d of %d is malformed", it.head.Count-it.left, it.head.Count)
	}
	it.left--
	return true
}

// parse reads a record from behind its length.
func (it *Iter) parse(b []byte) bool {
	if len(b) < 1 {
		return false
	}
	b = b[1:] // attributes: none are in use
	at, n := varint(b)
	if n <= 0 {
		return false
	}
	b = b[n:]
	delta, n := varint(b)
	if n <= 0 || delta <= int64(it.last) || delta > int64(it.head.LastOffsetDelta) {
		return false
	}
	it.OffsetDelta, it.last = int32(delta), int32(delta)
	if it.Timestamp = it.head.BaseTimestamp + at; it.head.LogAppendTime() {
		it.Timestamp = it.head.MaxTimestamp
	}
	var ok bool
	if it.Key, b, ok = takeBytes(b[n:]); !ok {
		return false
	}
	if it.Value, b, ok = takeBytes(b); !ok {
		return false
	}
	if len(b) == 1 && b[0] == 0 {
		it.Headers = Headers{}
		return true
	}
	return it.parseHeaders(b)
}

func (it *Iter) parseHeaders(b []byte) bool {
	count, n := varint(b)
	// A header has at least the lengths of its name and its value.
	if n <= 0 || count < 0 || count > int64(len(b)-n)/2 {
		return false
	}
	b = b[n:]
	it.Headers = Headers{raw: b, count: int32(count)}
	for range count {
		name, rest, ok := takeBytes(b)
		if !ok || name == nil {
			return false
		}
		if _, b, ok = takeBytes(rest); !ok {
			return false
		}
	}
	return len(b) == 0
}

func (it *Iter) fail(format string, args ...any) bool {
	it.err = fault.Wrap(fault.Corrupted, fault.New(fault.Corrupted, format, args...), "the record batch cannot be read")
	it.Record, it.rest, it.left = Record{}, nil, 0
	return false
}

// varint is binary.Varint with a fast path for one and two bytes: lengths and deltas mostly have no more.
func varint(b []byte) (int64, int) {
	if len(b) > 1 {
		if u := uint64(b[0]); u < 0x80 {
			return int64(u>>1) ^ -int64(u&1), 1
		} else if b[1] < 0x80 {
			u = u&0x7f | uint64(b[1])<<7
			return int64(u>>1) ^ -int64(u&1), 2
		}
	}
	return binary.Varint(b)
}

// takeBytes takes bytes with their length off b; a negative length is null.
func takeBytes(b []byte) (taken, rest []byte, ok bool) {
	size, n := varint(b)
	if n <= 0 || size > int64(len(b)-n) {
		return nil, nil, false
	}
	if b = b[n:]; size < 0 {
		return nil, b, true
	}
	return b[:size:size], b[size:], true
}
