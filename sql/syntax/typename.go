package syntax

import (
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/record"
)

// TypeName is the name of a type as it was written.
type TypeName struct {
	Name  string // PostgreSQL's internal name or what the user wrote, in lower case
	Mods  []int32
	Shape string // the first modifier of GEOMETRY, for which mods has a zero
	Array bool
	At    int
	// Relation is set in a cast to a type that is not built in: the stored name of the relation whose row type it may be.
	Relation string
	Schema   string // as written; empty: none

	Row    bool // STRUCT<...>
	Fields record.Schema
}

// TypeNames are the names that mean one of our types: those of the standard, PostgreSQL's and its internal ones.
// In expressions INTEGER and SMALLINT are taken as BIGINT, REAL as DOUBLE PRECISION.
var TypeNames = map[string]record.Type{
	"boolean": record.Boolean, "bool": record.Boolean,
	"bigint": record.BigInt, "int": record.BigInt, "integer": record.BigInt, "smallint": record.BigInt,
	"int2": record.BigInt, "int4": record.BigInt, "int8": record.BigInt,
	"double precision": record.Double, "float": record.Double, "real": record.Double, "float4": record.Double, "float8": record.Double,
	"double":  record.Double,
	"numeric": record.Numeric, "decimal": record.Numeric, "dec": record.Numeric,
	"text": record.Text, "varchar": record.Text, "character varying": record.Text, "string": record.Text, "bpchar": record.Text,
	"bytea":       record.Bytea,
	"timestamptz": record.TimestampTZ, "timestamp with time zone": record.TimestampTZ,
	"interval": record.IntervalT,
	"jsonb":    record.JSONB, "json": record.JSONB, "jsonpath": record.Text,
	"date": record.Date, "time": record.Time, "time without time zone": record.Time,
	"timestamp": record.Timestamp, "timestamp without time zone": record.Timestamp, "uuid": record.UUID,
	"inet": record.Inet, "cidr": record.CIDR, "macaddr": record.MACAddr, GeometryType: record.Geometry,
	"record": record.Row, "tsvector": record.TSVector, "tsquery": record.TSQuery,
}

// UnsupportedTypes maps the unsupported types of PostgreSQL to their suggested replacements.
var UnsupportedTypes = map[string]string{
	"timetz": "TIME", "time with time zone": "TIME",
	"char": "VARCHAR", "character": "VARCHAR", "name": "TEXT", "money": "NUMERIC",
	"serial": "BIGINT", "bigserial": "BIGINT", "macaddr8": "MACADDR", "xml": "TEXT", "bit": "BYTEA", "varbit": "BYTEA",
	"point": "GEOMETRY", "polygon": "GEOMETRY", "geography": "GEOMETRY with ST_DistanceSphere", "oid": "BIGINT", "regclass": "TEXT", "citext": "TEXT",
	"int4range": "two columns", "int8range": "two columns", "numrange": "two columns", "daterange": "two columns", "tsrange": "two columns", "tstzrange": "two columns",
	"hstore": "JSONB", "vector": "REAL[]", "halfvec": "REAL[]",
}

// IsUserDefined reports whether the name can only be that of a user-defined type.
func (n TypeName) IsUserDefined() bool {
	return !n.Row && !n.IsBuiltIn() && SerialTypes[n.Name] == "" && len(n.Mods) == 0
}

// shadowedTypes are the built-in types whose names were free in earlier releases.
var shadowedTypes = []string{GeometryType, "tsvector", "tsquery"}

// Shadow returns n if a user-defined type of that name takes precedence over the built-in one, and otherwise nil. That holds for a qualified name,
// and for shadowedTypes.
func (n TypeName) Shadow() *TypeName {
	if n.Row || len(n.Mods) > 0 || n.Schema == CatalogSchema || n.Schema == "" && !slices.Contains(shadowedTypes, n.Name) {
		return nil
	}
	return &n
}

// IsBuiltInType reports whether an unqualified name means a built-in type even if a user-defined type has it.
func IsBuiltInType(name string) bool {
	_, ofCatalog := CatalogTypes[name]
	return !slices.Contains(shadowedTypes, name) && (ofCatalog || !TypeName{Name: name}.IsUserDefined())
}

