package formats

import (
	"slices"

	"google.golang.org/protobuf/proto"

	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
)

// A stream's event time can be a generated column. Records do not contain it: it is computed from their other columns whenever they are
// decoded, so it works for every producer.

// Computation is the compiled expression of a stream's generated column.
type Computation interface {
	// Columns returns the declared columns that it reads.
	Columns() []string
	// Compute returns the time for a row, the only one of these columns. It keeps nothing of the row.
	Compute(row *record.Delta) (micros int64, null bool, err error)
}

// Computes compiles the expression of a stream's generated column.
type Computes func(*millracev1.Column) (Computation, error)

// ComputedColumn returns the index of the column that is computed on decoding, or -1.
func ComputedColumn(s *streamv1.Stream) int {
	return slices.IndexFunc(s.Columns, func(c *millracev1.Column) bool { return c.Computed != nil })
}

// Stored returns the definition of the records as producers write them: without the computed column. It may be s itself.
func Stored(s *streamv1.Stream) *streamv1.Stream {
	at := ComputedColumn(s)
	if at < 0 {
		return s
	}
	out := proto.CloneOf(s)
	out.Columns, out.WatermarkColumn = slices.Delete(out.Columns, at, at+1), ""
	return out
}

// NewComputingDecoder is NewDecoder for a stream with a computed column. To other decoders that column is NULL.
func NewComputingDecoder(s *streamv1.Stream, columns []string, computes Computes) (*Decoder, error) {
	return newDecoder(s, columns, schemas{stream: s, computes: computes})
}

// computedTime sets the computed column of a record.
type computedTime struct {
	Computation // nil: the column stays NULL
	column      int
	name        string
	operands    operands
	stored      []record.Value // of the other columns, as the format reads them
}

// newComputedTime marks the columns that the expression reads as needed. It returns nil if the stream has no computed column.
func newComputedTime(s *streamv1.Stream, cols []declared, computes Computes) (c *computedTime, err error) {
	at := ComputedColumn(s)
	if at < 0 {
		return nil, nil
	}
	c = &computedTime{column: at, name: cols[at].Name}
	for i := range cols {
		if i != at {
			c.stored = append(c.stored, record.Value{Type: cols[i].Type})
		}
	}
	if computes == nil {
		return c, nil
	}
	if c.Computation, err = computes(s.Columns[at]); err != nil {
		return nil, err
	}
	c.operands, err = newOperands(s, cols, c.Columns())
	return c, err
}

// read sets all values of a record.
func (c *computedTime) read(format recordFormat, fits *fitter, value []byte, out []record.Value) error {
	if err := format.read(value, c.stored); err != nil {
		return err
	}
	copy(out, c.stored[:c.column])
	copy(out[c.column+1:], c.stored[c.column:])
	own := &out[c.column]
	own.Null = true
	err := fits.fit(out)
	if err != nil || c.Computation == nil {
		return err
	}
	if own.Int, own.Null, err = c.Compute(c.operands.of(out)); err != nil {
		return record.ColumnError(c.name, err)
	}
	return nil
}
