package window

import (
	"github.com/millrace/millrace/dataflow/number"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// calendarSlack bounds how far a row can precede one whose frame it extends; see plan.Frame.FollowsCalendar. January 28 to 31 can all map to one day.
var calendarSlack = plan.FrameBound{Interval: record.Interval{Micros: -4 * number.MicrosPerDay}}

// farthestRows caches, for one bound of a calendar frame, which row up to each place has the farthest bound.
type farthestRows struct {
	numbered int // the windowPart.numbered for which rows is valid
	rows     []int32
}

// farthest returns the row that determines the start or end of the frame at place i, whose value is not NULL.
func (f *windowFunc) farthest(p *placedRows, i int, bound plan.FrameBound, end bool) int {
	slot := 0
	if end {
		slot = 1
	}
	if p == &p.is {
		slot += 2
	}
	cache := &f.calendar[slot]
	if cache.numbered != p.numbered {
		*cache = farthestRows{numbered: p.numbered}
	}
	k := f.order[0]
	c := &p.data.Cols[k.Col]
	for n := len(cache.rows); n <= i; n++ {
		row := p.place[n]
		if n > 0 && !c.Null(int(row)) && !c.Null(int(cache.rows[n-1])) {
			before := cache.rows[n-1]
			was, is := shiftedTime(c.Ints[before], bound, k.Desc, f.zone), shiftedTime(c.Ints[row], bound, k.Desc, f.zone)
			if was != is && was < is == k.Desc {
				row = before
			}
		}
		cache.rows = append(cache.rows, row)
	}
	return int(cache.rows[i])
}

// first returns the first place that the result at place i depends on, apart from those that a prefix summarizes.
func (r reach) first(p *placedRows, i int) int {
	lo, hi := r.reads(p, i)
	if r.after {
		lo = hi
	}
	if f, ok := r.frames.(*windowFunc); ok && f.plan.Frame.FollowsCalendar() {
		lo = min(lo, f.rangeBound(p, i, calendarSlack, false))
	}
	return lo
}
