package sealing

import (
	"encoding/binary"
	"slices"

	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/record"
)

// A source's values are spelled a column at a time, so that expanding a template only concatenates bytes.

// These bound what is spelled in advance for one source. Further spellings are applied to single values.
const maxSpelled, maxSpelledBytes = 3, 1 << 20

// texts is a list of values that each have twice shortBytes of capacity after their beginning.
type texts struct {
	bytes   []byte
	offsets []int32
}

// spelledValues has the dictionary, or the loaded rows, of a source in one spelling.
type spelledValues struct {
	spelling
	texts
}

// spelledAs returns the values of a loaded source in a spelling. It returns no offsets if each value has to be spelled when it is used.
func (s *source) spelledAs(as spelling) texts {
	v := &s.Values
	if as == (spelling{}) && v.Type.Varlen() {
		v.Bytes = slices.Grow(v.Bytes, 2*shortBytes)
		return texts{v.Bytes, v.Offsets}
	}
	for i := range s.spelled {
		if s.spelled[i].spelling == as {
			return s.spelled[i].texts
		}
	}
	if len(s.spelled) == maxSpelled || v.Type.Varlen() && (len(s.Codes) == 0 || len(v.Bytes) > maxSpelledBytes) {
		return texts{}
	}
	s.spelled = slices.Grow(s.spelled, maxSpelled)[:len(s.spelled)+1] // with the memory of an earlier file
	out := &s.spelled[len(s.spelled)-1]
	from, to := s.from, s.to
	if len(s.Codes) > 0 {
		from, to = 0, v.N
	}
	out.spelling, out.offsets = as, buffer.Resize(out.offsets, to+1)
	out.offsets[from] = 0
	out.bytes = slices.Grow(as.appendAll(out.bytes[:0], out.offsets[from+1:], v, from), 2*shortBytes)
	return out.texts
}

// appendAll appends the values of a column from an index on, and sets each element of ends to where its value ends.
func (s spelling) appendAll(dst []byte, ends []int32, c *record.Column, from int) []byte {
	switch ints := c.Type.Layout() == record.LayoutInts; {
	case ints && s == spelling{decimal, unscaled}:
		for i, v := range c.Ints[from:][:len(ends)] {
			dst = appendDecimal(dst, v)
			ends[i] = int32(len(dst))
		}
	case ints && s.method == isoTime:
		return s.appendTimes(dst, ends, c.Ints[from:][:len(ends)])
	default:
		for i := range ends {
			if !c.Null(from + i) {
				dst = s.append(dst, c, from+i)
			}
			ends[i] = int32(len(dst))
		}
	}
	return dst
}

// appendTimes is appendAll for isoTime. It copies the date, the hour and the minute from an earlier value that has the same.
func (s spelling) appendTimes(dst []byte, ends []int32, values []int64) []byte {
	const minuteMicros, minuteBytes = 60e6, len("2006-01-02T15:04")
	var minute [minuteBytes]byte
	begin, digits := int64(-1), s.options&fractionMask
	for i, v := range values {
		if within := uint64(v - begin); begin < 0 || within >= minuteMicros || v < begin {
			dst = s.appendInt(dst, v)
			if begin = -1; v >= 0 && v < 1<<62 { // adding the zone's offset does not overflow
				at := int32(0)
				if i > 0 {
					at = ends[i-1]
				}
				begin, minute = v-v%minuteMicros, [minuteBytes]byte(dst[at:])
			}
		} else {
			text := eightDigits(within) | asciiZeros // two digits of seconds, and six of the fraction
			n := len(dst)
			dst = slices.Grow(dst, shortBytes)[:n+minuteBytes+len(":05")]
			*(*[minuteBytes]byte)(dst[n:]) = minute
			dst[n+minuteBytes], dst[n+minuteBytes+1], dst[n+minuteBytes+2] = ':', byte(text), byte(text>>8)
			if digits == 0 || digits > 6 {
				dst = appendFraction(dst, int(within%1e6*1e3), digits)
			} else {
				dst = binary.LittleEndian.AppendUint64(dst, text>>16<<8|'.')[:len(dst)+1+int(digits)]
			}
		}
		ends[i] = int32(len(dst))
	}
	return dst
}
