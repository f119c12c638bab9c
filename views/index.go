package views

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/views/store"
)

// setIndexes takes the indexes of a view's definition and tells whether they are others than before.
func (v *view) setIndexes(def *internalv1.ViewDef) bool {
	if v.Codec == nil {
		return false
	}
	var defs []store.Index
	for _, d := range def.Indexes {
		x := store.Index{ID: d.Id}
		for _, name := range d.Columns {
			if c := v.Plan.Output.Index(name); c >= 0 {
				x.Columns = append(x.Columns, c)
			}
		}
		if len(x.Columns) == len(d.Columns) {
			defs = append(defs, x)
		}
	}
	old := v.indexes.Load()
	if old == nil && len(defs) == 0 || old != nil && slices.EqualFunc(*old, defs, func(a, b store.Index) bool { return a.ID == b.ID }) {
		return false
	}
	v.indexes.Store(&defs)
	return true
}

// syncIndexes brings the target's indexes in line with the view's. Called with mu held.
func (t *target) syncIndexes() error {
	defs := t.view.indexes.Load()
	if !t.plan.Last || defs == t.indexed {
		return nil
	}
	var want []store.Index
	if defs != nil {
		want = *defs
	}
	if err := t.data.SetIndexes(want); err != nil {
		return err
	}
	t.indexed = defs
	t.timer.touch()
	t.rt.indexer.notify()
	return nil
}

// indexLoop builds indexes, a piece at a time, so that ticks go on in between.
func (rt *Runtime) indexLoop() {
	for {
		select {
		case <-rt.ctx.Done():
			return
		case <-rt.indexer:
		}
		for again := true; again && rt.ctx.Err() == nil; {
			again = false
			for _, t := range rt.all.Load().targets {
				if !t.plan.Last || t.view.indexes.Load() == nil || t.view.halted() {
					continue
				}
				more, err := t.buildIndexes()
				if err != nil && !errors.Is(err, fault.Of(fault.Exhausted)) {
					rt.failView(t.view, err)
				}
				again = again || more || err != nil
			}
			if again {
				select {
				case <-time.After(time.Millisecond): // leave some time to ticks and readers
				case <-rt.ctx.Done():
				}
			}
		}
	}
}

// buildIndexes puts some rows into an index that isn't complete, and tells whether there is more to do.
func (t *target) buildIndexes() (more bool, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return false, nil
	}
	if err := t.syncIndexes(); err != nil {
		return false, err
	}
	if !t.data.Unbuilt() {
		return false, nil
	}
	if t.data.RowsDirty() { // it reads what is stored
		if err := t.flush(); err != nil {
			return true, err
		}
		if t.data.RowsDirty() {
			return true, nil // in the middle of a tick
		}
	}
	x, err := t.data.BuildIndex()
	if err != nil {
		return false, err
	}
	t.timer.touch()
	if x.Built && x.Bytes > 0 { // that of a table which was just made is no news, and there may be thousands
		t.rt.log.Info("finished building an index of a view", "view", t.view.Name, "partition", t.p, "index", x.ID, "bytes", x.Bytes)
	}
	return true, nil
}

// addIndexes adds how a partition's indexes do to what is known of the view's.
func addIndexes(st *internalv1.ViewStats, indexes []store.IndexFigures) {
	for _, x := range indexes {
		i, ok := slices.BinarySearchFunc(st.Indexes, x.ID, func(s *internalv1.IndexStats, id uint64) int { return cmp.Compare(s.Index, id) })
		if !ok {
			st.Indexes = slices.Insert(st.Indexes, i, &internalv1.IndexStats{Index: x.ID})
		}
		st.Indexes[i].Bytes += x.Bytes
		if x.Built {
			st.Indexes[i].Built++
		}
	}
}
