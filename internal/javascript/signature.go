package javascript

import (
	"encoding/json"
	"strings"
)

// Type is the SQL type of an argument, a result or a field.
type Type struct {
	Name   string `json:"name,omitempty"`
	Kind   string `json:"kind"` // the name of the type, or of an array's elements
	Array  bool   `json:"array,omitempty"`
	Fields []Type `json:"fields,omitempty"` // of a STRUCT
}

// Signature has the types by which a worker converts values. It is stored in a plan as a comment before the source. A source without one is
// converted by Function.Args.
type Signature struct {
	Args   []Type `json:"args"`
	Result Type   `json:"result"`
}

// Prefix returns a function's source with the signature.
func (s Signature) Prefix(source string) string {
	encoded, _ := json.Marshal(s)                                                // strings cannot fail
	return "/*" + strings.ReplaceAll(string(encoded), "/", `\/`) + "*/" + source // a name must not end the comment
}

// SignatureOf returns the JSON of the signature in a source, or "".
func SignatureOf(source string) string {
	if !strings.HasPrefix(source, "/*") {
		return ""
	}
	signature, _, _ := strings.Cut(source[len("/*"):], "*/")
	return signature
}
