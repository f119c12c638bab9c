package eventtime

import (
	"math"

	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// IsLate reports whether the watermark of row i has reached end. All operators decide lateness by this rule. If marks is
// nil, no row is late.
func IsLate(end int64, marks *record.Column, i int) bool {
	return marks != nil && !marks.Null(i) && end <= marks.Ints[i]
}

// LateCount returns how many late rows to count for row i: its weight, or 0 for a retraction. The total therefore does not
// depend on whether equal rows were consolidated.
func LateCount(in *record.Delta, i int) int64 {
	if in.Weights == nil {
		return 1
	}
	return max(in.Weights[i], 0)
}

// Windows is a series of hopping or cumulating windows; see plan.Hop.
type Windows struct {
	size     int64
	slide    int64
	offset   int64
	cumulate bool
	pane     int64 // length of a pane: windows begin and end with panes
}

// Size returns the length of a full window.
func (w *Windows) Size() int64 { return w.size }

// Slide returns the distance between the ends of consecutive windows.
func (w *Windows) Slide() int64 { return w.slide }

// Offset returns the shift of the windows from the epoch.
func (w *Windows) Offset() int64 { return w.offset }

// Pane returns the length of a pane. Every window consists of whole panes.
func (w *Windows) Pane() int64 { return w.pane }

// MaxTime bounds times, sizes and offsets, so that their sums don't overflow. It is some 73,000 years.
const MaxTime = math.MaxInt64 / 4

// NewWindows validates the parameters of a plan and returns its windows.
func NewWindows(size, slide, offset int64, cumulate bool) (Windows, error) {
	w := Windows{size: size, slide: slide, offset: offset, cumulate: cumulate}
	switch {
	case size <= 0 || slide <= 0 || size > MaxTime || slide > MaxTime || offset < -MaxTime || offset > MaxTime:
		return w, operator.Defect("invalid window: size %d microseconds, slide %d, offset %d", size, slide, offset)
	case cumulate && size%slide != 0:
		return w, operator.Defect("cumulating windows of %d microseconds cannot grow by %d", size, slide)
	case size/slide > plan.MaxWindowsPerRow:
		return w, operator.Defect("each row would be in %d windows, but the limit is %d", size/slide, plan.MaxWindowsPerRow)
	}
	w.pane = gcd(size, slide)
	return w, nil
}

func gcd(a, b int64) int64 {
	for b != 0 {
		a, b = b, a%b
	}
	return a
}

// FloorTo returns the greatest multiple of step plus offset that is at or below t.
func FloorTo(t, step, offset int64) int64 {
	n := (t - offset) % step
	if n < 0 {
		n += step
	}
	return t - n
}

// InRange reports whether the windows of time t can be computed.
func (w *Windows) InRange(t int64) bool { return t >= -MaxTime && t <= MaxTime }

// PaneOf returns the start of the pane that holds t.
func (w *Windows) PaneOf(t int64) int64 { return FloorTo(t, w.pane, w.offset) }

// Ends returns the ends of the first and the last window that hold t; first is above last if there is none.
func (w *Windows) Ends(t int64) (first, last int64) {
	first = FloorTo(t, w.slide, w.offset) + w.slide
	if w.cumulate {
		return first, FloorTo(t, w.size, w.offset) + w.size
	}
	return first, FloorTo(t+w.size, w.slide, w.offset)
}

// Start returns the start of the window that ends at end.
func (w *Windows) Start(end int64) int64 {
	if w.cumulate {
		return FloorTo(end-1, w.size, w.offset)
	}
	return end - w.size
}

// After returns the end of the first window from `end` on that is above mark.
func (w *Windows) After(end, mark int64) int64 {
	if end > mark {
		return end
	}
	if mark > math.MaxInt64-w.slide {
		return math.MaxInt64
	}
	return end + ((mark-end)/w.slide+1)*w.slide
}
