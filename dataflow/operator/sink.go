package operator

import (
	"cmp"
	"math"
	"slices"

	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
)

// Sink collects a stage's output for one tick, and consolidates it if necessary.
//
// The fragment calls Begin, Expect, Take, Detach and Release. An operator with a Link.DirectSink can avoid a copy by writing
// rows with Output and Wrote, or columns with Grow, AppendColumn and EndRows.
type Sink struct {
	out    *record.Delta
	merge  *batch.Consolidator // nil: rows are distinct already, or in an order, or needn't be distinct
	taken  bool                // out was handed out
	signed bool                // a weight other than 1 was seen
	last   int                 // rows of the last tick
	schema record.Schema
	kept   []int64 // memory for weights
	comes  int     // rows that were told to come in the tick
	came   int     // in the last tick for which that was known
	rows   int     // of output that they gave
	sizes  []int   // bytes of their varlen columns
	link   *Link
	held   int64 // bytes that Env.Watch was told of
	room   *buffer.Pool
	early  Port  // receives the output so far when it is large; may be nil
	large  int64 // bytes of output at which it does
}

// passer passes the stage's output on as it comes.
type passer struct {
	errs *kernel.Faults
	to   func(*record.Delta) error
}

func (p passer) Push(in *record.Delta) error {
	if err := p.errs.Failed(); err != nil {
		return err
	}
	return p.to(in)
}

// NewSink connects a sink to the last link of a stage. Sorted output bypasses it if Env.Pass is set.
func NewSink(l *Link, env *Env, errs *kernel.Faults) *Sink {
	s := &Sink{out: record.NewDelta(l.Schema, 0), schema: l.Schema, link: l, room: env.Room}
	if l.Distinct == nil && !l.Ordered && !env.AppendOnly {
		s.merge = batch.NewConsolidator(l.Schema, true)
	}
	if env.Pass != nil && l.Ordered {
		l.Connect(passer{errs, env.Pass})
		return s
	}
	l.Connect(s)
	if env.Pass != nil && (env.AppendOnly || env.PassAfter > 0) {
		s.early, s.large = passer{errs, env.Pass}, cmp.Or(env.PassAfter, batch.ChunkBytes)
	} else if s.merge == nil {
		l.sink = s
	}
	return s
}

// Begin starts a new tick if Take has ended the previous one.
func (s *Sink) Begin() {
	if !s.taken {
		return
	}
	s.taken, s.signed, s.comes, s.held = false, false, 0, 0
	if s.out == nil {
		s.out = record.NewDelta(s.schema, 0)
		return
	}
	if s.last > 4*s.out.N+16*batch.ChunkRows {
		s.last, s.out = s.out.N, record.NewDelta(s.schema, 0)
	} else {
		s.last = max(s.out.N, s.last-s.last/8)
	}
	batch.ResetRows(s.room, s.out)
	if s.out.Weights != nil {
		s.kept, s.out.Weights = buffer.Shrink(s.out.Weights, s.last), nil
	}
}

// Detach transfers ownership of the last result of Take. It returns a copy if that result has much unused capacity.
func (s *Sink) Detach() *record.Delta {
	out := s.out
	used, room := 0, 0
	for i := range out.Cols {
		c := &out.Cols[i]
		used += len(c.Bools) + 8*len(c.Ints) + 8*len(c.Floats) + 16*len(c.Intervals) + 4*len(c.Offsets) + len(c.Bytes)
		room += cap(c.Bools) + 8*cap(c.Ints) + 8*cap(c.Floats) + 16*cap(c.Intervals) + 4*cap(c.Offsets) + cap(c.Bytes)
	}
	if room > used+used/2 {
		own := record.NewDelta(s.schema, out.N)
		own.N = out.N
		for i := range own.Cols {
			own.Cols[i].Bytes = make([]byte, 0, len(out.Cols[i].Bytes))
			own.Cols[i].AppendAll(&out.Cols[i])
		}
		own.Weights = slices.Clone(out.Weights)
		return own
	}
	if out.Weights != nil {
		s.kept = nil // it may be the same memory
	}
	s.last = max(out.N, s.last-s.last/8)
	s.out = nil
	return out
}

// Release returns the memory of the last result of Take to the pool, unless it was detached.
func (s *Sink) Release() {
	if s.taken && s.out != nil {
		batch.FreeVarlen(s.room, s.out)
	}
}

// leastExpected is how many rows must be coming for room to be made before they are there.
const leastExpected = 256

// Expect announces n more input rows of the stage in this tick.
func (s *Sink) Expect(n int) {
	s.Begin()
	s.comes += n
}

// Grow allocates the tick's output from the expected input and the last ratio of output to input. The estimate counts
// against no limit, and a join's ratio can vary widely, so it never exceeds the last size by much.
func (s *Sink) Grow() {
	if s.merge != nil || s.comes < leastExpected || s.out.N > 0 || s.came == 0 {
		return
	}
	scaled := func(was int) int {
		would := int(int64(was) * int64(min(s.comes, s.came+s.came/2)) / int64(s.came))
		return min(would+would/16, math.MaxInt32)
	}
	for i := range s.out.Cols {
		c := &s.out.Cols[i]
		if reserve(c, scaled(s.rows)); c.Type.Varlen() {
			batch.GrowVarlen(s.room, c, scaled(s.sizes[i]))
		}
	}
}

