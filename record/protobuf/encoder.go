package protobuf

import (
	"bytes"
	"errors"
	"math"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/millrace/millrace/internal/excerpt"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
)

// Encoder writes rows as messages. It writes defaults too, so a row is never an empty record, which would be a deletion in a table.
type Encoder struct {
	// UnsetNulls makes NULL stand for the default of a field that does not track presence, as it does within a STRUCT. Otherwise it is an error.
	UnsetNulls bool

	message *Message
	columns []binding
	reading *record.Reading
}

// NewEncoder returns an Encoder for rows with some columns. reading may be nil. A column that does not match is an error of kind fault.Invalid.
func NewEncoder(columns record.Schema, m *Message, reading *record.Reading) (*Encoder, error) {
	e := &Encoder{message: m, reading: reading}
	for _, column := range columns {
		b, err := bind(column, m.desc, m.desc)
		if err != nil {
			return nil, record.ColumnError(column.Name, err)
		}
		e.columns = append(e.columns, b)
	}
	return e, nil
}

var errNull = fault.SQL(fault.Invalid, "23502", "NULL cannot be stored, because the protobuf field has a default; declare it optional in the message, without a default")

// Append appends the message for a row. A value that the message cannot hold is an error of kind fault.Invalid.
func (e *Encoder) Append(dst []byte, row []record.Value) ([]byte, error) {
	for i := range e.columns {
		if b := &e.columns[i]; row[i].Null && !b.absent.Null && !e.UnsetNulls {
			return dst, record.ColumnError(b.name, errNull)
		}
	}
	out, failed, err := e.appendFields(dst, e.columns, row)
	if err != nil {
		return dst, record.ColumnError(failed.name, err)
	}
	return out, nil
}

// appendFields also returns the binding that an error concerns.
func (e *Encoder) appendFields(dst []byte, bindings []binding, row []record.Value) (_ []byte, failed *binding, err error) {
	start := len(dst)
	for i := range bindings {
		b := &bindings[i]
		if row[i].Null {
			continue
		}
		if err = checkOverlap(bindings, row, i); err != nil {
			return nil, b, err
		}
		switch {
		case b.form == formCase:
			dst, err = insertCase(dst, start, b, string(row[i].Bytes))
		case b.form == formConstant:
			err = fault.SQL(fault.Invalid, "22000", "the field was removed from the message, so it can only be NULL")
		case b.list:
			dst, err = e.appendArray(dst, b, row[i])
		default:
			dst, err = e.appendValue(dst, b, row[i])
		}
		if err != nil {
			return nil, b, err
		}
	}
	return dst, nil, nil
}

// checkOverlap rejects a value that another one would replace in the message: another field of its oneof, or a STRUCT with another value at its path.
// It also rejects the case of a oneof whose field is NULL.
func checkOverlap(bindings []binding, row []record.Value, at int) error {
	b := &bindings[at]
	oneof, field := b.oneof, string(row[at].Bytes)
	if b.field != nil {
		oneof, field = oneofOf(b.field), string(b.field.Name())
	}
	isPath := strings.Contains(b.name, ".")
	for i := 0; i < len(bindings) && (oneof != nil || isPath); i++ {
		switch other := &bindings[i]; {
		case i == at || other.field == nil:
		case row[i].Null && b.form == formCase && string(other.field.Name()) == field && !strings.Contains(other.name, "."):
			return fault.SQL(fault.Invalid, "22000", "it names the field %s, whose column is NULL; set both, or neither", excerpt.Quote(field))
		case row[i].Null:
		case oneof != nil && oneofOf(other.field) == oneof && string(other.field.Name()) != field:
			return fault.SQL(fault.Invalid, "22000", "oneof %s can have one field, but the row sets both %s and %s", oneof.FullName(), excerpt.Quote(field), excerpt.Quote(string(other.field.Name())))
		case isPath && other.field == b.field && differs(b, row[at], other, row[i]):
			return fault.SQL(fault.Invalid, "22000", "column %q has another value for the same field", other.name)
		}
	}
	return nil
}

