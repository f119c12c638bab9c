package formats

import (
	"bytes"
	"encoding/binary"
	"math"
	"slices"

	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
)

// EncodeRow is Encode for a statement that writes a table. If it can, it appends a binary row together with its layout. Only BatchBuilder.AddRow
// understands the result.
//
// A row is binary only if its JSON is certain to have at most limit bytes, so the caller can check the size of the result as it would for Encode.
func (e *Encoder) EncodeRow(dst []byte, d *record.Delta, i, limit int) ([]byte, error) {
	if e.layout == nil {
		return e.Encode(dst, d, i)
	}
	if err := e.check(d, i); err != nil {
		return dst, err
	}
	out, ok := e.binaryRow(dst, d, i)
	if ok && maxExpansion*(len(out)-len(dst)) <= limit {
		return out, nil
	}
	return e.json(out[:len(dst)], d, i), nil
}

// binaryRow fails at a value that might not survive the way through JSON unchanged.
func (e *Encoder) binaryRow(dst []byte, d *record.Delta, i int) (_ []byte, ok bool) {
	// The byte after the tag is reserved for the row's length, which setLength widens if the row has 128 bytes or more.
	dst = append(append(dst, e.layout.encoded...), tagRow, 0)
	// The bitmap starts empty. A NULL in column k sets bit k%8 of byte k/8, and adds no value.
	nulls := len(dst)
	for range (len(e.layout.kinds) + 7) / 8 {
		dst = append(dst, 0)
	}
	for k, kind := range e.layout.kinds {
		c := &d.Cols[k]
		if c.Null(i) {
			dst[nulls+k>>3] |= 1 << (k & 7)
			continue
		}
		if kind != kindJSON && c.Type != kindTypes[kind] {
			return dst, false
		}
		ok = true
		switch kind {
		case kindJSON: // its length is reserved in the same way
			dst = setLength(e.jsonValue(append(dst, 0), c, k, i), len(dst))
		case kindBoolean:
			if dst = append(dst, 0); c.Bools[i] {
				dst[len(dst)-1] = 1
			}
		case kindBigInt, kindDate, kindTime:
			dst, ok = binary.AppendVarint(dst, c.Ints[i]), kind.holds(c.Ints[i])
		case kindTimestampTZ, kindTimestamp:
			dst, ok = binary.LittleEndian.AppendUint64(dst, uint64(c.Ints[i])), kind.holds(c.Ints[i])
		case kindDouble:
			bits := math.Float64bits(c.Floats[i])
			dst, ok = binary.LittleEndian.AppendUint64(dst, bits), isPlainDouble(bits)
		case kindText, kindBytea:
			b := c.At(i)
			dst, ok = append(binary.AppendUvarint(dst, uint64(len(b))), b...), kind == kindBytea || isText(b)
		case kindUUID:
			dst, ok = append(dst, c.At(i)...), len(c.At(i)) == 16
		}
		if !ok {
			return dst, false
		}
	}
	return setLength(dst, nulls-1), true
}

// isText reports whether record.CheckText accepts b. It is faster for short ASCII strings.
func isText(b []byte) bool {
	const ones, highs = 0x0101010101010101, 0x8080808080808080
	var seen uint64 // has a high bit if a byte is 0 or not ASCII
	if len(b) < 8 {
		for _, c := range b {
			seen |= uint64(c | (c - 1))
		}
	} else {
		for rest := b; len(rest) > 8; rest = rest[8:] {
			w := binary.LittleEndian.Uint64(rest)
			seen |= w | (w - ones)
		}
		w := binary.LittleEndian.Uint64(b[len(b)-8:])
		seen |= w | (w - ones)
	}
	return seen&highs == 0 || record.CheckText(b) == nil
}

// AddRow appends a record without a key, whose value an Encoder of the table has written. It must never be given a client's bytes, which could pose as
// a binary row. Errors: Corrupted, for a value from elsewhere.
func (b *BatchBuilder) AddRow(table *streamv1.Stream, value []byte) error {
	size := layoutSize(value)
	if size == 0 || table.Format != JSON { // a record of another format may begin with any byte
		b.Add(nil, false, value)
		return nil
	}
	if !HasBinaryRows(b.buf) {
		b.buf = slices.Insert(b.buf, 0, value[:size]...)
	}
	if !bytes.HasPrefix(b.buf, value[:size]) { // a batch has only one layout
		records, err := RestoreJSON(value)
		if err != nil {
			return err
		}
		value, size = records, 0
	}
	b.buf = append(b.buf, value[size:]...)
	b.count++
	return nil
}
