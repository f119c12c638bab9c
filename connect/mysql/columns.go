package mysql

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/record"
)

// origin is an upstream column. It is stored in a table's state.
type origin struct {
	Name       string   `json:"name"`
	Type       string   `json:"type"`           // "text" and "blob" stand for all sizes, and "geometry" for all shapes
	Size       int      `json:"size,omitempty"` // the length, the precision, or the digits of a second
	Scale      int      `json:"scale,omitempty"`
	Unsigned   bool     `json:"unsigned,omitempty"`
	Nullable   bool     `json:"nullable,omitempty"`
	Charset    string   `json:"charset,omitempty"`
	Collation  string   `json:"collation,omitempty"`
	Labels     []string `json:"labels,omitempty"`     // of an ENUM or SET
	Expression string   `json:"expression,omitempty"` // of a generated column
	Serial     bool     `json:"serial,omitempty"`     // AUTO_INCREMENT
	Virtual    bool     `json:"virtual,omitempty"`
	Invisible  bool     `json:"invisible,omitempty"`
}

// integerBits returns the width of an integer type, and 0 for other types.
func integerBits(typ string) int {
	switch typ {
	case "tinyint":
		return 8
	case "smallint":
		return 16
	case "mediumint":
		return 24
	case "int":
		return 32
	case "bigint":
		return 64
	}
	return 0
}

// parseType reads a COLUMN_TYPE of information_schema.
func parseType(text string) (o origin) {
	o.Type, _, _ = strings.Cut(text, "(")
	o.Type, _, _ = strings.Cut(o.Type, " ")
	if o.Type == "enum" || o.Type == "set" {
		for t := (tokens{rest: text[len(o.Type):]}); !t.peek().end(); {
			if label := t.next(); label.quote != 0 {
				o.Labels = append(o.Labels, label.text)
			}
		}
		return o
	}
	o.Unsigned = strings.Contains(text, " unsigned")
	if _, numbers, ok := strings.Cut(text, "("); ok && integerBits(o.Type) == 0 && o.Type != "year" { // a display width is irrelevant
		numbers, _, _ = strings.Cut(numbers, ")")
		size, scale, _ := strings.Cut(numbers, ",")
		o.Size, _ = strconv.Atoi(size)
		o.Scale, _ = strconv.Atoi(scale) // 0 if absent
	}
	for _, kind := range []string{"text", "blob"} {
		if prefix, ok := strings.CutSuffix(o.Type, kind); ok {
			o.Type, o.Size = kind, map[string]int{"tiny": 1<<8 - 1, "": 1<<16 - 1, "medium": 1<<24 - 1, "long": 1<<31 - 1}[prefix]
		}
	}
	switch o.Type {
	case "point", "linestring", "polygon", "multipoint", "multilinestring", "multipolygon", "geometrycollection", "geomcollection":
		o.Type = "geometry"
	}
	return o
}

// typeText describes the type for messages.
func (o *origin) typeText() string {
	text := o.Type
	switch {
	case o.Labels != nil:
		text += fmt.Sprintf("(%.200s)", strings.Join(o.Labels, ", "))
	case o.Scale > 0:
		text += fmt.Sprintf("(%d,%d)", o.Size, o.Scale)
	case o.Size > 0:
		text += fmt.Sprintf("(%d)", o.Size)
	}
	if o.Unsigned {
		text += " unsigned"
	}
	return strings.TrimSpace(text + " " + o.Charset)
}

// field returns the Millrace column that holds all values. Upstream names are case-insensitive, so the name is lower-cased and needs no quotes.
func (o *origin) field() record.Field {
	f := record.Field{Name: strings.ToLower(o.Name), Type: record.Text}
	typ := ""
	switch o.Type {
	case "tinyint", "year":
		typ = "smallint"
	case "smallint":
		typ = map[bool]string{false: "smallint", true: "integer"}[o.Unsigned]
	case "mediumint":
		typ = "integer"
	case "int":
		typ = map[bool]string{false: "integer", true: "bigint"}[o.Unsigned]
	case "bigint":
		typ = map[bool]string{false: "bigint", true: "numeric(20,0)"}[o.Unsigned]
	case "decimal":
		typ = fmt.Sprintf("numeric(%d,%d)", o.Size, o.Scale)
	case "bit":
		switch {
		case o.Size <= 1:
			typ = "boolean"
		case o.Size < 64:
			typ = "bigint"
		default:
			typ = "numeric(20,0)"
		}
	case "float":
		typ = "real"
	case "double":
		typ = "double precision"
	case "datetime":
		typ = "timestamp"
	case "timestamp":
		typ = "timestamptz"
	case "time": // ranges from -838 to 838 hours
		typ = "interval"
	case "date", "uuid":
		typ = o.Type
	case "json":
		typ = "jsonb"
	case "binary", "varbinary", "blob", "geometry", "vector":
		typ = "bytea"
	}
	if d, ok := record.ParseDeclared(typ); ok && d.Kind != record.DeclaredNothing {
		f.Type, f.Declared = d.Kind.Type(), d
	} else if t, ok := record.ParseType(typ); ok {
		f.Type = t
	}
	return f
}

