package views

import (
	"maps"
	"slices"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/views/graph"
)

// Check compiles the views that st has and was hasn't, as Configure will. Its error is that of one which no node can run.
// streams indexes those of st.
func (rt *Runtime) Check(was, st *internalv1.ClusterState, streams map[ids.StreamID]*internalv1.StreamDef) error {
	inv := rt.all.Load()
	d, ok := catalog.DiffOf(inv.state, st)
	defs := d.CreatedViews
	if !ok || inv.views == nil {
		defs = graph.InputsFirst(st)
	}
	views := map[ids.StreamID]*view{}
	if inv.views != nil && len(defs) > 0 {
		views = maps.Clone(inv.views)
	}
	for _, def := range defs {
		if v := views[ids.StreamID(def.Id)]; v != nil && v.CompiledFrom(def) {
			continue
		}
		v, err := rt.compileView(def, streams, views, st)
		v.usage.Close() // it never runs
		if err != nil {
			v.markFailed(err)
		}
		views[v.ID] = v
		// One over a view that has failed is as good as that one, and tells it.
		if err != nil && fault.KindOf(err) != fault.Conflict && !slices.Contains(was.Views, def) {
			return err
		}
	}
	return nil
}
