package check

import (
	"fmt"

	"github.com/millrace/millrace/plan"
)

// sampled reports whether an event is in the view "sample".
func (x arrived) sampled() bool { return x.seq%16 == 0 }

// sample follows a view whose rows are removed after a retention of 10 seconds.
func sample(_ *model, r *relation) follower {
	const retention = 10_000_000 // ticks
	var queue []arrived
	row := func(x arrived) Row { return fmt.Sprintf("%d|%d|%d", x.producer, x.seq, x.to) }
	return follower{
		event: func(x arrived) {
			if x.sampled() {
				queue = append(queue, x)
				r.set(row(x), row(x))
			}
		},
		pass: func(tick uint64) {
			for ; len(queue) > 0 && queue[0].tick+retention <= tick; queue = queue[1:] {
				r.set(row(queue[0]), "")
			}
		},
	}
}

// bursts follows a grouping over "sample" with a state_ttl of one second. The rows of a view arrive at their ticks.
func bursts(_ *model, r *relation) follower {
	const ttl = 1_000_000 // ticks
	type burst struct{ n, last int64 }
	open := map[int64]burst{}
	return follower{
		event: func(x arrived) {
			if !x.sampled() {
				return
			}
			b := open[x.to]
			if int64(x.tick) >= b.last+ttl {
				b.n = 0
			}
			open[x.to] = burst{b.n + 1, int64(x.tick)}
			r.set(fmt.Sprint(x.to), fmt.Sprintf("%d|%d", x.to, b.n+1))
		},
		pass: func(tick uint64) {
			for account, b := range open {
				if b.last+ttl <= plan.NowAt(int64(tick)) {
					delete(open, account)
					r.set(fmt.Sprint(account), "")
				}
			}
		},
	}
}
