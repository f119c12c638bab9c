package sorting

import (
	"math"
	"slices"

	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/sortkey"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// rankLayout is what the plan says about the rows of a top-N: which ones are visible, and how they are stored.
type rankLayout struct {
	fn          plan.RankFunc
	offset, end int64
	place       bool
	codec       sortkey.Codec
	group       record.Schema // of the key
	ofKey       [][2]int      // columns that a row isn't decoded for, and which one of the key they are
	scratch     record.Column
}

// newRankLayout is of p over rows with the columns of in.
func newRankLayout(p *plan.TopN, in record.Schema) rankLayout {
	l := rankLayout{fn: p.Func, offset: max(0, p.Offset), end: math.MaxInt64, place: p.Place}
	if p.Limit >= 0 && p.Limit < math.MaxInt64-l.offset {
		l.end = l.offset + p.Limit
	}
	for _, k := range p.Keys {
		l.group = append(l.group, in[k])
	}
	l.codec.Order = p.Order
	for c := range in {
		if k := slices.Index(p.Keys, c); k >= 0 && !in[c].Type.HasForms() {
			l.ofKey = append(l.ofKey, [2]int{c, k})
		} else {
			l.codec.Cols = append(l.codec.Cols, c)
		}
	}
	return l
}

// appendRow appends a row to the columns of d, given what breaks its ties, and its group, which is row slot of keys. The weight is
// the caller's.
func (l *rankLayout) appendRow(d *record.Delta, tie []byte, keys *record.Delta, slot int, place int64) error {
	if err := l.codec.Decode(tie, d, &l.scratch); err != nil {
		return err
	}
	for _, k := range l.ofKey {
		d.Cols[k[0]].AppendFrom(&keys.Cols[k[1]], slot)
	}
	if l.place {
		d.Cols[len(d.Cols)-1].AppendInt(place)
	}
	return nil
}

// TopNRows reconstructs the output of a top-N from its state. It is not safe for concurrent use.
type TopNRows struct {
	layout rankLayout
	prefix []byte
	key    *record.Delta
	ranked []sortkey.Row
	out    *record.Delta
}

// NewTopNRows returns a reader for the operator with the given index in its stage.
func NewTopNRows(index int, op *plan.Op) *TopNRows {
	in := op.Schema
	if op.TopN.Place {
		in = in[:len(in)-1]
	}
	r := &TopNRows{layout: newRankLayout(op.TopN, in), prefix: []byte{byte(index), rankHeads}, out: record.NewDelta(op.Schema, 0)}
	r.out.Weights = []int64{}
	r.key = record.NewDelta(r.layout.group, 1)
	return r
}

// Prefix returns the prefix of the groups' state keys. The ordered encoding of TopN.Keys follows it.
func (r *TopNRows) Prefix() []byte { return r.prefix }

// Group returns the part of key that identifies the group. key encodes either a prefix of TopN.Keys, or all of them and the
// rank.
func (r *TopNRows) Group(key []byte) ([]byte, error) {
	rest, err := r.decodeKey(key)
	return key[:len(key)-len(rest)], err
}

// decodeKey decodes a group's key and returns what follows it.
func (r *TopNRows) decodeKey(key []byte) (rest []byte, err error) {
	for c := range r.key.Cols {
		if r.key.Cols[c].Reset(); len(key) == 0 {
			continue
		}
		if key, err = record.DecodeOrdered(key, &r.key.Cols[c]); err != nil {
			return nil, err
		}
	}
	return key, nil
}

// Rows decodes the visible rows of a group, in rank order, from its stored value. They are valid until the next call.
func (r *TopNRows) Rows(group, stored []byte) (*record.Delta, error) {
	rest, err := r.decodeKey(group)
	if err != nil {
		return nil, err
	}
	for c := range r.key.Cols {
		if len(rest) > 0 || r.key.Cols[c].N != 1 {
			return nil, sortkey.Malformed()
		}
	}
	_, at, err := decodeRankHead(stored, 0, false)
	if err != nil {
		return nil, err
	}
	if r.ranked, err = sortkey.DecodeRows(r.ranked[:0], stored, at); err != nil {
		return nil, err
	}
	r.out.Reset()
	l := &r.layout
	p := places{fn: l.fn, offset: l.offset, end: l.end, rows: r.ranked, arena: stored, i: -1}
	for p.next() {
		row := &r.ranked[p.i]
		copies, weight := int64(1), p.n
		if l.place && l.fn == plan.RankRowNumber { // each copy has a place of its own
			copies, weight = p.n, 1
		}
		for n := range copies {
			if err := l.appendRow(r.out, stored[row.Tie:row.End], r.key, 0, p.from+n); err != nil {
				return nil, err
			}
			r.out.Weights = append(r.out.Weights, weight)
			r.out.N++
		}
	}
	return r.out, nil
}

// StoredInput implements operator.InputStorer. If no row is retracted, only the visible rows can ever matter again.
func (t *topN) StoredInput(int) *operator.StoredInput {
	if !t.appendOnly || t.expire != nil || t.offset > 0 {
		return nil
	}
	r := NewTopNRows(int(t.index), t.op)
	return &operator.StoredInput{
		Prefix: r.prefix, Columns: batch.AllColumns(len(t.delta.Rows.Cols)),
		Decode: func(key, value []byte) (*record.Delta, error) { return r.Rows(key[len(r.prefix):], value) },
	}
}
