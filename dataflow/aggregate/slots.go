package aggregate

import (
	"encoding/binary"

	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// Slots computes one built-in aggregate over numbered sets of rows that can be merged. Window functions combine their frames
// from such slots. Slots accepts no retractions, and never accesses the stage's state.
type Slots struct {
	a        *Operator
	filtered record.Delta // the input, with weight 0 where FILTER rejects a row
}

// NewSlots returns the Slots for an aggregate over the input of b.
func NewSlots(b *operator.Builder, agg plan.Agg) (*Slots, error) {
	op := *b.Op
	op.Aggregate = &plan.Aggregate{Phase: plan.AggSingle, Aggs: []plan.Agg{agg}, AppendOnly: true}
	inner := *b
	inner.Op = &op
	a := &Operator{index: b.Index, phase: plan.AggSingle, aggs: op.Aggregate.Aggs, errs: b.Faults, whole: true}
	if _, err := a.checkAgg(&inner, &op.Aggregate.Aggs[0], 0); err != nil {
		return nil, err
	}
	a.buf = record.NewDelta(record.Schema{{Type: agg.Type}}, 0)
	return &Slots{a: a}, a.makeAccumulators(&inner)
}

// Clear ensures that there are at least n slots, and empties one of them.
func (s *Slots) Clear(slot, n int) { s.a.clearSlot(slot, n) }

// Reset discards all slots.
func (s *Slots) Reset() { s.a.resetSlots() }

// Update adds row i of in to slots[i].
func (s *Slots) Update(in *record.Delta, slots []int32) error {
	a := s.a
	batch.AddWeights(a.rows, slots, nil, in.Weights)
	if filter := a.aggs[0].Filter; filter > 0 {
		maskWeights(&s.filtered, in, filter-1)
		in = &s.filtered
	}
	for _, acc := range a.accs {
		if err := acc.update(slots, in); err != nil {
			return err
		}
	}
	return nil
}

// Flush completes a series of updates. Aggregates that retain their values require it before a slot is read or merged.
func (s *Slots) Flush() error {
	for _, m := range s.a.sets {
		if err := m.settle(); err != nil {
			return err
		}
	}
	return nil
}

// Merge adds the rows of slot src to slot dst.
func (s *Slots) Merge(dst, src int) { s.a.addSlot(dst, src) }

// Encode appends the stored form of a slot.
func (s *Slots) Encode(dst []byte, slot int) []byte { return s.a.storeSlot(dst, slot) }

// Decode sets a slot to the stored form at the start of src, and returns the remaining bytes.
func (s *Slots) Decode(slot int, src []byte) (rest []byte, ok bool) { return s.a.loadSlot(slot, src) }

// Fingerprint encodes only the part of a slot on which the result depends, so that two slots can be compared.
func (s *Slots) Fingerprint(slot int) []byte {
	var out []byte
	for _, acc := range s.a.accs {
		if _, ok := acc.(*rowCount); ok {
			out = binary.AppendVarint(out, s.a.rows[slot])
		}
		out = acc.store(out, slot)
	}
	return out
}

// AppendResult appends the aggregate of a slot. If that fails, for example by overflow, it appends NULL and reports the
// failure to the fragment's Faults for a row of the given weight.
func (s *Slots) AppendResult(out *record.Column, slot int, weight int64) error {
	row := s.a.buf
	row.Reset()
	row.Weights = row.Weights[:0]
	if err := s.a.appendResults(slot, weight); err != nil {
		return err
	}
	out.AppendFrom(&row.Cols[0], 0)
	return nil
}

// Memory returns the approximate size of all slots in bytes.
func (s *Slots) Memory() int64 { return s.a.slotMemory() }
