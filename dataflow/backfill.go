package dataflow

import (
	"math"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
)

// Phase says what the end of a tick means. A view's backfill is a single tick that is ended many times, with rows in no order.
type Phase uint8

const (
	// PhaseLive ends a tick once, after all of its rows.
	PhaseLive Phase = iota
	// PhasePiece ends a piece of the backfill. More rows of the same tick follow, so time does not advance.
	PhasePiece
	// PhaseLast ends the backfill after all of its rows. The caller repeats it while Backlog reports true.
	PhaseLast
)

// backlogged is an operator that leaves work on a backfill until the last of its rows has arrived. In PhaseLast it does a
// bounded amount of that work at a time.
type backlogged interface {
	// backlog reports whether such work remains.
	backlog() bool
}

// SetPhase applies to the following calls of EndTick. A new fragment is in PhaseLive.
func (f *Fragment) SetPhase(p Phase) { f.phase = p }

// Backlog reports whether the last EndTick, in PhaseLast, left work for another one.
func (f *Fragment) Backlog() bool { return f.current == PhasePiece }

// beginEnd prepares the end of a tick.
func (f *Fragment) beginEnd(tick ids.Tick) error {
	if f.current = f.phase; f.retain == nil {
		return nil
	}
	return f.retain.advance(tick)
}

// noteBacklog follows an operator's endTick. While it has a backlog, the operators after it have not seen all rows.
func (f *Fragment) noteBacklog(op operator) {
	if f.current == PhaseLast && hasBacklog(op) {
		f.current = PhasePiece
	}
}

func hasBacklog(op any) bool {
	b, ok := op.(backlogged)
	return ok && b.backlog()
}

// opClock says where an operator's marks come from.
type opClock uint8

const (
	clockEvents opClock = iota
	clockTicks          // see plan.Op.ByTick
	// clockRetained is for the aggregate whose groups a retain removes. An empty or idle partition can hold the horizon
	// back indefinitely. The retain drops all changes to expired windows, so their groups can be discarded regardless.
	clockRetained
	clockCutoff // see plan.Expire.Retained
)

func (f *Fragment) setClocks(ops []plan.Op) {
	for i := range ops {
		if a := ops[i].Aggregate; a != nil && a.Expire != nil && a.Expire.Retained {
			f.clocks[i] = clockCutoff
		} else if ops[i].ByTick {
			f.clocks[i] = clockTicks
		}
	}
	at := len(ops) - 1
	if f.retain, _ = f.ops[at].(*retain); f.retain == nil || ops[at].ByTick {
		return
	}
	for {
		switch at = ops[at].Inputs[0]; ops[at].Kind {
		case plan.OpFilter, plan.OpProject, plan.OpEmitFinal:
			continue
		case plan.OpAggregate:
			if f.clocks[at] == clockEvents {
				f.clocks[at] = clockRetained
			}
		}
		return
	}
}

// marksOf returns the marks of operator i.
func (f *Fragment) marksOf(i int, tick ids.Tick, marks Marks) Marks {
	switch {
	case f.current == PhasePiece:
		return NoMarks
	case f.clocks[i] == clockTicks:
		now := plan.NowAt(int64(tick))
		return Marks{Watermark: now, Horizon: now}
	case f.clocks[i] == clockRetained:
		marks.Horizon = min(max(marks.Horizon, f.retain.cutoff), marks.Watermark)
	case f.clocks[i] == clockCutoff:
		if marks.Horizon = NoWatermark; f.retain != nil {
			marks.Horizon = min(f.retain.cutoff, marks.Watermark)
		}
	}
	return marks
}

// dueByTick wakes a holder whose watermark is now().
type dueByTick struct{ holder }

func (d dueByTick) nextTick() (ids.Tick, bool) { return tickOf(d.nextDue()) }

// tickOf returns the first tick at which now() has reached a time, if there is such a time and such a tick.
func tickOf(at int64, ok bool) (ids.Tick, bool) {
	if !ok || at > math.MaxInt64-plan.NowStep {
		return 0, false
	}
	return ids.Tick(stepOf(max(at, 0))), true
}

// later returns a time plus a duration that is not negative, or the highest time if the sum overflows.
func later(at, duration int64) int64 {
	if at > math.MaxInt64-duration {
		return math.MaxInt64
	}
	return at + duration
}

// earlier returns a time minus a duration that is not negative, or NoWatermark if the difference overflows.
func earlier(at, duration int64) int64 { return max(at, NoWatermark+duration) - duration }
