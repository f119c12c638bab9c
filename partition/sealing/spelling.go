package sealing

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"math"
	"math/bits"
	"strconv"
	"time"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/millrace/millrace/record"
)

// spelling is one way to write a value in a record. Files store it, so neither the numbers below nor the output for any value may ever
// change. That is why this file does not use the encoders of other packages.
type spelling struct {
	method  byte
	options uint32
}

// Methods for variable-length values. Their options are the flags below.
const (
	asIs        = 0
	jsonString  = 1 // the inside of one, with only the required escapes
	compactJSON = 2 // without the spaces of canonical JSON text
	unquoted    = 3 // without the first and the last byte
	csvField    = 4 // with doubled quotes
	uuidText    = 5
	base64Text  = 6
	address     = 7 // of an INET
)

const (
	escapeUnicode = 1 << iota // as \uXXXX
	escapeHTML                // <, > and &, likewise
	escapeSlash
	protobufLength // precedes the value
	avroLength
)

// Methods for integers, and for times as microseconds since the Unix epoch. Except for the ISO ones, their option is one of the units.
const (
	decimal   = 8
	varint    = 9
	zigzag    = 10
	fixed32   = 11
	fixed64   = 12
	isoDate   = 13 // of a number of days
	isoTime   = 14 // options: fraction digits | spaceSeparator | the zone's offset in minutes, as an int16, << zoneShift
	unixTime  = 15 // seconds; options: fraction digits
	timeProto = 16 // a google.protobuf.Timestamp with its length
)

const (
	unscaled = iota
	milliseconds
	seconds
	nanoseconds
)

const (
	fractionMask   = 15
	shortFraction  = 15 // as fraction digits: without trailing zeros
	spaceSeparator = 1 << 4
	zoneShift      = 5
)

// Methods for doubles and booleans.
const (
	shortest      = 17
	withPoint     = 18 // as shortest, but an integer has ".0"
	fixedPoint    = 19 // options: fraction digits
	shortestFloat = 20 // of 32 bits
	doubleBits    = 21
	floatBits     = 22
	boolText      = 23
	boolByte      = 24
)

// append appends the i-th value of a column. It appends nothing if the spelling is not one of the column's layout.
func (s spelling) append(dst []byte, c *record.Column, i int) []byte {
	switch c.Type.Layout() {
	case record.LayoutBytes:
		if s == (spelling{}) {
			return append(dst, c.At(i)...)
		}
		return s.appendBytes(dst, c.At(i))
	case record.LayoutInts:
		return s.appendInt(dst, c.Ints[i])
	case record.LayoutFloats:
		return s.appendFloat(dst, c.Floats[i])
	case record.LayoutBools:
		if s.method == boolText {
			return strconv.AppendBool(dst, c.Bools[i])
		}
		if c.Bools[i] {
			return append(dst, 1)
		}
		return append(dst, 0)
	}
	return dst
}

func (s spelling) appendBytes(dst, v []byte) []byte {
	if s.method == unquoted && len(v) >= 2 {
		v = v[1 : len(v)-1]
	}
	switch {
	case s.options&protobufLength != 0:
		return append(binary.AppendUvarint(dst, uint64(len(v))), v...)
	case s.options&avroLength != 0:
		return append(binary.AppendVarint(dst, int64(len(v))), v...)
	}
	switch s.method {
	case asIs, jsonString, compactJSON:
		return s.appendJSON(dst, v)
	case csvField:
		return append(dst, bytes.ReplaceAll(v, []byte(`"`), []byte(`""`))...)
	case uuidText:
		if len(v) == 16 {
			for _, group := range [...][]byte{v[:4], v[4:6], v[6:8], v[8:10]} {
				dst = append(hex.AppendEncode(dst, group), '-')
			}
			return hex.AppendEncode(dst, v[10:])
		}
	case base64Text:
		return base64.StdEncoding.AppendEncode(dst, v)
	case address:
		if addr := record.NetworkOf(v).Addr(); addr.IsValid() {
			return addr.AppendTo(dst)
		}
	}
	return dst
}

// plainInJSON marks the bytes that no spelling changes.
var plainInJSON = func() (plain [256]bool) {
	for c := '!'; c < utf8.RuneSelf; c++ {
		plain[c] = !bytes.ContainsRune([]byte(`"\<>&/`), c)
	}
	return plain
}()

func (s spelling) appendJSON(dst, v []byte) []byte {
	quoted := false // within a string of JSON text
	for len(v) > 0 {
		n := 0
		for n < len(v) && plainInJSON[v[n]] {
			n++
		}
		if dst, v = append(dst, v[:n]...), v[n:]; len(v) == 0 {
			break
		}
		r, size := utf8.DecodeRune(v)
		switch short := bytes.IndexByte([]byte("\"\\\b\f\n\r\t"), v[0]); {
		case s.method == jsonString && short >= 0:
			dst = append(dst, '\\', `"\bfnrt`[short])
		case r == '\\':
			size = min(2, len(v))
			dst = append(dst, v[:size]...)
		case r == ' ' && s.method == compactJSON && !quoted:
		case r == '/' && s.options&escapeSlash != 0:
			dst = append(dst, `\/`...)
		case r < ' ', r >= utf8.RuneSelf && s.options&escapeUnicode != 0, (r == '<' || r == '>' || r == '&') && s.options&escapeHTML != 0:
			for _, unit := range utf16.AppendRune(make([]uint16, 0, 2), r) {
				dst = hex.AppendEncode(append(dst, `\u`...), []byte{byte(unit >> 8), byte(unit)})
			}
		default:
			dst, quoted = append(dst, v[:size]...), quoted != (r == '"')
		}
		v = v[size:]
	}
	return dst
}

