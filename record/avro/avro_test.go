package avro

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math/big"
	"strings"
	"testing"
	"time"

	oracle "github.com/twmb/avro"
)

func parse(t testing.TB, text string) *Type {
	t.Helper()
	if text == "" {
		return nil
	}
	out, err := Parse(text, nil)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func write(t testing.TB, schema string, v any) []byte {
	t.Helper()
	data, err := oracle.MustParse(schema).Encode(v)
	if err != nil {
		t.Fatal(err)
	}
	return data
}

func logical(kind, name string) string {
	return fmt.Sprintf(`{"type":%q,"logicalType":%q}`, kind, name)
}

func record(fields string) string { return `{"type":"record","name":"R","fields":[` + fields + `]}` }

type object = map[string]any

var values = []struct {
	schema string
	value  any
	want   string
}{
	{`"boolean"`, true, `true`},
	{`"long"`, int64(-1 << 63), `-9223372036854775808`},
	{`"float"`, float32(0.1), `0.1`},
	{`"double"`, 1e300, `1e+300`},
	{`"string"`, "é\"\n", `"é\"\n"`},
	{`"bytes"`, []byte{0, 255}, `"\\x00ff"`},
	{`["null","string"]`, nil, `null`},
	{`["null","string","long"]`, int64(7), `7`},
	{`{"type":"enum","name":"E","symbols":["A","B"]}`, "B", `"B"`},
	{`{"type":"map","values":{"type":"array","items":"int"}}`, object{"k": []any{1, 2}}, `{"k":[1,2]}`},
	{`{"type":"bytes","logicalType":"decimal","precision":9,"scale":2}`, big.NewRat(-128, 100), `-1.28`},
	{`{"type":"fixed","name":"F","size":4,"logicalType":"decimal","precision":9,"scale":3}`, big.NewRat(-5, 1000), `-0.005`},
	{`{"type":"fixed","name":"U","size":16,"logicalType":"uuid"}`, [16]byte{15: 1}, `"00000000-0000-0000-0000-000000000001"`},
	{logical("int", "date"), int32(-1), `"1969-12-31"`},
	{logical("int", "time-millis"), int32(3_600_001), `"01:00:00.001"`},
	{logical("long", "timestamp-millis"), time.UnixMilli(-1), `"1969-12-31T23:59:59.999Z"`},
	{logical("long", "local-timestamp-micros"), int64(1_500_000), `"1970-01-01T00:00:01.5"`},
	{logical("int", "timestamp-millis"), 5, `5`},
	{record(`{"name":"next","type":["null","R"]}`), object{"next": object{"next": nil}}, `{"next":{"next":null}}`},
}

// Another implementation writes each value. Encoding the decoded JSON must give the same bytes.
func TestRoundTrip(t *testing.T) {
	for _, c := range values {
		typ, data := parse(t, c.schema), write(t, c.schema, c.value)
		got, err := NewDecoder(typ, nil, nil).AppendJSON(nil, data)
		if err != nil || string(got) != c.want {
			t.Errorf("%s: got %s, %v; want %s", c.schema, got, err, c.want)
			continue
		}
		dec := json.NewDecoder(bytes.NewReader(got))
		dec.UseNumber()
		var v any
		if err := dec.Decode(&v); err != nil {
			t.Fatal(err)
		}
		if again, err := Append(nil, typ, v); err != nil || !bytes.Equal(again, data) {
			t.Errorf("%s: encoded %s as %x, %v; want %x", c.schema, got, again, err, data)
		}
		for n := range data {
			if got, err := NewDecoder(typ, nil, nil).AppendJSON(nil, data[:n]); err == nil {
				t.Errorf("%s: %d of %d bytes decode to %s", c.schema, n, len(data), got)
			}
		}
	}
}

func TestResolution(t *testing.T) {
	old := record(`{"name":"user","type":"string"}`)
	renamed := record(`{"name":"customer","type":"string","aliases":["user"]}`)
	row := func(names ...string) *Target {
		out := &Target{Form: FormRow}
		for _, name := range names {
			out.Fields = append(out.Fields, TargetField{Name: name})
		}
		return out
	}
	for _, c := range []struct {
		name, writer, reader string
		target               *Target
		value                object
		want                 string
	}{
		{"alias", old, renamed, nil, object{"user": "a"}, `{"customer":"a"}`},
		{"column with the old name", old, renamed, row("user"), object{"user": "a"}, `{"user":"a"}`},
		{"newer writer", renamed, record(`{"name":"user","type":"string","default":"x"}`), row("user"), object{"customer": "a"}, `{"user":"a"}`},
		{"newer writer without reader", renamed, "", row("USER"), object{"customer": "a"}, `{"USER":"a"}`},
		{"name before alias", record(`{"name":"a","type":"int","aliases":["b"]},{"name":"B","type":"int"}`), "", row("b"), object{"a": 1, "B": 2}, `{"b":2}`},
		{"defaults", old, record(`{"name":"n","type":"long","default":7},{"name":"b","type":"bytes","default":"ÿ"},{"name":"none","type":"int"},
			{"name":"d","type":{"type":"bytes","logicalType":"decimal","precision":4,"scale":2},"default":"\u0001"},
			{"name":"r","type":{"type":"record","name":"I","fields":[{"name":"x","type":"int","default":3}]},"default":{}}`),
			nil, object{"user": "a"}, `{"user":"a","n":7,"b":"\\xff","d":0.01,"r":{"x":3}}`},
		{"invalid defaults", old, record(`{"name":"s","type":"string","default":null},{"name":"loop","type":"R","default":{}}`), nil, object{"user": "a"}, `{"user":"a"}`},
		{"null is no reason for a default", record(`{"name":"n","type":["null","long"]}`), record(`{"name":"n","type":["long","null"],"default":7}`), nil, object{"n": nil}, `{"n":null}`},
		{"another record", old, strings.Replace(record(`{"name":"n","type":"long","default":7}`), `"R"`, `"S"`, 1), nil, object{"user": "a"}, `{"user":"a"}`},
		{"nested", record(`{"name":"l","type":{"type":"array","items":{"type":"record","name":"I","fields":[{"name":"a","type":"bytes"}]}}}`),
			record(`{"name":"l","type":["null",{"type":"array","items":{"type":"record","name":"I","fields":[{"name":"b","aliases":["a"],"type":"string"},{"name":"c","type":"int","default":1}]}}]}`),
			nil, object{"l": []any{object{"a": []byte("x")}}}, `{"l":[{"b":"x","c":1}]}`},
		{"enum default", record(`{"name":"e","type":{"type":"enum","name":"E","symbols":["A","B"]}}`),
			record(`{"name":"e","type":{"type":"enum","name":"E","symbols":["A","Z"],"default":"Z"}}`), nil, object{"e": "B"}, `{"e":"Z"}`},
	} {
		d := NewDecoder(parse(t, c.writer), parse(t, c.reader), c.target)
		d.EnumDefaults = true
		if got, err := d.AppendJSON(nil, write(t, c.writer, c.value)); err != nil || string(got) != c.want {
			t.Errorf("%s: got %s, %v; want %s", c.name, got, err, c.want)
		}
	}
}

// Values that take no bytes must not let a small record occupy a reader.
func TestWorkIsBounded(t *testing.T) {
	doubling := `"null"`
	for i := range 40 {
		second := fmt.Sprintf(`"L%d"`, i-1)
		if i == 0 {
			second = `"null"`
		}
		doubling = fmt.Sprintf(`{"type":"record","name":"L%d","fields":[{"name":"a","type":%s},{"name":"b","type":%s}]}`, i, doubling, second)
	}
	for schema, data := range map[string][]byte{doubling: nil, record(`{"name":"a","type":{"type":"array","items":"null"}}`): write(t, `"long"`, int64(1)<<62)} {
		for _, target := range []*Target{nil, {Form: FormRow}} {
			if _, err := NewDecoder(parse(t, schema), nil, target).AppendJSON(nil, data); err == nil || !strings.Contains(err.Error(), "too large") {
				t.Errorf("%.40s: %v", schema, err)
			}
		}
	}
}

func FuzzDecode(f *testing.F) {
	for i, c := range values {
		f.Add(c.schema, values[(i+1)%len(values)].schema, write(f, c.schema, c.value))
		f.Add(record(`{"name":"a","type":`+c.schema+`}`), record(`{"name":"b","type":`+c.schema+`,"default":`+c.want+`}`), write(f, c.schema, c.value))
	}
	f.Fuzz(func(t *testing.T, writer, reader string, data []byte) {
		w, err := Parse(writer, nil)
		if err != nil {
			return
		}
		r, _ := Parse(reader, nil)
		if got, err := NewDecoder(w, r, nil).AppendJSON(nil, data); err == nil && !json.Valid(got) {
			t.Fatalf("invalid JSON: %s", got)
		}
	})
}
