package record

import (
	"bytes"
	"encoding/json"
	"testing"
	"unicode/utf8"

	"github.com/millrace/millrace/internal/fault"
)

// schemaOf takes a schema off the front of fuzzed bytes.
func schemaOf(b []byte) (Schema, []byte) {
	if len(b) == 0 {
		return nil, nil
	}
	n := int(b[0]) % 5
	b = b[1:]
	var s Schema
	for ; n > 0 && len(b) > 0; n-- {
		s = append(s, Field{Type: AllTypes[int(b[0])%len(AllTypes)]})
		b = b[1:]
	}
	return s, b
}

// use touches every value in every way that operators do.
func use(d *Delta) {
	for i := range d.N {
		d.Weight(i)
		for k := range d.Cols {
			c := &d.Cols[k]
			AppendText(nil, c, i)
			AppendJSON(nil, c, i)
			AppendOrdered(nil, c, i)
			if !c.Null(i) {
				Compare(c.Value(i), c.Value(i))
			}
		}
		AppendRow(nil, d, indices(len(d.Cols)), i)
	}
}

func FuzzUnmarshalDelta(f *testing.F) {
	d := NewDelta(Schema{{Type: Boolean}, {Type: BigInt}, {Type: Text}, {Type: IntervalT}}, 0)
	d.Weights = []int64{}
	for i := range 3 {
		d.Cols[0].AppendBool(i == 1)
		d.Cols[1].AppendNull()
		d.Cols[2].AppendString("abc")
		d.Cols[3].AppendInterval(Interval{1, 2, 3})
		d.Weights = append(d.Weights, -1)
		d.N++
	}
	f.Add(MarshalDelta([]byte{4, 0, 1, 4, 7}, d))
	f.Add(MarshalShared([]byte{4, 0, 1, 4, 7}, d))
	f.Add([]byte{0, 1, 0, 0xff, 0xff, 0xff, 0xff, 0x07, 0, 0})
	f.Add([]byte{1, 3, 1, 1, 0xff, 0xff, 0xff, 0xff, 0x07, 1, 4, 0, 0})
	f.Fuzz(func(t *testing.T, b []byte) {
		s, src := schemaOf(b)
		d, err := UnmarshalDelta(src, s)
		if err != nil {
			if k := fault.KindOf(err); k != fault.Corrupted && k != fault.Unsupported {
				t.Fatal(err)
			}
			return
		}
		if d.N > 1<<16 && len(d.Cols) == 0 {
			return // rows without columns cost nothing, and using them takes for ever
		}
		use(d)
		again, err := UnmarshalDelta(MarshalDelta(nil, d), s)
		if err != nil || again.N != d.N {
			t.Fatalf("%x decodes, but not when encoded again: %v", src, err)
		}
	})
}

func FuzzDecodeRow(f *testing.F) {
	f.Add([]byte{3, 1, 4, 7, 0, 2, 1, 'a', 2, 4, 6})
	f.Add([]byte{1, 4, 0, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x01})
	f.Add([]byte{2, 3, 8, 1, 2, '{', '}'})
	f.Fuzz(func(t *testing.T, b []byte) {
		s, src := schemaOf(b)
		d := NewDelta(s, 0)
		cols := indices(len(s))
		if err := DecodeRow(src, d, cols); err != nil {
			if fault.KindOf(err) != fault.Corrupted {
				t.Fatal(err)
			}
			for k := range d.Cols {
				if d.Cols[k].N != 0 {
					t.Fatalf("column %d has %d values after %v", k, d.Cols[k].N, err)
				}
			}
			return
		}
		d.N = 1
		use(d)
		again := NewDelta(s, 0)
		if err := DecodeRow(AppendRow(nil, d, cols, 0), again, cols); err != nil {
			t.Fatal(err)
		}
		for k := range cols {
			if !same(d.Cols[k].Value(0), again.Cols[k].Value(0)) {
				t.Fatalf("%+v comes back as %+v", d.Cols[k].Value(0), again.Cols[k].Value(0))
			}
		}
	})
}

