package main

import (
	"testing"
	"time"
)

func TestProcessors(t *testing.T) {
	const idle, fast = 560 * time.Millisecond, 2 * time.Millisecond
	now, used := time.Unix(1000, 0), time.Second
	p := &processors{used: func() time.Duration { return used }}
	for _, phase := range []struct {
		name          string
		length, every time.Duration
		share         float64
		parallel, one bool
	}{
		{"the start", idle, idle, 0.01, false, false},
		{"an idle cluster", 3 * time.Second, idle, 0.01, false, true},
		{"background work", idle, idle, 1, false, false},
		{"after it", 3 * time.Second, idle, 0.01, false, true},
		{"the first fast tick", fast, fast, 0, false, false},
		{"a load between the limits", 3 * time.Second, fast, 0.5, false, false},
		{"a light load", 3 * time.Second, fast, 0.3, false, true},
		{"a load between the limits, from below", 3 * time.Second, fast, 0.5, false, true},
		{"a burst", 2 * burstFor, fast, 1, false, false},
		{"a short pause", lightFor / 2, fast, 0, false, false},
		{"a longer one", lightFor, fast, 0, false, true},
		{"the start of a scan", fast, fast, 0, true, false},
		{"small scans", 3 * time.Second, fast, 0.1, true, false},
		{"after them", 3 * time.Second, fast, 0.1, false, true},
		{"a heavy load on a shared machine", 2 * lightFor, fast, 0.6, false, false},
	} {
		var one bool
		for range phase.length / phase.every {
			now, used = now.Add(phase.every), used+time.Duration(phase.share*float64(phase.every))
			one = p.tick(now, phase.parallel)
		}
		if one != phase.one {
			t.Errorf("%s: one processor is %v", phase.name, one)
		}
	}
}
