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

// parquetEncoder writes a Parquet file.
type parquetEncoder struct {
	shapes  []*shape
	columns [][]parquet.Value // by leaf, of the row that is being written
	row     parquet.Row
	out     *counted
	w       *parquet.GenericWriter[any]
	rows    int
}

func newParquetEncoder(out io.Writer, shapes []*shape, compression string) *parquetEncoder {
	leaves := 0
	for _, s := range shapes {
		leaves = max(leaves, s.last()+1)
	}
	e := &parquetEncoder{shapes: shapes, columns: make([][]parquet.Value, leaves), out: &counted{Writer: out}}
	// Iceberg's vectorized reader in Spark cannot decode the library's defaults, such as DELTA_LENGTH_BYTE_ARRAY for text.
	e.w = parquet.NewGenericWriter[any](e.out, parquet.NewSchema("row", groupOf(shapes)), parquet.DataPageVersion(1), parquet.DefaultEncoding(&parquet.Plain),
		parquet.Compression(parquetCodecs[compression]), parquet.CreatedBy("millrace", version.String(), ""))
	return e
}

// last returns the number of the last leaf.
func (s *shape) last() int {
	if len(s.below) == 0 {
		return s.leaf
	}
	return s.below[len(s.below)-1].last()
}

func (e *parquetEncoder) encode(row []record.Value) error {
	for i := range e.columns {
		e.columns[i] = e.columns[i][:0]
	}
	for i, s := range e.shapes {
		if err := s.put(e.columns, row[i], 0); err != nil {
			return err
		}
	}
	e.row = parquet.AppendRow(e.row[:0], e.columns...)
	if _, err := e.w.WriteRows([]parquet.Row{e.row}); err != nil {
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
