package parquetfile

import (
	"errors"
	"io"

	"github.com/parquet-go/parquet-go"
)

// Leaves returns the file's physical columns.
func (r *Reader) Leaves() []*parquet.Column { return leavesOf(r.file.Root(), nil) }

// Values passes the physical values of each row to yield, until it returns false. It reads only the leaves with the given numbers, in that order.
// A row is valid during the call.
func (r *Reader) Values(leaves []int, yield func(parquet.Row) bool) error {
	return guarded(func() error {
		for i, group := range r.file.RowGroups() {
			batch, err := r.checkGroup(i, leaves)
			if err != nil {
				return err
			}
			var chunks []parquet.ColumnChunk
			for _, leaf := range leaves {
				chunks = append(chunks, group.ColumnChunks()[leaf])
			}
			if more, err := readChunks(chunks, group.NumRows(), r.batch[:batch], yield); !more {
				return err
			}
		}
		return nil
	})
}

func readChunks(chunks []parquet.ColumnChunk, count int64, batch []parquet.Row, yield func(parquet.Row) bool) (more bool, err error) {
	rows := parquet.NewColumnChunkRowReader(chunks)
	defer rows.Close()
	for count > 0 {
		n, err := rows.ReadRows(batch[:min(int64(len(batch)), count)])
		if n == 0 || err != nil && !errors.Is(err, io.EOF) {
			return false, malformed(err)
		}
		for _, row := range batch[:n] {
			if !yield(row) {
				return false, nil
			}
		}
		count -= int64(n)
	}
	return true, nil
}
