package sorting

import (
	"container/heap"
	"slices"

	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/record"
)

// An external merge sort (Knuth, volume 3, section 5.4): buffered rows are sorted and written as a run each time that they take more than their share of
// memory; in the end the runs are merged. There are at most maxRuns of them, each with a block in memory.
const (
	maxRuns       = 64
	runBlockBytes = 128 << 10
)

// sortRuns is what a sort has written.
type sortRuns struct {
	spill  operator.Spill
	most   int64 // bytes of rows in memory
	schema record.Schema
	order  func(a *record.Delta, i int, b *record.Delta, j int) int
	check  func() error
	done   []operator.SpillRun
}

// runWriter appends rows, which come in order, to a new run.
type runWriter struct {
	run  operator.SpillRun
	rows *record.Delta
	size int64
	buf  []byte
}

func (r *sortRuns) write() (*runWriter, error) {
	run, err := r.spill.NewRun()
	if err != nil {
		return nil, err
	}
	w := &runWriter{run: run, rows: record.NewDelta(r.schema, 0)}
	w.rows.Weights = []int64{}
	return w, nil
}

func (w *runWriter) add(d *record.Delta, i int, weight int64) error {
	w.rows.AppendRow(d, i, weight)
	w.size += 16 + int64(batch.VarlenBytes(d, i, nil)) // so that narrow rows make no endless block
	if w.size < runBlockBytes && w.rows.N < batch.ChunkRows {
		return nil
	}
	return w.flush()
}

func (w *runWriter) flush() error {
	if w.rows.N == 0 {
		return nil
	}
	w.buf = record.MarshalDelta(w.buf[:0], w.rows)
	w.rows.Reset()
	w.size = 0
	return w.run.Append(w.buf)
}

// add writes another run; each calls its argument with the rows in order.
func (r *sortRuns) add(each func(func(d *record.Delta, i int, weight int64) error) error) error {
	w, err := r.write()
	if err != nil {
		return err
	}
	if err := each(w.add); err != nil {
		return err
	}
	if err := w.flush(); err != nil {
		return err
	}
	r.done = append(r.done, w.run)
	if len(r.done) < maxRuns {
		return nil
	}
	// All become one, so that no merge has too many.
	if w, err = r.write(); err != nil {
		return err
	}
	if err := r.merge(w.add); err != nil {
		return err
	}
	r.done = append(r.done, w.run)
	return w.flush()
}

// cursor is where the merge is in a run.
type cursor struct {
	run  operator.SpillRun
	rows *record.Delta
	at   int
}

// next goes on to the next row; false: there is none.
func (c *cursor) next(r *sortRuns) (bool, error) {
	if c.at++; c.rows != nil && c.at < c.rows.N {
		return true, nil
	}
	if err := r.check(); err != nil {
		return false, err
	}
	block, err := c.run.Next()
	if err != nil || block == nil {
		return false, err
	}
	c.rows, err = record.UnmarshalDelta(block, r.schema)
	c.at = 0
	return err == nil, err
}

// cursors is a heap of those that have a row.
type cursors struct {
	list []*cursor
	runs *sortRuns
}

func (h *cursors) Len() int      { return len(h.list) }
func (h *cursors) Swap(i, j int) { h.list[i], h.list[j] = h.list[j], h.list[i] }
func (h *cursors) Push(x any)    { h.list = append(h.list, x.(*cursor)) }
func (h *cursors) Pop() any {
	last := len(h.list) - 1
	c := h.list[last]
	h.list = h.list[:last]
	return c
}
func (h *cursors) Less(i, j int) bool { return h.compare(h.list[i], h.list[j]) < 0 }

func (h *cursors) compare(a, b *cursor) int { return h.runs.order(a.rows, a.at, b.rows, b.at) }

// advance moves the first cursor on.
func (h *cursors) advance() error {
	ok, err := h.list[0].next(h.runs)
	if err != nil {
		return err
	}
	if ok {
		heap.Fix(h, 0)
	} else {
		heap.Pop(h)
	}
	return nil
}

// merge calls fn with the rows of all runs in order, and lets the runs go.
func (r *sortRuns) merge(fn func(d *record.Delta, i int, weight int64) error) error {
	h := &cursors{runs: r}
	for _, run := range r.done {
		c := &cursor{run: run}
		ok, err := c.next(r)
		if err != nil {
			return err
		}
		if ok {
			h.list = append(h.list, c)
		}
	}
	heap.Init(h)
	for weight := int64(0); h.Len() > 0; {
		first := h.list[0]
		weight += first.rows.Weight(first.at)
		// A run has each row once. If another run has it too, so has a child of the heap's root.
		again := slices.ContainsFunc(h.list[1:min(3, h.Len())], func(c *cursor) bool { return h.compare(first, c) == 0 })
		if !again && weight != 0 {
			if err := fn(first.rows, first.at, weight); err != nil {
				return err
			}
			weight = 0
		}
		if err := h.advance(); err != nil {
			return err
		}
	}
	for _, run := range r.done {
		if err := run.Close(); err != nil {
			return err
		}
	}
	r.done = r.done[:0]
	return nil
}
