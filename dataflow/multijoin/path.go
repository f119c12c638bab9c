package multijoin

import (
	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/record"
)

// step looks up the rows of one input by columns of another.
type step struct {
	from, to int
	columns  []int
	index    *index
	outer    bool
}

// appendPath appends the steps from an input to all that are not reached through its neighbor except. The step to the parent comes first.
func (j *Operator) appendPath(path []step, input, except int) []step {
	if input > 0 {
		if e := &j.plan.Edges[input-1]; e.Parent != except {
			path = j.appendPath(append(path, step{input, e.Parent, e.Keys, j.inputs[e.Parent].indexOn(e.ParentKeys), false}), e.Parent, input)
		}
	}
	for i, e := range j.plan.Edges {
		if child := i + 1; e.Parent == input && child != except {
			path = j.appendPath(append(path, step{input, child, e.ParentKeys, j.inputs[child].indexOn(e.Keys), e.Outer}), child, input)
		}
	}
	return path
}

// selection is some rows of a delta, with repetitions.
type selection struct {
	of   *record.Delta
	rows []int32
}

// tuples is at most batch.ChunkRows partial results. Each has one row of the inputs that have been joined so far; the other selections are empty.
type tuples struct {
	inputs  []selection
	weights []int64
}

// frame has the buffers of a step. A path visits each input once, so nested steps never share a frame.
type frame struct {
	keys  record.Delta
	found *record.Delta
	size  batch.ChunkSize // of found
	from  []int32         // for each tuple of next, the one that it extends
	next  tuples
}

func newFrame(s record.Schema, inputs int) frame {
	return frame{found: record.NewDelta(s, 0), size: batch.NewChunkSize(s), next: tuples{inputs: make([]selection, inputs)}}
}

func (f *frame) trim() {
	batch.ResetRows(nil, f.found)
	batch.ResetRows(nil, &f.keys)
	for i := range f.next.inputs {
		f.next.inputs[i].of = nil
	}
}

func appendNulls(d *record.Delta) {
	for c := range d.Cols {
		d.Cols[c].AppendNull()
	}
	d.N++
}

// gatherKeys sets keys to some columns of the selected rows.
func (f *frame) gatherKeys(s selection, columns []int) {
	if f.keys.N = len(s.rows); len(f.keys.Cols) != len(columns) {
		f.keys.Cols = make([]record.Column, len(columns))
	}
	for k, c := range columns {
		if from := &s.of.Cols[c]; f.keys.Cols[k].Type != from.Type {
			f.keys.Cols[k] = record.NewColumn(from.Type, 0)
		}
		f.keys.Cols[k].Gather(&s.of.Cols[c], s.rows)
	}
}

// extend joins tuples along a path, and emits the results. The first step takes its key from keys.
func (j *Operator) extend(t *tuples, keys selection, path []step) error {
	s, f := &path[0], &j.frames[path[0].to]
	f.gatherKeys(keys, s.columns)
	f.found.Reset()
	err := s.index.eachKey(&f.keys, batch.AllColumns(len(s.columns)), func(same []int32, null bool) (err error) {
		// A later step may run after the first one has left the key, and then multiply its rows.
		if j.usage != nil && !j.inKey {
			j.inKey = true
			j.usage.Begin()
			defer j.endKey(s.index, &f.keys, int(same[0]))
		}
		found := false
		if !null {
			found, err = j.inputs[s.to].find(s.index, f.found, func(weight int64) error { return j.pair(t, same, weight, path) })
		}
		if found || !s.outer || err != nil {
			return err
		}
		appendNulls(f.found)
		return j.pair(t, same, 1, path)
	})
	if err != nil {
		return err
	}
	return j.flush(t, path)
}

// endKey reports the memory that was needed for one of the keys of a step.
func (j *Operator) endKey(x *index, keys *record.Delta, row int) {
	if j.inKey = false; !j.usage.End() {
		return
	}
	var key []byte
	for c := range keys.Cols {
		key = record.AppendOrdered(key, &keys.Cols[c], row) // keys are set aside by this encoding
	}
	j.usage.Name(x.prefix[0], key)
}

// pair extends some tuples with the row that the first step of a path has just found.
func (j *Operator) pair(t *tuples, which []int32, weight int64, path []step) error {
	f := &j.frames[path[0].to]
	own := &f.next.inputs[path[0].to]
	for _, i := range which {
		f.from, own.rows, f.next.weights = append(f.from, i), append(own.rows, int32(f.found.N-1)), append(f.next.weights, t.weights[i]*weight)
		if len(f.from) == batch.ChunkRows {
			if err := j.flush(t, path); err != nil {
				return err
			}
		}
	}
	if f.found.N < batch.ChunkRows && !f.size.Full(f.found) {
		return nil
	}
	defer f.found.Reset()
	return j.flush(t, path)
}

// flush passes the extended tuples to the rest of the path.
func (j *Operator) flush(t *tuples, path []step) (err error) {
	to, f := path[0].to, &j.frames[path[0].to]
	if err := j.out.Reserve(0); err != nil || len(f.from) == 0 {
		return err
	}
	for i, s := range t.inputs {
		if i == to {
			f.next.inputs[i].of = f.found
			continue
		}
		rows := f.next.inputs[i].rows[:0]
		for k := 0; k < len(f.from) && s.of != nil; k++ {
			rows = append(rows, s.rows[f.from[k]])
		}
		f.next.inputs[i] = selection{s.of, rows}
	}
	if len(path) == 1 {
		err = j.emit(&f.next, 0, len(f.from))
	} else {
		err = j.extend(&f.next, f.next.inputs[path[1].from], path[1:])
	}
	f.from, f.next.inputs[to].rows, f.next.weights = f.from[:0], f.next.inputs[to].rows[:0], f.next.weights[:0]
	return err
}
