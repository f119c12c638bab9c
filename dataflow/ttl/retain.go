package ttl

import (
	"math"

	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/dataflow/eventtime"
	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/dataflow/timeindex"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// Retain implements plan.Retain. It keeps the view's rows ordered by the time at which they become final. When the watermark
// passes some of them, it notes that watermark under the tick at which their retention ends.
//
// State: (op, 0) is closed, cutoff and resume. (op, 1) is the rows: see timeindex.Rows. (op, 2, tick) is such a watermark.
type Retain struct {
	index            byte
	state            opstate.State
	delay, retention int64
	byTick           bool // the watermark is now(), so none needs to be noted
	out              *operator.Link
	errs             *kernel.Faults
	tick             *batch.Buffer
	rows             timeindex.Rows
	notes            timeindex.Queue

	closed  int64 // the highest watermark that was noted
	cutoff  int64 // rows up to this time have expired
	resume  int64 // the time before which no more rows are removed; see expire
	open    int64 // a lower bound of the rows' times above closed, if hasOpen
	hasOpen bool

	pick       []int32
	part, told record.Delta
	flags      record.Column
}

const spaceRetainNotes = 2

// Cutoff returns the time up to which rows have expired.
func (r *Retain) Cutoff() int64 { return r.cutoff }

// StoredCutoff returns the Cutoff of the Retain with an index from its state, unless its watermark is now(). ok is false if nothing has expired.
func StoredCutoff(state opstate.State, index byte) (cutoff int64, ok bool, err error) {
	var closed, resume int64
	cutoff = operator.NoWatermark
	_, err = opstate.LoadInts(state, []byte{index, 0}, &closed, &cutoff, &resume)
	return cutoff, err == nil && cutoff != operator.NoWatermark, err
}

// expireChunks is how many chunks of rows a retain removes in one tick. All windows that a backfill finds closed expire
// together, and need not fit into memory.
const expireChunks = 4

// NewRetain builds the operator for a plan.Retain.
func NewRetain(b *operator.Builder) (*Retain, error) {
	p, last := b.Op.Retain, len(b.In.Schema)-1
	if err := b.CheckTimeColumn(last); err != nil {
		return nil, err
	}
	if len(b.Out.Schema) != last+1 || b.Out.Schema[last].Type != record.Boolean || p.Retention <= 0 || p.Delay < 0 {
		return nil, operator.Defect("operator %d retains rows for %d microseconds, or has other columns than its input", b.Index, p.Retention)
	}
	r := &Retain{
		index: b.Index, state: b.Env.State, delay: p.Delay, retention: p.Retention, byTick: b.Op.ByTick, out: b.Out, errs: b.Faults,
		tick: batch.NewBuffer(b.Env.Room, b.In.Schema, batch.AllNeeded(b.In.Schema)), rows: timeindex.NewRows(b, timeindex.SpaceHeld), notes: timeindex.NewQueue(b, spaceRetainNotes),
		closed: operator.NoWatermark, cutoff: operator.NoWatermark, flags: record.NewColumn(record.Boolean, 0),
	}
	if _, err := opstate.LoadInts(b.Env.State, []byte{b.Index, 0}, &r.closed, &r.cutoff, &r.resume); err != nil {
		return nil, err
	}
	for _, find := range []func() error{r.rows.Load, r.notes.Load, r.findOpen} {
		if err := find(); err != nil {
			return nil, err
		}
	}
	return r, nil
}

func (r *Retain) save() error {
	return opstate.StoreInts(r.state, []byte{r.index, 0}, r.closed, r.cutoff, r.resume)
}

// findOpen finds the lowest time above closed.
func (r *Retain) findOpen() error {
	if r.hasOpen = false; r.byTick || r.closed == math.MaxInt64 {
		return nil
	}
	return r.rows.ScanFrom(r.closed+1, func(key, _ []byte) (bool, error) {
		if len(key) < timeindex.KeyBytes {
			return false, opstate.Corrupted("a retained row of operator %d cannot be decoded", r.index)
		}
		r.open, r.hasOpen = timeindex.KeyTime(key), true
		return false, nil
	})
}

// Push implements operator.Port.
func (r *Retain) Push(in *record.Delta) error { return r.tick.Push(in) }

// NextDue implements operator.WatermarkDriven.
func (r *Retain) NextDue() (int64, bool) { return r.open, r.hasOpen }

// NextTick implements operator.ClockDriven.
func (r *Retain) NextTick() (ids.Tick, bool) {
	switch {
	case r.byTick:
		return operator.TickOf(max(operator.Later(r.rows.Due(), r.retention), r.resume), r.rows.HasDue())
	case r.rows.HasDue() && r.rows.Due() <= r.cutoff:
		return operator.TickOf(r.resume, true)
	}
	return operator.TickOf(r.notes.Due(), r.notes.HasDue())
}

// Advance raises the cutoff to its value at a tick. The fragment calls it before any operator ends that tick.
func (r *Retain) Advance(tick ids.Tick) error {
	now := plan.NowAt(int64(tick))
	if r.byTick {
		r.cutoff = now - r.retention
		return nil
	}
	if !r.notes.HasDue() || r.notes.Due() > now {
		return nil
	}
	err := r.notes.Pop(now, func(_, value []byte) (bool, error) {
		var ok bool
		if r.cutoff, _, ok = opstate.ReadInt(value); !ok {
			return false, opstate.Corrupted("a watermark of operator %d cannot be decoded", r.index)
		}
		return true, nil
	})
	if err != nil {
		return err
	}
	return r.save()
}

// EndTick implements operator.Operator.
func (r *Retain) EndTick(tick ids.Tick, marks operator.Marks) error {
	if err := r.expire(plan.NowAt(int64(tick))); err != nil {
		return err
	}
	for lo := 0; lo < r.tick.Rows.N; lo += batch.ChunkRows {
		if err := r.take(lo, min(lo+batch.ChunkRows, r.tick.Rows.N)); err != nil {
			return err
		}
	}
	r.tick.Reset()
	return r.close(tick, marks.Watermark)
}

// expire removes rows up to the cutoff. If there are too many, it continues at the next step of now().
func (r *Retain) expire(now int64) error {
	due := func() bool { return r.rows.HasDue() && r.rows.Due() <= r.cutoff }
	if now < r.resume {
		return nil
	}
	for n := 0; n < expireChunks && due(); n++ {
		err := r.rows.ReleaseChunk(r.cutoff, func(rows *record.Delta) error {
			for i := range rows.Weights {
				rows.Weights[i] = -rows.Weights[i]
			}
			return r.emit(rows, true)
		})
		if err != nil {
			return err
		}
	}
	if !due() {
		return nil
	}
	r.resume = now + plan.NowStep
	return r.save()
}

// take stores and passes on the tick's changes [lo, hi), except those to times that have expired.
func (r *Retain) take(lo, hi int) error {
	in := &r.tick.Rows
	times := &in.Cols[len(in.Cols)-1]
	r.pick = r.pick[:0]
	for i := lo; i < hi; i++ {
		if !times.Null(i) {
			at := operator.Later(times.Ints[i], r.delay)
			if at <= r.cutoff {
				if !r.byTick { // no row is late by arrival time: the backfill has found one that is already too old
					r.errs.Overtaken(eventtime.OvertakenError{Time: times.Ints[i], Reason: overtakenRetained}, eventtime.LateCount(in, i))
				}
				continue
			}
			if err := r.rows.Add(in, i, at); err != nil {
				return err
			}
			if !r.byTick && at > r.closed && (!r.hasOpen || at < r.open) {
				r.open, r.hasOpen = at, true
			}
		}
		r.pick = append(r.pick, int32(i))
	}
	r.part.Gather(in, r.pick, nil)
	return r.emit(&r.part, false)
}

// close notes the watermark if it makes rows final.
func (r *Retain) close(tick ids.Tick, watermark int64) error {
	if !r.hasOpen || r.open > watermark {
		return nil
	}
	// The row at r.open may have been retracted. What is noted must depend on the state alone.
	if err := r.findOpen(); err != nil || !r.hasOpen || r.open > watermark {
		return err
	}
	if at, ok := operator.TickOf(operator.Later(int64(tick), r.retention), true); ok {
		r.notes.Note(int64(at))
		if err := opstate.StoreInts(r.state, r.notes.AppendKey(nil, int64(at)), watermark); err != nil {
			return err
		}
	}
	r.closed = watermark
	if err := r.save(); err != nil {
		return err
	}
	return r.findOpen()
}

// emit passes on rows with a flag in place of their time.
func (r *Retain) emit(rows *record.Delta, expired bool) error {
	r.flags.Reset()
	for range rows.N {
		r.flags.AppendBool(expired)
	}
	r.told.Cols = append(append(r.told.Cols[:0], rows.Cols[:len(rows.Cols)-1]...), r.flags)
	r.told.N, r.told.Weights = rows.N, rows.Weights
	return r.out.Emit(&r.told)
}

// overtakenRetained is the reason for an eventtime.OvertakenError.
const overtakenRetained = "the view's retention had already removed its window"
