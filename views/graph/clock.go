package graph

import (
	"cmp"
	"math"
	"slices"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/views/progress"
)

// minRestartedIdle is the shortest idle time that starts again after a pause, in microseconds. A shorter one asks not to wait for
// other partitions at all. Restarting it would only hide a window from a read that follows the record that closes it.
const minRestartedIdle = 100_000

// MarksRiseByTime reports whether the stage's marks can rise although no partition gets a record or becomes idle.
func (t *Target) MarksRiseByTime() bool {
	return slices.ContainsFunc(t.marks, func(m markPlan) bool {
		return slices.ContainsFunc(formats.TimeRules(m.stream.Stream), func(r *streamv1.TimeRules) bool { return r.MaxBehindUs > 0 })
	})
}

// periodsOf returns the rules that a stream has had for its marks.
func periodsOf(def *streamv1.Stream) (periods []progress.Period) {
	rules := formats.TimeRules(def)
	for i, floor := range formats.ReachedFloors(rules) {
		r := rules[i]
		periods = append(periods, progress.Period{
			Through: ids.Tick(r.LastTick), Idle: ids.Tick(r.IdleUs), Restarts: r.IdleUs >= minRestartedIdle, Behind: r.MaxBehindUs, HasFloor: floor != math.MinInt64, Floor: floor,
		})
	}
	return periods
}

// Clock returns how the stage's marks follow from the event times of its inflows, or nil if it uses no marks.
func (t *Target) Clock(in []Inflow) *progress.ClockPlan {
	if len(t.marks) == 0 {
		return nil
	}
	c := &progress.ClockPlan{Places: make([]progress.ClockPlace, len(in))}
	// A wider copy must close each window at the same tick as the view that it replaces, because readers switch between the two at any tick.
	narrower := t.View.Def.Widening.GetWatermarks()
	// The lanes of a topic have one watermark: one without records must not hold back the others, as another stream would. A plan may read them
	// several times.
	type reading struct {
		stream uint64
		time   int
	}
	streams, times := map[reading]int{}, map[uint64]int{}
	first := make([]progress.ClockPlace, len(t.marks)) // of each input: where the clock has its slot 0
	for i, m := range t.marks {
		def := m.stream.Stream
		r := reading{cmp.Or(def.Topic.GetLaneOf(), def.Id), times[def.Id]}
		times[def.Id]++
		at, ok := streams[r]
		if !ok {
			at = len(c.Streams)
			streams[r] = at
			c.Streams = append(c.Streams, progress.StreamTime{ID: r.stream, Delay: formats.OriginalDelay(def), Periods: periodsOf(def), Born: m.stream.born, Awaited: m.versions})
			w := &c.Streams[at].Initial
			w.Value, w.Set = narrower[r.stream]
			w.Resumed = ids.Tick(narrower[progress.ResumedID(r.stream)])
		}
		s := &c.Streams[at]
		first[i] = progress.ClockPlace{Stream: at, Source: len(s.Absent)}
		layout, lane := m.stream.layout, int(def.Topic.GetLane())
		for _, p := range t.Inputs[m.input].partitions() {
			_, present := layout.Partition(p, lane)
			s.Absent, s.AddedAfter = append(s.Absent, !present), append(s.AddedAfter, layout.AddedAfter(p, lane))
		}
	}
	c.Initial.Value, c.Initial.Set = narrower[c.WatermarkID(len(c.Streams))]
	for i, f := range in {
		c.Places[i] = progress.ClockPlace{Stream: -1}
		for s, m := range t.marks {
			if m.input == f.Input {
				c.Places[i] = progress.ClockPlace{Stream: first[s].Stream, Source: first[s].Source + int(f.Slot)}
			}
		}
	}
	return c
}

// versionStreams returns the streams on the right side of the stage's temporal joins, if one of these is by event time. Such a
// join never corrects a row, so it must not start before the versions are loaded.
func (t *Target) versionStreams() []*Log {
	if !slices.ContainsFunc(t.Ops, func(op plan.Op) bool { return op.TemporalJoin != nil && op.TemporalJoin.LeftTime >= 0 }) {
		return nil
	}
	left := slices.IndexFunc(t.Inputs, func(in *Input) bool { return in.Level == t.Inputs[len(t.Inputs)-1].Level })
	return t.View.streamsOf(&Target{Inputs: t.Inputs[:max(left, 0)]})
}

// UsesMarks reports whether the stage needs event-time marks.
func (t *Target) UsesMarks() bool { return len(t.marks) > 0 }
