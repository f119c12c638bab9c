package resource

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestSteadyAppendsSlowOtherRoles(t *testing.T) {
	for name, c := range map[string]struct {
		owner    uint64
		bytes    int64
		interval time.Duration
		slowed   bool
	}{
		"another role's stream": {ann, 25_000, 5 * time.Millisecond, true},
		"the role's own stream": {bob, 25_000, 5 * time.Millisecond, false},
		"rare appends":          {ann, 100, 200 * time.Millisecond, false},
		"a bulk load":           {ann, 100_000, 5 * time.Millisecond, false},
	} {
		for _, kind := range []Kind{View, Statement} {
			synctest.Test(t, func(t *testing.T) {
				g := newGovernor(Config{Processors: 2, IdleProcessors: func() float64 { return 0 }}, Limits{})
				for range 1000 {
					time.Sleep(c.interval)
					g.NoteAppend(c.owner, c.bytes)
				}
				g.MeasureIdle()
				heavy := g.Start(t.Context(), Spec{Kind: kind, ID: heavyID, Role: bob})
				time.AfterFunc(500*time.Millisecond, heavy.Close)
				compute(heavy)
				if used := heavy.Usage().CPU; c.slowed && used > 100*time.Millisecond || !c.slowed && used < 490*time.Millisecond {
					t.Errorf("%s: a consumer of kind %d ran for %v of 500 ms", name, kind, used)
				}
			})
		}
	}
}
