package join

import (
	"slices"

	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/record"
)

// StoredInput implements operator.InputStorer. It lacks the rows with a NULL key, unless those can match.
func (j *Operator) StoredInput(input int) *operator.StoredInput {
	side := &j.sides[input]
	if !j.pairs || side.dropped || side.bounded || side.transient || side.expire != nil {
		return nil
	}
	r := &sideReader{side: side, key: j.keyCols, rows: side.old.rows}
	columns := slices.Clone(side.stores)
	for k, c := range side.keys {
		if !slices.Contains(columns, c) && !r.key.Cols[k].Type.HasForms() {
			columns, r.ofKey = append(columns, c), append(r.ofKey, k)
		}
	}
	return &operator.StoredInput{Prefix: []byte{j.index, byte(1 + input)}, Columns: columns, Decode: r.decode}
}

// sideReader decodes the groups of one side. It borrows the buffers of an operator that does not run.
type sideReader struct {
	side      *joinSide
	ofKey     []int // the parts of the key that no row stores
	key, rows *record.Delta
}

// decode returns the rows of a head or of a segment.
func (r *sideReader) decode(key, value []byte) (_ *record.Delta, err error) {
	side, segment := r.side, key[headBytes:]
	r.key.Reset()
	for c := range r.key.Cols {
		if segment, err = side.codec.decodeKey(segment, &r.key.Cols[c]); err != nil {
			return nil, err
		}
	}
	head := groupHead{at: 1} // a segment has only a version before its rows
	if len(segment) == 0 {
		head, err = side.codec.head(value, 0)
	} else if len(value) == 0 || value[0] != joinVersion {
		err = badGroup()
	}
	if err == nil {
		side.stored, err = side.codec.rows(side.stored[:0], value, head.at, len(value))
	}
	r.rows.Reset()
	for i := 0; i < len(side.stored) && err == nil; i++ {
		err = r.appendRow(&side.stored[i], value)
	}
	return r.rows, err
}

func (r *sideReader) appendRow(row *groupRow, entry []byte) (err error) {
	if len(r.side.early) > 0 {
		err = r.side.codec.decodeColumns(entry[row.at:row.late], r.rows, r.side.early)
	}
	if len(r.side.late) > 0 && err == nil {
		err = r.side.codec.decodeColumns(entry[row.late:row.to], r.rows, r.side.late)
	}
	for _, k := range r.ofKey {
		r.rows.Cols[r.side.keys[k]].AppendFrom(&r.key.Cols[k], 0)
	}
	r.rows.Weights = append(r.rows.Weights, row.weight)
	r.rows.N = len(r.rows.Weights)
	return err
}
