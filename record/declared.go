package record

import (
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/millrace/millrace/internal/excerpt"
	"github.com/millrace/millrace/internal/fault"
)

// Declared is what a column's declaration says beyond its Type: VARCHAR(20), NUMERIC(10, 2), INTEGER. It is of the column alone:
// an expression over it has the Type. The zero value says nothing; of an array's column it is about the elements.
type Declared struct {
	Kind DeclaredKind
	// Size is a length in characters, NUMERIC's precision, or the digits of a second; 0 where Kind has none, and of VARCHAR
	// without a limit.
	Size  int32
	Scale int32 // of NUMERIC
	// Fields are those of a row, each with its own declaration.
	Fields Schema
	// Enum is set for DeclaredEnum.
	Enum *Enum
}

// DeclaredKind is the name of a declared type.
type DeclaredKind uint8

const (
	DeclaredNothing DeclaredKind = iota
	DeclaredVarchar
	DeclaredChar
	DeclaredNumeric
	DeclaredTimestamp
	DeclaredTimestampTZ
	DeclaredTime
	DeclaredInterval
	DeclaredInteger
	DeclaredSmallint
	DeclaredReal
	DeclaredRow // STRUCT<a BIGINT, b TEXT>
	DeclaredEnum
	DeclaredGeometry // GEOMETRY(Point, 4326): Size is the geometry.Kind, and Scale the SRID

	// These are PostgreSQL's names for what columns of its catalog hold. No column of a table is declared so.
	DeclaredOID
	DeclaredName
	DeclaredInternalChar
	DeclaredXID
	DeclaredNodeTree
	DeclaredACLItem
	DeclaredRegclass
	DeclaredRegtype
	DeclaredRegproc
	DeclaredRegnamespace
	DeclaredRegrole
	DeclaredInt2vector
	DeclaredOIDvector
	DeclaredJSON
	declaredKinds
)

// OfCatalog tells whether only columns of PostgreSQL's catalog, and casts, have the kind.
func (k DeclaredKind) OfCatalog() bool { return k >= DeclaredOID }

// declaredTypes describes the kinds.
var declaredTypes = [declaredKinds]struct {
	name string
	typ  Type
}{
	DeclaredVarchar:     {"character varying", Text},
	DeclaredChar:        {"character", Text},
	DeclaredNumeric:     {"numeric", Numeric},
	DeclaredTimestamp:   {"timestamp", Timestamp},
	DeclaredTimestampTZ: {"timestamptz", TimestampTZ},
	DeclaredTime:        {"time", Time},
	DeclaredInterval:    {"interval", IntervalT},
	DeclaredInteger:     {"integer", BigInt},
	DeclaredSmallint:    {"smallint", BigInt},
	DeclaredReal:        {"real", Double},
	DeclaredRow:         {"struct", Row},
	DeclaredEnum:        {"enum", Text},
	DeclaredGeometry:    {"geometry", Geometry},

	DeclaredOID:          {"oid", BigInt},
	DeclaredName:         {"name", Text},
	DeclaredInternalChar: {`"char"`, Text},
	DeclaredXID:          {"xid", BigInt},
	DeclaredNodeTree:     {"pg_node_tree", Text},
	DeclaredACLItem:      {"aclitem", Text},
	DeclaredRegclass:     {"regclass", BigInt},
	DeclaredRegtype:      {"regtype", BigInt},
	DeclaredRegproc:      {"regproc", BigInt},
	DeclaredRegnamespace: {"regnamespace", BigInt},
	DeclaredRegrole:      {"regrole", BigInt},
	DeclaredInt2vector:   {"int2vector", BigInt},
	DeclaredOIDvector:    {"oidvector", BigInt},
	DeclaredJSON:         {"json", JSONB},
}

// Type is the type of what a column so declared holds.
func (k DeclaredKind) Type() Type { return declaredTypes[k].typ }

