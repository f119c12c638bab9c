package graph

import (
	"bytes"
	"cmp"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/dataflow/inherit"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/plan/timing"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/views/store"
)

// View is the compiled definition of a materialized view, or of a table's rows.
type View struct {
	ID       ids.StreamID
	Name     string
	Def      *internalv1.ViewDef
	Plan     *plan.Plan
	Created  ids.Tick // the backfill covers all input up to this tick
	StartNow bool     // records up to Created count only for the watermark
	Start    ids.Tick // the backfill ignores records up to this tick; set when a view with start = 'now' has been rebuilt

	// The following describe what the view has taken over from one that it has replaced; see ViewDef.inheritance.
	Predecessor    ids.StreamID
	Inherits       inherit.Steps // nil: nothing
	Origin         ids.StreamID  // see catalog.Origin
	Ancestor       ids.StreamID  // see catalog.Ancestor
	Irreproducible bool

	Selection *inherit.Selection // the keys that a pending replacement or a patch computes again; nil otherwise
	Patch     bool               // see catalog.IsPatch
	Patched   ids.Tick           // the last tick at which the view takes over the state of a patch; 0: none

	Sources    []*Source
	Targets    []*Target      // in the order of the plan; the last is the view's
	Streams    []*Log         // that it reads, also through other views
	Uses       []ids.StreamID // the views that it reads directly
	Codec      *store.Codec
	timing     *timing.View
	depth      int      // above that of all views that it reads
	Keyless    ids.Slot // runs the stages without a key
	Partitions int      // its width
	Slots      Slots
}

// CompiledFrom reports whether def has the view's plan and starting point.
func (v *View) CompiledFrom(def *internalv1.ViewDef) bool {
	return v.Def == def || v.Def.CreatedTick == def.CreatedTick && v.Def.StartNow == def.StartNow && bytes.Equal(v.Def.Plan, def.Plan)
}

// Compile validates a view's plan and divides it into sources and targets. With an error it returns an incomplete view, which must not be
// run.
func Compile(def *internalv1.ViewDef, streams map[ids.StreamID]*internalv1.StreamDef, views Lookup, st *internalv1.ClusterState) (*View, error) {
	v := &View{
		ID: ids.StreamID(def.Id), Name: def.Name, Def: def, Created: ids.Tick(def.CreatedTick), StartNow: def.StartNow && def.StartTick == 0,
		Start: ids.Tick(def.StartTick), Partitions: catalog.ViewWidth(st, def), Slots: catalog.ViewPartitions(st, def), Keyless: ids.Slot(def.KeylessPartition), Plan: &plan.Plan{},
		Predecessor: ids.StreamID(def.Inheritance.GetFrom()), Origin: ids.StreamID(catalog.Origin(def)), Ancestor: ids.StreamID(catalog.Ancestor(def)),
	}
	if v.Patch = catalog.IsPatch(def); !v.Patch { // these fields of a patch describe its view
		v.Irreproducible, v.Patched = def.Inheritance.GetIrreproducible(), ids.Tick(def.PatchedTick)
	}
	p, err := PlanOf(def, streams)
	if err != nil {
		return v, err
	}
	v.Plan = p
	if v.Inherits, err = inherit.Unmarshal(def.Inheritance.GetSteps()); err != nil || v.Inherits != nil && len(v.Inherits) != len(p.Stages) {
		return v, fault.New(fault.Corrupted, "the steps by which view %q takes over its state do not fit its plan", def.Name)
	}
	if v.Selection, err = inherit.UnmarshalSelection(def.Inheritance.GetSelection()); err != nil {
		return v, fault.Wrap(fault.Corrupted, err, "the keys that view %q computes again", def.Name)
	}
	v.Uses = scannedViews(p)
	for _, id := range v.Uses {
		if up, _ := views(id); up != nil {
			v.depth = max(v.depth, up.depth+1)
		}
	}
	v.Codec = store.NewCodec(p)
	g := &grapher{v: v, sources: map[int]*Source{}, views: views, find: func(id ids.StreamID) (*Log, error) {
		s := streams[id]
		if s == nil {
			return nil, fault.New(fault.NotFound, "view %q reads stream %d, which does not exist", def.Name, id)
		}
		l := &Log{Stream: formats.SchemaAsOf(s.Stream, catalog.PlannedTick(def)), ID: id, born: ids.Tick(s.CreatedTick), layout: catalog.Layout(st, s.Stream)}
		if def.Table == uint64(id) {
			l.Stream, l.OwnTable = formats.SchemaAt(s.Stream, def.Schema), true
		}
		return l, nil
	}}
	return v, g.compile()
}

// Compare orders views so that each follows those that it reads.
func Compare(a, b *View) int {
	return cmp.Or(cmp.Compare(a.depth, b.depth), cmp.Compare(a.ID, b.ID))
}

// StreamsByID indexes the streams of a state.
func StreamsByID(st *internalv1.ClusterState) map[ids.StreamID]*internalv1.StreamDef {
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
func (v *View) addStreams(more []*Log) {
	v.Streams = addStreams(v.Streams, more)
}

func addStreams(list, more []*Log) []*Log {
next:
	for _, l := range more {
		for _, have := range list {
			if have.ID == l.ID {
				continue next
			}
		}
		list = append(list, l)
	}
	return list
}

// streamsOf returns the streams that a target's rows come from.
func (v *View) streamsOf(t *Target) []*Log {
	var out []*Log
	for _, in := range t.Inputs {
		s := in.Source
		switch {
		case s.Log != nil:
			out = addStreams(out, []*Log{s.Log})
		case s.InputView != 0:
			out = addStreams(out, s.upStreams)
		default:
			out = addStreams(out, v.streamsOf(v.TargetOf(s.InputStage)))
		}
	}
	return out
}

// Keyed reports whether rows can be looked up by key.
func (v *View) Keyed() bool {
	_, ok := v.Codec.Keyed()
	return ok
}

// HasKey reports whether the key consists of exactly this number of columns.
func (v *View) HasKey(columns int) bool {
	n, ok := v.Codec.Keyed()
	return ok && columns == n
}

// TargetOf returns the target of a stage of the plan.
func (v *View) TargetOf(stage int) *Target {
	for _, t := range v.Targets {
		if t.Index == stage {
			return t
		}
	}
	return nil
}

// Last is the stage whose output is the view.
func (v *View) Last() *Target { return v.Targets[len(v.Targets)-1] }

// Lookup returns a view that is already compiled, or nil. failure is not nil if that view has failed, and gives the reason.
type Lookup func(id ids.StreamID) (v *View, failure *string)
