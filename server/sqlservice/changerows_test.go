package sqlservice

import (
	"bytes"
	"math"
	"testing"

	"google.golang.org/protobuf/proto"

	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record"
)

func TestRowsAreEncodedAsTheirMessages(t *testing.T) {
	values := []record.Value{
		{Type: record.Boolean}, {Type: record.Boolean, Int: 1}, {Type: record.BigInt}, {Type: record.BigInt, Int: math.MinInt64},
		{Type: record.Double}, {Type: record.Double, Float: math.NaN()}, {Type: record.TimestampTZ, Int: -1}, {Type: record.Timestamp, Int: 1},
		{Type: record.Text}, {Type: record.Text, Bytes: bytes.Repeat([]byte("é"), 9000)}, {Type: record.Numeric, Bytes: []byte("-1.50")},
		{Type: record.Bytea}, {Type: record.Bytea, Bytes: []byte{0, 255}},
	}
	d := &record.Delta{Cols: make([]record.Column, len(values)), N: 2}
	for c, v := range values {
		d.Cols[c].Type = v.Type
		d.Cols[c].AppendValue(v)
		d.Cols[c].AppendNull()
	}
	var e rowEncoder
	var got []byte
	var message millracev1.SubscribeResponse
	for i, weight := range []int64{1, -300} {
		got = e.append(got, d.Cols, i, weight)
		message.Rows = append(message.Rows, &millracev1.WeightedRow{Weight: weight, Row: rowOf(d, i)})
	}
	if want, err := proto.Marshal(&message); err != nil || !bytes.Equal(got, want) {
		t.Errorf("the encodings differ: %d and %d bytes, %v", len(got), len(want), err)
	}
}
