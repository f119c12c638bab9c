// Package sourcerow is the binary form of the JSON records that a CDC source makes from PostgreSQL's text output.
//
// A row has the encoding of the binary rows that statements log (package formats), but stands for differently spelled JSON. The package accepts a row
// only if it can restore that JSON byte for byte. Both the encoding and the spelling are stored formats, and must not change. See partition/DESIGN.md.
//
//	layout   version:1, and for each column its kind:1, the length of its name as a varint, and the name as a JSON string
//	row      a bitmap in which a set bit means NULL, and the other values
package sourcerow

import (
	"encoding/binary"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/version"
)

const layoutVersion = 1

// Kind is the encoding of a column. The numbers are stored.
type Kind uint8

// The kinds, with their encodings and their JSON.
const (
	JSON        Kind = iota // length and a JSON value, for all types without a kind of their own
	Boolean                 // one byte; true or false
	Integer                 // zigzag varint; a number
	Text                    // length and bytes; see AppendString
	Timestamp               // microseconds in 8 bytes, little-endian; "2026-01-02 03:04:05.6"
	TimestampTZ             // likewise; "2026-01-02 03:04:05.6+00"
	kinds
)

// Column is a member of the JSON records.
type Column struct {
	Name []byte // as a JSON string
	Kind Kind
}

// Layout describes the rows of a table. It is immutable.
type Layout struct {
	Columns []Column
	Encoded []byte

	frame int // bytes of a record without its values
}

// NewLayout returns the layout with these columns, of which there must be at least one.
func NewLayout(columns []Column) *Layout {
	l := &Layout{Columns: columns, Encoded: []byte{layoutVersion}, frame: len("}")}
	for _, c := range columns {
		l.Encoded = appendBytes(append(l.Encoded, byte(c.Kind)), c.Name)
		l.frame += len(c.Name) + len(",:")
	}
	return l
}

var errMalformed = fault.New(fault.Corrupted, "the batch has a malformed binary row")

// ParseLayout is the inverse of Layout.Encoded. The names refer to encoded. Errors: Corrupted, and Unsupported for the layout of a later release.
func ParseLayout(encoded []byte) (*Layout, error) {
	switch {
	case len(encoded) < 2 || encoded[0] < layoutVersion:
		return nil, errMalformed
	case encoded[0] > layoutVersion:
		return nil, version.Newer("a batch of binary rows", int(encoded[0]), layoutVersion)
	}
	var columns []Column
	for rest := encoded[1:]; len(rest) > 0; {
		name, n := consumeBytes(rest[1:])
		if n <= 0 || Kind(rest[0]) >= kinds {
			return nil, errMalformed
		}
		columns, rest = append(columns, Column{name, Kind(rest[0])}), rest[1+n:]
	}
	return NewLayout(columns), nil
}

func appendBytes(dst, b []byte) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(b))), b...)
}

// consumeBytes is the inverse of appendBytes. n is the encoded size, or 0 if b is truncated.
func consumeBytes(b []byte) (value []byte, n int) {
	size, n := binary.Uvarint(b)
	if n <= 0 || size > uint64(len(b)-n) {
		return nil, 0
	}
	return b[n : n+int(size)], n + int(size)
}
