package columnar

import (
	"encoding/binary"
	"hash/crc32"
	"math"

	"github.com/millrace/millrace/record"
)

// A file is a header, a directory and the chunks that it lists, in that order:
//
//	header     version:1, length of the directory:4, CRC-32C of the version and the directory:4
//	directory  rows, metadata, number of columns, columns
//	column     name, type, NULLs, minimum, maximum, dictionary size, flags, {size, CRC-32C} of each chunk, number of fields, fields
//
// Numbers in the directory are varints.
const (
	formatVersion = 1
	headerLen     = 9
)

// Limits of a file.
const (
	MaxRows  = 1 << 20
	MaxBytes = 64 << 20 // of one column's values
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// directoryChecksum includes the version, so that damage is not mistaken for a newer format.
func directoryChecksum(version byte, directory []byte) uint32 {
	return crc32.Update(crc32.Checksum([]byte{version}, castagnoli), castagnoli, directory)
}

// The chunks of a column. Any may be empty.
const (
	chunkValues     = iota // of all rows, or the dictionary
	chunkCodes             // for each row, its index in the dictionary
	chunkBloom             // of the values
	chunkVocabulary        // see words.go
	chunkIDs
	chunkKinds
)

type chunk struct {
	at   int64 // from the end of the directory
	size int
	crc  uint32
}

// Flags of a JSONB column.
const (
	onlyObjects = 1 << iota // every value is an object or NULL
	allKeys                 // every key of those objects has a field
	scaleShift  = iota
)

// A NUMERIC column that is stored as coefficients has one more than their scale in the bits from scaleShift on.
const (
	maxScale = 18
	maxFlags = (maxScale+2)<<scaleShift - 1
)

// coefficientScale returns false unless the column is stored as coefficients.
func (c *Column) coefficientScale() (uint8, bool) {
	return uint8(c.flags>>scaleShift - 1), c.flags>>scaleShift > 0
}

// Column describes a column of a file.
type Column struct {
	Name string
	Type record.Type
	// Nulls is the number of NULLs.
	Nulls int
	// Min and Max bound the OrderKey of the values, if the type is Ordered. Min is above Max if all are NULL.
	Min, Max int64
	// Dictionary is the number of distinct values, including NULL, or 0 if the column has no dictionary.
	Dictionary int

	flags  int
	chunks [chunkKinds]chunk
	fields []Column // see objects.go
}

func appendColumns(dst []byte, columns []Column) []byte {
	dst = appendCount(dst, len(columns))
	for i := range columns {
		c := &columns[i]
		dst = appendCount(appendCount(appendBytes(dst, []byte(c.Name)), int(c.Type)), c.Nulls)
		dst = binary.AppendVarint(binary.AppendVarint(dst, c.Min), c.Max)
		dst = appendCount(appendCount(dst, c.Dictionary), c.flags)
		for _, k := range c.chunks {
			if dst = appendCount(dst, k.size); k.size > 0 {
				dst = binary.AppendUvarint(dst, uint64(k.crc))
			}
		}
		dst = appendColumns(dst, c.fields)
	}
	return dst
}

// readColumns decodes at most limit columns of a file with a number of rows. It advances at over their chunks.
func readColumns(in *input, limit, rows int, at *int64, areFields bool) []Column {
	columns := make([]Column, in.count(limit))
	for i := range columns {
		c := &columns[i]
		c.Name, c.Type, c.Nulls = string(in.bytes()), record.Type(in.count(math.MaxUint8)), in.count(rows)
		c.Min, c.Max, c.Dictionary, c.flags = in.varint(), in.varint(), in.count(rows), in.count(maxFlags)
		for k := range c.chunks {
			if size := in.count(2 * MaxBytes); size > 0 {
				c.chunks[k] = chunk{at: *at, size: size, crc: uint32(in.uvarint())}
				*at += int64(size)
			}
		}
		if _, scaled := c.coefficientScale(); c.Type.Layout() == record.LayoutNone || areFields && c.Type != fieldType || scaled && c.Type != record.Numeric {
			in.fail()
		}
		if c.Type == record.JSONB {
			c.fields = readColumns(in, maxFields, rows, at, true)
		} else {
			in.count(0)
		}
	}
	return columns
}
