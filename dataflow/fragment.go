package dataflow

import (
	"slices"

	"github.com/millrace/millrace/dataflow/aggregate"
	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/spill"
	"github.com/millrace/millrace/dataflow/ttl"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// Mode says how a fragment's expressions fail; see package kernel.
type Mode = kernel.Mode

// The modes of a live view and of an ad-hoc statement.
const (
	Live  = kernel.Live
	AdHoc = kernel.AdHoc
)

// Counts summarizes a fragment's failed calls and late rows.
type Counts = kernel.Counts

// pushedRows is how many rows of a larger delta go through the operators at a time: the columns that expressions fill for them then stay in
// the processor's first cache, and thousands of views need little memory to work in. A multiple of 8 too.
const pushedRows = 1024

// Fragment executes one stage in one partition. It is not safe for concurrent use. After an error, every call returns that
// error. A new Fragment over the same state resumes after the last completed tick.
type Fragment struct {
	ops   []operator.Operator
	links []operator.Link
	sink  *operator.Sink
	errs  *kernel.Faults
	host  kernel.Host
	err   error
	chunk record.Delta
	due   []operator.WatermarkDriven
	times []operator.ClockDriven
	gates []keyGate // for the inputs of keyed operators, with Env.Keys

	filters []operator.InputFilter
	entries []operator.Port // by leaf: the operator behind its filter, if any

	stopwatch *operator.Stopwatch
	linear    []bool // by operator: ending its tick takes less time than measuring that

	spilling spill.Pool
	ended    []bool // by operator, whether it is suspended or EndEarly has ended its tick; may be nil

	clocks  []opClock      // by operator
	holds   []plan.Hold    // see operator.Env
	retain  *ttl.Retain    // the last operator, if it is one
	phase   operator.Phase // as the caller has set it
	current operator.Phase // of the operator whose tick is being ended
}

// Expect announces the number of rows that Push will receive in this tick, so that the output can be allocated once.
func (f *Fragment) Expect(rows int) { f.sink.Expect(rows) }

// Push adds rows of the current tick to the scan or input with index op. It does not retain in.
func (f *Fragment) Push(op int, in *record.Delta) error {
	if f.err != nil {
		return f.err
	}
	f.err = f.push(op, in)
	return f.err
}

func (f *Fragment) push(op int, in *record.Delta) error {
	if op < 0 || op >= len(f.ops) {
		return operator.Defect("rows were sent to operator %d, but the stage has %d operators", op, len(f.ops))
	}
	if _, ok := f.ops[op].(*leaf); !ok {
		return operator.Defect("rows were sent to operator %d, which is not a leaf", op)
	}
	if in.N == 0 {
		return nil
	}
	if err := checkDelta(in, &f.links[op]); err != nil {
		return err
	}
	if in.N <= pushedRows {
		return f.pushChunk(op, in)
	}
	for lo := 0; lo < in.N; lo += pushedRows {
		f.chunk.Slice(in, lo, min(lo+pushedRows, in.N))
		if err := f.pushChunk(op, &f.chunk); err != nil {
			return err
		}
	}
	return nil
}

func (f *Fragment) pushChunk(op int, in *record.Delta) error {
	f.sink.Begin()
	if err := f.entries[op].Push(in); err != nil {
		return err
	}
	return f.errs.Failed()
}

// checkDelta checks that d has the columns of a link.
func checkDelta(d *record.Delta, l *operator.Link) error {
	s := l.Schema
	if len(d.Cols) != len(s) {
		return operator.Defect("rows have %d columns, not %d", len(d.Cols), len(s))
	}
	for i := range s {
		if t := d.Cols[i].Type; t != s[i].Type && (t != record.BigInt || !l.AcceptsCoefficients(i)) || d.Cols[i].N != d.N {
			return operator.Defect("column %d (%s) of %d rows is %s with %d values, not %s",
				i, s[i].Name, d.N, d.Cols[i].Type, d.Cols[i].N, s[i].Type)
		}
	}
	if d.Weights != nil && len(d.Weights) != d.N {
		return operator.Defect("%d rows have %d weights", d.N, len(d.Weights))
	}
	return nil
}

// EndTick ends the tick and returns the stage's net change, which is valid until the next Push or EndTick. No row has weight
// 0. No row appears twice, except in sorted output or with Env.AppendOnly.
func (f *Fragment) EndTick(tick ids.Tick, marks operator.Marks) (*record.Delta, error) {
	if f.err != nil {
		return nil, f.err
	}
	f.sink.Begin()
	if f.err = f.beginEnd(tick); f.err != nil {
		return nil, f.err
	}
	defer f.stopwatch.Switch(operator.NoOperator)
	for i, op := range f.ops {
		if f.ended != nil && f.ended[i] {
			continue
		}
		if !f.linear[i] {
			f.stopwatch.Switch(i)
		}
		if err := op.EndTick(tick, f.marksOf(i, tick, marks)); err != nil {
			f.err = err
			return nil, err
		}
		f.noteBacklog(op)
		if f.err = f.errs.Failed(); f.err != nil {
			return nil, f.err
		}
	}
	f.host.EndTick()
	return f.sink.Take(), nil
}

// EndEarly ends the only tick of an ad hoc fragment for one operator, whose inputs have ended. Its rows then reach its readers.
func (f *Fragment) EndEarly(op int, tick ids.Tick) error {
	if f.err != nil {
		return f.err
	}
	f.sink.Begin()
	f.end(op)
	if f.err = f.ops[op].EndTick(tick, f.marksOf(op, tick, operator.NoMarks)); f.err == nil {
		f.err = f.errs.Failed()
	}
	return f.err
}

// end makes EndTick skip an operator.
func (f *Fragment) end(op int) {
	if f.ended == nil {
		f.ended = make([]bool, len(f.ops))
	}
	f.ended[op] = true
}

// Cutoff returns a row if the last operator is a sort that discards the rows behind it, and otherwise nil. Later rows may move it forward.
func (f *Fragment) Cutoff() *record.Delta {
	if s, ok := f.ops[len(f.ops)-1].(interface{ Cutoff() *record.Delta }); ok {
		return s.Cutoff()
	}
	return nil
}

// Watch passes the rows that an operator sends to a join to fn, which must not keep them.
func (f *Fragment) Watch(op int, fn func(*record.Delta)) {
	f.links[op].Connect(operator.PortFunc(func(d *record.Delta) error { fn(d); return nil }))
}

// Detach transfers ownership of the last result of EndTick to the caller.
func (f *Fragment) Detach() *record.Delta { return f.sink.Detach() }

// Release frees the last result of EndTick, unless it was detached.
func (f *Fragment) Release() { f.sink.Release() }

// OpRows appends for each operator how many rows it has passed on since New.
func (f *Fragment) OpRows(dst []uint64) []uint64 {
	for i := range f.links {
		dst = append(dst, f.links[i].Rows())
	}
	return dst
}

// AddOpTimes is operator.Stopwatch.AddTo. It needs Env.Clock.
func (f *Fragment) AddOpTimes(sums []uint64) []uint64 { return f.stopwatch.AddTo(sums) }

// Counts returns what was counted since New or the last TakeCounts.
func (f *Fragment) Counts() kernel.Counts { return f.errs.Counts() }

// TakeCounts is like Counts, and resets the counts.
func (f *Fragment) TakeCounts() kernel.Counts {
	c := f.errs.Counts()
	f.errs.Forget()
	return c
}

// Operator returns the operator with an index in the stage.
func (f *Fragment) Operator(i int) operator.Operator { return f.ops[i] }

// EndQuietly is like EndTick for a stage whose rows are read from its aggregate's state. It emits nothing, and returns the
// net change in the number of rows. If the stage has no such aggregate, or a result could fail, it does nothing and returns
// false.
func (f *Fragment) EndQuietly(tick ids.Tick, marks operator.Marks) (more int64, ok bool, err error) {
	at := slices.IndexFunc(f.ops, func(op operator.Operator) bool { a, is := op.(*aggregate.Operator); return is && a.Readable() })
	if at < 0 {
		return 0, false, nil
	}
	a := f.ops[at].(*aggregate.Operator)
	a.Mute()
	_, err = f.EndTick(tick, marks)
	more = a.Unmute()
	for i := at; i < len(f.links); i++ {
		f.links[i].Count(uint64(max(0, more)))
	}
	return more, true, err
}
