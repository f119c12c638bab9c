package window

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/dataflow/rowtree"
	"github.com/millrace/millrace/dataflow/sortkey"
	"github.com/millrace/millrace/dataflow/timeindex"
	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// window appends window functions to its rows. When some come or go it reads those around them (see slice), computes the
// functions over them as they were and as they are, and emits the rows whose values differ.
//
// State: see rowtree.Tree. With Expire the time comes first among the keys.
type window struct {
	index    byte
	state    opstate.State
	keyOrder []int // of keys, in the state
	order    []plan.SortKey
	funcs    []windowFunc
	reaches  []reach
	all      bool                                                   // a function needs all rows of a partition
	instead  func(p *placedRows, from, to int, out []record.Column) // of funcs, if set
	out      *operator.Link
	usage    *operator.KeyUsage
	keep     bool
	merge    *batch.Consolidator
	rows     *record.Delta // a chunk of the tick's changes
	expiry   *timeindex.Expiry
	trim     *windowTrim // nil without plan.Window's Trim
	tree     rowtree.Tree
	sums     *prefixes // nil: the tree stores no summaries
	part     windowPart
	cut      windowCut
	results  [2][]record.Column
	changes  []rowtree.Change
	buf      []byte
	encoded  []byte // one change
	emitted  *record.Delta
	size     batch.ChunkSize // of emitted

	spillAfter int64 // Env.SpillAfter
	places     int64 // with spillAfter: the rows received, up to maxPartRows
}

// New builds the operator for a plan.Window whose results are corrected as rows change.
func New(b *operator.Builder) (operator.Operator, error) {
	p := b.Op.Window
	if err := b.CheckSchema(len(p.Funcs)); err != nil {
		return nil, err
	}
	for _, c := range p.Keys {
		if err := b.CheckColumn(c, record.Unknown); err != nil {
			return nil, err
		}
	}
	for _, k := range p.Order {
		if err := b.CheckColumn(k.Col, record.Unknown); err != nil {
			return nil, err
		}
	}
	w := makeWindow(b, p.Keys, p.Order)
	w.spillAfter = b.Env.SpillAfter
	for i := range p.Funcs {
		f, err := newWindowFunc(b, &p.Funcs[i], b.Out.Schema[len(b.In.Schema)+i].Type)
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
		w.sums = newPrefixes(b.Index, w.funcs, w.part.cols, b.In.Schema)
	}
	if w.sums != nil {
		w.tree.SetSummarizer(w.sums)
	}
	if p.Trim != nil {
		var err error
		w.trim, err = newWindowTrim(b)
		return w, err
	}
	if p.Expire == nil {
		return w, nil
	}
	if !slices.Contains(p.Keys, p.Expire.Col) || !b.In.Schema[p.Expire.Col].Type.IsInstant() || p.Expire.Delay < 0 {
		return nil, operator.Defect("operator %d expires rows by column %d, which is not a time column in its key", b.Index, p.Expire.Col)
	}
	w.keyOrder = keyOrderOf(p)
	var err error
	w.expiry, err = timeindex.NewExpiry(b.Env.State, []byte{b.Index}, p.Expire)
	return w, err
}

// makeWindow returns a window without functions.
func makeWindow(b *operator.Builder, keys []int, order []plan.SortKey) *window {
	w := &window{
		index: b.Index, state: b.Env.State, usage: b.Env.Keys,
		keyOrder: slices.Clone(keys), order: order, out: b.Out, keep: b.Persistent, tree: rowtree.New(b.Env.State, b.Index),
		merge: batch.NewConsolidator(b.In.Schema, true), rows: record.NewDelta(b.In.Schema, 0), emitted: record.NewDelta(b.Out.Schema, 0),
	}
	w.size = batch.NewChunkSize(b.Out.Schema)
	w.part.init(b.In.Schema)
	w.results = [2][]record.Column{resultColumns(b), resultColumns(b)}
	return w
}

// resultColumns returns a column for each one that the operator appends.
func resultColumns(b *operator.Builder) []record.Column {
	var out []record.Column
	for _, f := range b.Out.Schema[len(b.In.Schema):] {
		out = append(out, record.NewColumn(f.Type, 0))
	}
	return out
}

func (w *window) Push(in *record.Delta) error {
	if w.spillAfter > 0 {
		for i := range in.N {
			w.places = min(w.places+min(rowtree.Copies(in.Weight(i)), maxPartRows), maxPartRows)
		}
	}
	return w.merge.Add(in)
}

// KeyColumns implements operator.Keyed.
func (w *window) KeyColumns(int) []int { return w.keyOrder }

// placeBytes is about the memory that EndTick needs for each copy of a row.
const placeBytes = 48

// Buffered implements operator.Evictable. It includes the memory for the copies of rows, but only as much of it as causes an eviction.
func (w *window) Buffered() int64 {
	if w.places == maxPartRows {
		return w.merge.Bytes() + w.spillAfter + 1
	}
	return w.merge.Bytes() + min(w.places*placeBytes, w.spillAfter+1)
}

