package formats

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/internal/excerpt"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/avro"
)

// avroEncoder writes rows with the stream's pinned writer schema, in the form that the registry's deserializers read.
type avroEncoder struct {
	stream *streamv1.Stream
	cols   []declared
	id     uint32
	schema *avro.Type

	key     []int // the columns of a table's primary key
	extract func([]byte) ([]byte, bool)
}

func newAvroEncoder(s *streamv1.Stream, cols []declared) (e *avroEncoder, err error) {
	e = &avroEncoder{stream: s, cols: cols, id: s.Reading.GetAvroWriter()}
	if e.schema, err = parsePinned(s.Avro, e.id); err != nil {
		return nil, err
	}
	for _, name := range s.PrimaryKey {
		e.key = append(e.key, slices.IndexFunc(cols, func(c declared) bool { return c.Name == name }))
	}
	e.extract, err = NewKeyExtractor(s)
	return e, err
}

func (e *avroEncoder) encode(dst []byte, d *record.Delta, i int) ([]byte, error) {
	row := make(map[string]any, len(e.cols))
	for k := range e.cols {
		row[e.cols[k].Name] = avroValue(e.cols[k].Field, d.Cols[k].Value(i))
	}
	var value any = row
	if at := avroValueColumn(e.cols); !HasAvroFields(e.schema) && at >= 0 {
		value = row[e.cols[at].Name]
		delete(row, e.cols[at].Name)
		for _, c := range e.cols {
			if row[c.Name] != nil {
				return dst, e.refusal(&avro.NoFieldError{Record: string(e.schema.Kind), Name: c.Name})
			}
		}
	}
	out, err := avro.Append(binary.BigEndian.AppendUint32(append(dst, 0), e.id), e.schema, value)
	if err != nil {
		return dst, e.refusal(err)
	}
	// A key that the schema rounds would replace another row without any check for a conflict.
	key := make([]record.Value, len(e.key))
	for k, at := range e.key {
		key[k] = d.Cols[at].Value(i)
	}
	if len(key) > 0 && !slices.ContainsFunc(key, func(v record.Value) bool { return v.Null }) {
		if stored, ok := e.extract(out[len(dst):]); !ok || !bytes.Equal(stored, record.AppendKey(nil, key)) {
			return dst, e.refusal(errors.New("the primary key cannot be stored exactly"))
		}
	}
	return out, nil
}

func (e *avroEncoder) refusal(err error) error {
	state, remedy := "22000", ""
	if missing := (*avro.NoFieldError)(nil); errors.As(err, &missing) && e.stream.Reading.AvroReader != 0 {
		subject := e.stream.Avro.Subject
		remedy = "; register a version of subject " + excerpt.Quote(subject) + " that has the field, and then "
		if e.stream.Log != 0 {
			remedy += "recreate the stream"
		} else {
			remedy += "run ALTER TABLE " + excerpt.Quote(e.stream.Name) + " SET (subject = '" + strings.ReplaceAll(subject, "'", "''") + "')"
		}
	} else if errors.Is(err, avro.ErrNull) {
		state = "23502"
	}
	return fault.SQL(fault.Invalid, state, "the row cannot be written with Avro schema %d: %v%s", e.id, err, remedy)
}

