package coordinator

import (
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/ids"
)

// oracleRun drives an oracle as the leader does, on clocks of its own.
type oracleRun struct {
	t       *testing.T
	o       *oracle
	now     time.Time
	wall    int64 // microseconds
	durable ids.Tick
	issued  []ids.Tick
	times   []time.Time
}

func startOracle(t *testing.T, floor ids.Tick, wall int64) *oracleRun {
	r := &oracleRun{t: t, now: time.Unix(1000, 0), wall: wall, durable: floor}
	r.lead()
	return r
}

// lead puts a new leader in place, which knows what is durable and nothing else.
func (r *oracleRun) lead() { r.o = newOracle(DefaultConfig().Ticks, r.durable, r.now) }

// run lets time pass, in steps of half a millisecond.
func (r *oracleRun) run(d time.Duration) {
	const step = 500 * time.Microsecond
	for ; d > 0; d -= step {
		if c, ok := r.o.reserve(uint64(r.wall)); ok {
			if c <= r.durable {
				r.t.Fatalf("reserves %d, %d is durable", c, r.durable)
			}
			r.durable = c
			r.o.reserved(c)
		}
		if !r.now.Before(r.o.due(r.now)) {
			if tick, ok := r.o.issue(r.now, uint64(r.wall)); ok {
				r.take(tick)
			}
		}
		r.now = r.now.Add(step)
		r.wall += step.Microseconds()
	}
}

func (r *oracleRun) take(tick ids.Tick) {
	if n := len(r.issued); n > 0 && tick <= r.issued[n-1] {
		r.t.Fatalf("tick %d after %d", tick, r.issued[n-1])
	}
	if tick > r.durable {
		r.t.Fatalf("tick %d above the durable ceiling %d", tick, r.durable)
	}
	r.issued, r.times = append(r.issued, tick), append(r.times, r.now)
}

// since counts the ticks issued at or after at.
func (r *oracleRun) since(at time.Time) (n int) {
	for _, t := range r.times {
		if !t.Before(at) {
			n++
		}
	}
	return n
}

func (r *oracleRun) ahead() time.Duration {
	return time.Duration(int64(r.issued[len(r.issued)-1])-r.wall) * time.Microsecond
}

const testWall = 1_700_000_000_000_000

func TestOraclePace(t *testing.T) {
	r := startOracle(t, 0, testWall)
	r.run(time.Second) // past the start
	at := r.now
	r.run(2 * time.Second)
	if n := r.since(at); n < 3 || n > 4 {
		t.Errorf("still: %d ticks in two seconds, want 3 or 4", n)
	}
	at = r.now
	r.o.work.lively = true
	r.run(time.Second)
	if n := r.since(at); n < 9 || n > 11 {
		t.Errorf("quiet, as somebody waits: %d ticks in a second, want 10", n)
	}
	afterAppend := func(lively bool) int {
		r.o.work.lively = lively
		at := r.now
		r.o.activity(r.now)
		r.run(5 * time.Millisecond)
		if n := r.since(at); n < 2 {
			t.Errorf("%d ticks within 5ms after an append", n)
		}
		r.run(395 * time.Millisecond)
		return r.since(at)
	}
	if n := afterAppend(true); n < 20 || n > 35 {
		t.Errorf("%d ticks in 400ms after one append: 50ms fast, then quiet", n)
	}
	if n := afterAppend(false); n < settleTicks+3 || n > settleTicks+7 {
		t.Errorf("%d ticks in 400ms after one append for which nobody waits: enough to close its tick, then slower", n)
	}
	lively := false
	busyTicks := func(busy float64, commit time.Duration) int {
		at := r.now
		for range 100 {
			r.o.activity(r.now)
			r.o.work.lively, r.o.work.busy, r.o.work.commit = lively, busy, commit
			r.run(10 * time.Millisecond)
		}
		return r.since(at)
	}
	busyTicks(0, 0) // the beginning, in which they hurry
	if n := busyTicks(0, 0); n < 3 || n > 5 {
		t.Errorf("busy, and nobody waits: %d ticks a second, want 4", n)
	}
	if !r.o.lazy(r.now) {
		t.Error("whoever begins to read isn't told that ticks take their time")
	}
	r.o.work.rate = 20 << 20
	if n := busyTicks(0, 0); n < 18 || n > 22 {
		t.Errorf("20 MiB a second, and nobody waits: %d ticks a second, want 20 of 1 MiB", n)
	}
	r.o.work.rate = 1 << 30
	if n := busyTicks(0, 0); n < 48 || n > 52 || r.o.lazy(r.now) {
		t.Errorf("1 GiB a second, and nobody waits: %d ticks a second, lazy %v; want 50", n, r.o.lazy(r.now))
	}
	r.o.work.rate, r.o.followed = 0, true
	if n := busyTicks(0, 0); n < 48 || n > 52 || r.o.lazy(r.now) {
		t.Errorf("other systems follow: %d ticks a second, lazy %v; want 50", n, r.o.lazy(r.now))
	}
	r.o.followed = false
	lively = true
	if n := busyTicks(0, 0); n < 480 || n > 505 {
		t.Errorf("busy and keeping up: %d ticks a second, want 500", n)
	}
	if n := busyTicks(7, 0); n < 48 || n > 52 {
		t.Errorf("full: %d ticks a second, want 50", n)
	}
	if n := busyTicks(0, 10*time.Millisecond); n < 95 || n > 105 {
		t.Errorf("commits of 10ms: %d ticks a second, want 100", n)
	}
	if n := busyTicks(0, time.Second); n < 48 || n > 52 {
		t.Errorf("commits of 1s: %d ticks a second, want 50 at least", n)
	}
}

