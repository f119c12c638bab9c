package sqlservice

import (
	"math"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/millrace/millrace/record"
)

// Field numbers of SubscribeResponse, WeightedRow, Row and Value.
const (
	fieldRows = 3

	fieldWeight, fieldRow = 1, 2

	fieldValues = 1

	fieldBoolean, fieldBigint, fieldDouble, fieldText, fieldBytea, fieldTimestamp = 1, 2, 3, 4, 5, 6
)

// rowEncoder encodes the rows of a SubscribeResponse. As messages, they would take two allocations for each value, and be much of the garbage
// of a node with subscribers.
type rowEncoder struct{ row, value, text []byte }

// append appends an element of SubscribeResponse.rows.
func (e *rowEncoder) append(dst []byte, cols []record.Column, i int, weight int64) []byte {
	e.row = e.row[:0]
	for c := range cols {
		e.value = e.appendValue(e.value[:0], cols[c].Value(i))
		e.row = appendBytesField(e.row, fieldValues, e.value)
	}
	size := protowire.SizeTag(fieldWeight) + protowire.SizeVarint(uint64(weight)) + protowire.SizeTag(fieldRow) + protowire.SizeBytes(len(e.row))
	dst = protowire.AppendVarint(protowire.AppendTag(dst, fieldRows, protowire.BytesType), uint64(size))
	return appendBytesField(appendIntField(dst, fieldWeight, weight), fieldRow, e.row)
}

// appendValue appends the encoding of record.ToProtoValue(v).
func (e *rowEncoder) appendValue(dst []byte, v record.Value) []byte {
	if v.Null {
		return dst
	}
	switch v.Type {
	case record.Boolean:
		return appendIntField(dst, fieldBoolean, v.Int)
	case record.BigInt:
		return appendIntField(dst, fieldBigint, v.Int)
	case record.TimestampTZ:
		return appendIntField(dst, fieldTimestamp, v.Int)
	case record.Double:
		return protowire.AppendFixed64(protowire.AppendTag(dst, fieldDouble, protowire.Fixed64Type), math.Float64bits(v.Float))
	case record.Bytea:
		return appendBytesField(dst, fieldBytea, v.Bytes)
	}
	e.text = record.AppendTextValue(e.text[:0], v)
	return appendBytesField(dst, fieldText, e.text)
}

func appendIntField(dst []byte, field protowire.Number, v int64) []byte {
	return protowire.AppendVarint(protowire.AppendTag(dst, field, protowire.VarintType), uint64(v))
}

func appendBytesField(dst []byte, field protowire.Number, v []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(dst, field, protowire.BytesType), v)
}
