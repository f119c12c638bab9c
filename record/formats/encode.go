package formats

import (
	"slices"

	"github.com/millrace/millrace/internal/excerpt"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/protobuf"
)

// Encoder writes rows as records of one stream. It is not for concurrent use.
type Encoder struct {
	// Tick is one that the records will be stamped no lower than: event times too far ahead of it are refused. 0: they aren't.
	Tick ids.Tick

	ahead  ahead
	cols   []declared
	reads  *record.Reading // how the records are read
	names  [][]byte        // JSON: each column's name as a JSON string
	layout *rowLayout      // nil: EncodeRow writes no binary rows
	pb     *protobuf.Encoder
	row    []record.Value // for pb
	avro   *avroEncoder
	format string
	text   []byte
	event  int   // the column of the stream's WATERMARK, whose times must be possible; -1: there is none
	width  int   // of the rows
	stored []int // the columns of the rows that records contain; nil: all

	stream   *streamv1.Stream
	readBack *readBack // created by AsStored
}

// NewEncoder returns an encoder for s. An invalid definition is fault.Invalid.
func NewEncoder(s *streamv1.Stream) (*Encoder, error) {
	cols, err := declaredColumns(s)
	if err != nil {
		return nil, err
	}
	e := &Encoder{stream: s, cols: cols, format: s.Format, ahead: aheadOf(s)}
	if e.reads, err = record.ReadingOf(s); err != nil {
		return nil, err
	}
	e.event = slices.IndexFunc(cols, func(c declared) bool { return c.Name == s.WatermarkColumn })
	if e.width = len(cols); e.event >= 0 && ComputedColumn(s) == e.event {
		for i := range cols {
			if i != e.event {
				e.stored = append(e.stored, i)
			}
		}
		cols = slices.Delete(cols, e.event, e.event+1)
		e.cols = cols
	}
	switch s.Format {
	case JSON:
		for _, c := range cols {
			e.names = append(e.names, record.AppendJSONString(nil, []byte(c.Name)))
		}
		if len(s.PrimaryKey) > 0 && e.stored == nil {
			e.layout = newRowLayout(cols)
		}
	case CSV:
	case Avro:
		if e.avro, err = newAvroEncoder(s, cols); err != nil {
			return nil, err
		}
	case Protobuf:
		m, err := MessageOf(s)
		if err != nil {
			return nil, err
		}
		fields := make(record.Schema, len(cols))
		for i := range cols {
			fields[i] = cols[i].Field
		}
		if e.pb, err = protobuf.NewEncoder(fields, m, e.reads); err != nil {
			return nil, err
		}
	case Raw:
		if err := checkRaw(s, cols); err != nil {
			return nil, err
		}
	default:
		return nil, unknownFormat(s)
	}
	return e, nil
}

// Encode appends row i of d, whose columns are all the declared ones in order, as the value of a record. What the
// format can't hold, such as NULL in a protobuf field without presence, is fault.Invalid.
func (e *Encoder) Encode(dst []byte, d *record.Delta, i int) ([]byte, error) {
	if err := e.check(d, i); err != nil {
		return dst, err
	}
	if e.stored != nil {
		d = d.Only(e.stored)
	}
	switch e.format {
	case JSON:
		return e.json(dst, d, i), nil
	case CSV:
		return e.csv(dst, d, i), nil
	case Avro:
		return e.avro.encode(dst, d, i)
	case Raw:
		if d.Cols[0].Null(i) {
			return dst, record.ColumnError(e.cols[0].Name, fault.SQL(fault.Invalid, "23502", "NULL cannot be stored: SQL cannot write a record without a value in format raw"))
		}
		return append(dst, d.Cols[0].At(i)...), nil
	}
	e.row = e.row[:0]
	for k := range d.Cols {
		e.row = append(e.row, d.Cols[k].Value(i))
	}
	return e.pb.Append(dst, e.row)
}

// UnsetNulls makes NULL stand for the default of a protobuf field, for rows from a format in which a missing value is NULL.
func (e *Encoder) UnsetNulls() {
	if e.pb != nil {
		e.pb.UnsetNulls = true
	}
}

// check rejects a row that the stream's records cannot have in any format.
func (e *Encoder) check(d *record.Delta, i int) error {
	if len(d.Cols) != e.width {
		return fault.New(fault.Internal, "the row has %d columns, but the stream has %d", len(d.Cols), e.width)
	}
	if e.event >= 0 && !d.Cols[e.event].Null(i) {
		if err := e.ahead.check(d.Cols[e.event].Ints[i], e.Tick); err != nil {
			return err
		}
	}
	if e.reads.AllowsExtendedValues() {
		return nil
	}
	if e.stored != nil {
		d = d.Only(e.stored)
	}
	for k := range d.Cols {
		if c := &d.Cols[k]; c.Type.Varlen() && !c.Null(i) && record.IsLater(c.Type, c.At(i)) {
			return fault.SQL(fault.Unsupported, "0A000", "column %s: %v", excerpt.Quote(e.cols[k].Name), record.ExtendedValueError(c.Type))
		}
	}
	return nil
}