func (s spelling) appendInt(dst []byte, v int64) []byte {
	switch s.method {
	case isoDate:
		return appendDate(dst, time.Unix(v*86400, 0).UTC())
	case isoTime:
		t := time.UnixMicro(v + int64(int16(s.options>>zoneShift))*60e6).UTC()
		separator := byte('T')
		if s.options&spaceSeparator != 0 {
			separator = ' '
		}
		hour, minute, second := t.Clock()
		clock := eightDigits(uint64(hour*1e6+minute*1e3+second)) | 0x3030_3a30_303a_3030 // the third and the sixth digit become colons
		dst = binary.LittleEndian.AppendUint64(append(appendDate(dst, t), separator), clock)
		return appendFraction(dst, t.Nanosecond(), s.options&fractionMask)
	case unixTime:
		t := time.UnixMicro(v)
		return appendFraction(strconv.AppendInt(dst, t.Unix(), 10), t.Nanosecond(), s.options&fractionMask)
	case timeProto:
		t, at := time.UnixMicro(v), len(dst)
		if dst = binary.AppendUvarint(append(dst, 0, 1<<3), uint64(t.Unix())); t.Nanosecond() != 0 {
			dst = binary.AppendUvarint(append(dst, 2<<3), uint64(t.Nanosecond()))
		}
		dst[at] = byte(len(dst) - at - 1)
		return dst
	}
	switch s.options {
	case milliseconds:
		v /= 1e3
	case seconds:
		v /= 1e6
	case nanoseconds:
		v *= 1e3
	}
	switch s.method {
	case decimal:
		return appendDecimal(dst, v)
	case varint:
		return binary.AppendUvarint(dst, uint64(v))
	case zigzag:
		return binary.AppendVarint(dst, v)
	case fixed32:
		return binary.LittleEndian.AppendUint32(dst, uint32(v))
	case fixed64:
		return binary.LittleEndian.AppendUint64(dst, uint64(v))
	}
	return dst
}

const asciiZeros = 0x3030_3030_3030_3030

// eightDigits returns the decimal digits of a number below 10^8, one in each byte, with the first in the lowest. It divides all halves, and then
// all quarters, with one multiplication.
func eightDigits(n uint64) uint64 {
	n = n/1e4 | n%1e4<<32
	high := n * 10486 >> 20 & 0x7f_0000_007f
	n = high | (n-100*high)<<16
	high = n * 103 >> 10 & 0xf_000f_000f_000f
	return high | (n-10*high)<<8
}

// appendDecimal is strconv.AppendInt, and faster for small numbers. It may overwrite the spare capacity of dst.
func appendDecimal(dst []byte, v int64) []byte {
	if v <= 0 || v >= 1e8 {
		return strconv.AppendInt(dst, v, 10)
	}
	digits := eightDigits(uint64(v))
	zeros := bits.TrailingZeros64(digits) / 8
	return binary.LittleEndian.AppendUint64(dst, (digits|asciiZeros)>>(8*zeros))[:len(dst)+8-zeros]
}

func appendTwoDigits(dst []byte, n int) []byte {
	return append(dst, '0'+byte(uint(n)/10%10), '0'+byte(uint(n)%10))
}

func appendDate(dst []byte, t time.Time) []byte {
	year, month, day := t.Date()
	dst = appendTwoDigits(appendTwoDigits(dst, year/100), year)
	return append(dst, '-', '0'+byte(month/10), '0'+byte(month%10), '-', '0'+byte(day/10), '0'+byte(day%10))
}

func appendFraction(dst []byte, nanos int, digits uint32) []byte {
	all := [9]byte{8: '0' + byte(nanos%10)}
	binary.LittleEndian.PutUint64(all[:], eightDigits(uint64(nanos/10))|asciiZeros)
	fraction := all[:min(int(digits), len(all))]
	if digits == shortFraction {
		fraction = bytes.TrimRight(fraction, "0")
	}
	if len(fraction) == 0 {
		return dst
	}
	return append(append(dst, '.'), fraction...)
}

func (s spelling) appendFloat(dst []byte, v float64) []byte {
	switch s.method {
	case shortest, withPoint:
		if dst = strconv.AppendFloat(dst, v, 'f', -1, 64); s.method == withPoint && v == math.Trunc(v) {
			dst = append(dst, ".0"...)
		}
	case fixedPoint:
		dst = strconv.AppendFloat(dst, v, 'f', int(s.options&fractionMask), 64)
	case doubleBits:
		dst = binary.LittleEndian.AppendUint64(dst, math.Float64bits(v))
	case shortestFloat, floatBits:
		if !(math.Abs(v) <= math.MaxFloat32) { // the conversion would depend on the processor
			return dst
		}
		if s.method == floatBits {
			return binary.LittleEndian.AppendUint32(dst, math.Float32bits(float32(v)))
		}
		dst = strconv.AppendFloat(dst, float64(float32(v)), 'f', -1, 32)
	}
	return dst
}
