package coordinator

import (
	"time"

	"github.com/millrace/millrace/internal/ids"
)

// oracle issues ticks. It is a state machine without clock or I/O: its caller passes the time, twice over. now is
// monotonic and sets the pace; wall, in microseconds since the epoch, sets the ticks' values and may step either way.
//
// After TiKV's timestamp oracle (PD, server/tso): a ceiling some seconds ahead is made durable first, ticks below it cost
// nothing, and a new leader begins above its predecessor's ceiling. A leader that finds the clock behind what was issued
// (its predecessor's ceiling, or a clock set back) lets ticks run at half the clock's speed until it has caught up:
// they still grow and still tell time, and the distance shrinks. While ticks are ahead of the clock only little is
// reserved, so that leaders that follow each other quickly don't add up their windows.
type oracle struct {
	cfg TickConfig

	last    ids.Tick // the highest that was issued or may have been
	ceiling ids.Tick // durable; no tick above it is issued
	holds   int      // commands in flight during which no tick is issued; see catalog.SeparatesTicks

	issued time.Time // when the last was issued
	holdTo time.Time // the pace stays up until then
	began  time.Time // when the activity began that goes on
	since  int       // ticks since the last activity
	work   workload
	// followed: what becomes of records goes on to other systems, though nobody waits for it.
	followed bool
	span     int // see tickSpan

	onDemand bool      // the last tick told the nodes to ask for the next
	asked    bool      // one has since
	answered time.Time // when the last tick was issued that had been asked for
	urged    bool      // a statement waits for the next tick, but not for later ones
}

// workload is what the pace follows, of all nodes.
type workload struct {
	lively bool          // somebody waits for ticks
	asks   bool          // only for those that close appends, and nodes ask for these
	busy   float64       // 0: the cluster keeps up; 1: it is full
	commit time.Duration // recent time from append to commit
	rate   float64       // bytes appended a second, at the node that gets most
}

// settleTicks is how many ticks follow an append before the pace falls: the first opens a tick above the append's, and
// by the next it is committed and the tick that it was stamped with closes.
const settleTicks = 3

// newOracle begins above floor, which no former leader has passed, at the fast pace: nodes wait for the new leader.
func newOracle(cfg TickConfig, floor ids.Tick, now time.Time) *oracle {
	return &oracle{cfg: cfg, last: floor, ceiling: floor, issued: now, holdTo: now, began: now}
}

// activity notes that something was appended or waits for a tick.
func (o *oracle) activity(now time.Time) {
	if !o.active(now) {
		o.began = now
	}
	o.holdTo = now.Add(o.cfg.Hold)
	o.since = 0
}

// ask notes that a node wants the next tick, and tells whether that may bring it forward.
func (o *oracle) ask() (sooner bool) {
	sooner = o.onDemand && !o.asked
	o.asked = true
	return sooner
}

// urge brings the next tick forward without changing the pace. It reports whether that is news.
func (o *oracle) urge() (sooner bool) {
	sooner, o.urged = !o.urged, true
	return sooner
}

// still tells that nothing has happened for so long, and nobody waits for anything, that ticks need not hurry.
func (o *oracle) still(now time.Time) bool {
	return !o.work.lively && o.since >= settleTicks && now.Sub(o.holdTo) >= o.cfg.StillAfter
}

// active tells whether something was appended, or asked for a tick, just now.
func (o *oracle) active(now time.Time) bool { return o.since < settleTicks || now.Before(o.holdTo) }

// unwatched tells that appends go on, and nobody waits for what becomes of them: each tick costs every view that has something in it. The first
// ones after quiet times come fast all the same: who appends one record often reads next.
func (o *oracle) unwatched(now time.Time) bool {
	return !o.work.lively && (o.since >= settleTicks || now.Sub(o.began) >= o.cfg.Hold)
}

// lazy tells that the next tick takes its time though there are appends: whoever begins to read asks for one first.
func (o *oracle) lazy(now time.Time) bool {
	return o.active(now) && o.pace(now) > max(o.cfg.Full, o.floor())
}

// floor is the shortest interval for the size of the cluster and its objects.
func (o *oracle) floor() time.Duration {
	return min(o.cfg.PerNode*time.Duration(o.span), o.cfg.Lazy)
}

