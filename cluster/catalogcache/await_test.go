package catalogcache

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/internal/ids"
)

type tickingLeader struct {
	Leader
	tick ids.Tick
	at   time.Time
}

func (l *tickingLeader) LastTick() (ids.Tick, time.Time) { return l.tick, l.at }

func TestTickAge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		now := time.Now()
		tickAt := func(d time.Duration) ids.Tick { return ids.Tick(now.Add(d).UnixMicro()) }
		for _, c := range []struct {
			name   string
			leader tickingLeader
			tick   ids.Tick
			want   time.Duration
		}{
			{"stored before a restart", tickingLeader{}, tickAt(-time.Hour), time.Hour},
			{"the same with a slow clock", tickingLeader{}, tickAt(time.Hour), 2 * time.Second},
			{"a received tick replaces the clock", tickingLeader{tick: tickAt(-time.Hour), at: now.Add(-time.Second)}, tickAt(-time.Hour - 3*time.Second), 4 * time.Second},
		} {
			var a Applied
			a.Follow(&c.leader, now.Add(-2*time.Second))
			if got := a.TickAge(c.tick); got != c.want {
				t.Errorf("%s: the age is %v, want %v", c.name, got, c.want)
			}
		}
	})
}