func (e *Encoder) json(dst []byte, d *record.Delta, i int) []byte {
	dst = append(dst, '{')
	for k := range d.Cols {
		if k > 0 {
			dst = append(dst, ',')
		}
		dst = e.jsonValue(append(append(dst, e.names[k]...), ':'), &d.Cols[k], k, i)
	}
	return append(dst, '}')
}

// jsonValue appends value i of c, which is column k.
func (e *Encoder) jsonValue(dst []byte, c *record.Column, k, i int) []byte {
	switch {
	case !c.Null(i) && needsText(c, i):
		e.text = record.AppendText(e.text[:0], c, i)
		return record.AppendJSONString(dst, e.text)
	case c.Type.Elem() == record.Row:
		return e.cols[k].Field.AppendJSON(dst, c.Value(i))
	}
	return record.AppendJSON(dst, c, i)
}

// needsText reports whether value i, which is not NULL, must be written as a string with its text, because its JSON would not decode to it.
func needsText(c *record.Column, i int) bool {
	return !inRFC3339(c, i) || c.Type == record.ArrayOf(record.JSONB) && record.IsLater(c.Type, c.At(i))
}

// AppendExactJSON appends value i of a column, which is not NULL, so that a JSON record decodes to the same value. Unlike an Encoder, it also keeps
// the JSON document null.
func AppendExactJSON(dst []byte, f record.Field, c *record.Column, i int) []byte {
	switch v := c.Value(i); {
	case c.Type == record.JSONB && string(v.Bytes) == "null":
		return append(dst, record.JSONNull...)
	case needsText(c, i) || c.Type != record.JSONB && hasAmbiguousJSON(v):
		return record.AppendJSONString(dst, record.AppendText(nil, c, i))
	default:
		return f.AppendJSON(dst, v)
	}
}

// hasAmbiguousJSON reports whether a value contains the JSON document null, or a JSONB array of several dimensions.
func hasAmbiguousJSON(v record.Value) bool {
	switch {
	case v.Null:
	case v.Type == record.JSONB:
		return string(v.Bytes) == "null"
	case v.Type == record.Row:
		for _, field := range record.FieldsOf(v.Bytes) {
			if hasAmbiguousJSON(field) {
				return true
			}
		}
	case v.Type == record.ArrayOf(record.JSONB) && record.IsLater(v.Type, v.Bytes):
		return true
	case v.Type == record.ArrayOf(record.JSONB) || v.Type == record.ArrayOf(record.Row):
		elems := record.ElementsOf(v.Type, v.Bytes)
		for k := range elems.N {
			if hasAmbiguousJSON(elems.Value(k)) {
				return true
			}
		}
	}
	return false
}

// inRFC3339 tells whether value i, if it has times at all, has them in the years 1 to 9999.
func inRFC3339(c *record.Column, i int) bool {
	switch c.Type {
	case record.TimestampTZ, record.Timestamp:
		return c.Ints[i] >= -62135596800*record.MicrosPerSecond && c.Ints[i] < 253402300800*record.MicrosPerSecond
	case record.ArrayOf(record.TimestampTZ), record.ArrayOf(record.Timestamp), record.ArrayOf(record.Row):
		elems := record.ElementsOf(c.Type, c.At(i))
		for k := range elems.N {
			if !elems.Null(k) && !inRFC3339(&elems, k) {
				return false
			}
		}
	case record.Row:
		for _, f := range record.FieldsOf(c.At(i)) {
			one := record.NewColumn(f.Type, 1)
			if one.AppendValue(f); !f.Null && !inRFC3339(&one, 0) {
				return false
			}
		}
	}
	return true
}

func (e *Encoder) csv(dst []byte, d *record.Delta, i int) []byte {
	for k := range d.Cols {
		if k > 0 {
			dst = append(dst, ',')
		}
		c := &d.Cols[k]
		if c.Null(i) {
			continue
		}
		e.text = record.AppendText(e.text[:0], c, i)
		dst = AppendCSVField(dst, e.text)
	}
	return dst
}

// AppendCSVField appends a field that isn't NULL, in quotes if it needs them: an empty one does, as an empty field
// without quotes is NULL.
func AppendCSVField(dst, field []byte) []byte {
	plain := len(field) > 0
	for _, c := range field {
		if c == ',' || c == '"' || c == '\n' || c == '\r' {
			plain = false
		}
	}
	if plain {
		return append(dst, field...)
	}
	dst = append(dst, '"')
	for _, c := range field {
		if c == '"' {
			dst = append(dst, '"')
		}
		dst = append(dst, c)
	}
	return append(dst, '"')
}
