// Package readback decides for VERIFY SINK whether a value that was read from a target means the same as a value of a view.
//
// It decodes what the target has, and never encodes the view's value as a sink would. A comparison of two encodings would agree with any mistake of the
// encoder. This package must therefore not call the code with which sinks write.
package readback

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
)

// Millis is a time in a target that stores milliseconds since 1970.
type Millis int64

// Set is an array in a target that keeps neither the order nor repetitions.
type Set []any

// Matches reports whether got means the value want of a column. got is nil, bool, float32, float64, json.Number, []byte, Millis, netip.Addr,
// record.Value, a string in the type's SQL syntax (for a row also JSON), or a []any or Set of these.
func Matches(f record.Field, want record.Value, got any) bool {
	if want.Null || got == nil {
		return want.Null && got == nil
	}
	switch got := got.(type) {
	case record.Value:
		return equal(want, got)
	case string:
		return matchesText(f, want, got)
	case bool:
		return f.Type == record.Boolean && got == (want.Int != 0)
	case json.Number:
		return isNumber(f.Type) && matchesText(f, want, string(got))
	case float32:
		return isNumber(f.Type) && record.CompareDouble(float64(float32(floatOf(want))), float64(got)) == 0
	case float64:
		return isNumber(f.Type) && record.CompareDouble(floatOf(want), got) == 0
	case []byte:
		return (f.Type == record.Bytea || f.Type == record.UUID) && bytes.Equal(want.Bytes, got)
	case Millis:
		return f.Type == record.Date && want.Int*86_400_000 == int64(got) || f.Type.IsInstant() && time.UnixMicro(want.Int).UnixMilli() == int64(got)
	case netip.Addr:
		if address, err := netip.ParseAddr(string(want.Bytes)); f.Type == record.Text {
			return err == nil && address.Unmap() == got.Unmap()
		}
		return matchesText(f, want, got.String())
	case []any:
		return matchesArray(f, want, got, Matches)
	case Set:
		return matchesSet(f, want, got)
	}
	return false
}

// equal is stricter than SQL, in which one day equals 24 hours.
func equal(a, b record.Value) bool {
	return a.Type == b.Type && record.Compare(a, b) == 0 && (a.Type != record.IntervalT || a.Interval == b.Interval)
}

func isNumber(t record.Type) bool {
	return t == record.BigInt || t == record.Double || t == record.Numeric
}

func floatOf(v record.Value) float64 {
	switch v.Type {
	case record.BigInt:
		return float64(v.Int)
	case record.Numeric:
		f, _ := strconv.ParseFloat(string(v.Bytes), 64) // infinite if it is out of range
		return f
	}
	return v.Float
}

// signedYear matches a time of ISO 8601 before the year 1, in which the year 0 is 1 BC.
var signedYear = regexp.MustCompile(`^(0000|-\d{4,})(-.*)$`)

func matchesText(f record.Field, want record.Value, text string) bool {
	if f.Type == record.Text {
		return string(want.Bytes) == text
	}
	if f.Type == record.Row && strings.HasPrefix(text, "{") {
		return JSON(f, want, []byte(text))
	}
	if match := signedYear.FindStringSubmatch(text); match != nil && f.Type.IsInstant() {
		year, _ := strconv.Atoi(match[1]) // a year that is out of range does not parse below
		text = fmt.Sprintf("%04d%s BC", 1-year, match[2])
	}
	got, err := f.Parse(text)
	if fault.KindOf(err) == fault.Unsupported && f.Type.Elem() == record.Row { // an anonymous row has no input syntax
		return text == string(record.AppendTextValue(nil, want))
	}
	return err == nil && equal(want, got)
}

// elementsOf returns the column and the values of an array's elements, and its dimensions.
func elementsOf(f record.Field, v record.Value) (element record.Field, values []record.Value, dims []int, ok bool) {
	column := record.NewColumn(f.Type.Elem(), 0)
	if !f.Type.IsArray() || record.DecodeArray(v.Bytes, &column) != nil {
		return f, nil, nil, false
	}
	for i := range column.N {
		values = append(values, column.Value(i))
	}
	dims, err := record.ArrayDims(v.Bytes)
	return record.Field{Type: column.Type, Declared: f.Declared}, values, dims, err == nil
}

func matchesArray(f record.Field, want record.Value, got []any, matches func(record.Field, record.Value, any) bool) bool {
	element, values, dims, ok := elementsOf(f, want)
	for _, size := range dims[min(1, len(dims)):] {
		var flat []any
		for _, inner := range got {
			list, _ := inner.([]any)
			flat, ok = append(flat, list...), ok && len(list) == size
		}
		got = flat
	}
	return ok && slices.EqualFunc(values, got, func(v record.Value, g any) bool { return matches(element, v, g) })
}

func matchesSet(f record.Field, want record.Value, got Set) bool {
	element, values, dims, ok := elementsOf(f, want)
	found := map[int]bool{}
	for _, v := range values {
		i := slices.IndexFunc(got, func(g any) bool { return Matches(element, v, g) })
		found[i], ok = true, ok && i >= 0
	}
	return ok && len(dims) <= 1 && len(found) == len(got)
}

// Key reports whether a document ID or a message key names a row: it is the text of the key column, or a JSON array of texts. A key with a NULL has several
// valid forms and is not checked.
func Key(columns record.Schema, key []int, row []record.Value, id string) bool {
	if slices.ContainsFunc(key, func(c int) bool { return row[c].Null }) {
		return true
	}
	texts := []string{id}
	if len(key) > 1 && json.Unmarshal([]byte(id), &texts) != nil {
		return false
	}
	return slices.EqualFunc(key, texts, func(c int, text string) bool {
		got, err := columns[c].Parse(text) // a key may be normalized to any value that is equal in SQL
		return err == nil && record.Compare(row[c], got) == 0 || matchesText(columns[c], row[c], text)
	})
}
