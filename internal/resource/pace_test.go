package resource

import (
	"context"
	"math"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

const heavyID = 7

// pacedRun describes heavy work on four processors, beside a light view that is always delayed.
type pacedRun struct {
	role      uint64
	class     Class
	lightRole uint64        // 0: there is no light view
	statement time.Duration // the length of each of the heavy statements; 0: they are endless
	table     bool          // the heavy work is that of tables
	catchUp   bool          // it is that of views that have just been loaded
	view      bool          // it is that of views
	reads     bool          // the light work is statements
	lightID   uint64        // of the light view
	handsOn   bool          // it reports only before each step, and is interrupted after it
	calm      bool          // the light view is not delayed
	rival     bool          // another role runs an endless statement, which gets half the time of live views
}

// processors returns how many the heavy work uses on average, after the pace has settled.
func (r pacedRun) processors(t *testing.T) (used float64) {
	synctest.Test(t, func(t *testing.T) {
		g := newGovernor(Config{Processors: 4}, Limits{CPUWeight: 300})
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		for range 8 {
			go func() {
				for ctx.Err() == nil {
					spec := Spec{Kind: Statement, ID: heavyID, Role: r.role, Protected: r.table}
					if r.view {
						spec.Kind = View
					}
					c := g.Start(ctx, spec)
					if r.catchUp {
						c.CatchUp()
					}
					m := c.NewMeter(c)
					m.Begin(r.class)
					for c.Err() == nil && m.Check() == nil && (r.statement == 0 || c.Usage().CPU < r.statement) {
						if time.Sleep(time.Millisecond); r.handsOn {
							m.End()
							m.Resume()
						}
					}
					m.End()
					c.Close()
				}
			}()
		}
		go func() {
			m := g.Start(ctx, Spec{ID: r.lightID, Role: r.lightRole}).NewMeter(ctx)
			for r.lightRole != 0 && ctx.Err() == nil {
				if r.reads {
					c := g.Start(ctx, Spec{Kind: Statement, Role: r.lightRole})
					c.charge(AdHoc, 1, g.now())
					c.Close()
				} else {
					m.Begin(Live)
					m.End()
				}
				g.cpu.mu.Lock()
				if !r.calm { // a simulated timer is never late
					g.cpu.pace.observe(g.now(), 2*toleratedDelay)
				}
				g.cpu.mu.Unlock()
				time.Sleep(20 * time.Millisecond)
			}
		}()
		if r.rival {
			go compute(g.Start(ctx, Spec{Kind: Statement, Role: bob}))
		}
		time.Sleep(10 * time.Second)
		before := g.CPUByRole()[r.role]
		time.Sleep(12 * time.Second)
		used = (g.CPUByRole()[r.role] - before).Seconds() / 10
	})
	return used
}

// A burst of statements must not run all their first steps at once.
func TestFloodWaitsBeforeItsFirstStep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGovernor(Config{Processors: 2}, Limits{})
		keepLight(g, ann)
		g.Start(t.Context(), Spec{Kind: Statement, Role: bob}).charge(AdHoc, int64(50*time.Millisecond), g.now())
		var running atomic.Int64
		var all sync.WaitGroup
		for range 16 {
			all.Go(func() {
				m := g.Start(t.Context(), Spec{Kind: Statement, Role: bob}).NewMeter(t.Context())
				m.Begin(AdHoc)
				defer m.End()
				m.AwaitTurn()
				if n := running.Add(1); n > 2 {
					t.Errorf("%d first steps run at once on two processors", n)
				}
				time.Sleep(5 * time.Millisecond)
				running.Add(-1)
			})
		}
		all.Wait()
	})
}

func TestOneStallDoesNotMakeLightWorkBusy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGovernor(Config{Processors: 2}, Limits{})
		keepLight(g, ann)
		c := g.Start(t.Context(), Spec{Role: ann})
		m := c.NewMeter(c)
		for _, want := range []bool{false, true} {
			m.Begin(Live)
			time.Sleep(100 * time.Millisecond)
			if m.End(); c.Busy() != want {
				t.Errorf("busy: %v, want %v", c.Busy(), want)
			}
		}
	})
}

func TestStallCountsOnceForAllTasks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGovernor(Config{Processors: 2}, Limits{})
		keepLight(g, ann)
		c := g.Start(t.Context(), Spec{Role: ann})
		var all sync.WaitGroup
		for range 3 {
			all.Go(func() {
				m := c.NewMeter(c)
				m.Begin(Live)
				time.Sleep(100 * time.Millisecond)
				m.End()
			})
		}
		if all.Wait(); c.Busy() {
			t.Error("one stall has made the view busy")
		}
	})
}

func TestHeavyWorkStartsWithIdleProcessors(t *testing.T) {
	for idle, want := range map[float64]struct{ processors, background float64 }{0.5: {0.08, 0.15}, 1.25: {0.5, 0.25}, 2: {1, 0.5}} {
		synctest.Test(t, func(t *testing.T) {
			g := newGovernor(Config{Processors: 2, IdleProcessors: func() float64 { return idle }}, Limits{})
			keepLight(g, ann)
			g.MeasureIdle()
			heavy, light := g.Start(t.Context(), Spec{Kind: Statement, Role: bob}), g.Start(t.Context(), Spec{Role: ann})
			go compute(heavy)
			time.Sleep(100 * time.Millisecond)
			before := heavy.Usage().CPU
			time.Sleep(500 * time.Millisecond)
			if got := 2 * (heavy.Usage().CPU - before).Seconds(); math.Abs(got/want.processors-1) > 0.3 {
				t.Errorf("with %v idle processors, the heavy work used %.2f, want %v", idle, got, want.processors)
			}
			if got := g.BackgroundPart(); math.Abs(got/want.background-1) > 0.3 || heavy.BackgroundPart() != got || light.BackgroundPart() != 1 {
				t.Errorf("with %v idle processors, the background parts are %.2f, %.2f and %.2f", idle, got, heavy.BackgroundPart(), light.BackgroundPart())
			}
			if time.Sleep(2 * backgroundLag); g.BackgroundPart() != 1 {
				t.Error("background work is still slowed after the light work has ended")
			}
			heavy.Close()
			time.Sleep(time.Second)
		})
	}
}

