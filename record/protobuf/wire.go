package protobuf

import (
	"encoding/binary"
	"math/bits"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/millrace/millrace/internal/fault"
)

// A message is read in two passes. layout.scan notes where the fields are, and applies the rules for repetitions: the last scalar counts, and
// a field of a oneof discards the others. The fields are then converted in the order of the columns.

const (
	// maxDepth bounds the nesting of messages in a record, as Google's libraries for C++, Java and Python do.
	maxDepth = 100
	// maxDecodedBytes bounds the estimated memory of one decoded record. Two bytes of input can stand for a message with a thousand defaults.
	maxDecodedBytes = 256 << 20
	// valueBytes is the estimate for one value, apart from its names and the bytes that it copies from the record.
	valueBytes = 32
	// maxDenseNumber bounds the field numbers that are looked up in a slice.
	maxDenseNumber = 1024
)

var (
	errMalformed = fault.SQL(fault.Invalid, "22P03", "malformed protobuf message")
	errTooDeep   = fault.SQL(fault.Invalid, "54001", "the nesting of messages exceeds %d levels", maxDepth)
	errTooLarge  = fault.SQL(fault.Invalid, "54000", "the decoded message would exceed %d MiB; split it into several records", maxDecodedBytes>>20)
)

// span is the range of a message's bytes that holds a string or a nested message. It shares a word with the bits of numbers.
func span(from, to int) uint64 { return uint64(from)<<32 | uint64(to) }

func bytesAt(b []byte, span uint64) []byte { return b[span>>32 : uint32(span) : uint32(span)] }

// slot is what a scan has found of one field. It has no pointers, which makes it cheap to clear and to write.
type slot struct {
	bits     uint64 // of the last occurrence: a number or a span. Of a oneof: the number of its field
	count    uint32 // of occurrences
	from, to uint32 // the bytes from the first occurrence to the last
}

// note records an occurrence of the field.
func (s *slot) note(bits uint64, from, to int) {
	if s.count == 0 {
		s.from = uint32(from)
	}
	s.bits, s.to = bits, uint32(to)
	s.count++
}

// layout assigns slots to the fields of a message that are read.
type layout struct {
	byTag  [0x80]uint8 // for scanCommon: 0 if the field is skipped, uncommonTag, or 1 plus its slot
	dense  []entry     // by field number
	sparse map[protowire.Number]entry
	slots  int
	oneofs map[protoreflect.OneofDescriptor]int
}

// uncommonTag marks a field of a oneof, or one whose slot does not fit into a byte.
const uncommonTag = 0xff

type entry struct {
	wireTypes uint8 // a bit for each that the field may have; others are skipped like unknown fields
	slot      int32
	oneof     int32 // the slot of the field's oneof, or -1
}

func (l *layout) find(number protowire.Number) entry {
	if int(number) < len(l.dense) {
		return l.dense[number]
	}
	return l.sparse[number]
}

// add returns the slot of a field.
func (l *layout) add(f protoreflect.FieldDescriptor) int {
	if o := oneofOf(f); o != nil {
		l.addOneof(o)
	} else if l.find(f.Number()).wireTypes == 0 {
		l.addEntry(f, -1)
	}
	return int(l.find(f.Number()).slot)
}

// addOneof returns the slot of a oneof. All its fields get slots, because each can replace one that is read.
func (l *layout) addOneof(o protoreflect.OneofDescriptor) int {
	at, ok := l.oneofs[o]
	if !ok {
		if l.oneofs == nil {
			l.oneofs = map[protoreflect.OneofDescriptor]int{}
		}
		at, l.oneofs[o] = l.slots, l.slots
		l.slots++
		for i := range o.Fields().Len() {
			l.addEntry(o.Fields().Get(i), at)
		}
	}
	return at
}

func (l *layout) addEntry(f protoreflect.FieldDescriptor, oneof int) {
	e := entry{wireTypes: 1 << wireTypeOf(f), slot: int32(l.slots), oneof: int32(oneof)}
	if f.IsList() && isNumber(wireTypeOf(f)) {
		e.wireTypes |= 1 << protowire.BytesType // packed, whatever the field declares
	}
	l.slots++
	for wire := range protowire.Type(8) {
		if tag := protowire.EncodeTag(f.Number(), wire); e.wireTypes>>wire&1 != 0 && tag < uint64(len(l.byTag)) {
			if l.byTag[tag] = uint8(min(l.slots, uncommonTag)); oneof >= 0 {
				l.byTag[tag] = uncommonTag
			}
		}
	}
	switch number := int(f.Number()); {
	case number < maxDenseNumber:
		l.dense = append(l.dense, make([]entry, max(0, number+1-len(l.dense)))...)
		l.dense[number] = e
	case l.sparse == nil:
		l.sparse = map[protowire.Number]entry{f.Number(): e}
	default:
		l.sparse[f.Number()] = e
	}
}

