package panels

import (
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"
)

// TestPaceKeepsTheBudget gives feeds random costs. Together they must stay within the budget, and one that needs little must not be slowed.
func TestPaceKeepsTheBudget(t *testing.T) {
	for seed := range uint64(100) {
		random, hub := rand.New(rand.NewPCG(seed, 0)), &Hub{}
		costs := map[*feed]time.Duration{}
		for i := range 1 + random.IntN(40) {
			f := hub.join(digest{byte(i)})
			costs[f] = time.Duration(random.Int64N(1 << (10 + random.IntN(22))))
			hub.pace(f, costs[f], time.Second)
		}
		used, slowed := 0.0, false
		for f, cost := range costs {
			interval := hub.pace(f, cost, time.Second)
			used, slowed = used+cost.Seconds()/interval.Seconds(), slowed || interval > time.Second
			if cost.Seconds() < budget/float64(len(costs)) && interval != time.Second {
				t.Errorf("seed %d: a feed that costs %v has the interval %v", seed, cost, interval)
			}
		}
		if used > budget*1.001 || slowed && used < budget*0.999 {
			t.Errorf("seed %d: the feeds use %v of a core, and the budget is %v", seed, used, budget)
		}
		for f := range costs {
			hub.leave(f)
		}
		if len(hub.feeds) > 0 {
			t.Fatalf("seed %d: %d feeds remain without viewers", seed, len(hub.feeds))
		}
	}
}

func TestPaceUsesIdleProcessors(t *testing.T) {
	for _, c := range []struct {
		idle       float64
		feeds      int
		cost, want time.Duration
	}{
		{2, 20, 30 * time.Millisecond, time.Second},
		{idleReserve, 20, 30 * time.Millisecond, 10 * time.Second},
		{64, 1, 600 * time.Millisecond, 10 * time.Second}, // one dashboard never gets more than the budget
	} {
		synctest.Test(t, func(t *testing.T) {
			hub := &Hub{IdleProcessors: func() float64 { return c.idle }}
			var got time.Duration
			for i := range c.feeds {
				got = hub.pace(hub.join(digest{byte(i)}), c.cost, time.Second)
			}
			if got.Round(time.Millisecond) != c.want {
				t.Errorf("%+v: the interval is %v", c, got)
			}
		})
	}
}

// TestDueTimeKeepsTheInterval varies the interval, as the measured cost does. A dashboard must never be due earlier than its cost allows.
func TestDueTimeKeepsTheInterval(t *testing.T) {
	random, at := rand.New(rand.NewPCG(1, 0)), time.Unix(1_800_000_000, 0)
	at = dueTime(at, time.Second, time.Second, 7)
	for range 1000 {
		interval := time.Second * time.Duration(1+random.IntN(20))
		due := dueTime(at.Add(3*time.Millisecond), interval, time.Second, 7)
		if got := due.Sub(at); got != interval {
			t.Fatalf("due after %v, want %v", got, interval)
		}
		at = due
	}
}

func TestMeterDividesCPUTime(t *testing.T) {
	var m meter
	at := func(cpu time.Duration, change int) time.Duration {
		return m.advance(change, func() time.Duration { return cpu })
	}
	firstBegan, secondBegan := at(100, 1), at(110, 1)
	firstEnded, secondEnded := at(130, -1), at(135, -1)
	if first, second := firstEnded-firstBegan, secondEnded-secondBegan; first != 20 || second != 15 {
		t.Errorf("the queries cost %d and %d, want 20 and 15", first, second)
	}
}
