package protobuf

import (
	"cmp"
	"slices"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/millrace/millrace/record"
)

const (
	maxStructDepth  = 8    // of derived STRUCT types; deeper messages become JSONB
	maxStructFields = 2000 // in all derived STRUCT types, because a message may be used many times; further ones become JSONB
)

// Columns returns a column for each field of the message, and one for the case of each oneof. Numbers get the widest type of their kind, so that a later
// version of the message may widen them.
func (m *Message) Columns() (columns record.Schema) {
	d := &deriver{}
	for _, name := range columnNames(fieldsOf(m.desc)) {
		column, _ := d.column(m.desc, name)
		columns = append(columns, column)
	}
	return columns
}

// Column returns the column for a field or a oneof. A nested one is named by its path, such as rider.id.
func (m *Message) Column(path string) (record.Field, bool) {
	within := m.desc
	steps := strings.Split(path, ".")
	for _, step := range steps[:len(steps)-1] {
		f := findField(within, step)
		if f == nil || f.Message() == nil || f.Cardinality() == protoreflect.Repeated {
			return record.Field{}, false
		}
		within = f.Message()
	}
	column, ok := (&deriver{}).column(within, steps[len(steps)-1])
	column.Name = path
	return column, ok
}

// Default returns the value of a column in a message that lacks its field. It is NULL if the column does not match the message.
func (m *Message) Default(column record.Field) record.Value {
	b, err := bind(column, m.desc, m.desc)
	if err != nil {
		return record.Value{Type: column.Type, Null: true}
	}
	return b.absent
}

// columnNames returns the names of some fields, with that of each oneof before its first field.
func columnNames(fields []protoreflect.FieldDescriptor) (names []string) {
	seen := map[protoreflect.OneofDescriptor]bool{nil: true}
	for _, f := range fields {
		if o := oneofOf(f); !seen[o] {
			names, seen[o] = append(names, string(o.Name())), true
		}
		names = append(names, string(f.Name()))
	}
	return names
}

// deriver derives the types of columns.
type deriver struct {
	enclosing []protoreflect.MessageDescriptor
	fields    int // in the STRUCT types so far
}

func (d *deriver) column(m protoreflect.MessageDescriptor, name string) (record.Field, bool) {
	f := findField(m, name)
	if f == nil {
		return record.Field{Name: name, Type: record.Text}, findOneof(m, name) != nil
	}
	d.enclosing = append(d.enclosing, m)
	column := d.element(f)
	d.enclosing = d.enclosing[:len(d.enclosing)-1]
	if column.Name = name; f.IsList() && column.Type != record.JSONB {
		column.Type = record.ArrayOf(column.Type)
	}
	return column, true
}

// element returns the type of one value of a field.
func (d *deriver) element(f protoreflect.FieldDescriptor) record.Field {
	m := f.Message()
	switch known := wellKnownOf(m); {
	case m == nil:
		return record.Field{Type: scalarTypes[f.Kind()]}
	case known == knownTimestamp:
		return record.Field{Type: record.TimestampTZ}
	case known == knownDuration:
		return record.Field{Type: record.IntervalT}
	case known == knownWrapper:
		return d.element(m.Fields().Get(0))
	case f.IsMap(), known != ordinary && known != knownFieldMask, slices.Contains(d.enclosing, m), len(d.enclosing) > maxStructDepth:
		return record.Field{Type: record.JSONB}
	}
	// A STRUCT can gain fields only at its end, and a new field usually has the highest number.
	names := columnNames(slices.SortedFunc(slices.Values(fieldsOf(m)), func(a, b protoreflect.FieldDescriptor) int { return cmp.Compare(a.Number(), b.Number()) }))
	if d.fields += len(names); len(names) == 0 || len(names) > record.MaxRowFields || d.fields > maxStructFields {
		return record.Field{Type: record.JSONB}
	}
	row := record.Field{Type: record.Row, Declared: record.Declared{Kind: record.DeclaredRow}}
	for _, name := range names {
		field, _ := d.column(m, name)
		row.Declared.Fields = append(row.Declared.Fields, field)
	}
	return row
}

var scalarTypes = map[protoreflect.Kind]record.Type{
	protoreflect.BoolKind: record.Boolean, protoreflect.FloatKind: record.Double, protoreflect.DoubleKind: record.Double,
	protoreflect.StringKind: record.Text, protoreflect.EnumKind: record.Text, protoreflect.BytesKind: record.Bytea,
	protoreflect.Int32Kind: record.BigInt, protoreflect.Sint32Kind: record.BigInt, protoreflect.Sfixed32Kind: record.BigInt,
	protoreflect.Uint32Kind: record.BigInt, protoreflect.Fixed32Kind: record.BigInt,
	protoreflect.Int64Kind: record.BigInt, protoreflect.Sint64Kind: record.BigInt, protoreflect.Sfixed64Kind: record.BigInt,
	protoreflect.Uint64Kind: record.Numeric, protoreflect.Fixed64Kind: record.Numeric,
}

// scalarFits reports whether a scalar field may be declared with a type.
func scalarFits(k protoreflect.Kind, t record.Type) bool {
	switch k {
	case protoreflect.BoolKind, protoreflect.FloatKind, protoreflect.DoubleKind, protoreflect.BytesKind:
		return t == scalarTypes[k]
	case protoreflect.StringKind: // it may hold the text of any type that protobuf lacks
		return !t.IsArray() && !slices.Contains([]record.Type{record.Boolean, record.BigInt, record.Double, record.Bytea, record.Row}, t)
	case protoreflect.EnumKind:
		return t == record.Text || t == record.BigInt
	case protoreflect.Int64Kind, protoreflect.Sint64Kind, protoreflect.Sfixed64Kind, protoreflect.Uint64Kind, protoreflect.Fixed64Kind:
		return t == record.BigInt || t == record.Numeric || t == record.TimestampTZ
	}
	return t == record.BigInt || t == record.Numeric
}
