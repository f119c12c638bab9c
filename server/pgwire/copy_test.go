package pgwire

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
)

// copied reads data as COPY t (a, b) FROM STDIN with options does, in pieces of so many bytes, and returns the rows and the error.
func copied(options, data string, piece int) string {
	list, err := parser.Parse("COPY t FROM STDIN " + options)
	if err != nil {
		return err.Error()
	}
	cols := record.Schema{{Name: "a", Type: record.BigInt}, {Name: "b", Type: record.Text}}
	in := &copyInput{st: list[0].(*syntax.Copy), cols: cols, rows: record.NewDelta(cols, 1), max: 1 << 10}
	var out strings.Builder
	in.append = func() error {
		for i := range in.rows.N {
			for k := range cols {
				if c := &in.rows.Cols[k]; c.Null(i) {
					out.WriteString("-")
				} else {
					fmt.Fprintf(&out, "%s", record.AppendText(nil, c, i))
				}
				out.WriteString([]string{",", ";"}[k])
			}
		}
		return nil
	}
	err = in.begin()
	for rest := data; err == nil && rest != ""; rest = rest[min(piece, len(rest)):] {
		err = in.write([]byte(rest[:min(piece, len(rest))]))
	}
	if err == nil {
		err = in.end()
	}
	if err != nil {
		return err.Error()
	}
	return out.String()
}

