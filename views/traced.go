package views

import (
	"time"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/views/shuffle"
	"github.com/millrace/millrace/views/source"
)

// Tracer hears of the work on ticks that are traced. Calls may run at once, and must not block.
type Tracer interface {
	Traced(tick ids.Tick) bool
	Worked(w Work)
}

// Work is what was done for one tick in one partition.
type Work struct {
	Tick      ids.Tick
	View      string
	Partition ids.PartitionID
	Stage     int       // of the view's plan; -1: a scan that is part of several
	Read      bool      // the log, or another view's changes, were read; else rows were taken into a stage's state
	Last      bool      // the view's rows can be read at Tick in this partition
	Rows      int       // that came out
	Start     time.Time // it ends with the call
}

// traces tells whether the work on a tick is to be told of.
func (rt *Runtime) traces(tick ids.Tick) bool { return rt.tracer != nil && rt.tracer.Traced(tick) }

// traceSteps tells of what a source has read since start, for each tick that has rows.
func (rt *Runtime) traceSteps(s *source.Source, steps []*shuffle.Step, start time.Time) {
	for i, st := range steps {
		if len(st.Parts) == 0 || i > 0 && steps[i-1].Tick == st.Tick || !rt.tracer.Traced(st.Tick) {
			continue
		}
		rows := 0
		for _, p := range st.Parts {
			rows += p.Len()
		}
		rt.tracer.Worked(Work{Tick: st.Tick, View: s.Plan().View.Name, Partition: s.Partition(), Stage: s.Plan().Stage, Read: true, Rows: rows, Start: start})
	}
}
