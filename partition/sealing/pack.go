package sealing

import (
	"bytes"
	"encoding/binary"
	"slices"
	"sync"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/recordbatch"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/columnar"
	"github.com/millrace/millrace/record/formats"
)

// Batch is a batch to be sealed.
type Batch struct {
	Base  ids.Offset
	Kafka bool
	Raw   []byte // the uncompressed payload, of at most MaxBatchBytes
}

// stepRecords is how many records take about a millisecond.
const stepRecords = 2048

// Pack returns a column file with the records of batches appended. The batches must be in order, and their records have a format of package
// formats. It rebuilds each batch from the result, and reports in `identical` which ones came out byte for byte. Only those may be removed.
// It calls step about every millisecond. layouts, which may be nil, are those of the file's rows, and only save time.
// Errors: those of columnar.Writer.Write.
func Pack(file []byte, format string, layouts formats.RowLayouts, batches []Batch, step func()) (packed []byte, identical []bool, err error) {
	p := packers.Get().(*packer)
	defer p.close()
	p.step = step
	packed, identical, err = p.pack(file, format, layouts, batches)
	if p.matchers[valuePart].guessed && slices.Contains(identical, false) {
		return p.pack(file, format, nil, batches)
	}
	return packed, identical, err
}

func (p *packer) pack(file []byte, format string, layouts formats.RowLayouts, batches []Batch) (packed []byte, identical []bool, err error) {
	p.batches.Reset()
	p.records.Reset()
	if err := p.open(file, format); err != nil {
		return nil, nil, err
	}
	p.matchers[valuePart].layouts = layouts
	for i := range batches {
		p.add(&batches[i])
	}
	if packed, err = p.write(file); err != nil {
		return nil, nil, err
	}
	identical, err = p.verify(packed, batches)
	return packed, identical, err
}

type packer struct {
	step     func()
	sources  []source
	used     []bool
	matchers [partKinds]matcher
	times    int // the source of _timestamp, or -1

	offsets []int64         // of the rows
	nextRow int             // the row after the last one that was found
	rows    map[int64]int32 // by offset; nil until it is needed

	batches, records *record.Delta
	reader           columnar.Reader
	writer           columnar.Writer
	raw              []byte
}

var packers = sync.Pool{New: func() any {
	return &packer{
		batches: record.NewDelta(batchSchema, 0), records: record.NewDelta(recordSchema, 0),
		writer: columnar.Writer{Unindexed: func(string) bool { return true }},
	}
}}

func (p *packer) close() {
	if p.reader.Close(); p.records.Bytes()+int64(sourceBytes(p.sources)+cap(p.raw)) <= maxPooledBytes {
		packers.Put(p)
	}
}

// rowAt returns the row of the record at an offset, or -1.
func (p *packer) rowAt(offset int64) int32 {
	if p.nextRow < len(p.offsets) && p.offsets[p.nextRow] == offset {
		p.nextRow++
		return int32(p.nextRow - 1)
	}
	if p.rows == nil { // dead letters have no rows, and transactions reorder them
		p.rows = make(map[int64]int32, len(p.offsets))
		for row, offset := range p.offsets {
			p.rows[offset] = int32(row)
		}
	}
	row, ok := p.rows[offset]
	if !ok {
		return -1
	}
	p.nextRow = int(row) + 1
	return row
}

