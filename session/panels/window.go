package panels

import (
	"time"

	"github.com/millrace/millrace/record"
)

// Window is the time range of an evaluation, in microseconds since 1970. It includes From and excludes To. A query reads them as $1 and $2.
type Window struct{ From, To int64 }

// AllTime is the window without bounds.
var AllTime = Window{record.MinusInfinity, record.Infinity}

// Range is the time range that a viewer has selected. The zero value selects the dashboard's time_range.
type Range struct {
	Last  time.Duration // a period before now, without an end
	Fixed Window
	// Zone is the time zone in which the viewer has chosen Fixed, as for SET TIME ZONE. The panels to which the range applies are evaluated in it, so
	// that a TIMESTAMP or DATE is compared with the bounds as they were typed. Empty selects the role's time zone.
	Zone string
}

// A moving window advances in steps, because each new start needs new plans and cannot reuse any result.
const (
	windowSteps   = 60
	minWindowStep = 5 * time.Second
)

// window returns the bounds of the range at a time.
func (r Range) window(now time.Time) Window {
	switch {
	case r.Last > 0:
		step := max(r.Last/windowSteps, minWindowStep).Truncate(time.Second)
		return Window{now.Add(-r.Last).Truncate(step).UnixMicro(), record.Infinity}
	case r.Fixed != Window{}:
		return r.Fixed
	}
	return AllTime
}
