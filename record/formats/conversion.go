package formats

import (
	"bytes"

	"github.com/millrace/millrace/internal/fault"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
)

// A column can get another type that holds all its values. A record keeps the type of its own schema, and is converted when it is read.

// HoldsAll reports whether every value of a column can be converted to another type, and back.
func HoldsAll(from, to record.Field) bool {
	digits := 19
	switch from.Declared.Kind {
	case record.DeclaredInteger:
		digits = 10
	case record.DeclaredSmallint:
		digits = 5
	}
	switch integer := from.Type == record.BigInt; to.Type {
	case record.Numeric:
		return integer && (!to.Declared.Narrows() || to.Declared.Scale >= 0 && int(to.Declared.Size-to.Declared.Scale) >= digits)
	case record.Double:
		return integer && (digits <= 5 || digits <= 10 && !to.Declared.Narrows())
	case record.Row, record.ArrayOf(record.Row):
		return from.Type == to.Type && to.Declared.Extends(from.Declared)
	case record.Timestamp:
		return from.Type == record.Date
	case record.Text:
		return to.Declared.Kind == record.DeclaredNothing && (integer || from.Type == record.Numeric || from.Type == record.Date || from.Type == record.UUID)
	}
	return false
}

// Conversion converts the values of a column from the type in one schema to that in another. It is not safe for concurrent use.
type Conversion struct {
	stream   string
	from, to record.Field
	narrows  bool // the reader predates the records, and its type may not hold their values
	text     []byte
}

// SameValues reports whether two versions of a column represent their values in the same way.
func SameValues(a, b *millracev1.Column) bool {
	t, _ := record.ParseType(a.Type)
	return a.Type == b.Type && (t.Elem() != record.Row || a.Declared == b.Declared)
}

// conversionOf returns nil if two versions of a column have the same type.
func conversionOf(s *streamv1.Stream, from, to *millracev1.Column, narrows bool) *Conversion {
	if SameValues(from, to) {
		return nil
	}
	field := func(c *millracev1.Column) record.Field {
		f := record.Field{Name: c.Name}
		f.Type, _ = record.ParseType(c.Type) // the decoder has checked both
		f.Declared, _ = record.ParseDeclared(c.Declared)
		return f
	}
	return &Conversion{stream: s.Name, from: field(from), to: field(to), narrows: narrows}
}

// appendAll appends a value for each one in from, also after an error.
func (c *Conversion) appendAll(to, from *record.Column) (err error) {
	for i := range from.N {
		v, ok := c.convert(from, i)
		if to.AppendValue(v); !ok && err == nil {
			err = fault.SQL(fault.Conflict, "55000", "column %q of %q has the type %s now, and a value does not fit the old type %s; "+
				"run ALTER MATERIALIZED VIEW name REBUILD for each view that still has the old type", c.from.Name, c.stream, c.from.TypeName(), c.to.TypeName())
		}
	}
	return err
}

func (c *Conversion) convert(from *record.Column, i int) (_ record.Value, ok bool) {
	null := record.Value{Type: c.to.Type, Null: true}
	if from.Null(i) {
		return null, true
	}
	if c.to.Type.Elem() == record.Row {
		return c.to.Declared.Reshape(from.Value(i)), true
	}
	c.text = record.AppendText(c.text[:0], from, i)
	if c.to.Type == record.BigInt && c.from.Type == record.Numeric && bytes.IndexByte(c.text, '.') >= 0 {
		c.text = bytes.TrimSuffix(bytes.TrimRight(c.text, "0"), []byte("."))
	}
	v, err := c.to.Parse(string(c.text))
	if err != nil || c.narrows && !c.restores(v, from.Value(i)) {
		return null, false
	}
	return v, true
}

// restores reports whether a converted value is equal to the original in the original's type.
func (c *Conversion) restores(v, original record.Value) bool {
	one := record.NewColumn(v.Type, 1)
	one.AppendValue(v)
	back, err := c.from.Parse(string(record.AppendText(nil, &one, 0)))
	return err == nil && bytes.Equal(record.AppendOrderedValue(nil, back), record.AppendOrderedValue(nil, original))
}
