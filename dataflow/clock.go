package dataflow

import (
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/ttl"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
)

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
	if f.retain, _ = f.ops[at].(*ttl.Retain); f.retain == nil || ops[at].ByTick {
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
func (f *Fragment) marksOf(i int, tick ids.Tick, marks operator.Marks) operator.Marks {
	if f.holds != nil {
		marks = marks.Held(f.holds[i])
	}
	switch {
	case f.current == operator.PhasePiece:
		return operator.NoMarks
	case f.clocks[i] == clockTicks:
		now := plan.NowAt(int64(tick))
		return operator.Marks{Watermark: now, Horizon: now}
	case f.clocks[i] == clockRetained:
		marks.Horizon = min(max(marks.Horizon, f.retain.Cutoff()), marks.Watermark)
	case f.clocks[i] == clockCutoff:
		if marks.Horizon = operator.NoWatermark; f.retain != nil {
			marks.Horizon = min(f.retain.Cutoff(), marks.Watermark)
		}
	}
	return marks
}

// dueByTick wakes an operator whose watermark is now().
type dueByTick struct{ operator.WatermarkDriven }

func (d dueByTick) NextTick() (ids.Tick, bool) { return operator.TickOf(d.NextDue()) }

// dueLater wakes an operator whose watermark is held back.
type dueLater struct {
	operator.WatermarkDriven
	hold int64
}

func (d dueLater) NextDue() (int64, bool) {
	due, ok := d.WatermarkDriven.NextDue()
	if due == operator.NoWatermark {
		return due, ok
	}
	return operator.Later(due, d.hold), ok
}

// NextDue returns the lowest watermark at which EndTick would emit rows without input: rows that are held back, or the
// first row of an aggregate without keys (NoWatermark: at once). A caller may leave out ticks without input below it.
func (f *Fragment) NextDue() (watermark int64, ok bool) {
	for _, h := range f.due {
		if due, has := h.NextDue(); has && (!ok || due < watermark) {
			watermark, ok = due, true
		}
	}
	return watermark, ok
}

// NextTick returns the lowest tick at which EndTick may emit rows without input because of the time alone. A caller mustn't leave
// that tick out.
func (f *Fragment) NextTick() (tick ids.Tick, ok bool) {
	for _, t := range f.times {
		if at, has := t.NextTick(); has && (!ok || at < tick) {
			tick, ok = at, true
		}
	}
	return tick, ok
}
