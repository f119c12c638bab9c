package connect

import (
	"fmt"
	"strconv"

	"github.com/millrace/millrace/record"
)

// SinkOptions are those that every sink has; the node acts on them.
var SinkOptions = []Option{
	{Name: "key", Aliases: []string{"primary_key"}, Kind: List, Help: "the columns that identify a row in the target; by default, the view's key"},
	{Name: "commit", Kind: Duration, Default: "1s", Help: "how often changes are written to the target"},
	{Name: "snapshot", Kind: Bool, Default: "true", Help: "whether the existing rows are written first"},
	{Name: "on_error", Choices: []string{"dead_letter", "stop"}, Default: "dead_letter", Help: "what to do with a row that the target rejects"},
}

// MessageOptions are those of sinks that send messages.
var MessageOptions = []Option{
	{Name: "envelope", Choices: []string{"upsert", "changes", "debezium"}, Default: "upsert", Help: "upsert: writes the row, or an empty message if the row was deleted"},
}

// Message is a change for systems that carry messages.
type Message struct {
	ID      string // the same whenever the change is sent again
	Key     []byte // of the row, as text; nil: it has none
	Value   []byte // nil: the row has gone
	Headers []Header
}

// Encoder makes messages of a sink's changes.
type Encoder struct {
	spec     SinkSpec
	envelope string
}

// NewEncoder returns the encoder of a sink whose connector has MessageOptions.
func NewEncoder(spec SinkSpec) *Encoder { return &Encoder{spec, spec.Options.Text("envelope")} }

// Encode makes the message of a change. It is the caller's.
func (e *Encoder) Encode(c *Change) Message {
	m := e.WithoutValue(c)
	switch {
	case e.envelope == "debezium":
		m.Value = e.debezium(c)
	case e.envelope == "changes":
		m.Value = e.change(c)
	case !c.Delete:
		m.Value = AppendJSON(nil, e.spec.Columns, c.Row)
	}
	return m
}

// WithoutValue is Encode for a caller that writes the value itself, or needs none.
func (e *Encoder) WithoutValue(c *Change) Message {
	m := Message{
		ID:      e.spec.ID + "/" + strconv.FormatUint(c.Tick, 10) + "/" + strconv.FormatUint(c.Number, 10),
		Headers: []Header{{"tick", strconv.AppendUint(nil, c.Tick, 10)}},
	}
	if len(e.spec.Key) > 0 {
		m.Key = e.key(c.Row)
	}
	return m
}

// key returns the key of a row, which is never nil. A NULL that could be taken for the empty text, or for no key at all, is written as in a view's topic:
// the key is then a JSON array with null in it.
func (e *Encoder) key(row []record.Value) []byte {
	values, ambiguous := make([]record.Value, len(e.spec.Key)), false
	for i, col := range e.spec.Key {
		values[i] = row[col]
		if row[col].Null {
			ambiguous = ambiguous || len(values) == 1 || e.spec.Columns[col].Type == record.Text
			values[i] = record.Value{Type: record.Text, Null: true}
		}
	}
	if !ambiguous {
		return record.AppendKey([]byte{}, values)
	}
	out := []byte{'['}
	for i, v := range values {
		if i > 0 {
			out = append(out, ',')
		}
		if v.Null {
			out = append(out, "null"...)
		} else {
			out = AppendJSONText(out, string(RowKey(values[i:i+1])))
		}
	}
	return append(out, ']')
}

// change is {"op": "upsert", "tick": 1, "row": {...}}, or "delete" with the key's columns.
func (e *Encoder) change(c *Change) []byte {
	op := "upsert"
	if c.Delete {
		op = "delete"
	}
	out := fmt.Appendf(nil, `{"op":"%s","tick":%d,"row":`, op, c.Tick)
	return append(e.row(out, c), '}')
}

// debezium is the envelope of Debezium's JSON without a schema. What a row was before isn't known, but for its key.
func (e *Encoder) debezium(c *Change) []byte {
	var out []byte
	if c.Delete {
		out = append(e.row([]byte(`{"before":`), c), `,"after":null,"op":"d"`...)
	} else {
		out = append(e.row([]byte(`{"before":null,"after":`), c), `,"op":"u"`...)
	}
	out = append(out, `,"source":{"connector":"millrace","name":`...)
	return fmt.Appendf(AppendJSONText(out, e.spec.Name), `,"tick":%d},"ts_ms":%d}`, c.Tick, c.Tick/1000)
}

// row appends the row, of one that has gone the columns of its key.
func (e *Encoder) row(dst []byte, c *Change) []byte {
	if !c.Delete {
		return AppendJSON(dst, e.spec.Columns, c.Row)
	}
	columns, row := make(record.Schema, len(e.spec.Key)), make([]record.Value, len(e.spec.Key))
	for i, col := range e.spec.Key {
		columns[i], row[i] = e.spec.Columns[col], c.Row[col]
	}
	return AppendJSON(dst, columns, row)
}
