package replay

import (
	"cmp"
	"slices"

	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/views/graph"
	"github.com/millrace/millrace/views/progress"
)

// source runs the stateless operators above a log or a stage, and passes their rows to stages.
type source struct {
	*graph.Source
	view      *View
	fragment  *dataflow.Fragment // nil without operators
	columns   []int              // of another view's output
	positions map[ids.PartitionID]progress.Position
	ports     []port
}

// port is the operator of a stage that receives the rows of a source.
type port struct {
	stage *stage
	leaf  int
}

// stage is a stage with state.
type stage struct {
	*graph.Target
	replay   *Replay
	view     *View
	state    *countedState
	held     map[int]*rowSet // by leaf; see hold
	fragment *dataflow.Fragment
	sources  []*source // by input
	readers  []*source
	pushed   bool // it must end the current tick

	clock   *progress.Clock // nil if it uses no watermark
	inflows []graph.Inflow
	marks   progress.MarkStep
	steps   []progress.MarkStep // later ones
}

func (r *Replay) newSource(v *View, p *graph.Source) (s *source, err error) {
	s = &source{Source: p, view: v, positions: map[ids.PartitionID]progress.Position{}}
	if p.InputView != 0 {
		s.columns, err = p.ColumnsOf(p.From.Schema)
	}
	if err == nil && p.Ops != nil {
		s.fragment, err = dataflow.New(p.Ops, r.env(nil, p.AppendOnly))
	}
	return s, err
}

func (r *Replay) addStage(v *View, p *graph.Target, sources []*source) (err error) {
	t := &stage{Target: p, replay: r, view: v, state: &countedState{replay: r}, held: map[int]*rowSet{}, inflows: p.Inflows(0), marks: progress.NoStep, pushed: true}
	for _, in := range p.Inputs {
		s := sources[in.Source.Index]
		if t.sources = append(t.sources, s); in.Leaf >= 0 {
			s.ports = append(s.ports, port{t, in.Leaf})
		}
	}
	if clock := p.Clock(t.inflows); clock != nil {
		t.clock = progress.NewClock(clock)
	}
	r.stages, v.stages = append(r.stages, t), append(v.stages, t)
	t.fragment, err = dataflow.New(p.Ops, t.env())
	return err
}

func (t *stage) env() operator.Env {
	env := t.replay.env(t.state, t.AppendOnly)
	env.Holds = t.Holds
	return env
}

// send passes rows of the current tick through the source.
func (s *source) send(tick ids.Tick, rows *record.Delta) (err error) {
	if rows.N == 0 || s.view.endedBefore(tick) || !slices.ContainsFunc(s.ports, func(to port) bool { return to.stage.wants(to.leaf) }) {
		return nil
	}
	if s.InputView != 0 {
		rows = s.Pick(rows, s.columns, nil, tick)
	}
	if s.fragment != nil {
		if err := s.fragment.Push(s.Leaf, rows); err != nil {
			return err
		}
		if rows, err = s.fragment.EndTick(tick, operator.NoMarks); err != nil {
			return err
		}
		defer s.fragment.Release()
		s.view.count(s.fragment)
	}
	for _, to := range s.ports {
		switch {
		case rows.N == 0 || err != nil || !to.stage.wants(to.leaf):
		case s.view.previous != nil:
			err = to.stage.hold(to.leaf, rows)
		default:
			to.stage.pushed, err = true, to.stage.fragment.Push(to.leaf, rows)
		}
	}
	return err
}

func (v *View) count(f *dataflow.Fragment) {
	for v.next != nil {
		v = v.next
	}
	c := f.TakeCounts()
	v.Counts.Late, v.Counts.Errors, v.Counts.LastError = v.Counts.Late+c.Late, v.Counts.Errors+c.Errors, cmp.Or(c.LastError, v.Counts.LastError)
}

// stepClock computes the changes of the watermark up to a tick, from the records that have been read.
func (t *stage) stepClock(tick ids.Tick, first bool) {
	if t.clock == nil {
		return
	}
	for i, f := range t.inflows {
		t.clock.Observe(i, t.sources[f.Input].positions[f.Partition])
	}
	if first {
		t.clock.Start(progress.Cut{Tick: tick})
		t.marks = t.clock.CurrentStep()
	}
	t.steps = t.clock.Step(tick, t.steps)
}

// due returns the watermark at which the stage emits rows that it holds back.
func (t *stage) due() int64 {
	if at, ok := t.fragment.NextDue(); ok {
		return at
	}
	return progress.DueNever
}

// timer returns the next tick at which time alone changes the stage's output.
func (t *stage) timer(done ids.Tick) ids.Tick {
	switch v := t.view; {
	case v.endedBefore(done + 1):
		return progress.MaxTick
	case v.previous != nil:
		return v.previous.lastTick
	}
	at, ok := t.fragment.NextTick()
	if !ok {
		at = progress.MaxTick
	}
	if t.marks.Streams != nil {
		at = min(at, t.marks.Reaches(t.due(), done))
	}
	return at
}

// endTick ends a tick if the stage has work in it, by the same rule as a live view.
func (t *stage) endTick(tick, done ids.Tick) error {
	works := t.pushed || t.timer(done) <= tick
	for ; len(t.steps) > 0 && t.steps[0].Tick <= tick; t.steps = t.steps[1:] {
		t.marks = t.steps[0]
		works = works || t.marks.At(tick).Watermark >= t.due()
	}
	switch t.pushed = false; {
	case t.view.endedBefore(tick):
		return nil
	case t.view.previous != nil && t.view.previous.lastTick == tick:
		return t.takeOver(tick)
	case t.view.previous != nil || !works:
		return nil
	}
	rows, err := t.fragment.EndTick(tick, t.marks.At(tick))
	if err != nil {
		return err
	}
	defer t.fragment.Release()
	if t.view.count(t.fragment); rows.N == 0 {
		return nil
	}
	if !t.Last {
		return t.send(tick, rows)
	}
	rows = t.changes(rows)
	return cmp.Or(t.view.remember(rows), t.view.publish(tick, rows))
}

// send passes output of the current tick to the stage's readers.
func (t *stage) send(tick ids.Tick, rows *record.Delta) (err error) {
	for i := 0; i < len(t.readers) && err == nil; i++ {
		err = t.readers[i].send(tick, rows)
	}
	return err
}

// changes returns the output of a view's last stage as its readers see it. See plan.Retain.
func (t *stage) changes(rows *record.Delta) *record.Delta {
	out := &record.Delta{N: rows.N, Weights: rows.Weights, Cols: rows.Cols[:len(t.Schema)]}
	if !t.view.Plan.RetainsChanges() {
		return out
	}
	var kept []int32
	for i, expired := range rows.Cols[len(rows.Cols)-1].Bools[:rows.N] {
		if !expired {
			kept = append(kept, int32(i))
		}
	}
	return out.Gathered(kept)
}
