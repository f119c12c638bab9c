package window

import (
	"bytes"
	"encoding/binary"

	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/dataflow/rowtree"
	"github.com/millrace/millrace/dataflow/timeindex"
	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/record"
)

// windowTail is what a finalWindow keeps of one partition. Its summary is in windowPart.ahead and windowFunc.head.
//
// The entry has closed, wake and emitted (varints). If the window has prefixes, the encoded prefix follows, and then the head
// of each function, each after its length and empty if there is none. The checkpoint of each running fold comes next, after its
// length. The rows are last, as rowtree.Key.append writes them.
type windowTail struct {
	closed  int64 // a row at or below this time would change a result that was emitted
	wake    int64 // the time of the timer that counts, or never
	emitted int   // rows at the start of rows
	rows    []rowtree.Key

	stored, entry []byte
}

// load reads the tail of a partition into w.tail and w.part, and leaves its state key in w.key.
func (w *finalWindow) load(partition []byte) error {
	t := &w.tail
	w.key = append(append(w.key[:0], w.index, 2), partition...)
	w.part.reset()
	w.part.ahead = prefix{}
	for k := range w.funcs {
		w.funcs[k].head.Reset()
	}
	for _, f := range w.folds {
		f.fold.from.State = nil
	}
	if cap(t.stored) > buffer.KeptBytes || cap(t.rows) > batch.ChunkRows {
		*t = windowTail{}
	}
	t.closed, t.wake, t.emitted, t.rows = operator.NoWatermark, timeindex.Never, 0, t.rows[:0]
	value, found, err := w.state.Get(w.key)
	if err != nil || !found {
		return err
	}
	t.stored = append(t.stored[:0], value...)
	src, ok, emitted := t.stored, true, int64(0)
	for _, v := range []*int64{&t.closed, &t.wake, &emitted} {
		if *v, src, ok = opstate.ReadInt(src); !ok {
			return w.badTail()
		}
	}
	if src, err = w.loadSummary(src); err != nil {
		return err
	}
	for _, f := range w.folds {
		var state []byte
		if state, src, ok = opstate.ReadBytes(src); !ok {
			return w.badTail()
		}
		if len(state) > 0 {
			f.fold.from.State = state
		}
	}
	for len(src) > 0 {
		var k rowtree.Key
		if k, src, ok = rowtree.ReadKey(src); !ok {
			return w.badTail()
		}
		if err := w.append(k, 1); err != nil {
			return err
		}
	}
	if t.emitted = int(emitted); emitted < 0 || emitted > int64(len(t.rows)) {
		return w.badTail()
	}
	return nil
}

func (w *finalWindow) badTail() error {
	return opstate.Corrupted("the rows of a partition of operator %d cannot be decoded", w.index)
}

func (w *finalWindow) loadSummary(src []byte) (rest []byte, err error) {
	if w.sums == nil {
		return src, nil
	}
	part, src, ok := opstate.ReadBytes(src)
	if ok && len(part) > 0 {
		w.part.ahead, err = w.sums.read(part)
	}
	for k := 0; k < len(w.funcs) && ok && err == nil; k++ {
		if part, src, ok = opstate.ReadBytes(src); len(part) > 0 {
			one := record.Delta{Cols: []record.Column{w.funcs[k].head}}
			err = record.DecodeRow(part, &one, []int{0})
			w.funcs[k].head = one.Cols[0]
		}
	}
	if !ok {
		return nil, w.badTail()
	}
	return src, err
}

// store writes the loaded tail.
func (w *finalWindow) store() error {
	t := &w.tail
	t.entry = t.entry[:0]
	for _, v := range []int64{t.closed, t.wake, int64(t.emitted)} {
		t.entry = binary.AppendVarint(t.entry, v)
	}
	if w.sums != nil {
		var part []byte
		if w.part.ahead.rows > 0 {
			part = w.part.ahead.append(nil, w.sums.ranked)
		}
		t.entry = opstate.AppendBytes(t.entry, part)
		for k := range w.funcs {
			if part = part[:0]; w.funcs[k].head.N > 0 {
				part = record.AppendRow(part, &record.Delta{N: 1, Cols: []record.Column{w.funcs[k].head}}, []int{0}, 0)
			}
			t.entry = opstate.AppendBytes(t.entry, part)
		}
	}
	for _, f := range w.folds {
		t.entry = opstate.AppendBytes(t.entry, f.fold.from.State)
	}
	for _, k := range t.rows {
		t.entry = k.Append(t.entry)
	}
	return w.state.Set(w.key, t.entry)
}

// trim replaces the emitted rows that no later row can reach with their summary. The tail's last row always stays.
func (w *finalWindow) trim(p *placedRows) error {
	t := &w.tail
	next := min(t.emitted, len(t.rows)-1)
	cut := next
	// Frames never move backward, so the next row's frames start no later than those of the rows after it.
	for k := range w.funcs {
		f := &w.funcs[k]
		cut = min(cut, reach{f, f.after || f.plan.IsRunningFold()}.first(p, next))
	}
	if cut == 0 || w.keepsAll {
		return nil
	}
	if w.sums != nil {
		if err := w.summarize(p, cut); err != nil {
			return err
		}
	}
	for _, f := range w.folds {
		if err := f.foldAhead(p, cut); err != nil {
			return err
		}
	}
	t.rows, t.emitted = append(t.rows[:0], t.rows[cut:]...), t.emitted-cut
	return nil
}

// summarize adds the first n rows of the tail to the summary.
func (w *finalWindow) summarize(p *placedRows, n int) error {
	ahead := p.before(n)
	ahead.last = bytes.Clone(ahead.last)
	for _, f := range w.sums.running {
		if err := f.begin(p, 0, 1); err != nil {
			return err
		}
		if err := f.load(p, 0, n, false); err != nil {
			return err
		}
		ahead.sums = append(ahead.sums, f.agg.Encode(nil, 0))
		f.agg.Reset()
	}
	for k := range w.funcs { // first_value and nth_value
		f := &w.funcs[k]
		if f.after && f.agg == nil && len(f.plan.Args) > 0 && f.number > p.ahead.rows && f.number <= ahead.rows {
			f.head.AppendFrom(&p.data.Cols[f.plan.Args[0]], int(f.number-1-p.ahead.rows))
		}
	}
	w.part.ahead = ahead
	return nil
}
