package columnscan

import (
	"slices"

	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/columnar"
	"github.com/millrace/millrace/record/formats"
)

// Limits are the sizes at which a file is complete. It ends with the batch or transaction that reaches one of them.
type Limits struct {
	Rows  int   // records, including those that do not decode
	Bytes int64 // of the decoded rows, and half of those of the uncompressed batches
}

// Shortest returns the number of records that the end of a quiet log needs to be sealed.
func (l Limits) Shortest() int { return max(l.Rows/16, 1) }

// MaxBatchBytes bounds the uncompressed batches that a file replaces.
func (l Limits) MaxBatchBytes() int { return oversize * int(l.Bytes) }

// oversize is the factor by which the last batch or transaction may take a file beyond Limits.Bytes. Otherwise the file is Omitted.
const oversize = 4

// Batch is a batch of a log.
type Batch struct {
	formats.Meta
	Visible ids.Offset // its own first offset, or that of its transaction's commit marker
	Count   int        // offsets
	// Raw returns the records as formats.Decoder needs them.
	Raw func() ([]byte, error)
}

// Builder builds the files of one stream, one after another. It is not safe for concurrent use.
type Builder struct {
	def    *streamv1.Stream
	limits Limits
	avro   formats.AvroSource
	writer columnar.Writer

	schema  uint32 // of dec and rows
	dec     *formats.Decoder
	rows    *record.Delta
	visible record.Column
	layouts formats.RowLayouts

	file    Range
	records int
	raw     int64      // bytes of the uncompressed batches
	last    ids.Offset // where the last batch became visible
}

// NewBuilder returns a builder for a stream to which column files apply. It calls step about every millisecond while it encodes.
func NewBuilder(def *streamv1.Stream, limits Limits, avro formats.AvroSource, step func()) *Builder {
	b := &Builder{def: def, limits: limits, avro: avro, visible: record.NewColumn(record.BigInt, 0)}
	b.writer.Step = step
	b.writer.Unindexed = func(name string) bool { return name == visibleColumn || name == plan.ColOffset || name == plan.ColTick }
	return b
}

// Begin starts a file at an offset.
func (b *Builder) Begin(from ids.Offset) {
	b.file, b.records, b.raw = Range{From: from, Lowest: ^ids.Offset(0), schema: b.def.Schema}, 0, 0
	b.layouts = b.layouts[:0]
	if b.visible.Reset(); b.rows != nil {
		b.rows.Reset()
	}
}

// Add includes the next batch. It returns false if the file is complete without it, and must end where the batch becomes visible.
func (b *Builder) Add(batch *Batch) (bool, error) {
	if b.def.Log != 0 { // a stream over another one's log has one schema for all batches
		batch.Schema = b.def.Schema
	}
	// A NULL takes as much memory as a number, so the size of a batch does not bound that of its rows.
	least := int64(batch.Count) * int64(len(b.def.Columns)+len(hiddenColumns)) * 8
	switch {
	case b.records == 0:
		if err := b.useSchema(batch.Schema); err != nil {
			return false, err
		}
	case batch.Visible != b.last && (b.full() || batch.Schema != b.schema || least > b.limits.Bytes):
		return false, nil
	}
	b.records, b.last = b.records+batch.Count, batch.Visible
	if b.file.Omitted = b.file.Omitted || batch.Schema != b.schema || b.tooLarge(least); b.file.Omitted {
		return true, nil
	}
	if batch.Visible != batch.BaseOffset {
		b.file.Lowest = min(b.file.Lowest, batch.BaseOffset)
	}
	raw, err := batch.Raw()
	if err != nil {
		return false, err
	}
	b.raw += int64(len(raw))
	if err := b.dec.Decode(raw, batch.Meta, b.rows, nil); err != nil {
		return false, err
	}
	for b.visible.N < b.rows.N {
		b.visible.AppendInt(int64(batch.Visible))
	}
	b.file.Omitted = b.tooLarge(0)
	return true, nil
}

// Rows returns the number of records that have been decoded for the file.
func (b *Builder) Rows() int { return b.visible.N }

// Layouts returns those of the file's rows. They are valid until the next call of Begin.
func (b *Builder) Layouts() formats.RowLayouts { return b.layouts }

func (b *Builder) full() bool {
	return b.file.Omitted || b.records >= b.limits.Rows || b.raw >= 2*b.limits.Bytes || b.records > 0 && b.rows.Bytes() >= b.limits.Bytes
}

func (b *Builder) tooLarge(more int64) bool {
	return b.records > columnar.MaxRows || b.rows.Bytes()+more > min(oversize*b.limits.Bytes, columnar.MaxBytes/2)
}

// useSchema prepares to decode all columns of a schema.
func (b *Builder) useSchema(schema uint32) (err error) {
	if b.file.schema = schema; b.dec != nil && schema == b.schema {
		return nil
	}
	if schema != b.def.Schema && int(schema) >= len(b.def.Schemas) {
		return fault.New(fault.Unavailable, "this node has not received the new schema of stream %q yet", b.def.Name).WithReason(formats.ReasonNewSchema)
	}
	then := formats.SchemaAt(b.def, schema)
	names := []string{plan.ColOffset, plan.ColTick, plan.ColTime, plan.ColTimestamp, plan.ColArrival, plan.ColHeaders}
	if then.Key == "" {
		names = append(names, plan.ColKey)
	}
	for _, c := range then.Columns {
		names = append(names, c.Name)
	}
	if b.dec, err = dataflow.NewDecoder(then, names); err != nil {
		return err
	}
	b.dec.AvroSource, b.dec.Layouts, b.schema, b.rows = b.avro, &b.layouts, schema, record.NewDelta(b.dec.Schema(), 0)
	return nil
}

// Finish returns the file and its range, which ends at an offset. atLogEnd reports that the log has no later batch yet.
func (b *Builder) Finish(end ids.Offset, atLogEnd bool) ([]byte, Range, error) {
	r := &b.file
	r.End, r.Lowest, r.Short, r.signature = end, min(r.Lowest, end), atLogEnd && !b.full() && end-r.From < ids.Offset(b.limits.Rows), signature(b.def, r.schema)
	file, err := b.write()
	return file, *r, err
}

// Empty returns a file without rows for a stream to which column files do not apply. It can still hold the records of its range.
func Empty(def *streamv1.Stream, from, end ids.Offset, short bool) ([]byte, Range, error) {
	b := Builder{file: Range{From: from, End: end, Lowest: end, Short: short, Omitted: true, schema: def.Schema, signature: signature(def, def.Schema)}}
	file, err := b.write()
	return file, b.file, err
}

func (b *Builder) write() ([]byte, error) {
	metadata, err := b.file.encode()
	if err != nil {
		return nil, err
	}
	if b.file.Omitted || b.records == 0 {
		return b.writer.Write(nil, &record.Delta{}, metadata)
	}
	schema, rows := record.Schema{{Name: visibleColumn, Type: record.BigInt}}, &record.Delta{N: b.rows.N, Cols: []record.Column{b.visible}}
	times := b.rows.Cols[b.dec.Schema().Index(plan.ColTime)].Ints
	for i, f := range b.dec.Schema() {
		if !defaultsToTime(f.Name) || !slices.Equal(b.rows.Cols[i].Ints, times) {
			schema, rows.Cols = append(schema, f), append(rows.Cols, b.rows.Cols[i])
		}
	}
	return b.writer.Write(schema, rows, metadata)
}

// defaultsToTime reports whether a file omits a column if it equals _time, as it usually does.
func defaultsToTime(name string) bool { return name == plan.ColTimestamp || name == plan.ColArrival }
