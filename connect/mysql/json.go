package mysql

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	logged "github.com/go-mysql-org/go-mysql/mysql"
)

// The binary log has MySQL's JSON values in the server's binary format. The library's rendering differs from a SELECT for doubles, times and binary strings,
// so this file produces the server's text.

// Type codes of the binary JSON format.
const (
	jsonSmallObject = iota
	jsonLargeObject
	jsonSmallArray
	jsonLargeArray
	jsonLiteral
	jsonInt16
	jsonUint16
	jsonInt32
	jsonUint32
	jsonInt64
	jsonUint64
	jsonDouble
	jsonString
	jsonOpaque = 0x0f
)

// maxJSONDepth is above the server's own limit of 100.
const maxJSONDepth = 128

type jsonWriter struct {
	out    []byte
	limit  int // bounds out, because the offsets of a damaged document can refer to one value many times
	broken bool
}

// jsonText converts a binary JSON document.
func jsonText(document []byte) ([]byte, error) {
	if len(document) == 0 { // INSERT IGNORE stores this for NULL in a NOT NULL column
		return []byte("null"), nil
	}
	w := &jsonWriter{limit: 64 + 8*len(document)}
	if w.value(document[0], document[1:], 0); w.broken {
		return nil, invalidValue("the binary JSON document is damaged")
	}
	return w.out, nil
}

// slice returns size bytes at an offset. If there are not as many, it marks the document as broken and returns nil.
func (w *jsonWriter) slice(data []byte, offset, size uint64) []byte {
	if offset > uint64(len(data)) || size > uint64(len(data))-offset {
		w.broken = true
		return nil
	}
	return data[offset : offset+size]
}

func (w *jsonWriter) number(data []byte, offset, size uint64) uint64 {
	return littleEndian(w.slice(data, offset, size))
}

// counted returns the bytes after a variable-length size.
func (w *jsonWriter) counted(data []byte) []byte {
	size, n := binary.Uvarint(data)
	w.broken = w.broken || n <= 0
	return w.slice(data, uint64(max(n, 0)), size)
}

func (w *jsonWriter) value(code byte, data []byte, depth int) {
	switch code {
	case jsonSmallObject, jsonLargeObject, jsonSmallArray, jsonLargeArray:
		w.container(code, data, depth)
	case jsonLiteral:
		w.out = append(w.out, []string{"null", "true", "false"}[w.number(data, 0, 1)%3]...)
	case jsonInt16, jsonInt32, jsonInt64:
		size := uint64(2) << ((code - jsonInt16) / 2)
		w.out = strconv.AppendInt(w.out, int64(w.number(data, 0, size)<<(64-8*size))>>(64-8*size), 10)
	case jsonUint16, jsonUint32, jsonUint64:
		w.out = strconv.AppendUint(w.out, w.number(data, 0, 2<<((code-jsonUint16)/2)), 10)
	case jsonDouble:
		text := doubleText(math.Float64frombits(w.number(data, 0, 8)))
		if w.out = append(w.out, text...); !bytes.ContainsAny(text, ".e") {
			w.out = append(w.out, ".0"...)
		}
	case jsonString:
		w.out = appendJSONString(w.out, w.counted(data))
	case jsonOpaque:
		if typ := w.slice(data, 0, 1); typ != nil {
			w.opaque(typ[0], w.counted(data[1:]))
		}
	default:
		w.broken = true
	}
}

// container writes an object or array: a count, a size, the entries of the keys, the entries of the values, and then the keys and values.
func (w *jsonWriter) container(code byte, data []byte, depth int) {
	width, brackets := uint64(2), "[]"
	if code == jsonLargeObject || code == jsonLargeArray {
		width = 4
	}
	count, keys := w.number(data, 0, width), 2*width
	values := keys
	if code <= jsonLargeObject {
		brackets, values = "{}", keys+count*(width+2)
	}
	w.broken = w.broken || depth > maxJSONDepth
	w.out = append(w.out, brackets[0])
	for i := uint64(0); i < count && !w.broken; i++ {
		if i > 0 {
			w.out = append(w.out, ", "...)
		}
		if key := keys + i*(width+2); code <= jsonLargeObject {
			w.out = append(appendJSONString(w.out, w.slice(data, w.number(data, key, width), w.number(data, key+width, 2))), ": "...)
		}
		entry := w.slice(data, values+i*(width+1), width+1)
		if entry == nil {
			return
		}
		switch typ, offset := entry[0], littleEndian(entry[1:]); {
		case typ >= jsonLiteral && typ <= jsonUint16, width == 4 && (typ == jsonInt32 || typ == jsonUint32):
			w.value(typ, entry[1:], depth+1) // stored in the entry itself
		case offset >= uint64(len(data)):
			w.broken = true
		default:
			w.value(typ, data[offset:], depth+1)
		}
		w.broken = w.broken || len(w.out) > w.limit
	}
	w.out = append(w.out, brackets[1])
}

