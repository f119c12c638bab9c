package progress

import (
	"math"

	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/internal/ids"
)

// simInput is a source's partition: a log, or the output of a stage, with whoever sends what it holds.
type simInput struct {
	sim    *sim
	index  int
	output bool
	log    []simBatch
	closed ids.Tick
	feed   *simFeed

	addedAfter ids.Tick // the last tick at which the stream did not have this partition
}

// isKnown reports whether the group has this source.
func (in *simInput) isKnown() bool { return in.index < len(in.sim.shape.Sources) }

type simBatch struct {
	tick  ids.Tick
	event int64
	rows  map[ids.PartitionID][]int
}

// simFeed is the sender's side of a feed.
type simFeed struct {
	pos         Position
	next        int                 // of an output: the next batch to send
	stops       map[ids.Offset]bool // where a piece of the history must end
	outstanding int64
	owed        int64 // given back, but not told yet
	full        bool
	window      int64
}

// release gives credit back, of which the sender hears once it is a quarter of the window.
func (f *simFeed) release(n int64) {
	if f.owed += n; f.owed >= f.window/4 {
		f.outstanding, f.owed = f.outstanding-f.owed, 0
	}
}

// room tells whether the sender may go on: once it was full it waits for half of the window.
func (f *simFeed) room() bool {
	f.full = f.outstanding >= f.window || f.full && f.outstanding > f.window/2
	return !f.full
}

// append puts a batch into a tick that isn't closed.
func (in *simInput) append() {
	s := in.sim
	b := simBatch{tick: in.closed + ids.Tick(1+s.rng.IntN(3)), rows: map[ids.PartitionID][]int{}}
	if n := len(in.log); n > 0 {
		b.tick = max(b.tick, in.log[n-1].tick)
	}
	b.event = int64(b.tick) - int64(s.rng.IntN(8))
	for range s.rng.IntN(6) {
		p := ids.PartitionID(s.rng.IntN(3))
		s.rows++
		b.rows[p] = append(b.rows[p], s.rows)
	}
	in.log = append(in.log, b)
}

// last is the last closed tick with a batch.
func (in *simInput) last() (tick ids.Tick) {
	if in.output && in.closed >= in.sim.shape.Created {
		tick = in.sim.shape.Created // a stage has the history's output then
	}
	for _, b := range in.log {
		if b.tick <= in.closed {
			tick = max(tick, b.tick)
		}
	}
	return tick
}

func (in *simInput) open() {
	s := in.sim
	if !in.isKnown() {
		return
	}
	pos, ok := s.group.Open(in.index, s.window)
	if !ok {
		return
	}
	in.feed = &simFeed{pos: pos, stops: map[ids.Offset]bool{}, window: s.window}
	for _, t := range s.targets {
		in.feed.stops[t.at.loaded.Positions[in.index].Offset] = true
	}
	for in.output && pos.Through >= s.shape.Created && in.feed.next < len(in.log) && in.log[in.feed.next].tick <= pos.Through {
		in.feed.next++
	}
}

// send sends the next step, if there is one and credit for it.
func (in *simInput) send() bool {
	f := in.feed
	if f == nil || !f.room() {
		return false
	}
	read := in.readLog
	if in.output {
		read = in.readOutput
	}
	st, ok := read(f)
	if !ok {
		return false
	}
	st.Source = in.index
	cost := int64(StepBytes)
	for _, r := range st.Rows {
		cost += r.Bytes
	}
	f.pos = st.At
	f.outstanding += cost
	kept, e := in.sim.group.Receive(&st)
	in.sim.follow(e)
	f.release(cost - kept)
	return true
}

// add puts a batch's rows into a step.
func (in *simInput) add(st *Step[delivery], b *simBatch) {
	for p := range ids.PartitionID(3) {
		if rows := b.rows[p]; len(rows) > 0 {
			st.Rows = append(st.Rows, Rows[delivery]{Target: ids.Slot(p), Bytes: int64(100 * len(rows)), Data: delivery{rows, in.feed}})
		}
	}
}

