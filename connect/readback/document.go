package readback

import (
	"bytes"
	"encoding/json"
	"maps"
	"math/big"
	"slices"
	"strings"

	"github.com/millrace/millrace/record"
)

// Field is Matches for a field of a document. There, JSONB is embedded instead of quoted, a row is a map[string]any, and a finite number is never a string.
func Field(f record.Field, want record.Value, got any) bool {
	text, quoted := got.(string)
	switch {
	case want.Null:
		return got == nil
	case f.Type == record.JSONB, f.Type == record.Geometry:
		if f.Type == record.Geometry { // GeoJSON does not have everything that a geometry has
			want.Bytes = record.AppendJSONValue(nil, want)
		}
		document, ok := decode(want.Bytes)
		return ok && sameJSON(document, got)
	case f.Type == record.Row:
		values, err := record.RowFields(nil, want.Bytes)
		columns := make(record.Schema, len(values))
		for i, v := range values {
			columns[i] = f.Declared.Field(i, v.Type)
		}
		return err == nil && Document(columns, values, got)
	case f.Type.IsArray():
		list, ok := got.([]any)
		return ok && matchesArray(f, want, list, Field)
	case quoted && (isNumber(f.Type) || f.Type == record.Boolean) && text != "NaN" && !strings.HasSuffix(text, "Infinity"):
		return false
	}
	return Matches(f, want, got)
}

// Document reports whether got is a map[string]any with exactly the columns of a row.
func Document(columns record.Schema, row []record.Value, got any) bool {
	fields, ok := got.(map[string]any)
	for i, f := range columns {
		if value, found := fields[f.Name]; !found || !Field(f, row[i], value) {
			return false
		}
	}
	return ok && len(fields) == len(columns)
}

// JSONDocument is Document for a JSON text.
func JSONDocument(columns record.Schema, row []record.Value, text []byte) bool {
	got, ok := decode(text)
	return ok && Document(columns, row, got)
}

// JSON is Field for a JSON text.
func JSON(f record.Field, want record.Value, text []byte) bool {
	got, ok := decode(text)
	return ok && !want.Null && Field(f, want, got)
}

func decode(text []byte) (value any, ok bool) {
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	err := d.Decode(&value)
	return value, err == nil && !d.More()
}

// sameJSON compares documents, and their numbers by value.
func sameJSON(want, got any) bool {
	switch want := want.(type) {
	case map[string]any:
		got, ok := got.(map[string]any)
		return ok && maps.EqualFunc(want, got, sameJSON)
	case []any:
		got, ok := got.([]any)
		return ok && slices.EqualFunc(want, got, sameJSON)
	case json.Number:
		text, _ := got.(json.Number)
		x, ok := new(big.Rat).SetString(string(want))
		y, also := new(big.Rat).SetString(string(text))
		return ok && also && x.Cmp(y) == 0
	}
	return want == got
}