// differs reports whether a STRUCT has another value at a path. Both bindings are of the same field.
func differs(path *binding, v record.Value, whole *binding, row record.Value) bool {
	if !strings.Contains(path.name, ".") {
		return !row.Null && row.Type == v.Type && record.Compare(v, row) != 0
	}
	at := slices.IndexFunc(whole.children, func(c binding) bool { return c.field != nil && c.field == path.children[0].field })
	return !row.Null && whole.form == formStruct && at >= 0 && differs(&path.children[0], v, &whole.children[at], record.FieldsOf(row.Bytes)[at])
}

// insertCase selects a field of a oneof by its zero value. It inserts that at the start of the message, so that the field's own column replaces it.
func insertCase(dst []byte, start int, b *binding, name string) ([]byte, error) {
	f := b.oneof.Fields().ByName(protoreflect.Name(name))
	if f == nil {
		return nil, fault.SQL(fault.Invalid, "22P02", "oneof %s has no field %s", b.oneof.FullName(), excerpt.Quote(name))
	}
	return slices.Insert(dst, start, appendField(nil, f.Number(), wireTypeOf(f), 0, nil)...), nil
}

func (e *Encoder) appendArray(dst []byte, b *binding, v record.Value) ([]byte, error) {
	elements := record.NewColumn(b.typ, 0)
	dims, err := record.ArrayDims(v.Bytes)
	if err = errors.Join(err, record.DecodeArray(v.Bytes, &elements)); err != nil {
		return nil, err
	}
	if len(dims) > 1 {
		return nil, fault.SQL(fault.Invalid, "2202E", "a repeated field cannot hold an array of several dimensions")
	}
	var packed []byte
	for i := range elements.N {
		var bits uint64
		switch {
		case elements.Null(i):
			err = fault.SQL(fault.Invalid, "22004", "a repeated field cannot hold NULL")
		case b.field.IsPacked():
			bits, _, err = e.scalar(b.field, elements.Value(i))
			packed = appendNumber(packed, wireTypeOf(b.field), bits)
		default:
			dst, err = e.appendValue(dst, b, elements.Value(i))
		}
		if err != nil {
			return nil, err
		}
	}
	if packed != nil {
		dst = appendField(dst, b.field.Number(), protowire.BytesType, 0, packed)
	}
	return dst, nil
}

// appendValue appends one occurrence of a field.
func (e *Encoder) appendValue(dst []byte, b *binding, v record.Value) (_ []byte, err error) {
	var bits uint64
	var data []byte
	switch b.form {
	case formJSON:
		return appendFromJSON(dst, e.message, b, v.Bytes)
	case formScalar:
		bits, data, err = e.scalar(b.field, v)
	case formTime:
		data, err = timeMessage(v)
	case formInner:
		data, _, err = e.appendFields(nil, b.children, []record.Value{v})
	case formStruct:
		var failed *binding
		if data, failed, err = e.appendFields(nil, b.children, record.FieldsOf(v.Bytes)); err != nil {
			err = fault.Wrap(fault.Invalid, err, "field %q", failed.name)
		}
	}
	return appendField(dst, b.field.Number(), wireTypeOf(b.field), bits, data), err
}

func appendField(dst []byte, number protowire.Number, wire protowire.Type, bits uint64, data []byte) []byte {
	switch dst = protowire.AppendTag(dst, number, wire); wire {
	case protowire.BytesType:
		return protowire.AppendBytes(dst, data)
	case protowire.StartGroupType:
		return protowire.AppendGroup(dst, number, data)
	}
	return appendNumber(dst, wire, bits)
}

func appendNumber(dst []byte, wire protowire.Type, bits uint64) []byte {
	switch wire {
	case protowire.Fixed32Type:
		return protowire.AppendFixed32(dst, uint32(bits))
	case protowire.Fixed64Type:
		return protowire.AppendFixed64(dst, bits)
	}
	return protowire.AppendVarint(dst, bits)
}

