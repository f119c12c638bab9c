package views

import (
	"cmp"
	"sync/atomic"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/resource"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/views/graph"
	"github.com/millrace/millrace/views/memory"
	"github.com/millrace/millrace/views/progress"
	"github.com/millrace/millrace/views/scheduler"
	"github.com/millrace/millrace/views/shipping"
	"github.com/millrace/millrace/views/source"
	"github.com/millrace/millrace/views/store"
)

// view is a compiled view with its state on this node.
type view struct {
	*graph.View
	rt      *Runtime
	addedAt uint64 // the index of the cluster state with which this node learned of the view
	wasHeld bool   // a target was held when the view was last taken down; guarded by registry.mu
	patch   *view  // the patch for the tick Patched, while it exists; guarded by registry.mu
	inputs  *source.Set

	assigned *internalv1.ViewDef // by the last call of assign; guarded by registry.mu

	idle map[shipping.Key]*shipping.Writer // see idleWriters; guarded by registry.mu

	pending   atomic.Bool // it is the wider copy of a view that it has not replaced yet
	switching atomic.Bool // a view that it reads is being widened, or its own swap or the end of its patch waits until its state is durable
	patching  atomic.Bool // it is switching for the sake of a patch, for which a statement may wait

	inheriting atomic.Bool   // see catalog.IsHeir
	stopAt     atomic.Uint64 // the created_tick of its replacement, or 0; see inheritance.go
	endsAt     atomic.Uint64 // of a patch: the last tick that it computes, or 0; see patch.go
	history    atomic.Int64  // ViewDef.HistoryUs, which can be altered

	usage   *memory.View
	pause   pause
	resumed bool        // it has been paused before, or reads such a view
	pauses  atomic.Bool // the cluster will pause it if it exceeds a limit

	failed     atomic.Pointer[failure] // why it stopped on this node
	failedTick atomic.Uint64           // the tick that it could not compute, if that is known
	largeKey   atomic.Pointer[LargeKey]
	indexes    atomic.Pointer[[]store.Index]
	restarting atomic.Bool // somebody was asked to let it begin anew

	tasks scheduler.Group // that wait

	watchers watchers
	activity activity

	errors, late atomic.Int64 // counted here since the view runs in this process
	stateMemory  atomic.Int64 // bytes; its part of Runtime.usage.total
}

// compileView compiles a definition over the views that it may read. It returns a view even with an error, which can then report the failure.
func (rt *Runtime) compileView(def *internalv1.ViewDef, streams map[ids.StreamID]*internalv1.StreamDef, views func(ids.StreamID) *view, st *internalv1.ClusterState) (*view, error) {
	g, err := graph.Compile(def, streams, func(id ids.StreamID) (*graph.View, *string) {
		up := views(id)
		if up == nil {
			return nil, nil
		}
		if f := up.failed.Load(); f != nil {
			return up.View, &f.text
		}
		return up.View, nil
	}, st)
	v := &view{View: g, rt: rt}
	v.setPause(views)
	spec := resource.Spec{Kind: resource.View, ID: def.Id, Protected: def.Table != 0, OnStop: func(err error) { rt.failView(v, err) }}
	var onLarge func(bool)
	if rt.quarantine != nil && def.Table == 0 {
		onLarge = func(large bool) { rt.quarantine.SetLarge(v.ID, large) }
	}
	v.usage = rt.memory.NewView(rt.work, spec, onLarge)
	v.tasks.Consumer = v.usage.Consumer
	v.inputs = rt.inputs.NewSet(g, v, source.Mode{Tasks: &v.tasks, Usage: v.usage, Paused: v.pause.def != nil, Released: v.pause.def.GetReleased()})
	v.setIndexes(def, nil)
	return v, err
}

// compareViews orders views so that each follows those that it reads.
func compareViews(a, b *view) int { return graph.Compare(a.View, b.View) }

func compareIDs(a, b *view) int { return cmp.Compare(a.ID, b.ID) }

// runs tells whether the view should run here: it hasn't failed, and isn't about to begin anew.
func (v *view) runs() bool { return v.failed.Load() == nil && !v.restarting.Load() }

const maxTick = progress.MaxTick

// Failed implements source.Owner.
func (v *view) Failed() bool { return v.failed.Load() != nil }

// Fail implements source.Owner.
func (v *view) Fail(tick ids.Tick, err error) {
	v.failedTick.CompareAndSwap(0, uint64(tick))
	v.rt.failView(v, err)
}

// Restart implements source.Owner.
func (v *view) Restart() { v.rt.wantRestart(v) }

// Watched implements source.Owner.
func (v *view) Watched() bool { return v.watchers.any() }

// Worked implements source.Owner.
func (v *view) Worked() { v.activate() }

// relationOwners returns the IDs of the roles that own relations, by the relation's name.
func relationOwners(st *internalv1.ClusterState) map[string]uint64 {
	owners := map[string]uint64{}
	for _, o := range st.Access.GetObjects() {
		if o.Class == access.Relation {
			owners[o.Name] = o.Owner
		}
	}
	return owners
}

// assign applies the name, the owner, the resource group and the history of the view's current definition.
func (v *view) assign(def *internalv1.ViewDef, owners map[string]uint64) {
	v.assigned = def
	v.usage.Assign(def.Name, owners[def.Name], def.ResourceGroup)
	v.history.Store(def.HistoryUs)
	v.pauses.Store(catalog.MayPause(def))
}
