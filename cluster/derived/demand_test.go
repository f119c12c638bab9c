package derived

import (
	"context"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/offsets"
)

func TestRegularQueries(t *testing.T) {
	for _, c := range []struct {
		name       string
		gap, later time.Duration
		followed   bool
	}{
		{"one statement", time.Millisecond, time.Second, false},
		{"a dashboard", 5 * time.Second, 9 * time.Minute, true},
		{"a closed dashboard", 5 * time.Second, 11 * time.Minute, false},
		{"a daily report", 24 * time.Hour, 48 * time.Hour, true},
		{"a weekly report", 7 * 24 * time.Hour, time.Hour, false},
	} {
		var d Demand
		now := time.Now()
		d.Queried(0, 1, 100, now)
		d.Queried(0, 1, 200, now.Add(c.gap))
		var want offsets.Set
		if c.followed {
			want = offsets.Set{{From: 200, To: 300}}
		}
		for range 2 {
			if got := d.take(logID{0, 1}, 300, now.Add(c.gap+c.later)); !slices.Equal(got, want) {
				t.Errorf("%s: %v is wanted, not %v", c.name, got, want)
			}
			want = nil
		}
	}
}

func TestRangesAreBoundedAndComplete(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	var s offsets.Set
	var added []ids.Offset
	for range 200 {
		from := ids.Offset(rng.IntN(100_000))
		s, added = withRange(s, from, from+10), append(added, from, from+9)
		if len(s) > maxRanges || slices.ContainsFunc(added, func(o ids.Offset) bool { return !s.Has(o) }) {
			t.Fatalf("%v does not cover %v", s, added)
		}
	}
}

type builderFunc func(context.Context, *Pacer) bool

func (f builderFunc) Pass(ctx context.Context, pace *Pacer) bool { return f(ctx, pace) }

// An urgent builder gets its turns while another one pauses, and does not starve that one if it is always behind.
func TestBuildersShareTheGoroutine(t *testing.T) {
	for _, behind := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			urgent, paced := 0, 0
			s := Scheduler{
				Pacer:  &Pacer{},
				Urgent: []Builder{builderFunc(func(context.Context, *Pacer) bool { urgent++; time.Sleep(10 * time.Millisecond); return behind })},
				Paced:  []Builder{builderFunc(func(ctx context.Context, p *Pacer) bool { paced++; return p.sleep(ctx, 10*time.Second) == nil })},
			}
			if err := s.Run(ctx, nil); err != nil || urgent < 50 || paced < 5 {
				t.Errorf("%d urgent and %d paced passes: %v", urgent, paced, err)
			}
		})
	}
}
