package resource

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/yield"
)

const (
	// checkInterval is the least time between two updates of a consumer's counters, which its tasks share.
	checkInterval = 250 * time.Microsecond
	// heapInterval is how often a long piece of work is checked against the heap, whatever it has reported.
	heapInterval = 2 * time.Millisecond
	// skippedSteps is how many short steps follow each one that reads the clock.
	skippedSteps = 7
)

// longWork is the CPU time after which a piece of work makes the node contended, and is blamed for memory that nobody has reported.
const longWork = 250 * time.Millisecond

// Meter measures the CPU time of one task, which is a goroutine's work for a consumer. It is not safe for concurrent use.
type Meter struct {
	ctx   context.Context
	claim Claim
	yield yield.Turn
	skip  uint8 // calls of Step until the next Check
	queue bool  // the next Check waits for a turn, however soon it comes
	heavy bool  // the piece is heavy work beside light work, so Step skips nothing

	last      int64 // up to when the time has been charged; 0 outside Begin and End
	spent     int64 // in this piece of work, at least
	charged   int64 // in all pieces of work
	turnEnds  int64
	heapCheck int64 // when the next one is due
	baseline  int64 // see checkHeap

	burstBegan int64 // in terms of Elapsed; see Trickle
	burstSteps uint8

	// These are shared with the cpuQueue.
	granted chan struct{}
	queued  int64
	seen    atomic.Int64 // when the task last reported progress
	hasTurn atomic.Bool
}

// NewMeter returns a meter for a task that ends with ctx.
func (c *Consumer) NewMeter(ctx context.Context) *Meter {
	return &Meter{ctx: ctx, claim: Claim{Consumer: c}}
}

// Context returns the task's context.
func (m *Meter) Context() context.Context { return m.ctx }

// Claim returns the consumer, and the class of the current piece of work.
func (m *Meter) Claim() Claim { return m.claim }

// Elapsed returns the task's CPU time so far, in nanoseconds.
func (m *Meter) Elapsed() int64 {
	if m.last == 0 {
		return m.charged
	}
	return m.charged + m.claim.Consumer.gov.now() - m.last
}

// Begin starts a piece of work.
func (m *Meter) Begin(class Class) {
	m.claim.Class, m.baseline, m.spent = class, 0, 0
	m.Resume()
	m.heapCheck = m.last + int64(heapInterval)
}

// End ends a piece of work, or interrupts it before the task waits for something else. It reports whether a piece was running.
func (m *Meter) End() (running bool) {
	if m.last == 0 {
		return false
	}
	c := m.claim.Consumer
	now := c.gov.now()
	m.charged += now - m.last
	if c.charge(m.claim.Class, now-m.last, now); m.hasTurn.Load() {
		c.gov.cpu.release(m, now)
	}
	// On an overloaded machine, a light view can look busy, but it still uses much less than the others.
	if at := c.wasBusy.Load(); c.spec.Kind == View && (at == 0 || now-at > int64(time.Second) || m.claim.hasCredit()) {
		c.noteLight(now)
	}
	m.last = 0
	m.yield.End()
	return true
}

// Resume continues a piece of work that End has interrupted. Work that reports only before it computes, and then hands its result on, would never
// be seen running. So beside light work, a busy consumer waits for a turn at its first report.
func (m *Meter) Resume() {
	c := m.claim.Consumer
	m.last = c.gov.now()
	m.queue = c.sharedAt(m.last) && c.busyAt(m.last)
	m.heavy = m.queue || c.spec.Kind == Statement && c.roleFloods(m.last)
}

// Exclude keeps a wait since the last report from being charged.
func (m *Meter) Exclude(waited time.Duration) {
	if m.last != 0 {
		m.last = min(m.last+int64(waited), m.claim.Consumer.gov.now())
	}
}

// Step is Check for work that comes in many steps. While they take only microseconds, it skips most of them.
func (m *Meter) Step() error {
	if m.skip > 0 && !m.heavy {
		m.skip--
		return nil
	}
	return m.Check()
}

// Check charges the time since the last call, and lets other work run if it is due. It fails if the node's memory has run out because of this
// consumer. It does not report the end of the context.
func (m *Meter) Check() error {
	if m.skip = skippedSteps; m.last == 0 {
		m.yield.Check()
		return nil
	}
	c := m.claim.Consumer
	g := c.gov
	now := g.now()
	if now-m.last < int64(checkInterval) && !m.queue {
		return nil
	}
	if m.queue = false; now-m.last > int64(4*checkInterval) {
		m.skip = 0
	}
	c.charge(m.claim.Class, now-m.last, now)
	m.charged += now - m.last
	m.spent += min(now-m.last, int64(turnLength)) // a longer gap may have been a stall of the whole process
	if m.seen.Store(now); m.spent >= int64(longWork) {
		g.contendedAt.Store(now)
	}
	if g.cfg.Processors > 0 && c.busyAt(now) && (!m.hasTurn.Load() || now > m.turnEnds) {
		m.takeTurn(now)
		m.heavy = m.heavy || c.sharedAt(now)
	}
	if c.spec.Background && c.sharedAt(now) {
		yield.Sleep(burstRest)
	}
	m.yield.Check()
	m.last = g.now()
	m.seen.Store(m.last)
	if g.cfg.HeapBytes == 0 || now < m.heapCheck || !c.busyAt(now) {
		return nil
	}
	if m.heapCheck = m.last + int64(heapInterval); m.baseline == 0 {
		m.baseline = readHeap().live
	}
	if m.spent < int64(longWork) { // the heap may have grown for others
		return g.checkHeap(c, 0, 0)
	}
	return g.checkHeap(c, 0, m.baseline)
}

// A thread that wakes may have to wait until one that computes has used up its time slice, which is about 3 ms on Linux. Work that sleeps after
// each burstLength delays it by no more than that.
const (
	burstLength = 300 * time.Microsecond
	burstRest   = 900 * time.Microsecond
)

// Trickle is called every microsecond or so by work for which nothing waits. Beside light work, it divides that work into short bursts.
func (m *Meter) Trickle() {
	if m.burstSteps++; m.burstSteps%32 != 0 || m.last == 0 || m.Elapsed() < m.burstBegan+int64(burstLength) {
		return
	}
	if c := m.claim.Consumer; c.Shared() {
		began := c.gov.now()
		c.gov.cpu.pace.slowed.note(leastBackgroundPart, began) // for the flushes and compactions that the work causes
		c.gov.contendedAt.Store(began)
		yield.Sleep(burstRest)
		m.Exclude(time.Duration(c.gov.now() - began))
	}
	m.burstBegan = m.Elapsed()
}

// AwaitTurn comes right after Begin or Resume, before a step of a statement that may take milliseconds. Beside light work, it waits if the
// consumer is busy, or if its role floods the node. Otherwise a burst of statements would run all their first steps at once.
func (m *Meter) AwaitTurn() {
	c := m.claim.Consumer
	if c.gov.cfg.Processors > 0 && m.heavy {
		m.takeTurn(m.last)
		m.queue, m.last = false, c.gov.now()
	}
}

func (m *Meter) takeTurn(now int64) {
	c := m.claim.Consumer
	all := &c.tenant.Load().statements
	own, ofRole := c.debt.Load(), all.Load()
	c.gov.cpu.acquire(m, now)
	granted := c.gov.now()
	m.turnEnds = granted + int64(turnLength)
	c.debt.keep(own, granted-now)
	all.keep(ofRole, granted-now)
}