// convertsTo reports whether a Millrace column can receive this column's values. Values outside its range become dead letters.
func (o *origin) convertsTo(f record.Field) bool {
	from := o.field()
	number := func(t record.Type) bool { return t == record.BigInt || t == record.Double || t == record.Numeric }
	switch {
	case o.isRoundedBy(f):
		return false
	case f.Type == from.Type, f.Type == record.Text:
		return true
	case f.Type == record.Boolean:
		return from.Type == record.BigInt
	case f.Type == record.BigInt:
		return from.Type == record.Boolean || from.Type == record.Numeric && from.Declared.Scale == 0
	case number(f.Type):
		return number(from.Type) || from.Type == record.Boolean
	case f.Type == record.UUID:
		return from.Type == record.Text || from.Type == record.Bytea
	case f.Type == record.JSONB || f.Type.IsNetwork():
		return from.Type == record.Text
	case f.Type == record.Time:
		return from.Type == record.IntervalT
	}
	return f.Type.IsInstant() && (from.Type.IsInstant() || from.Type == record.Date)
}

// isRoundedBy reports whether a Millrace column is declared with less precision than this column has.
func (o *origin) isRoundedBy(f record.Field) bool {
	switch f.Declared.Kind {
	case record.DeclaredNumeric:
		return o.Type == "decimal" && int(f.Declared.Scale) < o.Scale
	case record.DeclaredReal:
		return o.Type == "double"
	case record.DeclaredTimestamp, record.DeclaredTimestampTZ, record.DeclaredTime, record.DeclaredInterval:
		return o.isTemporal() && int(f.Declared.Size) < o.Size
	}
	return false
}

// exceeds reports whether this column may have values that are too large for a Millrace column of the same type.
func (o *origin) exceeds(f record.Field) bool {
	switch f.Declared.Kind {
	case record.DeclaredVarchar:
		return f.Declared.Size > 0 && o.Size > int(f.Declared.Size)
	case record.DeclaredSmallint, record.DeclaredInteger, record.DeclaredNumeric:
		return !f.Declared.Widens(o.field().Declared)
	}
	return false
}

// keepsKeysApart reports whether different values remain different in a Millrace column.
func (o *origin) keepsKeysApart(f record.Field) bool {
	return f.Type == o.field().Type || f.Type != record.Boolean && f.Type != record.Double && f.Type != record.JSONB
}

func (o *origin) isTemporal() bool {
	return o.Type == "datetime" || o.Type == "timestamp" || o.Type == "time"
}

// hasUncertainLabel reports whether information_schema may have mangled a label. It replaces characters outside the Basic Multilingual Plane with "?".
func (o *origin) hasUncertainLabel(i int) bool {
	switch o.Charset {
	case "binary":
		return true
	case "utf8mb4", "utf16", "utf16le", "utf32", "gb18030":
		return strings.Contains(o.Labels[i], "?")
	}
	return false
}

func (o *origin) hasUncertainLabels() bool {
	for i := range o.Labels {
		if o.hasUncertainLabel(i) {
			return true
		}
	}
	return false
}

// evolution classifies a change of a column by its effect on the stored values.
type evolution int

const (
	preserving   evolution = iota // all values are unchanged
	rewriting                     // the column is at least as wide, but values may have changed
	incompatible                  // the column is narrower or of another kind
)

// evolve compares two definitions of a column.
func evolve(was, now *origin) evolution {
	e := evolveType(was, now)
	if was.Charset != now.Charset && (was.Charset == "binary" || now.Charset != "utf8mb4") {
		return incompatible
	}
	// These changes can replace NULL or 0, or recompute every value.
	if was.Nullable && !now.Nullable || !was.Serial && now.Serial || now.Expression != "" && was.Expression != now.Expression {
		return max(e, rewriting)
	}
	return e
}

func evolveType(was, now *origin) evolution {
	both := func(types ...string) bool {
		return slices.Contains(types, was.Type) && slices.Contains(types, now.Type)
	}
	wider, result := was.Type == now.Type && now.Size >= was.Size, preserving
	switch from, to := integerBits(was.Type), integerBits(now.Type); {
	case from > 0 && to > 0:
		wider = was.Unsigned == now.Unsigned && to >= from || was.Unsigned && to > from
	case both("decimal"):
		wider = now.Scale >= was.Scale && now.Size-now.Scale >= was.Size-was.Scale && (was.Unsigned || !now.Unsigned)
	case both("float", "double"):
		wider = (was.Type == "float" || now.Type == "double") && (was.Unsigned || !now.Unsigned) && (now.Size == 0 || now.Size >= was.Size && now.Scale >= was.Scale)
		if was.Type != now.Type || was.Scale != now.Scale { // the float 0.1 becomes the double 0.10000000149011612
			result = rewriting
		}
	case both("char", "varchar", "text"):
		wider = now.Size >= was.Size && (now.Type != "char" || was.Type == "char")
	case both("binary", "varbinary", "blob"):
		wider = now.Size >= was.Size
		if now.Type == "binary" && (was.Type != "binary" || was.Size != now.Size) { // values are padded
			result = rewriting
		}
	case both("enum"), both("set"):
		last := -1
		for _, label := range was.Labels {
			i := slices.Index(now.Labels, label)
			if wider = wider && i >= 0; i < last && now.Type == "set" { // a set lists its members in the order of the definition
				result = rewriting
			}
			last = i
		}
	case both("json", "text") && was.Charset != "" && now.Charset != "": // in MariaDB, JSON is LONGTEXT with a constraint
		wider = now.Size >= was.Size
	case both("bit"):
		wider = wider && (was.Size > 1 || now.Size == 1) // a boolean cannot become a number
	}
	if !wider {
		return incompatible
	}
	return result
}
