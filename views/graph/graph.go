package graph

import (
	"cmp"
	"slices"

	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/plan/timing"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/datagen"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/ring"
	"github.com/millrace/millrace/views/store"
)

// Source describes the sending side of an exchange. It reads a log or a stage's output in its own partition, runs stateless operators,
// and splits the result.
type Source struct {
	View  *View
	Index int // in View.Sources
	Stage int // the stage of the plan that it runs entirely, or -1
	Owner int // the stage to which its work is attributed

	Log        *Log         // nil: it reads a stage's output
	From       *Target      // that stage
	InputView  ids.StreamID // the view of From; 0: this view
	InputStage int          // the index of From, if InputView is 0
	Columns    []string     // that it reads of InputView
	upStreams  []*Log       // that InputView reads

	Ops        []plan.Op // nil: rows are sent as they are read
	Leaf       int       // the operator at which rows enter
	Schema     record.Schema
	AppendOnly bool           // it sends no retractions
	Exchange   *plan.Exchange // nil: see LocalTarget and PlacementColumns
	route      route
	Slots      Slots    // the partitions in which it runs
	Consumers  []*Input // the inputs that read it
	Probed     bool     // its only reader looks up the rows, and needs only their changes
}

// StoredIn returns the stream whose log holds the records. It differs from ID if the stream only declares columns over another one.
func (l *Log) StoredIn() ids.StreamID { return cmp.Or(ids.StreamID(l.Stream.Log), l.ID) }

// Compacted reports whether the log belongs to a table, so that later records supersede the removed ones.
func (l *Log) Compacted() bool { return len(l.Stream.PrimaryKey) > 0 }

// Log is a stream's log as a source reads it.
type Log struct {
	Stream         *streamv1.Stream
	ID             ids.StreamID // 0: an empty log, which provides only closed ticks
	born           ids.Tick     // created_tick of the stream
	layout         ring.Topic
	Columns        []string
	TimesOnly      bool // only event times are read
	NeedsPastTimes bool // event times from before the view's creation matter
	OwnTable       bool // the view stores the rows of this log's table
	Table          bool // the last column is the offset, which orders the records of a table's row
}

// Target is a stage that keeps state. It is immutable.
type Target struct {
	View          *View
	Index         int  // in the plan's stages
	Last          bool // its output is the view
	Ops           []plan.Op
	Holds         []plan.Hold // by operator
	Inputs        []*Input    // in the order in which a backfill consumes them
	Probes        []*Probe
	Schema        record.Schema
	AppendOnly    bool // its output has no retractions
	Upserts       bool // it turns a table's log into rows
	Codec         *store.Codec
	Derived       bool // it reads a stage's output, so an interrupted backfill must restart
	HasLocalInput bool // its partitions cannot share their feeds
	levels        bool // not all inputs are of one level
	marks         []markPlan
	causes        causes
}

// Input is an input of a target. It provides rows, or only event times.
type Input struct {
	Source    *Source
	Leaf      int  // the operator that receives the rows; -1: only positions are needed
	Local     bool // a target reads only the partitions whose LocalTarget it is
	Span      int  // the input is read in so many of the source's slots, from the first
	Colocated bool // each target reads only its own partition
	Level     int  // a backfill completes all inputs of lower levels first
	Consumer  int  // its index in Source.Consumers
}

// markPlan says by which input a stage learns of a stream's event times.
type markPlan struct {
	stream   *Log
	input    int
	versions bool // see versionStreams
}

// grapher cuts a plan into sources and targets.
type grapher struct {
	v       *View
	sources map[int]*Source // by the plan's stage
	find    func(ids.StreamID) (*Log, error)
	views   Lookup
	appends []bool // by the plan's stage: see plan.Plan.AppendOnly
}

