package series

import (
	"bytes"
	"math"

	"github.com/prometheus/prometheus/model/value"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/record/sample"
)

// maxBatchBytes bounds the uncompressed payload of a batch that a file can rebuild.
const maxBatchBytes = 4 << 20

// Loader adds batches to heads. The stream's decoder decides what a record means, but it sees the key of a canonical record only once. A Loader
// is not safe for concurrent use.
type Loader struct {
	decoder *formats.Decoder
	rows    *record.Delta
	codec   sample.Codec
	single  formats.BatchBuilder
	text    []byte
}

// NewLoader returns a loader for a decoder of the sample.Columns of a metrics stream.
func NewLoader(decoder *formats.Decoder) *Loader {
	return &Loader{decoder: decoder, rows: record.NewDelta(decoder.Schema(), 1)}
}

// Add adds a batch that becomes visible at an offset, and reports whether all its records are canonical, and therefore valid. The caller advances
// the head's End. After an error, the head must be discarded. Errors: those of formats.Decoder.Decode.
func (l *Loader) Add(h *Head, at ids.Offset, raw []byte, meta formats.Meta) (canonical bool, err error) {
	if len(h.batches) > 0 && meta.Schema != h.schema { // a key may decode differently now
		h.mixed = true
		clear(h.byKey)
	}
	h.schema, h.batches = meta.Schema, append(h.batches, batch{at: at, runsFrom: uint32(len(h.runs)), runsTo: uint32(len(h.runs))})
	if meta.Kafka {
		err = l.addDecoded(h, raw, meta)
	} else {
		canonical, err = l.addRecords(h, raw, meta)
	}
	if b := &h.batches[len(h.batches)-1]; canonical && at == meta.BaseOffset && len(raw) <= maxBatchBytes {
		b.bytes, b.checksum = len(raw), formats.Checksum(raw)
	} else {
		h.mixed = true
	}
	return canonical, err
}

func (l *Loader) addRecords(h *Head, raw []byte, meta formats.Meta) (canonical bool, err error) {
	latest := l.latestTime(meta)
	it := formats.NewIter(raw)
	for canonical = true; it.Next(); {
		if p, key := l.codec.Split(it.Value()); key != nil && p.Time <= latest && l.addCanonical(h, p, key, meta) {
			continue
		}
		canonical = false
		if err := l.addDecoded(h, l.batchOf(it.Value()), meta); err != nil {
			return false, err
		}
	}
	return canonical && it.Erased() == 0, it.Err()
}

// latestTime returns a time up to which no record of a batch is a dead letter for being too far ahead.
func (l *Loader) latestTime(meta formats.Meta) int64 {
	def := l.decoder.Stream()
	ahead := def.MaxAheadUs
	if meta.Schema != def.Schema && int(meta.Schema) < len(def.Schemas) {
		ahead = def.Schemas[meta.Schema].MaxAheadUs
	}
	if ahead == 0 || def.WatermarkColumn == "" {
		return math.MaxInt64
	}
	return int64(meta.Tick) + min(ahead, sample.MaxTime)
}

// addCanonical returns false if the key is invalid, or has a time or a value of its own.
func (l *Loader) addCanonical(h *Head, p sample.Point, text []byte, meta formats.Meta) bool {
	native := len(p.Histogram) > 0
	id, found := h.find(text)
	if !found || h.entries[id].native != native {
		if bytes.Contains(text, []byte("null")) { // it may override the time or the value with that
			l.text = l.codec.Append(l.text[:0], sample.Point{}, text)
			if _, members := l.decodeText(meta); members != 2 {
				return false
			}
		}
		l.text = append(append(l.text[:0], '{'), text[1:]...)
		key, members := l.decodeText(meta)
		if members != 0 {
			return false
		}
		key.ReadUndeclared(text)
		id = h.addSeries(text, &key, native)
	}
	h.addRecord(id, p)
	return true
}

// decodeText decodes the record in l.text. members is how many of its time and its value are not NULL, or -1 if it is a dead letter.
func (l *Loader) decodeText(meta formats.Meta) (key sample.Key, members int) {
	if l.rows.Reset(); l.decoder.Decode(l.batchOf(l.text), meta, l.rows, nil) != nil || l.rows.N == 0 {
		return key, -1
	}
	p, key, timed := sample.FromRow(l.rows, 0)
	if timed {
		members++
	}
	if !value.IsStaleNaN(p.Value) {
		members++
	}
	return key, members
}

func (l *Loader) addDecoded(h *Head, raw []byte, meta formats.Meta) error {
	l.rows.Reset()
	if err := l.decoder.Decode(raw, meta, l.rows, nil); err != nil {
		return err
	}
	h.addRows(l.rows)
	return nil
}

func (l *Loader) batchOf(record []byte) []byte {
	l.single.Reset()
	l.single.Add(nil, false, record)
	return l.single.Payload()
}

// AddRows adds rows that have the sample.Columns and belong to no log.
func (h *Head) AddRows(rows *record.Delta) {
	h.batches, h.runs, h.mixed = append(h.batches[:0], batch{}), h.runs[:0], true
	h.addRows(rows)
}

func (h *Head) addRows(rows *record.Delta) {
	var text []byte
	for i := range rows.N {
		p, key, timed := sample.FromRow(rows, i)
		if !timed {
			continue
		}
		text = key.Append(text[:0])
		id, found := h.find(text)
		if !found || h.entries[id].native {
			id = h.addSeries(text, &key, false)
		}
		for range min(rows.Weight(i), 2) { // a reader must be able to tell that a row is repeated
			h.addRecord(id, p)
			id = h.last
		}
	}
}
