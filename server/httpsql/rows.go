package httpsql

import (
	"encoding/json"
	"fmt"
	"strconv"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
)

// rowEncoder writes rows as JSON objects.
type rowEncoder struct {
	columns record.Schema // with unique names
	keys    []string      // for each column, its name in JSON and a colon
	quoted  bool          // write BIGINT and NUMERIC values as strings
}

// parseNumbers reports whether the option numbers asks for strings.
func parseNumbers(option string) (quoted bool, err error) {
	if option != "" && option != "number" && option != "string" {
		return false, fault.New(fault.Invalid, `invalid format of numbers; use "number" or "string"`)
	}
	return option == "string", nil
}

// newRowEncoder numbers repeated column names, because a JSON parser would keep only one of their values.
func newRowEncoder(columns record.Schema, quoted bool) rowEncoder {
	e := rowEncoder{quoted: quoted}
	taken := map[string]bool{}
	for _, f := range columns {
		name := f.Name
		for n := 2; taken[f.Name] || f.Name != name && columns.Index(f.Name) >= 0; n++ {
			f.Name = name + "_" + strconv.Itoa(n)
		}
		taken[f.Name] = true
		e.columns, e.keys = append(e.columns, f), append(e.keys, string(appendString(nil, f.Name))+":")
	}
	return e
}

func appendString(dst []byte, s string) []byte {
	text, _ := json.Marshal(s) // a string cannot fail
	return append(dst, text...)
}

// appendColumns appends an array with the name and type of each column.
func (e *rowEncoder) appendColumns(dst []byte) []byte {
	dst = append(dst, '[')
	for i, f := range e.columns {
		if i > 0 {
			dst = append(dst, ',')
		}
		if f.Type == record.Numeric && f.Declared.Kind == record.DeclaredInteger { // a sum of integers, which clients must parse as PostgreSQL's bigint
			f = record.Field{Name: f.Name, Type: record.BigInt}
		}
		dst = fmt.Appendf(dst, `{"name":%s,"type":%s}`, appendString(nil, f.Name), appendString(nil, f.TypeName()))
	}
	return append(dst, ']')
}

// append appends row i on one line.
func (e *rowEncoder) append(dst []byte, rows *record.Delta, i int) []byte {
	dst = append(dst, '{')
	for c, f := range e.columns {
		if c > 0 {
			dst = append(dst, ',')
		}
		dst = append(dst, e.keys[c]...)
		v, start := rows.Cols[c].Value(i), len(dst)
		if e.quoted && exceedsDouble(f) {
			dst = appendQuotedNumbers(dst, f.AppendJSON(nil, v))
			continue
		}
		dst = f.AppendJSON(dst, v)
		for k := start; k < len(dst); k++ { // in JSON these can only be white space, but they would end an event's line
			if dst[k] == '\n' || dst[k] == '\r' {
				dst[k] = ' '
			}
		}
	}
	return append(dst, '}')
}

// exceedsDouble reports whether a column has numbers that JavaScript would round.
func exceedsDouble(f record.Field) bool {
	narrow := f.Declared.Kind == record.DeclaredInteger || f.Declared.Kind == record.DeclaredSmallint
	return f.Type.Elem() == record.Numeric || f.Type.Elem() == record.BigInt && !narrow
}

// appendQuotedNumbers appends the JSON of a number or an array of numbers, with each number in quotes.
func appendQuotedNumbers(dst, text []byte) []byte {
	for len(text) > 0 {
		n := 0
		for n < len(text) && text[n] != '[' && text[n] != ']' && text[n] != ',' {
			n++
		}
		if n > 0 && text[n-1] >= '0' && text[n-1] <= '9' {
			dst = append(append(append(dst, '"'), text[:n]...), '"')
		} else { // punctuation, null, or a string such as "NaN"
			n = max(n, 1)
			dst = append(dst, text[:n]...)
		}
		text = text[n:]
	}
	return dst
}
