package progress

import (
	"fmt"
	"hash/fnv"
	"math"
	"slices"
	"sort"

	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
)

// MarkStep says that a stage's marks change at a tick, and to what.
type MarkStep struct {
	Tick  ids.Tick
	Marks operator.Marks
	// Streams is set if some stream has a limit on how far its watermark lags. The marks then also rise with the ticks up to
	// the next step: see At. That costs no steps, however long the streams are quiet.
	Streams []StreamMarks
}

// NoStep stands for the time before the first step.
var NoStep = MarkStep{Marks: operator.NoMarks}

// StreamMarks is one stream's marks as its records give them.
type StreamMarks struct {
	Marks  operator.Marks
	Behind int64 // see Period
	Idle   bool  // it does not hold back the watermark of the other streams
}

// At returns the marks at a tick from this step up to the next one.
func (s *MarkStep) At(tick ids.Tick) operator.Marks {
	if s.Streams == nil {
		return s.Marks
	}
	var watermark combined
	horizon := int64(math.MaxInt64)
	for _, stream := range s.Streams {
		floor := int64(operator.NoWatermark)
		if stream.Behind > 0 {
			floor = int64(tick) - stream.Behind
		}
		watermark.add(max(stream.Marks.Watermark, floor), stream.Idle)
		horizon = min(horizon, max(stream.Marks.Horizon, floor))
	}
	reached := max(watermark.value, s.Marks.Watermark)
	return operator.Marks{Watermark: reached, Horizon: min(horizon, reached)}
}

// combined is the least time of the active streams, or the greatest time if all streams are idle.
type combined struct {
	value       int64
	set, active bool
}

func (c *combined) add(at int64, idle bool) {
	switch {
	case !c.set, !idle && !c.active:
		c.value = at
	case !idle:
		c.value = min(c.value, at)
	case !c.active:
		c.value = max(c.value, at)
	}
	c.set, c.active = true, c.active || !idle
}

// Reaches returns the tick after done at which time alone raises the watermark to due, unless another step comes first.
// It returns MaxTick if there is no such tick. Ticks are rounded up to the steps of now(), so that nearby times share one.
func (s *MarkStep) Reaches(due int64, done ids.Tick) ids.Tick {
	var negated combined // the stream with the least watermark is the last one to reach due
	for _, stream := range s.Streams {
		switch {
		case stream.Marks.Watermark >= due:
			negated.add(0, stream.Idle)
		case stream.Behind == 0 || due > math.MaxInt64-plan.NowStep-stream.Behind:
			negated.add(-math.MaxInt64, stream.Idle)
		default:
			negated.add(-max(0, due+stream.Behind), stream.Idle)
		}
	}
	at := -negated.value
	if at == math.MaxInt64 {
		return MaxTick
	}
	if tick := ids.Tick(plan.NowAt(at + plan.NowStep - 1)); tick > max(done, s.Tick) {
		return tick
	}
	return MaxTick
}

// Clock computes the marks of a stage from the event times of the streams that its rows come from. The horizon is the least of
// the streams' horizons. The watermark is the running maximum of their combined watermarks. It is a plain state machine, driven
// tick by tick.
type Clock struct {
	plan    *ClockPlan
	streams []*watermark
	now     ids.Tick
	Current operator.Marks
	each    []StreamMarks // of the last step, if some stream has Period.Behind; immutable
	scratch []StreamMarks
}

// ClockPlace says which stream's watermark a group's source belongs to, and as which of its sources.
type ClockPlace struct {
	Stream int // -1: none
	Source int
}

// StreamTime is how a stream's watermark follows from its records.
type StreamTime struct {
	ID      uint64
	Delay   int64    // microseconds
	Periods []Period // at least one
	Born    ids.Tick
	// Awaited says that the stream holds back the others until its first record, even while it is idle.
	Awaited bool
	// Absent tells, by source, which partitions never get a record: a topic needn't have all of them.
	Absent []bool
	// AddedAfter is, by source, the last tick at which the stream did not have the partition. It may be nil.
	AddedAfter []ids.Tick
	// Initial is a watermark that the stream had reached before the view was created.
	Initial WatermarkValue
}

