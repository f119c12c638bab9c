package promquery

import (
	"slices"
	"time"

	"github.com/prometheus/prometheus/model/value"
)

// mergeReplicas combines the samples that redundant senders have of one series. Interleaving them would double the count of samples, so it follows one
// sender, and changes to another when that one misses a sample or reports the end of a series that the other still sees.
func mergeReplicas(replicas [][]point) (out []point) {
	interval := (5 * time.Minute).Milliseconds() // the lookback period, beyond which a series has gaps anyway
	for _, points := range replicas {
		interval = min(interval, medianInterval(points, interval))
	}
	for current := earliest(replicas); current >= 0; {
		p := replicas[current][0]
		replicas[current] = replicas[current][1:]
		if value.IsStaleNaN(p.value) && slices.ContainsFunc(replicas, func(others []point) bool { return continues(others, p.time, interval) }) {
			current = earliest(replicas)
			continue
		}
		out = append(out, p)
		for i := range replicas {
			for i != current && len(replicas[i]) > 0 && replicas[i][0].time-p.time <= interval/2 { // the same scrape, by another sender
				replicas[i] = replicas[i][1:]
			}
		}
		if next := replicas[current]; len(next) == 0 || next[0].time-p.time > interval+interval/2 {
			current = earliest(replicas)
		}
	}
	return out
}

// medianInterval returns the usual time between the first samples, or `otherwise` if there are too few.
func medianInterval(points []point, otherwise int64) int64 {
	var intervals []int64
	for i := 1; i < min(len(points), 32); i++ {
		intervals = append(intervals, points[i].time-points[i-1].time)
	}
	if len(intervals) == 0 {
		return otherwise
	}
	slices.Sort(intervals)
	return intervals[(len(intervals)-1)/2]
}

// earliest returns the replica whose next sample is the first, or -1.
func earliest(replicas [][]point) int {
	first := -1
	for i, points := range replicas {
		if len(points) > 0 && (first < 0 || points[0].time < replicas[first][0].time) {
			first = i
		}
	}
	return first
}

// continues reports whether a sender's next sample has a value, and is due at about a time.
func continues(points []point, at, interval int64) bool {
	return len(points) > 0 && !value.IsStaleNaN(points[0].value) && points[0].time-at <= interval/2
}
