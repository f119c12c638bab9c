package views

import (
	"cmp"
	"slices"

	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/datagen"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/ring"
	"github.com/millrace/millrace/views/store"
)

// sourcePlan is what runs at the sending side of an exchange: it reads the log of a stream, or the output of a stage
// (an earlier one of its view, or another view's last one) in the same partition, runs operators without state over it
// and splits the result. It is immutable.
type sourcePlan struct {
	view  *view
	index int // of the view's sources
	stage int // of the plan, all of which it is; -1: it is a scan within one, or sends what one puts out
	owner int // the stage of the plan whose work it does

	log       *logPlan    // nil: it reads a stage's output
	from      *targetPlan // that stage
	upView    ids.StreamID
	upStage   int        // of this view, when upView is 0
	columns   []string   // of upView, by name
	upStreams []*logPlan // that upView reads

	ops       []plan.Op // nil: rows are handed over as they are read
	leaf      int       // of ops: where rows enter
	schema    record.Schema
	appends   bool           // no row that it sends is ever taken back
	exchange  *plan.Exchange // nil: rows follow route
	route     route
	span      int          // it runs in the partitions below this number
	consumers []*inputPlan // who reads it

	// Only these parts change.
	desks desks
}

// truncated reports whether a log's first records may be removed. ALTER and TRUNCATE can make that true after the view was compiled.
func (rt *Runtime) truncated(l *logPlan) bool {
	trimmed := func(s *millracev1.Stream) bool {
		return s.GetRetentionUs() > 0 || s.GetRetentionBytes() > 0 || s.GetTruncated()
	}
	streams := rt.decoded.streams.Load()
	return l.compacted() || l.stream.Log != 0 || trimmed(l.stream) || streams != nil && trimmed((*streams)[l.id])
}

// log returns the id of the stream whose log has the records: another one's, where this one only gives them columns of its own.
func (l *logPlan) log() ids.StreamID { return cmp.Or(ids.StreamID(l.stream.Log), l.id) }

// compacted tells whether the log is a table's: of what was removed, the rows are told by later records.
func (l *logPlan) compacted() bool { return len(l.stream.PrimaryKey) > 0 }

// logPlan is a stream's log as a source reads it.
type logPlan struct {
	stream  *millracev1.Stream
	id      ids.StreamID
	born    ids.Tick // created_tick of the stream
	layout  ring.Topic
	columns []string
	marks   bool // no rows are wanted of it, only event times
	events  bool // event times before the view began matter
	table   bool // the last column is the offset, which orders the records of a table's row
}

// targetPlan is a stage that keeps state. It is immutable.
type targetPlan struct {
	view    *view
	index   int // of the plan's stages
	last    bool
	ops     []plan.Op
	inputs  []*inputPlan // those that must be done first in the history come first
	schema  record.Schema
	appends bool // no row of its output is ever taken back
	upserts bool // it makes a table's rows of its log
	codec   *store.Codec
	derived bool // it reads the output of a stage, so that a piece of its history can't be told from another
	own     bool // some of its inputs are own, so its targets cannot share a group
	levels  bool // not all inputs are of one level
	marks   []markPlan
	causes  causes
}

// inputPlan is a leaf of a target stage, or something that only tells it how far event time has come.
type inputPlan struct {
	source   *sourcePlan
	leaf     int  // operator; -1: positions only
	own      bool // a target reads only the partitions whose localTarget it is
	span     int  // the input is read in the partitions below this number
	level    int  // in the history rows are taken only when all inputs of lower levels are complete
	consumer int  // among the source's
}

// markPlan says by which input a stage learns of a stream's event times.
type markPlan struct {
	stream   *logPlan
	input    int
	versions bool // see versionStreams
}

// grapher cuts a plan into sources and targets.
type grapher struct {
	v       *view
	sources map[int]*sourcePlan // by the plan's stage
	find    func(ids.StreamID) (*logPlan, error)
	views   map[ids.StreamID]*view
	appends []bool // by the plan's stage: see plan.Plan.AppendOnly
}

