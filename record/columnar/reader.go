package columnar

import (
	"encoding/binary"
	"hash/crc32"
	"io"
	"slices"

	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/internal/version"
	"github.com/millrace/millrace/record"
)

// firstRead is how much of a file Open reads at once. It includes the directory of a stream with a few dozen columns.
const firstRead = 2 << 10

// Reader decodes one file after another, and keeps its buffers between them. It is not safe for concurrent use.
type Reader struct {
	// Rows is the number of rows of the open file.
	Rows int
	// Metadata is what the file's writer passed. It is valid until the next Open.
	Metadata []byte
	// Columns are the file's columns.
	Columns []Column
	// Size is the length of the file in bytes. Other data may follow it.
	Size int64
	// BytesRead counts the bytes that were read from the file.
	BytesRead int64

	file   io.ReaderAt
	body   int64 // where the chunks begin
	head   []byte
	stored []byte // the last chunk
	values valueReader

	vocabulary   []byte
	vocabularyOf *Column

	template Vector
	fields   []Vector
}

// Vector is a decoded column.
type Vector struct {
	// Values has the value of each row, or the dictionary. It has the coefficients of a column that is stored as such.
	Values record.Column
	// Codes has each row's index in the dictionary. It is empty if there is no dictionary.
	Codes []int32
}

// Index returns the position in Values of a row's value.
func (v *Vector) Index(row int32) int {
	if len(v.Codes) > 0 {
		return int(v.Codes[row])
	}
	return int(row)
}

// Open reads the directory of the file at the beginning of `size` bytes. Errors: those of the file; Corrupted; version.Newer.
func (r *Reader) Open(file io.ReaderAt, size int64) error {
	r.file, r.Rows, r.Metadata, r.Columns, r.BytesRead, r.vocabularyOf = file, 0, nil, nil, 0, nil
	if size < headerLen {
		return errDamaged
	}
	r.head = buffer.Resize(r.head, int(min(size, firstRead)))
	if err := r.readAt(r.head, 0); err != nil {
		return err
	}
	if r.body = headerLen + int64(binary.LittleEndian.Uint32(r.head[1:])); r.body > size {
		return errDamaged
	}
	if have := len(r.head); int64(have) < r.body {
		r.head = append(r.head, make([]byte, r.body-int64(have))...)
		if err := r.readAt(r.head[have:], int64(have)); err != nil {
			return err
		}
	}
	in := input{rest: r.head[headerLen:r.body]}
	if directoryChecksum(r.head[0], in.rest) != binary.LittleEndian.Uint32(r.head[5:]) {
		return errDamaged
	}
	if r.head[0] != formatVersion {
		return version.Newer("a column file", int(r.head[0]), formatVersion)
	}
	var chunks int64
	rows, metadata := in.count(MaxRows), in.bytes()
	columns := readColumns(&in, len(in.rest)/chunkKinds, rows, &chunks, false)
	if in.end() != nil || r.body+chunks > size {
		return errDamaged
	}
	r.Rows, r.Metadata, r.Columns, r.Size = rows, metadata, columns, r.body+chunks
	return nil
}

// Close makes the reader forget its file.
func (r *Reader) Close() { r.file, r.Columns, r.vocabularyOf = nil, nil, nil }

func (r *Reader) readAt(dst []byte, at int64) error {
	r.BytesRead += int64(len(dst))
	if n, err := r.file.ReadAt(dst, at); n < len(dst) {
		return err
	}
	return nil
}

// chunk returns the verified bytes of a chunk. They are valid until the next call.
func (r *Reader) chunk(c *Column, kind int) ([]byte, error) {
	k := c.chunks[kind]
	if k.size == 0 {
		return nil, nil
	}
	return r.readChunk(r.body+k.at, k.size, k.crc)
}

func (r *Reader) readChunk(at int64, size int, crc uint32) ([]byte, error) {
	r.stored = buffer.Resize(r.stored, size)
	if err := r.readAt(r.stored, at); err != nil {
		return nil, err
	}
	if crc32.Checksum(r.stored, castagnoli) != crc {
		return nil, errDamaged
	}
	return r.stored, nil
}

// ChunkID names a chunk in a way that holds for all files of a stream.
type ChunkID struct {
	column, field string
	kind          int
}

// Chunk is a part of a file that is read as a whole.
type Chunk struct {
	ID   ChunkID
	At   int64
	Size int
	crc  uint32
}

