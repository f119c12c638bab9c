package sealing

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"io"
	"slices"
	"sync"

	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/recordbatch"
	"github.com/millrace/millrace/internal/version"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/columnar"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/record/series"
)

// Rebuilt is the uncompressed payloads of consecutive batches of a file. It is immutable.
type Rebuilt struct {
	// End is the offset after the last batch, if that is known, or else 0.
	End ids.Offset
	// Lease is that of the payloads, and may be nil.
	Lease *buffer.Lease

	raw     []byte
	batches []rebuiltBatch
}

type rebuiltBatch struct {
	base     ids.Offset
	from, to int32 // in raw
	checksum uint32
}

// Payload returns that of the batch at an offset, or nil unless it is here and has a checksum.
func (r *Rebuilt) Payload(base ids.Offset, checksum uint32) []byte {
	if r == nil {
		return nil
	}
	i, found := slices.BinarySearchFunc(r.batches, base, func(b rebuiltBatch, base ids.Offset) int { return cmp.Compare(b.base, base) })
	if !found || r.batches[i].checksum != checksum {
		return nil
	}
	return r.raw[r.batches[i].from:r.batches[i].to:r.batches[i].to]
}

// Unverified returns the concatenated payloads, for a caller that has lost their stubs. r may be nil.
func (r *Rebuilt) Unverified() []byte {
	if r == nil || len(r.raw) == 0 {
		return nil
	}
	return r.raw
}

// Bytes returns the memory that r takes.
func (r *Rebuilt) Bytes() int { return cap(r.raw) + 24*cap(r.batches) }

// Rebuild rebuilds the batches of a file that begin from `from` up to `to`, and stops once they have maxBytes.
// Errors: those of the file; Corrupted, also if it has no records; version.Newer.
func Rebuild(file io.ReaderAt, size int64, from, to ids.Offset, maxBytes int) (*Rebuilt, error) {
	return RebuildLeased(nil, file, size, from, to, maxBytes)
}

// RebuildLeased is Rebuild with memory from a pool. The caller holds the result's Lease.
func RebuildLeased(pool *buffer.Pool, file io.ReaderAt, size int64, from, to ids.Offset, maxBytes int) (*Rebuilt, error) {
	if f, err := series.Open(file, size, nil); err != nil {
		return nil, err
	} else if f != nil {
		return rebuildSeries(f, from, to, maxBytes)
	}
	r := rebuilders.Get().(*rebuilder)
	defer r.close()
	if err := r.open(file, size); err != nil {
		return nil, err
	}
	bases := r.batches[baseColumn].Values.Ints
	lo, _ := slices.BinarySearch(bases, int64(from))
	hi, total := lo, 0
	for ; hi < len(bases) && ids.Offset(bases[hi]) < to && total < min(maxBytes, columnar.MaxBytes); hi++ {
		total += int(r.batches[bytesColumn].Values.Ints[hi])
	}
	if err := r.load(lo, hi); err != nil {
		return nil, err
	}
	memory, lease := pool.Lease(total)
	out := &Rebuilt{Lease: lease, raw: memory[:0], batches: make([]rebuiltBatch, 0, hi-lo)}
	for i := lo; i < hi; i++ {
		if raw, ok := r.appendBatch(out.raw, i); ok { // otherwise it was never sealed
			at := len(out.raw)
			out.raw, out.batches = raw, append(out.batches, rebuiltBatch{ids.Offset(bases[i]), int32(at), int32(len(raw)), formats.Checksum(raw[at:])})
			out.End = ids.Offset(bases[i] + r.batches[recordsColumn].Values.Ints[i])
		}
	}
	return out, nil
}

// Check verifies all checksums of a file that has records. It returns the size of its rebuilt batches, or of the file if it is RebuiltInParts.
// Errors: as Rebuild.
func Check(file []byte) (rebuiltBytes int, err error) {
	if f := openSeries(file); f != nil {
		return len(file), f.Verify()
	}
	r := rebuilders.Get().(*rebuilder)
	defer r.close()
	if err := r.open(bytes.NewReader(file), int64(len(file))); err != nil {
		return 0, err
	}
	for _, size := range r.batches[bytesColumn].Values.Ints {
		rebuiltBytes += int(size)
	}
	return rebuiltBytes, cmp.Or(r.files[0].Verify(), r.files[2].Verify())
}

// Verify checks all checksums of a column file or a series file, with or without records. Errors: as Rebuild.
func Verify(file io.ReaderAt, size int64) error {
	if f, err := series.Open(file, size, nil); err != nil {
		return err
	} else if f != nil {
		return f.Verify()
	}
	var part columnar.Reader
	for at := int64(0); at < size; at += part.Size {
		if err := part.Open(io.NewSectionReader(file, at, size-at), size-at); err != nil {
			return err
		}
		if err := part.Verify(); err != nil {
			return err
		}
	}
	return nil
}

// rebuilder is the memory in which a file is decoded.
type rebuilder struct {
	files   [3]columnar.Reader // rows, batches and records
	sources []source
	times   *source
	batches [headColumn + 1]columnar.Vector
	records [timeColumn + 1]columnar.Vector
	first   []int32 // each batch's first record, and then their number
	wanted  []int32
	text    [partKinds][]byte
	parsed  [partKinds][parsedTemplates]parsedTemplate
}

// parsedTemplates is how many templates of each part stay parsed.
const parsedTemplates = 32

type parsedTemplate struct {
	program
	index int // in its column, plus 1; 0: none
}

