package replay

import (
	"maps"
	"slices"

	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/record"
)

// rowSet is the sum of some deltas. It reports its size to the replay.
type rowSet struct {
	replay  *Replay
	schema  record.Schema
	columns []int
	weights map[string]int64 // by the row's encoding
}

func (r *Replay) newRowSet(schema record.Schema) *rowSet {
	return &rowSet{r, schema, batch.AllColumns(len(schema)), map[string]int64{}}
}

// add adds rows, multiplied by sign.
func (s *rowSet) add(rows *record.Delta, sign int64) error {
	var encoded []byte
	for i := range rows.N {
		encoded = record.AppendRow(encoded[:0], rows, s.columns, i)
		row, before := string(encoded), len(s.weights)
		if s.weights[row] += sign * rows.Weight(i); s.weights[row] == 0 {
			delete(s.weights, row)
		}
		s.replay.stateBytes += int64((len(s.weights) - before) * (len(row) + entryBytes))
	}
	return s.replay.watch(0)
}

func (s *rowSet) free() {
	for row := range s.weights {
		s.replay.stateBytes -= int64(len(row) + entryBytes)
	}
	s.weights = nil
}

// each calls fn with the rows, in chunks.
func (s *rowSet) each(fn func(*record.Delta) error) error {
	for scan := s.open(); ; {
		rows, _, err := scan.Next()
		if rows == nil {
			return err
		}
		if err := fn(rows); err != nil {
			return err
		}
	}
}

// rowScan implements inherit.Rows. A replay does not need the ticks of rows, because its retention removes none.
type rowScan struct {
	*rowSet
	left []string
}

func (s *rowSet) open() *rowScan { return &rowScan{s, slices.Sorted(maps.Keys(s.weights))} }

func (s *rowScan) Next() (*record.Delta, []int64, error) {
	n := min(len(s.left), batch.ChunkRows)
	if n == 0 {
		return nil, nil, nil
	}
	rows := record.NewDelta(s.schema, n)
	for _, row := range s.left[:n] {
		if err := record.DecodeRow([]byte(row), rows, s.columns); err != nil {
			return nil, nil, err
		}
		rows.Weights = append(rows.Weights, s.weights[row])
	}
	rows.N, s.left = n, s.left[n:]
	return rows, nil, nil
}

func (*rowScan) Close() error { return nil }
