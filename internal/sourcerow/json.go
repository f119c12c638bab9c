package sourcerow

import (
	"encoding/binary"
	"strconv"
)

// AppendJSON appends the record that a row stands for. Errors: Corrupted.
func (l *Layout) AppendJSON(dst, row []byte) ([]byte, error) {
	size := (len(l.Columns) + 7) / 8
	if len(row) < size {
		return dst, errMalformed
	}
	nulls, rest, separator := row[:size], row[size:], byte('{')
	for k := range l.Columns {
		c := &l.Columns[k]
		dst, separator = append(append(append(dst, separator), c.Name...), ':'), ','
		if nulls[k>>3]&(1<<(k&7)) != 0 {
			dst = append(dst, "null"...)
			continue
		}
		var n int
		if dst, n = c.Kind.appendJSON(dst, rest); n <= 0 {
			return dst, errMalformed
		}
		rest = rest[n:]
	}
	if len(rest) > 0 {
		return dst, errMalformed
	}
	return append(dst, '}'), nil
}

// appendJSON appends the value at the beginning of b, and returns its encoded size. That is not positive if the value is malformed.
func (k Kind) appendJSON(dst, b []byte) ([]byte, int) {
	switch k {
	case JSON:
		value, n := consumeBytes(b)
		return append(dst, value...), n
	case Text:
		value, n := consumeBytes(b)
		return AppendString(dst, value), n
	case Integer:
		value, n := binary.Varint(b)
		return strconv.AppendInt(dst, value, 10), n
	case Boolean:
		if len(b) >= 1 && b[0] <= 1 {
			return strconv.AppendBool(dst, b[0] == 1), 1
		}
	case Timestamp, TimestampTZ:
		if len(b) < 8 {
			break
		}
		if micros := int64(binary.LittleEndian.Uint64(b)); micros >= firstTimestamp && micros <= lastTimestamp {
			return append(appendTimestamp(append(dst, '"'), micros, k == TimestampTZ), '"'), 8
		}
	}
	return dst, 0
}

// AppendString appends a text as a JSON string. It keeps invalid UTF-8 as it is, so that the caller can notice it.
func AppendString(dst, text []byte) []byte {
	dst = append(dst, '"')
	if isPlain(text) {
		return append(append(dst, text...), '"')
	}
	start := 0
	for i, b := range text {
		if b >= ' ' && b != '"' && b != '\\' {
			continue
		}
		dst, start = append(dst, text[start:i]...), i+1
		if b < ' ' {
			const hex = "0123456789abcdef"
			dst = append(dst, '\\', 'u', '0', '0', hex[b>>4], hex[b&15])
		} else {
			dst = append(dst, '\\', b)
		}
	}
	return append(append(dst, text[start:]...), '"')
}
