package catalogcache

import (
	"testing"
	"time"

	"github.com/millrace/millrace/internal/ids"
)

// TestTickClock asks which state is in effect at ticks, of a node that started late, missed some, and has not received the last one.
func TestTickClock(t *testing.T) {
	var c tickClock
	if _, ok := c.at(1); ok {
		t.Error("a tick is known before any was heard")
	}
	for _, m := range []struct {
		tick  ids.Tick
		index uint64
	}{{100, 7}, {110, 7}, {120, 9}, {130, 12}} {
		c.Note(m.tick, m.index)
	}
	for _, want := range []struct {
		tick  ids.Tick
		index uint64
		ok    bool
	}{{50, 7, true}, {100, 7, true}, {105, 7, true}, {110, 7, true}, {111, 9, true}, {120, 9, true}, {129, 12, true}, {130, 12, true}, {131, 0, false}} {
		if index, ok := c.at(want.tick); index != want.index || ok != want.ok {
			t.Errorf("at %d: %d, %v; want %d, %v", want.tick, index, ok, want.index, want.ok)
		}
	}
	if before, first, ok := c.Change(8); before != 110 || first != 120 || !ok {
		t.Errorf("a change at 8: %d, %d, %v", before, first, ok)
	}
}

// An idle cluster's ticks are far apart, which must not count as lag.
func TestTickClockLag(t *testing.T) {
	const hour = ids.Tick(time.Hour / time.Microsecond)
	var c tickClock
	for tick := hour; tick <= 5*hour; tick += hour {
		c.Note(tick, 1)
	}
	if lag := c.Lag(4 * hour); lag != 0 {
		t.Errorf("a view that has completed the newest closed tick lags by %v", lag)
	}
	if lag := c.Lag(3 * hour); lag >= time.Hour {
		t.Errorf("a view that lacks only a tick that has just closed lags by %v", lag)
	}
	if lag := c.Lag(hour); lag != 3*time.Hour {
		t.Errorf("a view that lacks three ticks lags by %v", lag)
	}
}
