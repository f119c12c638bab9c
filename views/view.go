package views

import (
	"errors"
	"sync/atomic"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/views/graph"
	"github.com/millrace/millrace/views/progress"
	"github.com/millrace/millrace/views/scheduler"
	"github.com/millrace/millrace/views/source"
	"github.com/millrace/millrace/views/store"
)

// view is a compiled view with its state on this node.
type view struct {
	*graph.View
	rt      *Runtime
	addedAt uint64 // the index of the cluster state with which this node learned of the view
	inputs  *source.Set

	pending   atomic.Bool // it is the wider copy of a view that it has not replaced yet
	switching atomic.Bool // a view that it reads is being widened

	failed     atomic.Pointer[string]      // why it stopped on this node
	exceeded   atomic.Pointer[fault.Error] // the limit of an operator, if that is why
	indexes    atomic.Pointer[[]store.Index]
	restarting atomic.Bool // somebody was asked to let it begin anew

	tasks scheduler.Group // that wait

	watchers watchers

	errors, late atomic.Int64 // counted here since the view runs in this process
}

// compileView compiles a definition over the views that it may read. It returns a view even with an error, which can then report the failure.
func (rt *Runtime) compileView(def *internalv1.ViewDef, streams map[ids.StreamID]*internalv1.StreamDef, views map[ids.StreamID]*view, st *internalv1.ClusterState) (*view, error) {
	g, err := graph.Compile(def, streams, func(id ids.StreamID) (*graph.View, *string) {
		if up := views[id]; up != nil {
			return up.View, up.failed.Load()
		}
		return nil, nil
	}, st)
	v := &view{View: g, rt: rt}
	v.inputs = rt.inputs.NewSet(g, v, &v.tasks)
	v.setIndexes(def)
	return v, err
}

// compareViews orders views so that each follows those that it reads.
func compareViews(a, b *view) int { return graph.Compare(a.View, b.View) }

// markFailed stops the view on this node; the first reason stays.
func (v *view) markFailed(err error) bool {
	reason := err.Error()
	if e := (*fault.Error)(nil); errors.As(err, &e) && e.Kind == fault.TooLarge && e.SQLState != "" {
		v.exceeded.CompareAndSwap(nil, e)
	}
	return v.failed.CompareAndSwap(nil, &reason)
}

// runs tells whether the view should run here: it hasn't failed, and isn't about to begin anew.
func (v *view) runs() bool { return v.failed.Load() == nil && !v.restarting.Load() }

const maxTick = progress.MaxTick

// Failed implements source.Owner.
func (v *view) Failed() bool { return v.failed.Load() != nil }

// Fail implements source.Owner.
func (v *view) Fail(err error) { v.rt.failView(v, err) }

// Restart implements source.Owner.
func (v *view) Restart() { v.rt.wantRestart(v) }

// Watched implements source.Owner.
func (v *view) Watched() bool { return v.watchers.any() }