// learn notes how much output the rows of a tick gave.
func (s *Sink) learn() {
	if s.comes < leastExpected {
		return
	}
	s.came, s.rows, s.sizes = s.comes, s.out.N, s.sizes[:0]
	for i := range s.out.Cols {
		s.sizes = append(s.sizes, len(s.out.Cols[i].Bytes))
	}
}

// reserve makes room for n values of an empty column.
func reserve(c *record.Column, n int) {
	switch c.Type.Layout() {
	case record.LayoutBools:
		c.Bools = slices.Grow(c.Bools, n)
	case record.LayoutInts:
		c.Ints = slices.Grow(c.Ints, n)
	case record.LayoutFloats:
		c.Floats = slices.Grow(c.Floats, n)
	case record.LayoutIntervals:
		c.Intervals = slices.Grow(c.Intervals, n)
	case record.LayoutBytes:
		c.Offsets = slices.Grow(c.Offsets, n)
	}
}

// Push implements Port.
func (s *Sink) Push(in *record.Delta) error {
	var err error
	if s.merge != nil {
		err = s.merge.Add(in)
	} else {
		err = s.append(in)
	}
	if err != nil {
		return err
	}
	if err := s.account(); err != nil || s.early == nil || s.size() < s.large {
		return err
	}
	if s.merge != nil {
		err = s.merge.Drain(s.out, s.early.Push)
	} else {
		err = s.early.Push(s.out)
	}
	batch.ResetRows(s.room, s.out)
	s.out.Weights = nil
	return err
}

// size returns the bytes of the tick's rows.
func (s *Sink) size() int64 {
	if s.merge != nil {
		return s.merge.Bytes()
	}
	return s.out.Bytes()
}

// account tells Env.Watch how much more the tick's rows take.
func (s *Sink) account() error {
	if s.link.watch == nil {
		return nil
	}
	more := max(0, s.size()-s.held)
	s.held += more
	return s.link.Reserve(more)
}

func (s *Sink) tooLarge(col int) error {
	return fault.New(fault.TooLarge, "the results of one tick exceed 2 GiB in column %s", s.schema[col].Name)
}

// Wrote checks the size limits after rows were appended to Output.
func (s *Sink) Wrote() error {
	for c := range s.out.Cols {
		if len(s.out.Cols[c].Bytes) > math.MaxInt32 {
			return s.tooLarge(c)
		}
	}
	return s.account()
}

// Output returns the tick's rows so far, with explicit weights, for the caller to append to.
func (s *Sink) Output() *record.Delta {
	s.Grow()
	if s.out.Weights == nil {
		s.out.Weights = buffer.Resize(s.kept, s.out.N)
		buffer.Fill(s.out.Weights, 1)
	}
	return s.out
}

func (s *Sink) append(in *record.Delta) error {
	s.Grow()
	out := s.out
	for c := range out.Cols {
		if out.Cols[c].Type.Varlen() {
			o := in.Cols[c].Offsets
			more := int(o[in.N] - o[0])
			if len(out.Cols[c].Bytes)+more > math.MaxInt32 {
				return s.tooLarge(c)
			}
			batch.GrowVarlen(s.room, &out.Cols[c], more)
		}
		out.Cols[c].AppendAll(&in.Cols[c])
	}
	s.appendWeights(in)
	out.N += in.N
	return nil
}

func (s *Sink) appendWeights(in *record.Delta) {
	if in.Weights == nil && s.out.Weights == nil {
		return
	}
	s.Output()
	if in.Weights != nil {
		s.out.Weights = append(s.out.Weights, in.Weights...)
		return
	}
	for range in.N {
		s.out.Weights = append(s.out.Weights, 1)
	}
}

// Take ends the tick and returns its rows.
func (s *Sink) Take() *record.Delta {
	s.taken = true
	if s.merge == nil {
		s.learn()
		return s.out
	}
	s.out.Weights = s.kept[:0:cap(s.kept)]
	for lo := 0; lo < s.merge.Len(); {
		lo = s.merge.AppendRows(s.out, lo, s.merge.Len())
	}
	s.merge.Reset()
	for _, w := range s.out.Weights {
		if w != 1 {
			return s.out
		}
	}
	s.kept, s.out.Weights = s.out.Weights, nil
	return s.out
}

// AppendColumn appends the given rows of from to output column c. The caller calls Grow first, appends the same number of
// rows to every column, and then calls EndRows.
func (s *Sink) AppendColumn(c int, from *record.Column, rows []int32) {
	to := &s.out.Cols[c]
	if to.Type.Varlen() {
		batch.GrowVarlen(s.room, to, from.BytesOf(rows))
	}
	to.AppendRows(from, rows)
}

// EndRows completes the n rows that AppendColumn has written, and calls Wrote. If weights is nil, each row has weight 1.
func (s *Sink) EndRows(n int, weights []int64) error {
	s.appendWeights(&record.Delta{N: n, Weights: weights})
	s.out.N += n
	return s.Wrote()
}
