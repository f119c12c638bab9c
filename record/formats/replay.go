package formats

import (
	"slices"

	"github.com/millrace/millrace/internal/ids"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
)

// These methods let a reader use columns that were decoded earlier, and get the same rows as from Decode.

// Stream returns the definition that the decoder was made for.
func (d *Decoder) Stream() *streamv1.Stream { return d.others.stream }

// Source says where an output column of a decoder comes from in records with some schema.
type Source struct {
	Name string       // of the column in that schema; empty if it lacks the column
	Fill record.Value // the value in that case

	Conversion *Conversion // nil if the column has the same type in that schema
}

// Sources returns the source of each output column in the records with a schema, which the decoder's stream must have.
func (d *Decoder) Sources(schema uint32) ([]Source, error) {
	s := d.others.stream
	then := SchemaAt(s, schema)
	sources := make([]Source, len(d.out))
	for k, c := range d.out {
		source := &sources[k]
		source.Name, source.Fill = d.schema[k].Name, record.Value{Type: d.schema[k].Type, Null: true}
		if c.declared < 0 || then == s {
			continue
		}
		col := s.Columns[c.declared]
		if at := slices.IndexFunc(then.Columns, func(t *millracev1.Column) bool { return t.Number == col.Number }); at >= 0 {
			source.Name, source.Conversion = then.Columns[at].Name, conversionOf(s, then.Columns[at], col, schema > s.Schema)
			continue
		}
		fill, err := fillOf(s, col, source.Fill.Type)
		if err != nil {
			return nil, err
		}
		if source.Name = ""; fill != nil && schema < s.Schema { // a later schema without the column has dropped it
			source.Fill = *fill
		}
	}
	return sources, nil
}

// Replay advances the highest event time over the rows from lo up to hi, given their event times and _tick. events is nil if the
// stream has no watermark. Unless watermarks is nil, Replay appends each row's _watermark to it. Errors as Decode.
func (d *Decoder) Replay(p ids.PartitionID, events *record.Column, ticks []int64, lo, hi int, watermarks *record.Column) error {
	if err := d.inherit(p); err != nil {
		return err
	}
	for i := lo; i < hi; i++ {
		if watermarks != nil {
			d.appendWatermark(watermarks, ids.Tick(ticks[i]))
		}
		if events != nil && !events.Null(i) {
			d.noteEventTime(events.Ints[i], ids.Tick(ticks[i]))
		}
	}
	return nil
}
