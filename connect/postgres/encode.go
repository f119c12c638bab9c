package postgres

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"unicode/utf8"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/sourcerow"
	"github.com/millrace/millrace/record"
)

// encoder converts rows in PostgreSQL's text format to JSON records. Snapshots, the log and VERIFY all use it, so their values agree. It is immutable.
type encoder struct {
	columns []encodedColumn
	key     []int
	layout  *sourcerow.Layout // of the binary rows that stand for the records; nil if put writes only JSON
}

type encodedColumn struct {
	record.Field
	prefix []byte // the JSON name and a colon
	rounds bool   // the column was declared with less precision than it has upstream
}

// newEncoder requires that the layout has all columns.
func newEncoder(columns record.Schema, key []string, l *layout) *encoder {
	e := &encoder{key: columns.Positions(key)}
	for _, f := range columns {
		t := f.Type.Elem()
		// Integers and strings that do not fit are rejected by the node.
		rounds := t != record.BigInt && t != record.Text && !holds(f, l.column(f.Name).field())
		e.columns = append(e.columns, encodedColumn{Field: f, prefix: append(connect.AppendJSONText(nil, f.Name), ':'), rounds: rounds})
	}
	return e
}

// useRows makes a new encoder write binary rows where it can.
func (e *encoder) useRows(l *layout) {
	var columns []sourcerow.Column
	for _, c := range e.columns {
		if c.rounds { // each value needs a check, which costs more than its JSON
			return
		}
		columns = append(columns, sourcerow.Column{Name: c.prefix[:len(c.prefix)-1], Kind: rowKind(c.Type, l.column(c.Name).field().Type)})
	}
	e.layout = sourcerow.NewLayout(columns)
}

// rowKind returns the kind whose JSON is that of appendValue, for a column that is filled from an upstream column of type from.
func rowKind(t, from record.Type) sourcerow.Kind {
	switch {
	case t == record.Text:
		return sourcerow.Text
	case t != from:
	case t == record.Boolean:
		return sourcerow.Boolean
	case t == record.BigInt:
		return sourcerow.Integer
	case t == record.Timestamp:
		return sourcerow.Timestamp
	case t == record.TimestampTZ:
		return sourcerow.TimestampTZ
	}
	return sourcerow.JSON
}

// records is a batch of records whose values share a buffer.
type records struct {
	list   []connect.Record
	buffer []byte

	values [][]byte // of the last binary row
	json   []byte   // those of them that are JSON
}

// recordsBytes is the size at which a batch is sent.
const recordsBytes = 256 << 10

func (b *records) full() bool { return len(b.buffer)+64*len(b.list) >= recordsBytes }

func (b *records) reset() {
	clear(b.list)
	if b.list, b.buffer = b.list[:0], b.buffer[:0]; cap(b.buffer) > 4*recordsBytes {
		b.buffer, b.values, b.json = nil, nil, nil // it held a very large row
	}
}

// put appends a row, in which nil is NULL, and returns its record. The columns that unchanged names are omitted.
func (e *encoder) put(b *records, row [][]byte, unchanged []string) *connect.Record {
	if e.layout != nil && unchanged == nil && e.putRow(b, row) {
		return &b.list[len(b.list)-1]
	}
	r := connect.Record{Unchanged: unchanged}
	start := len(b.buffer)
	dst := append(b.buffer, '{')
	for i := range e.columns {
		c, text := &e.columns[i], row[i]
		if unchanged != nil && slices.Contains(unchanged, c.Name) {
			continue
		}
		if len(dst) > start+1 {
			dst = append(dst, ',')
		}
		dst = c.appendValue(append(dst, c.prefix...), text)
		if c.rounds && text != nil && !c.exact(text) {
			r.Invalid = fmt.Errorf("column %s of type %s would round the value %.100s; declare it with its upstream type", quote(c.Name), c.TypeName(), text)
		}
	}
	// If append has moved the buffer, earlier records keep referring to the old one.
	b.buffer = append(dst, '}')
	if r.Value = b.buffer[start:len(b.buffer):len(b.buffer)]; !utf8.Valid(r.Value) {
		r.Invalid = errors.New("the row contains text that is not valid UTF-8")
	}
	if r.Invalid != nil {
		r.Key = e.rowKey(row)
	}
	b.list = append(b.list, r)
	return &b.list[len(b.list)-1]
}

