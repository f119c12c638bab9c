package aggregate

import (
	"bytes"
	"slices"

	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// HasAllGroups reports whether the state of a grouping has one entry for each row of its output.
func HasAllGroups(p *plan.Aggregate) bool {
	return p.Panes == nil && p.Session == nil && (p.Expire == nil || p.Rows)
}

// CanReplay reports whether Replay gives the whole output of a grouping.
func CanReplay(op *plan.Op) bool {
	return HasAllGroups(op.Aggregate) && !slices.ContainsFunc(op.Schema[:len(op.Aggregate.Keys)], func(f record.Field) bool { return f.Type.Elem() == record.Row })
}

// Replay computes the current output of a grouping from its state, in chunks. It is not safe for concurrent use.
type Replay struct {
	a      *Operator
	keys   *groupKeys
	next   []byte // the lowest key that has not been read; nil at the end
	groups [][2][]byte

	canonical []record.Column // scratch for each key
}

// NewReplay returns a Replay for the operator with the given index in its stage.
func NewReplay(index int, op *plan.Op) (*Replay, error) {
	a, err := newDecoder(index, op)
	return &Replay{a: a, keys: newGroupKeys(op), next: []byte{byte(index)}, canonical: make([]record.Column, len(op.Aggregate.Keys))}, err
}

// Next returns the next rows, which are valid until the next call, or nil at the end. The operator must not change its state in between.
func (r *Replay) Next(state opstate.State) (*record.Delta, error) {
	a := r.a
	a.buf.Reset()
	a.buf.Weights = a.buf.Weights[:0]
	for r.next != nil && a.buf.N < batch.ChunkRows && a.buf.Bytes() < releaseBytes {
		// A result may need the state, which cannot be read during a scan.
		if err := r.findGroups(state); err != nil {
			return nil, err
		}
		for _, g := range r.groups {
			if err := r.appendGroup(state, g[0], g[1]); err != nil {
				return nil, err
			}
		}
	}
	if a.buf.N == 0 {
		return nil, nil
	}
	return a.buf, nil
}

// findGroups reads the next entries, up to the first group with an index.
func (r *Replay) findGroups(state opstate.State) error {
	from, size := r.next, 0
	r.groups, r.next = r.groups[:0], nil
	return state.Scan(from, opstate.PrefixEnd([]byte{r.a.index}), func(key, value []byte) (bool, error) {
		if isOutsideGroups(key[1:]) {
			r.next = []byte{r.a.index, nullKeys}
			return false, nil
		}
		rest, err := r.keys.split(key[1:])
		switch {
		case err != nil:
			return false, err
		case len(rest) > 0:
			if end := opstate.PrefixEnd(key[1 : len(key)-len(rest)]); end != nil { // otherwise it is the last group
				r.next = append([]byte{r.a.index}, end...)
			}
			return false, nil
		case len(r.groups) == batch.ChunkRows || size > releaseBytes:
			r.next = bytes.Clone(key)
			return false, nil
		}
		r.groups, size = append(r.groups, [2][]byte{bytes.Clone(key), bytes.Clone(value)}), size+len(key)+len(value)
		return true, nil
	})
}

func (r *Replay) appendGroup(state opstate.State, key, value []byte) error {
	a := r.a
	if err := a.decode(value, 0); err != nil || a.rows[0] <= 0 && len(a.keys) > 0 {
		return err
	}
	if _, err := r.keys.split(key[1:]); err != nil {
		return err
	}
	for k := range r.keys.cols {
		a.buf.Cols[k].AppendFrom(batch.Canonical(&r.keys.cols[k], &r.canonical[k]), 0) // as the operator emits it
	}
	for _, m := range a.sets {
		m.bind(state, key)
	}
	return a.appendResults(0, 1)
}