// unhurried is the pace while nobody waits. Much that is appended comes in more ticks, so that views work on it in pieces that fit their caches.
func (o *oracle) unhurried() time.Duration {
	if o.followed || o.work.rate*o.cfg.Full.Seconds() >= float64(o.cfg.LazyBytes) {
		return o.cfg.Full
	}
	filled := time.Duration(float64(o.cfg.LazyBytes) / max(o.work.rate, 1) * float64(time.Second))
	return min(filled, o.cfg.Lazy)
}

// waitsToBeAsked tells that ticks come on demand: at once after an append, unless one came just now, and not for nothing.
func (o *oracle) waitsToBeAsked() bool { return o.onDemand && o.work.lively && o.work.asks }

// pace is the time from one tick to the next, unless that is asked for.
func (o *oracle) pace(now time.Time) time.Duration {
	switch {
	case o.still(now):
		return o.cfg.Still
	case !o.active(now):
		return max(o.cfg.Quiet, o.floor())
	case o.unwatched(now):
		return max(o.unhurried(), o.floor())
	case o.waitsToBeAsked():
		return max(o.cfg.Full, o.floor())
	}
	return o.hurried()
}

// hurried is the pace while somebody waits. Ticks that follow each other faster than groups are committed serve nobody.
func (o *oracle) hurried() time.Duration {
	busy := min(max(o.work.busy, 0), 1)
	p := o.cfg.Fast + time.Duration(busy*float64(o.cfg.Full-o.cfg.Fast))
	return max(min(max(p, o.work.commit), o.cfg.Full), o.floor())
}

// due is when the next tick is.
func (o *oracle) due(now time.Time) time.Time {
	if o.asked && o.waitsToBeAsked() {
		return o.answered.Add(o.hurried())
	}
	if o.urged {
		return o.issued.Add(min(o.pace(now), o.hurried()))
	}
	return o.issued.Add(o.pace(now))
}

// issue returns the next tick; ok is false while all reserved ones are used up.
func (o *oracle) issue(now time.Time, wall uint64) (t ids.Tick, ok bool) {
	if o.holds > 0 {
		return 0, false
	}
	next := ids.Tick(wall)
	if o.cfg.Clock != nil {
		if next = max(next+o.cfg.Step-1, o.last+o.cfg.Step); next > o.ceiling { // a tick on the way would depend on the reservations
			return 0, false
		}
	} else if next <= o.last {
		slow := ids.Tick(max(now.Sub(o.issued), 0).Microseconds() / 2)
		next = o.last + max(slow, 1)
	}
	next = min(next, o.ceiling)
	next -= next % max(o.cfg.Step, 1)
	if next <= o.last {
		return 0, false
	}
	o.last, o.issued = next, now
	o.since = min(o.since+1, settleTicks)
	if o.asked {
		o.answered = now
	}
	o.asked, o.urged, o.onDemand = false, false, o.work.lively && o.work.asks
	return next, true
}

// What is reserved at a time while ticks are ahead of the clock, and while they are so by more than a window: a leader
// that comes then adds no more than that to the distance.
const (
	aheadWindow    = 500 * time.Millisecond
	farAheadWindow = 200 * time.Millisecond
)

// reserve tells which ceiling to make durable now; ok is false while there is enough room.
func (o *oracle) reserve(wall uint64) (ceiling ids.Tick, ok bool) {
	window, from := o.cfg.Window, ids.Tick(wall)
	if from < o.last {
		window = aheadWindow
		if o.last-from > ids.Tick(o.cfg.Window.Microseconds()) {
			window = farAheadWindow
		}
		from = o.last
	}
	micros := ids.Tick(window.Microseconds())
	enough := micros / 2
	if o.still(o.issued) { // each reservation wakes all nodes and their disks, and nobody waits for the next tick
		enough = min(enough, ids.Tick(o.cfg.Still.Microseconds())*3/2)
	}
	if o.ceiling >= from && o.ceiling-from >= enough {
		return 0, false
	}
	return from + micros, true
}

// reserved takes over a ceiling that is durable.
func (o *oracle) reserved(ceiling ids.Tick) { o.ceiling = max(o.ceiling, ceiling) }
