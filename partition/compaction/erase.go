package compaction

import (
	"bytes"
	"slices"

	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/partition/logformat"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
)

// columnEraser encodes the records of a table again if they may contain a column that has been dropped.
type columnEraser struct {
	current uint32          // the table's schema
	stale   map[uint32]bool // the schemas that have such a column
	dec     *formats.Decoder
	enc     *formats.Encoder
	rows    *record.Delta
}

// newColumnEraser returns nil if the table has never lost a column.
func newColumnEraser(def *streamv1.Stream) (_ *columnEraser, err error) {
	e := &columnEraser{current: def.Schema, stale: map[uint32]bool{}}
	for i, schema := range def.Schemas {
		for _, was := range schema.Columns {
			if !slices.ContainsFunc(def.Columns, func(c *millracev1.Column) bool { return c.Number == was.Number }) {
				e.stale[uint32(i)] = true
			}
		}
	}
	if len(e.stale) == 0 {
		return nil, nil
	}
	var names []string
	for _, c := range def.Columns {
		names = append(names, c.Name)
	}
	if e.dec, err = dataflow.NewDecoder(def, names); err != nil {
		return nil, err
	}
	e.rows = record.NewDelta(e.dec.Schema(), 0)
	e.enc, err = formats.NewEncoder(def)
	return e, err
}

// rewrite returns the value and the schema for the copy of a record. It keeps the original unless the new value decodes to the same row, which a
// constraint that is still being validated can prevent.
func (e *columnEraser) rewrite(b *logformat.Batch, key []byte, hasKey bool, value []byte) ([]byte, uint32) {
	if !e.stale[b.Schema] {
		return value, b.Schema
	}
	row := func(value []byte, schema uint32) (encoded []byte) {
		var one formats.BatchBuilder
		one.Add(key, hasKey, value)
		e.rows.Reset()
		if err := e.dec.Decode(one.Payload(), formats.Meta{Tick: b.Tick, TimeMicros: b.TimeMicros, Schema: schema}, e.rows, nil); err != nil || e.rows.N != 1 {
			return nil
		}
		for i := range e.rows.Cols {
			encoded = append(record.AppendJSON(encoded, &e.rows.Cols[i], 0), ',')
		}
		return encoded
	}
	if was := row(value, b.Schema); was != nil {
		if erased, err := e.enc.Encode(nil, e.rows, 0); err == nil && bytes.Equal(was, row(erased, e.current)) {
			return erased, e.current
		}
	}
	return value, b.Schema
}
