package partition

import (
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/ids"
)

// clusterClock keeps this machine's clock honest. Ticks are the cluster's time: the median of the nodes' clocks, where there
// are three and more. A clock that was set wrong, or steps, must neither date records far off (times in a log never go
// back, so one wrong batch would date all that follow it) nor have retention remove what isn't old.
type clusterClock struct {
	newest atomic.Uint64 // tick that was heard of
	began  time.Time     // when this clock was made
	at     atomic.Int64  // when the newest tick was heard of, in nanoseconds since began, by no clock that steps
}

// clockSlack is how far this machine's clock may be from the newest tick before that is taken for the time.
const clockSlack = 10 * time.Second

func (c *clusterClock) heard(t ids.Tick) {
	if uint64(t) > c.newest.Load() { // ticks come one after the other
		c.newest.Store(uint64(t))
		c.at.Store(int64(time.Since(c.began)))
	}
}

// stamp is the time of a batch that came now, wall by this machine's clock; both in microseconds since the Unix epoch.
func (c *clusterClock) stamp(wall int64) int64 {
	tick := int64(c.newest.Load())
	if slack := clockSlack.Microseconds(); tick != 0 && (wall < tick-slack || wall > tick+slack) {
		return tick
	}
	return wall
}

// now is the time, wall by this machine's clock. Unlike stamp it goes on where no ticks come: a node that is cut off must let passwords end.
func (c *clusterClock) now(wall int64) int64 {
	tick := c.byTicks()
	if slack := clockSlack.Microseconds(); tick != 0 && (wall < tick-slack || wall > tick+slack) {
		return tick
	}
	return wall
}

// passed is a time that has passed by this machine's clock and by the cluster's: what is older than a retention before it
// is old. Before the first tick nothing is.
func (c *clusterClock) passed(wall int64) int64 { return min(wall, int64(c.newest.Load())) }

// byTicks returns the newest tick plus the time since it arrived, or 0 before the first tick.
func (c *clusterClock) byTicks() int64 {
	tick := int64(c.newest.Load())
	if tick != 0 {
		tick += (time.Since(c.began) - time.Duration(c.at.Load())).Microseconds()
	}
	return tick
}

// tickLead is how far the ticks of a new leader may be ahead of the clocks: the window that its predecessor has reserved, and a margin.
const tickLead = 4 * time.Second

// reached implements Host.TimeReached.
func (c *clusterClock) reached(wall int64) int64 {
	tick := c.byTicks()
	if slack := clockSlack.Microseconds(); wall < tick-slack || wall > tick+slack {
		return max(0, tick-tickLead.Microseconds())
	}
	return min(wall, tick)
}

// hostClock combines the machine's clock with the cluster's. It needs no lock.
type hostClock struct {
	clusterClock
	wall func() time.Time // Config.Now
}

// uptime returns the monotonic time since the host was created.
func (c *hostClock) uptime() time.Duration { return time.Since(c.began) }

// wallMicros returns the machine's time in microseconds since the Unix epoch.
func (c *hostClock) wallMicros() int64 { return c.wall().UnixMicro() }

// arrival returns the timestamp of a batch that arrives now.
func (c *hostClock) arrival() int64 { return c.stamp(c.wallMicros()) }

// passedMicros returns a time that both clocks have reached. Retention measures ages from it.
func (c *hostClock) passedMicros() int64 { return c.passed(c.wallMicros()) }
