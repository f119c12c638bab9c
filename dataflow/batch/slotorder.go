package batch

import (
	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/record"
)

// SlotOrder groups the rows of a tick by their slots in a GroupTable. The zero value is ready to use.
type SlotOrder struct {
	slots   []int32
	starts  []int32
	order   []int32
	ahead   *record.Delta // see readAhead; nil: nobody calls near, or the rows are few
	cols    []int
	warm    int    // rows of order that were read ahead
	touched uint64 // see record.Delta.Touch
}

// Assign looks up the slots of any number of rows by the key columns cols.
func (s *SlotOrder) Assign(t *GroupTable, in *record.Delta, cols []int) error {
	s.slots = buffer.Resize(s.slots, in.N)
	if len(cols) == 0 {
		t.n = 1
		clear(s.slots)
		return nil
	}
	var part record.Delta
	for lo := 0; lo < in.N; lo += ChunkRows {
		hi := min(lo+ChunkRows, in.N)
		part.Slice(in, lo, hi)
		slots, err := t.Assign(&part, cols)
		if err != nil {
			return err
		}
		copy(s.slots[lo:hi], slots)
	}
	return nil
}

// Sort groups the rows. n is the number of slots.
func (s *SlotOrder) Sort(n int) {
	s.starts = buffer.Resize(s.starts, n+2)
	clear(s.starts)
	for _, slot := range s.slots {
		s.starts[slot+2]++
	}
	for i := 2; i < n+2; i++ {
		s.starts[i] += s.starts[i-1]
	}
	s.order = buffer.Resize(s.order, len(s.slots))
	for i, slot := range s.slots {
		s.order[s.starts[slot+1]] = int32(i)
		s.starts[slot+1]++
	}
}

// Rows returns the indexes of a slot's rows, after Sort.
func (s *SlotOrder) Rows(slot int) []int32 { return s.order[s.starts[slot]:s.starts[slot+1]] }

const (
	// coldBytes is the size of a tick's rows from which on they aren't in the processor's nearest caches any more.
	coldBytes = 2 << 20
	// rowsAhead is how many rows are read ahead.
	rowsAhead = 32
)

// EnablePrefetch announces that columns cols of in will be read in slot order.
func (s *SlotOrder) EnablePrefetch(in *record.Delta, cols []int) {
	if in.Bytes() >= coldBytes {
		s.ahead, s.cols = in, cols
	}
}

// Prefetch loads the k-th row of a slot and some following rows into the CPU cache.
func (s *SlotOrder) Prefetch(slot, k int) {
	if at := int(s.starts[slot]) + k; s.ahead != nil && at >= s.warm {
		s.warm = min(at+rowsAhead, len(s.order))
		s.touched = s.ahead.Touch(s.order[at:s.warm], s.cols)
	}
}

// Reset discards the rows.
func (s *SlotOrder) Reset() {
	s.ahead, s.warm = nil, 0
	n := len(s.slots)
	s.slots, s.order = buffer.Shrink(s.slots, n), buffer.Shrink(s.order, n)
	s.starts = buffer.Shrink(s.starts, len(s.starts))
}

// Append records the slot of the next row. It is an alternative to Assign.
func (s *SlotOrder) Append(slot int32) { s.slots = append(s.slots, slot) }
