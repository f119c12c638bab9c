package dataflow

import (
	"math"

	"github.com/millrace/millrace/dataflow/expr"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// retain implements plan.Retain. It keeps the view's rows ordered by the time at which they become final. When the watermark
// passes some of them, it notes that watermark under the tick at which their retention ends.
//
// State: (op, 0) is closed, cutoff and resume. (op, 1) is the rows: see heldRows. (op, 2, tick) is such a watermark.
type retain struct {
	delay, retention int64
	byTick           bool // the watermark is now(), so none needs to be noted
	out              *link
	errs             *expr.Faults
	tick             *gathered
	rows             heldRows
	notes            waiting

	closed  int64 // the highest watermark that was noted
	cutoff  int64 // rows up to this time have expired
	resume  int64 // the time before which no more rows are removed; see expire
	open    int64 // a lower bound of the rows' times above closed, if hasOpen
	hasOpen bool

	pick       []int32
	part, told record.Delta
	flags      record.Column
}

// expireChunks is how many chunks of rows a retain removes in one tick. All windows that a backfill finds closed expire
// together, and need not fit into memory.
const expireChunks = 4

func newRetain(b *builder) (operator, error) {
	p, last := b.op.Retain, len(b.in.schema)-1
	if err := b.timeColumn(last); err != nil {
		return nil, err
	}
	if len(b.out.schema) != last+1 || b.out.schema[last].Type != record.Boolean || p.Retention <= 0 || p.Delay < 0 {
		return nil, defect("operator %d retains rows for %d microseconds, or has other columns than its input", b.index, p.Retention)
	}
	r := &retain{
		delay: p.Delay, retention: p.Retention, byTick: b.op.ByTick, out: b.out, errs: b.errs,
		tick: newGathered(b.env.Room, b.in.schema, allNeeded(b.in.schema)), rows: newHeldRows(b, 1), notes: newWaiting(b, 2),
		closed: NoWatermark, cutoff: NoWatermark, flags: record.NewColumn(record.Boolean, 0),
	}
	if _, err := loadInts(b.env.State, []byte{b.index, 0}, &r.closed, &r.cutoff, &r.resume); err != nil {
		return nil, err
	}
	for _, find := range []func() error{r.rows.findDue, r.notes.findDue, r.findOpen} {
		if err := find(); err != nil {
			return nil, err
		}
	}
	return r, nil
}

func (r *retain) save() error {
	return storeInts(r.rows.state, []byte{r.rows.index, 0}, r.closed, r.cutoff, r.resume)
}

// findOpen finds the lowest time above closed.
func (r *retain) findOpen() error {
	if r.hasOpen = false; r.byTick || r.closed == math.MaxInt64 {
		return nil
	}
	return r.rows.state.Scan(r.rows.timeKey(nil, r.closed+1), []byte{r.rows.index, r.rows.space + 1}, func(key, _ []byte) (bool, error) {
		if len(key) < timeKeyBytes {
			return false, corrupted("a retained row of operator %d cannot be decoded", r.rows.index)
		}
		r.open, r.hasOpen = timeOf(key), true
		return false, nil
	})
}

func (r *retain) push(in *record.Delta) error { return r.tick.add(in) }

func (r *retain) nextDue() (int64, bool) { return r.open, r.hasOpen }

func (r *retain) nextTick() (ids.Tick, bool) {
	switch {
	case r.byTick:
		return tickOf(max(later(r.rows.due, r.retention), r.resume), r.rows.hasDue)
	case r.rows.hasDue && r.rows.due <= r.cutoff:
		return tickOf(r.resume, true)
	}
	return tickOf(r.notes.due, r.notes.hasDue)
}

// advance raises the cutoff to its value at a tick. The fragment calls it before any operator ends that tick.
func (r *retain) advance(tick ids.Tick) error {
	now := plan.NowAt(int64(tick))
	if r.byTick {
		r.cutoff = now - r.retention
		return nil
	}
	if !r.notes.hasDue || r.notes.due > now {
		return nil
	}
	err := r.notes.pop(now, func(_, value []byte) (bool, error) {
		var ok bool
		if r.cutoff, _, ok = readInt(value); !ok {
			return false, corrupted("a watermark of operator %d cannot be decoded", r.rows.index)
		}
		return true, nil
	})
	if err != nil {
		return err
	}
	return r.save()
}

func (r *retain) endTick(tick ids.Tick, marks Marks) error {
	if err := r.expire(plan.NowAt(int64(tick))); err != nil {
		return err
	}
	for lo := 0; lo < r.tick.rows.N; lo += chunkRows {
		if err := r.take(lo, min(lo+chunkRows, r.tick.rows.N)); err != nil {
			return err
		}
	}
	r.tick.reset()
	return r.close(tick, marks.Watermark)
}

// expire removes rows up to the cutoff. If there are too many, it continues at the next step of now().
func (r *retain) expire(now int64) error {
	due := func() bool { return r.rows.hasDue && r.rows.due <= r.cutoff }
	if now < r.resume {
		return nil
	}
	for n := 0; n < expireChunks && due(); n++ {
		err := r.rows.releaseChunk(r.cutoff, func(rows *record.Delta) error {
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
func (r *retain) take(lo, hi int) error {
	in := &r.tick.rows
	times := &in.Cols[len(in.Cols)-1]
	r.pick = r.pick[:0]
	for i := lo; i < hi; i++ {
		if !times.Null(i) {
			at := later(times.Ints[i], r.delay)
			if at <= r.cutoff {
				if !r.byTick { // no row is late by arrival time: the backfill has found one that is already too old
					r.errs.Overtaken(overtaken{times.Ints[i], overtakenRetained}, appearing(in, i))
				}
				continue
			}
			if err := r.rows.hold(in, i, at); err != nil {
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
func (r *retain) close(tick ids.Tick, watermark int64) error {
	if !r.hasOpen || r.open > watermark {
		return nil
	}
	// The row at r.open may have been retracted. What is noted must depend on the state alone.
	if err := r.findOpen(); err != nil || !r.hasOpen || r.open > watermark {
		return err
	}
	if at, ok := tickOf(later(int64(tick), r.retention), true); ok {
		r.notes.note(int64(at))
		if err := storeInts(r.notes.state, r.notes.timeKey(nil, int64(at)), watermark); err != nil {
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
func (r *retain) emit(rows *record.Delta, expired bool) error {
	r.flags.Reset()
	for range rows.N {
		r.flags.AppendBool(expired)
	}
	r.told.Cols = append(append(r.told.Cols[:0], rows.Cols[:len(rows.Cols)-1]...), r.flags)
	r.told.N, r.told.Weights = rows.N, rows.Weights
	return r.out.emit(&r.told)
}
