package columnar

import (
	"encoding/binary"
	"hash/crc32"
	"slices"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
)

const (
	// maxIntDictionary bounds the dictionary of an integer column, whose codes then have one plane.
	maxIntDictionary = 256
	// maxSearchedDictionary is the size up to which a dictionary takes the place of a Bloom filter.
	maxSearchedDictionary = 1024
)

// HasBloomFilter reports whether columns of a type can have a Bloom filter. Equal values of these types have equal bytes.
func HasBloomFilter(t record.Type) bool {
	return slices.Contains([]record.Type{record.BigInt, record.Text, record.Bytea, record.UUID, record.Inet, record.CIDR, record.MACAddr}, t)
}

// Writer encodes files, and keeps its buffers between them. It is not safe for concurrent use.
type Writer struct {
	// Step, if not nil, is called about every millisecond, so that the caller can yield the processor.
	Step func()
	// Unindexed, if not nil, reports the columns that need no Bloom filter and no word index.
	Unindexed func(name string) bool
	// Fast makes files larger, and faster to encode and decode. Integers get no Bloom filter.
	Fast bool
	// Coefficients, if not nil, may convert a NUMERIC column to coefficients with a scale of at most 18 (see record.Column.Scale), and then
	// returns true. The file stores those, and Reader.Read returns them. Release 0.4 cannot read such a file.
	Coefficients func(name string, text, out *record.Column) bool

	values     valueWriter
	distinct   distinct
	words      wordIndexer
	dictionary record.Column
	coefs      record.Column
	body       []byte
}

// Write returns a new file with the rows, whose weights it ignores. The file depends only on the arguments.
// Errors: TooLarge beyond MaxRows or MaxBytes.
func (w *Writer) Write(schema record.Schema, rows *record.Delta, metadata []byte) ([]byte, error) {
	if rows.N > MaxRows || rows.Bytes() > MaxBytes {
		return nil, fault.New(fault.TooLarge, "a column file holds at most %d rows and %d bytes", MaxRows, MaxBytes)
	}
	w.body, w.values.ints.pages.step, w.values.ints.pages.fast = w.body[:0], w.Step, w.Fast
	columns := make([]Column, len(schema))
	for i, f := range schema {
		c, values := &columns[i], &rows.Cols[i]
		if c.Name = f.Name; f.Type == record.JSONB {
			w.writeObjects(c, values)
		} else if f.Type == record.Numeric && w.Coefficients != nil && w.Coefficients(f.Name, values, &w.coefs) {
			w.writeColumn(c, &w.coefs, false)
			c.Type, c.Min, c.Max, c.flags = record.Numeric, 0, 0, int(w.coefs.Scale+1)<<scaleShift
		} else {
			w.writeColumn(c, values, w.Unindexed == nil || !w.Unindexed(f.Name))
		}
	}
	directory := appendColumns(appendBytes(appendCount(nil, rows.N), metadata), columns)
	file := append(make([]byte, 0, headerLen+len(directory)+len(w.body)), formatVersion)
	file = binary.LittleEndian.AppendUint32(file, uint32(len(directory)))
	file = binary.LittleEndian.AppendUint32(file, directoryChecksum(formatVersion, directory))
	return append(append(file, directory...), w.body...), nil
}

func (w *Writer) step() {
	if w.Step != nil {
		w.Step()
	}
}

// endChunk records the bytes that body has gained as a chunk of a column. Chunks must be written in the order of their kinds.
func (w *Writer) endChunk(c *Column, kind int, body []byte) {
	added := body[len(w.body):]
	c.chunks[kind], w.body = chunk{size: len(added), crc: crc32.Checksum(added, castagnoli)}, body
}

func (w *Writer) writeColumn(c *Column, values *record.Column, indexed bool) {
	w.step()
	c.Type = values.Type
	for i := 0; i < values.N && values.Validity != nil; i++ {
		if values.Null(i) {
			c.Nulls++
		}
	}
	if !c.Type.Varlen() && (c.Type != record.BigInt || !indexed) {
		w.writeValues(c, values)
		return
	}
	counted := w.distinct.find(values, w.Fast)
	first := w.distinct.first
	if counted && len(first) <= values.N/2 && (c.Type.Varlen() || len(first) <= maxIntDictionary) {
		c.Dictionary = len(first)
		w.dictionary.Gather(values, first)
		w.writeValues(c, &w.dictionary)
		w.endChunk(c, chunkCodes, w.values.ints.append(w.body, w.distinct.codes))
	} else {
		w.writeValues(c, values)
	}
	if indexed && (!w.Fast || c.Type.Varlen()) {
		w.writeIndexes(c, values, first)
	}
}

// writeValues writes all values of a column, or its dictionary.
func (w *Writer) writeValues(c *Column, values *record.Column) {
	if Ordered(c.Type) {
		c.Min, c.Max = keyRange(values)
	}
	w.endChunk(c, chunkValues, w.values.append(w.body, values))
}

// writeIndexes writes the Bloom filters and the vocabulary of a column whose distinct values are among the given rows.
func (w *Writer) writeIndexes(c *Column, values *record.Column, rows []int32) {
	// If most integers of the range occur, the minimum and the maximum already say so.
	dense := c.Type == record.BigInt && uint64(c.Max-c.Min)/2 < uint64(len(rows))
	if HasBloomFilter(c.Type) && !dense && (c.Dictionary == 0 || c.Dictionary > maxSearchedDictionary) {
		filter := newBloom(len(rows))
		for _, i := range rows {
			if !values.Null(int(i)) {
				filter.add(hashValue(values.Value(int(i))))
			}
		}
		w.endChunk(c, chunkBloom, append(w.body, filter...))
	}
	if c.Type == record.Text {
		vocabulary, ids := w.words.index(values, rows, w.step)
		if vocabulary != nil {
			w.endChunk(c, chunkVocabulary, w.values.ints.pages.append(appendCount(w.body, len(vocabulary)), vocabulary))
		}
		w.endChunk(c, chunkIDs, append(w.body, ids...))
	}
}
