package inherit

import (
	"cmp"
	"slices"

	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/record"
)

// storedRows implements Rows for a StoredInput.
type storedRows struct {
	*operator.StoredInput
	from  Predecessor
	stage int
	next  []byte // the key at which the scan continues; nil at the end
	rows  *record.Delta
}

// openStored starts a scan of the rows that an old operator has stored, and returns their columns.
func (t *Transfer) openStored(at *StoredInput) (_ Rows, schema record.Schema, _ error) {
	ops := t.old.Stages[at.Stage].Ops
	stored, err := dataflow.StoredInput(ops, at.Op, at.Input)
	if stored == nil {
		return nil, nil, cmp.Or(err, error(operator.Defect("operator %d of stage %d does not store its input", at.Op, at.Stage)))
	}
	for _, c := range stored.Columns {
		schema = append(schema, ops[ops[at.Op].Inputs[at.Input]].Schema[c])
	}
	return &storedRows{stored, t.from, at.Stage, stored.Prefix, record.NewDelta(schema, 0)}, schema, nil
}

func (s *storedRows) Next() (_ *record.Delta, _ []int64, err error) {
	if s.next == nil {
		return nil, nil, nil
	}
	s.rows.Reset()
	from := s.next
	s.next = nil
	// A join may multiply the rows, so a step has few of them.
	err = s.from.ScanState(s.stage, from, opstate.PrefixEnd(s.Prefix), func(key, value []byte) (bool, error) {
		if s.rows.N >= batch.ChunkRows || s.rows.Bytes() >= stepBytes {
			s.next = slices.Clone(key)
			return false, nil
		}
		entry, err := s.Decode(key, value)
		if err != nil {
			return false, err
		}
		for i, c := range s.Columns {
			s.rows.Cols[i].AppendAll(&entry.Cols[c])
		}
		s.rows.N, s.rows.Weights = s.rows.N+entry.N, append(s.rows.Weights, entry.Weights...)
		return true, nil
	})
	return s.rows, nil, err
}

func (*storedRows) Close() error { return nil }

// withNullKey returns the operator.InputFilter.Pick for Feed.NullKeys.
func withNullKey(keys []int) func(*record.Delta) ([]int32, error) {
	var picked []int32
	return func(rows *record.Delta) ([]int32, error) {
		picked = picked[:0]
		for i := range rows.N {
			if hasNull(rows, keys, i) {
				picked = append(picked, int32(i))
			}
		}
		return picked, nil
	}
}

// withoutNullKey removes the rows that the backfill reads for Feed.NullKeys. A multi-way join has stored some of them.
func withoutNullKey(rows *record.Delta, keys []int) *record.Delta {
	others := make([]bool, rows.N)
	for i := range others {
		others[i] = !hasNull(rows, keys, i)
	}
	return rows.Gathered(indexesOf(others))
}

func hasNull(rows *record.Delta, columns []int, row int) bool {
	return slices.ContainsFunc(columns, func(c int) bool { return rows.Cols[c].Null(row) })
}
