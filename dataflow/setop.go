package dataflow

import (
	"encoding/binary"

	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
)

// setOp is INTERSECT or EXCEPT of two inputs.
//
// State: (op, ordered encoding of the row) is how many of it there are left and right (two varints).
type setOp struct {
	index   byte
	except  bool
	all     bool
	keep    bool
	state   opstate.State
	cols    []int
	table   *batch.GroupTable
	weights [2][]int64 // of each slot
	rows    *record.Delta
	emitter *operator.Emitter
	key     []byte
	entry   []byte
}

// setPort is one of the two inputs.
type setPort struct {
	op   *setOp
	side int
}

func newSetOp(b *operator.Builder) (operator.Operator, error) {
	for _, in := range b.Inputs {
		one := *b
		one.In = in
		if err := one.CheckSchema(0); err != nil {
			return nil, err
		}
	}
	if len(b.Out.Schema) == 0 {
		return nil, operator.Defect("operator %d has no columns", b.Index)
	}
	b.Out.Distinct = batch.AllColumns(len(b.Out.Schema))
	return &setOp{
		index: b.Index, except: b.Op.SetOp.Except, all: b.Op.SetOp.All, keep: b.Persistent, state: b.Env.State,
		cols: b.Out.Distinct, table: batch.NewGroupTable(b.Out.Schema, false), rows: record.NewDelta(b.Out.Schema, 0),
		emitter: operator.NewEmitter(b.Out),
	}, nil
}

func (s *setOp) Port(i int) operator.Port { return &setPort{s, i} }

func (s *setOp) Push(*record.Delta) error {
	return operator.Defect("operator %d received rows without an input number", s.index)
}

func (p *setPort) Push(in *record.Delta) error {
	slots, err := p.op.table.Assign(in, p.op.cols)
	if err != nil {
		return err
	}
	for side := range p.op.weights {
		p.op.weights[side] = buffer.Extend(p.op.weights[side], p.op.table.Len())
	}
	batch.AddWeights(p.op.weights[p.side], slots, nil, in.Weights)
	return nil
}

// Buffered implements operator.Evictable.
func (s *setOp) Buffered() int64 { return s.table.Memory() + 16*int64(s.table.Len()) }

// Evict implements operator.Evictable.
func (s *setOp) Evict(to func(input int, rows *record.Delta) error) error {
	for side, weights := range s.weights {
		for lo := 0; lo < len(weights); lo += batch.ChunkRows {
			hi := min(lo+batch.ChunkRows, len(weights))
			s.rows.Reset()
			s.table.AppendKeys(s.rows.Cols, lo, hi)
			var present []int32
			for i, w := range weights[lo:hi] {
				if w != 0 {
					present = append(present, int32(i))
				}
			}
			rows := record.Delta{N: hi - lo, Cols: s.rows.Cols, Weights: weights[lo:hi]}
			if err := to(side, rows.Gathered(present)); err != nil {
				return err
			}
		}
	}
	return nil
}

// result returns how many of a row there are.
func (s *setOp) result(left, right int64) int64 {
	left, right = max(0, left), max(0, right)
	n := min(left, right)
	if s.except {
		n = left - n
		if !s.all && right > 0 {
			n = 0
		}
	}
	if !s.all {
		n = min(n, 1)
	}
	return n
}

func (s *setOp) EndTick(ids.Tick, operator.Marks) error {
	s.emitter.Begin()
	n := s.table.Len()
	for lo := 0; lo < n; lo += batch.ChunkRows {
		hi := min(lo+batch.ChunkRows, n)
		s.rows.Reset()
		s.table.AppendKeys(s.rows.Cols, lo, hi)
		for slot := lo; slot < hi; slot++ {
			if s.weights[0][slot] == 0 && s.weights[1][slot] == 0 {
				continue
			}
			if err := s.change(slot, slot-lo); err != nil {
				return err
			}
		}
	}
	for side := range s.weights {
		s.weights[side] = buffer.Shrink(s.weights[side], n)
	}
	s.table.Reset()
	for c := range s.rows.Cols {
		s.rows.Cols[c].Reset()
		s.rows.Cols[c].Trim()
	}
	return s.emitter.Finish()
}

// change adds the weights of a slot, whose row is row i of s.rows, to those that are stored.
func (s *setOp) change(slot, i int) error {
	left, right := s.weights[0][slot], s.weights[1][slot]
	before := int64(0)
	// A query that runs once has all rows in one tick, and nothing stored.
	if s.keep {
		s.key = append(s.key[:0], s.index)
		for c := range s.rows.Cols {
			s.key = record.AppendOrdered(s.key, &s.rows.Cols[c], i)
		}
		v, ok, err := s.state.Get(s.key)
		if err != nil {
			return err
		}
		if ok {
			l, rest, fine := opstate.ReadInt(v)
			r, rest, fine2 := opstate.ReadInt(rest)
			if !fine || !fine2 || len(rest) > 0 {
				return opstate.Corrupted("an entry of operator %d cannot be decoded", s.index)
			}
			before = s.result(l, r)
			left, right = left+l, right+r
		}
		if err := s.store(ok, left, right); err != nil {
			return err
		}
	}
	w := s.result(left, right) - before
	if w == 0 {
		return nil
	}
	for c := range s.rows.Cols {
		s.emitter.Rows().Cols[c].AppendFrom(&s.rows.Cols[c], i)
	}
	return s.emitter.EndRow(w)
}

func (s *setOp) store(had bool, left, right int64) error {
	if left == 0 && right == 0 {
		if had {
			return s.state.Delete(s.key)
		}
		return nil
	}
	s.entry = binary.AppendVarint(binary.AppendVarint(s.entry[:0], left), right)
	return s.state.Set(s.key, s.entry)
}
