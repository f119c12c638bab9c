package progress

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/millrace/millrace/internal/ids"
)

var (
	simSeed   = flag.Uint64("sim.seed", 0, "run only this schedule")
	simRounds = flag.Int("sim.rounds", 400, "schedules to run")
	simBase   = flag.Uint64("sim.base", 1, "seed of the first schedule")
)

// TestSimulation runs a group of targets through random schedules: sources read their logs, or the outputs of stages, and send steps
// as credit allows; feeds break and begin again, workers take their time, the state store is full for a while, targets move away, and
// the node crashes and goes on with what it had stored. A target must get each row once, end a tick only with all of its rows, see the
// watermark that the definition gives, and store positions that fit its rows. In the end all must be done, and all credit back.
func TestSimulation(t *testing.T) {
	if *simSeed != 0 {
		runSim(t, *simSeed)
		return
	}
	for i := range uint64(*simRounds) {
		seed := *simBase + i
		if runSim(t, seed); t.Failed() {
			t.Fatalf("run it again with -run TestSimulation -sim.seed=%d", seed)
		}
	}
}

// What the simulated streams do about event time.
const (
	simDelay = 3
	simIdle  = 12
	simBorn  = 1
)

type sim struct {
	t       *testing.T
	seed    uint64
	rng     *rand.Rand
	step    int
	shape   Shape
	inputs  []*simInput
	targets []*simTarget
	group   *Group[delivery]
	window  int64
	rows    int
	marks   []int64 // the watermark at each tick from created on, by its definition
	ending  bool
	widens  bool     // the stream gains partitions
	known   ids.Tick // the group knows all sources up to this tick
}

// delivery is what a target gets with its rows.
type delivery struct {
	rows []int
	feed *simFeed
}

func runSim(t *testing.T, seed uint64) {
	s := newSim(t, seed)
	for s.step = range 400 {
		s.event()
		s.checkDone()
		if t.Failed() {
			return
		}
	}
	s.end()
}

func newSim(t *testing.T, seed uint64) *sim {
	s := &sim{t: t, seed: seed, rng: rand.New(rand.NewPCG(seed, 0)), window: int64(1000) << (seed % 4), widens: seed%7 < 2, known: MaxTick}
	s.shape.Created = ids.Tick(5 + s.rng.IntN(20))
	outputs, levels := s.rng.IntN(3) == 0, s.rng.IntN(3) == 0
	clock := &ClockPlan{Streams: []StreamTime{{Delay: simDelay, Periods: []Period{{Idle: simIdle}}, Born: simBorn}}}
	level := 0
	for range 1 + s.rng.IntN(4) {
		if levels {
			level = max(level, s.rng.IntN(2))
		}
		src, place := Source{Level: level}, ClockPlace{Stream: -1}
		if src.Output = outputs && s.rng.IntN(2) == 0; src.Output {
			s.shape.Derived = true
		} else {
			place = ClockPlace{Source: len(clock.Streams[0].Absent)}
			clock.Streams[0].Absent = append(clock.Streams[0].Absent, false)
		}
		clock.Places = append(clock.Places, place)
		s.shape.Sources = append(s.shape.Sources, src)
		s.inputs = append(s.inputs, &simInput{sim: s, index: len(s.inputs), output: src.Output})
	}
	if len(clock.Streams[0].Absent) > 0 {
		s.shape.Clock = clock
	}
	for p := range 1 + s.rng.IntN(3) {
		s.targets = append(s.targets, &simTarget{sim: s, p: ids.PartitionID(p), stored: simStored{cut: Cut{Positions: make([]Position, len(s.inputs))}}})
	}
	s.restart()
	return s
}

// fail ends the schedule with the name of the check that found something.
func (s *sim) fail(check, format string, args ...any) {
	if !s.t.Failed() {
		s.t.Errorf("seed %d, step %d: [%s] %s\n%s", s.seed, s.step, check, fmt.Sprintf(format, args...), s.group)
	}
}

// event lets one thing happen.
func (s *sim) event() {
	if s.widens && s.shape.Clock != nil && s.rng.IntN(40) == 0 {
		s.widen()
	}
	in := s.inputs[s.rng.IntN(len(s.inputs))]
	t := s.targets[s.rng.IntN(len(s.targets))]
	switch n := s.rng.IntN(100); {
	case n < 12:
		in.append()
	case n < 22:
		in.closed += ids.Tick(1 + s.rng.IntN(4))
	case n < 32:
		s.tellClosed(in)
	case n < 60:
		in.send()
	case n < 75:
		t.take()
	case n < 92:
		t.work()
	case n < 95:
		t.store()
	case n < 97:
		s.reopen(in)
	case n < 98:
		t.unblock()
	case n < 99:
		s.restart()
	case len(s.targets) > 1 && s.rng.IntN(4) == 0:
		s.moveAway(t)
	}
	if s.group.Broken() {
		s.restart()
	}
}

// widen adds a partition to the stream, or lets the group learn of the one that was added last.
func (s *sim) widen() {
	if s.known != MaxTick {
		s.learn()
		return
	}
	in := &simInput{sim: s, index: len(s.inputs), addedAfter: 1}
	for _, other := range s.inputs {
		in.addedAfter = max(in.addedAfter, other.closed)
	}
	in.closed, s.known, s.inputs = in.addedAfter, in.addedAfter, append(s.inputs, in)
	s.group.Limit(s.known)
}

