package progress

import (
	"math/rand/v2"
	"testing"

	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/internal/ids"
)

// twoStreams has the sources 0 and 1 in one stream, and 2 and 3 in another.
func twoStreams() *ClockPlan {
	stream := func() StreamTime {
		return StreamTime{Periods: []Period{{Idle: 100, Restarts: true}}, Born: 1000, Absent: make([]bool, 2)}
	}
	return &ClockPlan{Streams: []StreamTime{stream(), stream()}, Places: []ClockPlace{{0, 0}, {0, 1}, {1, 0}, {1, 1}}}
}

func startClock(p *ClockPlan, at Cut) *Clock {
	c := NewClock(p)
	c.Start(at)
	return c
}

func TestClockIdleness(t *testing.T) {
	const none = operator.NoWatermark
	type event struct {
		tick     ids.Tick
		source   int // -1: no batch
		at, want int64
	}
	for name, events := range map[string][]event{
		"an idle stream is left out":      {{1050, 0, 5, none}, {1100, -1, 0, 5}, {1120, 0, 7, 7}},
		"a pause restarts the idle time":  {{2000, 0, 900, none}, {2010, 1, 5, none}, {2020, 2, 6, none}, {2030, 3, 7, 5}},
		"silent partitions are idle then": {{2000, 0, 5, none}, {2099, 0, 6, none}, {2100, -1, 0, 6}},
		"a stream that wakes is awaited":  {{1090, 0, 5, none}, {1110, 2, 1, 5}, {1180, 0, 9, 5}, {1210, -1, 0, 9}},
	} {
		clock := startClock(twoStreams(), Cut{Tick: 1000})
		for _, e := range events {
			if clock.Step(e.tick-1, nil); e.source >= 0 {
				clock.Observe(e.source, Position{LastTick: e.tick, HasEvent: true, MaxEvent: e.at})
			}
			if clock.Step(e.tick, nil); clock.Current.Watermark != e.want {
				t.Errorf("%s: the watermark at tick %d is %d, want %d", name, e.tick, clock.Current.Watermark, e.want)
			}
		}
	}
}

// The steps of a clock that sees only the ticks with batches give the same marks as a clock that is restored at every tick.
func TestClockIsDeterministic(t *testing.T) {
	for seed := range uint64(100) {
		rng := rand.New(rand.NewPCG(seed, 1))
		p := twoStreams()
		p.Streams[0].Periods[0].Behind, p.Streams[1].Periods[0].Behind, p.Streams[1].Awaited = 150*rng.Int64N(2), 400*rng.Int64N(2), rng.IntN(2) == 0
		cut := Cut{Tick: 1000, Positions: make([]Position, 4)}
		sparse := startClock(p, cut)
		steps, want := []MarkStep{sparse.CurrentStep()}, map[ids.Tick]operator.Marks{1000: operator.NoMarks}
		for tick := ids.Tick(1001); tick <= 3000; tick++ {
			restored := startClock(p, cut)
			if s := rng.IntN(300); s < 4 {
				cut.Positions[s] = Position{LastTick: tick, HasEvent: true, MaxEvent: max(cut.Positions[s].MaxEvent, int64(tick)-rng.Int64N(500))}
				steps = sparse.Step(tick-1, steps)
				sparse.Observe(s, cut.Positions[s])
				steps = sparse.Step(tick, steps)
				restored.Observe(s, cut.Positions[s])
			}
			restored.Step(tick, nil)
			cut.Tick, cut.Watermarks, want[tick] = tick, restored.Watermarks(), restored.Current
		}
		steps = sparse.Step(3000, steps)
		for tick := ids.Tick(1001); tick <= 3000; tick++ {
			for len(steps) > 1 && steps[1].Tick <= tick {
				steps = steps[1:]
			}
			if got := steps[0].At(tick); got != want[tick] || got.Watermark < want[tick-1].Watermark {
				t.Fatalf("seed %d, tick %d: got %+v, want %+v after %+v", seed, tick, got, want[tick], want[tick-1])
			}
		}
	}
}
