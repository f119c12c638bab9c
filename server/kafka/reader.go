package kafka

import (
	"encoding/binary"

	"github.com/millrace/millrace/internal/buffer"
)

// reader takes a request apart. After the first thing that isn't there all others are zero.
type reader struct {
	b     []byte
	short bool

	unread  int                // bytes of the request that follow b, and are still in the connection
	receive func([]byte) error // fills a buffer with the next of those
	err     error              // of receive
}

// readAhead is how many bytes a reader receives at least for the fields between record batches.
const readAhead = 256

// need makes b have n bytes, or the whole rest of the request. Slices of the previous b stay valid.
func (r *reader) need(n int) {
	if n > len(r.b) && r.unread > 0 && !r.short {
		b := make([]byte, min(max(n, readAhead), len(r.b)+r.unread))
		if r.copyTo(b); !r.short {
			r.b = b
		}
	}
}

// copyTo fills dst with the next bytes, which the request must have.
func (r *reader) copyTo(dst []byte) {
	n := copy(dst, r.b)
	if r.b = r.b[n:]; n < len(dst) {
		r.unread, r.err = r.unread-len(dst[n:]), r.receive(dst[n:])
		r.short = r.err != nil
	}
}

// next returns the next n bytes.
func (r *reader) next(n int) []byte {
	if r.need(n); n < 0 || n > len(r.b) {
		r.b, r.short = nil, true
		return nil
	}
	out := r.b[:n:n]
	r.b = r.b[n:]
	return out
}

func (r *reader) int16() int16 {
	if b := r.next(2); b != nil {
		return int16(binary.BigEndian.Uint16(b))
	}
	return 0
}

func (r *reader) int32() int32 {
	if b := r.next(4); b != nil {
		return int32(binary.BigEndian.Uint32(b))
	}
	return 0
}

func (r *reader) uvarint() int {
	r.need(binary.MaxVarintLen64)
	v, n := binary.Uvarint(r.b)
	if n <= 0 || v > 1<<32-1 {
		r.b, r.short = nil, true
		return 0
	}
	r.b = r.b[n:]
	return int(v)
}

// string reads a string, nil for null.
func (r *reader) string(flexible bool) []byte {
	n := 0
	if flexible {
		n = r.uvarint() - 1
	} else {
		n = int(r.int16())
	}
	return r.nullable(n)
}

// records reads a partition's record batches into memory of their own, whose lease the caller holds. A quiet partition keeps its batches in
// the cache for a long time, so slices of whole requests would use many times the cache's size.
func (r *reader) records(flexible bool, pool *buffer.Pool) ([]byte, *buffer.Lease) {
	n := r.length(flexible)
	if r.short || n <= 0 || n > len(r.b)+r.unread {
		return r.nullable(n), nil
	}
	b, lease := pool.Lease(n)
	r.copyTo(b)
	return b, lease
}

// length reads the length of bytes or of a list; -1: null.
func (r *reader) length(flexible bool) int {
	if flexible {
		return r.uvarint() - 1
	}
	return int(r.int32())
}

func (r *reader) nullable(n int) []byte {
	switch {
	case r.short || n == -1:
		return nil
	case n == 0:
		return []byte{}
	}
	return r.next(n)
}

// tags passes over tagged fields.
func (r *reader) tags(flexible bool) {
	if !flexible {
		return
	}
	for n := r.uvarint(); n > 0 && !r.short; n-- {
		r.uvarint()
		r.next(r.uvarint())
	}
}
