package protobuf

import (
	"math"
	"slices"
	"strconv"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/millrace/millrace/record"
)

// scalar is a field that is not a message, with the type that it is converted to.
type scalar struct {
	kind protoreflect.Kind
	typ  record.Type
	enum names
}

func newScalar(f protoreflect.FieldDescriptor, t record.Type) *scalar {
	s := &scalar{kind: f.Kind(), typ: t}
	if f.Enum() != nil {
		s.enum = enumNames(f.Enum())
	}
	return s
}

// canFail reports whether the type lacks some values of the field.
func (s *scalar) canFail() bool {
	return s.kind == protoreflect.StringKind || s.typ == record.TimestampTZ || isUint64(s.kind) && s.typ == record.BigInt
}

func isUint64(k protoreflect.Kind) bool {
	return k == protoreflect.Uint64Kind || k == protoreflect.Fixed64Kind
}

// converter converts the values of fields. Its results refer to the input or to its memory, and are valid until reset.
type converter struct {
	reading *record.Reading // may be nil
	text    record.Converter
	buf     []byte
}

// maxKeptBytes bounds each buffer that a Decoder keeps for the next record.
const maxKeptBytes = 4 << 20

func (c *converter) reset() {
	if cap(c.buf) > maxKeptBytes {
		c.buf, c.text = nil, record.NewConverter(c.reading)
	}
	c.buf = c.buf[:0]
	c.text.Reset()
}

// scalar sets v to a number's bits, or to a string's data.
func (c *converter) scalar(s *scalar, bits uint64, data []byte, v *record.Value) error {
	switch s.kind {
	case protoreflect.StringKind:
		if s.typ != record.Text {
			return c.text.Text(s.typ, data, v)
		}
		v.Bytes = data
		return record.CheckText(data)
	case protoreflect.BytesKind:
		v.Bytes = data
	case protoreflect.BoolKind:
		v.Int = int64(min(bits, 1))
	case protoreflect.FloatKind:
		v.Float = float64(math.Float32frombits(uint32(bits)))
	case protoreflect.DoubleKind:
		v.Float = math.Float64frombits(bits)
	default:
		if v.Int = integerOf(s.kind, bits); s.typ != record.BigInt || v.Int < 0 && isUint64(s.kind) {
			return c.fromInteger(s, v)
		}
	}
	return nil
}

// integerOf returns the value of an integer or an enum. That of a uint64 may have wrapped around.
func integerOf(k protoreflect.Kind, bits uint64) int64 {
	switch k {
	case protoreflect.Int32Kind, protoreflect.Sfixed32Kind, protoreflect.EnumKind:
		return int64(int32(bits))
	case protoreflect.Uint32Kind, protoreflect.Fixed32Kind:
		return int64(uint32(bits))
	case protoreflect.Sint32Kind:
		return protowire.DecodeZigZag(bits & math.MaxUint32)
	case protoreflect.Sint64Kind:
		return protowire.DecodeZigZag(bits)
	}
	return int64(bits)
}

func appendInteger(dst []byte, k protoreflect.Kind, n int64) []byte {
	if isUint64(k) {
		return strconv.AppendUint(dst, uint64(n), 10)
	}
	return strconv.AppendInt(dst, n, 10)
}

// fromInteger converts v.Int, a result of integerOf, to the type of s.
func (c *converter) fromInteger(s *scalar, v *record.Value) (err error) {
	n := v.Int
	if s.typ == record.Text {
		v.Int, v.Bytes = 0, s.enum.text(&c.buf, int32(n))
		return nil
	}
	if s.typ == record.TimestampTZ && c.reading != nil && n > 0 && n < 1e16 {
		digits := 1
		for power := int64(10); power <= n && c.reading.Unit == record.UnitBySize; power *= 10 {
			digits++
		}
		if micros, ok := c.reading.ScaleEpoch(n, digits); ok {
			v.Int = micros
			return nil
		}
	}
	start := len(c.buf)
	c.buf = appendInteger(c.buf, s.kind, n)
	switch digits := slices.Clip(c.buf[start:]); {
	case s.typ == record.Numeric:
		v.Int, v.Bytes = 0, digits
	case n < 0 && isUint64(s.kind):
		return record.RangeError(s.typ, string(digits))
	case record.IsInfinite(n):
	case c.reading != nil:
		v.Int, err = c.reading.ParseEpoch(s.typ, digits)
	case n < record.MinTimestamp:
		return record.TimestampRangeError(string(digits))
	}
	return err
}

