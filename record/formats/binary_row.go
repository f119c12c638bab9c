package formats

import (
	"encoding/binary"
	"math"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
)

// A binary row is a shorter way to store the JSON record that an Encoder would write for a table's row; see partition/DESIGN.md. A batch that has
// any begins with their layout, which is all that is needed to restore the JSON. Ordinary records and blanks may appear among the rows.
//
//	layout   tagLayout, length, layoutVersion:1, and for each column its kind:1, the length of its name, and the name as a JSON string
//	row      tagRow, length, a bitmap in which a set bit means NULL, and the other values
//
// Lengths are varints. Both tags have the field number 0, which protobuf forbids. An Iter therefore fails on them, in this release and in earlier
// ones, and a client's batch that has them is rejected.
const (
	tagLayout     = 3
	tagRow        = 4
	layoutVersion = 1

	// maxExpansion bounds the size of a row's JSON, as a multiple of the size of the row and its layout. A control character takes six bytes.
	maxExpansion = 6
)

// valueKind is the encoding of a column in a binary row. The numbers are stored.
type valueKind uint8

const (
	kindJSON        valueKind = iota // length and the JSON value, for all types without a kind of their own
	kindBoolean                      // one byte
	kindBigInt                       // zigzag varint
	kindDouble                       // 8 bytes, little-endian
	kindText                         // length and bytes
	kindBytea                        // length and bytes
	kindTimestampTZ                  // 8 bytes, little-endian
	kindTimestamp                    // 8 bytes, little-endian
	kindDate                         // zigzag varint
	kindTime                         // zigzag varint
	kindUUID                         // 16 bytes
	valueKinds
)

var kindTypes = [valueKinds]record.Type{
	kindBoolean: record.Boolean, kindBigInt: record.BigInt, kindDouble: record.Double, kindText: record.Text, kindBytea: record.Bytea,
	kindTimestampTZ: record.TimestampTZ, kindTimestamp: record.Timestamp, kindDate: record.Date, kindTime: record.Time, kindUUID: record.UUID,
}

func kindOf(t record.Type) valueKind {
	for k := kindJSON + 1; k < valueKinds; k++ {
		if kindTypes[k] == t {
			return k
		}
	}
	return kindJSON
}

// The years 1 to 9999, in days since the Unix epoch.
const firstDay, lastDay = -719162, 2932896

// holds reports whether a date or time is in the range in which its JSON has one simple form. A row with another value stays JSON.
func (k valueKind) holds(n int64) bool {
	switch k {
	case kindTimestampTZ, kindTimestamp:
		return n >= firstDay*record.MicrosPerDay && n < (lastDay+1)*record.MicrosPerDay
	case kindDate:
		return n >= firstDay && n <= lastDay
	case kindTime:
		return n >= 0 && n <= record.MicrosPerDay
	}
	return true
}

// isPlainDouble is holds for a double. JSON does not keep the bits of NaN, and need not keep the sign of zero.
func isPlainDouble(bits uint64) bool {
	return bits != 1<<63 && !math.IsNaN(math.Float64frombits(bits))
}

// rowLayout describes the binary rows of a table.
type rowLayout struct {
	encoded []byte // including its tag
	kinds   []valueKind
}

// newRowLayout returns nil for columns whose JSON record is not simply their values.
func newRowLayout(cols []declared) *rowLayout {
	l := &rowLayout{encoded: append(make([]byte, 0, 16*len(cols)), tagLayout, 0, layoutVersion), kinds: make([]valueKind, len(cols))}
	for i := range cols {
		if strings.EqualFold(cols[i].Name, deletedField) {
			return nil
		}
		l.kinds[i] = kindOf(cols[i].Type)
		at := len(l.encoded) + 1
		l.encoded = setLength(record.AppendJSONString(append(l.encoded, byte(l.kinds[i]), 0), []byte(cols[i].Name)), at)
	}
	l.encoded = setLength(l.encoded, 1)
	return l
}

// setLength replaces the byte at a position by the number of bytes that follow it, as a varint.
func setLength(b []byte, at int) []byte {
	n := len(b) - at - 1
	if n < 0x80 {
		b[at] = byte(n)
		return b
	}
	width := protowire.SizeVarint(uint64(n))
	b = append(b, make([]byte, width-1)...)
	copy(b[at+width:], b[at+1:at+1+n])
	binary.PutUvarint(b[at:], uint64(n))
	return b
}

// HasBinaryRows reports whether the uncompressed payload of a batch may have binary rows. The batch must not be in Kafka's format.
func HasBinaryRows(raw []byte) bool { return len(raw) > 0 && raw[0] == tagLayout }

// layoutSize returns the size of the layout at the beginning of raw, or 0 if there is none or it is truncated.
func layoutSize(raw []byte) int {
	if !HasBinaryRows(raw) {
		return 0
	}
	_, n := consumeBytes(raw[1:])
	return max(1+n, 0) // n is negative after an error
}

// nextRow is Next for the records after a layout. If isRow, the value is a binary row.
func (it *Iter) nextRow() (isRow, ok bool) {
	for n := BlankSize(it.rest); n > 0; n = BlankSize(it.rest) {
		it.rest, it.erased = it.rest[n:], it.erased+1
	}
	if len(it.rest) == 0 || it.rest[0] != tagRow {
		return false, it.Next()
	}
	row, n := consumeBytes(it.rest[1:])
	if n < 0 {
		return false, it.fail()
	}
	it.key, it.hasKey, it.value, it.rest = nil, false, row, it.rest[1+n:]
	return true, true
}

var errMalformedRow = fault.New(fault.Corrupted, "the batch has a malformed binary row")

// read sets one value for each column, and reports whether the row is well formed. A value of kindJSON gets its JSON as Bytes. Text is not
// validated again, because only the node writes rows, and a checksum protects them.
func (l *rowLayout) read(row []byte, out []record.Value) bool {
	// The bitmap has bit i%8 of byte i/8 for column i. The values follow in the order of the columns, without padding; NULL takes no bytes.
	size := (len(l.kinds) + 7) / 8
	if len(row) < size {
		return false
	}
	nulls, b := row[:size], row[size:]
	for i, kind := range l.kinds {
		v, n := &out[i], -1 // n becomes the encoded size, and stays negative for a value that is truncated or that no encoder writes
		if v.Null = nulls[i>>3]&(1<<(i&7)) != 0; v.Null {
			continue
		}
		switch kind {
		case kindJSON, kindText, kindBytea:
			v.Bytes, n = consumeBytes(b)
		case kindBigInt, kindDate, kindTime:
			var u uint64
			u, n = protowire.ConsumeVarint(b)
			if v.Int = protowire.DecodeZigZag(u); !kind.holds(v.Int) {
				return false
			}
		case kindTimestampTZ, kindTimestamp:
			if len(b) >= 8 && kind.holds(int64(binary.LittleEndian.Uint64(b))) {
				v.Int, n = int64(binary.LittleEndian.Uint64(b)), 8
			}
		case kindDouble:
			if len(b) >= 8 && isPlainDouble(binary.LittleEndian.Uint64(b)) {
				v.Float, n = math.Float64frombits(binary.LittleEndian.Uint64(b)), 8
			}
		case kindBoolean:
			if len(b) >= 1 && b[0] <= 1 {
				v.Int, n = int64(b[0]), 1
			}
		case kindUUID:
			if len(b) >= 16 {
				v.Bytes, n = b[:16:16], 16
			}
		}
		if n < 0 {
			return false
		}
		b = b[n:]
	}
	return len(b) == 0 // bytes after the last value mean that the row has another layout
}
