// Package replay computes views from their logs tick by tick, as if they had existed all along.
//
// It runs the same plans, operators and watermark rules as package views, but in one goroutine, with one partition for each stage and all state in
// memory. The views and tables below a view are computed too. It stores nothing, and changes nothing in the cluster.
package replay

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/resource"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/views/graph"
	"github.com/millrace/millrace/views/progress"
)

// Config is the input and the limits of a replay.
type Config struct {
	// Since is the tick up to which the records of streams are ignored; 0: none are. Until is the last tick.
	Since, Until ids.Tick
	// FirstNewID is the lowest ID of the objects that are only planned. Their logs are empty.
	FirstNewID uint64
	// Read is logreader.Reader.Piece.
	Read func(*internalv1.RecordsRequest) (batches []*internalv1.RecordsResponse, next uint64, err error)
	Avro formats.AvroSource
	// Hold is called often with the memory in use, in bytes. Its error ends the replay.
	Hold  func(bytes int64) error
	Meter *resource.Meter
}

// Replay is a set of views that are computed together.
type Replay struct {
	cfg    Config
	views  map[ids.StreamID]*View
	stages []*stage // each after its inputs
	logs   []*log
	done   ids.Tick

	stateBytes, tickBytes int64

	// Start is the tick at which the views are taken to be created, and Records the number of records read. Run sets both.
	Start   ids.Tick
	Records int64
	// Compacted has the tables whose logs lack some of their earlier versions of rows.
	Compacted map[string]bool
	// Forgotten has the continued views whose definition up to a tick is no longer available. A later one is applied instead.
	Forgotten map[string]ids.Tick
}

// View is one view of a replay.
type View struct {
	*graph.View
	// OnChange, unless it is nil, receives the change of each tick, which is valid only during the call. A retention removes no rows.
	OnChange func(ids.Tick, *record.Delta) error
	// Counts has the rows that were late or have failed.
	Counts dataflow.Counts

	stages []*stage
	version
}

// New returns a replay without views.
func New(cfg Config) *Replay {
	return &Replay{cfg: cfg, views: map[ids.StreamID]*View{}, Compacted: map[string]bool{}, Forgotten: map[string]ids.Tick{}}
}

// Add adds a view of a state, and all that it reads. Equal IDs in the states of several calls must denote the same view.
func (r *Replay) Add(st *internalv1.ClusterState, id ids.StreamID) (*View, error) {
	streams := graph.StreamsByID(st)
	for _, input := range depgraph.Of(st).InputsFirst([]uint64{uint64(id)}) {
		at := slices.IndexFunc(st.Views, func(v *internalv1.ViewDef) bool { return v.Id == input })
		if at < 0 || r.views[ids.StreamID(input)] != nil {
			continue
		}
		def := proto.CloneOf(st.Views[at])
		if def.Partitions, def.Slots, def.KeylessPartition = 1, nil, 0; def.Widening != nil {
			def.Widening.Watermarks = nil // they belong to the time of the widening
		}
		compiled, err := graph.Compile(def, streams, r.lookup, st)
		if err != nil {
			return nil, err
		}
		r.views[compiled.ID] = &View{View: compiled}
		versions, err := r.versionsOf(r.views[compiled.ID], streams, st)
		for i := 0; i < len(versions) && err == nil; i++ {
			err = r.addView(versions[i], streams)
		}
		if err != nil {
			return nil, err
		}
	}
	return r.views[id], nil
}

func (r *Replay) lookup(id ids.StreamID) (*graph.View, *string) {
	if v := r.views[id]; v != nil {
		return v.View, nil
	}
	return nil, nil
}

func (r *Replay) addView(v *View, streams map[ids.StreamID]*internalv1.StreamDef) error {
	sources := make([]*source, len(v.Sources))
	for i, p := range v.Sources {
		var err error
		if sources[i], err = r.newSource(v, p); err != nil {
			return err
		}
	}
	for _, p := range v.Targets {
		if err := r.addStage(v, p, sources); err != nil {
			return err
		}
	}
	for _, s := range sources {
		if s.Log == nil {
			from := r.stages[slices.IndexFunc(r.stages, func(t *stage) bool { return t.Target == s.From })]
			from.readers = append(from.readers, s)
		} else if def := streams[s.Log.ID]; def != nil {
			if err := r.addScans(s, def, streams[s.Log.StoredIn()]); err != nil {
				return err
			}
		}
	}
	return nil
}

// Run computes the views up to Config.Until.
func (r *Replay) Run() error {
	if err := r.openLogs(); err != nil {
		return err
	}
	r.startVersions()
	for tick := r.Start; tick <= r.cfg.Until; tick = r.nextBatchTick() {
		if err := r.passTime(tick - 1); err != nil {
			return err
		}
		for _, l := range r.logs {
			if err := r.feed(l, tick); err != nil {
				return err
			}
		}
		for _, t := range r.stages {
			t.stepClock(tick, r.done == 0)
		}
		if err := r.endTick(tick); err != nil {
			return err
		}
	}
	return r.passTime(r.cfg.Until)
}

// passTime ends the ticks up to a limit in which timers or watermarks change a view. No log has records in them.
func (r *Replay) passTime(limit ids.Tick) error {
	for r.done != 0 && r.done < limit {
		next := progress.MaxTick
		for _, t := range r.stages {
			t.stepClock(limit, false)
			if next = min(next, t.timer(r.done)); len(t.steps) > 0 {
				next = min(next, t.steps[0].Tick)
			}
		}
		if next > limit {
			break
		}
		if err := r.endTick(max(next, r.done+1)); err != nil {
			return err
		}
	}
	return nil
}

func (r *Replay) endTick(tick ids.Tick) error {
	for _, t := range r.stages {
		if err := t.endTick(tick, r.done); err != nil {
			return err
		}
	}
	r.done, r.tickBytes = tick, 0
	return r.watch(0)
}

// watch implements operator.Env.Watch.
func (r *Replay) watch(more int64) error {
	r.tickBytes += more
	return r.cfg.Hold(r.stateBytes + r.tickBytes)
}

func (r *Replay) env(state opstate.State, appendOnly bool) operator.Env {
	return operator.Env{Mode: dataflow.Live, State: state, AppendOnly: appendOnly, Watch: r.watch, Meter: func() *resource.Meter { return r.cfg.Meter }}
}
