package sinks

import (
	"iter"

	"github.com/cespare/xxhash/v2"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
)

// A batch is full with so many rows, or of so many bytes. The changes of one tick stay together, whatever they take.
const (
	fullRows  = 100_000
	fullBytes = 16 << 20
)

// batch adds up what becomes of each key in some ticks.
type batch struct {
	work    *Work
	tick    ids.Tick // all changes up to it are in
	resumed bool     // it repeats an interrupted commit

	rows    *record.Delta // by the sink's columns; of a key that changed again the older ones are of no use any more
	entries []entry
	at      map[string]int32 // by encoded key, its entry; without a key nil
	buf     []byte
	next    map[int64]int64   // of a stream, the offsets behind its records, by partition
	same    map[uint64]uint64 // without a key, how many equal rows the tick has had, by their hash
}

type entry struct {
	row        int32
	gone       bool
	superseded bool // see batch.supersede
	tick       ids.Tick
	number     uint64
}

func newBatch(w *Work, tick ids.Tick) *batch {
	b := &batch{work: w, tick: tick, rows: record.NewDelta(w.Sink.Columns, 0)}
	if w.Stream {
		b.next = map[int64]int64{}
	}
	if len(w.Sink.Key) > 0 {
		b.at = map[string]int32{}
	}
	return b
}

// supersede marks the changes whose keys change again in the next batch, so that they are skipped. Otherwise a row that makes the target fail would be
// repeated forever, even after the user has corrected it.
func (b *batch) supersede(next *batch) {
	for key := range next.at {
		if i, ok := b.at[key]; ok {
			b.entries[i].superseded = true
		}
	}
}

// add takes a part of a tick's changes.
func (b *batch) add(tick ids.Tick, d *record.Delta) {
	picked := &record.Delta{N: d.N, Weights: d.Weights}
	for _, c := range b.work.Pick {
		picked.Cols = append(picked.Cols, d.Cols[c])
	}
	if b.work.Stream && b.work.Query == nil {
		passed(b.next, d)
	}
	for i := range d.N {
		e := entry{tick: tick}
		if b.work.Stream {
			e.number = recordNumber(placeOf(d, i))
		}
		switch {
		case b.at != nil:
			b.set(picked, i, e)
		case b.work.Stream:
			b.append(picked, i, e)
		default:
			b.appendEqual(picked, i, tick)
		}
	}
}

func (b *batch) append(d *record.Delta, i int, e entry) {
	e.row = int32(b.rows.N)
	b.rows.AppendRow(d, i, 1)
	b.entries = append(b.entries, e)
}

// placeOf returns the partition and the offset of a stream's record.
func placeOf(d *record.Delta, i int) (partition, offset int64) {
	return d.Cols[len(d.Cols)-2].Ints[i], d.Cols[len(d.Cols)-1].Ints[i]
}

// passed notes in next what stands behind some records of a stream, by partition; of each they come in order.
func passed(next map[int64]int64, d *record.Delta) {
	for i := range d.N {
		partition, offset := placeOf(d, i)
		next[partition] = offset + 1
	}
}

// recordNumber tells the records of a tick apart: offsets of one tick and partition lie close together.
func recordNumber(partition, offset int64) uint64 {
	return uint64(partition)<<40 | uint64(offset)&(1<<40-1)
}

// appendEqual adds a row that has no key as often as it has come. Equal ones differ by their numbers.
func (b *batch) appendEqual(d *record.Delta, i int, tick ids.Tick) {
	if n := len(b.entries); b.same == nil || n > 0 && b.entries[n-1].tick != tick {
		b.same = map[uint64]uint64{}
	}
	b.buf = record.AppendRow(b.buf[:0], d, all(len(d.Cols)), i)
	hash := hashed(b.buf)
	for range d.Weight(i) { // none goes
		b.append(d, i, entry{tick: tick, number: hash + b.same[hash]})
		b.same[hash]++
	}
}

// lastEqual returns what the next part of all rows goes on with: how many equal rows the last one makes, as others may begin that part.
func (b *batch) lastEqual() map[uint64]uint64 {
	if len(b.buf) == 0 || b.same == nil {
		return nil
	}
	hash := hashed(b.buf)
	return map[uint64]uint64{hash: b.same[hash]}
}

// hashed numbers a row or key, so that a BIGINT holds it.
func hashed(b []byte) uint64 { return xxhash.Sum64(b) >> 1 }

func all(n int) []int {
	out := make([]int, n)
	for i := range out {
		out[i] = i
	}
	return out
}

// set notes what a tick makes of a key. The row that goes and the one that comes in its place may be told in any order.
func (b *batch) set(d *record.Delta, i int, e entry) {
	b.buf = record.AppendRow(b.buf[:0], d, b.work.Sink.Key, i)
	if e.number == 0 {
		e.number = hashed(b.buf) // of a tick and a key there is one change
	}
	at, known := b.at[string(b.buf)]
	e.gone = d.Weight(i) < 0
	switch {
	case !known:
		b.at[string(b.buf)] = int32(len(b.entries))
		b.append(d, i, e)
		return
	case e.gone && b.entries[at].tick == e.tick && !b.entries[at].gone:
		return
	}
	e.row = int32(b.rows.N)
	b.rows.AppendRow(d, i, 1)
	b.entries[at] = e
}

// pack lets go of the rows that are of no use, if they are many: keys that change all the time fill no batch.
func (b *batch) pack() {
	if b.at == nil || b.rows.N < 2*len(b.entries) {
		return
	}
	rows := record.NewDelta(b.work.Sink.Columns, len(b.entries))
	for i := range b.entries {
		e := &b.entries[i]
		rows.AppendRow(b.rows, int(e.row), 1)
		e.row = int32(i)
	}
	b.rows = rows
}

// changes returns them for a connect.Commit. Deletions come first: a new row may need a unique value of a deleted row, or have a key that is equal in
// the target, such as 1.0 and 1.00.
func (b *batch) changes() iter.Seq2[*connect.Change, error] {
	return func(yield func(*connect.Change, error) bool) {
		c := changeOf(b.work)
		for _, gone := range []bool{true, false} {
			for _, e := range b.entries {
				if e.gone == gone && !yield(c.at(b.rows, e), nil) {
					return
				}
			}
		}
	}
}

// changeMaker makes one connect.Change after another, in the same memory.
type changeMaker struct {
	connect.Change
	isKey []bool
}

func changeOf(w *Work) *changeMaker {
	m := &changeMaker{isKey: make([]bool, len(w.Sink.Columns))}
	for _, k := range w.Sink.Key {
		m.isKey[k] = true
	}
	m.Row = make([]record.Value, len(w.Sink.Columns))
	return m
}

func (m *changeMaker) at(rows *record.Delta, e entry) *connect.Change {
	m.Delete, m.Tick, m.Number, m.Confirmed = e.gone, uint64(e.tick), e.number, e.superseded
	for i := range m.Row {
		if e.gone && !m.isKey[i] {
			m.Row[i] = record.Value{Type: rows.Cols[i].Type, Null: true}
		} else {
			m.Row[i] = rows.Cols[i].Value(int(e.row))
		}
	}
	return &m.Change
}
