package postgres

import (
	"strings"

	"github.com/millrace/millrace/record"
)

// firstUserOID is the lowest OID of an object that is not built in.
const firstUserOID = 16384

// field returns the Millrace column that holds an upstream column's values. Types without a counterpart, such as enums, domains and ranges, become text.
func (a *attribute) field() record.Field {
	f := record.Field{Name: a.Name, Type: record.Text}
	elem, array := strings.CutSuffix(a.Type, "[]")
	if array && !a.Array {
		return f // the elements of box[] are separated by semicolons
	}
	if a.TypeOID < firstUserOID {
		f.Type, f.Declared = builtinType(elem)
	}
	if array {
		f.Type = record.ArrayOf(f.Type)
	}
	return f
}

// builtinType maps the output of format_type.
func builtinType(name string) (record.Type, record.Declared) {
	name = strings.Replace(name, " without time zone", "", 1)
	switch before, zoned := strings.CutSuffix(name, " with time zone"); {
	case zoned && strings.HasPrefix(name, "timestamp"):
		name = "timestamptz" + strings.TrimPrefix(before, "timestamp")
	case strings.HasPrefix(name, "interval "): // such as "interval day to second"
		name = "interval"
	case name == "json":
		name = "jsonb"
	case name == "oid" || name == "xid":
		name = "bigint"
	case strings.HasPrefix(name, "geometry"): // may hold shapes that GEOMETRY does not support
		name = "text"
	}
	if d, ok := record.ParseDeclared(name); ok && d.Kind != record.DeclaredNothing && !d.Kind.OfCatalog() {
		return d.Kind.Type(), d
	}
	if t, ok := record.ParseType(name); ok && t != record.Row && !t.IsNetwork() && !t.IsTextSearch() {
		return t, record.Declared{}
	}
	return record.Text, record.Declared{}
}

func isNumeric(t record.Type) bool {
	return t == record.BigInt || t == record.Double || t == record.Numeric
}

// reads reports whether column f can be filled from an upstream column. Individual values may still not fit, and then become dead letters.
func reads(f, from record.Field) bool {
	switch {
	case f.Type == from.Type, f.Type == record.Text:
		return true
	case f.Type.Elem().IsNetwork(), f.Type == record.Geometry, f.Type.IsTextSearch():
		return from.Type.IsArray() == f.Type.IsArray() && from.Type.Elem() == record.Text
	case f.Type == record.BigInt:
		return false
	case isNumeric(f.Type):
		return isNumeric(from.Type)
	}
	return f.Type.IsInstant() && (from.Type.IsInstant() || from.Type == record.Date)
}

// holds reports whether column f can store every value of an upstream column exactly.
func holds(f, from record.Field) bool {
	if f.Type == from.Type {
		return f.Declared.Widens(from.Declared)
	}
	return reads(f, from) && !f.Declared.Narrows() && f.Type != record.Double
}
