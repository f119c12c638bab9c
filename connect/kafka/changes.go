package kafka

import (
	"bytes"
	"encoding/binary"
	"encoding/json/jsontext"
	"errors"
	"slices"
	"strconv"

	"github.com/millrace/millrace/connect"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/debezium"
	"github.com/millrace/millrace/record/formats"
)

// changes turns a topic's records into changes of a table.
type changes struct {
	debezium *debezium.Converter // nil if the records are plain rows
	keyOf    func(value []byte) ([]byte, bool)
	payload  *formats.Envelope
	integer  bool // the primary key is one integer column
}

func newChanges(spec *connect.SourceSpec) (*changes, error) {
	def := &streamv1.Stream{Name: spec.Name, Format: formats.JSON, PrimaryKey: spec.Key, Reading: record.NewestReading()}
	def.Reading.TimeUnit, def.Reading.DateOrder = spec.Unit.String(), spec.Dates.String()
	for _, f := range spec.Columns {
		def.Columns = append(def.Columns, &millracev1.Column{Name: f.Name, Type: f.Type.String(), Declared: f.Declared.String()})
	}
	keyOf, err := formats.NewKeyExtractor(def)
	c := &changes{keyOf: keyOf, payload: formats.NewEnvelope(def)}
	if len(spec.Key) == 1 {
		at := spec.Columns.Index(spec.Key[0])
		c.integer = at >= 0 && spec.Columns[at].Type == record.BigInt
	}
	if spec.Options.Text("envelope") == "debezium" {
		c.debezium = debezium.ForTable(def)
	}
	return c, err
}

// convert rewrites a record as a row, a deletion or a dead letter. For debezium.Truncate and debezium.Ignore the record must not be sent.
func (c *changes) convert(r *connect.Record) debezium.Kind {
	if c.debezium != nil {
		return c.event(r)
	}
	if value, err := c.payload.Open(r.Value); err != nil || len(value) > 0 {
		return debezium.Upsert
	}
	if r.Value = nil; r.Key == nil {
		r.Value, r.Invalid = []byte{}, connect.ErrNoKey
	} else if key, ok := c.plainKey(r.Key); ok {
		r.Key = key
	} else {
		r.Value, r.Invalid = r.Key, errKeyFields
	}
	return debezium.Delete
}

var errKeyFields = errors.New("the key of a tombstone lacks a column of the table's primary key; name the primary key's columns as the key's fields")

// plainKey returns the row key for the key of a tombstone: a JSON object with the key's columns, a value in Kafka Connect's wrapper, a binary integer,
// or the text itself. It reports false for an object with other fields, which need not identify a row.
func (c *changes) plainKey(key []byte) ([]byte, bool) {
	if n, ok := binaryInteger(key); ok && c.integer {
		return strconv.AppendInt(nil, n, 10), true
	}
	value, err := c.payload.Open(key)
	switch {
	case err != nil || len(value) == 0:
	case value[0] == '{' && jsontext.Value(value).IsValid():
		row, ok := c.keyOf(value)
		return append([]byte{}, row...), ok
	case len(value) < len(key):
		if text, err := jsontext.AppendUnquote([]byte{}, value); err == nil {
			return text, true
		}
		return value, true
	}
	return key, true
}

// binaryInteger reads what Kafka's IntegerSerializer and LongSerializer write. A key of printable characters is taken for text.
func binaryInteger(key []byte) (int64, bool) {
	switch {
	case !slices.ContainsFunc(key, func(b byte) bool { return b < ' ' || b > '~' }):
		return 0, false
	case len(key) == 4:
		return int64(int32(binary.BigEndian.Uint32(key))), true
	case len(key) == 8:
		return int64(binary.BigEndian.Uint64(key)), true
	}
	return 0, false
}

var errNoRowKey = errors.New("the deletion has the table's primary key neither in its key nor in \"before\"; declare the upstream table's primary key")

func (c *changes) event(r *connect.Record) debezium.Kind {
	e, tombstone := debezium.Event{Kind: debezium.Delete}, len(r.Value) == 0
	if !tombstone {
		if e, r.Invalid = c.debezium.Event(r.Value); r.Invalid != nil {
			return debezium.Upsert
		}
	}
	switch e.Kind {
	case debezium.Upsert:
		r.Value, r.Unchanged = e.Row, e.Unchanged
	case debezium.Delete:
		key, err := c.deletedKey(r.Key, e.Row)
		switch {
		case err == nil:
			r.Key, r.Value = key, nil
		case tombstone: // it only repeats the preceding deletion, for log compaction
			return debezium.Ignore
		default:
			r.Invalid = err
		}
	}
	return e.Kind
}

// deletedKey returns the row key of a deletion. The record's key comes first, because the old row has arbitrary values in columns outside the replica identity.
func (c *changes) deletedKey(key, before []byte) ([]byte, error) {
	row, err := c.debezium.KeyRow(key)
	if err != nil {
		return nil, err
	}
	for _, candidate := range [][]byte{row, before} {
		if found, ok := c.keyOf(candidate); ok {
			return append([]byte{}, found...), nil
		}
	}
	if key == nil || bytes.HasPrefix(key, []byte("{")) || bytes.HasPrefix(key, []byte("Struct{")) {
		return nil, errNoRowKey
	}
	return key, nil
}
