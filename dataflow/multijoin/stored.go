package multijoin

import (
	"github.com/millrace/millrace/dataflow/dense"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// Layout describes the state of a join whose inputs all have the same key. ok is false for any other, whose state is not divided by keys.
func Layout(p *plan.MultiJoin) (l opstate.Layout, ok bool) {
	l.Spaces = map[byte]opstate.Space{}
	for input := range len(p.Edges) + 1 {
		keys := p.KeysOf(input)
		if len(keys) != 1 {
			return opstate.Layout{}, false
		}
		l.Keys, l.Spaces[byte(1+input)] = append(l.Keys, keys[0]), opstate.Space{Content: opstate.Keyed, Dense: true}
	}
	return l, true
}

// StoredInput implements operator.InputStorer. It has all rows, including those with a NULL key.
func (j *Operator) StoredInput(input int) *operator.StoredInput {
	in := j.inputs[input]
	r := &storedReader{in: in, rows: record.NewDelta(in.schema, 0)}
	if in.heap != nil {
		return &operator.StoredInput{Prefix: in.heap.prefix, Columns: in.columns, Decode: r.decodeItems}
	}
	return &operator.StoredInput{Prefix: in.indexes[0].prefix, Columns: in.columns, Decode: r.decodeList}
}

// storedReader decodes the entries of an input in the order of their keys.
type storedReader struct {
	in   *input
	rows *record.Delta
	head listHead // of the current list, with the segments that are still to come
	data []byte
}

// decodeList holds the entries of a list with retractions back until the last one, so that no retracted row is returned.
func (r *storedReader) decodeList(_, value []byte) (_ *record.Delta, err error) {
	if r.head.segments > 0 {
		r.head.segments--
	} else if r.head, value, err = parseHead(value); err != nil {
		return nil, err
	}
	if r.data = append(r.data, value...); r.head.retracted > 0 && r.head.segments > 0 {
		return r.decodeItems(nil, nil)
	}
	value, r.data = r.data, r.data[:0]
	return r.decodeItems(nil, value)
}

func (r *storedReader) decodeItems(_, value []byte) (*record.Delta, error) {
	items, err := parseItems(nil, value)
	if err != nil {
		return nil, err
	}
	r.rows.Reset()
	return r.rows, eachOf(consolidate(items), func(it item) error {
		r.rows.N, r.rows.Weights = r.rows.N+1, append(r.rows.Weights, it.weight)
		return dense.DecodeRow(it.data, r.rows, r.in.columns)
	})
}
