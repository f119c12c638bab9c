package views

import (
	"context"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/views/progress"
	"github.com/millrace/millrace/views/store"
)

// A view is widened by building a copy of it. service/replacer swaps the two once their rows are equal and the views that read the old one can
// continue from the new one. This file provides the evidence for both.

// widenings is what noteWidenings keeps between two states. registry.mu guards it.
type widenings struct {
	pending catalog.Subset[*internalv1.ViewDef] // replacements and patches
	marked  []*view                             // the views that have one of the marks
}

// noteWidenings marks the copies that are being built, and the views that will switch to one. Called with registry.mu held.
func (rt *Runtime) noteWidenings(st *internalv1.ClusterState) {
	views := slices.Concat(rt.widenings.marked, rt.inheritance.patched)
	var widened []uint64
	for _, def := range rt.widenings.pending.Of(st.Views, func(def *internalv1.ViewDef) bool { return def.Replaces != 0 || catalog.IsPatch(def) }) {
		if views = append(views, rt.reg.views[ids.StreamID(def.Id)]); catalog.IsWiderCopy(def) {
			widened = append(widened, def.Replaces)
		}
	}
	readers := map[*view]bool{}
	for _, n := range depgraph.Of(st).Dependents(depgraph.Query, widened...) {
		if v := rt.reg.views[ids.StreamID(n.ID)]; v != nil {
			readers[v], views = true, append(views, v)
		}
	}
	views = slices.DeleteFunc(views, func(v *view) bool { return rt.reg.views[v.ID] != v })
	slices.SortFunc(views, compareIDs)
	some := false
	rt.widenings.marked = nil
	for _, v := range slices.Compact(views) {
		pending, switching := catalog.IsWiderCopy(v.assigned), readers[v] || v.swapsWhenSecured() || v.patch != nil
		v.pending.Store(pending)
		if v.switching.Store(switching); pending || switching {
			rt.widenings.marked = append(rt.widenings.marked, v)
			v.activate()
		}
		some = some || switching
		if patching := v.patch != nil || v.Patch && switching; !v.patching.Swap(patching) && patching {
			rt.durability.patchDue.notify()
		}
	}
	rt.switching.Store(some)
}

// addWidening adds to a view's statistics what its widening, or that of an input, depends on.
func (v *view) addWidening(st *internalv1.ViewStats, targets []*target, detailed bool) {
	durable := maxTick
	for _, t := range targets {
		g := t.group
		if g == nil {
			return // the view has failed
		}
		if durable = min(durable, ids.Tick(g.durableTick.Load())); !detailed {
			continue
		}
		g.mu.Lock()
		for stream, watermark := range g.state.Watermarks() {
			if st.Watermarks == nil {
				st.Watermarks = map[uint64]int64{}
			}
			if have, ok := st.Watermarks[stream]; !ok || watermark > have {
				st.Watermarks[stream] = watermark
			}
		}
		g.mu.Unlock()
	}
	if v.switching.Load() && durable != maxTick {
		st.DurableTick = uint64(durable)
	}
}

// Checksum returns the number of a view's rows in some partitions as of a tick, and the sum of their hashes. Errors: as those of Read.
func (r *Reader) Checksum(ctx context.Context, view ids.StreamID, parts []ids.PartitionID, tick ids.Tick) (rows int64, sum uint64, err error) {
	v, targets, err := r.findAll(view, parts)
	if err != nil {
		return 0, 0, err
	}
	if _, err := awaitAll(ctx, targets, max(tick, v.Created)); err != nil {
		return 0, 0, err
	}
	// All scans are opened first, because the changes to undo would grow while the earlier partitions are read.
	var scans []*store.Scan
	defer func() {
		for _, s := range scans {
			_ = s.Close() // nothing has been read from it
		}
	}()
	for _, t := range targets {
		s, err := t.open(ctx, tick, store.Keys{}, nil)
		if err != nil {
			return 0, 0, err
		}
		scans = append(scans, s)
	}
	columns := make([]int, len(v.Plan.Output))
	for i := range columns {
		columns[i] = i
	}
	var row []byte
	for len(scans) > 0 && err == nil {
		s := scans[0]
		scans = scans[1:]
		err = drain(ctx, s, func(d *record.Delta) error {
			for i := range d.N {
				row = record.AppendRow(row[:0], d, columns, i)
				rows, sum = rows+d.Weight(i), sum+uint64(d.Weight(i))*xxhash.Sum64(row)
			}
			return nil
		})
	}
	return rows, sum, err
}

// HighestEventTime returns the highest event time that a view is known to have read from a stream's log in a partition up to a tick. The record may
// have been removed from the log since.
func (r *Reader) HighestEventTime(stream ids.StreamID, p ids.PartitionID, tick ids.Tick) (highest int64, ok bool) {
	for k, s := range r.all.Load().sources() {
		if k.p != p || s.Plan().Log == nil || s.Plan().Log.ID != stream {
			continue
		}
		s.EachPosition(func(pos progress.Position) {
			if pos.HasEvent && pos.LastTick <= tick && (!ok || pos.MaxEvent > highest) {
				highest, ok = pos.MaxEvent, true
			}
		})
	}
	return highest, ok
}
