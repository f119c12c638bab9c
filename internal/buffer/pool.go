package buffer

import (
	"bytes"
	"math"
	"slices"
	"sync"

	"github.com/millrace/millrace/internal/invariants"
)

// Pool is free memory that many take turns in using: of thousands who need much now and then, few do at a time. Safe for concurrent use. A nil Pool has
// none, and takes none.
type Pool struct {
	least int // bytes that a piece has
	most  int64

	mu    sync.Mutex
	free  []freeBytes // the one that is free for longest first
	bytes int64
}

// maxFree bounds the free pieces, which take searches one by one.
const maxFree = 1024

type freeBytes struct {
	b      []byte
	rested bool // since the last call of Rest, at least
}

// NewPool returns a pool that keeps no more than so many bytes, in pieces of at least some: for less it isn't worth asking others.
func NewPool(least int, most int64) *Pool { return &Pool{least: least, most: most} }

// Room returns b with room for n more bytes. If it had too little, its memory is free afterwards: nobody else may refer to it.
func (p *Pool) Room(b []byte, n int) []byte {
	want := len(b) + n
	if want <= cap(b) {
		return b
	}
	grown := p.take(want, math.MaxInt)
	if grown == nil {
		grown = make([]byte, 0, want+want/8) // unlike append it leaves fresh pages untouched
	}
	grown = grown[:len(b)]
	copyAll(grown, b)
	p.Free(b)
	return grown
}

// Join returns the concatenation of pieces. It uses free memory only if that wastes little, because the caller may keep the result.
func (p *Pool) Join(pieces [][]byte) []byte {
	n := 0
	for _, piece := range pieces {
		n += len(piece)
	}
	if !p.recycles(n) {
		return bytes.Join(pieces, nil) // which does not zero its buffer first
	}
	out := p.fitting(n)
	for _, piece := range pieces {
		out = append(out, piece...)
	}
	return out
}

// recycles reports whether n bytes are neither too few nor too many for the pool.
func (p *Pool) recycles(n int) bool { return p != nil && n >= p.least && int64(n+n/8) <= p.most }

// fitting returns an empty buffer for n bytes. A new one has spare capacity, so that it later fits similar sizes.
func (p *Pool) fitting(n int) []byte {
	if b := p.take(n, n+n/2); b != nil {
		return b
	}
	return make([]byte, 0, n+n/8)
}

// take returns the smallest free piece of n to most bytes; nil: there is none.
func (p *Pool) take(n, most int) []byte {
	if p == nil || n < p.least {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	best := -1
	for i := range p.free {
		if c := cap(p.free[i].b); c >= n && c <= most && (best < 0 || c < cap(p.free[best].b)) {
			best = i
		}
	}
	if best < 0 {
		return nil
	}
	b := p.free[best].b
	p.free = slices.Delete(p.free, best, best+1)
	p.bytes -= int64(cap(b))
	return b
}

// Free lets others use b's memory, to which nobody may refer any more, unless it is too little or too much: then it says false.
func (p *Pool) Free(b []byte) bool {
	if p == nil || cap(b) < p.least || int64(cap(b)) > p.most {
		return false
	}
	if b = b[:cap(b)]; invariants.Enabled { // whoever still reads it should see that it isn't his
		Fill(b, 0xa5)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.free = append(p.free, freeBytes{b: b[:0]})
	p.bytes += int64(cap(b))
	n := 0
	for ; p.bytes > p.most || len(p.free)-n > maxFree; n++ {
		p.bytes -= int64(cap(p.free[n].b))
	}
	p.free = slices.Delete(p.free, 0, n)
	return true
}

// Rest gives up what was free since the last call.
func (p *Pool) Rest() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.free = slices.DeleteFunc(p.free, func(f freeBytes) bool {
		if f.rested {
			p.bytes -= int64(cap(f.b))
		}
		return f.rested
	})
	for i := range p.free {
		p.free[i].rested = true
	}
}

// Bytes is how much is free.
func (p *Pool) Bytes() int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.bytes
}
