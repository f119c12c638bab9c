package postgres

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/sourcerow"
	"github.com/millrace/millrace/record"
)

func TestParsePosition(t *testing.T) {
	for text, partial := range map[string]bool{"16/B374D848": false, "16/B374D848 (snapshot)": true, `{"At":97500059720,"Parts":[{"to":["7"],"at":97500059720}],"Whole":false}`: true} {
		if p, err := parsePosition(text); err != nil || p.At.String() != "16/B374D848" || p.partial != partial {
			t.Errorf("%s: got %+v, %v", text, p, err)
		}
	}
	for _, text := range []string{"x", "{", "{}", "5", "1/2/3", "100000000/0"} {
		if _, err := parsePosition(text); err == nil {
			t.Errorf("%q was accepted", text)
		}
	}
}

func TestField(t *testing.T) {
	for typ, want := range map[string]string{
		"integer": "integer", "bigint": "bigint", "numeric": "numeric", "numeric(10,2)": "numeric(10,2)", "character varying(5)": "character varying(5)", "real": "real",
		"timestamp without time zone": "timestamp", "timestamp(3) without time zone": "timestamp(3)", "timestamp with time zone": "timestamptz", "timestamp(0) with time zone": "timestamptz(0)",
		"time without time zone": "time", "time with time zone": "text", "interval day to second(3)": "interval", "json": "jsonb", "inet": "text", "public.mood": "text", "record": "text",
		"smallint[]": "smallint[]", "public.mood[]": "text[]", "timestamp with time zone[]": "timestamptz[]", "uuid": "uuid", "bytea": "bytea",
		"int2vector": "text", "regclass": "text", "oid": "bigint", "box[]": "text",
	} {
		a := attribute{Type: typ, Array: typ != "box[]"}
		if got := a.field().TypeName(); got != want {
			t.Errorf("%s is %s, want %s", typ, got, want)
		}
	}
}

// A Relation message may be older than the layout. It must never assign a value to another column.
func TestBind(t *testing.T) {
	l := &layout{Columns: []attribute{{Name: "id", Captured: true}, {Name: "skipped"}, {Name: "a", Captured: true}, {Name: "made", Generated: true},
		{Name: "x", Captured: true, Added: true}, {Name: "y", Captured: true, Added: true}}}
	for message, want := range map[string]string{
		"id skipped a x y": "[0 2 3 4]", "id skipped a made x y": "[0 2 4 5]", "id skipped a": "[0 2 -1 -1]", "id skipped a x": "[0 2 3 -1]", "id other a x y": "[0 2 3 4]",
		"id skipped": "[]", "a skipped id x y": "[]", "id skipped a y": "[]", "id skipped a renamed": "[]", "id skipped a y x": "[]",
	} {
		rel := &relation{}
		for name := range strings.FieldsSeq(message) {
			rel.columns = append(rel.columns, relationColumn{name: name})
		}
		if got := fmt.Sprint(l.bind(rel, columns(t, "id text, a text, x text, y text"))); got != want {
			t.Errorf("%s: got %s, want %s", message, got, want)
		}
	}
}

func FuzzMessage(f *testing.F) {
	header := "w" + strings.Repeat("\x00", 24)
	for _, seed := range []string{"k12345678", "B12345678123456781234", "R1234s\x00t\x00d\x00\x01\x01c\x0012341234", "U1234K\x00\x01nN\x00\x02ut\x00\x00\x00\x01x", "T\x00\x00\x00\x01\x001234"} {
		f.Add([]byte(header + seed))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		var m message
		if m.parse(data) == nil && len(m.old)+len(m.new)+len(m.truncated) > len(data) {
			t.Errorf("%q has more values than bytes", data)
		}
	})
}

func FuzzAppendString(f *testing.F) {
	f.Add("a\"\\\n\x01é")
	f.Fuzz(func(t *testing.T, text string) {
		var back string
		if err := json.Unmarshal(sourcerow.AppendString(nil, []byte(text)), &back); utf8.ValidString(text) && (err != nil || back != text) {
			t.Errorf("%q is read back as %q, %v", text, back, err)
		}
	})
}

func TestAppendCopy(t *testing.T) {
	s := columns(t, "t text, j text[], n bigint, y bytea")
	there, gone := changeOf(t, s, "a\tb\\\n\r", `{a,NULL}`, "-5", `\x00`), changeOf(t, s, "-", `\N`)
	got := string(appendCopy(nil, []connect.Change{there, gone}, s, []bool{false, true, false, false}, true))
	if want := "a\\tb\\\\\\n\\r\t[\"a\",null]\t-5\t\\\\x00\tf\n\\\\N\t\\N\t\\N\t\\N\tt\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestColumnTakes(t *testing.T) {
	for _, test := range []struct {
		column column
		yes    []record.Type
		no     []record.Type
	}{
		{column{base: "int4", category: 'N'}, []record.Type{record.BigInt, record.Numeric, record.Text}, []record.Type{record.Boolean, record.Date, record.ArrayOf(record.BigInt)}},
		{column{base: "timestamp", category: 'D'}, []record.Type{record.TimestampTZ, record.Date}, []record.Type{record.Time, record.BigInt}},
		{column{base: "mood", category: 'E'}, []record.Type{record.Text}, []record.Type{record.BigInt, record.JSONB}},
		{column{base: "jsonb", category: 'U'}, []record.Type{record.JSONB, record.Row, record.BigInt, record.ArrayOf(record.Text)}, nil},
		{column{base: "_text", category: 'A'}, []record.Type{record.ArrayOf(record.BigInt)}, []record.Type{record.BigInt}},
		{column{base: "bytea", category: 'U'}, []record.Type{record.Bytea}, []record.Type{record.Text, record.UUID}},
		{column{base: "text", category: 'S'}, record.Types(), nil},
	} {
		for _, typ := range test.yes {
			if !test.column.takes(typ) {
				t.Errorf("%s doesn't take %s", test.column.base, typ)
			}
		}
		for _, typ := range test.no {
			if test.column.takes(typ) {
				t.Errorf("%s takes %s", test.column.base, typ)
			}
		}
	}
}