// Chunks lists those of the open file, by position.
func (r *Reader) Chunks() (out []Chunk) {
	add := func(c *Column, id ChunkID) {
		for kind, k := range c.chunks {
			if id.kind = kind; k.size > 0 {
				out = append(out, Chunk{id, r.body + k.at, k.size, k.crc})
			}
		}
	}
	for i := range r.Columns {
		c := &r.Columns[i]
		add(c, ChunkID{column: c.Name})
		for k := range c.fields {
			add(&c.fields[k], ChunkID{column: c.Name, field: "." + c.fields[k].Name})
		}
	}
	return out
}

// Verify checks all chunks of the open file. Errors: those of the file; Corrupted.
func (r *Reader) Verify() error {
	for _, k := range r.Chunks() {
		if _, err := r.readChunk(k.At, k.Size, k.crc); err != nil {
			return err
		}
	}
	return nil
}

// Column returns the column with a name, or nil.
func (r *Reader) Column(name string) *Column { return find(r.Columns, name) }

func find(columns []Column, name string) *Column {
	for i := range columns {
		if columns[i].Name == name {
			return &columns[i]
		}
	}
	return nil
}

// MayContain reports whether a column may contain one of some values of its type, according to its Bloom filter.
func (r *Reader) MayContain(c *Column, values []record.Value) (bool, error) {
	filter, err := r.chunk(c, chunkBloom)
	if len(filter) == 0 {
		return err == nil, err
	}
	for _, v := range values {
		if bloom(filter).mayContain(hashValue(v)) {
			return true, nil
		}
	}
	return false, nil
}

// Read decodes a column into out, whose memory it reuses. If rows is not nil, the values of other rows may be undefined.
func (r *Reader) Read(c *Column, rows []int32, out *Vector) error {
	if len(c.fields) > 0 {
		return r.readObjects(c, rows, out)
	}
	return r.readStored(c, rows, out)
}

// sparseRatio is how many integers can be decoded in sequence in the time that one takes by itself.
const sparseRatio = 8

// ReadSelected is Read, except that even the codes of other rows may be undefined. No row may be listed twice.
func (r *Reader) ReadSelected(c *Column, rows []int32, out *Vector) error {
	if rows == nil || len(rows) > r.Rows/sparseRatio || len(c.fields) > 0 {
		return r.Read(c, rows, out)
	}
	return r.readVector(c, rows, true, out)
}

func (r *Reader) readStored(c *Column, rows []int32, out *Vector) error {
	return r.readVector(c, rows, false, out)
}

// readVector reads a column's own chunks. With sparse, it decodes integers and codes only for the given rows.
func (r *Reader) readVector(c *Column, rows []int32, sparse bool, out *Vector) error {
	stored, err := r.chunk(c, chunkValues)
	if err != nil {
		return err
	}
	in := input{rest: stored}
	if scale, ok := c.coefficientScale(); ok {
		out.reset(record.BigInt)
		defer func() { out.Values.Scale = scale }()
	} else {
		out.reset(c.Type)
	}
	if c.Dictionary == 0 {
		r.values.read(&in, r.Rows, rows, sparse, &out.Values)
		return in.end()
	}
	if r.values.read(&in, c.Dictionary, nil, false, &out.Values); in.end() != nil {
		return errDamaged
	}
	if in.rest, err = r.chunk(c, chunkCodes); err != nil {
		return err
	}
	out.Codes = buffer.Resize(out.Codes, r.Rows)
	if sparse {
		readSomeInts(&r.values.ints, &in, rows, out.Codes)
		if slices.ContainsFunc(rows, func(row int32) bool { return uint32(out.Codes[row]) >= uint32(c.Dictionary) }) {
			return errDamaged
		}
		return in.end()
	}
	readInts(&r.values.ints, &in, out.Codes)
	if highestCode(out.Codes) >= uint32(c.Dictionary) {
		return errDamaged
	}
	return in.end()
}

// reset empties the vector for values of a type.
func (v *Vector) reset(t record.Type) {
	v.Values.Type, v.Codes = t, v.Codes[:0]
	v.Values.Reset()
}

// Fill sets the vector to n rows with the same value.
func (v *Vector) Fill(value record.Value, n int) {
	v.reset(value.Type)
	v.Values.AppendValue(value)
	v.Codes = buffer.Resize(v.Codes, n)
	clear(v.Codes)
}