// Declarable tells whether a column of type t may have been declared as something narrower.
func Declarable(t Type) bool {
	for k, d := range declaredTypes {
		if k > 0 && d.typ == t.Elem() && !DeclaredKind(k).OfCatalog() {
			return true
		}
	}
	return false
}

// Bounds of what can be declared, those of PostgreSQL.
const (
	MaxDeclaredLength = 10_485_760 // characters of VARCHAR and CHAR
	maxDeclaredDigits = 1000       // NUMERIC's precision, and its scale either way
	maxSecondDigits   = 6
)

// Check returns an error unless PostgreSQL takes the declaration.
func (d Declared) Check() error {
	switch d.Kind {
	case DeclaredVarchar, DeclaredChar:
		if least := d.least(); d.Size < least || d.Size > MaxDeclaredLength {
			return fault.SQL(fault.Invalid, "22023", "length for type %s must be at least 1 and at most %d", declaredTypes[d.Kind].name, MaxDeclaredLength)
		}
	case DeclaredNumeric:
		if d.Size < 1 || d.Size > maxDeclaredDigits {
			return fault.SQL(fault.Invalid, "22023", "NUMERIC precision %d must be between 1 and %d", d.Size, maxDeclaredDigits)
		}
		if d.Scale < -maxDeclaredDigits || d.Scale > maxDeclaredDigits {
			return fault.SQL(fault.Invalid, "22023", "NUMERIC scale %d must be between %d and %d", d.Scale, -maxDeclaredDigits, maxDeclaredDigits)
		}
	case DeclaredTimestamp, DeclaredTimestampTZ, DeclaredTime, DeclaredInterval:
		if d.Size < 0 || d.Size > maxSecondDigits {
			return fault.SQL(fault.Invalid, "22023", "the precision of %s must be between 0 and %d", declaredTypes[d.Kind].name, maxSecondDigits)
		}
	case DeclaredRow:
		return d.checkRow(MaxRowDepth)
	}
	return nil
}

// least is the least length: VARCHAR may do without one.
func (d Declared) least() int32 {
	if d.Kind == DeclaredVarchar {
		return 0
	}
	return 1
}

// sized tells whether the name is followed by numbers.
func (d Declared) sized() bool {
	switch d.Kind {
	case DeclaredVarchar, DeclaredChar:
		return d.Size > 0
	case DeclaredNothing, DeclaredInteger, DeclaredSmallint, DeclaredReal, DeclaredRow:
		return false
	}
	return !d.Kind.OfCatalog()
}

// String returns the declaration as ParseDeclared reads it: character varying(20), numeric(10,2), integer.
func (d Declared) String() string {
	out := declaredTypes[d.Kind].name
	switch d.Kind {
	case DeclaredRow:
		return out + d.rowString()
	case DeclaredEnum:
		return d.Enum.text()
	case DeclaredGeometry:
		return d.geometryString()
	}
	if !d.sized() {
		return out
	}
	out += "(" + strconv.Itoa(int(d.Size))
	if d.Kind == DeclaredNumeric {
		out += "," + strconv.Itoa(int(d.Scale))
	}
	return out + ")"
}

// ParseDeclared reads what String writes; "" is the zero value.
func ParseDeclared(text string) (Declared, bool) {
	if text == "" {
		return Declared{}, true
	}
	if fields, ok := strings.CutPrefix(text, declaredTypes[DeclaredRow].name+"<"); ok {
		if d, rest, ok := parseDeclaredRow(fields, MaxRowDepth); ok && rest == "" {
			return d, true
		}
		return Declared{}, false
	}
	if strings.HasPrefix(text, enumPrefix) {
		return parseEnum(text)
	}
	name, sizes, sized := strings.Cut(strings.TrimSuffix(text, ")"), "(")
	if name == declaredTypes[DeclaredGeometry].name {
		d, ok := parseDeclaredGeometry(sizes)
		return d, ok && d.String() == text
	}
	k := slices.IndexFunc(declaredTypes[:], func(t struct {
		name string
		typ  Type
	}) bool {
		return t.name == name
	})
	if k <= 0 {
		return Declared{}, false
	}
	d := Declared{Kind: DeclaredKind(k)}
	if sized {
		size, scale, _ := strings.Cut(sizes, ",")
		for _, n := range []struct {
			text string
			to   *int32
		}{{size, &d.Size}, {scale, &d.Scale}} {
			if v, err := strconv.ParseInt(n.text, 10, 32); err == nil {
				*n.to = int32(v)
			}
		}
	}
	return d, d.String() == text && d.Check() == nil
}

