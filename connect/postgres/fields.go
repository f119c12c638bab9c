package postgres

import (
	"strings"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/record"
)

// fieldOf returns the column that holds the values of a type as format_type writes it. Types that aren't ours, enums and addresses among them, are texts.
func fieldOf(name, typ string) record.Field {
	f := record.Field{Name: name, Type: record.Text}
	elem, array := strings.CutSuffix(typ, "[]")
	elem = strings.Replace(elem, " without time zone", "", 1)
	if time, ok := strings.CutSuffix(elem, " with time zone"); ok && strings.HasPrefix(time, "timestamp") {
		elem = "timestamptz" + strings.TrimPrefix(time, "timestamp")
	}
	if strings.HasPrefix(elem, "interval ") { // day to second
		elem = "interval"
	}
	if elem == "json" {
		elem = "jsonb"
	}
	if d, ok := record.ParseDeclared(elem); ok && d.Kind != record.DeclaredNothing {
		f.Type, f.Declared = d.Kind.Type(), d
	} else if t, ok := record.ParseType(elem); ok && t != record.Row && !t.IsNetwork() {
		f.Type = t
	}
	if array {
		f.Type = record.ArrayOf(f.Type)
	}
	return f
}

// reads tells whether a column of ours reads the values of one upstream, whose own field is from.
func reads(f, from record.Field) bool {
	number := func(t record.Type) bool { return t == record.BigInt || t == record.Double || t == record.Numeric }
	switch {
	case f.Type == from.Type, f.Type == record.Text:
		return true
	case f.Type.Elem().IsNetwork():
		return from.Type.IsArray() == f.Type.IsArray() && from.Type.Elem() == record.Text
	case f.Type == record.BigInt:
		return false // a fraction wouldn't fit
	case number(f.Type):
		return number(from.Type)
	}
	return f.Type.IsInstant() && (from.Type.IsInstant() || from.Type == record.Date)
}

// appendRow appends a row as a JSON object; nil is NULL. The texts are PostgreSQL's.
func appendRow(dst []byte, names [][]byte, columns record.Schema, row [][]byte) []byte {
	dst = append(dst, '{')
	for i, text := range row {
		if text == nil { // what isn't there is NULL
			continue
		}
		if dst[len(dst)-1] != '{' {
			dst = append(dst, ',')
		}
		dst = append(append(dst, names[i]...), ':')
		switch t := columns[i].Type; {
		case t == record.Boolean && string(text) == "t":
			dst = append(dst, "true"...)
		case t == record.Boolean && string(text) == "f":
			dst = append(dst, "false"...)
		case t == record.JSONB, (t == record.BigInt || t == record.Double || t == record.Numeric) && isNumber(text):
			dst = append(dst, text...)
		default:
			dst = record.AppendJSONValue(dst, record.Value{Type: record.Text, Bytes: text})
		}
	}
	return append(dst, '}')
}

// isNumber tells whether a number's text is one in JSON too: NaN and the infinities aren't.
func isNumber(text []byte) bool {
	last := text[len(text)-1]
	return last >= '0' && last <= '9'
}

// jsonNames are the columns' names as JSON has them.
func jsonNames(columns record.Schema) [][]byte {
	out := make([][]byte, len(columns))
	for i, f := range columns {
		out[i] = connect.AppendJSONText(nil, f.Name)
	}
	return out
}
