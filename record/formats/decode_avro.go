package formats

import (
	"slices"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/recordbatch"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/avro"
)

// AvroValueColumn is the column for records whose schema is not a record, unless the stream has only one column.
const AvroValueColumn = "value"

// maxAvroWriters bounds the writer schemas that one decoder keeps parsed.
const maxAvroWriters = 256

// avroFormat reads Avro records by way of JSON, so that values convert to columns by the same rules in both formats.
type avroFormat struct {
	pins     *pinnedSchemas
	readerID uint32
	reader   *avro.Type
	target   *avro.Target
	writers  map[uint32]*avroWriter
	json     *jsonFormat
	buf      []byte
}

// avroWriter decodes the records of one writer schema.
type avroWriter struct {
	err     error // why the schema is unusable
	decoder *avro.Decoder
	prefix  []byte // opens an object around a value that is not a record
	pinned  *millracev1.AvroSchema
}

func newAvroFormat(s *streamv1.Stream, cols []declared, r *record.Reading) (recordFormat, error) {
	if r == nil {
		return nil, fault.New(fault.Invalid, "stream %q: format avro needs reading = %d or higher", s.Name, record.ReadingLenient)
	}
	f := &avroFormat{pins: pinsOf(s), readerID: s.Reading.AvroReader, writers: map[uint32]*avroWriter{}, json: newJSONFormat(cols, r)}
	// All columns are targets, whichever are needed: every reader must agree on which records are valid.
	fields := make(record.Schema, len(cols))
	for i := range cols {
		fields[i] = cols[i].Field
	}
	f.target = avroTarget(record.Field{Type: record.Row, Declared: record.Declared{Fields: fields}})
	var err error
	if f.readerID != 0 {
		f.reader, err = parsePinned(s.Avro, f.readerID)
	}
	return f, err
}

func avroTarget(f record.Field) *avro.Target {
	t := &avro.Target{}
	switch f.Type {
	case record.BigInt, record.Numeric, record.Double:
		t.Form = avro.FormNumber
	case record.Text:
		t.Form = avro.FormText
	case record.Bytea:
		t.Form = avro.FormBytes
	case record.Row:
		t.Form = avro.FormRow
		for _, inner := range f.Declared.Fields {
			t.Fields = append(t.Fields, avro.TargetField{Name: inner.Name, Target: avroTarget(inner)})
		}
	default:
		if f.Type.IsArray() {
			t.Elem = avroTarget(record.Field{Type: f.Type.Elem(), Declared: f.Declared})
			t.Elem.Elem = t.Elem // for further dimensions
		}
	}
	return t
}

func (f *avroFormat) read(value []byte, out []record.Value) error {
	id, ok := AvroID(value)
	if !ok {
		return fault.SQL(fault.Invalid, "22P03", "the record does not begin with a zero byte and a schema ID; write it with a serializer that uses the schema registry")
	}
	w := f.writer(id)
	switch {
	case w == nil || !f.pins.inForce(w.pinned):
		return f.pins.unknown(id)
	case w.err != nil:
		return w.err
	}
	if cap(f.buf) > maxKeptUnpacked {
		f.buf = nil
	}
	var err error
	if f.buf, err = w.decoder.AppendJSON(append(f.buf[:0], w.prefix...), value[avroHeadBytes:]); err != nil {
		return fault.SQL(fault.Invalid, "22P03", "the record does not match Avro schema %d: %v", id, err)
	}
	if w.prefix != nil {
		f.buf = append(f.buf, '}')
	}
	return f.json.read(f.buf, out)
}

// writer returns nil for an ID without a pinned schema.
func (f *avroFormat) writer(id uint32) *avroWriter {
	if w := f.writers[id]; w != nil {
		return w
	}
	pinned := PinnedAvro(f.pins.current, id)
	if pinned == nil {
		return nil
	}
	if len(f.writers) >= maxAvroWriters {
		clear(f.writers)
	}
	w := &avroWriter{pinned: pinned}
	f.writers[id] = w
	t, err := parsePinned(f.pins.current, id)
	if w.err = err; err != nil {
		return w
	}
	target := f.target
	if !HasAvroFields(t) {
		at := avroValueColumn(f.json.cols)
		if at < 0 {
			w.err = fault.SQL(fault.Invalid, "22P03", "schema %d is of type %s, not a record; add a column %q for such values", id, t.Kind, AvroValueColumn)
			return w
		}
		target, w.prefix = target.Fields[at].Target, append(record.AppendJSONString([]byte{'{'}, []byte(target.Fields[at].Name)), ':')
	}
	w.decoder = avro.NewDecoder(t, f.reader, target)
	// A symbol that a later schema has added is kept: the reader schema stays as it was pinned, and its default would hide the symbol permanently.
	w.decoder.EnumDefaults = id < f.readerID
	return w
}

// HasAvroFields reports whether the values of a schema are records, whose fields go to columns.
func HasAvroFields(t *avro.Type) bool {
	other := func(b *avro.Type) bool { return b.Kind != avro.Record && b.Kind != avro.Null }
	return t.Kind == avro.Record || t.Kind == avro.Union && !slices.ContainsFunc(t.Branches, other)
}

// avroValueColumn returns the column for a value that is not a record, or -1.
func avroValueColumn(cols []declared) int {
	if len(cols) == 1 {
		return 0
	}
	return slices.IndexFunc(cols, func(c declared) bool { return c.Name == AvroValueColumn })
}

// schemaHeader is the record header in which a serializer can be told to put the schema's GUID. The value then has no prefix.
const schemaHeader = "__value_schema_id"

var errSchemaHeader = fault.SQL(fault.Invalid, "0A000", "the record names its schema in the header %s, which SQL does not support; use the serializer's default, a prefix with the schema ID", schemaHeader)

// hasSchemaHeader reports whether a record must be taken to have no prefix, although its first field may look like one.
func hasSchemaHeader(r *recordbatch.Record) bool {
	if r.Value == nil || r.Headers.Len() == 0 {
		return false
	}
	for name := range r.Headers.All() {
		if string(name) == schemaHeader {
			return true
		}
	}
	return false
}