// Resolve returns the built-in type with the name. It fails if the type is unknown or unsupported.
func (n TypeName) Resolve(src *Source) (record.Type, error) {
	t, ok := TypeNames[n.Name]
	if !ok {
		if instead, ok := UnsupportedTypes[n.Name]; ok {
			return t, src.Unsupported(n.At, "use "+instead, "type %s is not supported", n.Name)
		}
		names := make([]string, 0, len(TypeNames))
		for k := range TypeNames {
			names = append(names, k)
		}
		slices.Sort(names)
		return t, src.Fail(n.At, StateNoObject, Suggest(n.Name, names), "unknown type %q", n.Name)
	}
	if len(n.Mods) > 0 && t != record.Double {
		return t, src.Unsupported(n.At, "omit it", "a precision of %s is not supported here", t)
	}
	if n.Array {
		return record.ArrayOf(t), nil
	}
	return t, nil
}

// DeclaredKinds are the names that say more of a column than the type that its expressions have.
var DeclaredKinds = map[string]record.DeclaredKind{
	"varchar": record.DeclaredVarchar, "character varying": record.DeclaredVarchar, "char": record.DeclaredChar, "character": record.DeclaredChar,
	"numeric": record.DeclaredNumeric, "decimal": record.DeclaredNumeric, "dec": record.DeclaredNumeric,
	"timestamp": record.DeclaredTimestamp, "timestamp without time zone": record.DeclaredTimestamp,
	"timestamptz": record.DeclaredTimestampTZ, "timestamp with time zone": record.DeclaredTimestampTZ,
	"time": record.DeclaredTime, "time without time zone": record.DeclaredTime, "interval": record.DeclaredInterval,
	"integer": record.DeclaredInteger, "int": record.DeclaredInteger, "int4": record.DeclaredInteger,
	"smallint": record.DeclaredSmallint, "int2": record.DeclaredSmallint, "real": record.DeclaredReal, "float4": record.DeclaredReal,
}

// ResolveColumn returns the type of a column, and the length, precision or fields that its declaration adds.
func (n TypeName) ResolveColumn(src *Source) (t record.Type, d record.Declared, err error) {
	switch {
	case n.Row:
		d = record.Declared{Kind: record.DeclaredRow, Fields: n.Fields}
		if err := d.Check(); err != nil {
			return t, d, src.LiteralError(n.At, err)
		}
		if t = record.Row; n.Array {
			t = record.ArrayOf(t)
		}
		return t, d, nil
	case n.Name == GeometryType && len(n.Mods) > 0:
		return n.geometryColumn(src)
	case n.Name == "record":
		return t, d, src.Fail(n.At, StateBadTable, "name the fields: STRUCT<a BIGINT, b TEXT>", "a column cannot be of the pseudo-type record")
	}
	if n.Name == "bpchar" && len(n.Mods) > 0 { // what PostgreSQL's parser calls CHAR(n)
		n.Name = "char"
	}
	d.Kind = DeclaredKinds[n.Name]
	given := len(n.Mods)
	first, second := int32(0), int32(0)
	if given > 0 {
		first = n.Mods[0]
	}
	if given > 1 {
		second = n.Mods[1]
	}
	most := 1
	switch d.Kind {
	case record.DeclaredVarchar, record.DeclaredChar:
		if d.Size = first; d.Kind == record.DeclaredChar && given == 0 {
			d.Size = 1
		} else if given > 0 && first < 1 {
			return t, d, src.Fail(n.At, StateParameter, "", "length for type %s must be at least 1", n.Name)
		}
	case record.DeclaredNumeric:
		most, d.Size, d.Scale = 2, first, second
	case record.DeclaredTimestamp, record.DeclaredTimestampTZ, record.DeclaredTime, record.DeclaredInterval:
		d.Size = min(first, 6) // PostgreSQL takes what is more for 6
	case record.DeclaredNothing:
		if n.Name == "float" && given == 1 {
			if first < 1 || first > 53 {
				return t, d, src.Fail(n.At, StateParameter, "", "precision for type float must be between 1 and 53 bits")
			}
			if first <= 24 {
				d.Kind = record.DeclaredReal
			}
			n.Mods = nil
		}
		most = 0
	default:
		most = 0
	}
	if _, known := TypeNames[n.Name]; !known && d.Kind == record.DeclaredNothing { // whatever stands behind its name
		t, err = n.Resolve(src)
		return t, d, err
	}
	if len(n.Mods) > most {
		return t, d, src.Fail(n.At, StateSyntax, "", "too many modifiers for type %s: %d specified, at most %d allowed", n.Name, given, most)
	}
	if t = d.Kind.Type(); d.Kind == record.DeclaredNothing {
		t, err = n.Resolve(src)
		return t, d, err
	}
	if given == 0 && d.Kind != record.DeclaredVarchar && d.Kind != record.DeclaredChar && most > 0 {
		d = record.Declared{} // NUMERIC, TIMESTAMP: the type itself
	}
	if n.Array {
		t = record.ArrayOf(t)
	}
	if err := d.Check(); err != nil {
		return t, d, src.LiteralError(n.At, err)
	}
	return t, d, nil
}

