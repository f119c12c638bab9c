package dense_test

import (
	"bytes"
	"encoding/hex"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/dataflow/dense"
	"github.com/millrace/millrace/dataflow/rowtest"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
)

var types = slices.Sorted(maps.Keys(rowtest.Samples))

// randomValue prefers integers of every length, and numerics with any text, so that the encoding cannot rely on a canonical one.
func randomValue(t *testing.T, rng *rand.Rand, typ record.Type, anyText bool) record.Value {
	switch {
	case rng.IntN(4) == 0:
	case typ == record.BigInt:
		return record.Value{Type: typ, Int: int64(rng.Uint64()) >> rng.IntN(64)}
	case typ == record.Numeric && anyText:
		text := make([]byte, rng.IntN(23))
		for i := range text {
			text[i] = "00123456789"[rng.IntN(11)]
		}
		for _, mark := range []byte("..-") {
			if len(text) > 0 && rng.IntN(2) == 0 {
				text[rng.IntN(len(text))*rng.IntN(2)] = mark
			}
		}
		return record.Value{Type: typ, Bytes: text}
	}
	return rowtest.Value(t, typ, rowtest.Samples[typ][rng.IntN(len(rowtest.Samples[typ]))])
}

func rowOf(values ...record.Value) (*record.Delta, record.Schema, []int) {
	var schema record.Schema
	for _, v := range values {
		schema = append(schema, record.Field{Type: v.Type})
	}
	return rowtest.Delta(schema, []rowtest.Row{{Values: values, Weight: 1}}), schema, batch.AllColumns(len(schema))
}

func TestRowsKeepTheirValues(t *testing.T) {
	rowtest.EachSeed(t, func(t *testing.T, rng *rand.Rand) {
		for range 200 {
			values := make([]record.Value, rng.IntN(1+rng.IntN(20)))
			for c := range values {
				values[c] = randomValue(t, rng, types[rng.IntN(len(types))], true)
			}
			row, schema, all := rowOf(values...)
			encoded := dense.AppendRow([]byte("prefix"), row, all, 0)[len("prefix"):]
			got := record.NewDelta(schema, 0)
			for _, damaged := range [][]byte{append(slices.Clone(encoded), 0), encoded[:rng.IntN(max(len(encoded), 1))]} {
				if len(damaged) == len(encoded) {
					continue
				}
				err := dense.DecodeRow(damaged, got, all)
				if !errors.Is(err, fault.Of(fault.Corrupted)) || slices.ContainsFunc(got.Cols, func(c record.Column) bool { return c.N > 0 }) {
					t.Fatalf("%x in place of %x changes a column, or has the error %v", damaged, encoded, err)
				}
			}
			if err := dense.DecodeRow(encoded, got, all); err != nil || !bytes.Equal(record.AppendRow(nil, got, all, 0), record.AppendRow(nil, row, all, 0)) {
				t.Fatalf("%+v is not restored from %x (%v)", values, encoded, err)
			}
		}
	})
}

func TestKeysCompareAsTheirValues(t *testing.T) {
	rowtest.EachSeed(t, func(t *testing.T, rng *rand.Rand) {
		for _, typ := range slices.Concat(types, slices.Repeat([]record.Type{record.BigInt}, 50)) {
			var keys, ordered [2][]byte
			for i := range keys {
				v := randomValue(t, rng, typ, false)
				row, _, _ := rowOf(v)
				keys[i], ordered[i] = dense.AppendKey(nil, &row.Cols[0], 0), record.AppendOrderedValue(nil, v)
				got := record.NewColumn(typ, 0)
				rest, err := dense.DecodeKey(append(dense.AppendKeyValue(nil, v), "rest"...), &got)
				if err != nil || string(rest) != "rest" || !bytes.Equal(record.AppendOrdered(nil, &got, 0), ordered[i]) || !bytes.Equal(dense.AppendKeyValue(nil, v), keys[i]) {
					t.Fatalf("%+v is not restored from %x (%v)", v, keys[i], err)
				}
				if _, err := dense.DecodeKey(keys[i][:len(keys[i])-1], &got); typ == record.BigInt && err == nil {
					t.Fatalf("a part of %x is decoded", keys[i])
				}
			}
			if bytes.Compare(keys[0], keys[1]) != bytes.Compare(ordered[0], ordered[1]) {
				t.Fatalf("%x and %x do not compare as %x and %x", keys[0], keys[1], ordered[0], ordered[1])
			}
		}
	})
}

// Stored views depend on these bytes.
func TestFormat(t *testing.T) {
	for _, c := range []struct {
		typ            record.Type
		text, row, key string
	}{
		{record.BigInt, "0", "00", "80"},
		{record.BigInt, "-1", "01", "7f"},
		{record.BigInt, "300", "d804", "82012c"},
		{record.BigInt, "-128", "ff00ff01", "7e80"},
		{record.BigInt, "NULL", "ff01", "ff"},
		{record.Text, "ab", "026162", "0161620001"},
		{record.Numeric, "0.04", "22", ""},
		{record.Numeric, "1.00", "a206", ""},
		{record.Numeric, "-2.5", "3f19", ""},
		{record.Numeric, "NaN", "374e614e", ""},
	} {
		row, _, all := rowOf(rowtest.Value(t, c.typ, c.text))
		if got := hex.EncodeToString(dense.AppendRow(nil, row, all, 0)); got != c.row {
			t.Errorf("the row %s is %s, want %s", c.text, got, c.row)
		}
		if got := hex.EncodeToString(dense.AppendKey(nil, &row.Cols[0], 0)); c.key != "" && got != c.key {
			t.Errorf("the key %s is %s, want %s", c.text, got, c.key)
		}
	}
}
