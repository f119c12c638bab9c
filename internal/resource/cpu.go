package resource

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Class is the urgency of a piece of work.
type Class uint8

// The classes, the most urgent first.
const (
	Live Class = iota
	AdHoc
	Backfill
	classes
)

// classCost is the factor by which CPU time counts against a share. A class with twice the cost gets half the time while the two compete.
var classCost = [classes]int64{Live: 1, AdHoc: 2, Backfill: 8}

const (
	// turnLength is how long a task runs before the queue decides again.
	turnLength = 4 * time.Millisecond
	// blockedAfter is how long a task may hold a processor without reporting progress. It is then assumed to wait for something else.
	blockedAfter = 50 * time.Millisecond
	// maxWait is how long a task waits before it may go ahead of those with lower shares, so that no weight starves it.
	maxWait = 250 * time.Millisecond
	// overdueInterval spaces such turns, or a role could take the whole node with enough waiting tasks.
	overdueInterval = 20 * turnLength
	// maxCredit bounds the advantage that a share collects while it is idle.
	maxCredit = 100 * time.Millisecond
)

// A consumer is busy once it has used a quarter of a processor for about 20 ms, and until it has rested for a third of a second at most.
const (
	debtFactor = 4
	busyDebt   = 80 * time.Millisecond
	maxDebt    = 400 * time.Millisecond
	// crowdedDebt replaces busyDebt for a role without light work on a crowded machine, where those 20 ms would delay the other roles.
	crowdedDebt = busyDebt / 4
	// doubtfulStep is the most that one step counts for in a role that has light work. The process may have been stalled, so it takes two such steps.
	doubtfulStep = 15 * time.Millisecond
)

// share is the weighted CPU time of a group, or of one class of a tenant, as in start-time fair queuing. Its siblings have a common floor, which is
// the position of the one that ran last. Concurrent updates may lose a charge, which only makes the division less exact.
type share struct{ used atomic.Int64 }

func (s *share) position(floor *atomic.Int64) int64 {
	return max(s.used.Load(), floor.Load()-int64(maxCredit))
}

func (s *share) charge(floor *atomic.Int64, cost int64) {
	at := s.position(floor)
	s.used.Store(at + cost)
	if at > floor.Load() {
		floor.Store(at)
	}
}

// Busy reports whether the consumer has recently used much CPU time. Only busy consumers wait for a processor, so light work always goes first.
func (c *Consumer) Busy() bool { return c.busyAt(c.gov.now()) }

func (c *Consumer) busyAt(now int64) bool { return c.isHigh(&c.debt, now) || c.floods(now) }

// isHigh reports whether a debt of the consumer, or of its role, makes it busy.
func (c *Consumer) isHigh(d *debt, now int64) bool {
	owed := time.Duration(d.Load() - now)
	return owed > busyDebt || owed > crowdedDebt && c.crowdsAt(now)
}

// floods reports whether c is one of many short statements of a role that together delay the light work of other roles.
func (c *Consumer) floods(now int64) bool {
	return c.spec.Kind == Statement && c.cpu.Load() >= int64(lightStatement) && c.roleFloods(now)
}

func (c *Consumer) roleFloods(now int64) bool {
	t := c.tenant.Load()
	return c.isHigh(&t.statements, now) && c.sharedAt(now) && !t.hasLightWork(now)
}

func (t *tenant) hasLightWork(now int64) bool {
	return t.lightViews.steady(now) || t.lightStatements.steady(now)
}

// debt measures recent CPU time. It is the time until which its owner would have to rest to be even.
type debt struct{ atomic.Int64 }

// add counts a step, of which at most limit may have been CPU time.
func (d *debt) add(spent, limit, now int64) {
	d.Store(min(max(d.Load(), now-spent)+spent+(debtFactor-1)*min(spent, limit), now+int64(maxDebt)))
}

// keep restores a debt after a wait for a processor, which is no rest. before is its value when the wait began.
func (d *debt) keep(before, waited int64) { d.Store(max(d.Load(), before+waited)) }

// charge counts CPU time that ended at now.
func (c *Consumer) charge(class Class, spent, now int64) {
	t := c.tenant.Load()
	c.cpu.Add(spent)
	t.cpu.Add(spent)
	switch {
	case spent <= int64(doubtfulStep) || !t.hasLightWork(now):
		c.debt.add(spent, spent, now)
	case now-spent >= c.doubtedAt.Load(): // all tasks of the consumer see the same stall
		c.doubtedAt.Store(now)
		c.debt.add(spent, int64(doubtfulStep), now)
	}
	if c.spec.Kind == Statement && c.cpu.Load() >= int64(lightStatement) {
		t.statements.add(spent, spent, now)
	}
	if !c.busyAt(now) {
		return
	}
	c.list()
	c.gov.busyAt.Store(now)
	c.wasBusy.Store(now)
	if c.sharedAt(now) || c.spec.Kind == Statement && c.cpu.Load() >= int64(longWork) {
		c.gov.contendedAt.Store(now)
	}
	c.gov.cpu.pace.charge(Claim{c, class}, spent, now)
	cost := spent * classCost[class]
	t.shares[class].charge(&t.group.floor, cost)
	t.group.share.charge(&c.gov.floor, cost*DefaultWeight/t.group.limits.Load().CPUWeight)
}

// Contended reports whether, in the last two seconds, a consumer has been busy beside light work, or a statement or a tick has been long. A view that
// only works through many short ticks does not count.
func (g *Governor) Contended() bool {
	at := g.contendedAt.Load()
	return at != 0 && g.now()-at < int64(2*time.Second)
}

