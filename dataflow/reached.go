package dataflow

import (
	"cmp"
	"math"
	"slices"

	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/timeindex"
	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// reached appends whether now() has reached a time of each row, and changes rows when it does.
//
// State: (op, 0, ...) and (op, 1, ...) are the rows whose time is still to come, by that time: of the latter by the step in which
// now() reaches it.
type reached struct {
	time       int
	appendOnly bool
	out        *operator.Link
	tick       *batch.Buffer
	now        int64 // of the tick that is being ended
	rows       timeindex.Rows
	blocks     timeindex.Blocks
	later      []int32      // rows of the tick whose time is still to come
	step       record.Delta // those of one step
	part       record.Delta
	told       record.Delta
	flags      record.Column
	weights    []int64
}

func newReached(b *operator.Builder) (operator.Operator, error) {
	if err := b.CheckSchema(1); err != nil {
		return nil, err
	}
	if err := b.CheckColumn(b.Op.Reached.Time, record.TimestampTZ); err != nil {
		return nil, err
	}
	if flag := b.Out.Schema[len(b.In.Schema)]; flag.Type != record.Boolean {
		return nil, operator.Defect("operator %d has a time flag of type %s instead of boolean", b.Index, flag.Type)
	}
	r := &reached{
		time: b.Op.Reached.Time, appendOnly: b.Op.Reached.AppendOnly, out: b.Out, tick: batch.NewBuffer(b.Env.Room, b.In.Schema, batch.AllNeeded(b.In.Schema)),
		rows: timeindex.NewRows(b, 0), blocks: timeindex.NewBlocks(b, 1, b.In.Schema), flags: record.NewColumn(record.Boolean, 0),
	}
	if err := r.rows.Load(); err != nil {
		return nil, err
	}
	return r, r.blocks.Load()
}

func (r *reached) Push(in *record.Delta) error { return r.tick.Push(in) }

func (r *reached) EndTick(tick ids.Tick, _ operator.Marks) error {
	r.now = plan.NowAt(int64(tick))
	if err := r.rows.Release(r.now, r.turn); err != nil {
		return err
	}
	if err := r.blocks.Release(r.now, r.turn); err != nil {
		return err
	}
	all := &r.tick.Rows
	if all.N == 0 {
		return nil
	}
	if err := r.hold(tick, all); err != nil {
		return err
	}
	for lo := 0; lo < all.N; lo += batch.ChunkRows {
		r.part.Slice(all, lo, min(lo+batch.ChunkRows, all.N))
		if err := r.first(&r.part); err != nil {
			return err
		}
	}
	r.tick.Reset()
	return nil
}

// NextTick implements timed.
func (r *reached) NextTick() (ids.Tick, bool) {
	due := int64(math.MaxInt64)
	if r.rows.HasDue() {
		due = r.rows.Due()
	}
	if r.blocks.HasDue() {
		due = min(due, r.blocks.Due())
	}
	if due > math.MaxInt64-plan.NowStep {
		return 0, false
	}
	return ids.Tick(max(0, operator.CeilNow(due))), true
}

// fewRows is up to how many rows of a step are stored one by one.
const fewRows = 4

// hold keeps the tick's rows whose time is still to come.
func (r *reached) hold(tick ids.Tick, all *record.Delta) error {
	times := &all.Cols[r.time]
	r.later = r.later[:0]
	for i := range all.N {
		if !times.Null(i) && times.Ints[i] > r.now {
			r.later = append(r.later, int32(i))
		}
	}
	rest := r.later
	if r.appendOnly { // then those that one step of now() reaches are kept as a block
		slices.SortStableFunc(rest, func(i, j int32) int { return cmp.Compare(times.Ints[i], times.Ints[j]) })
	}
	for len(rest) > 0 {
		at, n := times.Ints[rest[0]], 1
		if r.appendOnly && at <= math.MaxInt64-plan.NowStep {
			step := operator.CeilNow(at)
			for n < len(rest) && n < batch.ChunkRows && times.Ints[rest[n]] <= step {
				n++
			}
			if n > fewRows {
				r.step.Gather(all, rest[:n], r.tick.Need())
				if !slices.ContainsFunc(r.step.Weights, func(w int64) bool { return w != 1 }) {
					r.step.Weights = nil
				}
				if err := r.blocks.Add(tick, &r.step, step); err != nil {
					return err
				}
				rest = rest[n:]
				continue
			}
		}
		for _, i := range rest[:n] {
			if err := r.rows.Add(all, int(i), times.Ints[i]); err != nil {
				return err
			}
		}
		rest = rest[n:]
	}
	return nil
}

// first passes on rows that have come.
func (r *reached) first(in *record.Delta) error {
	times := &in.Cols[r.time]
	r.flags.Reset()
	for i := range in.N {
		if times.Null(i) {
			r.flags.AppendNull()
		} else {
			r.flags.AppendBool(times.Ints[i] <= r.now)
		}
	}
	return r.tell(in, in.Weights)
}

// turn takes back the rows whose time has come and gives them anew.
func (r *reached) turn(in *record.Delta) error {
	r.weights = buffer.Resize(r.weights, in.N)
	for _, now := range []bool{false, true} {
		r.flags.Reset()
		for i := range in.N {
			r.flags.AppendBool(now)
			if r.weights[i] = in.Weight(i); !now {
				r.weights[i] = -r.weights[i]
			}
		}
		if err := r.tell(in, r.weights); err != nil {
			return err
		}
	}
	return nil
}

// tell passes on rows with their flags.
func (r *reached) tell(in *record.Delta, weights []int64) error {
	r.told.Cols = append(append(r.told.Cols[:0], in.Cols...), r.flags)
	r.told.N, r.told.Weights = in.N, weights
	return r.out.Emit(&r.told)
}
