package files

import (
	"fmt"
	"math/big"
	"slices"
	"strings"

	"github.com/cockroachdb/apd/v3"
	"github.com/parquet-go/parquet-go"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/record"
)

// maxDecimal is how many digits a DECIMAL of Parquet, Spark and Iceberg has. A NUMERIC that was declared with more is text; one without a precision, as sums and
// averages are, has freeScale of them after the point, rounded.
const (
	maxDecimal = 38
	freeScale  = 10
)

// shape is how a column, a row's field or an array's element is kept in Parquet: a tree whose leaves are the file's columns. It may be NULL
// unless defined is 0.
type shape struct {
	field record.Field
	kind  shapeKind
	id    int // Iceberg's number of the field
	leaf  int // number of the first leaf
	below []*shape
	exact bool // a NUMERIC that would be rounded is refused

	// Definition and repetition levels of a value that is there: see Dremel (Melnik and others, 2010), after which Parquet is made.
	defined, repeated int
}

type shapeKind uint8

const (
	kindText   shapeKind = iota // what PostgreSQL prints
	kindJSON                    // as JSON text
	kindBool                    //
	kindInt                     // 32 bits
	kindLong                    //
	kindDouble                  //
	kindDecimal
	kindBytes
	kindDate
	kindTime // microseconds, with or without a zone
	kindList
	kindRow

	// Sinks write these types as text, which every table format supports.
	kindClock
	kindUUID
	kindDocument
)

// shapes numbers leaves and fields.
type shapes struct{ leaves, ids int }

// newShapes returns the shapes of columns. Those of Iceberg are numbered level by level: first all columns, then what is in them.
func newShapes(columns record.Schema) []*shape {
	s := &shapes{}
	out := make([]*shape, len(columns))
	for i, f := range columns {
		out[i] = s.shape(f, 0, 0)
	}
	for level := out; len(level) > 0; {
		var next []*shape
		for _, f := range level {
			s.ids++
			f.id = s.ids
			next = append(next, f.below...)
		}
		level = next
	}
	return out
}

// newSinkShapes is newShapes with a sink's options applied.
func newSinkShapes(columns record.Schema, o connect.Options) []*shape {
	out := newShapes(columns)
	for level := slices.Clone(out); len(level) > 0; level = append(level[1:], level[0].below...) {
		level[0].exact = !o.Bool("round_numeric")
	}
	return out
}

// roundingNotice names the columns whose values a sink may round.
func roundingNotice(spec connect.SinkSpec) []string {
	var unconstrained func(record.Field) bool
	unconstrained = func(f record.Field) bool {
		numeric := f.Type == record.Numeric || f.Type.IsArray() && f.Type.Elem() == record.Numeric
		return numeric && f.Declared.Kind == record.DeclaredNothing || slices.ContainsFunc(f.Declared.Fields, unconstrained)
	}
	var names []string
	for _, f := range spec.Columns {
		if unconstrained(f) {
			names = append(names, f.Name)
		}
	}
	if len(names) == 0 || !spec.Options.Bool("round_numeric") {
		return nil
	}
	return []string{fmt.Sprintf("NUMERIC without a precision is rounded to %d decimal places (%s); cast it to NUMERIC(p, s) or TEXT, or set round_numeric = false",
		freeScale, strings.Join(names, ", "))}
}

func (s *shapes) shape(f record.Field, defined, repeated int) *shape {
	if f.Type == record.Numeric && f.Declared.Kind == record.DeclaredNothing {
		f.Declared = record.Declared{Kind: record.DeclaredNumeric, Size: maxDecimal, Scale: freeScale}
	}
	out := &shape{field: f, leaf: s.leaves, defined: defined + 1, repeated: repeated, kind: kindOf(f)}
	switch out.kind {
	case kindList:
		elem := record.Field{Name: "element", Type: f.Type.Elem(), Declared: f.Declared}
		out.below = []*shape{s.shape(elem, defined+2, repeated+1)}
	case kindRow:
		for _, field := range f.Declared.Fields {
			out.below = append(out.below, s.shape(field, defined+1, repeated))
		}
	default:
		s.leaves++
	}
	return out
}

