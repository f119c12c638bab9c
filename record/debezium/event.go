// Package debezium converts Debezium's change events into rows in Millrace's JSON format.
//
// Debezium encodes many types as numbers or base64, so a value cannot be read without knowing its type. The Kafka Connect schema in the record decides where
// there is one. Otherwise the column's declared type does, assuming Debezium's default settings. A value that cannot be converted is an error.
package debezium

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/record"
)

// Kind is the effect of an event on a table.
type Kind uint8

// The kinds of events.
const (
	Upsert Kind = iota
	Delete
	Truncate
	Ignore // an event that changes no row, such as a logical decoding message
)

// Event is a converted change event.
type Event struct {
	Kind Kind
	// Row is a JSON object. For a deletion it has only the columns of the primary key, and is nil if the event does not contain the old row.
	Row []byte
	// Unchanged names the columns for which Debezium sent its placeholder. Row omits them.
	Unchanged []string
}

// Converter converts the events of one table. It is not safe for concurrent use.
type Converter struct {
	Columns record.Schema
	Key     []string        // the primary key
	Unit    record.TimeUnit // the table's time_unit, which overrides the column's precision for records without a schema
	// Warn, if set, is called once for each column with a time whose unit is in doubt, or a decimal whose encoding is.
	Warn func(text string)

	schemas  schemaCache
	origin   string // source.connector of the latest event
	decimals decimalMode
	units    map[string]record.TimeUnit // what the values of columns without a precision have revealed
	warned   map[string]bool
}

type object map[string]json.RawMessage

// text returns a member that is a string, and otherwise "".
func (o object) text(name string) string {
	s, _ := stringOf(o[name])
	return s
}

func objectOf(raw []byte) (object, bool) {
	var o object
	return o, len(raw) > 0 && json.Unmarshal(raw, &o) == nil && o != nil
}

func stringOf(raw []byte) (string, bool) {
	var s string
	return s, len(raw) > 0 && raw[0] == '"' && json.Unmarshal(raw, &s) == nil
}

func isNull(raw []byte) bool { return len(raw) == 0 || string(raw) == "null" }

// registryHeader is the size of the prefix that serializers with a schema registry write: a zero byte and the schema's ID.
const registryHeader = 5

// open removes the wrapper of Kafka Connect's JsonConverter. members is nil if the payload is not an object.
func (c *Converter) open(data []byte) (payload []byte, members object, s *schema, err error) {
	if len(data) > registryHeader && data[0] == 0 {
		data = data[registryHeader:]
	}
	members, _ = objectOf(data)
	if len(members) != 2 || members["schema"] == nil || members["payload"] == nil || c.Columns.Index("payload") >= 0 && c.Columns.Index("schema") >= 0 && !isSchema(members["schema"]) {
		return bytes.TrimSpace(data), members, nil, nil
	}
	payload = members["payload"]
	s, err = c.schemas.parse(members["schema"])
	members, _ = objectOf(payload)
	return payload, members, s, err
}

// Event converts the value of a record. It also accepts a row that Debezium's ExtractNewRecordState transformation has flattened.
func (c *Converter) Event(value []byte) (Event, error) {
	payload, members, s, err := c.open(value)
	switch {
	case err != nil:
		return Event{}, err
	case isNull(payload):
		return Event{Kind: Delete}, nil
	case members == nil:
		return Event{}, errors.New("the record is not a Debezium change event: it is not a JSON object")
	}
	op := members.text("op")
	if op == "" || c.Columns.Index("op") >= 0 && members["before"] == nil && members["after"] == nil {
		if deleted := string(members["__deleted"]); deleted == `"true"` || deleted == "true" {
			return c.deletion(members, s), nil
		}
		return c.upsert(members, s, "u")
	}
	source, _ := objectOf(members["source"])
	c.origin = source.text("connector")
	switch op {
	case "m":
		return Event{Kind: Ignore}, nil
	case "t":
		return Event{Kind: Truncate}, nil
	case "d":
		before, _ := objectOf(members["before"])
		return c.deletion(before, s.field("before")), nil
	case "c", "u", "r":
		after, ok := objectOf(members["after"])
		if !ok {
			return Event{}, fmt.Errorf(`the change event with op %q has no object "after"`, op)
		}
		return c.upsert(after, s.field("after"), op)
	}
	return Event{}, fmt.Errorf("the change event has the unknown op %.20q", op)
}

