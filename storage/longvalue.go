package storage

import (
	"hash/crc32"
	"sync"
)

// LongValue is a value that is handed over piece by piece, one behind the other: see Batch.SetLong.
type LongValue struct {
	b    *Batch
	rest []byte // of what Pebble has; nil: see below

	// in a value file
	key    []byte
	file   *valueFile
	at     int64 // where the next piece goes
	sum    uint32
	pieces *pieceBuffer
}

// pieceBuffer gathers small pieces.
type pieceBuffer struct{ b []byte }

var pieceBuffers = sync.Pool{New: func() any { return &pieceBuffer{make([]byte, 0, pieceBytes)} }}

const (
	// pieceBytes is how much is written at once: what was encoded is still in the processor's cache then.
	pieceBytes = 256 << 10
	// ownPiece is from how many bytes on a piece that is encoded already is written as it is, and not gathered.
	ownPiece = 32 << 10
	// maxPieceKept is the largest buffer that is kept.
	maxPieceKept = 4 << 20
)

// SetLong makes key hold a value of n bytes, which the caller hands over with Room and Add before the next call on b, and ends with End. A large one among a
// view's output deltas goes to a value file, and not through Pebble.
func (b *Batch) SetLong(key []byte, n int) LongValue {
	if b.s.kind != kindState || !b.s.liesApart(key, n) || !b.fits(len(key)+n) {
		k, value := b.SetDeferred(len(key), n)
		copy(k, key)
		return LongValue{b: b, rest: value}
	}
	if err := b.s.space.admit(int64(n), ordinary); err != nil {
		b.err = err
	}
	w := b.s.values.reserve(nil, n)
	b.large, b.largeBytes = append(b.large, w), b.largeBytes+n
	return LongValue{b: b, key: key, file: w.file, at: w.offset, pieces: pieceBuffers.Get().(*pieceBuffer)}
}

// Room returns the next n bytes of the value, for the caller to fill in before the next call.
func (v *LongValue) Room(n int) []byte {
	if v.pieces == nil {
		out := v.rest[:n:n]
		v.rest = v.rest[n:]
		return out
	}
	buf := v.pieces.b
	if len(buf)+n > cap(buf) {
		if v.flush(); n > cap(buf) {
			buf = make([]byte, 0, n)
		} else {
			buf = buf[:0]
		}
	}
	v.pieces.b = buf[:len(buf)+n]
	return v.pieces.b[len(buf) : len(buf)+n : len(buf)+n]
}

// Add adds the next bytes of the value. It doesn't keep p.
func (v *LongValue) Add(p []byte) {
	if v.pieces == nil || len(p) < ownPiece {
		copy(v.Room(len(p)), p)
		return
	}
	v.flush()
	v.put(p)
}

// flush writes what was gathered.
func (v *LongValue) flush() {
	v.put(v.pieces.b)
	v.pieces.b = v.pieces.b[:0]
}

func (v *LongValue) put(p []byte) {
	if len(p) == 0 || v.b.err != nil {
		return
	}
	v.sum = crc32.Update(v.sum, castagnoli, p)
	v.b.err = v.b.s.writePiece(v.file, p, v.at)
	v.at += int64(len(p))
}

// End ends the value, which is whole.
func (v *LongValue) End() {
	if v.pieces == nil {
		return
	}
	v.flush()
	if cap(v.pieces.b) <= maxPieceKept {
		pieceBuffers.Put(v.pieces)
	}
	v.pieces = nil
	b, w := v.b, &v.b.large[len(v.b.large)-1]
	b.s.values.handBack(w.file)
	if b.err != nil { // it will never be committed
		return
	}
	b.s.values.wrote(w.file, w.length)
	w.ref = reference{place: place{w.file.number, w.offset, w.length}, full: w.length, summed: true, sum: v.sum}
	b.refer(v.key, w)
}
