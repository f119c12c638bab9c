package sources

import (
	"time"

	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/recordbatch"
	"github.com/millrace/millrace/internal/sourcerow"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
)

// rowDecoder decodes single records exactly as views will, so that a source knows which of its records are dead letters.
type rowDecoder struct {
	row *record.Delta // the last record, unless it was invalid or has no value in a stream

	decoder *formats.Decoder
	meta    formats.Meta
	batch   recordbatch.Builder
	invalid error
	onDead  formats.DeadFunc
}

func newRowDecoder(stream *streamv1.Stream, columns []string) (*rowDecoder, error) {
	decoder, err := dataflow.NewDecoder(stream, columns)
	if err != nil {
		return nil, err
	}
	d := &rowDecoder{decoder: decoder, row: record.NewDelta(decoder.Schema(), 1), meta: formats.Meta{Schema: stream.Schema, Kafka: true}}
	d.onDead = func(_ ids.Offset, _ []byte, _ bool, _ []byte, err error) { d.invalid = err }
	d.setTime(time.Now())
	return d, nil
}

// setTime sets the arrival time, against which event times are checked.
func (d *rowDecoder) setTime(now time.Time) {
	d.meta.Tick, d.meta.TimeMicros = ids.Tick(now.UnixMicro()), now.UnixMicro()
}

// accepts decodes a binary row if it is certainly valid.
func (d *rowDecoder) accepts(l *sourcerow.Layout, row []byte) bool {
	d.row.Reset()
	return d.decoder.DecodeSourceRow(l, row, d.row)
}

// decode returns the reason why a record is invalid, or nil.
func (d *rowDecoder) decode(key, value []byte, millis int64) error {
	d.row.Reset()
	d.batch.Reset(recordbatch.Plain(recordbatch.None))
	d.batch.Add(&recordbatch.Record{Timestamp: millis, Key: key, Value: value})
	body, err := d.batch.Body()
	if err != nil {
		return err
	}
	d.invalid = nil
	if err := d.decoder.Decode(body, d.meta, d.row, d.onDead); err != nil {
		return err
	}
	return d.invalid
}
