package views

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/views/graph"
	"github.com/millrace/millrace/views/store"
)

// retainedIndex marks the ID of an index that has no definition in the catalog.
const retainedIndex = 1 << 63

// configureIndexes sets the indexes of the views with some definitions, and of the inputs of views that were added or removed. A join's plan is
// fixed, so its relation retains an index that DROP INDEX has removed from the catalog. Called with registry.mu held.
func (rt *Runtime) configureIndexes(defs []*internalv1.ViewDef, replaced []*view) {
	touched := map[ids.StreamID]bool{}
	for _, def := range defs {
		touched[ids.StreamID(def.Id)] = true
	}
	for _, v := range replaced {
		for _, p := range v.indexProbes() {
			touched[p.Right.InputView] = true
		}
	}
	for id := range touched {
		var probed [][]int
		for _, reader := range rt.reg.readers[id] {
			for _, p := range reader.indexProbes() {
				if p.Right.InputView == id {
					probed = append(probed, p.Index)
				}
			}
		}
		if v := rt.reg.views[id]; v != nil && v.setIndexes(v.assigned, probed) {
			rt.indexer.notify()
		}
	}
}

// indexProbes returns the view's joins that use an index.
func (v *view) indexProbes() (probes []*graph.Probe) {
	for _, t := range v.Targets {
		for _, p := range t.Probes {
			if p.Index != nil {
				probes = append(probes, p)
			}
		}
	}
	return probes
}

// indexOn returns the first index that begins with some columns.
func (v *view) indexOn(columns []int) (id uint64, ok bool) {
	if defs := v.indexes.Load(); defs != nil {
		return firstIndexOn(*defs, columns)
	}
	return 0, false
}

func firstIndexOn(defs []store.Index, columns []int) (id uint64, ok bool) {
	for _, x := range defs {
		if len(x.Columns) >= len(columns) && slices.Equal(x.Columns[:len(columns)], columns) {
			return x.ID, true
		}
	}
	return 0, false
}

// setIndexes takes the indexes of a view's definition, and one on each probed list of columns that those lack. It reports whether they have changed.
func (v *view) setIndexes(def *internalv1.ViewDef, probed [][]int) bool {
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
	for _, columns := range probed {
		if _, ok := firstIndexOn(defs, columns); !ok {
			defs = append(defs, store.Index{ID: retainedIndex | xxhash.Sum64String(fmt.Sprint(columns)), Columns: columns})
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
