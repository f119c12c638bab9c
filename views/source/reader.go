package source

import (
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/views/progress"
	"github.com/millrace/millrace/views/shuffle"
)

// Reader is the source's end of a subscription by a group of targets, which may be on another node.
type Reader struct {
	consumer int // among the source's
	targets  []ids.Slot
	want     []bool
	stops    []ids.Offset // see Request
	window   int64        // bytes
	durable  ids.Offset   // at attach

	lastResort bool // what it needs and isn't retained is to be computed again
	swapped    bool

	// deliver takes a step and what it costs; it must not block. refused is called once when the source goes away, or can't
	// give what the reader needs.
	deliver func(st *shuffle.Step, cost int64)
	refused func(Refusal)

	outstanding atomic.Int64 // bytes delivered and not yet released

	source *Source

	// guarded by the source's mu
	pos     progress.Position // after the last step that was delivered
	checked bool              // the log has all from pos on
	through atomic.Uint64     // pos.through, of what was handed over
	scan    *scan
	stalled time.Time // since when it has been full
	closed  bool
}

// Refusal explains why a source no longer serves a reader.
type Refusal struct {
	Reason     string
	Truncation *Truncation // set if the reader needs input that is no longer retained
}

// Truncation describes input that is no longer retained.
type Truncation struct {
	Start        ids.Offset // the log's first offset, or the tick above which a stage's output is complete
	Recomputable bool       // a request with LastResort would recompute the missing input
}

// Request says what a reader needs from a source.
type Request struct {
	Consumer   int // see graph.Input.Consumer
	Targets    []ids.Slot
	TimesOnly  bool              // the steps need positions but no rows
	Position   progress.Position // where to resume
	Window     int64             // bytes that may be delivered and not yet released
	Stops      []ids.Offset      // where chunks of the backfill must end, because a target resumes there
	Durable    ids.Offset        // see Reader.SetDurable
	LastResort bool              // input that is no longer retained is to be recomputed
	Swapped    bool              // the view is no pending replacement, so its targets cannot use a partial backfill
}

// NewReader returns a reader that is not attached yet. deliver receives each step with its cost in bytes. refused is called once if the
// source stops or cannot serve the reader. Both may run with the source's lock held, and must not block.
func (s *Source) NewReader(req Request, deliver func(st *shuffle.Step, cost int64), refused func(Refusal)) *Reader {
	r := &Reader{
		source: s, consumer: req.Consumer, targets: req.Targets, want: make([]bool, s.view.Partitions), pos: req.Position, window: req.Window,
		stops: req.Stops, durable: req.Durable, lastResort: req.LastResort, swapped: req.Swapped, deliver: deliver, refused: refused,
	}
	for _, t := range req.Targets {
		r.want[t] = !req.TimesOnly
	}
	r.through.Store(uint64(req.Position.Through))
	return r
}

// Source returns the reader's source.
func (r *Reader) Source() *Source { return r.source }

// Outstanding returns the bytes that were delivered and not yet released.
func (r *Reader) Outstanding() int64 { return r.outstanding.Load() }

// Delivered returns the tick up to which all steps have been delivered.
func (r *Reader) Delivered() ids.Tick { return ids.Tick(r.through.Load()) }

func (r *Reader) full() bool { return r.outstanding.Load() >= r.window }

func (r *Reader) halfEmpty() bool { return r.outstanding.Load() <= r.window/2 }

// take delivers what a step has for this reader; counted is the target that gets the step's counts. Called with the source's mu held.
func (r *Reader) take(st *shuffle.Step, counted ids.Slot) {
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

// Release returns the cost of processed steps, in bytes, to the reader's window.
func (r *Reader) Release(n int64) {
	after := r.outstanding.Add(-n)
	before := after + n
	if before >= r.window && after < r.window || before > r.window/2 && after <= r.window/2 {
		r.source.host.deps.Scheduler.Wake(r.source)
	}
}