// program returns the template at an index of a part's column.
func (r *rebuilder) program(part, index int) *program {
	t := &r.parsed[part][uint(index)%parsedTemplates]
	if t.index != index+1 {
		t.index = index + 1
		t.parse(r.records[part].Values.At(index), r.sources, true)
	}
	return &t.program
}

var rebuilders = sync.Pool{New: func() any { return new(rebuilder) }}

// maxPooledBytes bounds the values that a rebuilder or a packer in its pool may hold.
const maxPooledBytes = 12 << 20

func (r *rebuilder) close() {
	size := cap(r.records[valuePart].Values.Bytes) + cap(r.text[valuePart]) + sourceBytes(r.sources)
	for i := range r.files {
		r.files[i].Close()
	}
	if size <= maxPooledBytes {
		rebuilders.Put(r)
	}
}

// open reads the directories and the list of batches.
func (r *rebuilder) open(file io.ReaderAt, size int64) error {
	for i, at := 0, int64(0); i < len(r.files); i++ {
		if err := r.files[i].Open(io.NewSectionReader(file, at, size-at), size-at); err != nil {
			return err
		}
		at += r.files[i].Size
	}
	batches := &r.files[1]
	if len(batches.Metadata) == 0 {
		return errDamaged
	}
	if v := batches.Metadata[0]; v != layoutVersion {
		return version.Newer("the records of a column file", int(v), layoutVersion)
	}
	if err := readColumns(batches, batchSchema, nil, r.batches[:]); err != nil {
		return err
	}
	r.first = append(r.first[:0], 0)
	for i, n := range r.batches[recordsColumn].Values.Ints {
		if uint64(n) > uint64(r.files[2].Rows-int(r.first[i])) || uint64(r.batches[bytesColumn].Values.Ints[i]) > MaxBatchBytes {
			return errDamaged
		}
		r.first = append(r.first, r.first[i]+int32(n))
	}
	return nil
}

// readColumns reads a file that must have a schema.
func readColumns(file *columnar.Reader, schema record.Schema, rows []int32, out []columnar.Vector) error {
	if len(file.Columns) != len(schema) {
		return errDamaged
	}
	for i, f := range schema {
		c := &file.Columns[i]
		if c.Type != f.Type || f.Type == record.BigInt && c.Dictionary > 0 {
			return errDamaged
		}
		if err := file.Read(c, rows, &out[i]); err != nil {
			return err
		}
	}
	return nil
}

// load decodes what the batches from the lo-th up to the hi-th need.
func (r *rebuilder) load(lo, hi int) error {
	r.wanted = buffer.Resize(r.wanted, int(r.first[hi]-r.first[lo]))
	for i := range r.wanted {
		r.wanted[i] = r.first[lo] + int32(i)
	}
	if err := readColumns(&r.files[2], recordSchema, r.wanted, r.records[:]); err != nil {
		return err
	}
	file := &r.files[0]
	r.wanted = r.wanted[:0]
	for _, row := range r.records[rowColumn].Values.Ints[r.first[lo]:r.first[hi]] {
		if row < -1 || row >= int64(file.Rows) {
			return errDamaged
		}
		if row >= 0 {
			r.wanted = append(r.wanted, int32(row))
		}
	}
	r.sources, r.times = sourcesOf(r.sources, file), nil
	for part := range r.parsed {
		for i := range r.parsed[part] {
			r.parsed[part][i].index = 0
		}
	}
	from, to := 0, 0
	if len(r.wanted) > 0 {
		from, to = int(slices.Min(r.wanted)), int(slices.Max(r.wanted))+1
	}
	numbers := r.files[1].Metadata[1:]
	times, n := binary.Uvarint(numbers)
	for n > 0 && n < len(numbers) {
		var number uint64
		numbers = numbers[n:]
		if number, n = binary.Uvarint(numbers); number >= uint64(len(r.sources)) {
			return errDamaged
		}
		s := &r.sources[number]
		if err := file.Read(s.Column, r.wanted, &s.Vector); err != nil {
			return err
		}
		if s.loaded, s.from, s.to = true, from, to; number+1 == times && s.Type.IsInstant() {
			r.times = s
		}
	}
	return nil
}

// appendBatch appends the payload of a loaded batch. It returns false if the file is inconsistent.
func (r *rebuilder) appendBatch(dst []byte, i int) ([]byte, bool) {
	heads := &r.batches[headColumn]
	head, end := heads.Values.At(heads.Index(int32(i))), len(dst)+int(r.batches[bytesColumn].Values.Ints[i])
	kafka := len(head) == recordbatch.HeadLen
	dst = append(dst, head...)
	var p parts
	for n := r.first[i]; n < r.first[i+1]; n++ {
		row := int32(r.records[rowColumn].Values.Ints[n])
		for k := range p.text {
			templates := &r.records[k]
			at := templates.Index(n)
			if p.text[k] = nil; templates.Values.Null(at) {
				continue
			}
			program := r.program(k, at)
			if program.valid && len(program.steps) == 0 && len(program.tail) <= end-len(dst) {
				p.text[k] = program.tail
				continue
			}
			if r.text[k] == nil {
				r.text[k] = []byte{} // an empty text is not null
			}
			var ok bool
			if r.text[k], ok = program.expand(r.text[k][:0], row, end-len(dst), nil); !ok {
				return dst, false
			}
			p.text[k] = r.text[k]
		}
		if !kafka {
			dst = p.appendNative(dst)
			continue
		}
		p.timestampDelta = r.records[timeColumn].Values.Ints[n] + predictedTime(r.times, row) - baseTimestamp(head)
		dst = p.appendKafka(dst, int64(n-r.first[i]))
	}
	return dst, len(dst) == end
}