func (g *grapher) compile() error {
	v, n := g.v, len(g.v.Plan.Stages)
	if n == 0 || n > plan.MaxViewStages {
		return fault.New(fault.Unsupported, "view %q has %d stages, but the limit is %d", v.Name, n, plan.MaxViewStages)
	}
	g.appends = v.Plan.AppendOnly()
	for i := range v.Plan.Stages {
		s := &v.Plan.Stages[i]
		if len(s.Ops) == 0 {
			return fault.New(fault.Corrupted, "stage %d of view %q is empty", i, v.Name)
		}
		last := i == n-1
		if !last && (s.Exchange == nil || s.Exchange.Gather) {
			return fault.New(fault.Corrupted, "view %q: stage %d has no exchange between partitions", v.Name, i)
		}
		// A stage reads earlier ones only, whose sources are there by now.
		var err error
		switch scan := onlyScan(s); {
		case s.Relay && !last:
			g.sources[i], err = g.relay(i, s)
		case scan >= 0 && !last:
			g.sources[i], err = g.scan(s.Ops, scan, s.Exchange, g.appends[i])
		default:
			err = g.target(i, s, last)
		}
		if src := g.sources[i]; src != nil && err == nil {
			src.Stage, src.Owner = i, i
		}
		if err != nil {
			return err
		}
	}
	v.timing = timing.Of(v.Plan, g.timingOf)
	for _, t := range v.Targets {
		t.Holds = v.timing.Holds[t.Index]
	}
	return nil
}

// timingOf describes the event time of a relation that the view reads, which scan has found before.
func (g *grapher) timingOf(scan *plan.Scan) timing.Input {
	if scan.Kind == plan.ScanView {
		up, _ := g.views(ids.StreamID(scan.Object))
		return timing.Input{View: up.timing}
	}
	l, _ := g.find(ids.StreamID(scan.Object))
	return timing.Input{EventTime: l.Stream.WatermarkColumn, Ties: formats.OriginalDelay(l.Stream) == 0}
}

// onlyScan returns the scan of a stage that a source can run, or -1.
func onlyScan(s *plan.Stage) int {
	found := -1
	for i := range s.Ops {
		if !s.Ops[i].Stateless() {
			return -1
		}
		if s.Ops[i].Kind == plan.OpScan {
			if found >= 0 {
				return -1
			}
			found = i
		}
	}
	return found
}

// scan makes a source of a scan and the operators above it, if any.
func (g *grapher) scan(ops []plan.Op, at int, x *plan.Exchange, appends bool) (*Source, error) {
	v, scan := g.v, ops[at].Scan
	if scan == nil {
		return nil, fault.New(fault.Corrupted, "view %q has a scan without a relation", v.Name)
	}
	s := &Source{View: v, Stage: -1, Leaf: at, Schema: ops[at].Schema, Exchange: x, AppendOnly: appends}
	if len(ops) > 1 {
		s.Ops, s.Schema = ops, ops[len(ops)-1].Schema
	}
	if x != nil && x.Local {
		s.Exchange = nil
	}
	switch scan.Kind {
	case plan.ScanStream:
		l, err := g.find(ids.StreamID(scan.Object))
		if err != nil {
			return nil, err
		}
		l.Columns, l.Table = scan.Columns, scan.Table && slices.Index(scan.Columns, plan.ColOffset) == len(scan.Columns)-1
		s.Log = l
		if _, err := datagen.NewDecoder(l.Stream, l.Columns); err != nil {
			return nil, err
		}
		for i := range ops {
			l.NeedsPastTimes = l.NeedsPastTimes || ops[i].Tumble != nil && ops[i].Tumble.Watermark >= 0
		}
		l.NeedsPastTimes = l.NeedsPastTimes || slices.Contains(l.Columns, plan.ColWatermark)
	case plan.ScanView:
		up, failure := g.views(ids.StreamID(scan.Object))
		switch {
		case up == nil:
			return nil, fault.New(fault.NotFound, "view %q reads view %q, which does not exist", v.Name, scan.Name)
		case failure != nil:
			return nil, fault.New(fault.Conflict, "view %q reads view %q, which has failed: %s", v.Name, up.Name, *failure)
		}
		s.From, s.InputView, s.Columns = up.Last(), up.ID, scan.Columns
		if _, err := s.ColumnsOf(up.Codec.Schema()); err != nil {
			return nil, err
		}
		if s.Exchange == nil {
			s.route = v.routeFrom(up)
		}
		s.upStreams = up.Streams
		v.addStreams(up.Streams)
	default:
		return nil, fault.New(fault.Unsupported, "view %q scans %s %q, but a view can read only streams and views", v.Name, scan.Kind, scan.Name)
	}
	if s.Log != nil {
		v.addStreams([]*Log{s.Log})
	}
	g.add(s)
	if s.Ops == nil {
		return s, nil
	}
	// Only to see that it compiles, before anything runs: each partition's source makes its own.
	_, err := dataflow.New(s.Ops, operator.Env{Mode: dataflow.Live})
	return s, err
}

