package views

import (
	"maps"
	"slices"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/views/graph"
)

// Check compiles the views that st has and was hasn't, as Configure will. Its error is that of one which no node can run.
func (rt *Runtime) Check(was, st *internalv1.ClusterState) error {
	views := map[ids.StreamID]*view{}
	maps.Copy(views, rt.all.Load().views)
	streams := graph.StreamsByID(st)
	for _, def := range graph.InputsFirst(st) {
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
