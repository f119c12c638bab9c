package reading

import (
	"bytes"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// How much of an answer is held back at first, and for how long: partitions that have moved say so in a few milliseconds.
const (
	firstRowsBytes = 256 << 10
	firstRowsTime  = 50 * time.Millisecond
	mostOrdered    = 4096 // rows of an answer without ORDER BY that are put in the order of their key
)

// firstRows holds back the beginning of an answer whose rows go out as they come. Until it is passed on the query can
// begin anew, and nobody has seen that it did.
type firstRows struct {
	schema record.Schema
	emit   func(*record.Delta) error
	order  []int // columns by which an answer is put in order that is held back whole; nil: it stays as it is

	mu     sync.Mutex
	held   *record.Delta // nil: nothing
	passed bool          // rows went out: it is too late to begin anew
	err    error         // of emit
	timer  *time.Timer
}

// inOrder has a small answer put in the order of its plan. The columns that are there for that alone don't go out.
func (f *firstRows) inOrder(p *plan.Plan) {
	if p.Order == nil {
		return
	}
	last := p.Stages[len(p.Stages)-1].Ops
	n, emit := len(p.Output), f.emit
	f.order, f.schema = p.Order, slices.Concat(p.Output, last[len(last)-1].Schema[n:])
	f.emit = func(d *record.Delta) error {
		return emit(&record.Delta{N: d.N, Cols: d.Cols[:n], Weights: d.Weights})
	}
}

// take takes the next rows.
func (f *firstRows) take(d *record.Delta) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.passed {
		if f.err == nil {
			f.err = f.emit(d)
		}
		return f.err
	}
	if f.held == nil {
		f.held = record.NewDelta(f.schema, d.N)
		f.held.Weights = []int64{}
		f.timer = time.AfterFunc(firstRowsTime, func() { _ = f.pass() }) // the next rows, or the end, meet its error
	}
	f.held.AppendAll(d)
	if f.held.Bytes() < firstRowsBytes {
		return nil
	}
	return f.passHeld()
}

// pass passes on what is held back.
func (f *firstRows) pass() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.passHeld()
}

// end passes on what is held back once the answer is complete.
func (f *firstRows) end() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.held != nil && f.order != nil && f.held.N > 1 && f.held.N <= mostOrdered {
		f.held = sorted(f.held, f.schema, f.order)
	}
	return f.passHeld()
}

// sorted returns the rows in the order of some columns.
func sorted(d *record.Delta, schema record.Schema, by []int) *record.Delta {
	keys, at := make([][]byte, d.N), make([]int, d.N)
	for i := range d.N {
		at[i] = i
		for _, col := range by {
			keys[i] = record.AppendOrdered(keys[i], &d.Cols[col], i)
		}
	}
	slices.SortStableFunc(at, func(a, b int) int { return bytes.Compare(keys[a], keys[b]) })
	if slices.IsSorted(at) {
		return d
	}
	out := record.NewDelta(schema, d.N)
	out.Weights = []int64{}
	for _, i := range at {
		out.AppendRow(d, i, d.Weight(i))
	}
	return out
}

func (f *firstRows) passHeld() error {
	if f.held != nil {
		held := f.held
		f.timer.Stop()
		f.held, f.passed = nil, true
		f.err = f.emit(held)
	}
	return f.err
}

// drop forgets what is held back, and says whether that was all there has been.
func (f *firstRows) drop() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.held != nil {
		f.timer.Stop()
		f.held = nil
	}
	return !f.passed
}