func kindOf(f record.Field) shapeKind {
	if f.Type.IsArray() {
		return kindList
	}
	switch f.Type {
	case record.Boolean:
		return kindBool
	case record.BigInt:
		if f.Declared.Kind == record.DeclaredInteger || f.Declared.Kind == record.DeclaredSmallint {
			return kindInt
		}
		return kindLong
	case record.Double:
		return kindDouble
	case record.Numeric:
		if d := f.Declared; d.Kind == record.DeclaredNumeric && d.Size > 0 && d.Size <= maxDecimal && d.Scale >= 0 && d.Scale <= d.Size {
			return kindDecimal
		}
	case record.Bytea:
		return kindBytes
	case record.Date:
		return kindDate
	case record.TimestampTZ, record.Timestamp:
		return kindTime
	case record.Row:
		// A row whose fields nobody named can't be a group of named columns.
		if n := len(f.Declared.Fields); n > 0 && !slices.ContainsFunc(f.Declared.Fields, func(f record.Field) bool { return f.Name == "" }) {
			return kindRow
		}
		return kindJSON
	}
	return kindText
}

// node returns what parquet-go makes of a shape.
func (s *shape) node() parquet.Node {
	var n parquet.Node
	switch s.kind {
	case kindBool:
		n = parquet.Leaf(parquet.BooleanType)
	case kindInt:
		n = parquet.Int(32)
	case kindLong:
		n = parquet.Int(64)
	case kindDouble:
		n = parquet.Leaf(parquet.DoubleType)
	case kindDecimal:
		n = parquet.Decimal(int(s.field.Declared.Scale), int(s.field.Declared.Size), decimalType(int(s.field.Declared.Size)))
	case kindBytes:
		n = parquet.Leaf(parquet.ByteArrayType)
	case kindDate:
		n = parquet.Date()
	case kindTime:
		n = parquet.TimestampAdjusted(parquet.Microsecond, s.field.Type == record.TimestampTZ)
	case kindClock:
		n = parquet.TimeAdjusted(parquet.Microsecond, false)
	case kindUUID:
		n = parquet.UUID()
	case kindDocument:
		n = parquet.JSON()
	case kindList:
		n = parquet.List(s.below[0].node())
	case kindRow:
		n = groupOf(s.below)
	default:
		n = parquet.String()
	}
	if s.defined > 0 {
		n = parquet.Optional(n)
	}
	return parquet.FieldID(n, s.id)
}

// leavesOf returns the leaves of shapes in the order of the file's columns.
func leavesOf(shapes []*shape) (leaves []*shape) {
	for _, s := range shapes {
		if len(s.below) == 0 {
			leaves = append(leaves, s)
		}
		leaves = append(leaves, leavesOf(s.below)...)
	}
	return leaves
}

// decimalType is what Iceberg's specification asks for: the smallest that holds the digits.
func decimalType(precision int) parquet.Type {
	switch {
	case precision <= 9:
		return parquet.Int32Type
	case precision <= 18:
		return parquet.Int64Type
	}
	return parquet.FixedLenByteArrayType(decimalBytes(precision))
}

// decimalBytes is how many bytes the greatest number of so many digits takes, with its sign.
func decimalBytes(precision int) int {
	most := new(big.Int).Exp(big.NewInt(10), big.NewInt(int64(precision)), nil)
	return (most.BitLen() + 8) / 8
}

// group is a parquet.Group in the order of its columns, not of their names.
type group struct {
	parquet.Group
	order map[string]int
}

func groupOf(below []*shape) parquet.Node {
	g := group{parquet.Group{}, map[string]int{}}
	for i, s := range below {
		g.Group[s.field.Name] = s.node()
		g.order[s.field.Name] = i
	}
	return g
}

func (g group) Fields() []parquet.Field {
	fields := slices.Clone(g.Group.Fields())
	slices.SortFunc(fields, func(a, b parquet.Field) int { return g.order[a.Name()] - g.order[b.Name()] })
	return fields
}

// put appends a value to the leaves' values, columns. repetition is the level at which it repeats: 0 for a row's first.
func (s *shape) put(columns [][]parquet.Value, v record.Value, repetition int) error {
	if v.Null {
		s.absent(columns, repetition, s.defined-1)
		return nil
	}
	switch s.kind {
	case kindList:
		return s.putList(columns, v, repetition)
	case kindRow:
		fields, err := record.RowFields(nil, v.Bytes)
		if err != nil {
			return err
		}
		for i, b := range s.below {
			field := record.Value{Null: true} // a row that was stored before the column got the field
			if i < len(fields) {
				field = fields[i]
			}
			if err := b.put(columns, field, repetition); err != nil {
				return err
			}
		}
		return nil
	}
	value, err := s.value(v)
	if err != nil {
		return err
	}
	columns[s.leaf] = append(columns[s.leaf], value.Level(repetition, s.defined, s.leaf))
	return nil
}

