package httpingest

import (
	"bytes"
	"encoding/json"

	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/autoschema"
)

// nullForNaN replaces the unquoted NaN of JSON records, by which pandas means a missing value, except in the columns of floating-point types. t is nil for
// a new stream.
func nullForNaN(data []byte, t *autoschema.Target) []byte {
	nan := []byte("NaN")
	if !bytes.Contains(data, nan) {
		return data
	}
	var out, text, field []byte
	copied, depth := 0, 0
	for i := 0; i < len(data); i++ {
		switch c := data[i]; {
		case c == '"':
			from := i
			for i++; i < len(data) && data[i] != '"'; i++ {
				if data[i] == '\\' {
					i++
				}
			}
			text = data[from:min(i+1, len(data))]
		case c == '{':
			depth++
		case c == '}':
			depth--
		case c == ':' && depth == 1:
			field = text
		case bytes.HasPrefix(data[i:], nan) && !storesNaN(t, field):
			out, copied = append(append(out, data[copied:i]...), "null"...), i+len(nan)
			i = copied - 1
		}
	}
	return append(out, data[copied:]...)
}

func storesNaN(t *autoschema.Target, quoted []byte) bool {
	const maxName = 1 << 10 // bounds the work for each NaN
	var name string
	if t == nil || len(quoted) > maxName || json.Unmarshal(quoted, &name) != nil {
		return false
	}
	i := t.Column(name)
	return i >= 0 && (t.Columns[i].Type == record.Double || t.Columns[i].Type == record.ArrayOf(record.Double))
}