// relay makes a source of a stage that only passes on what another one puts out.
func (g *grapher) relay(index int, s *plan.Stage) (*Source, error) {
	leaf := slices.IndexFunc(s.Ops, func(op plan.Op) bool { return op.Kind == plan.OpInput })
	for i := range s.Ops {
		if i != leaf && (!s.Ops[i].Stateless() || s.Ops[i].Kind == plan.OpScan) {
			leaf = -1
			break
		}
	}
	if leaf < 0 || s.Ops[leaf].Input == nil {
		return nil, fault.New(fault.Corrupted, "the stored plan of view %q is invalid: stage %d does not read the output of an earlier stage", g.v.Name, index)
	}
	from := s.Ops[leaf].Input.Stage
	if g.v.TargetOf(from) == nil || !g.v.Plan.Stages[from].Exchange.Local {
		return nil, fault.New(fault.Corrupted, "view %q: stage %d is a relay, but its rows change partitions", g.v.Name, index)
	}
	out := &Source{View: g.v, From: g.v.TargetOf(from), InputStage: from, Leaf: leaf, Schema: s.Ops[len(s.Ops)-1].Schema, Exchange: s.Exchange, AppendOnly: g.appends[index]}
	if s.Exchange.Local {
		out.Exchange = nil
	}
	g.add(out)
	if len(s.Ops) == 1 {
		return out, nil
	}
	out.Ops = s.Ops
	_, err := dataflow.New(out.Ops, operator.Env{Mode: dataflow.Live})
	return out, err
}

func (g *grapher) add(s *Source) {
	s.Index = len(g.v.Sources)
	g.v.Sources = append(g.v.Sources, s)
}

// ColumnsOf returns the index in schema of each of Columns, or -1 for plan.ColTick and plan.ColArrival.
func (s *Source) ColumnsOf(schema record.Schema) ([]int, error) {
	out := make([]int, len(s.Columns))
	for i, name := range s.Columns {
		if out[i] = schema.Index(name); out[i] < 0 && !(s.From.Codec.Appended() && (name == plan.ColTick || name == plan.ColArrival)) {
			return nil, fault.New(fault.NotFound, "view %q reads column %q, which does not exist in view %d", s.View.Name, name, s.InputView)
		}
	}
	return out, nil
}

// Pick returns the columns of d that ColumnsOf has found. The rows appeared at ticks, or all at tick if that is empty.
func (s *Source) Pick(d *record.Delta, columns []int, ticks []int64, tick ids.Tick) *record.Delta {
	out := &record.Delta{N: d.N, Weights: d.Weights, Cols: make([]record.Column, len(columns))}
	for i, c := range columns {
		if c >= 0 {
			out.Cols[i] = d.Cols[c]
			continue
		}
		if len(ticks) == 0 {
			ticks = slices.Repeat([]int64{int64(tick)}, d.N)
		}
		out.Cols[i] = record.Column{Type: record.TimestampTZ, N: d.N, Ints: slices.Clone(ticks)}
		if s.Columns[i] == plan.ColTick {
			out.Cols[i].Type = record.BigInt
		}
	}
	return out
}

