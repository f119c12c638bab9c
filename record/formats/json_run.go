package formats

import (
	"slices"
	"sync"

	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/recordbatch"
	"github.com/millrace/millrace/record"
)

// jsonRun decodes consecutive JSON records that follow the decoder's shape. It locates the values of all of them first, and then converts one
// column at a time, which avoids most calls and branches for each value. It never decides that a record is invalid: if any conversion fails,
// Decoder.add decodes the run's records again.
type jsonRun struct {
	d    *Decoder
	f    *jsonFormat
	m    Meta
	out  *record.Delta
	dead DeadFunc

	n       int
	records [runRecords]runRecord
	slots   []jsonSlot         // those of jsonShape, for each record; zero from record n on
	cols    []record.Column    // by declared column
	kafka   recordbatch.Record // for restore
	failed  bool               // the batch has a dead letter and may have many, so that further runs would be wasted
}

// runRecord is what the decoder needs of a record after its iterator has moved on.
type runRecord struct {
	key, value     []byte
	hasKey         bool
	offset         ids.Offset
	timestamp      int64 // as in recordbatch.Record
	headers        recordbatch.Headers
	encodedHeaders []byte // of a native record
}

const (
	runRecords = 64      // they and their slots stay in the processor's first cache
	runColumns = 128     // at most
	runBytes   = 2 << 10 // a smaller batch is not worth a run
)

// jsonRuns is shared, because a node has thousands of decoders of which few run at a time.
var jsonRuns = sync.Pool{New: func() any { return new(jsonRun) }}

// allowsRuns reports whether a record is valid whenever its columns and its event time are, and runRecord has all that the output needs.
func (d *Decoder) allowsRuns() bool {
	_, json := d.format.(*jsonFormat)
	return json && d.table == nil && d.computed == nil && len(d.fits.at) == 0 && !d.stamped && len(d.values) <= runColumns
}

// beginRun returns nil if a batch of the given size is to be decoded one record at a time. Otherwise the caller must call end.
func (d *Decoder) beginRun(size int, m *Meta, out *record.Delta, dead DeadFunc) *jsonRun {
	if size < runBytes || !d.runs {
		return nil
	}
	r := jsonRuns.Get().(*jsonRun)
	r.d, r.f, r.m, r.out, r.dead = d, d.format.(*jsonFormat), *m, out, dead
	r.slots, r.cols = buffer.Resize(r.slots, runRecords*(len(d.values)+1)), buffer.Resize(r.cols, len(d.values))
	return r
}

// end decodes the remaining records and releases r, which may be nil.
func (r *jsonRun) end() {
	if r == nil {
		return
	}
	r.flush()
	for k := range r.cols {
		r.cols[k].Trim()
	}
	*r = jsonRun{slots: r.slots, cols: r.cols}
	jsonRuns.Put(r)
}

// add is Decoder.add, but may defer the record until flush.
func (r *jsonRun) add(it *Iter, offset ids.Offset) {
	s, width := &r.f.shape, len(r.cols)+1
	slots := r.slots[r.n*width:][:width]
	if s.first == nil || r.failed || !s.walkInto(slots, it.value, canWalkVector(it.value)) {
		clear(slots)
		r.flush()
		r.d.add(it, offset, &r.m, r.out, r.dead)
		return
	}
	rec := &r.records[r.n]
	rec.key, rec.hasKey, rec.value, rec.encodedHeaders, rec.offset = it.key, it.hasKey, it.value, it.headers, offset
	if it.kafka != nil {
		rec.timestamp, rec.headers = it.kafka.Timestamp, it.kafka.Headers
	} else {
		rec.timestamp, rec.headers = -1, recordbatch.Headers{}
	}
	if r.n++; r.n == runRecords {
		r.flush()
	}
}

// restore makes it, which has a Kafka record, describe the record.
func (rec *runRecord) restore(it *Iter) {
	it.key, it.hasKey, it.value, it.headers = rec.key, rec.hasKey, rec.value, rec.encodedHeaders
	it.kafka.Timestamp, it.kafka.Headers = rec.timestamp, rec.headers
}

// flush appends the deferred records to the output. r may be nil.
func (r *jsonRun) flush() {
	if r == nil || r.n == 0 {
		return
	}
	r.f.shape.debt = max(r.f.shape.debt-r.n, 0)
	it := Iter{kafka: &r.kafka}
	if r.failed = !r.convert(); r.failed {
		for i := range r.n {
			r.records[i].restore(&it)
			r.d.add(&it, r.records[i].offset, &r.m, r.out, r.dead)
		}
	} else {
		r.appendRows(&it)
	}
	clear(r.slots[:r.n*(len(r.cols)+1)])
	r.n = 0
}

