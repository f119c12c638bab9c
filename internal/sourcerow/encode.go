package sourcerow

import (
	"bytes"
	"encoding/binary"
	"unicode/utf8"
)

// AppendRow appends the row with these values, and returns the size of its JSON. A value is nil for NULL, a JSON value in a column of the kind JSON,
// and otherwise PostgreSQL's text. ok is false if a value is not valid UTF-8, or is not spelled exactly as AppendJSON would restore it.
func (l *Layout) AppendRow(dst []byte, values [][]byte) (_ []byte, size int, ok bool) {
	nulls := len(dst)
	for range (len(l.Columns) + 7) / 8 {
		dst = append(dst, 0)
	}
	size = l.frame
	for k, text := range values[:len(l.Columns)] {
		if text == nil {
			dst[nulls+k>>3] |= 1 << (k & 7)
			size += len("null")
			continue
		}
		var n int64
		size += len(text)
		switch kind := l.Columns[k].Kind; kind {
		case JSON:
			dst, ok = appendBytes(dst, text), utf8.Valid(text)
		case Boolean:
			if ok = string(text) == "t" || string(text) == "f"; string(text) == "t" {
				dst, size = append(dst, 1), size+len("rue")
			} else {
				dst, size = append(dst, 0), size+len("alse")
			}
		case Integer:
			n, ok = parseInteger(text)
			dst = binary.AppendVarint(dst, n)
		case Text:
			if ok = isPlain(text); !ok {
				ok, size = utf8.Valid(text) && bytes.IndexByte(text, 0) < 0, size+escapeBytes(text)
			}
			dst, size = appendBytes(dst, text), size+len(`""`)
		case Timestamp, TimestampTZ:
			n, ok = parseTimestamp(text, kind == TimestampTZ)
			dst, size = binary.LittleEndian.AppendUint64(dst, uint64(n)), size+len(`""`)
		}
		if !ok {
			return dst, 0, false
		}
	}
	return dst, size, true
}

// parseInteger accepts what strconv.FormatInt returns, except for the lowest int64.
func parseInteger(text []byte) (int64, bool) {
	sign := int64(1)
	if len(text) > 0 && text[0] == '-' {
		sign, text = -1, text[1:]
	}
	if len(text) == 0 || len(text) > 19 || text[0] == '0' && (len(text) > 1 || sign < 0) {
		return 0, false
	}
	n, ok := parseDigits(text)
	return sign * n, ok && n >= 0 // 19 digits overflow only into the sign
}

func parseDigits(text []byte) (n int64, ok bool) {
	for _, c := range text {
		if c -= '0'; c > 9 {
			return 0, false
		}
		n = 10*n + int64(c)
	}
	return n, true
}

// isPlain reports whether a text is ASCII and needs no escapes. It examines eight bytes at a time.
func isPlain(text []byte) bool {
	const ones, highs = 0x0101010101010101, 0x8080808080808080
	if len(text) < 8 {
		for _, c := range text {
			if c < ' ' || c >= utf8.RuneSelf || c == '"' || c == '\\' {
				return false
			}
		}
		return true
	}
	// A subtraction sets the high bit of a byte that is too small. Its borrow can mark other bytes too, which does not change the result.
	special := func(w uint64) uint64 { return w | (w - ones*' ') | (w ^ ones*'"' - ones) | (w ^ ones*'\\' - ones) }
	seen := special(binary.LittleEndian.Uint64(text[len(text)-8:]))
	for ; len(text) > 8; text = text[8:] {
		seen |= special(binary.LittleEndian.Uint64(text))
	}
	return seen&highs == 0
}

// escapeBytes returns the number of bytes that AppendString adds for escapes.
func escapeBytes(text []byte) (n int) {
	for _, c := range text {
		if c < ' ' {
			n += len(`\u0000`) - 1
		} else if c == '"' || c == '\\' {
			n++
		}
	}
	return n
}
