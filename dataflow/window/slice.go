package window

import (
	"bytes"
	"slices"

	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/dataflow/rowtree"
	"github.com/millrace/millrace/record"
)

// reach tells which rows a window function looks at.
type reach struct {
	frames
	after bool // all rows before hi
}

// frames is what a function's result at a place depends on: the places from lo on, before hi, neither of which falls as i
// rises. A place at an end of the part stands for all beyond it too.
type frames interface {
	reads(p *placedRows, i int) (lo, hi int)
}

// windowCut is how far the changes of a partition are handled.
type windowCut struct {
	changes []rowtree.Change
	next    int          // the first change that no part had
	done    rowtree.Key  // rows below it are done
	began   bool         // there is a done
	floor   rowtree.Path // the leaf before which nothing matters any more; nil: the first one
}

// slice fills the part with whole leaves: that of the next change, and as many before and after it as it takes to know which
// rows may change, and what their functions look at. What is beyond is the same as before the tick to all of them, so that the
// next change can be handled by itself.
//
// A row before the changes stays as it was if its frames end before them, a row after them if its frames begin after them; and
// so do all rows beyond it. For functions of all rows before (after) there must be a leaf at which their prefix is as it
// was before the tick.
func (w *window) slice() error {
	c := &w.cut
	first, err := w.tree.Find(c.changes[c.next].Key())
	if err != nil {
		return err
	}
	last := slices.Clone(first)
	if w.all {
		if first, err = w.tree.End(false); err != nil {
			return err
		}
		if last, err = w.tree.End(true); err != nil {
			return err
		}
	}
	// All is read again with more leaves: four times as many each time, so that this stays a small part of the work.
	for more := 1; ; more *= 4 {
		if err := w.read(first, last); err != nil {
			return err
		}
		before := w.findFrom()
		after, err := w.findTo()
		if err != nil {
			return err
		}
		if !before && !after {
			break
		}
		for i := 0; before && i < more && !w.isFloor(first); i++ {
			if first, err = w.tree.Move(first, true); err != nil {
				return err
			}
		}
		for i := 0; after && i < more && !last.IsLast(); i++ {
			if last, err = w.tree.Move(last, false); err != nil {
				return err
			}
		}
	}
	return w.finish(last)
}

// finish notes what the part has settled.
func (w *window) finish(last rowtree.Path) error {
	c, p := &w.cut, &w.part
	to, more := last.UpperBound()
	if !more {
		c.next = len(c.changes)
		return nil
	}
	c.next = rowtree.ChangesBelow(c.changes, to)
	c.done, c.began = p.keyOf(p.to), true
	if w.sums == nil {
		return nil
	}
	var err error
	c.floor, err = w.tree.Find(p.keyOf(p.settled))
	return err
}

// isFloor tells whether no row matters that is before the leaf.
func (w *window) isFloor(first rowtree.Path) bool {
	return first.IsFirst() || w.cut.floor != nil && first.Equal(w.cut.floor)
}

// read fills the part with the rows of the leaves from first to last, and places them.
func (w *window) read(first, last rowtree.Path) error {
	c, p := &w.cut, &w.part
	p.reset()
	p.begins, p.ends = w.isFloor(first), last.IsLast()
	changes, at := c.changes, 0
	if from, ok := first.LowerBound(); ok {
		at = rowtree.ChangesBelow(changes, from)
	}
	for path := slices.Clone(first); ; {
		leaf, err := w.tree.LeafRows(path)
		if err != nil {
			return err
		}
		mine := changes[at:]
		if to, ok := path.UpperBound(); ok {
			mine = mine[:rowtree.ChangesBelow(mine, to)]
		}
		p.leaves = append(p.leaves, len(p.rows))
		// On the way it is noted up to where rows are settled (done), and where the first and behind the last changed one are.
		err = w.tree.Merge(leaf, mine, func(k rowtree.Key, i int, before, after int64) error {
			if c.began && p.done == len(p.rows) && k.Compare(c.done) < 0 {
				p.done++
			}
			if i >= 0 {
				if p.after = len(p.rows) + 1; at+i == c.next {
					p.changed = len(p.rows)
				}
			}
			return p.add(k, before, after)
		})
		if err != nil {
			return err
		}
		if len(mine) == 0 {
			w.tree.Release(path)
		}
		at += len(mine)
		if path.Equal(last) {
			break
		}
		if path, err = w.tree.Move(path, false); err != nil {
			return err
		}
	}
	if p.changed < 0 {
		return opstate.Corrupted("the rows of a partition of operator %d are not sorted", w.index)
	}
	if err := w.readAhead(first); err != nil {
		return err
	}
	return p.number()
}