// MarshalText implements encoding.TextMarshaler, for a plan's codec.
func (d Declared) MarshalText() ([]byte, error) { return []byte(d.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (d *Declared) UnmarshalText(text []byte) error {
	var ok bool
	if *d, ok = ParseDeclared(string(text)); !ok {
		return fault.New(fault.Invalid, "unknown declared type %s", excerpt.Quote(string(text)))
	}
	return nil
}

// Narrows tells whether there are values of the Type that a column so declared can't hold as they are; of a row, whether there are such
// values of a field.
func (d Declared) Narrows() bool {
	if d.Kind == DeclaredRow {
		return slices.ContainsFunc(d.Fields, func(f Field) bool { return f.Declared.Narrows() })
	}
	return d.Kind != DeclaredNothing && !d.Kind.OfCatalog() && (d.Kind != DeclaredVarchar || d.Size > 0)
}

// Holds tells whether a column so declared holds every value, as it is, that one declared as old does; both are of one Type.
func (d Declared) Holds(old Declared) bool {
	switch {
	case d.Kind == DeclaredRow || old.Kind == DeclaredRow:
		return d.String() == old.String()
	case !d.Narrows() || d.String() == old.String():
		return true
	case d.Enum != nil || old.Enum != nil:
		return false
	case !old.Narrows():
		return false
	case d.Kind == DeclaredGeometry:
		return (d.Size == 0 || d.Size == old.Size) && (d.Scale == 0 || d.Scale == old.Scale)
	case d.Kind == DeclaredVarchar && old.Kind == DeclaredChar:
		return d.Size >= old.Size
	case d.Kind == DeclaredInteger && old.Kind == DeclaredSmallint:
		return true
	}
	return d.Kind == old.Kind && d.Scale == old.Scale && d.Size >= old.Size
}

// Widens is like Holds, but also accepts a NUMERIC with a larger scale, whose values are equal to the old ones but are displayed with more digits.
func (d Declared) Widens(old Declared) bool {
	numeric := d.Kind == DeclaredNumeric && old.Kind == DeclaredNumeric && old.Narrows()
	return d.Holds(old) || numeric && d.Scale >= old.Scale && d.Size-d.Scale >= old.Size-old.Scale
}

// HasReal reports whether the declaration is REAL, or a row with such a field.
func (d Declared) HasReal() bool {
	return d.Kind == DeclaredReal || slices.ContainsFunc(d.Fields, func(f Field) bool { return f.Declared.HasReal() })
}

// Fit makes v what the column holds, as an assignment does in PostgreSQL: blanks at the end that are too many are cut, digits that are
// too many are rounded away. What it writes for that is appended to buf, which v.Bytes may belong to then. Errors: 22001 for a text
// that is too long, 22003 for a number and 22008 for a time out of range.
//
// CHAR(n) is kept without the blanks at its end, which mean nothing in PostgreSQL either. REAL is kept as the shortest number that
// PostgreSQL prints for it.
func (d Declared) Fit(buf []byte, v *Value) ([]byte, error) { return d.fit(buf, v, false) }

// FitExact is Fit, except that it keeps a number that a REAL holds exactly, such as 19.989999771118164 for 19.99. Records without Reading.ShortestReals
// need that, because views must retract the values that they have inserted.
func (d Declared) FitExact(buf []byte, v *Value) ([]byte, error) { return d.fit(buf, v, true) }

func (d Declared) fit(buf []byte, v *Value, exact bool) ([]byte, error) {
	switch {
	case v.Null || !d.Narrows():
		return buf, nil
	case v.Type.IsArray():
		return d.fitArray(buf, v, exact)
	}
	switch d.Kind {
	case DeclaredVarchar, DeclaredChar:
		return buf, d.fitText(v)
	case DeclaredNumeric:
		if isRounded(v.Bytes, int(d.Size), int(d.Scale)) {
			return buf, nil
		}
		start := len(buf)
		out, err := AppendRounded(buf, v.Bytes, int(d.Size), int(d.Scale))
		if err != nil {
			return buf, err
		}
		v.Bytes = out[start:len(out):len(out)]
		return out, nil
	case DeclaredInteger:
		return buf, d.fitInteger(v, math.MinInt32, math.MaxInt32)
	case DeclaredSmallint:
		return buf, d.fitInteger(v, math.MinInt16, math.MaxInt16)
	case DeclaredReal:
		return buf, d.fitReal(v, exact)
	case DeclaredRow:
		return d.fitRow(buf, v, exact)
	case DeclaredEnum:
		return buf, d.Enum.fit(v)
	case DeclaredGeometry:
		return d.fitGeometry(buf, v)
	case DeclaredTime:
		v.Int = RoundMicros(v.Int, int(d.Size))
	case DeclaredInterval:
		v.Interval.Micros = RoundMicros(v.Interval.Micros, int(d.Size))
	default:
		rounded := RoundTimestamp(v.Int, int(d.Size))
		if rounded < 0 && v.Int > 0 {
			return buf, TimestampRangeError(string(AppendTextValue(nil, *v)))
		}
		v.Int = rounded
	}
	return buf, nil
}

func (d Declared) fitText(v *Value) error {
	s := v.Bytes
	if d.Kind == DeclaredChar {
		for len(s) > 0 && s[len(s)-1] == ' ' {
			s = s[:len(s)-1]
		}
	}
	if len(s) > int(d.Size) && utf8.RuneCount(s) > int(d.Size) {
		end := 0
		for range d.Size {
			_, n := utf8.DecodeRune(s[end:])
			end += n
		}
		for _, c := range s[end:] {
			if c != ' ' {
				return fault.SQL(fault.Invalid, "22001", "value too long for type %s", d)
			}
		}
		s = s[:end]
	}
	v.Bytes = s
	return nil
}

func (d Declared) fitInteger(v *Value, least, most int64) error {
	if v.Int < least || v.Int > most {
		return fault.SQL(fault.Invalid, "22003", "value %d is out of range for type %s", v.Int, d)
	}
	return nil
}

func (d Declared) fitReal(v *Value, exact bool) error {
	f := float32(v.Float)
	if math.IsInf(float64(f), 0) && !math.IsInf(v.Float, 0) || f == 0 && v.Float != 0 {
		return fault.SQL(fault.Invalid, "22003", "value %s is out of range for type %s", AppendTextValue(nil, *v), d)
	}
	if !exact || float64(f) != v.Float {
		v.Float = RealValue(f)
	}
	return nil
}

// RealValue returns the value that a REAL has here: the number with the fewest digits that reads back as f.
func RealValue(f float32) float64 {
	if n := float64(f); n == math.Trunc(n) && math.Abs(n) < 1<<24 { // a smaller integer needs all of its digits
		return n
	}
	var text [32]byte
	n, _ := strconv.ParseFloat(unsafeString(strconv.AppendFloat(text[:0], float64(f), 'g', -1, 32)), 64) // it is valid
	return n
}

// fitArray fits each element.
func (d Declared) fitArray(buf []byte, v *Value, exact bool) ([]byte, error) {
	from := ElementsOf(v.Type, v.Bytes)
	to := NewColumn(from.Type, from.N)
	for i := range from.N {
		elem := from.Value(i)
		var err error
		if buf, err = d.fit(buf, &elem, exact); err != nil {
			return buf, err
		}
		to.AppendValue(elem)
	}
	start := len(buf)
	buf = AppendShaped(buf, shapeOf(v.Bytes), &to)
	v.Bytes = buf[start:len(buf):len(buf)]
	return buf, nil
}

// RoundMicros rounds a time half away from zero to so many digits of a second, 0 to 6.
func RoundMicros(v int64, digits int) int64 {
	unit := int64(1)
	for range maxSecondDigits - digits {
		unit *= 10
	}
	rest := v % unit
	v -= rest
	switch {
	case 2*rest >= unit && rest > 0:
		v += unit
	case -2*rest >= unit && rest < 0:
		v -= unit
	}
	return v
}

// RoundTimestamp is RoundMicros for a timestamp, of which PostgreSQL counts from 2000.
func RoundTimestamp(v int64, digits int) int64 {
	if IsInfinite(v) {
		return v
	}
	const epoch = 946_684_800_000_000
	return RoundMicros(v-epoch, digits) + epoch
}

// AppendRounded appends the canonical numeric t as NUMERIC(precision, scale) has it: rounded half away from zero. 22003 for one with
// too many digits before the point.
func AppendRounded(dst, t []byte, precision, scale int) ([]byte, error) {
	p := splitNumeric(t)
	switch p.sign {
	case signNaN:
		return append(dst, t...), nil
	case signInfinity, -signInfinity:
		return dst, fault.SQL(fault.Invalid, "22003", "numeric field overflow: a field with precision %d, scale %d cannot hold an infinite value", precision, scale)
	}
	start := len(dst)
	if p.sign < 0 {
		dst = append(dst, '-')
	}
	first := len(dst)
	dst = append(dst, '0') // room for what is carried
	dst = append(append(dst, p.whole...), p.frac...)
	digits := dst[first:]
	if keep := 1 + len(p.whole) + scale; keep < len(digits) { // the digits of the number times 10^scale
		up := keep > 0 && digits[keep] >= '5'
		digits = digits[:max(keep, 1)]
		for i := len(digits) - 1; up; i-- {
			if digits[i]++; digits[i] <= '9' {
				break
			}
			digits[i] = '0'
		}
	}
	dst = dst[:first+len(digits)]
	for range 1 + len(p.whole) + scale - len(digits) {
		dst = append(dst, '0')
	}
	digits = dst[first:]
	zeros := 0
	for zeros < len(digits) && digits[zeros] == '0' {
		zeros++
	}
	switch n := len(digits) - zeros; {
	case n > precision:
		return dst[:start], fault.SQL(fault.Invalid, "22003", "numeric field overflow: a value of numeric(%d,%d) must round to less than 10^%d, but the value is %s",
			precision, scale, precision-scale, excerpt.Quote(string(t)))
	case n == 0: // zero has no sign
		first = start
		dst = append(dst[:start], digits...)
		digits = dst[start:]
		zeros = len(digits)
	}
	if scale <= 0 {
		dst = append(dst[:first], digits[min(zeros, len(digits)-1):]...)
		if zeros < len(digits) {
			for range -scale {
				dst = append(dst, '0')
			}
		}
		return dst, nil
	}
	whole := len(digits) - scale // at least one digit
	skip := min(zeros, whole-1)
	dst = append(dst[:first], digits[skip:]...)
	whole -= skip
	dst = append(dst, 0)
	copy(dst[first+whole+1:], dst[first+whole:])
	dst[first+whole] = '.'
	return dst, nil
}

// isRounded reports whether AppendRounded would return a number unchanged. It may be false for such a number.
func isRounded(t []byte, precision, scale int) bool {
	point := len(t) - scale - 1
	if scale <= 0 || point < 1 || t[point] != '.' || point > precision-scale {
		return false
	}
	return t[0] >= '1' && t[0] <= '9' || t[0] == '0' && point == 1
}