// TestOracleOnDemand: for subscribers alone a tick follows an append at once, and few come for nothing.
func TestOracleOnDemand(t *testing.T) {
	r := startOracle(t, 0, testWall)
	r.o.work = workload{lively: true, asks: true}
	r.run(time.Second)
	appends := func(every time.Duration) (ticks int, longest time.Duration) {
		began := r.now
		for r.now.Sub(began) < time.Second {
			at, before := r.now, len(r.times)
			r.o.activity(at)
			r.o.ask()
			r.run(every)
			if len(r.times) > before {
				longest = max(longest, r.times[before].Sub(at))
			} else {
				longest = every
			}
		}
		return r.since(began), longest
	}
	if ticks, longest := appends(5 * time.Millisecond); ticks != 200 || longest != 0 {
		t.Errorf("an append every 5ms: %d ticks a second, each after up to %v; want 200, at once", ticks, longest)
	}
	if ticks, longest := appends(41 * time.Millisecond); ticks > 75 || longest != 0 {
		t.Errorf("an append every 41ms: %d ticks a second, each after up to %v; want three for each, the first at once", ticks, longest)
	}
	if ticks, _ := appends(500 * time.Microsecond); ticks != 500 {
		t.Errorf("appends all the time: %d ticks a second, want 500", ticks)
	}
	r.o.work.commit = 10 * time.Millisecond
	if ticks, _ := appends(500 * time.Microsecond); ticks < 99 || ticks > 101 {
		t.Errorf("commits of 10ms: %d ticks a second, want 100", ticks)
	}
	r.o.work = workload{lively: true} // a statement waits, or a node is too old to ask
	if ticks, _ := appends(25 * time.Millisecond); ticks < 495 {
		t.Errorf("not on demand: %d ticks a second, want 500", ticks)
	}
}

// TestOracleUrged: a writer that needs one tick gets it at once, and the following ticks stay slow.
func TestOracleUrged(t *testing.T) {
	r := startOracle(t, 0, testWall)
	appendFor := func(d time.Duration) (ticks int) {
		before := len(r.times)
		for end := r.now.Add(d); r.now.Before(end); {
			r.o.activity(r.now)
			r.run(time.Millisecond)
		}
		return len(r.times) - before
	}
	appendFor(time.Second)
	for range 20 {
		r.o.urge()
		if first, later := appendFor(3*time.Millisecond), appendFor(50*time.Millisecond); first != 1 || later != 0 {
			t.Fatalf("%d ticks at once and %d later, want 1 and 0", first, later)
		}
	}
}

// TestHeartbeatsAtRest drives the loop of ticks over random activity: while heartbeats go out with ticks no follower, nor the leader's lease, waits too long for one.
func TestHeartbeatsAtRest(t *testing.T) {
	seed := firstSeed()
	t.Logf("again with -sim.base=%d", seed)
	rnd := rand.New(rand.NewPCG(seed, 2))
	cfg := DefaultConfig()
	now := time.Unix(1000, 0)
	o := newOracle(cfg.Ticks, 0, now)
	o.reserved(math.MaxInt64)
	h := heartbeats{every: cfg.Raft.Rest}
	last, rested := time.Time{}, 0 // of those with ticks; zero: Raft's own timers send them
	for activity := now; rested < 10_000; {
		if due := h.sooner(o.due(now)); due.Before(activity) {
			now = now.Add(max(due.Sub(now), 0))
		} else if now = activity; rnd.IntN(2) == 0 {
			o.activity(now)
			activity = now.Add(time.Duration(rnd.Int64N(int64(4 * time.Second))))
		} else { // the loop wakes for nothing
			activity = now.Add(time.Duration(rnd.Int64N(int64(time.Second))))
		}
		if !now.Before(o.due(now)) {
			o.issue(now, uint64(now.UnixMicro()))
		}
		send, usual := h.awake(now, o.still(now), cfg.Ticks.Full)
		if gap := now.Sub(last); !last.IsZero() && gap > cfg.Raft.Lease-450*time.Millisecond { // what a busy machine may take
			t.Fatalf("%v between two heartbeats at rest, the lease lasts %v", gap, cfg.Raft.Lease)
		}
		if usual {
			last = time.Time{}
		}
		if send {
			last = now
			rested++
		}
	}
}

func TestOracleSettles(t *testing.T) {
	// Even when ticks are slow, enough of them follow the last append to close its tick.
	r := startOracle(t, 0, testWall)
	r.run(time.Second)
	r.o.work.busy = 1
	at := r.now
	r.o.activity(r.now)
	r.run(75 * time.Millisecond)
	if n := r.since(at); n < settleTicks {
		t.Errorf("%d ticks within 75ms of an append at full load, want %d", n, settleTicks)
	}
}

