package record

import (
	"reflect"
	"testing"
)

func TestDecodeSome(t *testing.T) {
	values := []Value{
		{Type: Boolean, Int: 1}, {Type: BigInt, Int: -1 << 40}, {Type: Text, Null: true}, {Type: Double, Float: 0.1},
		{Type: IntervalT, Interval: Interval{Months: 200, Days: -1, Micros: 1e9}}, {Type: Bytea, Bytes: make([]byte, 300)},
		{Type: BigInt, Int: 1 << 62}, {Type: Text, Bytes: []byte("short")},
	}
	var schema Schema
	var all []int
	for i, v := range values {
		schema, all = append(schema, Field{Type: v.Type}), append(all, i)
	}
	row := NewDelta(schema, 1)
	for i, v := range values {
		row.Cols[i].AppendValue(v)
	}
	stored := AppendRow(nil, row, all, 0)
	for mask := range 1 << len(values) {
		skipped, got := make([]bool, len(values)), NewDelta(schema, 1)
		for i := range skipped {
			skipped[i] = mask>>i&1 == 1
		}
		if err := DecodeSome(stored, got, all, skipped); err != nil {
			t.Fatal(err)
		}
		for i, c := range got.Cols {
			if skipped[i] != (c.N == 0) || !skipped[i] && !reflect.DeepEqual(c.Value(0), values[i]) {
				t.Errorf("skipping %v, column %d is %+v", skipped, i, c)
			}
		}
		for size := range stored {
			if DecodeSome(stored[:size], NewDelta(schema, 1), all, skipped) == nil {
				t.Fatalf("skipping %v, the first %d bytes are accepted as a row", skipped, size)
			}
		}
	}
}
