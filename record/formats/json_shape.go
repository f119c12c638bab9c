package formats

import (
	"bytes"
	"math"

	"github.com/millrace/millrace/record/jsonscan"
)

// jsonShape reads the objects of a producer faster than the Splitter does, by predicting the text between their values.
//
// An object is a sequence of separators and values. In {"a":1,"b":"x"}, the separators are `{"a":`, `,"b":` and `}`. The shape is a graph
// that lists, for each separator, those that have followed it in well-formed records. Reading a record then takes one comparison for each
// member and a scan of its value. Every path through the graph is a well-formed object, and optional members add only a few edges.
//
// A record that leaves the graph is read by the Splitter, so the shape never decides that a record is invalid.
type jsonShape struct {
	first *jsonEdge
	slots []jsonSlot // one for each column, and one for all other members

	after     map[string]*jsonEdge // the first edge that follows a separator; "" is the start of the record
	spellings []string             // for each column, the only member name in the graph that fills it
	edges     int
	debt      int // grows with records that leave the graph and shrinks with those that do not
	pause     int // records for which the shape is not tried
	members   []jsonMember
}

// jsonEdge is a separator at one place in the graph.
type jsonEdge struct {
	text [maxSeparator]byte
	mask uint64 // the lowest size bits
	size int
	slot int       // for the value that follows
	next *jsonEdge // the first candidate after that value; nil if the separator closes the object
	alt  *jsonEdge // the next candidate at this place
}

// jsonSlot locates a member's value in a record. The zero value stands for a missing member.
type jsonSlot struct {
	start, end int32
	number     int64 // the value of an unsigned integer of up to maxSlotDigits digits, or one of the constants below
}

const (
	slotString = -1 // a string without escapes
	slotOther  = -2

	maxSlotDigits = 16
)

// Bounds of a shape.
const (
	maxSeparator    = 64 // bytes
	maxEdges        = 512
	maxAlternatives = 8 // edges at one place

	// shapeDelay is the number of records before the first is learned, because many decoders read only a few.
	shapeDelay = 8
	// A record that leaves the graph adds missDebt, and every other record pays 1 back. At maxDebt, the shape costs more than it saves:
	// it is discarded and not tried for shapePause records.
	missDebt   = 8
	maxDebt    = 64 * missDebt
	shapePause = 4096
)

// match sets the slots and reports true if b is a well-formed object that follows the graph. Otherwise the caller must read b in another way.
// names finds the columns.
func (s *jsonShape) match(b []byte, names *jsonscan.Splitter) bool {
	if s.pause > 0 {
		s.pause--
		return false
	}
	if s.first != nil && s.walk(b, canWalkVector(b)) {
		s.debt = max(s.debt-1, 0)
		return true
	}
	if s.debt += missDebt; s.debt > maxDebt {
		*s = jsonShape{pause: shapePause}
	} else if s.edges < maxEdges {
		s.learn(b, names)
	}
	return false
}

// walk follows the graph. If vector is set, walkVector reads the members that it can, and this function reads the others.
func (s *jsonShape) walk(b []byte, vector bool) bool {
	clear(s.slots)
	return s.walkInto(s.slots, b, vector)
}

// walkInto is walk with the caller's slots, which must be zero.
func (s *jsonShape) walkInto(slots []jsonSlot, b []byte, vector bool) bool {
	if len(b) > math.MaxInt32 {
		return false
	}
	for e, i := s.first, 0; ; {
		if vector {
			if e, i = walkVector(b, i, e, &slots[0]); e == nil {
				return i >= 0 && jsonscan.SkipSpace(b, i) == len(b)
			}
		} else {
			for e.size > len(b)-i || string(b[i:i+e.size]) != string(e.text[:e.size]) {
				if e = e.alt; e == nil {
					return false
				}
			}
			if i += e.size; e.next == nil {
				return jsonscan.SkipSpace(b, i) == len(b)
			}
		}
		start := jsonscan.SkipSpace(b, i)
		if i = jsonscan.ValueEnd(b, start, jsonscan.MaxScanDepth); i < 0 {
			return false
		}
		if e.slot < len(slots)-1 {
			slots[e.slot] = jsonSlot{int32(start), int32(i), slotNumber(b[start:i])}
		} else {
			slots[e.slot].end = int32(i)
		}
		e = e.next
	}
}

