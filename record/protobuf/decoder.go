package protobuf

import (
	"slices"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
)

// Column is a column that a Decoder reads or validates.
type Column struct {
	record.Field
	At     int  // the index of its value in the output
	Wanted bool // its value is needed; otherwise it is only validated
}

// Decoder decodes the messages of one type. It is not safe for concurrent use.
type Decoder struct {
	converter
	root messageReader
	json jsonWriter
	left budget
}

// messageReader reads a message at one place in the columns' types. Those types are not recursive, so it can keep its own state.
type messageReader struct {
	layout layout
	slots  []slot
	fields []fieldReader
	values []record.Value // of a nested message
}

// fieldReader is a binding that is prepared for decoding.
type fieldReader struct {
	location
	form     form
	list     bool
	wanted   bool
	merge    bool // it is a message
	at       int
	verbatim record.Type // BigInt or Text if the wire has the value as it is, which is the most common case
	scalar   *scalar
	absent   record.Value

	name     string
	typ      record.Type
	cases    names          // of formCase
	message  *messageReader // of formStruct and formInner
	json     *jsonField     // of formJSON
	legacy   *legacyField   // replaces json
	size     int            // the estimated bytes of one value
	elements record.Column  // of the current array
}

// NewDecoder returns a Decoder for records that are written with the message writer, into columns that were declared for the message reader.
// reading may be nil. A column that does not match is an error of kind fault.Invalid.
func NewDecoder(columns []Column, reader, writer *Message, reading *record.Reading) (*Decoder, error) {
	d := &Decoder{converter: converter{reading: reading, text: record.NewConverter(reading)}}
	d.json = jsonWriter{files: writer.files, left: &d.left}
	for _, c := range columns {
		b, err := bind(c.Field, reader.desc, writer.desc)
		if err != nil {
			return nil, record.ColumnError(c.Name, err)
		}
		d.addField(&d.root, &b, c.At, c.Wanted)
	}
	return d, nil
}

// addField makes r read a field, and returns the estimated bytes of its value.
func (d *Decoder) addField(r *messageReader, b *binding, at int, wanted bool) int {
	f := fieldReader{name: b.name, form: b.form, typ: b.typ, list: b.list, wanted: wanted, at: at, absent: b.absent, size: valueBytes + len(b.absent.Bytes)}
	switch b.form {
	case formScalar:
		f.scalar = newScalar(b.field, b.typ)
		f.size += f.scalar.enum.longest()
		if k := f.scalar.kind; !b.list && (k == protoreflect.Int64Kind && b.typ == record.BigInt || k == protoreflect.StringKind && b.typ == record.Text) {
			f.verbatim = b.typ
		}
	case formCase:
		f.cases = caseNames(b.oneof)
		f.size += f.cases.longest()
	case formStruct, formInner:
		f.message = &messageReader{}
		for i := range b.children {
			f.message.values = append(f.message.values, record.Value{Type: b.children[i].absent.Type})
			f.size += d.addField(f.message, &b.children[i], i, wanted)
		}
	}
	switch {
	case !wanted && (b.form == formCase || b.form == formConstant || b.form == formScalar && !b.list && !f.scalar.canFail()):
		return f.size
	case b.form == formCase:
		f.slot = r.layout.addOneof(b.oneof)
	case b.form == formConstant:
		f.slot = r.layout.slots // no field ever fills it
		r.layout.slots++
	default:
		f.location, f.merge = r.layout.locate(b.field), b.field.Message() != nil
	}
	if b.form == formJSON {
		f.json = d.json.field(b.field, f.location)
	}
	if b.list {
		f.elements = record.NewColumn(b.typ, 0)
	}
	r.fields, r.slots = append(r.fields, f), slices.Grow(r.slots[:0], r.layout.slots)[:r.layout.slots]
	return f.size
}

// Decode sets the values of the wanted columns, whose types the caller has set. They refer to message or to the Decoder, and are valid until the next
// call. An error is fault.Invalid, and does not depend on which columns are wanted.
func (d *Decoder) Decode(message []byte, out []record.Value) error {
	d.reset()
	d.left = maxDecodedBytes
	failed, err := d.readMessage(&d.root, message, out)
	if failed != nil {
		return record.ColumnError(failed.name, err)
	}
	return err
}