// Period has the options of a stream for the ticks after the previous period.
type Period struct {
	Through ids.Tick // ignored for the last period
	Idle    ids.Tick // 0: partitions are never idle
	// Restarts says that the idle time of its partitions starts again after a pause.
	Restarts bool
	// Behind is how far the watermark and the horizon lag behind the tick at most, in microseconds; 0: there is no limit.
	Behind int64
	// Floor, with HasFloor, is the watermark that Behind has enforced in the earlier periods.
	Floor    int64
	HasFloor bool
}

// periodAt returns the period of a tick, and the first tick of the next one or MaxTick.
func (s *StreamTime) periodAt(tick ids.Tick) (_ *Period, next ids.Tick) {
	last := len(s.Periods) - 1
	if i := sort.Search(last, func(i int) bool { return s.Periods[i].Through >= tick }); i < last {
		return &s.Periods[i], s.Periods[i].Through + 1
	}
	return &s.Periods[last], MaxTick
}

// ClockPlan says which streams a stage's marks depend on, and which of the group's sources tell their event times. It is immutable.
type ClockPlan struct {
	Streams []StreamTime
	Places  []ClockPlace // by the group's source
	// Initial is to the stage's own watermark what StreamTime.Initial is to a stream. That watermark can be ahead of an idle stream's, so it is
	// stored after those of the streams.
	Initial WatermarkValue
}

// WatermarkID identifies element i of Cut.Watermarks among the stages of a view. The ID of a stage's own watermark is derived from
// its streams, and has the highest bit set, which no stream's ID has.
func (p *ClockPlan) WatermarkID(i int) uint64 {
	if i < len(p.Streams) {
		return p.Streams[i].ID
	}
	h := fnv.New64a()
	for _, s := range p.Streams {
		fmt.Fprintln(h, s.ID, s.Awaited)
	}
	return h.Sum64() | 1<<63
}

// ResumedID is the key under which a map by WatermarkID has a stream's WatermarkValue.Resumed. Its two highest bits are 01, as in no WatermarkID.
func ResumedID(stream uint64) uint64 { return stream | 1<<62 }

// IsResumedID reports whether such a key has a tick instead of a watermark.
func IsResumedID(id uint64) bool { return id>>62 == 1 }

func NewClock(p *ClockPlan) *Clock {
	c := &Clock{plan: p, Current: operator.Marks{Watermark: p.Initial.orNone(), Horizon: operator.NoWatermark}}
	for i := range p.Streams {
		s := &p.Streams[i]
		w := newWatermark(len(s.Absent), s.Delay, s.Periods[0].Idle, s.Born)
		for n, absent := range s.Absent {
			w.sources[n].absent = absent
		}
		for n, after := range s.AddedAfter {
			w.sources[n].addedAfter, w.sources[n].last = after, max(s.Born, after)
		}
		w.current = s.Initial
		c.streams = append(c.streams, w)
	}
	return c
}

// Start sets the state as of a tick.
func (c *Clock) Start(at Cut) {
	for i, p := range at.Positions {
		c.Observe(i, p)
	}
	c.setNow(at.Tick)
	for i, w := range c.streams {
		if i < len(at.Watermarks) && at.Watermarks[i] != (WatermarkValue{}) {
			w.current = at.Watermarks[i]
		}
		w.raise(at.Tick)
	}
	if own := len(c.streams); own < len(at.Watermarks) {
		c.Current.Watermark = max(c.Current.Watermark, at.Watermarks[own].orNone())
	}
	c.update()
}

