package shuffle

import (
	"math/bits"
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/ring"
)

// Splitter divides rows by their target partition. It is not safe for concurrent use, but its parts may be released concurrently.
type Splitter struct {
	exchange   *plan.Exchange // nil: rows stay in their partition
	partitions int
	key        []byte
	rows       [][]int32 // by target
	used       []ids.Slot
	order      []int32    // scratch for inOne
	free       *sync.Pool // of *pieces
	large      *Pools
	sampler    *KeySampler // may be nil
}

// Pools holds the memory of released parts, by the logarithm of their row count. All its users must have the same columns.
type Pools [16]sync.Pool

// pieces are rows for one target, or a few for several in one delta: each has a range of it.
type pieces struct {
	all  record.Delta
	left atomic.Int32 // targets that may still need theirs
	home *sync.Pool
	most int64 // bytes; with more it doesn't go back home
}

// Up to how many bytes of rows pieces are used again: those for several targets, and for one.
const (
	piecesBytes = 64 << 10
	pieceBytes  = 2 << 20
)

// done tells that one of the targets doesn't need its rows any more. What isn't told of all is the garbage collector's.
func (p *pieces) done() {
	if p.left.Add(-1) == 0 && p.all.Bytes() <= p.most {
		p.home.Put(p)
	}
}

// NewSplitter returns a splitter for an exchange, which is nil if rows keep their partition. free holds the memory of small steps, and
// may be shared by all splitters. sampler may be nil.
func NewSplitter(x *plan.Exchange, partitions int, free *sync.Pool, large *Pools, sampler *KeySampler) *Splitter {
	return &Splitter{exchange: x, partitions: partitions, rows: make([][]int32, partitions), free: free, large: large, sampler: sampler}
}

// Split copies the rows of d into parts for the targets for which want is true. Without an exchange key, all rows go to the target to.
func (s *Splitter) Split(to ids.Slot, d *record.Delta, want []bool) []Part {
	if d.N == 0 {
		return nil
	}
	if s.exchange != nil && s.exchange.Broadcast {
		return s.broadcast(d, want)
	}
	if s.exchange == nil || len(s.exchange.Key) == 0 || s.partitions == 1 {
		if !want[to] {
			return nil
		}
		c := d.Clone()
		return []Part{{Target: to, delta: c, Bytes: c.Bytes()}}
	}
	if s.sampler != nil {
		s.sampler.sample(d, s.exchange.Key, s.partitions)
	}
	for i := range d.N {
		s.key = record.AppendPartitionKey(s.key[:0], d, s.exchange.Key, i)
		t := ids.Slot(ring.Partition(s.key, s.partitions))
		if !want[t] {
			continue
		}
		if len(s.rows[t]) == 0 {
			s.used = append(s.used, t)
		}
		s.rows[t] = append(s.rows[t], int32(i))
	}
	parts := make([]Part, 0, len(s.used))
	if len(s.used) > 1 && d.N <= fewRows && !hasNulls(d) {
		parts = s.inOne(parts, d)
	} else {
		for _, t := range s.used {
			parts = append(parts, s.piece(t, d))
		}
	}
	for _, t := range s.used {
		s.rows[t] = s.rows[t][:0]
	}
	s.used = s.used[:0]
	return parts
}

// piece returns the rows of d that go to a target.
func (s *Splitter) piece(t ids.Slot, d *record.Delta) Part {
	rows := s.rows[t]
	home := &s.large[min(bits.Len(uint(len(rows))), len(s.large)-1)]
	in, _ := home.Get().(*pieces)
	if in == nil {
		in = &pieces{home: home, most: pieceBytes}
	}
	in.all.Gather(d, rows, nil)
	in.left.Store(1)
	return Part{Target: t, delta: &in.all, Bytes: in.all.Bytes(), of: in}
}

// fewRows is up to how many rows the pieces share their memory.
const fewRows = 512

// inOne appends the pieces of a few rows of d, as ranges of one delta. Small ticks of many views are mostly such, and cost what is allocated for them.
func (s *Splitter) inOne(parts []Part, d *record.Delta) []Part {
	s.order = s.order[:0]
	for _, t := range s.used {
		s.order = append(s.order, s.rows[t]...)
	}
	in, _ := s.free.Get().(*pieces)
	if in == nil {
		in = &pieces{home: s.free, most: piecesBytes}
	}
	all, at := &in.all, 0
	all.Gather(d, s.order, nil)
	size := all.Bytes()
	in.left.Store(int32(len(s.used)))
	for _, t := range s.used {
		n := len(s.rows[t])
		parts = append(parts, Part{Target: t, delta: all, from: int32(at), to: int32(at + n), Bytes: max(1, size*int64(n)/int64(all.N)), of: in})
		at += n
	}
	return parts
}

// hasNulls tells whether d has a bitmap, which can't be cut between any two rows.
func hasNulls(d *record.Delta) bool {
	for i := range d.Cols {
		if d.Cols[i].Validity != nil {
			return true
		}
	}
	return false
}

// broadcast gives all targets the same rows.
func (s *Splitter) broadcast(d *record.Delta, want []bool) []Part {
	var parts []Part
	for t := range want {
		if !want[t] {
			continue
		}
		if parts == nil {
			d = d.Clone()
		}
		parts = append(parts, Part{Target: ids.Slot(t), delta: d, Bytes: d.Bytes()})
	}
	return parts
}
