package protobuf

import (
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
)

// form is the way in which a field becomes a value.
type form uint8

const (
	formScalar   form = iota
	formTime          // a Timestamp or a Duration
	formStruct        // a message, with a value for each child
	formInner         // a message that stands for its only child: a wrapper, or a step in a path such as rider.id
	formJSON          // a message, a map or a repeated field as JSONB
	formCase          // the name of the field that a oneof has
	formConstant      // always the absent value, because the message has no such field
)

// binding connects a column, or a field of a STRUCT, to a message.
type binding struct {
	name     string
	form     form
	typ      record.Type // of an element if list is set
	list     bool        // a repeated field as an array
	field    protoreflect.FieldDescriptor
	oneof    protoreflect.OneofDescriptor // of formCase
	children []binding
	absent   record.Value // the value in a message that lacks the field
}

// ErrNoField is the error for a column, or a field of a STRUCT, whose name the message neither has nor reserves.
var ErrNoField = fault.SQL(fault.Invalid, "42703", "no field has that name")

func mismatch(format string, args ...any) error {
	return fault.SQL(fault.Invalid, "42804", format, args...)
}

// bind finds a column in reader, the message that it was declared for, and binds it to the same field in writer, the version of that message with
// which records are written. The two are usually the same.
func bind(column record.Field, reader, writer protoreflect.MessageDescriptor) (binding, error) {
	b := binding{name: column.Name, form: formConstant, typ: column.Type, absent: record.Value{Type: column.Type, Null: true}}
	step, rest, nested := strings.Cut(column.Name, ".")
	declared := findField(reader, step)
	if oneof := findOneof(reader, column.Name); declared == nil && oneof != nil {
		if column.Type != record.Text {
			return b, mismatch("oneof %s needs a column of type text, not %s", oneof.FullName(), column.TypeName())
		}
		if b.oneof = oneofCounterpart(oneof, writer); b.oneof != nil {
			b.form = formCase
		}
		return b, nil
	}
	if declared == nil {
		if !isReserved(reader, step) {
			return b, fault.Wrap(fault.Invalid, ErrNoField, "message %s", reader.FullName())
		}
		if declared = findField(writer, step); declared == nil {
			return b, nil
		}
	}
	if b.field = counterpart(declared, writer); b.field == nil {
		// The value is that of a writer that has the field but does not set it.
		own, err := bind(column, reader, reader)
		b.absent = own.absent
		return b, err
	}
	if !nested {
		return b, b.bindField(column, declared)
	}
	if b.field.Message() == nil || declared.Message() == nil || b.field.Cardinality() == protoreflect.Repeated {
		return b, mismatch("field %s is of type %s, so it has no field %q", b.field.FullName(), typeName(b.field), rest)
	}
	column.Name, b.form = rest, formInner
	return b, b.addChild(column, declared.Message())
}

// bindField chooses the form for a column's type. declared is the reader's version of b.field.
func (b *binding) bindField(column record.Field, declared protoreflect.FieldDescriptor) (err error) {
	f, message, known := b.field, b.field.Message(), wellKnownOf(b.field.Message())
	repeated, fits := f.Cardinality() == protoreflect.Repeated, true
	if b.list = f.IsList() && column.Type.IsArray(); b.list {
		b.typ = column.Type.Elem()
	}
	switch {
	case b.typ == record.JSONB && (message != nil || repeated && !b.list):
		b.form = formJSON
	case repeated && !b.list:
		fits = false
	case message == nil:
		b.form, fits = formScalar, scalarFits(f.Kind(), b.typ)
	case b.typ == record.Row && declared.Message() != nil:
		b.form = formStruct
		for _, child := range column.Declared.Fields {
			if err := b.addChild(child, declared.Message()); err != nil {
				return fault.Wrap(fault.Invalid, err, "field %q", child.Name)
			}
		}
	case known == knownTimestamp && b.typ.IsInstant(), known == knownDuration && b.typ == record.IntervalT:
		b.form = formTime
	case known == knownWrapper && scalarFits(message.Fields().Get(0).Kind(), b.typ):
		b.form = formInner
		err = b.addChild(record.Field{Name: "value", Type: b.typ}, message)
	default:
		fits = false
	}
	if !fits {
		return mismatch("type %s does not match field %s of type %s", column.TypeName(), f.FullName(), typeName(f))
	}
	if err == nil {
		b.absent, err = absentValue(f, column.Type)
	}
	return err
}

func (b *binding) addChild(column record.Field, reader protoreflect.MessageDescriptor) error {
	child, err := bind(column, reader, b.field.Message())
	b.children = append(b.children, child)
	return err
}