// TestCopyFrom: data and options give what PostgreSQL 15 gives.
func TestCopyFrom(t *testing.T) {
	for _, c := range []struct{ options, data, want string }{
		{"", "1\tx\n2\t\\N\n3\t\n", "1,x;2,-;3,;"},
		{"", "1\tx\r2\ty\r", "1,x;2,y;"},
		{"", "1\tx\r\n2\ty\r\n", "1,x;2,y;"},
		{"", "1\tx\n2\ty\r\n", "1,x;2,y;"},
		{"", "1\tx\r\n2\ty\n", "1,x;2,y;"},
		{"", "1\tx\\\ny\n", "1,x\ny;"},
		{"", "1\tx\n\\.\n2\ty\n", "1,x;"},
		{"", "\ufeff1\tx\n", "1,x;"}, // which PostgreSQL refuses, or takes for part of a text
		{"(FORMAT csv, HEADER)", "PK\x03\x04\x14a.csv\"\n1,x\n", "the data is not text: it is a ZIP archive"}, // as psql sends it, without zero bytes
		{"(FORMAT csv, HEADER)", "PAR1\x15\x04\x15\n1,x\n", "the data is not text: it is a Parquet file"},
		{"(FORMAT csv)", "1,PAR1\n", "1,PAR1;"},
		{"(FORMAT csv, HEADER)", "[{\"a\": 1, \"b\": \"x\"}]\n", "the first line is JSON, not a header"},
		{"", "\xff\xfe1\n", "it is UTF-16; save it as UTF-8"},
		{"", "1\tx\n\xff\xfe2\x00\t\x00", `invalid byte sequence for encoding "UTF8": 0xff`},
		{"", "1\tx\x00\n", `invalid byte sequence for encoding "UTF8": 0x00`},
		{"", "1\tZo\xc3x\n", `invalid byte sequence for encoding "UTF8": 0xc3 0x78; if the data is in another encoding, specify the option ENCODING`},
		{"(ENCODING 'LATIN1')", "1\tZo\xeb\n", "1,Zoë;"},
		{"(ENCODING 'win-1252')", "1\t5 \x80\n", "1,5 €;"},
		{"(ENCODING 'WIN1252')", "1\t\x81\n", `not valid in encoding WIN1252; check the option ENCODING`},
		{"(ENCODING 'SJIS')", "1\t\x93\xfa\x96\x7b\n", "1,日本;"},
		{"(ENCODING 'nonsense')", "", `argument to option "encoding" must be a valid encoding name`},
		{"(ENCODING 'UTF16')", "", `argument to option "encoding" must be a valid encoding name`},
		{"(ENCODING 'EUC_TW')", "", `encoding "EUC_TW" is not supported`},
		{"(FORMAT csv)", "1,\"x\ry\"\r2,y\r", "1,x\ry;2,y;"},
		{"(FORMAT csv)", "1,x\n2,\"y\r\n\"\n", "1,x;2,y\r\n;"},
		{"(FORMAT csv)", "1,x\r\n2,y\n", "1,x;2,y;"},
		{"(FORMAT csv)", "1,\"x\n2,y\n", "unterminated CSV quoted field"},
		{"(FORMAT csv)", "1,x\"y, \"z\n2,\n", "1,xy, z;2,-;"},
		{"(FORMAT csv, QUOTE '''', ESCAPE '\\')", "1,'it\\'s, \\\\'\n", `1,it's, \;`},
		{"(FORMAT csv, DELIMITER ';', NULL 'n/a')", "1;n/a\n2;\"n/a\"\n3;\n", "1,-;2,n/a;3,;"},
		{"(FORMAT csv, FORCE_NULL (b), NULL 'x')", "1,\"x\"\n", "1,-;"},
		{"(FORMAT csv, FORCE_NOT_NULL (b))", "1,\n", "1,;"},
		{"CSV FORCE NOT NULL b", "1,\n", "1,;"},
		{"(FORMAT csv, FORCE_NULL (c))", "", `column "c" of relation "t" does not exist`},
		{"(FORMAT csv, HEADER)", "no,matter,what\n1,x\n", "1,x;"},
		{"(FORMAT csv, HEADER match)", "a,b\n1,x\n", "1,x;"},
		{"(HEADER match)", "a\tc\n1\tx\n", `column name mismatch in header line field 2: got "c", expected "b"`},
		{"(FORMAT csv, HEADER match)", "a\n1,x\n", "wrong number of fields in header line"},
		{"(FORMAT csv, HEADER false)", "1,x\n", "1,x;"},
		{"(FORMAT csv, HEADER maybe)", "", `header requires a Boolean value or "match"`},
		{"(FORMAT csv)", "1,\"a\nb\"\nx,y\n", "COPY t, line 3"},
		{"", "1\tx\ty\n", "extra data after last expected column"},
		{"", "1\n", `missing data for column "b"`},
		{"(DELIMITER 'ab')", "", "COPY delimiter must be a single one-byte character"},
		{"(DELIMITER 'a')", "", `COPY delimiter cannot be "a"`},
		{"(QUOTE 'a')", "", "COPY quote available only in CSV mode"},
		{"(FORMAT csv, DELIMITER ',', DELIMITER ';')", "", "conflicting or redundant options"},
		{"(FORMAT csv, NULL ',')", "", "COPY delimiter must not appear in the NULL specification"},
		{"(FORMAT csv, FORCE_QUOTE (b))", "", "COPY force quote only available using COPY TO"},
		{"(FORMAT binary, DELIMITER ',')", "", "cannot specify DELIMITER in BINARY mode"},
		{"(COLOUR 'red')", "", `option "colour" not recognized`},
	} {
		for _, piece := range []int{1 << 10, 1, 3} {
			got := copied(c.options, c.data, piece)
			if got != c.want && (strings.HasSuffix(c.want, ";") || !strings.Contains(got, c.want)) {
				t.Errorf("%s %q in pieces of %d: %q, want %q", c.options, c.data, piece, got, c.want)
			}
		}
	}
}

// FuzzAppendPlain compares the short path for a field with the general parser.
func FuzzAppendPlain(f *testing.F) {
	for _, text := range []string{"", "0", "007", "-1", " 1", "1_0", "40000", "999999999", "2147483648", "999999999999999999", "9223372036854775808", "größer", "\xff", "a\x00"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		for _, field := range []record.Field{
			{Type: record.BigInt}, {Type: record.Text}, {Type: record.Double},
			{Type: record.BigInt, Declared: record.Declared{Kind: record.DeclaredInteger}},
			{Type: record.BigInt, Declared: record.Declared{Kind: record.DeclaredSmallint}},
			{Type: record.Text, Declared: record.Declared{Kind: record.DeclaredVarchar, Size: 2}},
		} {
			c := record.NewColumn(field.Type, 1)
			if !appendPlain(&c, &field.Declared, []byte(text)) {
				continue
			}
			want, err := field.Parse(text)
			if err == nil {
				_, err = field.Declared.Fit(nil, &want)
			}
			if got := c.Value(0); err != nil || got.Int != want.Int || string(got.Bytes) != string(want.Bytes) {
				t.Errorf("%q as %s gives %v, want %v, %v", text, field.TypeName(), got, want, err)
			}
		}
	})
}