func (s *shape) putList(columns [][]parquet.Value, v record.Value, repetition int) error {
	if !connect.Flat(v) {
		return &unfitError{fmt.Sprintf("column %s: a multidimensional array cannot be stored as a LIST", s.field.Name)}
	}
	elems := record.NewColumn(v.Type.Elem(), 0)
	if err := record.DecodeArray(v.Bytes, &elems); err != nil {
		return err
	}
	if elems.N == 0 {
		s.absent(columns, repetition, s.defined)
	}
	for i := range elems.N {
		if err := s.below[0].put(columns, elems.Value(i), repetition); err != nil {
			return err
		}
		repetition = s.repeated + 1
	}
	return nil
}

// absent notes in all leaves below that there is nothing from a level on.
func (s *shape) absent(columns [][]parquet.Value, repetition, defined int) {
	if s.kind != kindList && s.kind != kindRow {
		columns[s.leaf] = append(columns[s.leaf], parquet.NullValue().Level(repetition, defined, s.leaf))
	}
	for _, b := range s.below {
		b.absent(columns, repetition, defined)
	}
}

// value returns a leaf's value. An *unfitError says that Parquet has none for it.
func (s *shape) value(v record.Value) (parquet.Value, error) {
	switch s.kind {
	case kindBool:
		return parquet.BooleanValue(v.Int != 0), nil
	case kindInt:
		if v.Int != int64(int32(v.Int)) {
			return parquet.Value{}, &unfitError{fmt.Sprintf("column %s: %d does not fit 32 bits", s.field.Name, v.Int)}
		}
		return parquet.Int32Value(int32(v.Int)), nil
	case kindLong, kindClock:
		return parquet.Int64Value(v.Int), nil
	case kindUUID:
		return parquet.FixedLenByteArrayValue(slices.Clone(v.Bytes)), nil
	case kindDouble:
		return parquet.DoubleValue(v.Float), nil
	case kindDecimal:
		return s.decimal(v.Bytes)
	case kindBytes:
		return parquet.ByteArrayValue(slices.Clone(v.Bytes)), nil
	case kindDate, kindTime:
		if record.IsInfinite(v.Int) {
			return parquet.Value{}, &unfitError{"column " + s.field.Name + ": Parquet cannot store an infinite time"}
		}
		if s.kind == kindDate {
			return parquet.Int32Value(int32(v.Int)), nil
		}
		return parquet.Int64Value(v.Int), nil
	case kindJSON:
		return parquet.ByteArrayValue(s.field.AppendJSON(nil, v)), nil
	}
	return parquet.ByteArrayValue(record.AppendTextValue(nil, v)), nil
}

func (s *shape) decimal(text []byte) (parquet.Value, error) {
	precision, scale := int(s.field.Declared.Size), int(s.field.Declared.Scale)
	rounded, err := record.AppendRounded(nil, text, precision, scale)
	var d apd.Decimal
	if err == nil {
		err = record.ParseNumeric(&d, rounded)
	}
	if err != nil || d.Form != apd.Finite {
		return parquet.Value{}, &unfitError{fmt.Sprintf("column %s: %s does not fit DECIMAL(%d, %d)", s.field.Name, text, precision, scale)}
	}
	var given apd.Decimal
	if s.exact && (record.ParseNumeric(&given, text) != nil || given.Cmp(&d) != 0) {
		return parquet.Value{}, &unfitError{fmt.Sprintf("column %s: %s has more than %d decimal places; cast it to NUMERIC(p, s) or TEXT", s.field.Name, text, scale)}
	}
	n := d.Coeff.MathBigInt()
	n.Mul(n, new(big.Int).Exp(big.NewInt(10), big.NewInt(int64(d.Exponent)+int64(scale)), nil))
	if d.Negative {
		n.Neg(n)
	}
	switch {
	case precision <= 9:
		return parquet.Int32Value(int32(n.Int64())), nil
	case precision <= 18:
		return parquet.Int64Value(n.Int64()), nil
	}
	return parquet.FixedLenByteArrayValue(twosComplement(n, decimalBytes(precision))), nil
}

// twosComplement writes n in so many bytes, the highest first.
func twosComplement(n *big.Int, size int) []byte {
	out := make([]byte, size)
	if n.Sign() >= 0 {
		return n.FillBytes(out)
	}
	n = new(big.Int).Add(n, new(big.Int).Lsh(big.NewInt(1), uint(8*size)))
	return n.FillBytes(out)
}