func FuzzDecodeOrdered(f *testing.F) {
	for i, v := range []Value{{Type: Boolean, Int: 1}, {Type: BigInt, Int: -5}, {Type: Double, Float: 1.5}, {Type: Numeric, Bytes: []byte("-12.345")}, {Type: Text, Bytes: []byte("a\x00b")},
		{Type: Bytea}, {Type: TimestampTZ, Int: 7}, {Type: IntervalT, Interval: Interval{-1, 2, 3}}, {Type: JSONB, Bytes: []byte(`{"a": [1, "x", null, true], "bb": {}}`)}} {
		f.Add(byte(i), AppendOrderedValue(nil, v))
	}
	f.Add(byte(3), []byte{1, 3, 0xff, 0xff, 2, 0})
	f.Add(byte(8), []byte{1, jsonbArray, 0xff, 0xff, 0xff, 0xff})
	f.Fuzz(func(t *testing.T, typ byte, src []byte) {
		c := columnOf(AllTypes[int(typ)%len(AllTypes)])
		rest, err := DecodeOrdered(src, c)
		if err != nil {
			if fault.KindOf(err) != fault.Corrupted || c.N != 0 || len(c.Bytes) > 0 {
				t.Fatalf("%d values, %d bytes, %v", c.N, len(c.Bytes), err)
			}
			return
		}
		if !bytes.HasSuffix(src, rest) || c.N != 1 {
			t.Fatalf("rest %x of %x, %d values", rest, src, c.N)
		}
		// What decodes is a value, and its own encoding is a fixed point.
		enc := AppendOrdered(nil, c, 0)
		again := columnOf(c.Type)
		if rest, err := DecodeOrdered(enc, again); err != nil || len(rest) > 0 || !bytes.Equal(AppendOrdered(nil, again, 0), enc) {
			t.Fatalf("%x: %s encodes as %x, which decodes as %s, %v", src, AppendText(nil, c, 0), enc, AppendText(nil, again, 0), err)
		}
	})
}

func FuzzParseText(f *testing.F) {
	for _, s := range []string{"1", "t", "1.50", "-1e-5", "NaN", "abc", `\xff00`, `\001`, "2001-01-01T00:00:00.123456789+02:30", "Jan 8, 99 BC 04:05 PM", "20010203 040506", "1 year -2 mons 03:04:05.6 ago", "P1Y2M3DT4H5M6.7S",
		"1-2", `{"a":[1,2.0,"\u00e9"]}`, "infinity", " 5 ", "99999999999999999999", "178956971 years", "0.5 c", "\xff"} {
		for typ := range AllTypes {
			f.Add(byte(typ), s)
		}
	}
	f.Fuzz(func(t *testing.T, typ byte, s string) {
		v, err := ParseText(AllTypes[int(typ)%len(AllTypes)], s)
		if err != nil {
			if k := fault.KindOf(err); (k != fault.Invalid && k != fault.Unsupported) || !utf8.ValidString(err.Error()) || sqlState(err) == "?" {
				t.Fatalf("%s %q: %v", AllTypes[int(typ)%len(AllTypes)], s, err)
			}
			return
		}
		text := string(AppendTextValue(nil, v))
		got, err := ParseText(v.Type, text)
		if err != nil || !same(v, got) {
			t.Fatalf("%s %q is %+v, prints as %q, which reads as %+v, %v", v.Type, s, v, text, got, err)
		}
		if j := AppendJSONValue(nil, v); !json.Valid(j) {
			t.Fatalf("%s %q has the JSON %s", v.Type, s, j)
		}
		// Records read the same from text.
		var r Converter
		other := Value{Type: v.Type}
		if err := r.Text(v.Type, []byte(s), &other); err != nil || !same(other, v) {
			t.Fatalf("%s %q: a record has %+v, %v", v.Type, s, other, err)
		}
	})
}
