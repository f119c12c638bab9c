package source

import (
	"errors"
	"slices"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/views/progress"
	"github.com/millrace/millrace/views/shuffle"
	"github.com/millrace/millrace/views/store"
)

// Upstream is a stage in the source's partition whose output the source reads. Retained, Rows and Changes may wait for the stage's
// current tick, so a source calls them without its own lock.
type Upstream interface {
	// Progress returns the tick that the stage has completed, and then LastOutput.
	Progress() (done, last ids.Tick)
	// LastOutput returns the last tick with output. It takes no lock.
	LastOutput() ids.Tick
	// Retained describes the output that is still available.
	Retained() Retained
	// Rows opens a scan of the rows as of a tick, and estimates their number.
	Rows(tick ids.Tick) (*store.Scan, int64, error)
	// Changes returns about maxBytes of the deltas in (after, upto], and whether those are all.
	Changes(after, upto ids.Tick, maxBytes int) (deltas []store.TickDelta, all bool, err error)
	// Recompute requests that the stage be computed again from its inputs.
	Recompute()
}

// outputScan is a scan's place within one tick of a stage's output: its rows at the beginning of the view that reads
// them, or what is left of a large delta.
type outputScan struct {
	rows *store.Scan
	rest *record.Delta // of the tick after pos
	from int           // rows of rest that have been sent
	tick ids.Tick      // of rest
	sent bool          // a part of the tick, rows or rest, went to the readers
}

// begun tells whether the readers have a part of a tick, and no other reader can join them.
func (o *outputScan) begun() bool { return o.sent }

func (o *outputScan) close() {
	if o.rows != nil {
		_ = o.rows.Close() // fails only if the store is closed, which has released it
	}
	*o = outputScan{}
}

// alike tells whether a scan can serve a reader at a position with the same offset.
func (s *Source) alike(sc *scan, pos progress.Position) bool {
	if s.up == nil {
		return sc.pos.Through == pos.Through || s.plan.Log.ID == 0 || !s.plan.Log.Compacted() || !withinBulk(sc.pos) && !withinBulk(pos)
	}
	return !sc.out.begun() && (sc.pos.Through < s.view.Created) == (pos.Through < s.view.Created)
}

// serves tells whether what a reader needs is retained; if it isn't, the reader is sent away and, as a last resort, what can help is begun:
// an earlier stage is computed again from its inputs; a view that reads another one begins anew. Before that the reader looks
// whether another replica has its state. Called with mu held.
func (s *Source) serves(r *Reader) bool {
	if s.up == nil {
		return true
	}
	if !slices.Contains(s.seekers, r) {
		return false // it came since, which woke the source again
	}
	ok, floor := s.retained.has(r.pos, s.view.Created, r.swapped)
	if born := s.plan.From.View.Created; s.plan.SwitchedInput() != 0 && max(r.pos.Through, s.view.Created) < born { // the copy is younger than its reader
		ok, floor = false, max(floor, born)
	}
	if ok && (!s.outrun || r.pos.Through >= s.view.Created) {
		return true
	}
	why := Refusal{Reason: "its input from another stage is no longer retained"}
	if !r.lastResort {
		why.Truncation = &Truncation{ids.Offset(floor), true}
	}
	s.sendAway(r, why)
	if why.Truncation == nil {
		s.help()
	}
	return false
}

// help asks for what makes a position below the retained ones readable.
func (s *Source) help() {
	if s.plan.InputView != 0 && s.plan.From.View.Plan.Retention > 0 {
		s.set.owner.Fail(0, fault.New(fault.Conflict, "view %q needs rows that the retention of view %q has removed; replace it to compute it from the rows that remain",
			s.view.Name, s.plan.From.View.Name))
		return
	}
	if s.plan.InputView != 0 {
		s.set.owner.Restart()
		return
	}
	s.up.Recompute()
}

// learnRetained learns what is retained of the output that the source reads, if readers look for a place. Called with mu held, which is
// free meanwhile: the stage may work on one tick for minutes, and Configure waits for mu, and all else for Configure.
func (s *Source) learnRetained() {
	s.seekers = s.seekers[:0]
	if s.up == nil || s.stopped {
		return
	}
	for _, r := range s.readers {
		if r.scan == nil && r.halfEmpty() {
			s.seekers = append(s.seekers, r)
		}
	}
	if len(s.seekers) == 0 {
		return
	}
	s.mu.Unlock()
	left := s.up.Retained()
	s.mu.Lock()
	s.retained = left
}

// Retained describes how much of its output a stage still has.
type Retained struct {
	Backfilling bool     // all output is still to come
	Floor       ids.Tick // the changes of all later ticks are available
	Oldest      ids.Tick // for the last stage, the earliest tick at which its rows can be read
	Last        bool     // it is the last stage of its view
	HasBackfill bool     // an earlier stage still has the output of its backfill
	Partial     bool     // that output, whether retained or still to come, lacks what its readers inherit
}

// has tells whether that is all of the output after a position, for a reader that begins at created, and above which tick all is there.
func (r Retained) has(pos progress.Position, created ids.Tick, swapped bool) (bool, ids.Tick) {
	switch {
	case r.Partial && swapped && pos.Through < created:
		return false, r.Floor
	case r.Backfilling:
		return true, 0
	case pos.Through >= created:
		return pos.Through >= r.Floor, r.Floor
	case r.Last:
		return r.Oldest <= created, r.Oldest
	}
	return r.HasBackfill, r.Floor
}