// open reads the sources back from the file, so that templates refer to what a reader will find.
func (p *packer) open(file []byte, format string) error {
	r := &p.reader
	if err := r.Open(bytes.NewReader(file), int64(len(file))); err != nil {
		return err
	}
	p.sources, p.times = sourcesOf(p.sources, r), -1
	p.used, p.offsets, p.nextRow, p.rows = make([]bool, len(p.sources)), p.offsets[:0], 0, nil
	keys, values, headers := &p.matchers[keyPart], &p.matchers[valuePart], &p.matchers[headersPart]
	*keys = matcher{sources: p.sources, used: p.used, spellings: textSpellings, whole: true}
	*values = matcher{sources: p.sources, used: p.used, spellings: textSpellings}
	*headers = matcher{sources: p.sources, used: p.used, spellings: avroSpellings, binary: true}
	switch format {
	case formats.Avro:
		values.spellings, values.binary = avroSpellings, true
	case formats.Protobuf:
		values.spellings, values.binary = protobufSpellings, true
	}
	for i := range p.sources {
		s := &p.sources[i]
		if err := r.Read(s.Column, nil, &s.Vector); err != nil {
			return err
		}
		s.loaded, s.to = true, r.Rows
		switch name := s.Name; {
		case s.parent == plan.ColHeaders:
			headers.candidates = append(headers.candidates, i)
		case s.parent != "" || !slices.Contains(notInValues, name):
			keys.candidates, values.candidates = append(keys.candidates, i), append(values.candidates, i)
		case name == plan.ColKey:
			keys.candidates = slices.Insert(keys.candidates, 0, i)
		case name == plan.ColTimestamp:
			p.times, p.used[i] = i, true
		case name == plan.ColOffset:
			for row := range int32(r.Rows) {
				p.offsets = append(p.offsets, s.Values.Ints[s.Index(row)])
			}
		}
		p.step()
	}
	return nil
}

// notInValues are the columns of a file that are not decoded from a record's value.
var notInValues = []string{"", plan.ColOffset, plan.ColTick, plan.ColTime, plan.ColTimestamp, plan.ColArrival, plan.ColHeaders, plan.ColKey}

func (p *packer) add(b *Batch) {
	var head []byte
	var times *source
	if b.Kafka {
		head = b.Raw[:recordbatch.HeadLen]
	}
	if p.times >= 0 {
		times = &p.sources[p.times]
	}
	out, first := p.records, p.records.N
	split(b.Raw, b.Kafka, func(r *parts) {
		row := p.rowAt(int64(b.Base) + int64(out.N-first))
		for k, text := range r.text {
			if text == nil {
				out.Cols[k].AppendNull()
			} else {
				out.Cols[k].AppendBytes(p.matchers[k].template(text, row))
			}
		}
		millis := int64(0)
		if b.Kafka {
			millis = baseTimestamp(head) + r.timestampDelta - predictedTime(times, row)
		}
		out.Cols[rowColumn].AppendInt(int64(row))
		out.Cols[timeColumn].AppendInt(millis)
		if out.N++; out.N%stepRecords == 0 {
			p.step()
		}
	})
	p.batches.Cols[baseColumn].AppendInt(int64(b.Base))
	p.batches.Cols[recordsColumn].AppendInt(int64(out.N - first))
	p.batches.Cols[bytesColumn].AppendInt(int64(len(b.Raw)))
	p.batches.Cols[headColumn].AppendBytes(head)
	p.batches.N++
}

func (p *packer) write(file []byte) ([]byte, error) {
	metadata := binary.AppendUvarint([]byte{layoutVersion}, uint64(p.times+1))
	for i, used := range p.used {
		if used {
			metadata = binary.AppendUvarint(metadata, uint64(i))
		}
	}
	w := &p.writer
	w.Step = p.step
	batches, err := w.Write(batchSchema, p.batches, metadata)
	if err != nil {
		return nil, err
	}
	records, err := w.Write(recordSchema, p.records, nil)
	return slices.Concat(file, batches, records), err
}

func (p *packer) verify(packed []byte, batches []Batch) ([]bool, error) {
	r := rebuilders.Get().(*rebuilder)
	defer r.close()
	if err := r.open(bytes.NewReader(packed), int64(len(packed))); err != nil {
		return nil, err
	}
	if err := r.load(0, len(batches)); err != nil {
		return nil, err
	}
	identical := make([]bool, len(batches))
	for i, b := range batches {
		var ok bool
		p.raw, ok = r.appendBatch(p.raw[:0], i)
		identical[i] = ok && bytes.Equal(p.raw, b.Raw)
		p.step()
	}
	return identical, nil
}
