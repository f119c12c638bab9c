package views

import (
	"reflect"
	"testing"

	"github.com/millrace/millrace/dataflow/inherit"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/views/graph"
)

func TestChooseSource(t *testing.T) {
	const created, patched = 100, 200
	stored := func(created, done uint64) *internalv1.TargetProgress {
		return &internalv1.TargetProgress{Created: created, Done: done}
	}
	ordinary := func(*view, *graph.Target) {}
	derived := func(_ *view, plan *graph.Target) { plan.Derived = true }
	swapped := func(v *view, _ *graph.Target) { v.Inherits = make(inherit.Steps, 1) }
	pending := func(v *view, _ *graph.Target) {
		v.Inherits, v.Irreproducible = make(inherit.Steps, 1), true
		v.inheriting.Store(true)
	}
	irreproducible := func(v *view, _ *graph.Target) { v.Irreproducible = true }
	wasPatched := func(v *view, _ *graph.Target) { v.Irreproducible, v.Patched = true, patched }
	hasPatch := func(v *view, _ *graph.Target) { v.Irreproducible, v.Patched, v.patch = true, patched, &view{} }
	for _, c := range []struct {
		name   string
		kind   func(*view, *graph.Target)
		stored *internalv1.TargetProgress
		want   stateSource
	}{
		{"no state", ordinary, nil, fromInputs{}},
		{"complete state", ordinary, stored(created, 150), fromStore{}},
		{"state without a created_tick", ordinary, stored(0, 150), fromStore{}},
		{"state from before a restart", ordinary, stored(50, 150), fromInputs{}},
		{"an unfinished backfill of logs", ordinary, stored(created, 0), fromStore{}},
		{"an unfinished backfill of another stage's output", derived, stored(created, 0), fromInputs{}},
		{"a replacement without state", pending, nil, fromOldView{}},
		{"a replacement with an unfinished transfer", pending, stored(created, 0), fromOldView{}},
		{"a replacement that has got a later tick", pending, stored(50, 150), fromOldView{}},
		{"a replacement with complete state", pending, stored(created, created), fromStore{}},
		{"an unfinished backfill after the swap", swapped, stored(created, 0), fromInputs{}},
		{"an irreproducible view without state", irreproducible, nil, fromReplica{}},
		{"an irreproducible view with partial state", irreproducible, stored(created, 0), fromReplica{}},
		{"state from before a patch that is gone", wasPatched, stored(created, patched-1), fromReplica{}},
		{"state that includes the patch", wasPatched, stored(created, patched), fromStore{}},
		{"state from before a patch that still exists", hasPatch, stored(created, patched-1), fromStore{}},
	} {
		v := &view{View: &graph.View{Created: created}}
		plan := &graph.Target{View: v.View}
		c.kind(v, plan)
		if got := chooseSource(v, plan, c.stored); reflect.TypeOf(got) != reflect.TypeOf(c.want) {
			t.Errorf("%s: the source is %T, want %T", c.name, got, c.want)
		}
	}
}