// Evict implements operator.Evictable.
func (w *window) Evict(to func(input int, rows *record.Delta) error) error {
	return w.merge.Drain(w.rows, func(rows *record.Delta) error { return to(0, rows) })
}

func (w *window) EndTick(_ ids.Tick, marks operator.Marks) error {
	for i := range w.funcs {
		w.funcs[i].held = 0
	}
	if w.merge.Len() > 0 {
		if err := w.apply(marks.Horizon); err != nil {
			return err
		}
	}
	if w.expiry != nil {
		return w.expiry.Advance(marks.Horizon)
	}
	return nil
}

// apply takes the tick's changes, partition by partition.
func (w *window) apply(horizon int64) error {
	if err := w.gatherChanges(); err != nil {
		return err
	}
	for lo := 0; lo < len(w.changes); {
		hi := lo + 1
		prefix := w.changes[lo].Bytes[:w.changes[lo].PartitionEnd]
		for hi < len(w.changes) && bytes.Equal(prefix, w.changes[hi].Bytes[:w.changes[hi].PartitionEnd]) {
			hi++
		}
		w.usage.Begin()
		err := w.change(prefix, w.changes[lo:hi])
		if w.usage.End() {
			w.usage.Name(w.index, prefix)
		}
		if err != nil {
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
	clear(w.changes) // they refer to the encoded rows
	w.changes = buffer.Shrink(w.changes, len(w.changes))
	w.part.shrink()
	w.tree.Close()
	return w.flush()
}

// largeTickBytes is the size of a tick's changes from which their buffers are not kept for the next tick.
const largeTickBytes = 4 * batch.ChunkBytes

// encodeChanges appends rows to changes. Their bytes follow those in buf, or begin a new buffer, so that a large tick is never copied to grow.
func (w *window) encodeChanges(changes []rowtree.Change, rows *record.Delta) []rowtree.Change {
	for i := range rows.N {
		row, c := w.encoded[:0], rowtree.Change{Weight: rows.Weights[i]}
		for _, k := range w.keyOrder {
			row = record.AppendOrdered(row, &rows.Cols[k], i)
		}
		c.PartitionEnd = len(row)
		for k := range w.order {
			row = sortkey.AppendValue(row, &rows.Cols[w.order[k].Col], i, &w.order[k])
		}
		c.OrderEnd = len(row)
		if w.encoded = record.AppendRow(row, rows, w.part.cols, i); len(w.encoded) > cap(w.buf)-len(w.buf) {
			w.buf = make([]byte, 0, max(len(w.encoded), min(2*cap(w.buf), batch.ChunkBytes)))
		}
		w.buf = append(w.buf, w.encoded...)
		c.Bytes = slices.Clip(w.buf[len(w.buf)-len(w.encoded):])
		changes = append(changes, c)
		if w.expiry != nil && !rows.Cols[w.keyOrder[0]].Null(i) {
			w.expiry.Note(rows.Cols[w.keyOrder[0]].Ints[i])
		}
	}
	return changes
}

// gatherChanges moves the tick's rows to changes, in the order of their keys.
func (w *window) gatherChanges() error {
	w.buf, w.changes = w.buf[:0], w.changes[:0]
	all, large := make([]rowtree.Change, 0, w.merge.Len()), w.merge.Bytes() > largeTickBytes
	err := w.merge.Drain(w.rows, func(rows *record.Delta) error {
		all = w.encodeChanges(all, rows)
		return w.out.Reserve(0)
	})
	if err != nil {
		return err
	}
	if large {
		w.merge, w.buf, w.encoded = batch.NewConsolidator(w.out.Schema[:len(w.rows.Cols)], true), nil, nil
	}
	key := func(i int) []byte { return all[i].Bytes[:all[i].OrderEnd] }
	order := abbreviate(len(all), key)
	// A key that is the beginning of another one's can't be of the same partition and order.
	err = operator.Sort(w.out, order, func(a, b abbreviation) int {
		if a.key != b.key {
			return cmp.Compare(a.key, b.key)
		}
		if c := bytes.Compare(key(a.row), key(b.row)); c != 0 {
			return c
		}
		return bytes.Compare(all[a.row].Bytes, all[b.row].Bytes)
	})
	w.changes = slices.Grow(w.changes, len(order))
	for _, a := range order {
		w.changes = append(w.changes, all[a.row])
	}
	if cap(w.buf) > 16*buffer.KeptBytes {
		w.buf = nil
	}
	return err
}

// change brings one partition up to date and emits what changed.
func (w *window) change(prefix []byte, changes []rowtree.Change) error {
	if err := w.tree.Open(prefix); err != nil {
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
	if len(changes) > 16*batch.ChunkRows { // the new leaves need the memory
		w.part.shrink()
	}
	return w.tree.Apply(changes)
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
			if w.emitted.N >= batch.ChunkRows-1 || w.size.Full(w.emitted) {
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

// sameIn is batch.Identical of two columns of one type.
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
		return batch.FloatBits(a.Floats[i]) == batch.FloatBits(b.Floats[j])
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
	if err := w.out.Emit(w.emitted); err != nil {
		return err
	}
	w.emitted.Reset()
	w.emitted.Weights = []int64{}
	return nil
}