// target makes a stage with state and the sources that it needs besides those of earlier stages.
func (g *grapher) target(index int, s *plan.Stage, last bool) error {
	v := g.v
	t := &Target{View: v, Index: index, Last: last, Ops: s.Ops, Schema: s.Ops[len(s.Ops)-1].Schema, AppendOnly: g.appends[index]}
	t.Codec = store.NewStageCodec(t.Schema)
	if last {
		t.Codec, t.Schema = v.Codec, t.Schema[:min(len(t.Schema), len(v.Plan.Output))] // readers do not get the column for a retention
	}
	t.Upserts = slices.ContainsFunc(s.Ops, func(op plan.Op) bool { return op.Kind == plan.OpUpsert })
	levels := levelsOf(v.Plan, s.Ops)
	marks := false
	for i := range s.Ops {
		op := &s.Ops[i]
		marks = marks || op.UsesMarks()
		var src *Source
		var err error
		switch op.Kind {
		case plan.OpScan:
			if src, err = g.scan(s.Ops[i:i+1], 0, nil, false); src != nil {
				src.Owner = index
			}
		case plan.OpInput:
			if op.Input == nil || op.Input.Stage < 0 || op.Input.Stage >= index {
				return fault.New(fault.Corrupted, "view %q: stage %d reads a stage that does not precede it", v.Name, index)
			}
			src = g.sourceOf(op.Input.Stage)
		default:
			continue
		}
		if err != nil {
			return err
		}
		t.Inputs = append(t.Inputs, &Input{Source: src, Leaf: i, Level: levels[i]})
	}
	slices.SortStableFunc(t.Inputs, func(a, b *Input) int { return a.Level - b.Level })
	for _, in := range t.Inputs {
		in.Local = in.Source.local()
		t.Derived = t.Derived || in.Source.Log == nil
		t.levels = t.levels || in.Level != t.Inputs[0].Level
	}
	if marks {
		g.addMarks(t)
	}
	if len(t.Inputs) == 0 || slices.ContainsFunc(t.Inputs, (*Input).missesTargets) { // nothing else would tell each target of ticks
		t.Inputs = append(t.Inputs, &Input{Source: g.clock(index), Leaf: -1, Local: true})
	}
	for _, in := range t.Inputs { // numbered last: marks and the clock are consumers too
		in.Consumer = len(in.Source.Consumers)
		in.Source.Consumers = append(in.Source.Consumers, in)
		t.HasLocalInput = t.HasLocalInput || in.Local
		in.setSpan()
	}
	if err := t.findProbes(); err != nil {
		return err
	}
	t.causes = causesOf(t)
	v.Targets = append(v.Targets, t)
	_, err := dataflow.New(t.Ops, operator.Env{Mode: dataflow.Live})
	return err
}

// sourceOf returns the source that sends what a stage puts out.
func (g *grapher) sourceOf(stage int) *Source {
	if s := g.sources[stage]; s != nil {
		return s
	}
	st := &g.v.Plan.Stages[stage]
	s := &Source{View: g.v, Stage: -1, Owner: stage, From: g.v.TargetOf(stage), InputStage: stage, Schema: st.Ops[len(st.Ops)-1].Schema, Exchange: st.Exchange}
	if s.Exchange.Local {
		s.Exchange = nil
	}
	g.sources[stage] = s
	g.add(s)
	return s
}

// addMarks gives a stage the event times of all streams that its rows come from: from the inputs that read their logs
// in all partitions, else from sources that bring nothing else.
func (g *grapher) addMarks(t *Target) {
	versions := t.versionStreams()
	for _, stream := range g.v.streamsOf(t) {
		if stream.Stream.WatermarkColumn == "" {
			continue
		}
		found := -1
		for i, in := range t.Inputs {
			if l := in.Source.Log; l != nil && l.ID == stream.ID {
				found = i
				in.Local = false // its rows still follow the route
				break
			}
		}
		if found < 0 {
			found = len(t.Inputs)
			t.Inputs = append(t.Inputs, &Input{Source: g.marksOf(stream, t.Index), Leaf: -1})
		}
		l := t.Inputs[found].Source.Log
		l.NeedsPastTimes = true
		t.marks = append(t.marks, markPlan{l, found, slices.ContainsFunc(versions, func(v *Log) bool { return v.ID == l.ID })})
	}
}

// marksOf returns a source of a stream's event times: one that reads the stream anyway, if there is any.
func (g *grapher) marksOf(stream *Log, stage int) *Source {
	for _, s := range g.v.Sources {
		if s.Log != nil && s.Log.ID == stream.ID {
			return s
		}
	}
	s := &Source{View: g.v, Stage: -1, Owner: stage, Log: &Log{Stream: stream.Stream, ID: stream.ID, born: stream.born, layout: stream.layout, TimesOnly: true, NeedsPastTimes: true}}
	g.add(s)
	return s
}

// clock is the source of a stage that reads nothing: the log of no stream, which is complete as far as the partition
// has closed.
func (g *grapher) clock(stage int) *Source {
	s := &Source{View: g.v, Stage: -1, Owner: stage, Log: &Log{Stream: &streamv1.Stream{Format: "json"}, TimesOnly: true}}
	g.add(s)
	return s
}

// ResumesBackfill reports whether an interrupted backfill can continue from its stored positions.
func (t *Target) ResumesBackfill() bool { return !t.Derived && t.View.Inherits == nil }

// ReadsViews reports whether an input of the stage is the output of another view.
func (t *Target) ReadsViews() bool {
	return slices.ContainsFunc(t.Inputs, func(in *Input) bool { return in.Source.InputView != 0 })
}
