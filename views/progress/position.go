package progress

import (
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// Position is how far one source partition's log was read, or a stage's output there. It lies between two batches, or
// ticks.
type Position struct {
	Offset   ids.Offset // of the next record; of a stage's output the last tick in which it had any
	Through  ids.Tick   // everything stamped up to this tick lies below offset; 0: in the history
	LastTick ids.Tick   // of the last batch below offset; 0: none
	HasEvent bool
	MaxEvent int64 // highest event time below offset
	// Open is how far below offset the oldest transaction began that hadn't ended there; 0: all had. When one is committed, a source reads it again.
	Open ids.Offset
}

// Low is the lowest offset that is needed to go on from here.
func (p Position) Low() ids.Offset { return p.Offset - min(p.Open, p.Offset) }

// Before orders positions of one source.
func (p Position) Before(q Position) bool {
	return p.Through < q.Through || p.Through == q.Through && p.Offset < q.Offset
}

// Proto encodes the position as it is stored and sent.
func (p Position) Proto() *internalv1.SourcePosition {
	return &internalv1.SourcePosition{
		Offset: uint64(p.Offset), Through: uint64(p.Through), LastTick: uint64(p.LastTick),
		HasEvent: p.HasEvent, MaxEvent: p.MaxEvent, Open: uint64(p.Open),
	}
}

// PositionOf decodes what Proto has encoded.
func PositionOf(m *internalv1.SourcePosition) Position {
	return Position{
		Offset: ids.Offset(m.GetOffset()), Through: ids.Tick(m.GetThrough()), LastTick: ids.Tick(m.GetLastTick()),
		HasEvent: m.GetHasEvent(), MaxEvent: m.GetMaxEvent(), Open: ids.Offset(m.GetOpen()),
	}
}

// Cut is the positions of all sources of a group at one tick: everything stamped up to tick lies below them, nothing
// stamped later does. With tick 0 it lies in the history, where every source has its own place.
//
// The targets of a group share the slices of a cut, which must not be modified.
type Cut struct {
	Tick       ids.Tick
	Positions  []Position
	Watermarks []WatermarkValue // of the streams that the marks depend on; see also ClockPlan.Initial
}

// Lowest returns the place from which a group can serve targets with these cuts: for each source the lowest position.
func Lowest(cuts []Cut, sources int) Cut {
	out := Cut{Positions: make([]Position, sources)}
	for i, c := range cuts {
		if i == 0 || c.Tick < out.Tick {
			out.Tick, out.Watermarks = c.Tick, c.Watermarks
		}
		for s := range out.Positions {
			if i == 0 || c.Positions[s].Before(out.Positions[s]) {
				out.Positions[s] = c.Positions[s]
			}
		}
	}
	return out
}

// DeltaPosition is the position after a stage's output of the ticks up to through, of which last was the last one with
// any.
func DeltaPosition(last, through ids.Tick) Position {
	return Position{Offset: ids.Offset(last), Through: through, LastTick: last}
}
