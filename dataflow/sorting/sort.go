package sorting

import (
	"bytes"
	"cmp"
	"errors"
	"math"
	"slices"

	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// sorter puts the rows of a tick in order, drops the first Offset and keeps Limit. For ad-hoc queries: what it emits
// is the order of that tick's rows, not a change to what it emitted before.
type sorter struct {
	keys          []plan.SortKey
	limit, offset int64
	merge         *batch.Consolidator
	out           *operator.Link
	all           *record.Delta
	runs          *sortRuns // nil: all is sorted in memory
	held          int64     // bytes that Env.Watch was told of

	cutoff    *record.Delta // one row: those gathered up to it fill the limit; nil: none were dropped
	takenBack bool          // a weight was negative
	passed    []int32
	part      record.Delta
}

// NewSort builds the operator for a plan.Sort.
func NewSort(b *operator.Builder) (operator.Operator, error) {
	if err := b.CheckSchema(0); err != nil {
		return nil, err
	}
	s := b.Op.Sort
	for _, k := range s.Keys {
		if err := b.CheckColumn(k.Col, record.Unknown); err != nil {
			return nil, err
		}
	}
	b.Out.Ordered = true
	out := &sorter{
		keys: s.Keys, limit: s.Limit, offset: max(0, s.Offset), out: b.Out,
		merge: batch.NewConsolidator(b.In.Schema, true), all: record.NewDelta(b.In.Schema, 0),
	}
	if b.Env.Spill != nil {
		out.runs = &sortRuns{spill: b.Env.Spill, most: b.Env.SpillAfter, schema: b.In.Schema, order: out.compare, check: func() error { return b.Out.Reserve(0) }}
	}
	return out, nil
}

// A sort with a limit gathers so many distinct rows, or bytes of them, before it drops those beyond the limit; and half as many again as it keeps, at least.
const (
	maxUnpruned      = 24 // few, because the scan skips more with a recent cutoff
	maxUnprunedBytes = 1 << 20
)

func (s *sorter) Push(in *record.Delta) error {
	if s.limit == 0 {
		return nil
	}
	if slices.ContainsFunc(in.Weights, func(w int64) bool { return w < 0 }) {
		// Rows beyond the limit come back if those before them are taken back. No operator of an ad-hoc query takes a row back.
		if s.takenBack = true; s.cutoff != nil {
			return operator.Defect("a sort received retractions after it had discarded rows")
		}
	}
	if err := s.merge.Add(s.beforeCutoff(in)); err != nil {
		return err
	}
	if err := s.account(); err != nil {
		return err
	}
	keep, n := s.limit+s.offset, int64(s.merge.Len())
	if s.limit < 0 || keep < 0 || keep > math.MaxInt32 || s.takenBack || n <= keep+keep/2 || n < maxUnpruned && s.merge.Bytes() < maxUnprunedBytes {
		return nil
	}
	return s.prune(keep)
}

// Cutoff returns a row behind which the sort discards its input, or nil.
func (s *sorter) Cutoff() *record.Delta { return s.cutoff }

// beforeCutoff returns the rows that may still be among the first.
func (s *sorter) beforeCutoff(in *record.Delta) *record.Delta {
	if s.cutoff == nil {
		return in
	}
	s.passed = s.passed[:0]
	for i := range in.N {
		if s.compare(in, i, s.cutoff, 0) < 0 {
			s.passed = append(s.passed, int32(i))
		}
	}
	if len(s.passed) == in.N {
		return in
	}
	s.part.Gather(in, s.passed, nil)
	return &s.part
}

// prune drops all but the first keep rows, of which more are gathered.
func (s *sorter) prune(keep int64) error {
	order, err := s.sort()
	if err != nil {
		return err
	}
	n := 0
	for ; keep > 0 && n < len(order); n++ {
		keep -= s.all.Weights[order[n]]
	}
	if keep <= 0 { // else many had no weight
		s.cutoff = s.all.Gathered(order[n-1 : n])
	}
	for rows := range slices.Chunk(order[:n], batch.ChunkRows) {
		s.part.Gather(s.all, rows, nil)
		if err := s.merge.Add(&s.part); err != nil {
			return err
		}
	}
	s.all, s.part = record.NewDelta(s.out.Schema, 0), record.Delta{} // Env.Watch isn't told of these
	return nil
}

// account tells Env.Watch how much more is held, and writes it as a run once that is too much.
func (s *sorter) account() error {
	size := s.merge.Bytes()
	if s.runs != nil && size >= s.runs.most {
		if err := s.runs.add(s.gathered); err != nil {
			return err
		}
		s.all = record.NewDelta(s.out.Schema, 0)
	}
	more := size - s.held
	if more <= 0 {
		return nil
	}
	s.held = size
	return operator.BlameClause(operator.Clause(plan.OpSort), s.out.Reserve(more))
}

// gathered calls fn with the rows in memory, in order, and forgets them.
func (s *sorter) gathered(fn func(d *record.Delta, i int, weight int64) error) error {
	order, err := s.sort()
	if err != nil {
		return err
	}
	for rows := range slices.Chunk(order, batch.ChunkRows) {
		for _, i := range rows {
			if err := fn(s.all, int(i), s.all.Weights[i]); err != nil {
				return err
			}
		}
		if err := s.out.Reserve(0); err != nil {
			return err
		}
	}
	return nil
}

// inOrder calls fn with all rows, in order.
func (s *sorter) inOrder(fn func(d *record.Delta, i int, weight int64) error) error {
	if s.runs == nil || len(s.runs.done) == 0 {
		return s.gathered(fn)
	}
	if err := s.runs.add(s.gathered); err != nil {
		return err
	}
	s.all = record.NewDelta(s.out.Schema, 0)
	return s.runs.merge(fn)
}

// sort moves the gathered rows to s.all and returns their order.
func (s *sorter) sort() ([]int32, error) {
	s.all.Reset()
	s.all.Weights = s.all.Weights[:0]
	for lo := 0; lo < s.merge.Len(); {
		lo = s.merge.AppendRows(s.all, lo, s.merge.Len())
	}
	s.merge.Reset()
	order := make([]int32, s.all.N)
	for i := range order {
		order[i] = int32(i)
	}
	return order, operator.Sort(s.out, order, func(a, b int32) int { return s.compare(s.all, int(a), s.all, int(b)) })
}

// compare orders row i of a and row j of b; it is 0 only for the same row.
func (s *sorter) compare(a *record.Delta, i int, b *record.Delta, j int) int {
	for _, k := range s.keys {
		x, y := &a.Cols[k.Col], &b.Cols[k.Col]
		an, bn := x.Null(i), y.Null(j)
		if an || bn {
			if an == bn {
				continue
			}
			if an == k.NullsFirst {
				return -1
			}
			return 1
		}
		if d := record.CompareAt(x, i, y, j); d != 0 {
			if k.Desc {
				return -d
			}
			return d
		}
	}
	for c := range a.Cols {
		if d := compareForm(&a.Cols[c], i, &b.Cols[c], j); d != 0 {
			return d
		}
	}
	return 0
}

// errEnough ends a sort whose limit is reached.
var errEnough = errors.New("enough rows")

func (s *sorter) EndTick(ids.Tick, operator.Marks) error {
	out := record.NewDelta(s.out.Schema, 0)
	out.Weights = []int64{}
	skip, left, size := s.offset, s.limit, 0
	err := s.inOrder(func(d *record.Delta, i int, w int64) error {
		if w > 0 {
			n := min(skip, w)
			skip -= n
			w -= n
			if s.limit >= 0 {
				w = min(w, left)
				left -= w
			}
		}
		if w != 0 {
			out.AppendRow(d, i, w)
			size += batch.VarlenBytes(d, i, nil)
		}
		if out.N == batch.ChunkRows || size >= batch.ChunkBytes {
			if err := s.out.Emit(out); err != nil {
				return err
			}
			out.Reset()
			out.Weights, size = []int64{}, 0
		}
		if s.runs != nil && len(s.runs.done) > 0 && s.limit >= 0 && left == 0 {
			return errEnough // what is left is on a disk
		}
		return nil
	})
	if err != nil && !errors.Is(err, errEnough) {
		return err
	}
	if s.runs != nil { // the operators that follow need the memory
		s.merge = batch.NewConsolidator(s.out.Schema, true)
		if err := s.out.Reserve(-s.held); err != nil {
			return err
		}
	}
	s.all, s.held, s.cutoff, s.takenBack = record.NewDelta(s.out.Schema, 0), 0, nil, false
	return s.out.Emit(out)
}

// compareForm orders value i of a and value j of b by value, NULLs last, then by form, so that it is 0 only for the same value.
func compareForm(a *record.Column, i int, b *record.Column, j int) int {
	if a.Null(i) || b.Null(j) {
		switch {
		case a.Null(i) == b.Null(j):
			return 0
		case b.Null(j):
			return -1
		}
		return 1
	}
	if d := record.CompareAt(a, i, b, j); d != 0 {
		return d
	}
	switch a.Type {
	case record.Numeric, record.JSONB:
		return bytes.Compare(a.At(i), b.At(j))
	case record.Double:
		return cmp.Compare(batch.FloatBits(a.Floats[i]), batch.FloatBits(b.Floats[j]))
	case record.IntervalT:
		x, y := a.Intervals[i], b.Intervals[j]
		return cmp.Or(cmp.Compare(x.Months, y.Months), cmp.Compare(x.Days, y.Days))
	}
	if a.Type.HasForms() {
		return bytes.Compare(a.At(i), b.At(j))
	}
	return 0
}
