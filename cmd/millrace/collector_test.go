package main

import (
	"runtime"
	"runtime/debug"
	"sync/atomic"
	"testing"
)

func TestCollectorPercent(t *testing.T) {
	const mib = 1 << 20
	for _, c := range []struct {
		live, scanned, perSecond uint64
		want                     int
	}{
		{0, 0, 0, 100},
		{80 * mib, 10 * mib, 0, 100},
		{64 * mib, 0, 0, 100},
		{480 * mib, 16 * mib, 100 * mib, 20}, // mostly rows and state, which the collector needn't look at
		{480 * mib, 16 * mib, 2080 * mib, 50},
		{640 * mib, 640 * mib, 0, 100},
		{6400 * mib, 64 * mib, 0, 12},
	} {
		if got := collectorPercent(c.live, c.scanned, float64(c.perSecond), false); got != c.want {
			t.Errorf("%d MiB, of which %d are looked at, and %d a second: %d %%, want %d", c.live/mib, c.scanned/mib, c.perSecond/mib, got, c.want)
		}
	}
	for live, want := range map[uint64]int{0: 100, 40 * mib: 640, 320 * mib: 80, 6400 * mib: 12} {
		if got := collectorPercent(live, 0, 0, true); got != want {
			t.Errorf("%d MiB beside light work: %d %%, want %d", live/mib, got, want)
		}
	}
}

// TestPaceCollector sets a percentage that doesn't fit, again and again: after the next collections it is right.
func TestPaceCollector(t *testing.T) {
	t.Setenv("GOGC", "")
	defer debug.SetGCPercent(100)
	paceCollector(new(atomic.Bool))
	for range 3 {
		debug.SetGCPercent(300)
		for debug.SetGCPercent(300) == 300 { // until somebody else has changed it
			runtime.GC()
			runtime.Gosched()
		}
	}
}
