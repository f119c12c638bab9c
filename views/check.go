package views

import (
	"cmp"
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
	running := inv.state.GetViews()
	if inv.views == nil {
		running = nil
	}
	var defs []*internalv1.ViewDef
	for _, c := range catalog.Changes(running, st.Views) {
		if v := inv.views[ids.StreamID(c.ID)]; c.New != nil && (v == nil || !v.CompiledFrom(c.New)) {
			defs = append(defs, c.New)
		}
	}
	compiled := map[ids.StreamID]*view{}
	views := func(id ids.StreamID) *view { return cmp.Or(compiled[id], inv.views[id]) }
	for _, def := range graph.InputsFirst(st, defs) {
		v, err := rt.compileView(def, streams, views, st)
		v.usage.Close() // it never runs
		if err != nil {
			v.markFailed(err)
		}
		compiled[v.ID] = v
		// One over a view that has failed is as good as that one, and tells it.
		if err != nil && fault.KindOf(err) != fault.Conflict && !slices.Contains(was.Views, def) {
			return err
		}
	}
	return nil
}
