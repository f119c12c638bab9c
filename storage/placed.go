package storage

import (
	"hash/crc32"
	"sync"

	"github.com/millrace/millrace/internal/arrays"
	"github.com/millrace/millrace/internal/buffer"
)

// Placed is a value that lies in a value file of a state store already, and that no key refers to yet. So what is encoded needn't stay in memory until its batch is
// committed. Drop has to follow, then or when the value is given up: the file can't go before.
type Placed struct {
	s *Store
	w largeWrite
}

// packBuffer is what a value is encoded to, and compressed to.
type packBuffer struct{ whole, packed []byte }

var packBuffers = sync.Pool{New: func() any { return new(packBuffer) }}

// maxPackKept is the largest value whose buffers are kept.
const maxPackKept = 4 << 20

func (b *packBuffer) free() {
	if cap(b.whole)+cap(b.packed) <= 2*maxPackKept {
		packBuffers.Put(b)
	}
}

// leastSaved is the part of a value, as 1/leastSaved, that compression has to save: else whoever reads it would do that work for nothing.
const leastSaved = 16

// Place writes a value of so many bytes that key will have, which encode fills in. It returns nil where Batch.Set is to be called instead: the value is too small
// to lie apart, or can't be written now, which commits will tell.
func (s *Store) Place(key []byte, size int, encode func(dst []byte)) *Placed {
	if s.kind != kindState || !s.liesApart(key, size) || size > MaxBatchBytes/2 || s.space.admit(int64(size), ordinary) != nil {
		return nil
	}
	b := packBuffers.Get().(*packBuffer)
	defer b.free()
	b.whole = buffer.Resize(b.whole, size)
	encode(b.whole)
	p, err := s.place(key, b.whole, b)
	if err != nil {
		return nil
	}
	return p
}

// place writes a value, of blocks of rows packed, as these stay for long: output deltas go again within a minute.
func (s *Store) place(key, value []byte, b *packBuffer) (*Placed, error) {
	stored := value
	if isRowBlockKey(key) {
		b.packed = buffer.Resize(b.packed, len(value)) // which is seldom exceeded on the way
		if b.packed = arrays.Pack(b.packed[:0], value, s.arraysOf(value)); len(b.packed) <= len(value)-len(value)/leastSaved {
			stored = b.packed
		}
	}
	w := s.values.reserve(nil, len(stored))
	defer s.values.handBack(w.file)
	w.ref = reference{place: place{w.file.number, w.offset, w.length}, full: len(value), summed: true, sum: crc32.Checksum(stored, castagnoli)}
	if err := s.writePiece(w.file, stored, w.offset); err != nil {
		s.values.settle([]largeWrite{w})
		return nil, err
	}
	s.values.wrote(w.file, w.length)
	return &Placed{s, w}, nil
}

// arraysOf returns what a block of rows consists of, as far as that is known.
func (s *Store) arraysOf(value []byte) []arrays.Array {
	if s.arrays == nil {
		return nil
	}
	return s.arrays(value)
}

// Size is how many bytes the value has.
func (p *Placed) Size() int { return p.w.ref.full }

// Value reads the value, in memory of its own. It mustn't be called after Drop.
func (p *Placed) Value() ([]byte, error) {
	if err := p.s.enter(); err != nil {
		return nil, err
	}
	defer p.s.leave()
	v, err := p.s.values.load(nil, p.w.ref)
	return v, p.s.readError(err)
}

// Drop leaves the value to the keys that refer to it, if any.
func (p *Placed) Drop() { p.s.values.settle([]largeWrite{p.w}) }

// SetPlaced makes key, for which the value was placed, hold it.
func (b *Batch) SetPlaced(key []byte, p *Placed) {
	b.s.values.hold(p.w.file)
	b.large, b.largeBytes = append(b.large, p.w), b.largeBytes+p.w.length
	if b.fits(len(key)) {
		b.refer(key, &b.large[len(b.large)-1])
	}
}
