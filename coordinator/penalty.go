package coordinator

import (
	"time"

	"github.com/millrace/millrace/internal/retry"
)

// evidence accumulates the time for which a member has shown a symptom, less the time for which it has not. The symptom is proven when that reaches a
// limit, and stays proven until it is back at zero. A member near the limit therefore does not alternate.
type evidence struct {
	observed time.Time
	amount   time.Duration
	proven   bool
}

// observe records the time since the last observation with a weight: 1 if the member shows the symptom, and a negative one if it does not.
func (e *evidence) observe(now time.Time, weight float64, limit time.Duration) {
	// After a longer gap, nothing is known about the time in between.
	elapsed := min(now.Sub(e.observed), time.Second)
	e.observed, e.amount = now, min(max(e.amount+time.Duration(weight*float64(elapsed)), 0), limit)
	e.proven = e.amount == limit || e.proven && e.amount > 0
}

// idleWeight is the weight of a time in which the member had no work that could show the symptom.
const idleWeight = -1.0 / 8

// weightOf returns the weight of an observation that shows a symptom or refutes it.
func weightOf(shown bool) float64 {
	if shown {
		return 1
	}
	return -1
}

// penalty keeps a member from being a primary after the evidence against it has ended. Its length doubles with each relapse, so a member that fails
// whenever it gets work disturbs the cluster less and less often.
type penalty struct {
	reason reason        // reasonNone: the member has no penalty now
	until  time.Time     // it lasts at least until then; once it is over, this is when it ended
	length time.Duration // of the last one
}

// penaltyRules has the lengths of the penalties, and how long after one has ended the next counts as a relapse.
var penaltyRules = map[reason]struct{ first, longest, memory time.Duration }{
	reasonUnsteady: {10 * time.Second, time.Minute, 2 * time.Minute},
	reasonLagging:  {10 * time.Second, 10 * time.Minute, 10 * time.Minute},
	reasonLossy:    {10 * time.Second, 10 * time.Minute, 10 * time.Minute},
	reasonSlow:     {2 * time.Minute, 64 * time.Minute, 64 * time.Minute},
}

// update applies the highest reason for which there is evidence now.
func (p *penalty) update(found reason, now time.Time) {
	if found < p.reason && !now.Before(p.until) {
		p.reason, p.until = reasonNone, now
	}
	if found > p.reason {
		p.impose(found, now)
	}
}

// impose begins a penalty, unless the member already has one for a higher reason.
func (p *penalty) impose(r reason, now time.Time) {
	if r < p.reason {
		return
	}
	rule := penaltyRules[r]
	if now.Sub(p.until) > rule.memory {
		p.length = 0
	}
	p.length = retry.Backoff{Min: rule.first, Max: rule.longest}.After(p.length)
	p.reason, p.until = r, now.Add(p.length)
}