// setNow moves the streams to a tick, and gives them the idle time of its period.
func (c *Clock) setNow(tick ids.Tick) {
	c.now = tick
	for i, w := range c.streams {
		period, _ := c.plan.Streams[i].periodAt(tick)
		w.now, w.idle = tick, period.Idle
	}
}

// update recomputes the marks, and reports whether that needs a new step.
func (c *Clock) update() bool {
	var slowest combined
	byTime := false
	c.scratch = c.scratch[:0]
	for i, w := range c.streams {
		s := &c.plan.Streams[i]
		idle := w.allIdle && (w.current.Set || !s.Awaited)
		period, _ := s.periodAt(c.now)
		floor := WatermarkValue{Set: period.HasFloor, Value: period.Floor}.orNone()
		marks := operator.Marks{Watermark: max(w.current.orNone(), floor), Horizon: max(w.horizon.orNone(), floor)}
		c.scratch, byTime = append(c.scratch, StreamMarks{marks, period.Behind, idle}), byTime || period.Behind > 0
		slowest.add(max(w.slowest, floor), idle)
	}
	last := c.CurrentStep()
	next := MarkStep{Marks: last.At(c.now - 1), Streams: c.scratch}
	if c.Current = next.At(c.now); !byTime {
		if slowest.value < c.Current.Watermark {
			c.Current.Lagging, c.Current.Slowest = true, slowest.value
		}
		c.each = nil
		return c.Current != last.Marks || last.Streams != nil
	}
	if slices.Equal(c.scratch, c.each) {
		return false
	}
	c.each = slices.Clone(c.scratch)
	return true
}

// CurrentStep returns the present marks as a step.
func (c *Clock) CurrentStep() MarkStep { return MarkStep{c.now, c.Current, c.each} }

// Observe takes a source's position after its batches of the tick that step is called for next.
func (c *Clock) Observe(source int, p Position) {
	at := c.plan.Places[source]
	if at.Stream < 0 {
		return
	}
	w := c.streams[at.Stream]
	if w.allIdle && p.LastTick > w.sources[at.Source].last {
		c.resume(w, p.LastTick)
	}
	w.observe(at.Source, p)
}

// resume restarts the idle time of a stream's partitions after a pause, and that of all streams if all have paused. A producer's
// backlog reaches them in different ticks, and the first one would otherwise carry the watermark past the records of the others.
func (c *Clock) resume(first *watermark, tick ids.Tick) {
	all := !slices.ContainsFunc(c.streams, func(w *watermark) bool { return !w.allIdle })
	for i, w := range c.streams {
		if period, _ := c.plan.Streams[i].periodAt(tick); (all || w == first) && period.Restarts {
			w.current.Resumed = max(w.current.Resumed, tick)
		}
	}
}

// Step goes on to tick, as watermark.step does, and appends the rises on the way.
func (c *Clock) Step(tick ids.Tick, out []MarkStep) []MarkStep {
	for c.now < tick {
		at := c.nextIdle(tick)
		c.setNow(at)
		for _, w := range c.streams {
			w.raise(at)
		}
		if c.update() {
			out = append(out, c.CurrentStep())
		}
	}
	return out
}

// nextIdle returns the next tick at which a partition is added or becomes idle or a period begins, or limit if that comes first.
func (c *Clock) nextIdle(limit ids.Tick) ids.Tick {
	for i, w := range c.streams {
		_, next := c.plan.Streams[i].periodAt(c.now)
		limit = min(limit, next)
		if t, ok := w.nextIdle(limit); ok {
			limit = t
		}
	}
	return limit
}

// Watermarks returns what a Cut stores of the clock.
func (c *Clock) Watermarks() []WatermarkValue {
	out := make([]WatermarkValue, len(c.streams), len(c.streams)+1)
	for i, w := range c.streams {
		out[i] = w.current
	}
	own := c.Current.Watermark
	return append(out, WatermarkValue{Set: own != operator.NoWatermark, Value: own})
}