// readLog makes a step of some batches: of one tick, or of the history, which comes in pieces.
func (in *simInput) readLog(f *simFeed) (st Step[delivery], ok bool) {
	created := in.sim.shape.Created
	past := f.pos.Through < created
	limit := in.closed
	if past {
		limit = min(limit, created)
	}
	st.At = f.pos
	more := func() bool { return int(st.At.Offset) < len(in.log) && in.log[st.At.Offset].tick <= limit }
	for n := in.sim.rng.IntN(4); more(); n-- {
		b := &in.log[st.At.Offset]
		if st.Tick != 0 && (n <= 0 || past && f.stops[st.At.Offset] || !past && b.tick != st.Tick) {
			break
		}
		st.Tick = b.tick
		if past {
			st.Tick = created
		}
		in.add(&st, b)
		st.At.Offset++
		st.At.LastTick, st.At.MaxEvent = b.tick, max(b.event, st.At.MaxEvent)
		if !st.At.HasEvent {
			st.At.HasEvent, st.At.MaxEvent = true, b.event
		}
	}
	switch {
	case past && (more() || limit < created):
		st.Part, st.Through = true, 0
		ok = st.Tick != 0
	case past:
		st.Tick, st.Through, ok = created, created, true
	case !more():
		st.Through, ok = limit, limit > f.pos.Through
	default:
		next := in.log[st.At.Offset].tick
		st.Part, st.Through, ok = next == st.Tick, next-1, true
	}
	st.At.Through = st.Through
	return st, ok
}

// readOutput makes a step of one batch. The position stays before a tick until all of it was sent.
func (in *simInput) readOutput(f *simFeed) (st Step[delivery], ok bool) {
	created := in.sim.shape.Created
	if in.closed < created {
		return st, false
	}
	st.At = f.pos
	past, limit := f.pos.Through < created, in.closed
	if past {
		limit = created
	}
	if f.next == len(in.log) || in.log[f.next].tick > limit {
		if past {
			return Step[delivery]{Tick: created, Through: created, At: DeltaPosition(created, created)}, true
		}
		st.Through, st.At.Through = limit, limit
		return st, limit > f.pos.Through
	}
	b := &in.log[f.next]
	f.next++
	in.add(&st, b)
	if past {
		st.Tick, st.Part = created, true
		return st, true
	}
	st.Tick = b.tick
	if st.Part = f.next < len(in.log) && in.log[f.next].tick == b.tick; st.Part {
		st.At.Through = b.tick - 1
	} else {
		st.At = DeltaPosition(b.tick, b.tick)
	}
	st.Through = st.At.Through
	return st, true
}

// watermark is the watermark at a closed tick, by its definition: the greatest so far of the least of the partitions' event times, without those that
// are idle.
func (s *sim) watermark(tick ids.Tick) int64 {
	for at := s.shape.Created + ids.Tick(len(s.marks)); at <= tick; at++ {
		now := s.watermarkAt(at)
		if n := len(s.marks); n > 0 {
			now = max(now, s.marks[n-1])
		}
		s.marks = append(s.marks, now)
	}
	return s.marks[tick-s.shape.Created]
}

func (s *sim) watermarkAt(tick ids.Tick) int64 {
	least, greatest, active := int64(math.MaxInt64), int64(math.MinInt64), false
	for _, in := range s.inputs {
		if in.output || tick <= in.addedAfter {
			continue
		}
		last, event := max(simBorn, in.addedAfter), int64(math.MinInt64)
		for _, b := range in.log {
			if b.tick <= tick {
				last, event = b.tick, max(event, b.event)
			}
		}
		greatest = max(greatest, event)
		if tick < last+simIdle {
			active, least = true, min(least, event)
		}
	}
	if !active {
		least = greatest
	}
	if least == math.MinInt64 {
		return operator.NoWatermark
	}
	return least - simDelay
}
