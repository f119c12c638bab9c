package resource

import (
	"cmp"
	"math"
	"sync/atomic"
	"time"
)

const (
	// Each piece of light work adds lightCredit, up to maxLightCredit, and the credit runs out in real time. From steadyCredit, the work is steady.
	lightCredit    = 100 * time.Millisecond
	steadyCredit   = 300 * time.Millisecond
	maxLightCredit = time.Second
	// lightSpacing is the time within which pieces count as one.
	lightSpacing = 10 * time.Millisecond
	// lightStatement is the most CPU time of a statement that counts as light work.
	lightStatement = time.Millisecond
)

// lightWork detects light work that arrives more than ten times a second. It is safe for concurrent use.
type lightWork struct{ last, until atomic.Int64 }

// note records that a piece has ended.
func (w *lightWork) note(now int64) {
	if now-w.last.Load() >= int64(lightSpacing) {
		w.last.Store(now)
		w.until.Store(min(max(w.until.Load(), now)+int64(lightCredit), now+int64(maxLightCredit)))
	}
}

func (w *lightWork) steady(now int64) bool { return w.until.Load()-now > int64(steadyCredit) }

// lightSource detects steady light work of one kind, and whether it all comes from one view or one role. It is safe for concurrent use.
type lightSource struct {
	all, mixed lightWork
	last       atomic.Uint64
}

func (s *lightSource) note(source uint64, now int64) {
	if s.all.note(now); s.last.Load() != source {
		s.last.Store(source)
		s.mixed.note(now)
	}
}

// steadyBesides reports whether there is steady work from others than source.
func (s *lightSource) steadyBesides(source uint64, now int64) bool {
	return s.mixed.steady(now) || s.all.steady(now) && s.last.Load() != source
}

// noteLight records that a piece of the consumer's work was light.
func (c *Consumer) noteLight(now int64) {
	g, t := c.gov, c.tenant.Load()
	if g.light.note(now); c.spec.Kind == View {
		t.lightViews.note(now)
		g.lightViews.note(c.spec.ID, now)
	} else {
		t.lightStatements.note(now)
		g.lightRoles.note(t.role, now)
	}
}

func (g *Governor) hasLightWork(now int64) bool {
	return g.light.steady(now) || g.lightAppends.all.steady(now)
}

// Shared reports whether light work that the consumer must not delay runs steadily on its node.
func (c *Consumer) Shared() bool { return c.sharedAt(c.gov.now()) }

// sharedAt disregards, for a view, its own light pieces and the statements of its role, which probably read it or wait for it.
func (c *Consumer) sharedAt(now int64) bool {
	g := c.gov
	if g.lightAppends.steadyBesides(c.Role(), now) {
		return true
	}
	if steady := g.light.steady(now); !steady || c.spec.Kind != View {
		return steady
	}
	return g.lightViews.steadyBesides(c.spec.ID, now) || g.lightRoles.steadyBesides(c.Role(), now)
}

const (
	// probeInterval is how often a shared node measures how late a goroutine wakes, while busy consumers run.
	probeInterval = 4 * time.Millisecond
	// toleratedDelay is the lateness from which busy consumers get less time. A replicated append meets that delay several times.
	toleratedDelay = 3 * time.Millisecond
	// patientDelay replaces it during work for which nothing waits; see BePatient.
	patientDelay = 1200 * time.Microsecond
	// idleReserve is how many of the idle processors heavy work does not get at first.
	idleReserve = 0.75
	// maxRest bounds the wait that one long step causes.
	maxRest = 500 * time.Millisecond
)

// These are parts of all processors.
const (
	firstPace    = 0.5  // at most
	paceDecrease = 0.7  // a factor, for each late probe
	paceIncrease = 0.3  // of the limit, per second, which balances about one late probe
	leastPace    = 0.04 // for a group with the default weight
	// leastSharingPace is for a role that has light work too, as in a cluster with only one role.
	leastSharingPace = 0.1
	// leastOwnPace is for the live views of a role that has light views too. They are one pipeline, in which a view that falls behind is the greater harm.
	leastOwnPace = 0.5
)

// catchUpTime is how long CatchUp lasts.
const catchUpTime = 20 * time.Second

// CatchUp exempts a view from the pace for a while. A light view is busy while it replays the input since its last checkpoint, and its readers wait.
func (c *Consumer) CatchUp() { c.catchesUp.Store(c.gov.now() + int64(catchUpTime)) }

// BePatient makes the pace tolerate less delay of light work for the next second.
func (c *Consumer) BePatient() { c.gov.cpu.pace.patient.Store(c.gov.now() + int64(time.Second)) }

// pace limits the CPU time that busy consumers use together on a shared node. It follows the delay that light work sees: it rises slowly
// and falls quickly. That delay includes what the CPU queue cannot see: garbage collection, page faults and other processes.
type pace struct {
	limit atomic.Uint64 // bits of a part of all processors; 0: the node is not shared
	// Claims whose least part is above the limit do not rest for the others, or they would not get that part.
	usual, raised rest
	slowed        slowdown
	first         atomic.Uint64 // bits of the limit with which heavy work starts; 0: firstPace
	patient       atomic.Int64  // until when patientDelay applies
	probed        int64         // when observe last ran; guarded by the CPU queue's lock
}