func TestOracleClockSteps(t *testing.T) {
	r := startOracle(t, 0, testWall)
	r.run(time.Second)
	r.wall -= time.Minute.Microseconds()
	r.o.activity(r.now)
	r.run(10 * time.Second)
	if a := r.ahead(); a > time.Minute-4*time.Second || a < 50*time.Second {
		t.Errorf("10s after a step of a minute back ticks are %v ahead: half the clock's speed makes 55s", a)
	}
	r.run(2 * time.Minute)
	if a := r.ahead(); a > 0 {
		t.Errorf("ticks are still %v ahead", a)
	}
	before := len(r.issued)
	r.wall += time.Hour.Microseconds()
	r.run(time.Second)
	if a := r.ahead(); a < -DefaultConfig().Ticks.Still || a > 0 || len(r.issued) == before {
		t.Errorf("after a step forward ticks are %v ahead", a)
	}
}

func TestOracleLeaders(t *testing.T) {
	r := startOracle(t, 0, testWall)
	r.run(10 * time.Second)
	for i := range 200 {
		r.run(time.Duration(500+i) * time.Millisecond) // no election is quicker
		last := r.issued[len(r.issued)-1]
		r.lead()
		r.run(10 * time.Millisecond)
		if next := r.issued[len(r.issued)-1]; next <= last {
			t.Fatalf("leader %d goes on with %d, %d was issued", i, next, last)
		}
		if a := r.ahead(); a > 2*DefaultConfig().Ticks.Window {
			t.Fatalf("after %d leaders ticks are %v ahead of the clock", i, a)
		}
	}
}

func TestOracleExhausted(t *testing.T) {
	now := time.Unix(1000, 0)
	o := newOracle(DefaultConfig().Ticks, testWall, now)
	if tick, ok := o.issue(now, testWall+5); ok {
		t.Fatalf("issued %d with nothing reserved", tick)
	}
	o.reserved(testWall + 2)
	for want := ids.Tick(testWall + 2); ; want++ {
		tick, ok := o.issue(now, testWall+50)
		if !ok {
			break
		}
		if tick > testWall+2 || tick != want {
			t.Fatalf("issued %d, reserved up to %d", tick, testWall+2)
		}
	}
	if c, ok := o.reserve(testWall + 50); !ok || c <= testWall+50 {
		t.Errorf("reserves %d, %v", c, ok)
	}
}

// TestOracleRandom checks the rules of oracleRun.take over random steps of the clock and changes of leader.
func TestOracleRandom(t *testing.T) {
	seed := firstSeed()
	t.Logf("again with -sim.base=%d", seed)
	rnd := rand.New(rand.NewPCG(seed, 1))
	r := startOracle(t, 0, testWall)
	for range 2000 {
		switch rnd.IntN(6) {
		case 0:
			r.wall += rnd.Int64N(20_000_000) - 10_000_000
		case 1:
			r.lead()
		case 2:
			r.o.activity(r.now)
			r.o.ask()
		case 3:
			r.o.work = workload{
				lively: rnd.IntN(2) == 0, asks: rnd.IntN(2) == 0, busy: rnd.Float64() * 2, commit: time.Duration(rnd.IntN(50)) * time.Millisecond,
				rate: math.Exp(rnd.Float64() * 25),
			}
		}
		r.run(time.Duration(rnd.IntN(100)) * time.Millisecond)
	}
	if len(r.issued) < 2000 {
		t.Errorf("only %d ticks", len(r.issued))
	}
}

func TestTickFloor(t *testing.T) {
	for leading, want := range map[int]int{3: 500, 10: 250, 50: 50, 250: 10} {
		r := startOracle(t, 0, testWall)
		r.o.span, r.o.work.lively = leading, true
		at := r.now
		for range 100 {
			r.o.activity(r.now)
			r.o.ask()
			r.run(10 * time.Millisecond)
			if r.o.lazy(r.now) {
				t.Fatalf("%d nodes: ticks at the shortest interval count as lazy", leading)
			}
		}
		if n := r.since(at); n < want-1 || n > want {
			t.Errorf("%d nodes: %d ticks a second, want %d", leading, n, want)
		}
	}
}

// TestByteRateOfBatches: reports that bracket one batch must not make a modest rate look high.
func TestByteRateOfBatches(t *testing.T) {
	const batch, every = 400 << 10, 100 * time.Millisecond
	cfg, now, b := DefaultConfig().Ticks, time.Unix(1000, 0), byteRate{}
	for i := range uint64(50) {
		b = b.next(i*batch, now, &cfg)
		b = b.next((i+1)*batch, now.Add(rateOver), &cfg)
		if now = now.Add(every); b.perSecond > 1.5*batch/every.Seconds() {
			t.Fatalf("a rate of %.0f bytes a second for %d bytes every %v", b.perSecond, batch, every)
		}
	}
	if b.perSecond == 0 {
		t.Error("no rate was measured")
	}
}
