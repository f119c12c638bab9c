package files

import (
	"io"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/compress"

	"github.com/millrace/millrace/internal/version"
	"github.com/millrace/millrace/record"
)

// rowGroupBytes bounds what a Parquet file has in memory before it is written, before compression.
const rowGroupBytes = 32 << 20

var parquetCodecs = map[string]compress.Codec{"none": &parquet.Uncompressed, "snappy": &parquet.Snappy, "gzip": &parquet.Gzip, "zstd": &parquet.Zstd}

// shredder splits rows into the values of Parquet's columns.
type shredder struct {
	shapes  []*shape
	columns [][]parquet.Value // by leaf, of the last row
	row     parquet.Row
}

func newShredder(shapes []*shape) shredder {
	return shredder{shapes: shapes, columns: make([][]parquet.Value, len(leavesOf(shapes)))}
}

// shred fills columns and row.
func (s *shredder) shred(row []record.Value) error {
	for i := range s.columns {
		s.columns[i] = s.columns[i][:0]
	}
	for i, column := range s.shapes {
		if err := column.put(s.columns, row[i], 0); err != nil {
			return err
		}
	}
	s.row = parquet.AppendRow(s.row[:0], s.columns...)
	return nil
}

// parquetEncoder writes a Parquet file.
type parquetEncoder struct {
	shredder
	out  *counted
	w    *parquet.GenericWriter[any]
	rows int
}

func newParquetEncoder(out io.Writer, shapes []*shape, compression string) *parquetEncoder {
	e := &parquetEncoder{shredder: newShredder(shapes), out: &counted{Writer: out}}
	// Iceberg's vectorized reader in Spark cannot decode the library's defaults, such as DELTA_LENGTH_BYTE_ARRAY for text.
	e.w = parquet.NewGenericWriter[any](e.out, parquet.NewSchema("row", groupOf(shapes)), parquet.DataPageVersion(1), parquet.DefaultEncoding(&parquet.Plain),
		parquet.Compression(parquetCodecs[compression]), parquet.CreatedBy("millrace", version.Number, ""))
	return e
}

func (e *parquetEncoder) encode(row []record.Value) error {
	if err := e.shred(row); err != nil {
		return err
	}
	return e.write(e.row)
}

func (e *parquetEncoder) write(row parquet.Row) error {
	if _, err := e.w.WriteRows([]parquet.Row{row}); err != nil {
		return err
	}
	// To ask for the size takes as long as a row does.
	if e.rows++; e.rows%64 != 0 {
		return nil
	}
	if e.w.Size()-e.out.n < rowGroupBytes {
		return nil
	}
	return e.w.Flush()
}

func (e *parquetEncoder) size() int64 { return e.w.Size() }

func (e *parquetEncoder) finish() error { return e.w.Close() }