// intervalForms are the texts of intervals from one field to another, and how they are written without the fields.
var intervalForms = map[string]struct {
	form *regexp.Regexp
	text string
}{
	"year to month":    {regexp.MustCompile(`^[+-]?\d+-\d+$`), "$0"},
	"day to hour":      {regexp.MustCompile(`^[+-]?\d+ \d+$`), "$0:00"},
	"day to minute":    {regexp.MustCompile(`^[+-]?\d+ \d+:\d+$`), "$0"},
	"day to second":    {regexp.MustCompile(`^[+-]?\d+ \d+:\d+:\d+(\.\d*)?$`), "$0"},
	"hour to minute":   {regexp.MustCompile(`^[+-]?\d+:\d+$`), "$0"},
	"hour to second":   {regexp.MustCompile(`^[+-]?\d+:\d+:\d+(\.\d*)?$`), "$0"},
	"minute to second": {regexp.MustCompile(`^([+-]?)(\d+:\d+(\.\d*)?)$`), "${1}0:$2"},
}

// WithUnit adds the unit of INTERVAL '5' MINUTE to its text, which must be a number, or of the form of its fields.
func WithUnit(src *Source, pos int, text, unit string) (string, error) {
	text = strings.TrimSpace(text)
	if f, ok := intervalForms[unit]; ok && f.form.MatchString(text) {
		return f.form.ReplaceAllString(text, f.text), nil
	} else if ok {
		return "", src.Fail(pos, StateUnsupported, "write the units inside the string: INTERVAL '1 hour 30 minutes'", "the value of INTERVAL %q %s does not match its fields", text, strings.ToUpper(unit))
	}
	if _, err := strconv.ParseFloat(text, 64); err != nil {
		return "", src.Fail(pos, StateUnsupported, "write the units inside the string: INTERVAL '1 hour 30 minutes'", "INTERVAL %q %s must be a number", text, strings.ToUpper(unit))
	}
	return text + " " + unit, nil
}

// Itoa writes a number of PostgreSQL's tree.
func Itoa(v int32) string { return strconv.FormatInt(int64(v), 10) }

// IsBuiltIn reports whether the name is that of a built-in type. The name of an unsupported type is free for a user-defined one.
func (n TypeName) IsBuiltIn() bool {
	_, ours := TypeNames[n.Name]
	return ours || DeclaredKinds[n.Name] != record.DeclaredNothing
}

// GeometryType is the name of the only type whose first modifier is a word: GEOMETRY(Point, 4326).
const GeometryType = "geometry"

// TakesShape reports whether the type's first modifier is a word. GEOGRAPHY is not supported, but the error should say that.
func (n *TypeName) TakesShape() bool { return n.Name == GeometryType || n.Name == "geography" }

// geometryColumn is TypeName.column for GEOMETRY with modifiers.
func (n TypeName) geometryColumn(src *Source) (t record.Type, d record.Declared, err error) {
	if len(n.Mods) > 2 {
		return t, d, src.Fail(n.At, StateSyntax, "", "too many modifiers for type geometry: %d specified, at most 2 allowed", len(n.Mods))
	}
	srid := int32(0)
	if len(n.Mods) == 2 {
		srid = n.Mods[1]
	}
	if d, err = record.DeclareGeometry(n.Shape, srid); err != nil {
		return t, d, src.LiteralError(n.At, err)
	}
	if n.Array {
		return record.ArrayOf(record.Geometry), d, nil
	}
	return record.Geometry, d, nil
}

// SerialTypes maps the names of the serial types to their integer types.
var SerialTypes = map[string]string{
	"serial": "integer", "serial4": "integer", "bigserial": "bigint", "serial8": "bigint", "smallserial": "smallint", "serial2": "smallint",
}
