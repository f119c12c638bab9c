package httpsql

import (
	"bytes"
	"encoding/json"
	"strings"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
)

// untyped returns a text that takes the type of its place in a statement, as a string literal does.
func untyped(text string) (record.Value, error) {
	v, err := record.ParseText(record.Text, text) // checks the encoding
	v.Type = record.Unknown
	return v, err
}

// spread returns the elements of a single array, if they fit the statement and the array itself does not. Without the types, a client whose parameters
// are variadic cannot tell a list of parameters from one array.
func spread(params []json.RawMessage, fields []record.Field) []json.RawMessage {
	var elements []json.RawMessage
	if len(params) != 1 || params[0][0] != '[' || json.Unmarshal(params[0], &elements) != nil || len(elements) != len(fields) {
		return params
	}
	if len(fields) == 1 && (fields[0].Type.IsArray() || fields[0].Type == record.JSONB) {
		return params
	}
	return elements
}

// parameter converts a JSON value to a parameter's type. A number is read from its digits, so it is never rounded on the way.
func parameter(raw json.RawMessage, f record.Field, locale *record.Locale) (record.Value, error) {
	text := string(raw)
	switch {
	case text == "null" && f.Type == record.Text:
		return record.Value{Type: record.Unknown, Null: true}, nil
	case text == "null":
		return record.Value{Type: f.Type, Null: true}, nil
	case raw[0] == '"':
		if err := json.Unmarshal(raw, &text); err != nil {
			return record.Value{}, fault.Wrap(fault.Invalid, err, "invalid string")
		}
	case raw[0] == '[' && f.Type.IsArray():
		var elements []any
		decoder := json.NewDecoder(bytes.NewReader(raw))
		decoder.UseNumber()
		if err := decoder.Decode(&elements); err != nil {
			return record.Value{}, fault.Wrap(fault.Invalid, err, "invalid array")
		}
		text = string(appendArrayLiteral(nil, elements))
	}
	if f.Type == record.Text || f.Type.Elem() == record.Row {
		return untyped(text)
	}
	return locale.Parse(record.Field{Type: f.Type}, text)
}

var arrayEscapes = strings.NewReplacer(`\`, `\\`, `"`, `\"`)

// appendArrayLiteral appends a JSON array in PostgreSQL's text format for arrays.
func appendArrayLiteral(dst []byte, elements []any) []byte {
	dst = append(dst, '{')
	for i, element := range elements {
		if i > 0 {
			dst = append(dst, ',')
		}
		switch v := element.(type) {
		case nil:
			dst = append(dst, "NULL"...)
		case []any:
			dst = appendArrayLiteral(dst, v)
		default:
			text, ok := v.(string)
			if !ok {
				encoded, _ := json.Marshal(v) // it was decoded from JSON
				text = string(encoded)
			}
			dst = append(append(append(dst, '"'), arrayEscapes.Replace(text)...), '"')
		}
	}
	return append(dst, '}')
}