// absentValue returns the value of a field that a message lacks. It is NULL if the field tracks presence, unless it declares a default that the
// type can hold.
func absentValue(f protoreflect.FieldDescriptor, t record.Type) (record.Value, error) {
	v := record.Value{Type: t}
	switch {
	case t.IsArray():
		v.Bytes = record.AppendArray(nil, &record.Column{Type: t.Elem()})
	case f.IsMap():
		v.Bytes = []byte("{}")
	case f.IsList():
		v.Bytes = []byte("[]")
	case !hasDefault(f):
		v.Null = true
	default:
		bits, data := defaultOf(f)
		err := (&converter{}).scalar(newScalar(f, t), bits, data, &v)
		if f.HasPresence() && (err != nil || t == record.TimestampTZ && bits != 0) { // the unit of a numeric time is not known here
			return record.Value{Type: t, Null: true}, nil
		}
		if err != nil {
			return v, mismatch("type %s cannot hold the default of field %s (%v); declare the field optional", t, f.FullName(), err)
		}
	}
	return v, nil
}

// hasDefault reports whether a singular field has a value in a message that lacks it.
func hasDefault(f protoreflect.FieldDescriptor) bool {
	return !f.HasPresence() || f.HasDefault() && oneofOf(f) == nil
}

// findField returns the field with a name, or else the only one with that name in another case, because SQL folds unquoted names. It may return nil.
func findField(m protoreflect.MessageDescriptor, name string) (found protoreflect.FieldDescriptor) {
	if f := m.Fields().ByName(protoreflect.Name(name)); f != nil {
		return f
	}
	for _, f := range fieldsOf(m) {
		if strings.EqualFold(string(f.Name()), name) {
			if found != nil {
				return nil
			}
			found = f
		}
	}
	if m.Oneofs().ByName(protoreflect.Name(name)) != nil {
		return nil
	}
	return found
}

func findOneof(m protoreflect.MessageDescriptor, name string) protoreflect.OneofDescriptor {
	for i := range m.Oneofs().Len() {
		if o := m.Oneofs().Get(i); !o.IsSynthetic() && strings.EqualFold(string(o.Name()), name) {
			return o
		}
	}
	return nil
}

// isReserved reports whether a message has had a field with a name. The field's column may stay, and is NULL.
func isReserved(m protoreflect.MessageDescriptor, name string) bool {
	for i := range m.ReservedNames().Len() {
		if strings.EqualFold(string(m.ReservedNames().Get(i)), name) {
			return true
		}
	}
	return false
}

// counterpart returns a field in another version of its message: the one with its name, or else the one that it was renamed to. It may return nil.
func counterpart(f protoreflect.FieldDescriptor, other protoreflect.MessageDescriptor) protoreflect.FieldDescriptor {
	if same := other.Fields().ByName(f.Name()); same != nil {
		return same
	}
	renamed := other.Fields().ByNumber(f.Number())
	if renamed == nil || f.ContainingMessage().Fields().ByName(renamed.Name()) != nil || !(keepsValues(f, renamed) || keepsValues(renamed, f)) {
		return nil
	}
	return renamed
}

func oneofCounterpart(o protoreflect.OneofDescriptor, other protoreflect.MessageDescriptor) protoreflect.OneofDescriptor {
	if same := other.Oneofs().ByName(o.Name()); same != nil && !same.IsSynthetic() {
		return same
	}
	for i := range o.Fields().Len() {
		if f := counterpart(o.Fields().Get(i), other); f != nil && oneofOf(f) != nil {
			return oneofOf(f)
		}
	}
	return nil
}

// names maps the numbers of an enum's values, or of a oneof's fields, to their names.
type names map[int32][]byte

func enumNames(e protoreflect.EnumDescriptor) names {
	out := names{}
	for i := e.Values().Len() - 1; i >= 0; i-- { // of several aliases, the first one counts
		out[int32(e.Values().Get(i).Number())] = []byte(e.Values().Get(i).Name())
	}
	return out
}

func caseNames(o protoreflect.OneofDescriptor) names {
	out := names{}
	for i := range o.Fields().Len() {
		out[int32(o.Fields().Get(i).Number())] = []byte(o.Fields().Get(i).Name())
	}
	return out
}

// text returns the name for a number. Without one, it appends the number to buf and returns that.
func (n names) text(buf *[]byte, number int32) []byte {
	if name, ok := n[number]; ok {
		return name
	}
	start := len(*buf)
	*buf = strconv.AppendInt(*buf, int64(number), 10)
	return slices.Clip((*buf)[start:])
}

// longest returns the length of the longest name.
func (n names) longest() (length int) {
	for _, name := range n {
		length = max(length, len(name))
	}
	return length
}
