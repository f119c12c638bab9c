package debezium

import (
	"encoding/json"
	"strconv"
	"strings"

	"github.com/millrace/millrace/record"
)

// PostgreSQL does not log a TOAST value that an update leaves unchanged. Debezium sends a placeholder instead, in a form that depends on the column's type.
const (
	placeholder       = "__debezium_unavailable_value"
	placeholderBase64 = "X19kZWJleml1bV91bmF2YWlsYWJsZV92YWx1ZQ=="
	placeholderHex    = "5f5f646562657a69756d5f756e617661696c61626c655f76616c7565"
	placeholderUUID   = "b68a35a7-17ad-35b3-af2a-ae46edb4545a" // the version 3 UUID of the placeholder, without a namespace
	placeholderMap    = `{"` + placeholder + `":"` + placeholder + `"}`
	// maxPlaceholder is the size in bytes above which a value is not examined.
	maxPlaceholder = 2000
)

func (c *Converter) isPlaceholder(raw []byte, f record.Field, s *schema) bool {
	if len(raw) < len(placeholder) || len(raw) > maxPlaceholder || c.origin == "millrace" {
		return false
	}
	if text, ok := stringOf(raw); ok {
		return text == placeholder || text == placeholderMap || text == placeholderBase64 || strings.TrimPrefix(text, `\x`) == placeholderHex
	}
	if members, ok := objectOf(raw); ok {
		return len(members) == 1 && members.text(placeholder) == placeholder
	}
	var items []json.RawMessage
	if json.Unmarshal(raw, &items) != nil {
		return false
	}
	if len(items) == 1 {
		return items[0][0] == '"' && (string(items[0]) == `"`+placeholderUUID+`"` || c.isPlaceholder(items[0], f, s))
	}
	return c.spellsPlaceholder(items, f, s.items())
}

// spellsPlaceholder recognizes the form for arrays of numbers and times: one element for each byte.
func (c *Converter) spellsPlaceholder(items []json.RawMessage, f record.Field, s *schema) bool {
	if len(items) != len(placeholder) {
		return false
	}
	for i, item := range items {
		if f.Type.Elem() == record.Numeric {
			item, _ = c.value(nil, item, f, s, 1) // an element that cannot be converted matches nothing
		}
		if n, err := strconv.ParseFloat(strings.Trim(string(item), `"`), 64); err != nil || n != float64(placeholder[i]) {
			return false
		}
	}
	return true
}
