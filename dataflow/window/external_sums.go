package window

import (
	"cmp"
	"slices"

	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/record"
)

// rangeSums computes a built-in aggregate over frames of storedRows.
//
// The bounds of one block's frames cut the partition into segments, each of which gets a slot. A long segment is cut further, into nodes of a
// segment tree over the blocks. Only the nodes that the previous block used are cached. A frame that grows thus reads each row about twice,
// and a long frame that slides reads it once for each level of the tree.
type rangeSums struct {
	f            *windowFunc
	rows         *cursor
	cached, used map[span][]byte // encoded slots, by the blocks of their nodes
	bounds, cuts []int           // places; segment i is from cuts[i] up to cuts[i+1]
	nodes        map[int][]byte  // by segment
	bytes, held  int64           // of used; reported
	picked       []int32
	part         record.Delta
}

// appendResults appends the aggregate of each frame.
func (r *rangeSums) appendResults(frames []frameParts, out *record.Column) error {
	if err := r.cut(frames); err != nil {
		return err
	}
	a, n := r.f.agg, len(r.cuts)-1
	defer a.Reset()
	a.Clear(n, n+2)
	if err := r.loadSegments(); err != nil {
		return err
	}
	var slots frameParts
	return r.f.slide(span{0, n}, n, len(frames), out, 1, func(i int) frameParts {
		for k, part := range frames[i] {
			for r.cuts[slots[k].lo] < part.lo {
				slots[k].lo++
			}
			for r.cuts[slots[k].hi] < part.hi {
				slots[k].hi++
			}
		}
		return slots
	})
}

// cut sets the segments, and computes those that are nodes.
func (r *rangeSums) cut(frames []frameParts) error {
	s := r.rows.of
	r.bounds = r.bounds[:0]
	for _, parts := range frames {
		for _, part := range parts[:r.f.partCount()] {
			r.bounds = append(r.bounds, part.lo, part.hi)
		}
	}
	slices.Sort(r.bounds)
	r.cached, r.used, r.nodes, r.bytes = r.used, map[span][]byte{}, map[int][]byte{}, 0
	at := r.bounds[0]
	r.cuts = append(r.cuts[:0], at)
	block := s.blockOf(at)
	for _, end := range r.bounds {
		for at < end {
			if at > s.start(block) || end < s.start(block+1) { // a part of a block
				if at = min(end, s.start(block+1)); at == s.start(block+1) {
					block++
				}
				r.cuts = append(r.cuts, at)
				continue
			}
			size := 1
			for block%(2*size) == 0 && block+2*size <= len(s.blocks) && s.start(block+2*size) <= end {
				size *= 2
			}
			node := span{block, block + size}
			sum, err := r.sumOf(node)
			if err != nil {
				return err
			}
			r.used[node], r.nodes[len(r.cuts)-1], r.bytes = sum, sum, r.bytes+int64(len(sum))
			block, at = node.hi, s.start(node.hi)
			r.cuts = append(r.cuts, at)
		}
	}
	return nil
}

// sumOf returns the encoded slot of a node.
func (r *rangeSums) sumOf(node span) ([]byte, error) {
	if sum, ok := r.cached[node]; ok {
		return sum, nil
	}
	a := r.f.agg
	defer a.Reset()
	if s := r.rows.of; node.hi-node.lo == 1 {
		a.Clear(0, 1)
		err := cmp.Or(r.load([]int{s.start(node.lo), s.start(node.hi)}, 0), a.Flush())
		return a.Encode(nil, 0), err
	}
	middle := (node.lo + node.hi) / 2
	left, err := r.sumOf(span{node.lo, middle})
	if err != nil {
		return nil, err
	}
	right, err := r.sumOf(span{middle, node.hi})
	if err != nil {
		return nil, err
	}
	a.Clear(0, 2)
	if err := cmp.Or(r.account(len(left)+len(right)), r.decode(0, left), r.decode(1, right)); err != nil {
		return nil, err
	}
	a.Merge(0, 1)
	return a.Encode(nil, 0), nil
}

// loadSegments fills the slot of each segment.
func (r *rangeSums) loadSegments() error {
	for lo, n := 0, len(r.cuts)-1; lo < n; lo++ {
		if r.nodes[lo] != nil {
			continue
		}
		r.rows.seek(r.cuts[lo])
		hi := lo + 1
		for hi < n && r.rows.has(r.cuts[hi]) {
			hi++
		}
		if err := cmp.Or(r.load(r.cuts[lo:hi+1], lo), r.account(0)); err != nil {
			return err
		}
		lo = hi - 1
	}
	err := cmp.Or(r.f.agg.Flush(), r.account(0))
	for slot, sum := range r.nodes {
		err = cmp.Or(err, r.decode(slot, sum))
	}
	return err
}

// load adds the rows of adjacent segments in one block to consecutive slots.
func (r *rangeSums) load(cuts []int, slot int) error {
	f, first := r.f, r.rows.seek(cuts[0])
	if err := r.rows.of.err; err != nil {
		return err
	}
	f.slots = f.slots[:0]
	for i, end := range cuts[1:] {
		for range end - cuts[i] {
			f.slots = append(f.slots, int32(slot+i))
		}
	}
	r.picked = r.picked[:0]
	for i := range f.slots {
		r.picked = append(r.picked, int32(first+i))
	}
	r.part.Gather(r.rows.rows, r.picked, f.aggColumns(len(r.rows.rows.Cols)))
	return f.agg.Update(&r.part, f.slots)
}

func (r *rangeSums) decode(slot int, sum []byte) error {
	if rest, ok := r.f.agg.Decode(slot, sum); !ok || len(rest) > 0 {
		return opstate.Corrupted("a sum of a window function cannot be decoded")
	}
	return nil
}

// account reports the slots and the nodes, which are large if the aggregate retains values. A node is held encoded, decoded and merged.
func (r *rangeSums) account(pending int) error {
	more := max(3*(r.bytes+int64(pending))+r.f.agg.Memory()-r.held, 0)
	r.held += more
	return r.rows.of.reserve(more)
}
