package progress

import "github.com/millrace/millrace/internal/ids"

// TickStep is the distance between possible ticks, in microseconds. A bulk transaction has at most TickStep-1 pieces.
const TickStep = ids.TickStep

// WholeTick returns the first multiple of TickStep at or after t: the commit tick, if t is a sub-tick.
func WholeTick(t ids.Tick) ids.Tick { return (t + TickStep - 1) / TickStep * TickStep }
