package operator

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

// TickOf returns the first tick at which now() has reached a time, if there is such a time and such a tick.
func TickOf(at int64, ok bool) (ids.Tick, bool) {
	if !ok || at > math.MaxInt64-plan.NowStep {
		return 0, false
	}
	return ids.Tick(CeilNow(max(at, 0))), true
}

// Later returns a time plus a duration that is not negative, or the highest time if the sum overflows.
func Later(at, duration int64) int64 {
	if at > math.MaxInt64-duration {
		return math.MaxInt64
	}
	return at + duration
}

// Earlier returns a time minus a duration that is not negative, or NoWatermark if the difference overflows.
func Earlier(at, duration int64) int64 { return max(at, NoWatermark+duration) - duration }

// NoWatermark is the watermark or horizon of a stage that has none yet.
const NoWatermark = math.MinInt64

// Marks is the progress of event time at the end of a tick, in microseconds since the epoch; see package plan.
type Marks struct {
	Watermark int64 // windows that end at or below it are over
	Horizon   int64 // no later row that counts is at or below it; at most Watermark
	// Lagging says that a partition that was idle is active again, and is still behind Watermark. It has reached Slowest.
	Lagging bool
	Slowest int64 // valid only if Lagging
}

// ForOrdering returns the times that an operator with plan.Match's Lag and PerKey works with. It processes the rows up to limit,
// and can forget what only rows at or below floor would need.
func (m Marks) ForOrdering(lag int64, perKey bool) (limit, floor int64) {
	limit, floor = m.Watermark, m.Watermark
	if perKey {
		if m.Lagging {
			limit = m.Slowest
		}
		floor = min(m.Horizon, limit)
	}
	return Earlier(limit, lag), Earlier(floor, lag)
}

// Held returns the marks as an operator with a hold sees them.
func (m Marks) Held(h plan.Hold) Marks {
	less := func(at, hold int64) int64 {
		if hold == plan.Forever {
			return NoWatermark
		}
		return Earlier(at, hold)
	}
	m.Watermark, m.Slowest, m.Horizon = less(m.Watermark, h.Watermark), less(m.Slowest, h.Watermark), less(m.Horizon, h.Horizon)
	return m
}

// NoMarks is the marks of a stage without event time.
var NoMarks = Marks{Watermark: NoWatermark, Horizon: NoWatermark}

// CeilNow returns the first value of now() at or after a time, which must not exceed math.MaxInt64-plan.NowStep.
func CeilNow(at int64) int64 { return plan.NowAt(at + plan.NowStep - 1) }

// BacklogBytes is the approximate size of the stored rows that a Backlogged operator processes in one EndTick.
const BacklogBytes = 2 << 20