// readAhead finds out what comes before the part.
func (w *window) readAhead(first rowtree.Path) (err error) {
	p := &w.part
	p.ahead = prefix{}
	if w.sums == nil || first.IsFirst() {
		return nil
	}
	if p.ahead, err = w.sums.add(first); err != nil {
		return err
	}
	for i := range w.funcs {
		f := &w.funcs[i]
		if !f.after || f.agg != nil || len(f.plan.Args) == 0 || f.null || f.number < 1 || f.number > p.ahead.rows {
			continue
		}
		one := record.Delta{Cols: make([]record.Column, len(p.cols))}
		for c := range one.Cols {
			one.Cols[c] = record.NewColumn(p.data.Cols[c].Type, 1)
		}
		if err := w.tree.Nth(f.number-1, &one, p.cols); err != nil {
			return err
		}
		f.head = one.Cols[f.plan.Args[0]]
	}
	return nil
}

// findFrom finds the first row that the changes may change, and tells whether rows before the part must be known.
func (w *window) findFrom() (more bool) {
	p := &w.part
	p.from, p.to = 0, len(p.rows)
	if w.all {
		return false
	}
	for p.from = p.changed; p.from > p.done && !w.endsBefore(p.from-1, p.changed); {
		p.from--
	}
	if p.begins {
		return false
	}
	if p.from == 0 {
		return true
	}
	for v := range 2 {
		r := p.version(v)
		i := r.first[p.from]
		if i == len(r.place) {
			continue
		}
		for _, f := range w.reaches {
			if f.first(r, i) == 0 {
				return true
			}
		}
	}
	return false
}

// endsBefore tells whether the frames of row i end before row `changed`, and with it those of all rows before i.
func (w *window) endsBefore(i, changed int) bool {
	for v := range 2 {
		r := w.part.version(v)
		if r.first[i] == r.first[i+1] {
			return false // it isn't there, so it says nothing
		}
		for _, f := range w.reaches {
			if _, hi := f.reads(r, r.first[i+1]-1); hi > r.first[changed] {
				return false
			}
		}
	}
	return true
}

// findTo finds the first row after the changes that none of them changes, and tells whether rows after the part must be known.
func (w *window) findTo() (more bool, err error) {
	p := &w.part
	if p.to = len(p.rows); p.ends {
		return false, nil
	}
	p.settled = p.after
	if w.sums != nil {
		// In the middle of the leaves after the changes, so that there is room for what frames hold.
		i, _ := slices.BinarySearch(p.leaves, p.after)
		if i += (len(p.leaves) - i) / 2; i == len(p.leaves) {
			return true, nil
		}
		p.settled = p.leaves[i]
		if same, err := w.sameBefore(p.settled); err != nil || !same {
			return true, err
		}
	}
	for p.to = p.settled; p.to < len(p.rows) && !w.beginsAfter(p.to, p.settled); {
		p.to++
	}
	if p.to == len(p.rows) {
		return true, nil
	}
	for v := range 2 {
		r := p.version(v)
		i := r.first[p.to] - 1
		for _, f := range w.reaches {
			if i < 0 {
				break
			}
			if _, hi := f.reads(r, i); hi == len(r.place) {
				return true, nil
			}
		}
	}
	return false, nil
}

// beginsAfter tells whether the frames of row i begin with row `settled` or later, and with it those of all rows after i.
func (w *window) beginsAfter(i, settled int) bool {
	for v := range 2 {
		r := w.part.version(v)
		if r.first[i] == r.first[i+1] {
			return false
		}
		for _, f := range w.reaches {
			if f.first(r, r.first[i]) < r.first[settled] {
				return false
			}
		}
	}
	return true
}

// sameBefore tells whether the prefix of row i is as it was before the tick, to all functions that look at it.
func (w *window) sameBefore(i int) (bool, error) {
	p := &w.part
	a, b := p.was.first[i], p.is.first[i]
	was, is := p.was.before(a), p.is.before(b)
	rows, group := was.rows == is.rows, bytes.Equal(was.last, is.last)
	// Each function looks at something else of what lies before: row_number() at how many rows, dense_rank() at how many groups, a running sum at the sum.
	for k := range w.funcs {
		f := &w.funcs[k]
		same := true
		switch {
		case !f.after:
		case f.plan.Name == "row_number":
			same = rows
		case f.plan.Name == "rank":
			same = rows && group && was.tail == is.tail
		case f.plan.Name == "dense_rank":
			same = group && was.groups == is.groups
		case f.agg != nil:
			x, err := f.sumBefore(&p.was, a)
			if err != nil {
				return false, err
			}
			y, err := f.sumBefore(&p.is, b)
			if err != nil {
				return false, err
			}
			same = bytes.Equal(x, y)
		default:
			same = f.sameNth(&p.was, &p.is, a, b)
		}
		if !same {
			return false, nil
		}
	}
	return true, nil
}

// sameNth is sameBefore of first_value and nth_value.
func (f *windowFunc) sameNth(was, is *placedRows, a, b int) bool {
	if f.null || f.number < 1 || f.number <= was.ahead.rows {
		return true
	}
	i := f.number - 1 - was.ahead.rows
	if i >= int64(a) || i >= int64(b) {
		return a == b // all rows that count so far are as many, and the one that is looked for comes later
	}
	c := &was.data.Cols[f.plan.Args[0]]
	return sameIn(c, int(was.place[i]), c, int(is.place[i]))
}
