package dataflow

import (
	"bytes"
	"slices"

	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// window appends window functions to its rows. When some come or go it reads those around them (see slice), computes the
// functions over them as they were and as they are, and emits the rows whose values differ.
//
// State: see rowTree. With Expire the time comes first among the keys.
type window struct {
	keyOrder []int // of keys, in the state
	order    []plan.SortKey
	funcs    []windowFunc
	reaches  []reach
	all      bool                                                   // a function needs all rows of a partition
	instead  func(p *placedRows, from, to int, out []record.Column) // of funcs, if set
	out      *link
	keep     bool
	merge    *consolidator
	rows     *record.Delta // the tick's changes
	expiry   *expiry
	trim     *windowTrim // nil without plan.Window's Trim
	tree     rowTree
	part     windowPart
	cut      windowCut
	results  [2][]record.Column
	changes  []windowChange
	buf      []byte
	emitted  *record.Delta
}

// windowChange is a row of the tick: where its key in the state is, its parts, and its weight.
type windowChange struct {
	key    []byte // without (op)
	prefix int    // of key: the partition
	sorted int    // of key: up to the end of the order's columns
	weight int64
}

func (c *windowChange) at() rowKey { return rowKey{c.key[c.prefix:c.sorted], c.key[c.sorted:]} }

func newWindow(b *builder) (operator, error) {
	p := b.op.Window
	if err := b.sameSchema(len(p.Funcs)); err != nil {
		return nil, err
	}
	for _, c := range p.Keys {
		if err := b.column(c, record.Unknown); err != nil {
			return nil, err
		}
	}
	for _, k := range p.Order {
		if err := b.column(k.Col, record.Unknown); err != nil {
			return nil, err
		}
	}
	w := makeWindow(b, p.Keys, p.Order)
	for i := range p.Funcs {
		f, err := newWindowFunc(b, &p.Funcs[i], b.out.schema[len(b.in.schema)+i].Type)
		if err != nil {
			return nil, err
		}
		w.funcs = append(w.funcs, f)
		w.all = w.all || p.Reach(f.plan) == plan.ReachAll
	}
	for i := range w.funcs {
		w.reaches = append(w.reaches, reach{&w.funcs[i], w.funcs[i].after})
	}
	if !w.all { // else all rows are read anyway
		w.tree.sums = newPrefixes(b.index, w.funcs, w.part.cols, b.in.schema)
	}
	if p.Trim != nil {
		var err error
		w.trim, err = newWindowTrim(b)
		return w, err
	}
	if p.Expire == nil {
		return w, nil
	}
	at := slices.Index(p.Keys, p.Expire.Col)
	if at < 0 || !b.in.schema[p.Expire.Col].Type.IsInstant() || p.Expire.Delay < 0 {
		return nil, defect("operator %d expires rows by column %d, which is not a time column in its key", b.index, p.Expire.Col)
	}
	w.keyOrder = append([]int{p.Expire.Col}, slices.Delete(w.keyOrder, at, at+1)...)
	var err error
	w.expiry, err = newExpiry(b.env.State, []byte{b.index}, p.Expire)
	return w, err
}

// makeWindow returns a window without functions.
func makeWindow(b *builder, keys []int, order []plan.SortKey) *window {
	w := &window{
		keyOrder: slices.Clone(keys), order: order, out: b.out, keep: b.keep, tree: rowTree{op: b.index, state: b.env.State, limit: maxNodeBytes},
		merge: newConsolidator(b.in.schema, true), rows: record.NewDelta(b.in.schema, 0), emitted: record.NewDelta(b.out.schema, 0),
	}
	w.part.init(b.in.schema)
	w.results = [2][]record.Column{resultColumns(b), resultColumns(b)}
	return w
}

// resultColumns returns a column for each one that the operator appends.
func resultColumns(b *builder) []record.Column {
	var out []record.Column
	for _, f := range b.out.schema[len(b.in.schema):] {
		out = append(out, record.NewColumn(f.Type, 0))
	}
	return out
}

func (w *window) push(in *record.Delta) error { return w.merge.add(in) }

func (w *window) endTick(_ ids.Tick, marks Marks) error {
	for i := range w.funcs {
		w.funcs[i].held = 0
	}
	if w.merge.table.n > 0 {
		if err := w.apply(marks.Horizon); err != nil {
			return err
		}
	}
	if w.expiry != nil {
		return w.expiry.end(marks.Horizon)
	}
	return nil
}

// apply takes the tick's changes, partition by partition.
func (w *window) apply(horizon int64) error {
	w.rows.Reset()
	w.rows.Weights = w.rows.Weights[:0]
	if w.rows.Weights == nil {
		w.rows.Weights = []int64{}
	}
	for lo := 0; lo < w.merge.table.n; {
		lo = w.merge.rows(w.rows, lo, w.merge.table.n)
	}
	w.merge.reset()
	w.gatherChanges()
	for lo := 0; lo < len(w.changes); {
		hi := lo + 1
		prefix := w.changes[lo].key[:w.changes[lo].prefix]
		for hi < len(w.changes) && bytes.Equal(prefix, w.changes[hi].key[:w.changes[hi].prefix]) {
			hi++
		}
		if err := w.change(prefix, w.changes[lo:hi]); err != nil {
			return err
		}
		if w.trim != nil {
			if err := w.trim.apply(&w.tree, prefix, horizon, hi-lo); err != nil {
				return err
			}
		}
		lo = hi
	}
	w.rows.Reset()
	for c := range w.rows.Cols {
		w.rows.Cols[c].Trim()
	}
	w.changes = buffer.Shrink(w.changes, len(w.changes))
	w.part.shrink()
	w.tree.close()
	return w.flush()
}

// gatherChanges fills changes from rows, in the order of their keys.
func (w *window) gatherChanges() {
	w.buf, w.changes = w.buf[:0], w.changes[:0]
	type ends struct{ prefix, sorted, end int }
	at := make([]ends, w.rows.N)
	for i := range w.rows.N {
		from := len(w.buf)
		for _, c := range w.keyOrder {
			w.buf = record.AppendOrdered(w.buf, &w.rows.Cols[c], i)
		}
		at[i].prefix = len(w.buf) - from
		for k := range w.order {
			w.buf = appendSorted(w.buf, &w.rows.Cols[w.order[k].Col], i, &w.order[k])
		}
		at[i].sorted = len(w.buf) - from
		w.buf = record.AppendRow(w.buf, w.rows, w.part.cols, i)
		at[i].end = len(w.buf)
		if w.expiry != nil && !w.rows.Cols[w.keyOrder[0]].Null(i) {
			w.expiry.first.note(w.rows.Cols[w.keyOrder[0]].Ints[i])
		}
	}
	from := 0
	for i, e := range at {
		w.changes = append(w.changes, windowChange{w.buf[from:e.end:e.end], e.prefix, e.sorted, w.rows.Weights[i]})
		from = e.end
	}
	// A key that is the beginning of another one's can't be of the same partition and order.
	slices.SortFunc(w.changes, func(a, b windowChange) int {
		if c := bytes.Compare(a.key[:a.sorted], b.key[:b.sorted]); c != 0 {
			return c
		}
		return bytes.Compare(a.key[a.sorted:], b.key[b.sorted:])
	})
	if cap(w.buf) > 16*buffer.KeptBytes {
		w.buf = nil
	}
}

// change brings one partition up to date and emits what changed.
func (w *window) change(prefix []byte, changes []windowChange) error {
	if err := w.tree.open(prefix); err != nil {
		return err
	}
	w.cut = windowCut{changes: changes}
	if w.resumesFolds() {
		return w.changeFolds(changes)
	}
	for w.cut.next < len(changes) {
		if err := w.slice(); err != nil {
			return err
		}
		if err := w.emit(); err != nil {
			return err
		}
	}
	if !w.keep {
		return nil
	}
	return w.tree.change(changes)
}

// emit computes the functions over the rows that may have changed, as they were and as they are, and emits the difference.
func (w *window) emit() error {
	p := &w.part
	for v, weight := range [2]int64{-1, 1} {
		if err := w.compute(v, weight); err != nil {
			return err
		}
	}
	// Equal rows are one with copies: the k-th copy as it was is compared with the k-th as it is.
	was, is := p.was.first[p.from], p.is.first[p.from]
	for i := p.from; i < p.to; i++ {
		n, m := p.was.first[i+1]-p.was.first[i], p.is.first[i+1]-p.is.first[i]
		for k := range max(n, m) {
			a, b := p.was.first[i]+k-was, p.is.first[i]+k-is
			if k < n && k < m && sameResults(w.results[0], w.results[1], a, b) {
				continue
			}
			if k < n {
				w.append(i, w.results[0], a, -1)
			}
			if k < m {
				w.append(i, w.results[1], b, 1)
			}
			if w.emitted.N >= chunkRows-1 {
				if err := w.flush(); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// compute fills the results of the rows as they were (v is 0) or as they are.
func (w *window) compute(v int, weight int64) error {
	p, out := w.part.version(v), w.results[v]
	for i := range out {
		out[i].Reset()
		out[i].Trim()
	}
	from, to := p.first[w.part.from], p.first[w.part.to]
	if w.instead != nil {
		w.instead(p, from, to, out)
		return nil
	}
	for i := range w.funcs {
		if err := w.funcs[i].compute(p, from, to, &out[i], weight); err != nil {
			return err
		}
	}
	return nil
}

func sameResults(a, b []record.Column, i, j int) bool {
	for c := range a {
		if !sameIn(&a[c], i, &b[c], j) {
			return false
		}
	}
	return true
}

// sameIn is sameValue of two columns of one type.
func sameIn(a *record.Column, i int, b *record.Column, j int) bool {
	if a.Null(i) || b.Null(j) {
		return a.Null(i) == b.Null(j)
	}
	if a.Type.Varlen() {
		return bytes.Equal(a.At(i), b.At(j))
	}
	switch a.Type {
	case record.Boolean:
		return a.Bools[i] == b.Bools[j]
	case record.Double:
		return floatBits(a.Floats[i]) == floatBits(b.Floats[j])
	case record.IntervalT:
		return a.Intervals[i] == b.Intervals[j]
	}
	return a.Ints[i] == b.Ints[j]
}

// append appends row i of the partition with the results at place `at`.
func (w *window) append(i int, results []record.Column, at int, weight int64) {
	n := len(w.part.data.Cols)
	for c := range n {
		w.emitted.Cols[c].AppendFrom(&w.part.data.Cols[c], i)
	}
	for c := range results {
		w.emitted.Cols[n+c].AppendFrom(&results[c], at)
	}
	w.emitted.Weights = append(w.emitted.Weights, weight)
	w.emitted.N++
}

func (w *window) flush() error {
	if err := w.out.emit(w.emitted); err != nil {
		return err
	}
	w.emitted.Reset()
	w.emitted.Weights = []int64{}
	return nil
}
