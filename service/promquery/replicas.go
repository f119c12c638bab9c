package promquery

import (
	"math"
	"slices"
	"time"
)

// lookback is the default lookback period in milliseconds, beyond which a series has gaps.
const lookback = int64(5 * time.Minute / time.Millisecond)

// sender has the samples that one of several redundant senders has of a series.
type sender struct {
	points []point
	next   int // the earlier points have been merged or skipped

	interval int64 // the usual time between the samples around next; see measure
}

// seenSince reports whether the sender's previous sample has a value, and is no older than a time.
func (s *sender) seenSince(at int64) bool {
	return s.next > 0 && s.points[s.next-1].time >= at && !s.points[s.next-1].stale()
}

// dueBy reports whether the sender's next sample is no later than a time.
func (s *sender) dueBy(at int64) bool { return s.next < len(s.points) && s.points[s.next].time <= at }

func (s *sender) continuesBy(at int64) bool { return s.dueBy(at) && !s.points[s.next].stale() }

// mergeReplicas combines the samples of redundant senders, for a query that ends at a time. Interleaving them would double the count of samples, so it
// follows the first sender. It uses another from a missed sample until the first has sent two in a row again. The choice thus depends only on nearby
// samples, and not on the range of the query.
func mergeReplicas(replicas [][]point, end int64, isCounter bool) (out []point) {
	senders := make([]sender, len(replicas))
	for i, points := range replicas {
		senders[i].points = points
		if senders[i].measure(); len(points) > 0 {
			end = max(end, points[len(points)-1].time)
		}
	}
	current, last := -1, point{}
	var counter counterChain
	for i := earliest(senders); i >= 0; i = earliest(senders) {
		s := &senders[i]
		p, follows := s.points[s.next], i == current
		interval := s.interval // the shortest among the senders that are active, because one that misses samples seems to have a longer one
		for j := range senders {
			if o := &senders[j]; o.seenSince(p.time-2*o.interval) || o.dueBy(p.time+2*o.interval) {
				interval = min(interval, o.interval)
			}
		}
		overdue := interval + interval/2
		steady := s.seenSince(p.time - overdue)
		s.next++
		switch s.measure(); {
		case current >= 0 && p.time == last.time:
			follows = false
		case p.stale(): // the series ends when no sender sees it
			follows = !slices.ContainsFunc(senders, func(o sender) bool { return o.seenSince(p.time - overdue) })
		case current < 0:
			follows = !slices.ContainsFunc(senders[:i], func(o sender) bool { return o.continuesBy(p.time + interval - 1) })
		case follows: // unless an earlier sender is about to take over with the same scrape
			follows = !slices.ContainsFunc(senders[:i], func(o sender) bool {
				return o.continuesBy(p.time+interval/2) && o.seenSince(o.points[o.next].time-overdue)
			})
		default:
			followed := &senders[current]
			missed := p.time > last.time+interval/2 && !followed.dueBy(last.time+overdue) && end >= last.time+overdue
			follows = missed || i < current && steady || !followed.seenSince(last.time)
		}
		if !follows {
			continue
		}
		if current, last = i, p; !isCounter || p.stale() || counter.join(s, &p) {
			out = append(out, p)
		}
	}
	return out
}

// measuredIntervals is how many intervals on each side of the current one count for a sender's interval, which can change at any time.
const measuredIntervals = 3

// measure sets the interval to the median of those around the next sample. If there are only a few, long ones count as gaps.
func (s *sender) measure() {
	intervals := make([]int64, 0, 2*measuredIntervals+1)
	for i := max(1, s.next-measuredIntervals); i < min(len(s.points), s.next+measuredIntervals+1); i++ {
		intervals = append(intervals, s.points[i].time-s.points[i-1].time)
	}
	if slices.Sort(intervals); len(intervals) == 0 {
		s.interval = lookback
	} else if s.interval = intervals[(len(intervals)-1)/2]; len(intervals) < measuredIntervals {
		s.interval = min(s.interval, lookback)
	}
}

// earliest returns the sender whose next sample is the first, or -1.
func earliest(senders []sender) int {
	first, before := -1, int64(math.MaxInt64)
	for i := range senders {
		if s := &senders[i]; s.dueBy(before - 1) {
			first, before = i, s.points[s.next].time
		}
	}
	return first
}
