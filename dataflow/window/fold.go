package window

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/millrace/millrace/dataflow/aggregate"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/dataflow/rowtree"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// windowFold computes a user-defined aggregate over the frames of a window.
type windowFold struct {
	*aggregate.Fold
	args    []int // input columns
	resumes bool  // all functions of the window are running folds, so it stores checkpoints
	saved   aggregate.Checkpoints
	from    aggregate.Checkpoint // where the part resumes
}

func newWindowFold(b *operator.Builder, a *plan.Agg) (*windowFold, error) {
	f := &windowFold{args: append([]int{a.Arg}, a.More...)}
	f.resumes = b.Persistent && !b.Op.Window.Final && !slices.ContainsFunc(b.Op.Window.Funcs, func(f plan.WindowFunc) bool { return !f.IsRunningFold() })
	for i, t := range append([]record.Type{a.ArgType}, a.MoreTypes...) {
		if err := b.CheckColumn(f.args[i], t); err != nil {
			return nil, err
		}
	}
	var err error
	f.Fold, err = aggregate.NewFold(a, b.Faults)
	return f, err
}

// foldFrames is compute for a user-defined aggregate. Consecutive frames with the same start extend one fold.
func (f *windowFunc) foldFrames(p *placedRows, from, to int, out *record.Column, weight int64) error {
	fold := f.fold
	var next *aggregate.Checkpointer
	if fold.resumes && weight > 0 {
		next = aggregate.NewCheckpointer(fold.saved, fold.from.Rows+int64(to-from))
		defer func() { fold.saved = next.Checkpoints() }()
	}
	start, end := -1, 0 // the places that have been folded
	row := func(place int) (*record.Delta, int) { return p.data, int(p.place[place]) }
	for i := from; i < to; i++ {
		if f.plan.Frame.Exclude != "" {
			if err := cmp.Or(f.foldParts(f.parts(p, i), row, out, weight), f.account(out)); err != nil {
				return err
			}
			continue
		}
		lo, hi := f.frame(p, i)
		if fold.resumes {
			lo = from // the checkpoint stands for the rows before
		}
		if lo != start {
			if err := fold.Resume(fold.from.State); err != nil {
				return err
			}
			start, end = lo, lo
		}
		for ; end < hi; end++ {
			if first, last := p.peers(end); next != nil && first == end {
				next.Offer(fold.Fold, p.orderOf(end), fold.from.Rows+int64(end-from), int64(last-first))
			}
			f.foldRow(p.data, int(p.place[end]))
		}
		f.appendFolded(out, weight)
		if err := f.account(out); err != nil {
			return err
		}
	}
	return nil
}

func (f *windowFunc) appendFolded(out *record.Column, weight int64) {
	if err := f.fold.Result(out); err != nil {
		out.AppendNull()
		f.errs.Fail(err, max(weight, 0))
	}
}

// foldRow folds in a row, unless the aggregate's FILTER rejects it.
func (f *windowFunc) foldRow(d *record.Delta, row int) {
	if c := f.plan.Agg.Filter - 1; c < 0 || !d.Cols[c].Null(row) && d.Cols[c].Bools[row] {
		f.fold.Add(d.Cols, f.fold.args, row)
	}
}

// foldAhead advances the state at which a running fold resumes past the first n places, so that a finalWindow can discard them.
func (f *windowFunc) foldAhead(p *placedRows, n int) error {
	if err := f.fold.Resume(f.fold.from.State); err != nil {
		return err
	}
	for place := range n {
		f.foldRow(p.data, int(p.place[place]))
	}
	f.fold.from.State = f.fold.Save()
	return nil
}

// resumesFolds reports whether the window stores checkpoints.
func (w *window) resumesFolds() bool {
	return len(w.funcs) > 0 && w.funcs[0].fold != nil && w.funcs[0].fold.resumes
}

// changeFolds is change for a window of running folds. It reads the rows from the last checkpoint before the first change to the end.
func (w *window) changeFolds(changes []rowtree.Change) error {
	key, err := w.loadCheckpoints(changes[0].Key().Order)
	if err != nil {
		return err
	}
	first, err := w.tree.Find(rowtree.Key{Order: key})
	if err != nil {
		return err
	}
	last, err := w.tree.End(true)
	if err != nil {
		return err
	}
	if err := w.read(first, last); err != nil {
		return err
	}
	p := &w.part
	p.to = len(p.rows)
	p.from, _ = slices.BinarySearchFunc(p.rows, key, func(r windowRow, key []byte) int { return bytes.Compare(p.keys[r.from:r.to], key) })
	if err := w.emit(); err != nil {
		return err
	}
	if err := w.tree.Apply(changes); err != nil {
		return err
	}
	return w.storeCheckpoints()
}

// loadCheckpoints finds the last key, at or before that of the first change, for which every function has a checkpoint.
func (w *window) loadCheckpoints(changed []byte) (key []byte, err error) {
	stored, ok, err := w.state.Get(w.tree.ExtraKey())
	if err != nil {
		return nil, err
	}
	for i := range w.funcs {
		fold := w.funcs[i].fold
		if fold.saved = nil; ok {
			var valid bool
			if fold.saved, stored, valid = aggregate.ReadCheckpoints(stored); !valid {
				return nil, opstate.Corrupted("the checkpoints of operator %d cannot be decoded", w.index)
			}
		}
	}
	// The lists are equal unless a function has failed, which ends its list early.
	key = changed
	for agreed := false; !agreed; {
		agreed = true
		for i := range w.funcs {
			fold := w.funcs[i].fold
			fold.saved = fold.saved.Before(key)
			if fold.from = fold.saved.Last(); !bytes.Equal(fold.from.Key, key) {
				key, agreed = fold.from.Key, false
			}
		}
	}
	return key, nil
}

// storeCheckpoints stores the checkpoints of all functions beside the partition's tree, one list after the other.
func (w *window) storeCheckpoints() error {
	key := w.tree.ExtraKey()
	if w.tree.Empty() {
		return w.state.Delete(key)
	}
	var value []byte
	for i := range w.funcs {
		value = w.funcs[i].fold.saved.Append(value)
	}
	return w.state.Set(key, value)
}