// readMessage also returns the field that an error concerns, if any.
func (d *Decoder) readMessage(r *messageReader, b []byte, out []record.Value) (*fieldReader, error) {
	if err := r.layout.scan(b, r.slots); err != nil {
		return nil, err
	}
	for i := range r.fields {
		f := &r.fields[i]
		if err := d.convert(f, b, &r.slots[f.slot], &out[f.at]); err != nil {
			return f, err
		}
	}
	return nil, nil
}

// convert converts a field of a scanned message.
func (d *Decoder) convert(f *fieldReader, b []byte, s *slot, v *record.Value) error {
	if s.count == 0 {
		if f.wanted {
			*v = f.absent
		}
		return nil
	}
	switch v.Null = false; {
	case f.list:
		return d.readArray(f, b, s, v)
	case f.form == formScalar && isNumber(f.wire):
		return d.scalar(f.scalar, s.bits, nil, v)
	case f.form == formScalar:
		return d.scalar(f.scalar, 0, bytesAt(b, s.bits), v)
	case f.form == formCase:
		v.Bytes = f.cases[int32(s.bits)]
		return nil
	case f.legacy != nil:
		return f.legacy.read(d, f.values(b, s), v)
	case f.form == formJSON:
		d.json.begin(f.wanted)
		return d.endJSON(d.json.writeField(f.json, b, s), v)
	}
	_, data, err := f.last(b, s, f.merge, &d.left)
	if err != nil {
		return err
	}
	return d.readValue(f, 0, data, v)
}

// readValue converts one value of a field.
func (d *Decoder) readValue(f *fieldReader, bits uint64, data []byte, v *record.Value) error {
	switch f.form {
	case formScalar:
		return d.scalar(f.scalar, bits, data, v)
	case formTime:
		return convertTime(f.typ, data, v)
	case formJSON:
		d.json.begin(f.wanted)
		return d.endJSON(d.json.writeValue(f.json, bits, data), v)
	}
	failed, err := d.readMessage(f.message, data, f.message.values)
	switch {
	case failed != nil && f.form == formStruct:
		return fault.Wrap(fault.Invalid, err, "field %q", failed.name)
	case err != nil || !f.wanted:
		return err
	case f.form == formInner:
		*v = f.message.values[0]
	default:
		start := len(d.buf)
		d.buf = record.AppendRowValue(d.buf, f.message.values)
		v.Bytes = slices.Clip(d.buf[start:])
	}
	return nil
}

var errTooManyElements = fault.SQL(fault.Invalid, "54000", "a repeated field has more than %d elements, which is the limit of an array; declare its column as JSONB", record.MaxArray)

func (d *Decoder) readArray(f *fieldReader, b []byte, s *slot, v *record.Value) error {
	if cap(f.elements.Bytes) > maxKeptBytes {
		f.elements = record.NewColumn(f.typ, 0)
	}
	f.elements.Reset()
	start, element, all := len(d.buf), record.Value{Type: f.typ}, f.values(b, s)
	for count := 0; all.next(); count++ {
		if count == record.MaxArray {
			return errTooManyElements
		}
		if err := d.left.charge(f.size); err != nil {
			return err
		}
		if err := d.readValue(f, all.bits, all.data, &element); err != nil {
			return err
		}
		if f.wanted {
			f.elements.AppendValue(element)
		}
		d.buf = d.buf[:start]
	}
	if f.wanted {
		d.buf = record.AppendArray(d.buf, &f.elements)
		v.Bytes = slices.Clip(d.buf[start:])
	}
	return all.err
}

// endJSON sets v to the document that d.json has written, unless that has failed with err.
func (d *Decoder) endJSON(err error, v *record.Value) error {
	if err != nil || !d.json.emit {
		return err
	}
	return d.text.Text(record.JSONB, d.json.out, v) // which also keeps only the last of a map's equal keys
}