// timeMessage returns a Timestamp or a Duration. A Duration has no months and days, so they count as when intervals are compared.
func timeMessage(v record.Value) ([]byte, error) {
	micros, ok := v.Int, true
	if v.Type == record.IntervalT {
		if micros, ok = v.Interval.TotalMicros(); !ok {
			return nil, record.IntervalRangeError(string(record.AppendTextValue(nil, v)))
		}
	} else if record.IsInfinite(micros) {
		return nil, fault.SQL(fault.Invalid, "22008", "a google.protobuf.Timestamp cannot be infinite")
	}
	seconds := micros / record.MicrosPerSecond
	if v.Type != record.IntervalT && micros%record.MicrosPerSecond < 0 { // its nanos are never negative
		seconds--
	}
	nanos := (micros - seconds*record.MicrosPerSecond) * record.NanosPerMicro
	return appendField(appendField(nil, 1, protowire.VarintType, uint64(seconds), nil), 2, protowire.VarintType, uint64(nanos), nil), nil
}

// scalar returns a value as the wire has it.
func (e *Encoder) scalar(f protoreflect.FieldDescriptor, v record.Value) (bits uint64, data []byte, err error) {
	switch kind := f.Kind(); {
	case kind == protoreflect.BytesKind, kind == protoreflect.StringKind && v.Type == record.Text:
		return 0, v.Bytes, nil
	case kind == protoreflect.StringKind:
		return 0, record.AppendTextValue(nil, v), nil
	case kind == protoreflect.DoubleKind:
		return math.Float64bits(v.Float), nil, nil
	case kind == protoreflect.FloatKind:
		rounded := float32(v.Float)
		if math.IsInf(float64(rounded), 0) && !math.IsInf(v.Float, 0) {
			return 0, nil, outOfRange(f, v)
		}
		return uint64(math.Float32bits(rounded)), nil, nil
	case v.Type == record.TimestampTZ && e.reading != nil:
		n, ok := e.reading.ToEpoch(v.Int)
		if !ok {
			return 0, nil, fault.SQL(fault.Invalid, "22008", "the time %s cannot be stored exactly in the numeric field; set a finer time_unit",
				excerpt.Quote(string(record.AppendTextValue(nil, v))))
		}
		v.Int = n
	}
	bits, err = integerBits(f, v)
	return bits, nil, err
}

// integerBits returns the bits of an integer, a boolean or an enum.
func integerBits(f protoreflect.FieldDescriptor, v record.Value) (bits uint64, err error) {
	n, kind := v.Int, f.Kind()
	switch v.Type {
	case record.Text:
		if named := f.Enum().Values().ByName(protoreflect.Name(v.Bytes)); named != nil {
			return uint64(named.Number()), nil
		}
		if n, err = strconv.ParseInt(string(v.Bytes), 10, 32); err != nil {
			return 0, fault.SQL(fault.Invalid, "22P02", "enum %s has no value %s", f.Enum().FullName(), excerpt.Quote(string(v.Bytes)))
		}
	case record.Numeric:
		whole, fraction, _ := bytes.Cut(v.Bytes, []byte(".")) // NaN and the infinities fail to parse
		if isUint64(kind) {
			bits, err = strconv.ParseUint(string(whole), 10, 64)
		} else {
			n, err = strconv.ParseInt(string(whole), 10, 64)
		}
		if err != nil || len(bytes.TrimRight(fraction, "0")) > 0 {
			return 0, outOfRange(f, v)
		}
		if isUint64(kind) {
			return bits, nil
		}
	}
	if bits = uint64(n); kind == protoreflect.Sint32Kind || kind == protoreflect.Sint64Kind {
		bits = protowire.EncodeZigZag(n)
	}
	if integerOf(kind, bits) != n || n < 0 && isUint64(kind) {
		return 0, outOfRange(f, v)
	}
	return bits, nil
}

func outOfRange(f protoreflect.FieldDescriptor, v record.Value) error {
	return fault.SQL(fault.Invalid, "22003", "%s is out of range for the field's type %s", excerpt.Quote(string(record.AppendTextValue(nil, v))), f.Kind())
}
