package formats

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/prototest"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
)

func TestRowJSON(t *testing.T) {
	declaration, ok := record.ParseDeclared(`struct<a bigint,"B c" struct<x numeric(5,1)[],y timestamptz>[]>`)
	if !ok {
		t.Fatal("the declaration is invalid")
	}
	f := record.Field{Name: "r", Type: record.Row, Declared: declaration}
	format := newJSONFormat([]declared{{Field: f, need: needValue}}, nil)
	for _, c := range []struct{ in, out string }{
		{`{"a":1,"B c":[{"x":[1.5,null],"y":"2026-01-01T00:00:00Z"},null,{}]}`, `{"a":1,"B c":[{"x":[1.5,null],"y":"2026-01-01T00:00:00.000000Z"},null,{"x":null,"y":null}]}`},
		{`{"other":{"a":5},"\u0061":2,"a":3}`, `{"a":3,"B c":null}`},
		{`"(7,\"{\"\"({1.25},)\"\"}\")"`, `{"a":7,"B c":[{"x":[1.3],"y":null}]}`},
		{`{"a":"x"}`, ""},
		{`[1]`, ""},
		{`{"B c":{}}`, ""},
	} {
		values := []record.Value{{Type: record.Row}}
		err := format.read([]byte(`{"r":`+c.in+`}`), values)
		if err != nil {
			if c.out != "" || fault.KindOf(err) != fault.Invalid {
				t.Errorf("%s: %v", c.in, err)
			}
			continue
		}
		if got := string(f.AppendJSON(nil, values[0])); got != c.out {
			t.Errorf("%s reads as %s, not %s", c.in, got, c.out)
		}
	}
}

// Only a message of protobuf can be a row.
func TestRowProtobuf(t *testing.T) {
	set := prototest.Compile(t, `syntax = "proto3"; package test; message M { Inner r = 1; string s = 2; } message Inner { int64 a = 1; }`)
	for name, fits := range map[string]bool{"r": true, "s": false} {
		s := &streamv1.Stream{Name: "s", Format: Protobuf, DescriptorSet: set, Message: "test.M",
			Columns: []*millracev1.Column{{Name: name, Type: "record", Declared: "struct<a bigint>"}}}
		if _, err := NewDecoder(s, nil); (err == nil) != fits || !fits && !strings.Contains(err.Error(), "does not match field test.M.s") {
			t.Errorf("column %s: %v", name, err)
		}
	}
}
