package formats

import (
	"cmp"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/fault"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
)

// ALTER gives a stream or table another schema. The log stays as it is: each batch bears the number of the schema that held when its
// partition's primary took it, and is read by that one for ever. So what a record is, and whether it is one, doesn't depend on who
// reads it or when, and a column that was dropped and added again doesn't find what it had before. A column has a number, by which it is
// known in all schemas.

// NewSchema returns a copy of s with a new schema version, which edit derives from the current one. A column with number 0 is new.
func NewSchema(s *streamv1.Stream, edit func(*millracev1.Schema) error) (*streamv1.Stream, error) {
	out := proto.CloneOf(s)
	if len(out.Schemas) == 0 {
		for i, c := range out.Columns {
			c.Number = uint32(i + 1)
		}
		out.Schemas = []*millracev1.Schema{{Columns: out.Columns, Checks: out.Checks, Reading: out.Reading, MaxAheadUs: out.MaxAheadUs}}
	}
	next := proto.CloneOf(&millracev1.Schema{Columns: out.Columns, Checks: out.Checks, Reading: out.Reading, MaxAheadUs: out.MaxAheadUs})
	if err := edit(next); err != nil {
		return nil, err
	}
	last := uint32(0)
	for _, old := range out.Schemas {
		for _, c := range old.Columns {
			last = max(last, c.Number)
		}
	}
	for _, c := range next.Columns {
		if c.Number == 0 {
			last++
			c.Number = last
		}
	}
	out.Columns, out.Checks, out.Reading, out.Schema = next.Columns, next.Checks, next.Reading, uint32(len(out.Schemas))
	out.MaxAheadUs = next.MaxAheadUs
	if next.Message != "" {
		if first := out.Schemas[0]; first.Message == "" {
			first.DescriptorSet, first.Message = out.DescriptorSet, out.Message
		}
		out.DescriptorSet, out.Message = next.DescriptorSet, next.Message
	}
	out.Schemas = append(out.Schemas, next)
	return out, nil
}

// SchemaAt returns s with the columns of one of its schemas. It may be s itself.
func SchemaAt(s *streamv1.Stream, schema uint32) *streamv1.Stream {
	if schema == s.Schema || int(schema) >= len(s.Schemas) {
		return s
	}
	out := proto.CloneOf(s)
	then := out.Schemas[schema]
	out.Columns, out.Checks, out.Reading, out.Schema = then.Columns, then.Checks, then.Reading, schema
	out.MaxAheadUs = then.MaxAheadUs
	for _, earlier := range out.Schemas[:schema+1] {
		if earlier.Message != "" {
			out.DescriptorSet, out.Message = earlier.DescriptorSet, earlier.Message
		}
	}
	return out
}

// SchemaAsOf returns s as a view that began at a tick reads it, whatever ALTER has changed since.
func SchemaAsOf(s *streamv1.Stream, tick uint64) *streamv1.Stream {
	for i, then := range s.Schemas {
		if i > 0 && then.CreatedTick > tick {
			return SchemaAt(s, uint32(i-1))
		}
	}
	return s
}

// addedColumn tells whether ALTER has added a column, so that records may lack it.
func addedColumn(s *streamv1.Stream, c *millracev1.Column) bool {
	return len(s.Schemas) > 0 && int(c.Number) > len(s.Schemas[0].Columns)
}

// fillOf returns what a column is in records that lack it, if it was added; nil: they all have it.
func fillOf(s *streamv1.Stream, c *millracev1.Column, t record.Type) (*record.Value, error) {
	switch {
	case !addedColumn(s, c):
		return nil, nil
	case c.Fill == nil:
		return &record.Value{Type: t, Null: true}, nil
	}
	limit, _ := record.ParseDeclared(c.Declared)
	v, err := record.Field{Type: t, Declared: limit}.Parse(*c.Fill)
	return &v, err
}

// schemas reads records by other schemas than the decoder's own.
type schemas struct {
	stream   *streamv1.Stream
	checks   Checks
	computes Computes
	others   map[uint32]*otherSchema
}

type otherSchema struct {
	dec  *Decoder
	rows *record.Delta
	at   []int          // where the wanted columns are in rows; -1: the schema lacks it
	fill []record.Value // what they are then
	from []*Conversion  // how they are converted; nil: they have the same type
}

// decodeOther is Decode for records that are read by another schema.
func (d *Decoder) decodeOther(raw []byte, m Meta, out *record.Delta, dead DeadFunc) error {
	o := d.others.others[m.Schema]
	if o == nil {
		var err error
		if o, err = d.otherSchema(m.Schema); err != nil {
			return err
		}
		if d.others.others == nil {
			d.others.others = map[uint32]*otherSchema{}
		}
		d.others.others[m.Schema] = o
	}
	o.rows.Reset()
	o.dec.AvroSource = d.AvroSource
	o.dec.HasEventTime, o.dec.MaxEventTime = d.HasEventTime, d.MaxEventTime
	err := o.dec.Decode(raw, m, o.rows, dead)
	d.HasEventTime, d.MaxEventTime = o.dec.HasEventTime, o.dec.MaxEventTime
	for k, at := range o.at {
		if o.from[k] != nil {
			err = cmp.Or(err, o.from[k].appendAll(&out.Cols[k], &o.rows.Cols[at]))
			continue
		}
		if at >= 0 {
			out.Cols[k].AppendAll(&o.rows.Cols[at])
			continue
		}
		for range o.rows.N {
			out.Cols[k].AppendValue(o.fill[k])
		}
	}
	out.N += o.rows.N
	if out.Weights != nil {
		for range o.rows.N {
			out.Weights = append(out.Weights, 1)
		}
	}
	return err
}

func (d *Decoder) otherSchema(schema uint32) (*otherSchema, error) {
	s := d.others.stream
	if int(schema) >= max(len(s.Schemas), 1) {
		return nil, fault.New(fault.Unavailable, "the schema of stream %q has changed, and this node has not received the new schema yet; retry", s.Name).WithReason(ReasonNewSchema)
	}
	sources, err := d.Sources(schema)
	if err != nil {
		return nil, err
	}
	o := &otherSchema{}
	var names []string
	for _, source := range sources {
		o.fill, o.from = append(o.fill, source.Fill), append(o.from, source.Conversion)
		if source.Name == "" {
			o.at = append(o.at, -1)
			continue
		}
		o.at = append(o.at, len(names))
		names = append(names, source.Name)
	}
	then := SchemaAt(s, schema)
	if o.dec, err = newDecoder(then, names, schemas{stream: then, checks: d.others.checks, computes: d.others.computes}); err != nil {
		return nil, err
	}
	o.dec.ahead.marks = d.ahead.marks
	o.rows = record.NewDelta(o.dec.Schema(), 0)
	return o, nil
}

// ReasonNewSchema is the reason of the error for records whose schema the decoder does not know. A decoder for the stream's newest definition can read
// them.
const ReasonNewSchema = "NEW_SCHEMA"