// readOutput makes steps of a stage's output.
func (c *chunk) readOutput() error {
	s, sc := c.source, c.scan
	err := c.output()
	if errors.Is(err, fault.Of(fault.NotFound)) || errors.Is(err, fault.Of(fault.NotPrimary)) || errors.Is(err, fault.Of(fault.Unavailable)) {
		c.logErr = true // it was trimmed, or has moved: the readers are looked at again
	}
	if err == nil && !c.cut && sc.pos.Through < c.closed && sc.pos.Through >= s.view.Created {
		sc.pos.Through = c.closed
		if n := len(c.steps); n > 0 && !c.steps[n-1].Partial {
			c.steps[n-1].Through, c.steps[n-1].Position = c.closed, sc.pos
		} else {
			c.steps = append(c.steps, &shuffle.Step{Through: c.closed, Position: sc.pos})
		}
	}
	return err
}

// output makes steps of the rows with which the view begins, then of what is left of a large delta, then of the deltas after that.
func (c *chunk) output() error {
	s, sc := c.source, c.scan
	if sc.pos.Through < s.view.Created {
		if c.closed < s.view.Created {
			return nil
		}
		if err := c.backfillOutput(); err != nil || sc.pos.Through < s.view.Created {
			return err
		}
	}
	if sc.out.rest != nil {
		if err := c.cutDelta(); err != nil || c.cut {
			return err
		}
	}
	deltas, all, err := s.up.Changes(sc.pos.Through, c.closed, s.host.cfg.ChunkBytes)
	if err != nil {
		return err
	}
	for i := range deltas {
		d, err := deltas[i].Decoded(s.plan.From.Schema)
		if err != nil {
			return err
		}
		if d, err = s.pick(d, nil, deltas[i].Tick); err != nil {
			return err
		}
		sc.out.rest, sc.out.tick = d, deltas[i].Tick
		if err := c.cutDelta(); err != nil || c.cut {
			return err
		}
	}
	c.cut = !all
	return nil
}

// cutDelta makes steps of what is left of a delta: one, unless it is large.
func (c *chunk) cutDelta() error {
	s, sc := c.source, c.scan
	o := &sc.out
	for c.bytes < s.host.cfg.ChunkBytes {
		d := o.rest
		perStep := d.N
		if size := d.Bytes(); size > int64(s.host.cfg.ChunkBytes) {
			perStep = max(1, int(int64(d.N)*int64(s.host.cfg.ChunkBytes)/size))
		}
		to := min(o.from+perStep, d.N)
		if o.from > 0 || to < d.N {
			rows := make([]int32, to-o.from)
			for i := range rows {
				rows[i] = int32(o.from + i)
			}
			d = d.Gathered(rows) // not a slice, which would count with all of its strings
		}
		last := to == o.rest.N
		if last {
			sc.pos = progress.DeltaPosition(o.tick, o.tick)
		} else { // a reader that breaks off in the tick has to read all of it again
			sc.pos.Through = o.tick - 1
		}
		if err := c.sendOutput(d, o.tick, !last); err != nil {
			return err
		}
		if o.from = to; last {
			*o = outputScan{}
			return nil
		}
	}
	c.cut = true
	return nil
}

// sendOutput makes a step of some rows of a tick.
func (c *chunk) sendOutput(d *record.Delta, tick ids.Tick, part bool) error {
	s, sc := c.source, c.scan
	c.bytes += max(1, int(d.Bytes()))
	c.rows += uint64(d.N)
	st := &shuffle.Step{Tick: tick, Partial: part, Through: sc.pos.Through, Position: sc.pos}
	switch {
	case s.plan.PlacementColumns() != nil:
		if err := s.repartition(st, d); err != nil {
			return err
		}
	case s.workspace.frag != nil:
		if err := s.workspace.push(d); err != nil {
			return err
		}
		out, err := s.endTick(tick)
		if err != nil {
			return err
		}
		st.Parts = s.workspace.split.Split(s.unhashed(), out, s.want)
		st.Counts = s.workspace.frag.TakeCounts()
	case s.plan.Exchange != nil:
		st.Parts = s.workspace.split.Split(s.unhashed(), d, s.want)
	case s.want[s.to]:
		if sc.out.rows != nil {
			d = d.Clone() // it is the scan's
		}
		st.Parts = []shuffle.Part{shuffle.NewPart(s.to, d)}
	}
	sc.out.sent = part
	c.steps = append(c.steps, st)
	return nil
}

// pick returns the columns that the source reads, followed by those that its route needs. The rows appeared at ticks, or all at tick if that is empty.
func (s *Source) pick(d *record.Delta, ticks []int64, tick ids.Tick) (*record.Delta, error) {
	if s.plan.InputView == 0 {
		return d, nil
	}
	if s.cols == nil {
		var err error
		if s.cols, err = s.plan.ColumnsOf(s.plan.From.Schema); err != nil {
			return nil, err
		}
		s.cols = append(s.cols, s.plan.PlacementColumns()...)
	}
	return s.plan.Pick(d, s.cols, ticks, tick), nil
}

// PollUpstream schedules the source if its upstream stage has new output.
func (s *Source) PollUpstream() {
	waiting := s.waiting.Load()
	if waiting {
		s.host.waiting.Store(true)
	}
	if waiting || uint64(s.up.LastOutput()) > s.behind.Load() {
		s.host.deps.Scheduler.Wake(s)
	}
}

// noteBehind notes how far the slowest scan is. Called with mu held.
func (s *Source) noteBehind() {
	if s.up == nil {
		return
	}
	low, waiting := progress.MaxTick, false
	for _, sc := range s.scans {
		low = min(low, sc.readTo)
		waiting = waiting || sc.pos.Through < s.view.Created
	}
	s.behind.Store(uint64(low))
	if s.waiting.Store(waiting); waiting {
		s.host.waiting.Store(true)
	}
}
