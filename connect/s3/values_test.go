package s3_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
)

// value is a SQL literal, and the text that its column's expression must return in DuckDB. Parquet cannot hold a value whose text is refused.
type value struct{ literal, text string }

const refused = "<refused>"

// columns are those of the oracle's stream and table, after id.
var columns = []struct {
	name, typ, expression string
	values                []value
}{
	{"region", "TEXT", "region", []value{{"'north'", "north"}, {"'a/b=c %41: ü'", "a/b=c %41: ü"}, {"'NULL'", "NULL"}, {"'..'", ".."}, {"'007'", "007"}}},
	{"big", "BIGINT", "big", []value{{"9223372036854775807", "9223372036854775807"}, {"'-9223372036854775808'", "-9223372036854775808"}, {"0", "0"}}},
	{"small", "INTEGER", "small", []value{{"2147483647", "2147483647"}, {"'-2147483648'", "-2147483648"}}},
	{"dbl", "DOUBLE PRECISION", "dbl", []value{
		{"'NaN'", "nan"}, {"'-Infinity'", "-inf"}, {"'5e-324'", "5e-324"}, {"'1.7976931348623157e308'", "1.7976931348623157e+308"}, {"'-0'", "-0.0"}, {"0.1", "0.1"},
	}},
	{"wide", "NUMERIC(38, 10)", "wide", []value{
		{"-9999999999999999999999999999.9999999999", "-9999999999999999999999999999.9999999999"}, {"0.0000000001", "0.0000000001"}, {"1.234", "1.2340000000"},
	}},
	{"price", "NUMERIC(9, 2)", "price", []value{{"-9999999.99", "-9999999.99"}, {"0", "0.00"}, {"1.5", "1.50"}, {"'NaN'", refused}}},
	{"flag", "BOOLEAN", "flag", []value{{"true", "true"}, {"false", "false"}}},
	{"note", "TEXT", "note", []value{
		{"''", ""}, {`E'a,"b"\r\nc\\'`, "a,\"b\"\r\nc\\"}, {"' 日本🙂 '", " 日本🙂 "}, {"'null'", "null"}, {"repeat('x', 70000)", strings.Repeat("x", 70000)}, {`'\N'`, `\N`},
	}},
	{"raw", "BYTEA", "hex(raw)", []value{{`'\x00ff0a'`, "00FF0A"}, {`'\x'`, ""}}},
	{"born", "DATE", "born - DATE '1970-01-01'", []value{{"'0001-01-01'", "-719162"}, {"'9999-12-31'", "2932896"}, {"'1969-12-31'", "-1"}, {"'0001-12-31 BC'", "-719163"}}},
	{"seen", "TIMESTAMPTZ", "epoch_us(seen)", []value{
		{"'1969-12-31 23:59:59.999999Z'", "-1"}, {"'0001-01-01 00:00:00Z'", "-62135596800000000"}, {"'10000-01-01 00:00:00Z'", "253402300800000000"}, {"'infinity'", refused},
	}},
	{"wall", "TIMESTAMP", "epoch_us(wall)", []value{{"'1970-01-01 00:00:00.000001'", "1"}, {"'9999-12-31 23:59:59.999999'", "253402300799999999"}}},
	{"clock", "TIME", "clock", []value{{"'24:00:00'", "24:00:00"}, {"'00:00:00.000001'", "00:00:00.000001"}}},
	{"span", "INTERVAL", "span", []value{{"'-1 year 2 days 00:00:00.5'", "-1 years +2 days 00:00:00.5"}}},
	{"uid", "UUID", "uid", []value{{"'ffffffff-0000-0000-0000-000000000001'", "ffffffff-0000-0000-0000-000000000001"}}},
	{"doc", "JSONB", "doc", []value{{`'{"a":[1,null,12345678901234567890.5]}'`, `{"a": [1, null, 12345678901234567890.5]}`}, {`'"text"'`, `"text"`}, {`'"1"'`, `"1"`}}},
	{"list", "BIGINT[]", "list", []value{{"'{}'", "[]"}, {"'{1,NULL,-1}'", "[1, NULL, -1]"}, {"'{NULL}'", "[NULL]"}}},
	{"words", "TEXT[]", "array_to_string(words, '|')", []value{{`'{"a,b","","NULL"}'`, "a,b||NULL"}}},
}

const null = "<NULL>"

// row is a row of the model.
type row struct {
	id     int
	values []value
}

func randomRow(random *rand.Rand, id int) row {
	r := row{id: id}
	for _, c := range columns {
		v := c.values[random.IntN(len(c.values))]
		if random.IntN(6) == 0 || v.text == refused && random.IntN(3) > 0 {
			v = value{"NULL", null}
		}
		r.values = append(r.values, v)
	}
	return r
}

func (r row) fitsParquet() bool {
	return !slices.ContainsFunc(r.values, func(v value) bool { return v.text == refused })
}

func (r row) tuple() string {
	out := fmt.Sprint("(", r.id)
	for _, v := range r.values {
		out += ", " + v.literal
	}
	return out + ")"
}

func (r row) texts() []string {
	out := []string{fmt.Sprint(r.id)}
	for _, v := range r.values {
		out = append(out, v.text)
	}
	return out
}

// definition returns the column definitions.
func definition() string {
	out := "id BIGINT"
	for _, c := range columns {
		out += ", " + c.name + " " + c.typ
	}
	return out
}

// selectTexts returns the DuckDB query whose rows must equal row.texts.
func selectTexts(from string) string {
	out := "SELECT id::VARCHAR"
	for _, c := range columns {
		out += fmt.Sprintf(", coalesce((%s)::VARCHAR, '%s')", c.expression, null)
	}
	return out + " FROM " + from
}

// compare returns the first difference between two multisets of rows whose first column is the ID.
func compare(got, want [][]string) error {
	byID := map[string][]string{}
	for _, r := range want {
		byID[r[0]] = r
	}
	for _, r := range got {
		w, ok := byID[r[0]]
		if !ok {
			return fmt.Errorf("row %s is extra or duplicated", r[0])
		}
		for i := range r {
			if r[i] != w[i] {
				return fmt.Errorf("row %s has %.100q in column %s, not %.100q", r[0], r[i], columns[i-1].name, w[i])
			}
		}
		delete(byID, r[0])
	}
	for id := range byID {
		return fmt.Errorf("%d rows are missing, such as %s", len(byID), id)
	}
	return nil
}
