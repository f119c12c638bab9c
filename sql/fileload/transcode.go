package fileload

import (
	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
)

// Transcoder converts records from one format to another, column by column.
type Transcoder struct {
	schema uint32 // of the records
	to     string // the format
	dec    *formats.Decoder
	enc    *formats.Encoder
	batch  formats.BatchBuilder
	row    *record.Delta
	out    []byte
}

// newTranscoderTo returns a Transcoder from a format to that of a stream.
func newTranscoderTo(def *streamv1.Stream, from string) (*Transcoder, error) {
	twin := proto.Clone(def).(*streamv1.Stream)
	twin.Format, twin.DescriptorSet, twin.Message = from, nil, ""
	t, err := NewTranscoder(twin, def)
	if err == nil {
		t.enc.UnsetNulls()
	}
	return t, err
}

// NewTranscoder returns a Transcoder between two definitions with the same columns.
func NewTranscoder(from, to *streamv1.Stream) (*Transcoder, error) {
	columns := make([]string, len(from.Columns))
	for i, c := range from.Columns {
		columns[i] = c.Name
	}
	dec, err := formats.NewDecoder(from, columns)
	if err != nil {
		return nil, err
	}
	enc, err := formats.NewEncoder(to)
	if err != nil {
		return nil, err
	}
	return &Transcoder{to: to.Format, schema: from.Schema, dec: dec, enc: enc, row: record.NewDelta(dec.Schema(), 1)}, nil
}

// Convert returns a record that is valid until the next call, or a *datafile.LineError if the record cannot be converted.
func (t *Transcoder) Convert(value []byte) ([]byte, error) {
	t.batch.Reset()
	t.batch.Add(nil, false, value)
	t.row.Reset()
	var bad error
	err := t.dec.Decode(t.batch.Payload(), formats.Meta{Schema: t.schema}, t.row, func(_ ids.Offset, _ []byte, _ bool, _ []byte, err error) { bad = err })
	if err != nil {
		return nil, err
	}
	if bad != nil {
		return nil, badLine("cannot be converted to %s: %s", t.to, bad)
	}
	if t.out, err = t.enc.Encode(t.out[:0], t.row, 0); err != nil {
		return nil, badLine("cannot be converted to %s: %s", t.to, err)
	}
	return t.out, nil
}
