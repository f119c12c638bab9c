package coordinator

import (
	"slices"
	"time"

	"github.com/millrace/millrace/internal/retry"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// The ring balances the number of primaries, but not their work. A member that stays much busier than the others gives some of its primaries to their
// followers, which copies nothing.
const (
	busyCPU   = 0.7         // the fraction of its processors from which a member can be busy
	busyTimes = 2           // it must also use so many times the median of the others
	busyFor   = time.Minute // for so long before each step
	// A member takes primaries back once it has used less than half of busyCPU for calmFor. That time doubles whenever it was too early.
	calmFor, longestCalm = 10 * time.Minute, 24 * time.Hour
)

// relief is the number of primaries that a member has given up because of its load.
type relief struct {
	primaries  int
	busy, calm evidence
	wait       time.Duration // for calm
	returned   bool          // the last step took primaries back
}

// observe applies one measurement. leads returns the number of partitions of which the member is the primary.
func (r *relief) observe(now time.Time, cpu, median float32, leads func() int) {
	r.wait = max(r.wait, calmFor)
	r.busy.observe(now, weightOf(cpu >= busyCPU && cpu >= busyTimes*median), busyFor)
	r.calm.observe(now, weightOf(r.primaries > 0 && cpu < busyCPU/2), r.wait)
	switch {
	case r.busy.proven:
		if r.returned {
			r.wait = retry.Backoff{Min: calmFor, Max: longestCalm}.After(r.wait)
		}
		// It keeps at least half. If that is not enough, the cause is one hot partition or not the partitions at all.
		if n := leads(); n > r.primaries+1 {
			r.primaries += max(1, (n-r.primaries)/8)
		}
		r.busy, r.returned = evidence{}, false
	case r.calm.proven:
		r.primaries /= 2
		r.calm, r.returned = evidence{}, true
	}
}

// observeLoad updates each member's relief.
func (t *tracker) observeLoad(st *internalv1.ClusterState, now time.Time) {
	var all []float32
	for _, l := range t.lives {
		if !l.down && l.report.GetCpu() > 0 {
			all = append(all, l.report.Cpu)
		}
	}
	if len(all) < 2 {
		return
	}
	slices.Sort(all)
	for id, l := range t.lives {
		if !l.down && l.report.GetCpu() > 0 {
			l.relief.observe(now, l.report.Cpu, all[(len(all)-1)/2], func() int {
				return countFunc(st.Partitions, func(p *internalv1.PartitionConfig) bool { return p.Primary == string(id) })
			})
		}
	}
}