func (c *Converter) deletion(row object, s *schema) Event {
	key, _ := c.keyRow(row, s) // the record's key may still identify the row
	return Event{Kind: Delete, Row: key}
}

func (c *Converter) upsert(row object, s *schema, op string) (Event, error) {
	var e Event
	if op != "r" { // a snapshot reads all values
		for _, name := range slices.Sorted(maps.Keys(row)) {
			if f := columnOf(c.Columns, row, name); f != nil && c.isPlaceholder(row[name], *f, s.field(name)) {
				e.Unchanged = append(e.Unchanged, f.Name)
				delete(row, name)
			}
		}
	}
	if op == "c" && len(e.Unchanged) > 0 {
		return Event{}, fmt.Errorf("column %q: Debezium sent no value for a row whose primary key changed; set REPLICA IDENTITY FULL on the upstream table, "+
			"then update the row again", e.Unchanged[0])
	}
	var err error
	e.Row, err = c.row(nil, row, c.Columns, s)
	return e, err
}

// KeyRow converts the key of a record into a JSON object with the columns of the primary key. It returns nil if the key is not an object with those columns.
func (c *Converter) KeyRow(key []byte) ([]byte, error) {
	payload, members, s, err := c.open(key)
	if err != nil {
		return nil, err
	}
	if members == nil && s != nil && len(c.Key) == 1 { // ExtractField has reduced the key to its only column
		members, s = object{c.Key[0]: payload}, &schema{fields: map[string]*schema{c.Key[0]: s}}
	}
	return c.keyRow(members, s)
}

func (c *Converter) keyRow(row object, s *schema) ([]byte, error) {
	key := object{}
	for name, value := range row {
		if f := columnOf(c.Columns, row, name); f != nil && slices.Contains(c.Key, f.Name) {
			key[name] = value
		}
	}
	if len(key) < len(c.Key) {
		return nil, nil
	}
	return c.row(nil, key, c.Columns, s)
}

// columnOf returns the column that a member of row is stored in, or nil. As in any JSON record, case matters only if a member has the column's exact name.
func columnOf(columns record.Schema, row object, name string) *record.Field {
	if i := columns.Index(name); i >= 0 {
		return &columns[i]
	}
	for i, f := range columns {
		if strings.EqualFold(f.Name, name) && row[f.Name] == nil {
			return &columns[i]
		}
	}
	return nil
}

// row appends an object whose members are converted for their columns. Members without a column stay as they are.
func (c *Converter) row(dst []byte, row object, columns record.Schema, s *schema) ([]byte, error) {
	dst = append(dst, '{')
	for i, name := range slices.Sorted(maps.Keys(row)) {
		if i > 0 {
			dst = append(dst, ',')
		}
		dst = append(appendString(dst, name), ':')
		f := columnOf(columns, row, name)
		if f == nil || c.origin == "millrace" { // Millrace's own sinks use the envelope, but not the encodings
			dst = append(dst, row[name]...)
			continue
		}
		var err error
		if dst, err = c.value(dst, row[name], *f, s.field(name), 0); err != nil {
			return nil, fmt.Errorf("column %q: %w", f.Name, err)
		}
	}
	return append(dst, '}'), nil
}

func appendString(dst []byte, s string) []byte {
	return record.AppendJSONValue(dst, record.Value{Type: record.Text, Bytes: []byte(s)})
}
