package mysql

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/record"
)

// change is a new version of a row, or a deletion. The changes of prepared XA transactions are stored in a table's state.
type change struct {
	Key     []byte `json:"key"`   // nil if the key cannot be represented
	Value   []byte `json:"value"` // nil for a deletion
	Invalid string `json:"invalid,omitempty"`
}

func (c change) record() connect.Record {
	switch {
	case c.Invalid != "":
		return connect.Record{Key: c.Key, Value: c.Value, Invalid: errors.New(c.Invalid)}
	case c.Value == nil:
		return connect.Record{Key: c.Key}
	}
	return connect.Record{Value: c.Value}
}

// codec encodes upstream rows as the records of one Millrace table.
type codec struct {
	cells []*cell  // one for each Millrace column
	names [][]byte // quoted for JSON
	key   []int    // indexes into cells
	texts [][]byte // scratch
}

// newCodec requires that the definition has all columns of the table.
func newCodec(s *server, name tableName, d *definition, table *connect.CapturedTable) *codec {
	c := &codec{key: table.Columns.Positions(table.Key), texts: make([][]byte, len(table.Columns))}
	for i, f := range table.Columns {
		o := d.column(f.Name)
		cell := &cell{origin: o, ordinal: d.ordinal(f.Name), to: f, key: slices.Contains(c.key, i)}
		if o.Charset != "" || o.Type == "json" || o.Labels != nil {
			cell.charset = s.charset(o.Charset)
		}
		if o.Labels != nil {
			cell.labels = &labels{server: s, table: name, column: o, learned: map[int][]byte{}, absent: map[int]bool{}}
		}
		c.cells, c.names = append(c.cells, cell), append(c.names, connect.AppendJSONText(nil, f.Name))
	}
	return c
}

// selectList returns the expressions of the cells.
func (c *codec) selectList() (list []string) {
	for _, cell := range c.cells {
		list = append(list, cell.expression())
	}
	return list
}

// selectedRow encodes the values of the cells' expressions.
func (c *codec) selectedRow(ctx context.Context, values [][]byte) (change, error) {
	return c.encode(func(i int) ([]byte, error) { return c.cells[i].selected(ctx, values[i]) })
}

// loggedRow encodes a row image.
func (c *codec) loggedRow(ctx context.Context, image []any) (change, error) {
	return c.encode(func(i int) ([]byte, error) { return c.cells[i].logged(ctx, image[c.cells[i].ordinal]) })
}

// loggedKey returns the key of a row image, or nil if the key cannot be represented. Such a row is a dead letter and not in the table.
func (c *codec) loggedKey(ctx context.Context, image []any) (key []byte, err error) {
	for _, i := range c.key {
		if c.texts[i], err = c.cells[i].logged(ctx, image[c.cells[i].ordinal]); errors.As(err, new(invalidValue)) {
			return nil, nil
		} else if err != nil {
			return nil, err
		}
	}
	return c.rowKey(), nil
}

func (c *codec) encode(text func(column int) ([]byte, error)) (row change, err error) {
	validKey, size := true, 2
	for i, cell := range c.cells {
		c.texts[i], err = text(i)
		if err == nil && cell.to.Type == record.JSONB && c.texts[i] != nil {
			c.texts[i], err = jsonbText(c.texts[i])
		}
		if err != nil && !errors.As(err, new(invalidValue)) {
			return row, err
		}
		if err != nil {
			row.Invalid, validKey = fmt.Sprintf("column %q: %v", cell.to.Name, err), validKey && !cell.key
		}
		size += len(c.names[i]) + len(c.texts[i]) + 8
	}
	if validKey {
		row.Key = c.rowKey()
	}
	row.Value = append(make([]byte, 0, size), '{')
	for i, text := range c.texts {
		if i > 0 {
			row.Value = append(row.Value, ',')
		}
		row.Value = append(append(row.Value, c.names[i]...), ':')
		switch typ := c.cells[i].to.Type; {
		case text == nil:
			row.Value = append(row.Value, "null"...)
		case row.Invalid != "":
			row.Value = appendJSONString(row.Value, bytes.ToValidUTF8(text, []byte("\uFFFD")))
		case typ == record.BigInt, typ == record.Double, typ == record.Numeric, typ == record.Boolean, typ == record.JSONB:
			row.Value = append(row.Value, text...)
		default:
			row.Value = appendJSONString(row.Value, text)
		}
	}
	row.Value = append(row.Value, '}')
	return row, nil
}

// jsonbText returns a document for copying into a record verbatim. MariaDB stores JSON as text and does not always validate it.
func jsonbText(document []byte) ([]byte, error) {
	switch trimmed := string(bytes.TrimSpace(document)); {
	case !json.Valid(document):
		return document, invalidValue("the text is not valid JSON; declare the column as TEXT")
	case trimmed == record.JSONNull: // any other spelling is an ordinary object
		return []byte("{ " + trimmed[1:]), nil
	case trimmed == "null":
		return []byte(record.JSONNull), nil
	}
	return document, nil
}

// rowKey returns the key for the texts, or nil if the table cannot hold that key. The node then rejects the row with the exact reason.
func (c *codec) rowKey() []byte {
	values := make([]record.Value, len(c.key))
	for n, i := range c.key {
		if c.texts[i] == nil {
			return nil
		}
		var err error
		if values[n], err = c.cells[i].to.Parse(string(c.texts[i])); err != nil {
			return nil
		}
		if _, err = c.cells[i].to.Declared.Fit(nil, &values[n]); err != nil {
			return nil
		}
	}
	return append([]byte{}, connect.RowKey(values)...) // the empty string is a valid key
}
