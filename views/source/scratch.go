package source

import (
	"time"

	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/views/memory"
)

// decoderBytes is about what a decoder takes.
const decoderBytes = 4 << 10

// keepScratch keeps a source's scratch memory after a chunk, or frees it. Called by run with mu held.
func (s *Source) keepScratch(now time.Time) {
	s.worked.Store(now.UnixNano())
	size := int64(0)
	for _, sc := range s.scans {
		if sc.in != nil {
			size += decoderBytes + capacity(sc.in)
		}
	}
	if s.host.deps.Memory.AddScratch(size - s.scratch.Swap(size)) {
		s.dropScratch()
	}
}

// dropScratch frees the source's scratch memory. Called with mu held, between two chunks.
func (s *Source) dropScratch() {
	s.shared, s.sharedAt = nil, nil
	for _, sc := range s.scans {
		if sc.in != nil && sc.in.N == 0 {
			sc.dec, sc.in = nil, nil
		}
	}
	s.host.deps.Memory.AddScratch(-s.scratch.Swap(0))
}

// capacity is what a delta has room for, in bytes.
func capacity(d *record.Delta) int64 {
	n := 8 * cap(d.Weights)
	for i := range d.Cols {
		c := &d.Cols[i]
		n += cap(c.Validity) + cap(c.Bools) + 8*cap(c.Ints) + 8*cap(c.Floats) + 16*cap(c.Intervals) + 4*cap(c.Offsets) + cap(c.Bytes)
	}
	return int64(n)
}

// FreeIdle frees the source's scratch memory if it has not been used for memory.ScratchIdle.
func (s *Source) FreeIdle(now time.Time) {
	if s.scratch.Load() == 0 || now.UnixNano()-s.worked.Load() <= int64(memory.ScratchIdle) || !s.mu.TryLock() {
		return
	}
	if s.reading == nil { // not woken for it: then it would read up to the last closed tick, and need all of it again
		s.dropScratch()
	}
	s.mu.Unlock()
}
