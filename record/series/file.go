package series

import (
	"cmp"
	"encoding/binary"
	"io"
	"math"

	"github.com/cespare/xxhash/v2"
	"github.com/prometheus/prometheus/model/labels"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/version"
	"github.com/millrace/millrace/record/columnar"
)

// A series file is a column file without rows, followed by a header, the pages and the directory. The header is:
//
//	magic:1, version:1, hash of all that follows the header:8, position of the directory:8, CRC-32C:4
const (
	magic         = 'S' // no version of a column file
	formatVersion = 1
	headerLen     = 1 + 1 + 8 + 8 + checksumLen
)

// File reads a series file. It is not safe for concurrent use.
type File struct {
	*directory
	// Gap is the distance in bytes up to which two groups of entries are fetched with one read.
	Gap       int64
	BytesRead int64

	file      io.ReaderAt
	body, end int64
	hash      uint64
	cache     *Cache
	loaded    [][]fileSymbol // by page
}

// directory locates the pages of a file.
type directory struct {
	Span
	// Uniform reports that all batches are canonical and have the Schema.
	Uniform bool
	Schema  uint32

	entries     int
	values      map[string]int // the number of values of each label
	groups      []int64        // where each group of entries begins, and where the last one ends
	keyPages    []numberedPage // by first entry
	orderPages  []numberedPage // by first offset
	symbolPages []symbolPage
}

type numberedPage struct {
	extent
	first int64
}

type symbolPage struct {
	extent
	first labels.Label
}

// Open reads a file's directory. It returns nil for a column file of another kind. The cache may be nil.
// Errors: those of the file; Corrupted; version.Newer.
func Open(file io.ReaderAt, size int64, cache *Cache) (*File, error) {
	var columns columnar.Reader
	if err := columns.Open(file, size); err != nil || columns.Rows > 0 || size < columns.Size+headerLen {
		return nil, err
	}
	header := make([]byte, headerLen)
	if _, err := file.ReadAt(header, columns.Size); err != nil || header[0] != magic {
		return nil, err
	}
	if _, err := checked(header); err != nil {
		return nil, err
	}
	if header[1] != formatVersion {
		return nil, version.Newer("a series file", int(header[1]), formatVersion)
	}
	f := &File{Gap: 2 << 10, file: file, body: columns.Size + headerLen, end: size, hash: binary.LittleEndian.Uint64(header[2:]), cache: cache}
	var err error
	f.directory, err = cached(f, cachedDirectory, 0, func() (*directory, int, error) {
		page, err := f.readPage(extent{int64(binary.LittleEndian.Uint64(header[10:])), f.end - f.body})
		in := input{rest: page}
		return readDirectory(&in), 6 * len(page), cmp.Or(err, in.err())
	})
	if err != nil {
		return nil, err
	}
	return f, nil
}

// Verify checks all bytes of the file. Errors: as Open.
func (f *File) Verify() error {
	hash := xxhash.New()
	if _, err := io.Copy(hash, io.NewSectionReader(f.file, f.body, f.end-f.body)); err != nil || hash.Sum64() == f.hash {
		return err
	}
	return errDamaged
}

func (d *directory) span() Span { return d.Span }

func (d *directory) size() int { return d.entries }

func (e extent) append(dst []byte) []byte {
	return binary.AppendVarint(binary.AppendVarint(dst, e.from), e.to-e.from)
}

func readExtent(in *input) extent {
	from := in.varint()
	return extent{from, from + in.varint()}
}

func (d *directory) append(dst []byte) []byte {
	schema := int64(-1)
	if d.Uniform {
		schema = int64(d.Schema)
	}
	for _, v := range []int64{int64(d.From), int64(d.End), d.MinTime, d.MaxTime, schema} {
		dst = binary.AppendVarint(dst, v)
	}
	dst = appendCount(dst, d.entries)
	for i, end := range d.groups[1:] {
		dst = appendCount(dst, int(end-d.groups[i]))
	}
	for _, pages := range [][]numberedPage{d.keyPages, d.orderPages} {
		dst = appendCount(dst, len(pages))
		for _, p := range pages {
			dst = binary.AppendVarint(p.extent.append(dst), p.first)
		}
	}
	dst = appendCount(dst, len(d.symbolPages))
	for _, p := range d.symbolPages {
		dst = appendBytes(appendBytes(p.extent.append(dst), p.first.Name), p.first.Value)
	}
	for _, name := range d.names() {
		dst = appendCount(appendBytes(dst, name), d.values[name])
	}
	return dst
}

func readDirectory(in *input) *directory {
	d := &directory{Span: Span{ids.Offset(in.varint()), ids.Offset(in.varint()), in.varint(), in.varint()}, values: map[string]int{}}
	schema := in.varint()
	d.Uniform, d.Schema, d.entries = schema >= 0, uint32(schema), in.count(groupEntries*len(in.rest))
	d.groups = make([]int64, 1+(d.entries+groupEntries-1)/groupEntries)
	for i := range d.groups[1:] {
		d.groups[i+1] = d.groups[i] + int64(in.count(math.MaxInt32))
	}
	for _, pages := range []*[]numberedPage{&d.keyPages, &d.orderPages} {
		for range in.count(len(in.rest)) {
			*pages = append(*pages, numberedPage{readExtent(in), in.varint()})
		}
	}
	for range in.count(len(in.rest)) {
		d.symbolPages = append(d.symbolPages, symbolPage{readExtent(in), labels.Label{Name: string(in.bytes()), Value: string(in.bytes())}})
	}
	for len(in.rest) > 0 {
		name := string(in.bytes())
		d.values[name] = in.count(d.entries)
	}
	return d
}