// NoteParallel records that a statement begins to work on several goroutines.
func (g *Governor) NoteParallel() { g.parallelAt.Store(g.now()) }

// Parallel reports whether NoteParallel was called within the last two seconds.
func (g *Governor) Parallel() bool {
	at := g.parallelAt.Load()
	return at != 0 && g.now()-at < int64(2*time.Second)
}

// Claim is a consumer's demand for CPU time in a class.
type Claim struct {
	Consumer *Consumer
	Class    Class
}

// Compare orders claims by their right to run next: first by the weighted time of their groups, and within a group by that of their roles.
func (a Claim) Compare(b Claim) int {
	x, y := a.Consumer.tenant.Load(), b.Consumer.tenant.Load()
	if floor := &a.Consumer.gov.floor; x.group != y.group {
		return cmp.Compare(x.group.share.position(floor), y.group.share.position(floor))
	}
	return cmp.Compare(x.shares[a.Class].position(&x.group.floor), y.shares[b.Class].position(&x.group.floor))
}

// hasCredit reports whether the claim has had much less than its share of late.
func (a Claim) hasCredit() bool {
	t := a.Consumer.tenant.Load()
	return t.shares[a.Class].used.Load() < t.group.floor.Load()-int64(maxCredit/2) || t.group.share.used.Load() < a.Consumer.gov.floor.Load()-int64(maxCredit/2)
}

// cpuQueue lets only Config.Processors tasks of busy consumers run at once. Go's scheduler would run all of them in turn, and each step of an append
// would wait for a whole round. A turn expires unless its holder reports progress, so a task that blocks cannot hold up the others.
type cpuQueue struct {
	gov  *Governor
	pace pace

	mu      sync.Mutex
	running []*Meter
	waiting []*Meter // in order of arrival
	overdue int64    // when a task last got a turn because of maxWait
	timer   *time.Timer
	due     int64 // when the timer fires; 0: it is not set
}

// acquire ends m's turn, if it has one, and waits for its next turn or for the end of its context.
func (q *cpuQueue) acquire(m *Meter, now int64) {
	if m.granted == nil {
		m.granted = make(chan struct{}, 1)
	}
	q.mu.Lock()
	q.remove(m)
	m.queued = now
	q.waiting = append(q.waiting, m)
	q.dispatch(now)
	q.mu.Unlock()
	select {
	case <-m.granted:
	case <-m.ctx.Done():
		q.release(m, now)
		select {
		case <-m.granted:
		default:
		}
	}
}

// release ends m's turn or its wait.
func (q *cpuQueue) release(m *Meter, now int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.remove(m)
	q.dispatch(now)
}

func (q *cpuQueue) remove(m *Meter) {
	is := func(o *Meter) bool { return o == m }
	q.running, q.waiting = slices.DeleteFunc(q.running, is), slices.DeleteFunc(q.waiting, is)
	m.hasTurn.Store(false)
}

// dispatch gives the free processors to waiting tasks. The caller holds mu.
func (q *cpuQueue) dispatch(now int64) {
	patience, shared := blockedAfter, q.gov.hasLightWork(now)
	if shared {
		patience *= 4 // a long step is more likely than a blocked task, and a second task beside it would delay the light work
		q.pace.begin(now)
	} else {
		q.pace.lift()
	}
	q.pace.settle(now)
	if len(q.waiting) > 0 {
		q.running = slices.DeleteFunc(q.running, func(m *Meter) bool {
			blocked := now-m.seen.Load() > int64(patience)
			m.hasTurn.Store(!blocked)
			return blocked
		})
	}
	for len(q.running) < q.gov.cfg.Processors && len(q.waiting) > 0 {
		next := q.choose(now)
		if next < 0 {
			break
		}
		m := q.waiting[next]
		q.running, q.waiting = append(q.running, m), slices.Delete(q.waiting, next, next+1)
		m.seen.Store(now)
		m.hasTurn.Store(true)
		m.granted <- struct{}{}
	}
	switch {
	case shared && now-q.gov.busyAt.Load() < int64(maxRest+patience):
		q.wakeAfter(probeInterval, now)
	case len(q.waiting) > 0:
		q.wakeAfter(blockedAfter, now)
	}
}

// wakeAfter sets the timer, unless it is set. The caller holds mu.
func (q *cpuQueue) wakeAfter(delay time.Duration, now int64) {
	if q.due != 0 {
		return
	}
	if q.due = now + int64(delay); q.timer == nil {
		q.timer = time.AfterFunc(delay, q.wake)
	} else {
		q.timer.Reset(delay)
	}
}

// choose returns the index of the waiting task that runs next, or -1 if all must rest. The caller holds mu.
func (q *cpuQueue) choose(now int64) (next int) {
	next = -1
	for i, m := range q.waiting {
		switch {
		case !q.pace.admits(m.claim, q.running, now):
		case i == 0 && now-m.queued >= int64(maxWait) && now-q.overdue >= int64(overdueInterval):
			q.overdue = now
			return 0
		case next < 0 || m.claim.Compare(q.waiting[next].claim) < 0:
			next = i
		}
	}
	return next
}

// wake runs when the timer fires. How late that is shows how long light work waits for a processor.
func (q *cpuQueue) wake() {
	q.mu.Lock()
	defer q.mu.Unlock()
	now := q.gov.now()
	q.pace.observe(now, time.Duration(now-q.due))
	q.due = 0
	q.dispatch(now)
}
