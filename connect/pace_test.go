package connect

import (
	"testing"
	"time"
)

func TestPace(t *testing.T) {
	var p Pace // one target, whose speed changes
	for _, c := range []struct {
		latency, perRow time.Duration
		least, most     int
	}{
		{time.Millisecond, time.Microsecond, 5000, 5000},
		{time.Millisecond, 10 * time.Millisecond, 200, 400},
		{time.Millisecond, time.Second, 1, 30},
		{40 * time.Second, time.Microsecond, 5000, 5000}, // smaller steps would not help
	} {
		for range 150 {
			rows := p.Limit(5000)
			p.Observe(rows, c.latency+time.Duration(rows)*c.perRow)
		}
		if got := p.Limit(5000); got < c.least || got > c.most {
			t.Errorf("%+v: steps have %d rows", c, got)
		}
	}
}
