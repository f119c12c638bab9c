package record

import (
	"bytes"
	"testing"
	"unicode/utf8"

	"github.com/millrace/millrace/internal/fault"
)

func rowColumn(t testing.TB, declared string) Field {
	d, ok := ParseDeclared(declared)
	if !ok || d.String() != declared {
		t.Fatalf("%s is read as %s, %v", declared, d, ok)
	}
	return Field{Name: "r", Type: d.Kind.Type(), Declared: d}
}

// What PostgreSQL 15 reads and prints for a type (a bigint, b text, c varchar(3)).
func TestRowText(t *testing.T) {
	f := rowColumn(t, "struct<a bigint,b text,c character varying(3)>")
	for _, c := range []struct{ in, out, state string }{
		{`(1,"a b",)`, `(1,"a b",)`, ""},
		{`( 1 , x ,y)`, `(1," x ",y)`, ""},
		{`(1,a"b c"d,)`, `(1,"ab cd",)`, ""},
		{`(1,(,"")`, `(1,"(","")`, ""},
		{` (1,"a""b\\c\,",3) `, `(1,"a""b\\c,",3)`, ""},
		{`(,,)`, `(,,)`, ""},
		{`(1,abcdef,abc   )`, `(1,abcdef,abc)`, ""},
		{`(1,abcdef,abcd)`, "", "22001"},
		{`(x,,)`, "", "22P02"},
		{`(1,2)`, "", "22P02"},
		{`(1,2,3,4)`, "", "22P02"},
		{`(1,2,3) x`, "", "22P02"},
		{`(1,2,3`, "", "22P02"},
		{`(1,"2,3)`, "", "22P02"},
		{`1,2,3)`, "", "22P02"},
		{``, "", "22P02"},
	} {
		v, err := f.Parse(c.in)
		if err != nil {
			if sqlState(err) != c.state {
				t.Errorf("%s: %v", c.in, err)
			}
			continue
		}
		if got := string(AppendTextValue(nil, v)); got != c.out || c.state != "" {
			t.Errorf("%s prints as %s, not %s", c.in, got, c.out)
		}
	}
	if _, err := ParseText(Row, "(1)"); sqlState(err) != "0A000" {
		t.Errorf("a row of unknown fields: %v", err)
	}
}

func FuzzRowFields(f *testing.F) {
	one := AppendRowValue(nil, []Value{{Type: BigInt, Int: 5}, {Type: Text, Null: true}, {Type: Numeric, Bytes: []byte("1.50")}})
	f.Add(one)
	f.Add(AppendRowValue(nil, []Value{{Type: Row, Bytes: one}, {Type: IntervalT, Interval: Interval{1, 2, 3}}}))
	f.Add([]byte{1, 0, 0})
	f.Add([]byte{0xff, 0xff, 0xff, 0xff, 0x0f})
	f.Fuzz(func(t *testing.T, b []byte) {
		fields, err := RowFields(nil, b)
		if err != nil {
			if fault.KindOf(err) != fault.Corrupted || len(fields) > 0 {
				t.Fatalf("%d fields, %v", len(fields), err)
			}
			return
		}
		again, err := RowFields(nil, AppendRowValue(nil, fields))
		if err != nil || len(again) != len(fields) {
			t.Fatalf("%d fields come back as %d, %v", len(fields), len(again), err)
		}
		for i := range fields {
			if !same(fields[i], again[i]) {
				t.Fatalf("%+v comes back as %+v", fields[i], again[i])
			}
		}
	})
}

func FuzzParseRow(f *testing.F) {
	for _, s := range []string{`(1,"a b",,,,,)`, `(,,1.50,NaN,2001-01-01,"{1,NULL}","(x,""1 day"",t,""\\x00"")")`, `(1,(,`, `("",\`, `(1,2)`} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		row := FieldOf("r", Row)
		v, err := row.Parse(s)
		if err != nil {
			if k := fault.KindOf(err); k != fault.Invalid && k != fault.Unsupported || !utf8.ValidString(err.Error()) || sqlState(err) == "?" {
				t.Fatalf("%q: %v", s, err)
			}
			return
		}
		text := AppendTextValue(nil, v)
		if again, err := row.Parse(string(text)); err != nil || !bytes.Equal(again.Bytes, v.Bytes) {
			t.Fatalf("%q prints as %q, which reads as %q, %v", s, text, AppendTextValue(nil, again), err)
		}
	})
}

func FuzzParseDeclared(f *testing.F) {
	for _, s := range []string{declaredRow, "numeric(10,2)", "struct<>", "struct<a record[],b struct<c real>[]>", "struct<a", `struct<"" text>`} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		if d, ok := ParseDeclared(s); ok {
			if again, ok := ParseDeclared(d.String()); !ok || again.String() != d.String() {
				t.Fatalf("%q is %s, which reads as %s, %v", s, d, again, ok)
			}
		}
	})
}
