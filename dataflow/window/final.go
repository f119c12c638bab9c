package window

import (
	"bytes"
	"cmp"
	"math"

	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/dataflow/eventtime"
	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/dataflow/number"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/dataflow/rowtree"
	"github.com/millrace/millrace/dataflow/sortkey"
	"github.com/millrace/millrace/dataflow/timeindex"
	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// finalWindow implements plan.Window with Final. Rows wait until the watermark reaches their time, so each partition of the
// window grows only at its end. A partition keeps just its *tail*: the rows that the functions of later rows can reach, and
// a summary of those before them.
//
// State: (op, 0) is discarded. (op, 1) is the waiting rows: see timeindex.Rows. (op, 2, ordered encoding of the keys) is a tail:
// see windowTail. (op, 3) is timers, by event time, of tails that wait for the end of a RANGE frame or that can be deleted.
// (op, 4) is timers of tails that the watermark has passed, and that wait for the horizon to be deleted.
type finalWindow struct {
	plan     *plan.Window
	index    byte
	state    opstate.State
	time     int
	funcs    []windowFunc
	sums     *prefixes     // nil: no function needs a summary
	folds    []*windowFunc // the running user-defined aggregates, whose summary is their state
	keepsAll bool
	behind   int64 // see plan.Window.RangeBehind
	expires  bool  // tails are deleted once floor is that far past their last row
	errs     *kernel.Faults
	phase    *operator.Phase

	tick     *batch.Buffer
	held     timeindex.Rows
	timers   timeindex.Timers
	cleanups timeindex.Timers
	floor    int64 // of the tick; see Marks.forOrdering
	lagging  bool  // see Marks
	advanced bool  // some tail has advanced in the tick
	// discarded is the highest time at which a row could reach a tail that was deleted. A view can deliver such a row,
	// and without PerKey so can an idle partition.
	discarded int64
	more      bool // see backlog

	ready   []finalRow
	arena   []byte
	tail    windowTail
	part    windowPart
	results []record.Column
	emitter *operator.Emitter
	key     []byte
}

// finalRow is a row that the watermark has reached.
type finalRow struct {
	partition []byte
	rowtree.Key
	time, weight int64
}

// backlogRows is about how many rows of a backfill a finalWindow processes at a time.
const backlogRows = 16 * batch.ChunkRows

// NewFinal builds the operator for a final plan.Window, which emits each row once, after the watermark has passed it.
func NewFinal(b *operator.Builder) (operator.Operator, error) {
	p := b.Op.Window
	if len(p.Order) == 0 || p.Order[0].Desc || p.Lag < 0 {
		return nil, operator.Defect("operator %d emits final rows without an ascending time", b.Index)
	}
	err := cmp.Or(b.CheckSchema(len(p.Funcs)), b.CheckTimeColumn(p.Order[0].Col))
	for _, c := range p.Keys {
		err = cmp.Or(err, b.CheckColumn(c, record.Unknown))
	}
	for _, k := range p.Order {
		err = cmp.Or(err, b.CheckColumn(k.Col, record.Unknown))
	}
	if err != nil {
		return nil, err
	}
	w := &finalWindow{
		plan: p, index: b.Index, state: b.Env.State, time: p.Order[0].Col, keepsAll: p.KeepsAll(), errs: b.Faults, phase: b.Phase,
		tick: batch.NewBuffer(b.Env.Room, b.In.Schema, batch.AllNeeded(b.In.Schema)), held: timeindex.NewRows(b, 1), discarded: operator.NoWatermark,
		results: resultColumns(b), emitter: operator.NewEmitter(b.Out),
	}
	w.behind, w.expires = p.RangeBehind()
	w.part.init(b.In.Schema)
	for i := range p.Funcs {
		if !p.Funcs[i].CanBeFinal() {
			return nil, operator.Defect("operator %d has %s, whose result is never final", b.Index, p.Funcs[i].Name)
		}
		f, err := newWindowFunc(b, &p.Funcs[i], w.results[i].Type)
		if err != nil {
			return nil, err
		}
		f.head = record.NewColumn(f.plan.Type, 0)
		w.funcs = append(w.funcs, f)
	}
	for i := range w.funcs {
		if f := &w.funcs[i]; f.plan.IsRunningFold() {
			w.folds = append(w.folds, f)
		}
	}
	w.sums = newPrefixes(b.Index, w.funcs, w.part.cols, b.In.Schema)
	if w.timers, err = timeindex.NewTimers(b, 3); err != nil {
		return nil, err
	}
	if w.cleanups, err = timeindex.NewTimers(b, 4); err != nil {
		return nil, err
	}
	if _, err := opstate.LoadInts(w.state, []byte{w.index, 0}, &w.discarded); err != nil {
		return nil, err
	}
	return w, w.held.Load()
}

func (w *finalWindow) Push(in *record.Delta) error { return w.tick.Push(in) }

func (w *finalWindow) Backlog() bool { return w.more }

func (w *finalWindow) NextDue() (int64, bool) {
	if w.timers.HasDue() && (!w.held.HasDue() || w.timers.Due() < w.held.Due()) {
		return operator.Later(w.timers.Due(), w.plan.Lag), true
	}
	return operator.Later(w.held.Due(), w.plan.Lag), w.held.HasDue()
}

func (w *finalWindow) EndTick(tick ids.Tick, marks operator.Marks) error {
	limit, floor := marks.ForOrdering(w.plan.Lag, w.plan.PerKey)
	if err := w.hold(); err != nil || limit == operator.NoWatermark {
		return err
	}
	through, err := w.limit(limit)
	if err != nil {
		return err
	}
	for i := range w.funcs {
		w.funcs[i].held = 0
	}
	w.floor, w.lagging, w.advanced = min(floor, through), marks.Lagging, false
	w.emitter.Begin()
	discarded := w.discarded
	if err := w.release(through); err != nil {
		return err
	}
	examine := func(at int64, partition []byte) error {
		if err := w.load(partition); err != nil || w.tail.wake != at {
			return err
		}
		w.tail.wake = timeindex.Never
		return w.advance(through)
	}
	// Cleanups wait for a tick with other work. Whether the operator is called in any other tick can differ between replicas.
	if err = w.timers.Fire(through, examine); err == nil && w.advanced {
		err = w.cleanups.Fire(w.floor, examine)
	}
	if err == nil && w.discarded != discarded {
		err = opstate.StoreInts(w.state, []byte{w.index, 0}, w.discarded)
	}
	if err != nil {
		return err
	}
	w.part.shrink()
	if err := cmp.Or(w.timers.Write(tick), w.cleanups.Write(tick)); err != nil {
		return err
	}
	due, waits := w.NextDue()
	w.more = waits && due <= operator.Later(limit, w.plan.Lag)
	return w.emitter.Finish()
}

// hold stores the tick's rows.
func (w *finalWindow) hold() error {
	in := &w.tick.Rows
	for i := range in.N {
		if in.Cols[w.time].Null(i) {
			w.errs.LeaveOut(eventtime.ErrNullTime, in.Appears(i))
		} else if err := w.held.Add(in, i, in.Cols[w.time].Ints[i]); err != nil {
			return err
		}
	}
	w.tick.Reset()
	return nil
}

// limit returns the time up to which rows are processed now: the watermark, or less if a backfill has many rows below it.
func (w *finalWindow) limit(watermark int64) (int64, error) {
	if *w.phase != operator.PhaseLast {
		return watermark, nil
	}
	rows, size := 0, 0
	err := w.held.Scan(func(key, _ []byte) (bool, error) {
		if rows, size = rows+1, size+len(key); rows < backlogRows && size < operator.BacklogBytes || len(key) < timeindex.KeyBytes {
			return true, nil
		}
		watermark = min(watermark, timeindex.KeyTime(key))
		return false, nil
	})
	return watermark, err
}

// release appends the waiting rows up to a time to their partitions.
func (w *finalWindow) release(through int64) error {
	if err := w.held.Release(through, w.addReady); err != nil {
		return err
	}
	order := func(a, b finalRow) int { return cmp.Or(bytes.Compare(a.partition, b.partition), a.Compare(b.Key)) }
	if err := operator.Sort(w.emitter.Link(), w.ready, order); err != nil {
		return err
	}
	discarded := w.discarded // the order of the partitions must not matter
	for rows := w.ready; len(rows) > 0; {
		partition := rows[0].partition
		if err := w.load(partition); err != nil {
			return err
		}
		for ; len(rows) > 0 && bytes.Equal(rows[0].partition, partition); rows = rows[1:] {
			if r := &rows[0]; r.time <= max(w.tail.closed, discarded) {
				w.errs.Overtaken(eventtime.OvertakenError{Time: r.time, Reason: overtakenInWindow}, r.weight)
			} else if err := w.append(r.Key, r.weight); err != nil {
				return err
			}
		}
		if err := w.advance(through); err != nil {
			return err
		}
	}
	clear(w.ready)
	if w.ready, w.arena = buffer.Shrink(w.ready, len(w.ready)), w.arena[:0]; cap(w.arena) > buffer.KeptBytes {
		w.arena = nil
	}
	return nil
}

func (w *finalWindow) addReady(in *record.Delta) error {
	for i := range in.N {
		from := len(w.arena)
		for _, c := range w.plan.Keys {
			w.arena = record.AppendOrdered(w.arena, &in.Cols[c], i)
		}
		sorted := len(w.arena)
		for k := range w.plan.Order {
			w.arena = sortkey.AppendValue(w.arena, &in.Cols[w.plan.Order[k].Col], i, &w.plan.Order[k])
		}
		row := len(w.arena)
		w.arena = record.AppendRow(w.arena, in, w.part.cols, i) // if the arena moves, earlier rows keep the old one
		w.ready = append(w.ready, finalRow{w.arena[from:sorted], rowtree.Key{Order: w.arena[sorted:row], Row: w.arena[row:]}, in.Cols[w.time].Ints[i], in.Weights[i]})
	}
	return w.emitter.Link().Reserve(2 * in.Bytes())
}

// append adds copies of a row to the tail.
func (w *finalWindow) append(k rowtree.Key, copies int64) error {
	for range copies {
		if err := w.part.add(k, 0, 1); err != nil {
			return err
		}
		w.tail.rows = append(w.tail.rows, k)
	}
	return nil
}

// advance emits the loaded tail's rows whose results are known, and stores what remains of it. All rows up to through are there.
func (w *finalWindow) advance(through int64) error {
	t, p := &w.tail, &w.part.is
	if len(t.rows) == 0 {
		return nil
	}
	w.advanced = true
	if err := w.part.number(); err != nil {
		return err
	}
	times := w.part.data.Cols[w.time].Ints
	last := times[len(t.rows)-1]
	to, wake := t.emitted, int64(timeindex.Never)
	for ; to < len(t.rows) && w.followersKnown(p, to); to++ {
		end := w.frameEnd(times[to])
		if end > through {
			wake = end
			break
		}
		t.closed = max(t.closed, end)
	}
	t.closed = max(t.closed, last)
	if err := w.emit(p, t.emitted, to); err != nil {
		return err
	}
	if t.emitted = to; w.expires && to == len(t.rows) {
		if wake = max(operator.Later(last, w.behind), t.closed); wake <= w.floor {
			w.discarded = max(w.discarded, wake)
			return w.state.Delete(w.key)
		}
	}
	// An earlier timer that is still to fire will do: the tail is examined again then.
	// While a partition lags, that timer may be a cleanup, for which no row must wait.
	if t.wake <= through || wake < t.wake || w.lagging {
		if t.wake = wake; wake <= through {
			w.cleanups.Add(wake, w.key[2:])
		} else if wake != timeindex.Never {
			w.timers.Add(wake, w.key[2:])
		}
	}
	if err := w.trim(p); err != nil {
		return err
	}
	return w.store()
}

// followersKnown reports whether the tail has the rows after row i that functions read by their number.
func (w *finalWindow) followersKnown(p *placedRows, i int) bool {
	for k := range w.funcs {
		f := w.funcs[k].plan
		after := len(p.place) - 1 - i
		if f.HasFrame() && f.Frame.Mode == "groups" {
			after = len(p.starts) - 2 - int(p.group[i])
		}
		if f.RowsAhead() > int64(after) {
			return false
		}
	}
	return true
}

// frameEnd returns the highest time in the RANGE frames of a row with a time, and at least that time.
func (w *finalWindow) frameEnd(at int64) int64 {
	end := at
	for k := range w.funcs {
		if f := w.funcs[k].plan; f.RangeAhead() {
			t, err := number.AddInterval(at, f.Frame.End.Interval, 1)
			if err != nil { // beyond all times
				return math.MaxInt64
			}
			end = max(end, t)
		}
	}
	return end
}

// emit computes the functions for rows [from, to) of the tail and emits these.
func (w *finalWindow) emit(p *placedRows, from, to int) error {
	if from == to {
		return nil
	}
	for k := range w.funcs {
		w.results[k].Reset()
		w.results[k].Trim()
		if err := w.funcs[k].compute(p, from, to, &w.results[k], 1); err != nil {
			return err
		}
	}
	for i := from; i < to; i++ {
		cols := w.emitter.Rows().Cols
		for c := range p.data.Cols {
			cols[c].AppendFrom(&p.data.Cols[c], i)
		}
		for k := range w.results {
			cols[len(p.data.Cols)+k].AppendFrom(&w.results[k], i-from)
		}
		if err := w.emitter.EndRow(1); err != nil {
			return err
		}
	}
	return nil
}

// overtakenInWindow is the reason for an eventtime.OvertakenError.
const overtakenInWindow = "window functions had already emitted rows that it would change"
