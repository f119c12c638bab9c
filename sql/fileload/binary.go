package fileload

import (
	"bufio"
	"io"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/avro"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/record/infer"
	"github.com/millrace/millrace/record/parquetfile"
)

// This file reads the formats that declare their columns.

// A Parquet file counts as a decompression bomb if it has more than bombRows rows, and more than bombRowsPerByte for each of its bytes.
const (
	bombRows        = 10_000_000
	bombRowsPerByte = 100
)

var errTooManyColumns = fault.New(fault.TooLarge, "the data has more than %d columns, which is the limit of a stream", maxColumns)

func (w *walker) parquet(s source) error {
	file, err := parquetfile.Open(s.data, s.Size, parquetfile.Limits{Memory: w.o.Memory, Record: w.o.MaxRecord})
	if err != nil {
		return err
	}
	defer file.Close()
	if rows := file.Rows(); rows > bombRows && rows/bombRowsPerByte > s.Size {
		return fault.New(fault.TooLarge, "the file declares %d rows in %d bytes, as a decompression bomb does; if you trust it, convert it to CSV", rows, s.Size)
	}
	p := &part{at: infer.Position{Row: true}, declared: file.Schema()}
	p.want = func(i int, t record.Type) { file.Bind(i, p.declared[i].Name, t) }
	p.read = func() (err error) {
		p.object, err = file.Next()
		size := len(p.object)
		if p.at.Line = file.Row(); isBadLine(err) { // it may have been as large
			size = w.o.MaxRecord
		}
		if over := w.charge(size); over != nil {
			return over
		}
		return err
	}
	return w.emit(s, p)
}

func (w *walker) avro(s source, plain io.Reader) error {
	file, err := avro.NewContainer(bufio.NewReader(plain), int(w.o.Memory/4), w.o.MaxRecord)
	if err != nil {
		return err
	}
	p := &part{at: infer.Position{Row: true}}
	schema := file.Schema.Optional()
	for _, f := range schema.Fields {
		p.declared = append(p.declared, record.Field{Name: f.Name, Type: avroType(f.Type)})
	}
	if len(p.declared) > maxColumns {
		return errTooManyColumns
	}
	if schema.Kind != avro.Record {
		p.declared = record.Schema{{Name: formats.AvroValueColumn, Type: avroType(schema)}}
	}
	var wrapped []byte
	p.read = func() (err error) {
		p.at.Line++
		if p.object, err = file.Next(); err != nil {
			return err
		}
		if schema.Kind != avro.Record {
			wrapped = append(append(appendKey(append(wrapped[:0], '{'), formats.AvroValueColumn), p.object...), '}')
			p.object = wrapped
		}
		return w.charge(len(p.object))
	}
	return w.emit(s, p)
}

// avroType returns the column type for a field. Nested values are JSONB, as they are in other files.
func avroType(t *avro.Type) record.Type {
	if typ := formats.AvroScalarType(t.Optional()); typ != record.Unknown {
		return typ
	}
	return record.JSONB
}