// learn restarts the group with the new partition, which it reads from the beginning.
func (s *sim) learn() {
	old := s.shape.Clock.Streams[0]
	stream := old
	stream.Absent, stream.AddedAfter = append(slices.Clone(old.Absent), false), make([]ids.Tick, len(old.Absent)+1)
	copy(stream.AddedAfter, old.AddedAfter)
	stream.AddedAfter[len(old.Absent)] = s.known
	s.shape.Clock = &ClockPlan{Streams: []StreamTime{stream}, Places: append(slices.Clone(s.shape.Clock.Places), ClockPlace{Source: len(old.Absent)})}
	s.shape.Sources = append(slices.Clone(s.shape.Sources), Source{Level: s.shape.Sources[len(s.shape.Sources)-1].Level})
	for _, t := range s.targets {
		t.store()
		added := Position{}
		if t.stored.cut.Tick >= s.shape.Created {
			added.Through = t.stored.cut.Tick
		}
		t.stored.cut.Positions = append(slices.Clone(t.stored.cut.Positions), added)
	}
	s.known = MaxTick
	s.restart()
}

// restart makes the group anew from what its targets have stored, as after a crash.
func (s *sim) restart() {
	at := make([]*Target[delivery], len(s.targets))
	for i, t := range s.targets {
		at[i] = t.load()
	}
	s.group = NewGroup(s.shape, at)
	s.group.Limit(s.known)
	for _, in := range s.inputs {
		in.open()
	}
}

// reopen is what happens when a connection breaks.
func (s *sim) reopen(in *simInput) {
	in.feed = nil
	if in.isKnown() && !s.group.Lose(in.index) {
		in.open()
	}
}

// moveAway takes a target out of the group; the feeds begin anew for those that are left.
func (s *sim) moveAway(t *simTarget) {
	s.group.Remove(t.at)
	s.targets = slices.DeleteFunc(slices.Clone(s.targets), func(o *simTarget) bool { return o == t })
	for _, in := range s.inputs {
		s.reopen(in)
	}
}

// tellClosed brings the news of what a source's partition has closed.
func (s *sim) tellClosed(in *simInput) {
	if !in.isKnown() {
		return
	}
	until := s.group.RestsUntil()
	s.group.Close(in.index, in.closed, in.last())
	e := s.group.Advance()
	if s.group.Done() < until && len(e.Wake)+len(e.Credit) > 0 {
		s.fail("rest", "a group that rested has somebody to wake when source %d closes tick %d", in.index, in.closed)
	}
	s.follow(e)
}

// follow does what the group asks for.
func (s *sim) follow(e Effects[delivery]) {
	for _, c := range e.Credit {
		if f := s.inputs[c.Source].feed; f != nil {
			f.release(c.Bytes)
		}
	}
	for _, at := range e.Wake {
		for _, t := range s.targets {
			t.woken = t.woken || t.at == at
		}
	}
}

// count is how many rows a target must have at a tick.
func (s *sim) count(p ids.PartitionID, tick ids.Tick) (n int) {
	for _, in := range s.inputs {
		for _, b := range in.log {
			if b.tick <= tick {
				n += len(b.rows[p])
			}
		}
	}
	return n
}

// checkDone checks what readers rely on: at the tick that a target is said to have done it has all rows, and what was said once holds: a target isn't
// behind the frontier at which it had nothing to do.
func (s *sim) checkDone() {
	for _, t := range s.targets {
		done := s.group.DoneOf(t.at)
		if done < t.told {
			s.fail("behind", "target %d is said to have done tick %d, after %d", t.p, done, t.told)
		}
		if t.told = done; t.given == nil && t.at.queued == 0 && !t.woken && !t.at.Blocked && t.applied >= s.shape.Created && t.partial == 0 && done < s.group.Done() {
			s.fail("behind", "target %d has nothing to do, and is at %d, not at %d", t.p, done, s.group.Done())
		}
		if done >= s.shape.Created && len(t.early) == 0 {
			if want := s.count(t.p, done); len(t.rows) != want && done > t.applied {
				s.fail("done", "target %d is said to have done tick %d, with %d rows instead of %d", t.p, done, len(t.rows), want)
			}
		}
	}
}

// end lets everything come to rest.
func (s *sim) end() {
	if s.known != MaxTick {
		s.learn()
	}
	last := ids.Tick(0)
	for _, in := range s.inputs {
		if n := len(in.log); n > 0 {
			last = max(last, in.log[n-1].tick)
		}
		last = max(last, in.closed, s.shape.Created+2*simIdle)
	}
	for _, in := range s.inputs {
		in.closed = last
	}
	s.ending = true
	for range 5000 {
		s.step++
		moved := false
		for _, in := range s.inputs {
			s.tellClosed(in)
			moved = in.send() || moved
		}
		for _, t := range s.targets {
			t.unblock()
			moved = t.take() || moved
			moved = t.work() || moved
		}
		if s.group.Broken() {
			s.restart()
			moved = true
		}
		if s.t.Failed() {
			return
		}
		if !moved {
			break
		}
	}
	for _, t := range s.targets {
		if done := s.group.DoneOf(t.at); done != last {
			s.fail("stalled", "target %d has done tick %d, and everything is there up to %d", t.p, done, last)
		}
		if s.shape.Clock != nil && s.watermark(last) >= t.due {
			s.fail("stalled", "target %d holds back what the watermark has passed", t.p)
		}
	}
	for _, in := range s.inputs {
		if f := in.feed; f.outstanding != f.owed {
			s.fail("credit", "source %d waits for %d bytes of its credit", in.index, f.outstanding-f.owed)
		}
	}
}