// compute keeps one task of a statement busy until it ends.
func compute(c *Consumer) {
	m := c.NewMeter(c)
	m.Begin(AdHoc)
	defer m.End()
	for c.Err() == nil && m.Check() == nil {
		time.Sleep(time.Millisecond)
	}
}

// keepLight gives a role light work that counts as steady for the next half second.
func keepLight(g *Governor, role uint64) {
	m := g.Start(context.Background(), Spec{Role: role}).NewMeter(context.Background())
	for range 20 {
		m.Begin(Live)
		m.End()
		time.Sleep(lightSpacing)
	}
}

func TestPace(t *testing.T) {
	for name, c := range map[string]struct {
		run  pacedRun
		want float64
	}{
		"alone":                       {pacedRun{role: bob, class: AdHoc}, 4},
		"light work is not delayed":   {pacedRun{role: bob, class: AdHoc, lightRole: ann, calm: true}, 4},
		"light work is delayed":       {pacedRun{role: bob, class: AdHoc, lightRole: ann}, 0.16},
		"steps that hand on results":  {pacedRun{role: bob, class: AdHoc, lightRole: ann, handsOn: true}, 0.16},
		"another role's live views":   {pacedRun{role: bob, class: Live, lightRole: ann}, 0.16},
		"the same role's live views":  {pacedRun{role: ann, class: Live, lightRole: ann}, 2},
		"the same beside a rival":     {pacedRun{role: ann, class: Live, lightRole: ann, rival: true}, 2 * 2.0 / 3},
		"views and their own reads":   {pacedRun{role: ann, class: Backfill, view: true, lightRole: ann, reads: true}, 4},
		"views and others' reads":     {pacedRun{role: bob, class: Live, view: true, lightRole: ann, reads: true}, 0.16},
		"queries and their own reads": {pacedRun{role: ann, class: AdHoc, lightRole: ann, reads: true}, 0.4},
		"a view and its light pieces": {pacedRun{role: ann, class: Backfill, view: true, lightRole: ann, lightID: heavyID}, 4},
		"a view and another one":      {pacedRun{role: ann, class: Backfill, view: true, lightRole: ann}, 0.4},
		"tables":                      {pacedRun{role: bob, class: Live, lightRole: ann, table: true}, 4},
		"views that catch up":         {pacedRun{role: bob, class: Live, lightRole: ann, catchUp: true}, 4},
		"a higher weight":             {pacedRun{role: cy, class: AdHoc, lightRole: ann}, 0.48},
		"short statements alone":      {pacedRun{role: bob, class: AdHoc, statement: 10 * time.Millisecond}, 8},
		"a flood of short statements": {pacedRun{role: bob, class: AdHoc, statement: 10 * time.Millisecond, lightRole: ann}, 0.16},
	} {
		if got := c.run.processors(t); math.Abs(got-c.want) > 0.15*c.want {
			t.Errorf("%s: the heavy work used %.2f processors, want %.2f", name, got, c.want)
		}
	}
}

func TestCrowdedMachineSlowsOtherRolesSooner(t *testing.T) {
	for name, c := range map[string]struct {
		idle   float64
		role   uint64
		busy   bool
		worker float64
	}{
		"idle processors":            {6, bob, false, 1},
		"few idle processors":        {1.25, bob, true, 0.5},
		"no idle processors":         {0, bob, true, 8 * leastPace},
		"the role of the light work": {0, ann, false, 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			g := newGovernor(Config{Processors: 8, IdleProcessors: func() float64 { return c.idle }}, Limits{})
			keepLight(g, ann)
			g.MeasureIdle()
			view := g.Start(t.Context(), Spec{ID: heavyID, Role: c.role})
			view.charge(Live, int64(10*time.Millisecond), g.now())
			if view.Busy() != c.busy || view.WorkerPart() != c.worker {
				t.Errorf("%s: busy after 10 ms: %v, the worker's part: %v; want %v and %v", name, view.Busy(), view.WorkerPart(), c.busy, c.worker)
			}
		})
	}
}

func TestShortTicksAloneAreNoContention(t *testing.T) {
	for name, c := range map[string]struct {
		kind        Kind
		pieceMillis int
		light, want bool
	}{
		"short ticks":                   {View, 50, false, false},
		"short ticks beside light work": {View, 50, true, true},
		"a long tick":                   {View, 400, false, true},
		"a long statement":              {Statement, 50, false, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			g := newGovernor(Config{}, Limits{})
			if c.light {
				keepLight(g, ann)
			}
			m := g.Start(t.Context(), Spec{Kind: c.kind, ID: heavyID, Role: bob}).NewMeter(t.Context())
			for range 400 / c.pieceMillis {
				m.Begin(Live)
				for i := 0; i < c.pieceMillis && m.Check() == nil; i++ {
					time.Sleep(time.Millisecond)
				}
				m.End()
			}
			if g.Contended() != c.want {
				t.Errorf("%s: contended is %v", name, !c.want)
			}
		})
	}
}
