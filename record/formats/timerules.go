package formats

import (
	"math"
	"slices"
	"sort"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/streamv1"
)

// ALTER changes a stream's watermark delay, idle and max_behind after a tick. Each record is judged by the values at its own tick, so every reader
// finds the same records late.

// TimeRules returns the values that a stream has had, oldest first. The last element has the current ones, and the highest possible tick.
func TimeRules(s *streamv1.Stream) []*streamv1.TimeRules {
	now := &streamv1.TimeRules{LastTick: math.MaxUint64, WatermarkDelayUs: s.WatermarkDelayUs, IdleUs: s.IdleUs, MaxBehindUs: s.MaxBehindUs}
	return append(slices.Clip(s.EarlierTimeRules), now)
}

// OriginalDelay returns the watermark delay with which a stream was created, in microseconds. A partition's watermark is always its highest event
// time less this delay. A record that was appended under another delay counts as earlier or later by the difference, so that the watermark
// never goes back, and remains a function of the log.
func OriginalDelay(s *streamv1.Stream) int64 {
	if len(s.EarlierTimeRules) > 0 {
		return s.EarlierTimeRules[0].WatermarkDelayUs
	}
	return s.WatermarkDelayUs
}

// ReachedFloors returns, for each of some rules, the watermark that max_behind had enforced before they began, or math.MinInt64.
func ReachedFloors(rules []*streamv1.TimeRules) []int64 {
	floors := []int64{math.MinInt64}
	for i, r := range rules[:len(rules)-1] {
		if floors = append(floors, floors[i]); r.MaxBehindUs > 0 {
			floors[i+1] = max(floors[i], int64(r.LastTick)-r.MaxBehindUs)
		}
	}
	return floors
}

// timeRules applies the rules of one stream to its records.
type timeRules struct {
	all    []*streamv1.TimeRules
	floors []int64
}

func timeRulesOf(s *streamv1.Stream) timeRules {
	all := TimeRules(s)
	return timeRules{all, ReachedFloors(all)}
}

func (r *timeRules) altered() bool { return len(r.all) > 1 }

// at returns the index of the rules for a tick. Tick 0 is that of a record that is not in a log yet.
func (r *timeRules) at(tick ids.Tick) int {
	last := len(r.all) - 1
	if last == 0 || tick == 0 {
		return last
	}
	return sort.Search(last, func(i int) bool { return r.all[i].LastTick >= uint64(tick) })
}

// shifted returns the event time that gives the same watermark under the original delay.
func (r *timeRules) shifted(event int64, tick ids.Tick) int64 {
	if !r.altered() {
		return event
	}
	added := r.all[r.at(tick)].WatermarkDelayUs - r.all[0].WatermarkDelayUs
	if added > 0 {
		return max(event, math.MinInt64+1+added) - added
	}
	return min(event, math.MaxInt64-1+added) - added
}

// floor returns the lowest watermark that max_behind allows at a tick, if there is such a limit.
func (r *timeRules) floor(tick ids.Tick) (floor int64, ok bool) {
	i := r.at(tick)
	if floor = r.floors[i]; r.all[i].MaxBehindUs > 0 {
		floor = max(floor, int64(tick)-r.all[i].MaxBehindUs)
	}
	return floor, tick > 0 && floor != math.MinInt64
}
