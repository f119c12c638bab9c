// Package offsets implements sets of offsets as sorted ranges, with a compact encoding.
package offsets

import (
	"cmp"
	"encoding/binary"
	"slices"
	"sort"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
)

// Range is the offsets from From up to, but not including, To.
type Range struct{ From, To ids.Offset }

// Set is ascending ranges that are not empty and do not touch. The zero value is the empty set.
type Set []Range

// From returns the ranges that end above an offset.
func (s Set) From(o ids.Offset) Set {
	return s[sort.Search(len(s), func(i int) bool { return s[i].To > o }):]
}

// Intersects reports whether the set has an offset in [from, to).
func (s Set) Intersects(from, to ids.Offset) bool {
	rest := s.From(from)
	return from < to && len(rest) > 0 && rest[0].From < to
}

// Has reports whether the set has an offset.
func (s Set) Has(o ids.Offset) bool { return s.Intersects(o, o+1) }

// End returns the offset after the highest one, or 0 for the empty set.
func (s Set) End() ids.Offset {
	if len(s) == 0 {
		return 0
	}
	return s[len(s)-1].To
}

// Encode returns two varints for each range: its distance from the previous one, and its length.
func (s Set) Encode() (out []byte) {
	end := ids.Offset(0)
	for _, r := range s {
		out, end = binary.AppendUvarint(binary.AppendUvarint(out, uint64(r.From-end)), uint64(r.To-r.From)), r.To
	}
	return out
}

// Decode is the inverse of Encode. Errors: Corrupted.
func Decode(in []byte) (s Set, _ error) {
	for len(in) > 0 {
		gap, n := binary.Uvarint(in)
		length, m := binary.Uvarint(in[max(n, 0):])
		r := Range{From: s.End() + ids.Offset(gap)}
		if r.To = r.From + ids.Offset(length); n <= 0 || m <= 0 || r.To <= r.From || len(s) > 0 && r.From <= s.End() {
			return nil, fault.New(fault.Corrupted, "invalid set of offsets")
		}
		s, in = append(s, r), in[n+m:]
	}
	return s, nil
}

// Builder collects ranges in any order. The zero value is empty.
type Builder struct{ ranges []Range }

// Add adds the offsets in [from, to), and reports whether that has taken memory for another range.
func (b *Builder) Add(from, to ids.Offset) (grew bool) {
	if n := len(b.ranges) - 1; n >= 0 && b.ranges[n].From <= from && from <= b.ranges[n].To {
		b.ranges[n].To = max(b.ranges[n].To, to)
		return false
	}
	if from < to {
		b.ranges = append(b.ranges, Range{from, to})
	}
	return from < to
}

// Set returns the offsets that were added.
func (b *Builder) Set() Set {
	slices.SortFunc(b.ranges, func(x, y Range) int { return cmp.Compare(x.From, y.From) })
	var merged Builder
	for _, r := range b.ranges {
		merged.Add(r.From, r.To)
	}
	return merged.ranges
}
