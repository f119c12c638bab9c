package protobuf

import (
	"slices"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
)

// CheckChange returns an error that names a field which the message next would misread in a record of one of its versions so far. The current version
// is the last one.
func CheckChange(versions []*Message, next *Message) error {
	descs := make([]protoreflect.MessageDescriptor, len(versions))
	for i, m := range versions {
		descs[i] = m.desc
	}
	for _, old := range slices.Backward(descs) {
		if err := (changeCheck{}).message(old, descs[len(descs)-1], next.desc); err != nil {
			return err
		}
	}
	return nil
}

// changeCheck holds the pairs of messages that have been compared, because messages may be recursive.
type changeCheck map[[2]protoreflect.MessageDescriptor]bool

func misread(f protoreflect.Descriptor, format string, args ...any) error {
	return fault.SQL(fault.Invalid, "42804", "%s "+format, append([]any{f.FullName()}, args...)...)
}

// message compares two versions of a message. current may be nil.
func (c changeCheck) message(old, current, next protoreflect.MessageDescriptor) error {
	pair := [2]protoreflect.MessageDescriptor{old, next}
	if c[pair] {
		return nil
	}
	c[pair] = true
	for _, was := range fieldsOf(old) {
		is := next.Fields().ByNumber(was.Number())
		if moved := next.Fields().ByName(was.Name()); moved != nil && moved != is && current != nil && current.Fields().ByName(was.Name()) == was {
			return misread(was, "has number %d, but the new version gives it %d; keep its number", was.Number(), moved.Number())
		}
		if is == nil {
			continue
		}
		var within protoreflect.MessageDescriptor
		if current != nil {
			// A new name is a rename, unless the field has been removed in between.
			if kept := current.Fields().ByNumber(was.Number()); kept != nil {
				within = kept.Message()
			} else if is.Name() != was.Name() {
				return misread(is, "reuses number %d of the removed field %s; give it a new number", is.Number(), was.Name())
			}
		}
		if err := checkField(was, is); err != nil {
			return err
		}
		if was.Message() != nil {
			if err := c.message(was.Message(), within, is.Message()); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkField compares two versions of the field with one number.
func checkField(was, is protoreflect.FieldDescriptor) error {
	if !keepsValues(was, is) {
		return misread(was, "is of type %s, but the new version has %s %s with its number %d; add a field with a new number instead", typeName(was), typeName(is), is.Name(), is.Number())
	}
	if was.HasDefault() != is.HasDefault() || was.HasDefault() && was.Default().String() != is.Default().String() {
		return misread(was, "has another default in the new version; keep its default")
	}
	if oneof := oneofOf(is); oneof != nil {
		for _, other := range fieldsOf(was.ContainingMessage()) {
			if other != was && oneof.Fields().ByNumber(other.Number()) != nil && (oneofOf(was) == nil || oneofOf(was) != oneofOf(other)) {
				return misread(was, "could be set together with %s, but the new version has both in oneof %s; add new fields for the oneof", other.Name(), oneof.Name())
			}
		}
	}
	for i := 0; was.Enum() != nil && is.Enum() != nil && i < was.Enum().Values().Len(); i++ {
		value := was.Enum().Values().Get(i)
		if moved := is.Enum().Values().ByName(value.Name()); moved != nil && moved.Number() != value.Number() {
			return misread(was, "has the enum value %s = %d, but the new version gives it %d; keep its number", value.Name(), value.Number(), moved.Number())
		}
	}
	return nil
}

// widerKinds lists the other kinds that read each value of a kind unchanged.
var widerKinds = map[protoreflect.Kind][]protoreflect.Kind{
	protoreflect.BoolKind:   {protoreflect.Int32Kind, protoreflect.Int64Kind, protoreflect.Uint32Kind, protoreflect.Uint64Kind},
	protoreflect.EnumKind:   {protoreflect.Int32Kind, protoreflect.Int64Kind},
	protoreflect.Int32Kind:  {protoreflect.Int64Kind, protoreflect.EnumKind},
	protoreflect.Uint32Kind: {protoreflect.Int64Kind, protoreflect.Uint64Kind},
	protoreflect.Sint32Kind: {protoreflect.Sint64Kind},
	protoreflect.StringKind: {protoreflect.BytesKind},
}

// keepsValues reports whether a field reads all values of an earlier version unchanged. It does not look into messages.
func keepsValues(was, is protoreflect.FieldDescriptor) bool {
	return was.IsMap() == is.IsMap() && (is.IsList() || !was.IsList()) && (was.Kind() == is.Kind() || slices.Contains(widerKinds[was.Kind()], is.Kind()))
}

// Renamed returns the name that a column needs in next, the following version of m, if that has renamed its field or oneof.
func (m *Message) Renamed(column string, next *Message) (name string, ok bool) {
	if _, exists := next.Column(column); exists {
		return "", false
	}
	if f := findField(m.desc, column); f != nil {
		if is := counterpart(f, next.desc); is != nil {
			return string(is.Name()), true
		}
	} else if o := findOneof(m.desc, column); o != nil {
		if is := oneofCounterpart(o, next.desc); is != nil {
			return string(is.Name()), true
		}
	}
	return "", false
}

// Additions returns the columns for the fields that m has gained since an earlier version. These are the new columns, and those of the existing ones
// whose STRUCT types can be extended.
func (m *Message) Additions(earlier *Message, existing record.Schema) (added, extended record.Schema) {
	for _, column := range m.Columns() {
		at := indexFold(existing, column.Name)
		was, existed := earlier.Column(column.Name)
		if at < 0 && !existed {
			added = append(added, column)
		} else if at >= 0 {
			if wider := extend(existing[at], was, column); wider.TypeName() != existing[at].TypeName() {
				extended = append(extended, wider)
			}
		}
	}
	return added, extended
}

// extend appends to the STRUCT types of a column the fields that the derived type is has gained over was.
func extend(column, was, is record.Field) record.Field {
	if column.Type.Elem() != record.Row {
		return column
	}
	fields := slices.Clone(column.Declared.Fields)
	for _, field := range is.Declared.Fields {
		at, earlier := indexFold(fields, field.Name), indexFold(was.Declared.Fields, field.Name)
		if at < 0 && earlier < 0 {
			fields = append(fields, field)
		} else if at >= 0 && earlier >= 0 {
			fields[at] = extend(fields[at], was.Declared.Fields[earlier], field)
		}
	}
	column.Declared.Fields = fields
	return column
}

func indexFold(fields record.Schema, name string) int {
	return slices.IndexFunc(fields, func(f record.Field) bool { return strings.EqualFold(f.Name, name) })
}
