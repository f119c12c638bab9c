package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
)

// errCannotEncode means that no record of the copy's format decodes to one of the original's rows.
var errCannotEncode = errors.New("the format of the copy cannot hold a row")

// copyRecords appends all records of the stream to the copy.
func (c *objectCopy) copyRecords(ctx context.Context) error {
	c.out.Records, c.out.Omitted, c.out.Stripped = 0, 0, 0
	convert, err := c.converter(ctx)
	if err != nil {
		return err
	}
	p, err := c.to.Producer(ctx, c.temp)
	if err != nil {
		return err
	}
	err = c.eachRecord(ctx, func(r *client.Record) error {
		value, keep, err := convert(r)
		if err != nil {
			return fmt.Errorf("partition %d, offset %d: %w", r.Partition, r.Offset, err)
		}
		if !keep {
			c.out.Omitted++
			return nil
		}
		if c.out.Records++; len(r.Headers) > 0 || r.Kafka && (!r.Timestamp.IsZero() || r.Value == nil) {
			c.out.Stripped++
		}
		return p.Send(ctx, r.Key, value, nil)
	})
	if err != nil {
		p.Abort()
		return err
	}
	return p.Close(ctx)
}

// eachRecord passes the stream's records to fn, those of one key in order. A widening moves keys to other partitions, so it reads all partitions up
// to one widening before it reads any beyond it.
func (c *objectCopy) eachRecord(ctx context.Context, fn func(*client.Record) error) error {
	info, err := c.from.Stream(ctx, c.object.Name)
	if err != nil {
		return err
	}
	ends := []uint64{math.MaxUint64}
	for _, e := range info.Stream.Topic.GetExtents() {
		ends = append(ends, e.AfterTick)
	}
	slices.Sort(ends)
	next := make([]uint64, info.Partitions)
	for _, end := range slices.Compact(ends) {
		for p := range uint32(info.Partitions) {
			for r, err := range c.from.Read(ctx, c.object.Name, client.Partitions(p), client.FromOffset(p, next[p])) {
				if err != nil {
					return err
				}
				if r.Tick > end {
					break
				}
				if err := fn(&r); err != nil {
					return err
				}
				next[p] = r.Offset + 1
			}
		}
	}
	return nil
}

// converter returns the function that gives the value of a record for the copy, or false if the copy must omit the record.
func (c *objectCopy) converter(ctx context.Context) (func(*client.Record) ([]byte, bool, error), error) {
	s := c.object.Stream
	if s.Source != nil || s.Avro != nil && len(s.Schemas) == 0 { // the copy decodes these as the original does
		return func(r *client.Record) ([]byte, bool, error) { return r.Value, true, nil }, nil
	}
	if s.Avro != nil { // a reader adds the records' schemas to the definition
		if _, err := queryText(ctx, c.from, "SELECT count(*) FROM dead_letters("+literal(quoted(s.Name))+")"); err != nil {
			return nil, err
		}
	}
	original, err := c.from.Stream(ctx, s.Name)
	if err != nil {
		return nil, err
	}
	copied, err := c.to.Stream(ctx, c.temp)
	if err != nil {
		return nil, err
	}
	from, to := streamv1.FromPublic(original.Stream), streamv1.FromPublic(copied.Stream)
	v := &recordConverter{
		envelope: formats.NewEnvelope(from), copy: to,
		// The copy's definition has none of the Avro schemas that the original's records were written with.
		sameFormat: from.Format == to.Format && s.Avro == nil,
	}
	if v.before, err = newRowReader(from); err != nil {
		return nil, err
	}
	v.after, err = newRowReader(to)
	return v.convert, err
}

// recordConverter rewrites the records that the copy would decode differently. The original decodes each record with the columns and options from
// the time of its append, but the copy has only the current ones.
type recordConverter struct {
	envelope      *formats.Envelope
	before, after *rowReader // of the original and of the copy
	copy          *streamv1.Stream
	sameFormat    bool
	encoder       *formats.Encoder // nil until a record is rewritten
}

func (v *recordConverter) convert(r *client.Record) (value []byte, keep bool, err error) {
	value = r.Value
	if r.Kafka { // only batches in Kafka's format may have envelopes
		if opened, err := v.envelope.Open(value); err == nil {
			value = opened
		}
	}
	then := formats.Meta{Tick: ids.Tick(r.Tick), TimeMicros: r.Time.UnixMicro(), Schema: r.Schema}
	now := formats.Meta{Tick: ids.Tick(time.Now().UnixMicro()), TimeMicros: then.TimeMicros, Schema: v.copy.Schema}
	want, err := v.before.read(r.Key, value, then)
	if err != nil {
		return nil, false, err
	}
	if v.sameFormat || want == nil {
		got, err := v.after.read(r.Key, value, now)
		if same := err == nil && bytes.Equal(got, want); same || want == nil {
			return value, same, nil
		}
	}
	if v.encoder == nil {
		v.encoder, err = formats.NewEncoder(v.copy)
	}
	if err == nil {
		value, err = v.encoder.Encode(nil, v.before.rows, 0)
	}
	if err != nil {
		return nil, false, fmt.Errorf("%w: %w", errCannotEncode, err)
	}
	if got, err := v.after.read(r.Key, value, now); err != nil || !bytes.Equal(got, want) {
		return nil, false, errCannotEncode
	}
	return value, true, nil
}

// rowReader decodes single records of a stream.
type rowReader struct {
	decoder *formats.Decoder
	columns []int
	batch   formats.BatchBuilder
	rows    *record.Delta // the last record's row, if it had one
	encoded []byte
}

func newRowReader(s *streamv1.Stream) (_ *rowReader, err error) {
	r := &rowReader{}
	var names []string
	for i, c := range s.Columns {
		names, r.columns = append(names, c.Name), append(r.columns, i)
	}
	if r.decoder, err = dataflow.NewDecoder(s, names); err != nil {
		return nil, err
	}
	r.rows = record.NewDelta(r.decoder.Schema(), 1)
	return r, nil
}

// read returns a record's row in a form that can be compared, or nil for a dead letter. The result is valid until the next call.
func (r *rowReader) read(key, value []byte, m formats.Meta) ([]byte, error) {
	r.batch.Reset()
	r.batch.Add(key, key != nil, value)
	r.rows.Reset()
	if err := r.decoder.Decode(r.batch.Payload(), m, r.rows, nil); err != nil || r.rows.N == 0 {
		return nil, err
	}
	r.encoded = record.AppendRow(r.encoded[:0], r.rows, r.columns, 0)
	return r.encoded, nil
}