// scan fills the slots for a message.
func (l *layout) scan(b []byte, slots []slot) error {
	clear(slots)
	for at := l.scanCommon(b, 0, slots); at < len(b); {
		tag, bits, next := readField(b, at)
		if next < 0 {
			return fault.SQL(fault.Invalid, "22P03", "malformed protobuf message at byte %d", at)
		}
		if e := l.find(protowire.Number(tag >> 3)); e.wireTypes>>(tag&7)&1 != 0 {
			if e.oneof >= 0 {
				oneof := &slots[e.oneof]
				if oneof.count > 0 && oneof.bits != tag>>3 {
					slots[l.find(protowire.Number(oneof.bits)).slot].count = 0
				}
				oneof.bits, oneof.count = tag>>3, 1
			}
			slots[e.slot].note(bits, at, next)
		}
		at = l.scanCommon(b, next, slots)
	}
	return nil
}

// scanCommon is scan for the fields from an offset on that have a tag of one byte and a short varint, a length or a double. It makes no calls, so
// its variables stay in registers. It returns the offset of the first other field, which may be malformed.
func (l *layout) scanCommon(b []byte, at int, slots []slot) int {
	for at+1 < len(b) {
		tag, bits, next := b[at], uint64(b[at+1]), at+2
		wire, slot := protowire.Type(tag&7), l.byTag[tag&0x7f]
		if int8(tag) < 8 || wire > protowire.BytesType || slot == uncommonTag {
			break
		}
		if wire == protowire.Fixed64Type || bits >= 0x80 {
			if len(b) < 8 {
				break
			}
			size := 8
			if bits = wordAt(b, at+1); wire != protowire.Fixed64Type {
				bits, size = shortVarint(bits)
			}
			if next = at + 1 + size; size > 8 {
				break
			}
		}
		if wire == protowire.BytesType {
			bits, next = span(next, next+int(bits)), next+int(bits) // a short varint cannot overflow this
		}
		if next > len(b) {
			break
		}
		if slot != 0 {
			slots[slot-1].note(bits, at, next)
		}
		at = next
	}
	return at
}

// wordAt returns the eight bytes at an offset of b, which has at least eight. Those beyond its end are zero.
func wordAt(b []byte, at int) uint64 {
	from := min(at, len(b)-8)
	return binary.LittleEndian.Uint64(b[from:]) >> (uint(at-from) * 8 & 63)
}

// shortVarint decodes the varint with which a word begins. size is 9 if it does not end in the word.
func shortVarint(w uint64) (value uint64, size int) {
	ends := ^w & 0x8080808080808080
	w &= ends ^ (ends - 1)
	w = w&0x007f007f007f007f | w&0x7f007f007f007f00>>1
	w = w&0x00003fff00003fff | w&0x3fff00003fff0000>>2
	return w&0x0fffffff | w>>32<<28, bits.TrailingZeros64(ends)/8 + 1
}

// readField reads the field at an offset of a message. next is negative if the field is malformed.
func readField(b []byte, at int) (tag, bits uint64, next int) {
	if tag, next = uint64(b[at]), at+1; tag >= 0x80 {
		tag, next = readVarint(b, at)
	}
	if tag>>3-1 >= uint64(protowire.MaxValidNumber) || next < 0 || next == len(b) {
		return 0, 0, -1
	}
	switch wire := protowire.Type(tag & 7); wire {
	case protowire.VarintType, protowire.BytesType:
		if bits, next = uint64(b[next]), next+1; bits >= 0x80 {
			bits, next = readVarint(b, next-1)
		}
		if wire == protowire.VarintType {
			return tag, bits, next
		}
		if next >= 0 && bits <= uint64(len(b)-next) {
			return tag, span(next, next+int(bits)), next + int(bits)
		}
	case protowire.Fixed32Type, protowire.Fixed64Type:
		bits, next = readNumber(b, next, wire)
		return tag, bits, next
	case protowire.StartGroupType:
		if body, n := protowire.ConsumeGroup(protowire.Number(tag>>3), b[next:]); n >= 0 {
			return tag, span(next, next+len(body)), next + n
		}
	}
	return 0, 0, -1
}