// defaultOf returns the default of a scalar field as the wire has it.
func defaultOf(f protoreflect.FieldDescriptor) (bits uint64, data []byte) {
	switch v := f.Default(); f.Kind() {
	case protoreflect.StringKind:
		return 0, []byte(v.String())
	case protoreflect.BytesKind:
		return 0, v.Bytes()
	case protoreflect.BoolKind:
		return protowire.EncodeBool(v.Bool()), nil
	case protoreflect.FloatKind:
		return uint64(math.Float32bits(float32(v.Float()))), nil
	case protoreflect.DoubleKind:
		return math.Float64bits(v.Float()), nil
	case protoreflect.EnumKind:
		return uint64(v.Enum()), nil
	case protoreflect.Sint32Kind, protoreflect.Sint64Kind:
		return protowire.EncodeZigZag(v.Int()), nil
	case protoreflect.Uint32Kind, protoreflect.Fixed32Kind, protoreflect.Uint64Kind, protoreflect.Fixed64Kind:
		return v.Uint(), nil
	default:
		return uint64(v.Int()), nil
	}
}

const maxNanos = 999_999_999

// readTime reads a Timestamp or a Duration.
func readTime(b []byte) (seconds, nanos int64, err error) {
	for at := 0; at < len(b); {
		tag, bits := uint64(b[at]), uint64(0)
		if tag == 1<<3 || tag == 2<<3 { // saves a call
			bits, at = readVarint(b, at+1)
		} else {
			tag, bits, at = readField(b, at)
		}
		switch {
		case at < 0:
			return 0, 0, errMalformed
		case tag == protowire.EncodeTag(1, protowire.VarintType):
			seconds = int64(bits)
		case tag == protowire.EncodeTag(2, protowire.VarintType):
			nanos = int64(int32(bits))
		}
	}
	return seconds, nanos, nil
}

// convertTime sets v to a Timestamp or a Duration, without the fraction of a microsecond.
func convertTime(t record.Type, b []byte, v *record.Value) error {
	seconds, nanos, err := readTime(b)
	if err != nil {
		return err
	}
	const most = math.MaxInt64 / record.MicrosPerSecond
	whole, part := seconds*record.MicrosPerSecond, nanos/record.NanosPerMicro
	micros := whole + part
	valid := seconds <= most && seconds >= -most && nanos <= maxNanos && nanos >= -maxNanos && (micros >= whole) == (part >= 0)
	switch {
	case t == record.IntervalT && valid:
		v.Interval = record.Interval{Micros: micros}
	case t == record.IntervalT:
		return record.IntervalRangeError(strconv.FormatInt(seconds, 10) + " seconds")
	case !valid || nanos < 0 || micros < record.MinTimestamp || micros > record.MaxTimestamp:
		return record.TimestampRangeError(strconv.FormatInt(seconds, 10) + " seconds")
	default:
		v.Int = micros
	}
	return nil
}

// commonTimestamp is convertTime for a Timestamp after 1970 whose fields are in order. It is a span of b.
func commonTimestamp(b []byte, span uint64) (micros int64, ok bool) {
	const maxSeconds = 1<<35 - 1 // five bytes, and before the year 3059
	at, end := int(span>>32), int(uint32(span))
	if end-at < 2 || len(b) < 8 || b[at] != 1<<3 {
		return 0, false
	}
	seconds, size := shortVarint(wordAt(b, at+1))
	var nanos uint64
	if at += 1 + size; at+1 < end && b[at] == 2<<3 && size <= 8 {
		nanos, size = shortVarint(wordAt(b, at+1))
		at += 1 + size
	}
	return int64(seconds*record.MicrosPerSecond + nanos/record.NanosPerMicro), at == end && size <= 8 && seconds <= maxSeconds && nanos <= maxNanos
}
