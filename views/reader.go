package views

import (
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/views/progress"
	"github.com/millrace/millrace/views/shuffle"
)

// reader is one consumer of a source: a group of targets of this node, or of another one behind a connection.
type reader struct {
	consumer int // among the source's
	targets  []ids.PartitionID
	want     []bool
	stops    []ids.Offset // see Attach
	window   int64        // bytes
	durable  ids.Offset   // at attach

	lastResort bool // what it needs and isn't retained is to be computed again

	// deliver takes a step and what it costs; it must not block. refused is called once when the source goes away, or can't
	// give what the reader needs.
	deliver func(st *shuffle.Step, cost int64)
	refused func(refusal)

	outstanding atomic.Int64 // bytes delivered and not yet released

	source *source

	// guarded by the source's mu
	pos     progress.Position // after the last step that was delivered
	checked bool              // the log has all from pos on
	through atomic.Uint64     // pos.through, of what was handed over
	scan    *scan
	stalled time.Time // since when it has been full
	closed  bool
}

// refusal says why a source doesn't serve a reader any more.
type refusal struct {
	reason string
	failed bool       // the view has failed there: asking again doesn't help
	gone   *goneInput // what the reader needs isn't retained any more
}

// goneInput says where what is left of a log begins, or of a stage's output: then start is the tick above which it is complete.
type goneInput struct {
	start      ids.Offset
	recomputed bool // as a last resort what is missing is computed again
}

func newReader(s *source, consumer int, targets []ids.PartitionID, rows bool, pos progress.Position, window int64) *reader {
	r := &reader{source: s, consumer: consumer, targets: targets, want: make([]bool, s.view.Partitions), pos: pos, window: window}
	for _, t := range targets {
		r.want[t] = rows
	}
	r.through.Store(uint64(pos.Through))
	return r
}

func (r *reader) full() bool { return r.outstanding.Load() >= r.window }

func (r *reader) halfEmpty() bool { return r.outstanding.Load() <= r.window/2 }

// take delivers what a step has for this reader; counted is the target that gets the step's counts. Called with the source's mu held.
func (r *reader) take(st *shuffle.Step, counted ids.PartitionID) {
	if r.closed {
		return
	}
	mine := *st
	cost, wanted := int64(progress.StepBytes), 0
	for i := range st.Parts {
		if p := &st.Parts[i]; r.want[p.Target] {
			cost += p.Bytes
			wanted++
		}
	}
	if wanted < len(st.Parts) {
		mine.Parts = make([]shuffle.Part, 0, wanted)
		for _, p := range st.Parts {
			if r.want[p.Target] {
				mine.Parts = append(mine.Parts, p)
			}
		}
	}
	if !r.want[counted] {
		mine.Counts.Late, mine.Counts.Errors, mine.Counts.LastError = 0, 0, ""
	}
	r.pos = mine.Position
	r.outstanding.Add(cost)
	r.deliver(&mine, cost)
	r.through.Store(uint64(mine.Position.Through))
}

// release gives back what processed steps have cost, and wakes the source if the reader held it back.
func (r *reader) release(n int64) {
	after := r.outstanding.Add(-n)
	before := after + n
	if before >= r.window && after < r.window || before > r.window/2 && after <= r.window/2 {
		r.source.rt.sched.Wake(r.source)
	}
}