func readVarint(b []byte, at int) (bits uint64, next int) {
	// Unlike protowire.ConsumeVarint, this is inlined.
	for shift := uint(0); at < len(b); shift += 7 {
		c := uint64(b[at])
		if at++; shift == 63 && c > 1 {
			break
		}
		if bits |= c & 0x7f << (shift & 63); c < 0x80 {
			return bits, at
		}
	}
	return 0, -1
}

func readNumber(b []byte, at int, wire protowire.Type) (bits uint64, next int) {
	switch {
	case wire == protowire.VarintType:
		return readVarint(b, at)
	case wire == protowire.Fixed32Type && len(b)-at >= 4:
		return uint64(binary.LittleEndian.Uint32(b[at:])), at + 4
	case wire == protowire.Fixed64Type && len(b)-at >= 8:
		return binary.LittleEndian.Uint64(b[at:]), at + 8
	}
	return 0, -1
}

func isNumber(wire protowire.Type) bool {
	return wire != protowire.BytesType && wire != protowire.StartGroupType
}

func wireTypeOf(f protoreflect.FieldDescriptor) protowire.Type {
	switch f.Kind() {
	case protoreflect.FloatKind, protoreflect.Fixed32Kind, protoreflect.Sfixed32Kind:
		return protowire.Fixed32Type
	case protoreflect.DoubleKind, protoreflect.Fixed64Kind, protoreflect.Sfixed64Kind:
		return protowire.Fixed64Type
	case protoreflect.StringKind, protoreflect.BytesKind, protoreflect.MessageKind:
		return protowire.BytesType
	case protoreflect.GroupKind:
		return protowire.StartGroupType
	}
	return protowire.VarintType
}

// location is how the occurrences of a field are found in a scanned message.
type location struct {
	slot   int
	number protowire.Number
	wire   protowire.Type // of one value
}

func (l *layout) locate(f protoreflect.FieldDescriptor) location {
	return location{slot: l.add(f), number: f.Number(), wire: wireTypeOf(f)}
}

// values iterates over all values of a field, packed or not.
type values struct {
	location
	b         []byte // the message, up to the field's last occurrence
	at        int
	packedEnd int // at is within a packed occurrence if it is below this
	err       error

	bits uint64 // the current value, if it is a number
	data []byte // otherwise
}

func (l location) values(b []byte, s *slot) values {
	return values{location: l, b: b[:s.to], at: int(s.from)}
}

// next moves to the next value. At the end, err says whether a packed occurrence was malformed.
func (v *values) next() bool {
	for v.at < len(v.b) {
		if v.at < v.packedEnd {
			if v.bits, v.at = readNumber(v.b[:v.packedEnd], v.at, v.wire); v.at < 0 {
				v.err = errMalformed
			}
			return v.err == nil
		}
		var tag uint64
		tag, v.bits, v.at = readField(v.b, v.at) // the scan has validated it
		switch {
		case tag == protowire.EncodeTag(v.number, v.wire):
			if !isNumber(v.wire) {
				v.data = bytesAt(v.b, v.bits)
			}
			return true
		case tag == protowire.EncodeTag(v.number, protowire.BytesType) && isNumber(v.wire):
			v.at, v.packedEnd = int(v.bits>>32), v.at
		}
	}
	return false
}

// budget is what is left of maxDecodedBytes for the current record. What is charged must not depend on which columns are read.
type budget int

func (left *budget) charge(bytes int) error {
	if *left -= budget(bytes); *left < 0 {
		return errTooLarge
	}
	return nil
}

// last returns the value of a singular field that occurs in a message. The occurrences of a nested message are merged by concatenating them.
func (l location) last(b []byte, s *slot, merge bool, left *budget) (bits uint64, data []byte, err error) {
	switch {
	case isNumber(l.wire):
		return s.bits, nil, nil
	case s.count == 1 || !merge:
		return 0, bytesAt(b, s.bits), nil
	}
	for v := l.values(b, s); v.next(); {
		data = append(data, v.data...)
	}
	return 0, data, left.charge(cap(data))
}