func (g *grapher) compile() error {
	v, n := g.v, len(g.v.plan.Stages)
	if n == 0 || n > maxStages {
		return fault.New(fault.Unsupported, "view %q has %d stages, but the limit is %d", v.name, n, maxStages)
	}
	g.appends = v.plan.AppendOnly()
	for i := range v.plan.Stages {
		s := &v.plan.Stages[i]
		if len(s.Ops) == 0 {
			return fault.New(fault.Corrupted, "stage %d of view %q is empty", i, v.name)
		}
		last := i == n-1
		if !last && (s.Exchange == nil || s.Exchange.Gather) {
			return fault.New(fault.Corrupted, "view %q: stage %d has no exchange between partitions", v.name, i)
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
			src.stage, src.owner = i, i
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// maxStages bounds a view's stages: their state's keys have one byte for it.
const maxStages = 200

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
func (g *grapher) scan(ops []plan.Op, at int, x *plan.Exchange, appends bool) (*sourcePlan, error) {
	v, scan := g.v, ops[at].Scan
	if scan == nil {
		return nil, fault.New(fault.Corrupted, "view %q has a scan without a relation", v.name)
	}
	s := &sourcePlan{view: v, stage: -1, leaf: at, schema: ops[at].Schema, exchange: x, appends: appends}
	if len(ops) > 1 {
		s.ops, s.schema = ops, ops[len(ops)-1].Schema
	}
	if x != nil && x.Local {
		s.exchange = nil
	}
	switch scan.Kind {
	case plan.ScanStream:
		l, err := g.find(ids.StreamID(scan.Object))
		if err != nil {
			return nil, err
		}
		l.columns, l.table = scan.Columns, scan.Table && slices.Index(scan.Columns, plan.ColOffset) == len(scan.Columns)-1
		s.log = l
		if _, err := datagen.NewDecoder(l.stream, l.columns); err != nil {
			return nil, err
		}
		for i := range ops {
			l.events = l.events || ops[i].Tumble != nil && ops[i].Tumble.Watermark >= 0
		}
		l.events = l.events || slices.Contains(l.columns, plan.ColWatermark)
	case plan.ScanView:
		up := g.views[ids.StreamID(scan.Object)]
		switch {
		case up == nil:
			return nil, fault.New(fault.NotFound, "view %q reads view %q, which does not exist", v.name, scan.Name)
		case up.failed.Load() != nil:
			return nil, fault.New(fault.Conflict, "view %q reads view %q, which has failed: %s", v.name, up.name, *up.failed.Load())
		}
		s.from, s.upView, s.columns = up.last(), up.id, scan.Columns
		if _, err := s.columnsOf(up.codec.Schema()); err != nil {
			return nil, err
		}
		if s.exchange == nil {
			s.route = v.routeFrom(up)
		}
		s.upStreams = up.streams
		v.addStreams(up.streams)
	default:
		return nil, fault.New(fault.Unsupported, "view %q scans %s %q, but a view can read only streams and views", v.name, scan.Kind, scan.Name)
	}
	if s.log != nil {
		v.addStreams([]*logPlan{s.log})
	}
	g.add(s)
	if s.ops == nil {
		return s, nil
	}
	// Only to see that it compiles, before anything runs: each partition's source makes its own.
	_, err := dataflow.New(s.ops, operator.Env{Mode: dataflow.Live})
	return s, err
}

// relay makes a source of a stage that only passes on what another one puts out.
func (g *grapher) relay(index int, s *plan.Stage) (*sourcePlan, error) {
	leaf := slices.IndexFunc(s.Ops, func(op plan.Op) bool { return op.Kind == plan.OpInput })
	for i := range s.Ops {
		if i != leaf && (!s.Ops[i].Stateless() || s.Ops[i].Kind == plan.OpScan) {
			leaf = -1
			break
		}
	}
	if leaf < 0 || s.Ops[leaf].Input == nil {
		return nil, fault.New(fault.Corrupted, "the stored plan of view %q is invalid: stage %d does not read the output of an earlier stage", g.v.name, index)
	}
	from := s.Ops[leaf].Input.Stage
	if g.v.targetOf(from) == nil || !g.v.plan.Stages[from].Exchange.Local {
		return nil, fault.New(fault.Corrupted, "view %q: stage %d is a relay, but its rows change partitions", g.v.name, index)
	}
	out := &sourcePlan{view: g.v, from: g.v.targetOf(from), upStage: from, leaf: leaf, schema: s.Ops[len(s.Ops)-1].Schema, exchange: s.Exchange, appends: g.appends[index]}
	if s.Exchange.Local {
		out.exchange = nil
	}
	g.add(out)
	if len(s.Ops) == 1 {
		return out, nil
	}
	out.ops = s.Ops
	_, err := dataflow.New(out.ops, operator.Env{Mode: dataflow.Live})
	return out, err
}

func (g *grapher) add(s *sourcePlan) {
	s.index = len(g.v.sources)
	g.v.sources = append(g.v.sources, s)
}

// columnsOf returns where the columns that s reads are among those of a view; -1 for plan.ColTick and plan.ColArrival.
func (s *sourcePlan) columnsOf(schema record.Schema) ([]int, error) {
	out := make([]int, len(s.columns))
	for i, name := range s.columns {
		if out[i] = schema.Index(name); out[i] < 0 && !(s.from.codec.Appended() && (name == plan.ColTick || name == plan.ColArrival)) {
			return nil, fault.New(fault.NotFound, "view %q reads column %q, which does not exist in view %d", s.view.name, name, s.upView)
		}
	}
	return out, nil
}

// target makes a stage with state and the sources that it needs besides those of earlier stages.
func (g *grapher) target(index int, s *plan.Stage, last bool) error {
	v := g.v
	t := &targetPlan{view: v, index: index, last: last, ops: s.Ops, schema: s.Ops[len(s.Ops)-1].Schema, appends: g.appends[index]}
	t.codec = store.NewStageCodec(t.schema)
	if last {
		t.codec, t.schema = v.codec, t.schema[:min(len(t.schema), len(v.plan.Output))] // readers do not get the column for a retention
	}
	t.upserts = slices.ContainsFunc(s.Ops, func(op plan.Op) bool { return op.Kind == plan.OpUpsert })
	levels := levelsOf(s.Ops)
	marks := false
	for i := range s.Ops {
		op := &s.Ops[i]
		marks = marks || op.UsesMarks()
		var src *sourcePlan
		var err error
		switch op.Kind {
		case plan.OpScan:
			if src, err = g.scan(s.Ops[i:i+1], 0, nil, false); src != nil {
				src.owner = index
			}
		case plan.OpInput:
			if op.Input == nil || op.Input.Stage < 0 || op.Input.Stage >= index {
				return fault.New(fault.Corrupted, "view %q: stage %d reads a stage that does not precede it", v.name, index)
			}
			src = g.sourceOf(op.Input.Stage)
		default:
			continue
		}
		if err != nil {
			return err
		}
		t.inputs = append(t.inputs, &inputPlan{source: src, leaf: i, level: levels[i]})
	}
	slices.SortStableFunc(t.inputs, func(a, b *inputPlan) int { return a.level - b.level })
	for _, in := range t.inputs {
		in.own = in.source.local()
		t.derived = t.derived || in.source.log == nil
		t.levels = t.levels || in.level != t.inputs[0].level
	}
	if marks {
		g.addMarks(t)
	}
	if len(t.inputs) == 0 { // constant rows: nothing else would tell it of ticks
		t.inputs = []*inputPlan{{source: g.clock(index), leaf: -1, own: true}}
	}
	for _, in := range t.inputs { // numbered last: marks and the clock are consumers too
		in.consumer = len(in.source.consumers)
		in.source.consumers = append(in.source.consumers, in)
		t.own = t.own || in.own
		in.setSpan()
	}
	t.causes = causesOf(t)
	v.targets = append(v.targets, t)
	_, err := dataflow.New(t.ops, operator.Env{Mode: dataflow.Live})
	return err
}

// sourceOf returns the source that sends what a stage puts out.
func (g *grapher) sourceOf(stage int) *sourcePlan {
	if s := g.sources[stage]; s != nil {
		return s
	}
	st := &g.v.plan.Stages[stage]
	s := &sourcePlan{view: g.v, stage: -1, owner: stage, from: g.v.targetOf(stage), upStage: stage, schema: st.Ops[len(st.Ops)-1].Schema, exchange: st.Exchange}
	if s.exchange.Local {
		s.exchange = nil
	}
	g.sources[stage] = s
	g.add(s)
	return s
}

// addMarks gives a stage the event times of all streams that its rows come from: from the inputs that read their logs
// in all partitions, else from sources that bring nothing else.
func (g *grapher) addMarks(t *targetPlan) {
	versions := t.versionStreams()
	for _, stream := range g.v.streamsOf(t) {
		if stream.stream.WatermarkColumn == "" {
			continue
		}
		found := -1
		for i, in := range t.inputs {
			if l := in.source.log; l != nil && l.id == stream.id {
				found = i
				in.own = false // its rows still follow the route
				break
			}
		}
		if found < 0 {
			found = len(t.inputs)
			t.inputs = append(t.inputs, &inputPlan{source: g.marksOf(stream, t.index), leaf: -1})
		}
		l := t.inputs[found].source.log
		l.events = true
		t.marks = append(t.marks, markPlan{l, found, slices.ContainsFunc(versions, func(v *logPlan) bool { return v.id == l.id })})
	}
}

// marksOf returns a source of a stream's event times: one that reads the stream anyway, if there is any.
func (g *grapher) marksOf(stream *logPlan, stage int) *sourcePlan {
	for _, s := range g.v.sources {
		if s.log != nil && s.log.id == stream.id {
			return s
		}
	}
	s := &sourcePlan{view: g.v, stage: -1, owner: stage, log: &logPlan{stream: stream.stream, id: stream.id, born: stream.born, layout: stream.layout, marks: true, events: true}}
	g.add(s)
	return s
}

// clock is the source of a stage that reads nothing: the log of no stream, which is complete as far as the partition
// has closed.
func (g *grapher) clock(stage int) *sourcePlan {
	s := &sourcePlan{view: g.v, stage: -1, owner: stage, log: &logPlan{stream: &millracev1.Stream{Format: "json"}, marks: true}}
	g.add(s)
	return s
}

// levelsOf says which leaves of a stage must be complete in the history before others are taken: the right side of a
// temporal join before its left side, which would miss what comes later.
func levelsOf(ops []plan.Op) []int {
	levels := make([]int, len(ops))
	under := make([][]int, len(ops)) // leaves
	for i := range ops {
		if len(ops[i].Inputs) == 0 {
			under[i] = []int{i}
		}
		for _, in := range ops[i].Inputs {
			if in >= 0 && in < i {
				under[i] = append(under[i], under[in]...)
			}
		}
	}
	for range ops { // a longest path has no more edges than that
		for i := range ops {
			if ops[i].Kind != plan.OpTemporalJoin || len(ops[i].Inputs) != 2 {
				continue
			}
			above := 0
			for _, leaf := range under[ops[i].Inputs[1]] {
				above = max(above, levels[leaf]+1)
			}
			for _, leaf := range under[ops[i].Inputs[0]] {
				if !slices.Contains(under[ops[i].Inputs[1]], leaf) {
					levels[leaf] = max(levels[leaf], above)
				}
			}
		}
	}
	return levels
}
