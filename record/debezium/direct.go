package debezium

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
)

// markers are the texts of which a record contains at least one if CheckDirect rejects it. Most records are passed without being parsed.
var markers = [][]byte{
	[]byte(placeholder), []byte(placeholderBase64), []byte(placeholderHex), []byte(placeholderUUID), []byte("[95,95,100,"), []byte("[95.0,95.0,100.0,"),
	[]byte(`"payload"`),
}

// ForTable returns a converter for a table's definition, which CREATE and ALTER have validated.
func ForTable(table *streamv1.Stream) *Converter {
	c := &Converter{Key: table.PrimaryKey}
	c.Unit, _ = record.ParseTimeUnit(table.Reading.GetTimeUnit())
	for _, column := range table.Columns {
		f := record.Field{Name: column.Name}
		f.Type, _ = record.ParseType(column.Type)
		f.Declared, _ = record.ParseDeclared(column.Declared)
		c.Columns = append(c.Columns, f)
	}
	return c
}

// CheckDirect examines a row that a producer writes directly into a table's topic, where it is stored without conversion. It returns an error if the row would
// silently get a wrong value: Debezium's placeholder, or an encoding that the record's schema declares and the table would misread.
func (c *Converter) CheckDirect(value []byte) error {
	if !slices.ContainsFunc(markers, func(m []byte) bool { return bytes.Contains(value, m) }) {
		return nil
	}
	_, row, s, err := c.open(value)
	if err != nil {
		return nil //nolint:nilerr // the table ignores the schema
	}
	for _, name := range slices.Sorted(maps.Keys(row)) {
		f := columnOf(c.Columns, row, name)
		switch {
		case f == nil || isNull(row[name]):
		case c.isPlaceholder(row[name], *f, s.field(name)):
			return fmt.Errorf("column %q has Debezium's placeholder for an unchanged value; add the post processor "+
				"io.debezium.processors.reselect.ReselectColumnsPostProcessor to the Debezium connector", f.Name)
		case c.misreads(row[name], *f, s.field(name)):
			return fmt.Errorf("column %q is in an encoding of Kafka Connect that a table's topic does not convert; write the change events to an ordinary topic, "+
				"and read it with a table that has connector = 'kafka' and envelope = 'debezium'", f.Name)
		}
	}
	return nil
}

func (c *Converter) misreads(raw []byte, f record.Field, s *schema) bool {
	if s.items() != nil && f.Type.IsArray() {
		s, f.Type = s.Items, f.Type.Elem()
	}
	if s == nil {
		return false
	}
	if s.Type == "bytes" && bytes.IndexByte(raw, '"') >= 0 {
		return f.Type == record.Bytea || f.Type == record.Numeric
	}
	if e, ok := encodings[s.Name]; ok && (f.Type.IsInstant() || f.Type == record.Date) {
		n, notInteger := strconv.ParseInt(string(raw), 10, 64)
		meant, valid := e.value(n)
		read, dead := record.Reading{Unit: c.Unit}.Parse(record.Field{Type: e.typ}, string(raw))
		return notInteger == nil && valid && dead == nil && read.Int != meant.Int
	}
	return s.Name == "io.debezium.data.Json" && f.Type == record.JSONB
}
