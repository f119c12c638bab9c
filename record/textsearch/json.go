package textsearch

import (
	"bytes"
	"encoding/json"
)

// NormalizeJSON is Normalize for the string values in the canonical text of a JSONB document. As in PostgreSQL, it ignores keys, numbers and
// Booleans. Two separators stand between values, so that no phrase spans them.
func NormalizeJSON(dst, document []byte) []byte {
	for {
		start := bytes.IndexByte(document, '"')
		if start < 0 {
			return dst
		}
		end, escaped := start+1, false
		for ; end < len(document) && document[end] != '"'; end++ {
			if document[end] == '\\' {
				end, escaped = end+1, true
			}
		}
		end = min(end+1, len(document))
		value := document[start:end]
		if document = document[end:]; len(document) > 0 && document[0] == ':' {
			continue
		}
		if escaped {
			var text string
			_ = json.Unmarshal(value, &text) // a JSONB value is valid
			value = []byte(text)
		}
		dst = Normalize(dst, value)
	}
}
