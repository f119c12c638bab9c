package store

import (
	"bytes"
	"errors"
	"slices"

	"github.com/millrace/millrace/dataflow/sorting"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/storage"
)

// A view whose last stage ends with a top-N has its rows in that operator's state already: a group's first rows are one entry of
// it. So nothing is stored in the rows' own space; reads look at the entries of groups.

// maxRankedRows bounds the rows of a group of such a view: whoever wants one of them reads all.
const maxRankedRows = 1000

// endOfGroup, behind a group's key, is above the keys of all its rows.
const endOfGroup = 0xff

// rankedPlan says where the rows of such a view are. It is immutable.
type rankedPlan struct {
	index int      // of the operator in its stage
	op    *plan.Op // the top-N
	cols  []int    // the view's columns among those of the operator
	// prefix is what the keys of groups begin with in the operators' state.
	prefix []byte
}

// rankedRows returns nil for a view that isn't such a one.
func rankedRows(p *plan.Plan) *rankedPlan {
	if len(p.Stages) == 0 || len(p.Stages[len(p.Stages)-1].Ops) == 0 {
		return nil
	}
	ops := p.Stages[len(p.Stages)-1].Ops
	r := &rankedPlan{index: len(ops) - 1, cols: columnsUpTo(len(p.Output))}
	for ops[r.index].Kind == plan.OpProject && ops[r.index].Project != nil { // of columns alone: they get other names or places
		exprs := ops[r.index].Project.Exprs
		for i, c := range r.cols {
			if exprs[c].Kind != plan.ExprCol {
				return nil
			}
			r.cols[i] = exprs[c].Col
		}
		r.index = ops[r.index].Inputs[0]
	}
	r.op = &ops[r.index]
	t := r.op.TopN
	if r.op.Kind != plan.OpTopN || t == nil || !t.Rows || t.Func != plan.RankRowNumber || t.Expire != nil || t.Limit < 1 || t.Limit > maxRankedRows {
		return nil
	}
	key := slices.Clone(t.Keys)
	if t.Limit > 1 {
		if !t.Place {
			return nil
		}
		key = append(key, len(r.op.Schema)-1)
	}
	if len(key) != len(p.Key) {
		return nil
	}
	for i, c := range p.Key {
		if r.cols[c] != key[i] {
			return nil
		}
	}
	r.prefix = sorting.NewTopNRows(r.index, r.op).Prefix()
	return r
}

// rankedReader reads rows from the entries of groups. Not safe for concurrent use.
type rankedReader struct {
	codec  *Codec
	groups *sorting.TopNRows
	view   record.Delta
	key    []byte
}

// stateRows reads rows from what an operator's state has of groups. Not safe for concurrent use.
type stateRows interface {
	// group returns the part of key, or of its beginning, that names the group.
	group(key []byte) ([]byte, error)
	// each calls fn with a group's rows and their keys, which are valid until it returns.
	each(group, stored []byte, fn func(key []byte, d *record.Delta, i int) error) error
	// one appends the row with a whole key to d, if its group has it.
	one(key, stored []byte, d *record.Delta) error
}

// reader returns nil where rows are stored by themselves.
func (c *Codec) reader() (stateRows, error) {
	switch {
	case c.ranked != nil:
		return &rankedReader{
			codec: c, groups: sorting.NewTopNRows(c.ranked.index, c.ranked.op), view: record.Delta{Cols: make([]record.Column, len(c.schema))},
		}, nil
	case c.upserted != nil:
		return &upsertedReader{codec: c}, nil
	case c.grouped != nil:
		r, err := c.grouped.reader(c.schema)
		if err != nil {
			return nil, err
		}
		return r, nil
	}
	return nil, nil
}

// group implements stateRows.
func (r *rankedReader) group(key []byte) ([]byte, error) { return r.groups.Group(key) }

// rows returns a group's rows until the next call.
func (r *rankedReader) rows(group, stored []byte) (*record.Delta, error) {
	d, err := r.groups.Rows(group, stored)
	if err != nil {
		return nil, err
	}
	r.view.N = d.N
	for i, c := range r.codec.ranked.cols {
		r.view.Cols[i] = d.Cols[c]
	}
	return &r.view, nil
}

// each implements stateRows.
func (r *rankedReader) each(group, stored []byte, fn func(key []byte, d *record.Delta, i int) error) error {
	d, err := r.rows(group, stored)
	if err != nil {
		return err
	}
	for i := range d.N {
		r.key = r.codec.appendKey(r.key[:0], d, i)
		if err := fn(r.key, d, i); err != nil {
			return err
		}
	}
	return nil
}

// one implements stateRows.
func (r *rankedReader) one(key, stored []byte, d *record.Delta) error {
	group, err := r.groups.Group(key)
	if err != nil {
		return err
	}
	return r.each(group, stored, func(k []byte, rows *record.Delta, i int) error {
		if bytes.Equal(k, key) {
			d.AppendRow(rows, i, 1)
		}
		return nil
	})
}

// getEntry calls fn with what is stored under a key, if there is anything.
func getEntry(from storage.Reader, key []byte, fn func(value []byte) error) error {
	value, closer, err := from.Get(key)
	if errors.Is(err, fault.Of(fault.NotFound)) {
		return nil
	}
	if err != nil {
		return err
	}
	err = fn(value)
	if e := closer.Close(); err == nil {
		err = e
	}
	return err
}