// rest is the time for which some claims must wait.
type rest struct {
	owed  atomic.Int64 // that settle has yet to add to until
	until int64        // guarded by the CPU queue's lock
}

func (p *pace) part() float64 { return math.Float64frombits(p.limit.Load()) }

// observe adapts the pace to one measurement.
func (p *pace) observe(now int64, late time.Duration) {
	part, elapsed := max(p.part(), leastPace), time.Duration(min(now-p.probed, int64(maxRest))).Seconds()
	switch {
	case late > toleratedDelay, late > patientDelay && now < p.patient.Load():
		part = max(part*paceDecrease, leastPace)
	default:
		part = min(part*(1+paceIncrease*elapsed), 1)
	}
	p.probed = now
	p.limit.Store(math.Float64bits(part))
}

// begin sets the first limit if heavy work is only starting.
func (p *pace) begin(now int64) {
	if p.part() == 0 || now-p.probed > int64(maxRest) {
		p.probed = now
		p.limit.Store(cmp.Or(p.first.Load(), math.Float64bits(firstPace)))
	}
}

// MeasureIdle derives the pace with which heavy work starts from the machine's idle processors. Otherwise light work would be delayed until the probes
// have found the limit. One goroutine calls it about once a second.
func (g *Governor) MeasureIdle() {
	if g.cfg.IdleProcessors != nil && g.hasLightWork(g.now()) {
		part := (g.cfg.IdleProcessors() - idleReserve) / float64(g.cfg.Processors)
		g.cpu.pace.first.Store(math.Float64bits(min(max(part, leastPace), firstPace)))
	}
}

// crowdsAt reports whether even a short burst of the consumer's work would delay other roles: only they have steady light work, and the machine has
// less than one idle processor beyond the reserve.
func (c *Consumer) crowdsAt(now int64) bool {
	g := c.gov
	first := math.Float64frombits(g.cpu.pace.first.Load())
	scarce := first == leastPace || first > 0 && first < min(firstPace, 1/float64(g.cfg.Processors))
	return scarce && c.sharedAt(now) && !c.tenant.Load().hasLightWork(now)
}

// lift removes the limit.
func (p *pace) lift() {
	p.limit.Store(0)
	p.usual.until, p.raised.until = 0, 0
}

// processors returns how many processors a claim may use. limited is false if it is exempt. A table is, because writes to it wait for its ticks.
func (p *pace) processors(a Claim, now int64) (n float64, limited bool) {
	part, t := p.part(), a.Consumer.tenant.Load()
	if part == 0 || a.Consumer.spec.Protected || now < a.Consumer.catchesUp.Load() || !a.Consumer.sharedAt(now) {
		return 0, false
	}
	if a.Class == Live && t.lightViews.steady(now) {
		part = max(part, leastOwnPace)
	} else if t.hasLightWork(now) {
		part = max(part, leastSharingPace)
	}
	part = max(part, leastPace*float64(t.group.limits.Load().CPUWeight)/DefaultWeight)
	return part * float64(a.Consumer.gov.cfg.Processors), part < 1
}

// restOf returns the rest that applies to a claim that may use n processors.
func (p *pace) restOf(a Claim, n float64) *rest {
	if n > p.part()*float64(a.Consumer.gov.cfg.Processors) {
		return &p.raised
	}
	return &p.usual
}

// admits reports whether a claim's task may start a turn beside the running ones. A claim with credit does not wait for others.
func (p *pace) admits(a Claim, running []*Meter, now int64) bool {
	n, limited := p.processors(a, now)
	if !limited || p.restOf(a, n).until <= now && float64(len(running)) < n {
		return true
	}
	t, own := a.Consumer.tenant.Load(), 0
	for _, m := range running {
		if m.claim.Consumer.tenant.Load() == t {
			own++
		}
	}
	return a.hasCredit() && (float64(own) < n || t.hasLightWork(now))
}

// charge counts CPU time of a busy consumer. It needs no lock.
func (p *pace) charge(a Claim, spent, now int64) {
	if n, limited := p.processors(a, now); limited {
		p.restOf(a, n).owed.Add(int64(float64(spent) / n))
		part := n / float64(a.Consumer.gov.cfg.Processors)
		a.Consumer.slowed.note(part, now)
		p.slowed.note(part, now)
	}
}

// settle turns the charges into rest. The work that they are for has taken about one turn of that time already.
func (p *pace) settle(now int64) {
	p.usual.settle(now)
	p.raised.settle(now)
}

func (r *rest) settle(now int64) {
	if owed := r.owed.Swap(0); owed > 0 {
		r.until = min(max(r.until, now-int64(turnLength+probeInterval))+owed, now+int64(maxRest))
	}
}
