package postgres

import (
	"bytes"
	"fmt"
	"testing"
)

// rowEncoders returns an encoder that writes JSON and one that writes binary rows, for a table with a key and one column of each kind.
func rowEncoders(t testing.TB) (json, binary *encoder) {
	declared := columns(t, `id bigint, b boolean, n bigint, "é\ text, ts timestamp, tz timestamptz, d numeric, j jsonb, converted bigint`)
	upstream := &layout{}
	for i, typ := range []string{"bigint", "boolean", "integer", "text", "timestamp without time zone", "timestamp with time zone", "numeric", "jsonb", "text"} {
		upstream.Columns = append(upstream.Columns, attribute{Name: declared[i].Name, Type: typ})
	}
	json, binary = newEncoder(declared, []string{"id"}, upstream), newEncoder(declared, []string{"id"}, upstream)
	binary.useRows(upstream)
	return json, binary
}

// sameRecord checks that a row with one value gives the same record in both forms, and reports whether the binary form was used.
func sameRecord(t *testing.T, json, binary *encoder, column int, text []byte) bool {
	row := make([][]byte, len(json.columns))
	row[0] = []byte("1")
	row[column] = text
	want, got := json.put(&records{}, row, nil), binary.put(&records{}, row, nil)
	value := got.Value
	if got.Layout != nil {
		var err error
		if value, err = got.Layout.AppendJSON(nil, got.Value); err != nil || len(value) != got.JSONBytes {
			t.Fatalf("%q is restored as %q, %v, but was counted as %d bytes", text, value, err, got.JSONBytes)
		}
	}
	if !bytes.Equal(value, want.Value) || !bytes.Equal(got.Key, want.Key) || fmt.Sprint(got.Invalid) != fmt.Sprint(want.Invalid) {
		t.Fatalf("%q in column %d gives %q, %v; want %q, %v", text, column, value, got.Invalid, want.Value, want.Invalid)
	}
	return got.Layout != nil
}

// rowTexts has, by column, texts that become binary rows and texts that must stay JSON.
var rowTexts = map[int]struct{ binary, json []string }{
	1: {[]string{"t", "f"}, []string{"true", ""}},
	2: {[]string{"0", "-1", "9223372036854775807"}, []string{"-9223372036854775808", "9223372036854775808", "-0", "01", "+1", ""}},
	3: {[]string{"", "plain and long enough", "a\"\\\n\x01\x7f", "größer €𝄞"}, []string{"\xff", "a\x00"}},
	4: {
		[]string{"2026-01-02 03:04:05", "1969-12-31 23:59:59.999999", "0001-01-01 00:00:00.1", "9999-12-31 23:59:59.00001", "2024-02-29 00:00:00"},
		[]string{"infinity", "10000-01-01 00:00:00", "0001-01-01 00:00:00 BC", "2026-02-29 00:00:00", "2026-01-02 03:04:05.10", "2026-01-02 24:00:00"},
	},
	5: {[]string{"2026-01-02 03:04:05.6+00"}, []string{"2026-01-02 03:04:05+01", "2026-01-02 03:04:05", "-infinity"}},
	6: {[]string{"1.50", "NaN"}, nil},
	7: {[]string{`{"a": [1, null]}`, "null"}, []string{"\"\xff\"", "", " "}},
	8: {[]string{"007", "x"}, nil},
}

func TestBinaryRowsRestoreTheJSON(t *testing.T) {
	json, binary := rowEncoders(t)
	for column, texts := range rowTexts {
		for _, text := range texts.binary {
			if !sameRecord(t, json, binary, column, []byte(text)) {
				t.Errorf("%q in column %d is not binary", text, column)
			}
		}
		for _, text := range texts.json {
			if sameRecord(t, json, binary, column, []byte(text)) {
				t.Errorf("%q in column %d is binary", text, column)
			}
		}
	}
}

func FuzzBinaryRow(f *testing.F) {
	for column, texts := range rowTexts {
		f.Add(uint8(column), []byte(texts.binary[0]))
	}
	json, binary := rowEncoders(f)
	f.Fuzz(func(t *testing.T, column uint8, text []byte) {
		sameRecord(t, json, binary, int(column)%len(json.columns), text)
		if restored, _ := binary.layout.AppendJSON(nil, text); len(restored) > 200+6*len(text) { // text as a damaged row
			t.Errorf("%q is restored as %d bytes", text, len(restored))
		}
	})
}
