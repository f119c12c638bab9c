package shuffle

import (
	"sync"

	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/views/progress"
)

// Step is a source's output for one tick, or for part of a tick. Its readers share it and must not modify it.
type Step struct {
	Tick     ids.Tick          // of the rows; 0: progress only
	Partial  bool              // more of the same tick follows
	Through  ids.Tick          // all ticks up to this one are complete with this step
	Position progress.Position // after this step
	Parts    []Part            // at most one for each target
	Counts   dataflow.Counts   // late rows and errors of the source's operators
}

// Part is the rows of a step for one target, as a delta or still encoded.
type Part struct {
	Target   ids.Slot
	delta    *record.Delta
	from, to int32 // the rows of delta; to 0: all
	raw      []byte
	Bytes    int64     // of the decoded rows; the unit of flow control
	by       *Recycler // takes delta's memory back once it was pushed; nil: others use it too
	of       *pieces   // the same
}

// Len returns the number of rows, or 0 while they are encoded.
func (p *Part) Len() int {
	switch {
	case p.delta == nil:
		return 0
	case p.to > 0:
		return int(p.to - p.from)
	}
	return p.delta.N
}

// Rows returns the rows, or nil while they are encoded. The result may be view, which is then set to a range of a shared delta.
func (p *Part) Rows(view *record.Delta) *record.Delta {
	if p.to == 0 {
		return p.delta
	}
	view.Slice(p.delta, int(p.from), int(p.to))
	return view
}

// Decoded is Rows, but decodes rows that are encoded.
func (p *Part) Decoded(s record.Schema, view *record.Delta) (*record.Delta, error) {
	if p.delta == nil && p.raw != nil {
		return record.UnmarshalDelta(p.raw, s)
	}
	return p.Rows(view), nil
}

// SameRows reports whether two parts refer to the same rows in memory, as those of a broadcast do.
func (p *Part) SameRows(o *Part) bool { return p.delta == o.delta && p.from == o.from && p.to == o.to }

// Share disables the reuse of the part's memory, so that several readers can hold it.
func (p *Part) Share() { p.by, p.of = nil, nil }

// Release allows the part's memory to be reused, unless it is shared.
func (p *Part) Release() {
	switch {
	case p.by != nil:
		p.by.takeBack(p.delta)
	case p.of != nil:
		p.of.done()
	default:
		return
	}
	p.by, p.of, p.delta = nil, nil, nil
}

// Recycler reuses the memory of deltas that a source sends whole. The zero value is ready for use, also concurrently.
type Recycler struct {
	mu     sync.Mutex
	spares []*record.Delta // at most sparesMost
}

// Part returns a part with all rows of d, whose Release returns d to the recycler.
func (s *Recycler) Part(target ids.Slot, d *record.Delta) Part {
	return Part{Target: target, delta: d, Bytes: d.Bytes(), by: s}
}

// What a Recycler keeps of deltas that it gets back.
const (
	sparesMost  = 2
	sparesBytes = 2 << 20 // of each
)

// takeBack keeps the memory of a delta that nobody uses any more.
func (s *Recycler) takeBack(d *record.Delta) {
	if d.Bytes() > sparesBytes {
		return
	}
	d.Reset()
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.spares) < sparesMost {
		s.spares = append(s.spares, d)
	}
}

// NewDelta returns an empty delta for rows like those of d.
func (s *Recycler) NewDelta(schema record.Schema, d *record.Delta) *record.Delta {
	s.mu.Lock()
	defer s.mu.Unlock()
	if n := len(s.spares); n > 0 && len(s.spares[n-1].Cols) == len(schema) {
		spare := s.spares[n-1]
		s.spares[n-1], s.spares = nil, s.spares[:n-1]
		return spare
	}
	return record.NewDelta(schema, d.N)
}

// NewPart returns a part with all rows of d, which must not change afterwards.
func NewPart(target ids.Slot, d *record.Delta) Part {
	return Part{Target: target, delta: d, Bytes: d.Bytes()}
}

// EncodedPart returns a part whose rows were encoded by record.MarshalDelta. bytes is their decoded size.
func EncodedPart(target ids.Slot, raw []byte, bytes int64) Part {
	return Part{Target: target, raw: raw, Bytes: bytes}
}
