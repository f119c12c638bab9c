package connect

import (
	"encoding/hex"
	"encoding/json"
	"fmt"
	"math"
	"reflect"
	"strconv"
	"time"
	"unicode/utf8"
)

// KeyHeader is the header that has the key of a message, in systems whose messages have no key of their own.
const KeyHeader = "key"

// Received returns the record for a message of a system that has no null values. In a table, an empty message deletes the row with its key. A message
// without a key has a nil key, because the empty text is a valid one. The time may be zero.
func (s *SourceSpec) Received(key, body []byte, headers []Header, at time.Time) Record {
	r := Record{Key: key, Value: body, Headers: headers, Time: at}
	switch {
	case len(body) > 0:
	case !s.Table:
		r.Value = []byte{}
	case key == nil:
		r.Value, r.Invalid = []byte{}, ErrNoKey
	default:
		r.Value = nil
	}
	return r
}

// ErrNoKey is the reason why a table rejects an empty message without a key.
var ErrNoKey = errorText("an empty message deletes the row with its key, but this message has no key")

// HeaderText is the text of a header's value that has a type: numbers and truth values as in JSON, times in RFC 3339, lists and maps as JSON, nil: none.
func HeaderText(v any) []byte {
	switch v := v.(type) {
	case nil:
		return nil
	case string:
		return []byte(v)
	case []byte:
		return v
	case time.Time:
		return v.AppendFormat(nil, time.RFC3339Nano)
	case float32:
		return strconv.AppendFloat(nil, float64(v), 'g', -1, 32)
	case float64:
		return strconv.AppendFloat(nil, v, 'g', -1, 64)
	case fmt.Stringer:
		return []byte(v.String())
	}
	text, err := json.Marshal(plain(v))
	if err != nil {
		return fmt.Appendf(nil, "%v", v)
	}
	return text
}

// plain makes what JSON takes of lists and maps of any types: names that are texts, and texts for what it has no form of.
func plain(v any) any {
	switch v := v.(type) {
	case nil:
		return nil
	case []byte:
		if !utf8.Valid(v) { // JSON would replace the bytes that are not UTF-8
			return `\x` + hex.EncodeToString(v)
		}
		return string(v)
	case float32:
		if f := float64(v); math.IsNaN(f) || math.IsInf(f, 0) {
			return plain(f)
		}
	case float64:
		if math.IsNaN(v) || math.IsInf(v, 0) {
			return strconv.FormatFloat(v, 'g', -1, 64)
		}
	}
	switch r := reflect.ValueOf(v); r.Kind() {
	case reflect.Slice:
		out := make([]any, r.Len())
		for i := range out {
			out[i] = plain(r.Index(i).Interface())
		}
		return out
	case reflect.Map:
		out := make(map[string]any, r.Len())
		for k, e := range r.Seq2() {
			out[string(HeaderText(k.Interface()))] = plain(e.Interface())
		}
		return out
	}
	return v
}