// avroValue converts v for avro.Append.
func avroValue(f record.Field, v record.Value) any {
	switch {
	case v.Null:
		return nil
	case v.Type.IsArray():
		elems := record.ElementsOf(v.Type, v.Bytes)
		items := make([]any, elems.N)
		for i := range items {
			items[i] = avroValue(record.Field{Type: v.Type.Elem(), Declared: f.Declared}, elems.Value(i))
		}
		for dims, _ := record.ArrayDims(v.Bytes); len(dims) > 1; dims = dims[:len(dims)-1] {
			var outer []any
			for inner := range slices.Chunk(items, dims[len(dims)-1]) {
				outer = append(outer, inner)
			}
			items = outer
		}
		return items
	case v.Type == record.Row:
		object := map[string]any{}
		for i, inner := range record.FieldsOf(v.Bytes) {
			object[f.Declared.Fields[i].Name] = avroValue(f.Declared.Fields[i], inner)
		}
		return object
	}
	out := avro.Typed{Text: string(record.AppendTextValue(nil, v))}
	switch v.Type {
	case record.Boolean:
		out.Value = v.Int != 0
	case record.BigInt, record.Numeric:
		out.Value = json.Number(out.Text)
	case record.Double:
		out.Value = v.Float
	case record.Bytea:
		out.Text, out.Value = string(v.Bytes), v.Bytes
	case record.Text:
		out.Value = out.Text
	case record.UUID:
		out.Value = v.Bytes
	case record.TimestampTZ, record.Timestamp, record.Time, record.Date:
		out.Value = avro.Time{Date: v.Type == record.Date, N: v.Int}
	case record.IntervalT:
		out.Value = avro.Duration{Months: int64(v.Interval.Months), Days: int64(v.Interval.Days), Micros: v.Interval.Micros}
	case record.JSONB:
		dec := json.NewDecoder(bytes.NewReader(v.Bytes))
		dec.UseNumber()
		out.JSON = dec.Decode(&out.Value) == nil
	default:
		return out.Text
	}
	return out
}

// AvroSchemaOf returns an Avro schema for a stream's columns. Every field is nullable. A name that Avro does not allow becomes an alias.
func AvroSchemaOf(s *streamv1.Stream) (string, error) {
	cols, err := declaredColumns(Stored(s))
	if err != nil {
		return "", err
	}
	fields := make(record.Schema, len(cols))
	for i := range cols {
		fields[i] = cols[i].Field
	}
	records := 0
	text, err := json.Marshal(avroTypeOf(record.Field{Type: record.Row, Declared: record.Declared{Fields: fields}}, &records))
	return string(text), err
}

var avroScalars = map[record.Type][2]string{
	record.Boolean: {"boolean"}, record.BigInt: {"long"}, record.Double: {"double"}, record.Bytea: {"bytes"}, record.UUID: {"string", "uuid"}, record.JSONB: {"string", avro.LogicalJSON},
	record.Date: {"int", "date"}, record.Time: {"long", "time-micros"}, record.Timestamp: {"long", "local-timestamp-micros"}, record.TimestampTZ: {"long", "timestamp-micros"},
}

// avroTypeOf returns a column's type. records counts the record types, which need distinct names.
func avroTypeOf(f record.Field, records *int) any {
	type object = map[string]any
	switch d, scalar := f.Declared, avroScalars[f.Type]; {
	case f.Type.IsArray():
		return object{"type": "array", "items": []any{"null", avroTypeOf(record.Field{Type: f.Type.Elem(), Declared: d}, records)}}
	case f.Type == record.Row:
		*records++
		out, fields := object{"type": "record", "namespace": "millrace", "name": "Row" + strconv.Itoa(*records)}, []any{}
		for i, inner := range d.Fields {
			field := object{"name": inner.Name, "type": []any{"null", avroTypeOf(inner, records)}, "default": nil}
			if !isAvroName(inner.Name) {
				name := "column" + strconv.Itoa(i+1)
				for slices.ContainsFunc(d.Fields, func(other record.Field) bool { return strings.EqualFold(other.Name, name) }) {
					name += "_"
				}
				field["name"], field["aliases"] = name, []string{inner.Name}
			}
			fields = append(fields, field)
		}
		out["fields"] = fields
		return out
	case d.Kind == record.DeclaredNumeric && d.Scale >= 0 && d.Scale <= d.Size:
		return object{"type": "bytes", "logicalType": "decimal", "precision": d.Size, "scale": d.Scale}
	case scalar[1] != "":
		return object{"type": scalar[0], "logicalType": scalar[1]}
	case scalar[0] != "":
		return scalar[0]
	}
	return "string"
}

func isAvroName(name string) bool {
	for i, c := range []byte(name) {
		if c != '_' && (c|0x20 < 'a' || c|0x20 > 'z') && (i == 0 || c < '0' || c > '9') {
			return false
		}
	}
	return name != ""
}
