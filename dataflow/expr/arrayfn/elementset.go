package arrayfn

import (
	"bytes"

	"github.com/millrace/millrace/record"
)

// minSetElements is from how many elements on a set is faster than comparing with each.
const minSetElements = 16

// elementSet is the elements of an array whose values are equal where their integers or bytes are.
type elementSet struct {
	array  []byte // that the set is of
	usable bool
	null   bool // an element is
	ints   map[int64]struct{}
	texts  map[string]struct{}
}

// of makes the set that of array, with elements of type t, and tells whether it may be used.
func (s *elementSet) of(array []byte, t record.Type) bool {
	if s.array != nil && bytes.Equal(s.array, array) {
		return s.usable
	}
	*s = elementSet{array: bytes.Clone(array)}
	elems := record.NewColumn(t, 0)
	if record.DecodeArray(array, &elems) != nil || elems.N < minSetElements {
		return false
	}
	switch t {
	case record.BigInt, record.TimestampTZ, record.Timestamp, record.Date, record.Time:
		s.ints = make(map[int64]struct{}, elems.N)
	case record.Text, record.Bytea, record.UUID, record.Inet, record.CIDR, record.MACAddr, record.Geometry, record.TSVector, record.TSQuery:
		s.texts = make(map[string]struct{}, elems.N)
	default:
		return false
	}
	for i := range elems.N {
		switch {
		case elems.Null(i):
			s.null = true
		case s.ints != nil:
			s.ints[elems.Ints[i]] = struct{}{}
		default:
			s.texts[string(elems.Bytes[elems.Offsets[i]:elems.Offsets[i+1]])] = struct{}{}
		}
	}
	s.usable = true
	return true
}

// has tells whether the value of row i, which isn't NULL, is among the elements.
func (s *elementSet) has(c *record.Column, i int) (found bool) {
	if s.ints != nil {
		_, found = s.ints[c.Ints[i]]
	} else {
		_, found = s.texts[string(c.Bytes[c.Offsets[i]:c.Offsets[i+1]])]
	}
	return found
}