// slotNumber returns jsonSlot.number for a well-formed value.
func slotNumber(token []byte) int64 {
	switch {
	case token[0] == '"' && bytes.IndexByte(token, '\\') < 0:
		return slotString
	case len(token) <= maxSlotDigits:
		if n, ok := jsonscan.ParseDigits(token); ok {
			return n
		}
	}
	return slotOther
}

// jsonMember is a separator of the record that is being learned, as offsets into it.
type jsonMember struct {
	start, end int
	slot       int
}

// learn adds the separators of b to the graph. It stops at anything that the graph cannot hold; the edges added until then are valid.
func (s *jsonShape) learn(b []byte, names *jsonscan.Splitter) {
	if s.after == nil {
		s.after, s.spellings, s.slots = map[string]*jsonEdge{}, make([]string, names.Columns()), make([]jsonSlot, names.Columns()+1)
	}
	if !s.split(b, names) {
		return
	}
	// The last separator comes first, so that the successor of each new edge exists.
	var next *jsonEdge
	for k := len(s.members) - 1; k >= 0; k-- {
		m, before := s.members[k], b[:0]
		if k > 0 {
			before = b[s.members[k-1].start:s.members[k-1].end]
		}
		if next = s.link(before, b[m.start:m.end], m.slot, next); next == nil {
			return
		}
	}
	s.first = next
}

// link makes sure that the separator text can follow the separator before, and returns the first edge at that place, or nil if it is full.
func (s *jsonShape) link(before, text []byte, slot int, next *jsonEdge) *jsonEdge {
	head := s.after[string(before)]
	var last *jsonEdge
	n := 0
	for e := head; e != nil; e = e.alt {
		if string(e.text[:e.size]) == string(text) {
			return head
		}
		last, n = e, n+1
	}
	if n == maxAlternatives || s.edges == maxEdges {
		return nil
	}
	e := &jsonEdge{mask: 1<<len(text) - 1, size: len(text), slot: slot, next: next}
	copy(e.text[:], text)
	s.edges++
	if last != nil {
		last.alt = e
		return head
	}
	s.after[string(before)] = e
	return e
}

// split sets members to the separators of b. It reports false unless b is a well-formed object whose separators fit into the graph.
func (s *jsonShape) split(b []byte, names *jsonscan.Splitter) bool {
	s.members = s.members[:0]
	for start, opens := 0, byte('{'); len(s.members) < maxEdges; opens = ',' {
		i := jsonscan.SkipSpace(b, start)
		if i == len(b) || i-start >= maxSeparator {
			return false
		}
		if b[i] == '}' && opens == ',' {
			s.members = append(s.members, jsonMember{start: start, end: i + 1})
			return jsonscan.SkipSpace(b, i+1) == len(b)
		}
		name := jsonscan.SkipSpace(b, i+1)
		nameEnd := jsonscan.StringEnd(b, name)
		if b[i] != opens || nameEnd < 0 {
			return false
		}
		value := jsonscan.SkipColon(b, nameEnd)
		end := jsonscan.ValueEnd(b, value, jsonscan.MaxScanDepth)
		if end < 0 || value-start > maxSeparator {
			return false
		}
		slot, ok := s.slotOf(b[name:nameEnd], names)
		if !ok {
			return false
		}
		s.members, start = append(s.members, jsonMember{start, value, slot}), end
	}
	return false
}

// slotOf returns the slot of the next member. The graph holds one spelling of each column's name, because the rules for a record with several
// spellings are more than "the last one wins".
func (s *jsonShape) slotOf(name []byte, names *jsonscan.Splitter) (slot int, ok bool) {
	col, ok := names.Column(name, len(s.members))
	if col < 0 {
		return len(s.slots) - 1, ok
	}
	if s.spellings[col] == "" {
		s.spellings[col] = string(name)
	}
	return col, s.spellings[col] == string(name)
}

// NewJSONChecker returns a function that is equivalent to jsonscan.CheckObject, and faster for a series of similar records. It is not for concurrent
// use.
func NewJSONChecker() func(value []byte) error {
	var shape jsonShape
	var names jsonscan.Splitter
	return func(value []byte) error {
		if shape.match(value, &names) {
			return nil
		}
		return jsonscan.CheckObject(value)
	}
}