// convert fills the columns whose values are needed, and reports whether all records are valid.
func (r *jsonRun) convert() bool {
	for k := range r.cols {
		r.cols[k].Type = r.f.cols[k].Type
		r.cols[k].Reset()
		for i := r.convertCommon(k, 0); i < r.n; i = r.convertCommon(k, i+1) {
			if !r.convertOne(k, i) {
				return false
			}
		}
	}
	if r.d.event < 0 {
		return true
	}
	// The valid event times are a range. It includes 0, which stands for NULL.
	times, a := r.cols[r.d.event].Ints, &r.d.ahead
	return a.check(slices.Min(times), r.m.Tick) == nil && a.check(slices.Max(times), r.m.Tick) == nil
}

// convertCommon converts column k from record i on, as jsonFormat.readSlots does. It returns the first record whose value is of another form.
func (r *jsonRun) convertCommon(k, i int) int {
	c, keep := &r.cols[k], r.f.cols[k].need == needValue
	slots, width, n := r.slots[k:], len(r.cols)+1, r.n
	switch {
	case c.Type == record.BigInt:
		for ; i < n && slots[i*width].number >= 0 && slots[i*width].end != 0; i++ {
			if keep {
				c.AppendInt(slots[i*width].number)
			}
		}
	case c.Type == record.Text:
		for ; i < n && slots[i*width].number == slotString; i++ {
			if s := &slots[i*width]; keep {
				c.AppendBytes(r.records[i].value[s.start+1 : s.end-1])
			}
		}
	case c.Type.IsInstant():
		for ; i < n; i++ {
			s := &slots[i*width]
			micros, ok := r.f.commonInstant(k, r.records[i].value[s.start:s.end], s.number)
			if !ok {
				break
			}
			c.AppendInt(micros)
		}
	}
	return i
}

// convertOne converts any value, and reports whether it is valid.
func (r *jsonRun) convertOne(k, i int) bool {
	f, v := r.f, &r.d.values[k]
	var token []byte
	if s := &r.slots[i*(len(r.cols)+1)+k]; s.end != 0 {
		token = r.records[i].value[s.start:s.end]
	}
	f.text.Reset()
	if f.readToken(token, &f.cols[k], v) != nil {
		return false
	}
	if f.cols[k].need == needValue {
		appendDecoded(&r.cols[k], v)
	}
	return true
}

// appendRows appends the converted records to the output.
func (r *jsonRun) appendRows(it *Iter) {
	d, out := r.d, r.out
	if d.Layouts != nil {
		*d.Layouts = r.appendLayouts(*d.Layouts)
	}
	for k, o := range d.out {
		if c := &out.Cols[k]; o.declared >= 0 {
			c.Bytes = buffer.Double(c.Bytes, len(r.cols[o.declared].Bytes))
			c.AppendAll(&r.cols[o.declared])
		} else {
			r.appendHidden(c, o.hidden, it)
		}
	}
	r.advance(0, r.n)
	for out.N += r.n; out.Weights != nil && len(out.Weights) < out.N; {
		out.Weights = append(out.Weights, 1)
	}
}

func (r *jsonRun) appendHidden(c *record.Column, h hiddenColumn, it *Iter) {
	d := r.d
	highest, has := d.MaxEventTime, d.HasEventTime
	for i := range r.n {
		switch {
		case h == hiddenOffset:
			c.AppendInt(int64(r.records[i].offset))
		case i > 0 && (h == hiddenTick || h == hiddenTime || h == hiddenArrival): // the same for the whole batch
			c.AppendInt(c.Ints[c.N-1])
		case h == hiddenHeaders && r.records[i].headers.Len() == 0 && r.records[i].encodedHeaders == nil, h == hiddenKey && d.key < 0 && !r.records[i].hasKey:
			c.AppendNull()
		case h == hiddenWatermark: // depends on the records before this one
			d.appendWatermark(c, r.m.Tick)
			r.advance(i, i+1)
		case h == hiddenKey && d.key >= 0:
			d.values[d.key] = r.cols[d.key].Value(i)
			d.appendKey(c, it)
		default:
			r.records[i].restore(it)
			d.appendHidden(c, h, r.records[i].offset, &r.m, it)
		}
	}
	d.MaxEventTime, d.HasEventTime = highest, has
}

// advance includes the event times of a range of the records in the decoder's highest one.
func (r *jsonRun) advance(from, to int) {
	if d := r.d; d.event >= 0 {
		times := &r.cols[d.event]
		for i := to - 1; i >= from; i-- { // the last is usually the highest
			if (times.Ints[i] > d.MaxEventTime || !d.HasEventTime || d.ahead.rules.altered()) && !times.Null(i) {
				d.noteEventTime(times.Ints[i], r.m.Tick)
			}
		}
	}
}
