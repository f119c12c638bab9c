package changelog

import (
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/protobuf"
)

// protobufRows writes the rows of a view as protobuf messages.
type protobufRows struct {
	message *protobuf.Message
	encoder *protobuf.Encoder
	err     error             // why no row can be written, for example after a column's type has changed
	decoder *protobuf.Decoder // of the column that read is called for
}

// newProtobufRows returns nil if the view has no message.
func newProtobufRows(from Source, columns record.Schema) *protobufRows {
	if from.Message == nil {
		return nil
	}
	p := &protobufRows{}
	if p.message, p.err = from.Message(); p.message != nil {
		p.encoder, p.err = protobuf.NewEncoder(columns, p.message, nil)
	} else if p.err == nil {
		return nil
	}
	return p
}

// append is rows.appendValue.
func (p *protobufRows) append(dst []byte, row []record.Value) ([]byte, error) {
	if p.err != nil {
		return nil, p.err
	}
	if dst == nil {
		dst = []byte{} // an empty message is not a tombstone
	}
	dst, err := p.encoder.Append(dst, row)
	if err != nil {
		return nil, err
	}
	return dst, nil
}

// read returns a column of a message, unless it is NULL or cannot be decoded. All calls must name the same column.
func (p *protobufRows) read(column record.Field, value []byte) (record.Value, bool) {
	if p.decoder == nil && p.err == nil {
		p.decoder, _ = protobuf.NewDecoder([]protobuf.Column{{Field: column, Wanted: true}}, p.message, p.message, nil) // a hidden column has no field
	}
	out := []record.Value{{Type: column.Type}}
	ok := p.decoder != nil && p.decoder.Decode(value, out) == nil
	return out[0], ok && !out[0].Null
}
