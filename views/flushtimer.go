package views

import (
	"sync/atomic"
	"time"
)

// flushPacer lengthens the interval between flushes while they are expensive.
type flushPacer struct {
	interval time.Duration // Config.FlushInterval
	spent    atomic.Int64  // nanoseconds in flushes since the last call of adjust
	delay    atomic.Int64  // nanoseconds added to interval
}

// slowestFlushes bounds the pacer's interval, in multiples of FlushInterval. A failover replays that much of the logs.
const slowestFlushes = 4

// adjust lengthens the interval while flushes take more than a twentieth of the time. With thousands of targets, the sum can be large although
// each flush is short. A longer interval writes a frequently changed key fewer times.
func (p *flushPacer) adjust(since time.Duration) {
	took, wait := time.Duration(p.spent.Swap(0)), time.Duration(p.delay.Load())
	step := p.interval / 4
	switch {
	case took > since/20:
		wait = min(wait+step, (slowestFlushes-1)*p.interval)
	case took < since/40:
		wait = max(wait-step, 0)
	}
	p.delay.Store(int64(wait))
}

// flushTimer decides when one target's changes are old enough for a flush. target.mu guards it, except for soon and idle.
type flushTimer struct {
	pacer     *flushPacer
	view      *view
	dirtyFrom time.Time     // of the oldest change that is not stored; zero if there is none
	took      time.Duration // the duration of the last flush
	loading   bool          // a table is being loaded, and is flushed as late as slowestFlushes allows
	soon      atomic.Bool   // a flush is near, so the next work must come with its positions
	idle      atomic.Bool   // no periodic work can become due before the target runs, changes or flushes again
}

// touch records a change that is not stored.
func (f *flushTimer) touch() {
	if f.clean() {
		f.dirtyFrom = time.Now()
		f.endIdle()
	}
}

// endIdle makes the periodic work visit the target again.
func (f *flushTimer) endIdle() {
	f.idle.Store(false)
	f.view.activate()
}

// clean reports whether all changes are stored.
func (f *flushTimer) clean() bool { return f.dirtyFrom.IsZero() }

// maxAge returns for how long a change may remain in memory.
func (f *flushTimer) maxAge(backfilling bool) time.Duration {
	age := max(f.pacer.interval+time.Duration(f.pacer.delay.Load()), 20*f.took)
	if f.loading {
		age = max(age, slowestFlushes*f.pacer.interval)
	}
	if backfilling {
		age = max(age, 30*f.pacer.interval)
	}
	return age
}

// flushed records the end of a flush.
func (f *flushTimer) flushed(began time.Time) {
	f.dirtyFrom, f.took, f.loading = time.Time{}, time.Since(began), false
	f.endIdle()
	f.pacer.spent.Add(int64(f.took))
}