// putRow appends a binary row, unless that cannot reproduce the JSON record.
func (e *encoder) putRow(b *records, row [][]byte) bool {
	b.values, b.json = append(b.values[:0], row...), b.json[:0]
	for i := range e.columns {
		if start := len(b.json); e.layout.Columns[i].Kind == sourcerow.JSON && row[i] != nil {
			if b.json = e.columns[i].appendValue(b.json, row[i]); len(b.json) == start {
				return false // an empty document is invalid, and must not become NULL
			}
			b.values[i] = b.json[start:]
		}
	}
	dst, size, ok := e.layout.AppendRow(b.buffer, b.values)
	if ok {
		b.list = append(b.list, connect.Record{Value: dst[len(b.buffer):len(dst):len(dst)], Layout: e.layout, JSONBytes: size})
		b.buffer = dst
	}
	return ok
}

// remove appends the deletion of a row. A row without a valid key was a dead letter, so there is nothing to delete.
func (e *encoder) remove(b *records, row [][]byte) {
	if key := e.rowKey(row); key != nil {
		b.buffer = append(b.buffer, key...) // counts towards the batch's size
		b.list = append(b.list, connect.Record{Key: key})
	}
}

func (c *encodedColumn) appendValue(dst, text []byte) []byte {
	switch {
	case text == nil:
		return append(dst, "null"...) // an omitted column would get its default
	case c.Type == record.Boolean && string(text) == "t":
		return append(dst, "true"...)
	case c.Type == record.Boolean && string(text) == "f":
		return append(dst, "false"...)
	case c.Type == record.JSONB:
		return appendDocument(dst, text)
	case isNumeric(c.Type) && len(text) > 0 && text[len(text)-1] <= '9': // NaN and Infinity end with a letter
		return append(dst, text...)
	}
	return sourcerow.AppendString(dst, text)
}

// appendDocument appends a json or jsonb value.
func appendDocument(dst, text []byte) []byte {
	switch text = bytes.TrimSpace(text); string(text) {
	case "null":
		return append(dst, record.JSONNull...)
	case record.JSONNull: // a space keeps the object from being read as null
		return append(append(dst, "{ "...), text[1:]...)
	}
	return append(dst, text...)
}

// exact reports whether the column stores a value without rounding it. The node rejects a value that is out of range, with a better message.
func (c *encodedColumn) exact(text []byte) bool {
	given, err := c.Parse(string(text))
	stored := given
	if err == nil {
		_, err = c.Declared.Fit(nil, &stored)
	}
	if err == nil && c.Type == record.Double {
		given, _ = record.ParseText(record.Numeric, string(text))
		stored, err = record.ParseText(record.Numeric, string(record.AppendTextValue(nil, stored)))
	}
	return err != nil || bytes.Equal(connect.RowKey([]record.Value{given}), connect.RowKey([]record.Value{stored}))
}

// rowKey returns the record key of a row, or nil if the table cannot store the row's key.
func (e *encoder) rowKey(row [][]byte) []byte {
	values := make([]record.Value, len(e.key))
	for i, k := range e.key {
		c := &e.columns[k]
		if row[k] == nil || c.rounds && !c.exact(row[k]) {
			return nil
		}
		var err error
		if values[i], err = c.Parse(string(row[k])); err == nil {
			_, err = c.Declared.Fit(nil, &values[i])
		}
		if err != nil {
			return nil
		}
	}
	return record.AppendKey([]byte{}, values) // the key of an empty string is empty, but not nil
}

// selectList returns the columns for a SELECT.
func (e *encoder) selectList() string {
	names := make([]string, len(e.columns))
	for i, c := range e.columns {
		names[i] = c.Name
	}
	return quoteAll(names, ", ")
}
