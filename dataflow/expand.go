package dataflow

import (
	"slices"

	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
)

// maxGroupingSets bounds the sets of an Expand: CUBE of 12 columns.
const maxGroupingSets = 4096

// expand repeats each row for each grouping set, the key columns outside of the set NULL.
type expand struct {
	sets  []expandSet
	nulls []record.Column // a column of NULLs for each key
	keys  []int
	out   *operator.Link
	rows  record.Delta
	bits  record.Column
}

// expandSet is one grouping set: which of the keys it leaves out, and its value of the grouping column.
type expandSet struct {
	left []int // indices into keys
	id   int64
}

func newExpand(b *operator.Builder) (operator.Operator, error) {
	p := b.Op.Expand
	if err := b.CheckSchema(1); err != nil {
		return nil, err
	}
	n := len(b.In.Schema)
	if t := b.Out.Schema[n].Type; t != record.BigInt {
		return nil, operator.Defect("operator %d writes the grouping column as %s", b.Index, t)
	}
	if len(p.Keys) > 31 || len(p.Sets) == 0 || len(p.Sets) > maxGroupingSets {
		return nil, operator.Defect("operator %d expands %d columns to %d sets; at most 31 and 1 to %d", b.Index, len(p.Keys), len(p.Sets), maxGroupingSets)
	}
	e := &expand{keys: p.Keys, out: b.Out, bits: record.NewColumn(record.BigInt, 0)}
	for _, k := range p.Keys {
		if err := b.CheckColumn(k, record.Unknown); err != nil {
			return nil, err
		}
		e.nulls = append(e.nulls, record.NewColumn(b.In.Schema[k].Type, 0))
	}
	seen := map[int64]int64{}
	for _, set := range p.Sets {
		var s expandSet
		for k := range p.Keys {
			if s.id <<= 1; !slices.Contains(set, k) {
				s.id |= 1
				s.left = append(s.left, k)
			}
		}
		for _, k := range set {
			if k < 0 || k >= len(p.Keys) {
				return nil, operator.Defect("operator %d has key %d of %d in a set", b.Index, k, len(p.Keys))
			}
		}
		// GROUPING SETS may name one set twice. Its rows are groups of their own, so the number of the repeat goes above the bits that GROUPING() shows.
		again := seen[s.id]
		seen[s.id]++
		s.id |= again << len(p.Keys)
		e.sets = append(e.sets, s)
	}
	// Copies of a row differ in the grouping column. The input stays distinct with it as long as no column that tells rows apart becomes NULL.
	if b.In.Distinct != nil && !slices.ContainsFunc(p.Keys, func(k int) bool { return slices.Contains(b.In.Distinct, k) }) {
		b.Out.Distinct = append(slices.Clone(b.In.Distinct), n)
	}
	return e, nil
}

func (e *expand) Push(in *record.Delta) error {
	for k := range e.nulls {
		for e.nulls[k].N < in.N {
			e.nulls[k].AppendNull()
		}
	}
	for _, s := range e.sets {
		e.rows.Cols = append(e.rows.Cols[:0], in.Cols...)
		for _, k := range s.left {
			e.rows.Cols[e.keys[k]] = e.nulls[k].Slice(0, in.N)
		}
		e.bits.Ints = buffer.Resize(e.bits.Ints, in.N)
		buffer.Fill(e.bits.Ints, s.id)
		e.bits.N = in.N
		e.rows.Cols = append(e.rows.Cols, e.bits)
		e.rows.N, e.rows.Weights = in.N, in.Weights
		if err := e.out.Emit(&e.rows); err != nil {
			return err
		}
	}
	return nil
}

func (e *expand) EndTick(ids.Tick, operator.Marks) error {
	e.rows.Cols = e.rows.Cols[:0]
	return nil
}