// opaque writes a value of an SQL type.
func (w *jsonWriter) opaque(typ byte, data []byte) {
	switch typ {
	case logged.MYSQL_TYPE_NEWDECIMAL:
		if head := w.slice(data, 0, 2); head != nil {
			w.decimal(int(head[0])-int(head[1]), int(head[1]), slices.Clone(data[2:]))
		}
	case logged.MYSQL_TYPE_DATE, logged.MYSQL_TYPE_DATETIME, logged.MYSQL_TYPE_TIMESTAMP, logged.MYSQL_TYPE_TIME:
		packed, sign := int64(w.number(data, 0, 8)), ""
		if packed < 0 {
			packed, sign = -packed, "-"
		}
		clock, day := packed>>24, packed>>41
		date := fmt.Sprintf("%04d-%02d-%02d", day>>5/13, day>>5%13, day&31)
		minutes := fmt.Sprintf("%02d:%02d.%06d", clock>>6&63, clock&63, packed&(1<<24-1))
		switch typ {
		case logged.MYSQL_TYPE_DATE:
			w.out = fmt.Appendf(w.out, `"%s"`, date)
		case logged.MYSQL_TYPE_TIME:
			w.out = fmt.Appendf(w.out, `"%s%02d:%s"`, sign, clock>>12&1023, minutes)
		default:
			w.out = fmt.Appendf(w.out, `"%s %02d:%s"`, date, clock>>12&31, minutes)
		}
	case logged.MYSQL_TYPE_VAR_STRING:
		w.out = appendJSONString(w.out, data)
	default:
		text := fmt.Appendf(nil, "base64:type%d:", typ)
		for i := 0; i < len(data); i += 57 { // lines of 76 characters
			if i > 0 {
				text = append(text, '\n')
			}
			text = base64.StdEncoding.AppendEncode(text, data[i:min(i+57, len(data))])
		}
		w.out = appendJSONString(w.out, text)
	}
}

// decimal writes a packed decimal: big-endian groups of up to nine digits. The first bit is inverted, and all bits are inverted in a negative number.
func (w *jsonWriter) decimal(whole, scale int, data []byte) {
	if len(data) == 0 || whole < 0 {
		w.broken = true
		return
	}
	if data[0] ^= 0x80; data[0]&0x80 != 0 {
		w.out = append(w.out, '-')
		for i := range data {
			data[i] = ^data[i]
		}
	}
	var digits []byte
	groups := slices.Concat([]int{whole % 9}, slices.Repeat([]int{9}, whole/9+scale/9), []int{scale % 9})
	for _, n := range groups {
		group := w.slice(data, 0, []uint64{0, 1, 1, 2, 2, 3, 3, 4, 4, 4}[n])
		if len(group) > 0 {
			slices.Reverse(group)
			digits, data = fmt.Appendf(digits, "%0*d", n, littleEndian(group)), data[len(group):]
		}
	}
	if w.broken = w.broken || len(digits) != whole+scale; w.broken {
		return
	}
	w.out = append(w.out, trimZeros(append([]byte{'0'}, digits[:whole]...))...)
	if scale > 0 {
		w.out = append(append(w.out, '.'), digits[whole:]...)
	}
}

// doubleText formats a double as the server does: the shortest exact digits, with an exponent only for very large and very small numbers.
func doubleText(f float64) []byte {
	mantissa, exponentText, _ := strings.Cut(strconv.FormatFloat(f, 'e', -1, 64), "e")
	exponent, _ := strconv.Atoi(exponentText) // 0 for NaN and infinity, which the server does not store
	digits := len(strings.TrimPrefix(mantissa, "-")) - 1
	if exponent >= -15 && (exponent < 15 || digits > exponent+1) {
		return strconv.AppendFloat(nil, f, 'f', -1, 64)
	}
	return fmt.Appendf(nil, "%se%d", mantissa, exponent)
}

// appendJSONString quotes text without validating it as UTF-8.
func appendJSONString(dst, text []byte) []byte {
	dst = append(dst, '"')
	for _, c := range text {
		if c >= ' ' && c != '"' && c != '\\' {
			dst = append(dst, c)
		} else if i := strings.IndexByte("\"\\\b\f\n\r\t", c); i >= 0 {
			dst = append(dst, '\\', `"\bfnrt`[i])
		} else {
			dst = fmt.Appendf(dst, `\u%04x`, c)
		}
	}
	return append(dst, '"')
}
