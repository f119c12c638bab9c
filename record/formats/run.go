package formats

import (
	"slices"
	"sync"

	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/recordbatch"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/protobuf"
)

// run decodes consecutive JSON or protobuf records. It locates the values of all of them first, and then converts one column at a time, which
// avoids most calls and branches for each value. It never decides that a record is invalid: if any conversion fails, Decoder.add decodes the
// run's records again.
type run struct {
	d    *Decoder
	json *jsonFormat // nil if the records are protobuf
	m    Meta
	out  *record.Delta
	dead DeadFunc

	n        int
	records  [runRecords]runRecord
	slots    []jsonSlot // those of jsonShape, for each record; zero from record n on
	messages protobuf.Run
	cols     []record.Column    // by declared column
	kafka    recordbatch.Record // for restore
	failed   bool               // the batch has a dead letter and may have many, so that further runs would be wasted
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

// runs is shared, because a node has thousands of decoders of which few run at a time.
var runs = sync.Pool{New: func() any { return new(run) }}

// allowsRuns reports whether a record is valid whenever its columns and its event time are, and runRecord has all that the output needs.
func (d *Decoder) allowsRuns() bool {
	format := d.others.stream.Format
	return (format == JSON || format == Protobuf) && d.table == nil && d.computed == nil && len(d.fits.at) == 0 && !d.stamped && len(d.values) <= runColumns
}

// beginRun returns nil if a batch of the given size is to be decoded one record at a time. Otherwise the caller must call end.
func (d *Decoder) beginRun(size int, m *Meta, out *record.Delta, dead DeadFunc) *run {
	if size < runBytes || !d.runs {
		return nil
	}
	r := runs.Get().(*run)
	r.d, r.m, r.out, r.dead = d, *m, out, dead
	r.json, _ = d.format.(*jsonFormat)
	r.slots, r.cols = buffer.Resize(r.slots, runRecords*(len(d.values)+1)), buffer.Resize(r.cols, len(d.values))
	return r
}

// end decodes the remaining records and releases r, which may be nil.
func (r *run) end() {
	if r == nil {
		return
	}
	r.flush()
	for k := range r.cols {
		r.cols[k].Trim()
	}
	*r = run{slots: r.slots, messages: r.messages, cols: r.cols}
	runs.Put(r)
}

// add is Decoder.add, but may defer the record until flush.
func (r *run) add(it *Iter, offset ids.Offset) {
	if r.failed || !r.locate(it.value) {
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

// locate finds the values of the run's next record, and reports whether the run can take it.
func (r *run) locate(value []byte) bool {
	if r.json != nil {
		return r.locateJSON(value)
	}
	d, message, err := r.d.format.(*protobufFormat).open(value)
	return err == nil && r.messages.Add(d, message)
}

// restore makes it, which has a Kafka record, describe the record.
func (rec *runRecord) restore(it *Iter) {
	it.key, it.hasKey, it.value, it.headers = rec.key, rec.hasKey, rec.value, rec.encodedHeaders
	it.kafka.Timestamp, it.kafka.Headers = rec.timestamp, rec.headers
}

// flush appends the deferred records to the output. r may be nil.
func (r *run) flush() {
	if r == nil || r.n == 0 {
		return
	}
	it := Iter{kafka: &r.kafka}
	if r.failed = !r.convert(); r.failed {
		for i := range r.n {
			r.records[i].restore(&it)
			r.d.add(&it, r.records[i].offset, &r.m, r.out, r.dead)
		}
	} else {
		r.appendRows(&it)
	}
	if r.json != nil {
		clear(r.slots[:r.n*(len(r.cols)+1)])
	}
	r.n = 0
}

// convert fills the columns whose values are needed, and reports whether all records are valid.
func (r *run) convert() bool {
	for k := range r.cols {
		r.cols[k].Type = r.d.cols[k].Type
		r.cols[k].Reset()
	}
	if r.json != nil && !r.convertJSON() || r.json == nil && !r.messages.Convert(r.cols) {
		return false
	}
	if r.d.event < 0 {
		return true
	}
	// The valid event times are a range. It includes 0, which stands for NULL.
	times, a := r.cols[r.d.event].Ints, &r.d.ahead
	return a.check(slices.Min(times), r.m.Tick) == nil && a.check(slices.Max(times), r.m.Tick) == nil
}

// appendRows appends the converted records to the output.
func (r *run) appendRows(it *Iter) {
	d, out := r.d, r.out
	if d.Layouts != nil && r.json != nil {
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

func (r *run) appendHidden(c *record.Column, h hiddenColumn, it *Iter) {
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
func (r *run) advance(from, to int) {
	if d := r.d; d.event >= 0 {
		times := &r.cols[d.event]
		for i := to - 1; i >= from; i-- { // the last is usually the highest
			if (times.Ints[i] > d.MaxEventTime || !d.HasEventTime || d.ahead.rules.altered()) && !times.Null(i) {
				d.noteEventTime(times.Ints[i], r.m.Tick)
			}
		}
	}
}
