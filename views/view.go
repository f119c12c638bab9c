package views

import (
	"bytes"
	"cmp"
	"errors"
	"sync/atomic"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/views/progress"
	"github.com/millrace/millrace/views/scheduler"
	"github.com/millrace/millrace/views/store"
)

// view is a materialized view's definition, compiled. The fields up to partitions are immutable.
type view struct {
	id       ids.StreamID
	name     string
	def      *internalv1.ViewDef
	plan     *plan.Plan
	created  ids.Tick // everything up to it is one step
	startNow bool
	addedAt  uint64   // the index of the cluster state with which this node learned of the view
	start    ids.Tick // the backfill ignores records up to this tick; set when a view with start = 'now' has been rebuilt

	sources    []*sourcePlan
	targets    []*targetPlan // in the order of the plan; the last is the view's
	streams    []*logPlan    // that it reads, also by way of other views
	uses       []ids.StreamID
	codec      *store.Codec
	depth      int             // above that of all views that it reads
	home       ids.PartitionID // runs the stages without a key
	partitions int             // its width

	pending   atomic.Bool // it is the wider copy of a view that it has not replaced yet
	switching atomic.Bool // a view that it reads is being widened

	failed     atomic.Pointer[string]      // why it stopped on this node
	exceeded   atomic.Pointer[fault.Error] // the limit of an operator, if that is why
	indexes    atomic.Pointer[[]store.Index]
	restarting atomic.Bool // somebody was asked to let it begin anew

	lastBulk atomic.Uint64 // for a table, the commit tick of the bulk transaction that a source on this node has read last

	tasks scheduler.Group // that wait

	watchers watchers

	deferredTo ids.Tick // see Runtime.Deferred; guarded by the mu of the runtime's deferredSources

	errors, late atomic.Int64 // counted here since the view runs in this process
}

// fail stops the view on this node; the first reason stays.
func (v *view) fail(err error) bool {
	reason := err.Error()
	if e := (*fault.Error)(nil); errors.As(err, &e) && e.Kind == fault.TooLarge && e.SQLState != "" {
		v.exceeded.CompareAndSwap(nil, e)
	}
	return v.failed.CompareAndSwap(nil, &reason)
}

// runs tells whether the view should run here: it hasn't failed, and isn't about to begin anew.
func (v *view) runs() bool { return v.failed.Load() == nil && !v.restarting.Load() }

// same tells whether def is what the view was compiled from.
func (v *view) same(def *internalv1.ViewDef) bool {
	return v.def == def || v.def.CreatedTick == def.CreatedTick && v.def.StartNow == def.StartNow && bytes.Equal(v.def.Plan, def.Plan)
}

// compileView checks the plan and cuts it into sources and targets. It finds out what can't be run before anything does.
func compileView(def *internalv1.ViewDef, streams map[ids.StreamID]*internalv1.StreamDef, views map[ids.StreamID]*view, st *internalv1.ClusterState) (*view, error) {
	v := &view{
		id: ids.StreamID(def.Id), name: def.Name, def: def, created: ids.Tick(def.CreatedTick), startNow: def.StartNow && def.StartTick == 0,
		start: ids.Tick(def.StartTick), partitions: catalog.ViewWidth(st, def), home: ids.PartitionID(def.KeylessPartition), plan: &plan.Plan{},
	}
	p, err := PlanOf(def, streams)
	if err != nil {
		return v, err
	}
	v.plan = p
	v.uses = scannedViews(p)
	for _, id := range v.uses {
		if up := views[id]; up != nil {
			v.depth = max(v.depth, up.depth+1)
		}
	}
	v.codec = store.NewCodec(p)
	v.setIndexes(def)
	g := &grapher{v: v, sources: map[int]*sourcePlan{}, views: views, find: func(id ids.StreamID) (*logPlan, error) {
		s := streams[id]
		if s == nil {
			return nil, fault.New(fault.NotFound, "view %q reads stream %d, which does not exist", def.Name, id)
		}
		l := &logPlan{stream: formats.SchemaAsOf(s.Stream, catalog.PlannedTick(def)), id: id, born: ids.Tick(s.CreatedTick), layout: catalog.Layout(st, s.Stream)}
		if def.Table == uint64(id) {
			l.stream = formats.SchemaAt(s.Stream, def.Schema)
		}
		return l, nil
	}}
	return v, g.compile()
}

// compareViews orders views so that each follows those that it reads.
func compareViews(a, b *view) int {
	return cmp.Or(cmp.Compare(a.depth, b.depth), cmp.Compare(a.id, b.id))
}

// streamsByID indexes the streams of a state.
func streamsByID(st *internalv1.ClusterState) map[ids.StreamID]*internalv1.StreamDef {
	streams := make(map[ids.StreamID]*internalv1.StreamDef, len(st.Streams))
	for _, s := range st.Streams {
		streams[ids.StreamID(s.Stream.Id)] = s
	}
	return streams
}

// scannedViews returns the views that a plan reads.
func scannedViews(p *plan.Plan) []ids.StreamID {
	var out []ids.StreamID
	for i := range p.Stages {
		for _, op := range p.Stages[i].Ops {
			if op.Scan != nil && op.Scan.Kind == plan.ScanView {
				out = append(out, ids.StreamID(op.Scan.Object))
			}
		}
	}
	return out
}

// addStreams notes that the view reads streams.
func (v *view) addStreams(more []*logPlan) {
	v.streams = addStreams(v.streams, more)
}

func addStreams(list, more []*logPlan) []*logPlan {
next:
	for _, l := range more {
		for _, have := range list {
			if have.id == l.id {
				continue next
			}
		}
		list = append(list, l)
	}
	return list
}

// streamsOf returns the streams that a target's rows come from.
func (v *view) streamsOf(t *targetPlan) []*logPlan {
	var out []*logPlan
	for _, in := range t.inputs {
		s := in.source
		switch {
		case s.log != nil:
			out = addStreams(out, []*logPlan{s.log})
		case s.upView != 0:
			out = addStreams(out, s.upStreams)
		default:
			out = addStreams(out, v.streamsOf(v.targetOf(s.upStage)))
		}
	}
	return out
}

// keyed tells whether rows are found by their keys.
func (v *view) keyed() bool {
	_, ok := v.codec.Keyed()
	return ok
}

// hasKey tells whether so many columns are the whole key of a row.
func (v *view) hasKey(columns int) bool {
	n, ok := v.codec.Keyed()
	return ok && columns == n
}

// targetOf returns the target of a stage of the plan.
func (v *view) targetOf(stage int) *targetPlan {
	for _, t := range v.targets {
		if t.index == stage {
			return t
		}
	}
	return nil
}

// last is the stage whose output is the view.
func (v *view) last() *targetPlan { return v.targets[len(v.targets)-1] }

const maxTick = progress.MaxTick
