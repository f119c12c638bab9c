package elasticsearch

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/connect/web"
	"github.com/millrace/millrace/record"
)

var jsonType = http.Header{"Content-Type": {"application/json"}}

// field is the type of a field in an index.
type field struct {
	Type       string           `json:"type,omitempty"`
	Malformed  bool             `json:"ignore_malformed,omitempty"` // what isn't of the type, such as NaN, is in the document all the same
	Fields     map[string]field `json:"fields,omitempty"`           // the same value in other ways
	Above      int              `json:"ignore_above,omitempty"`
	Properties map[string]field `json:"properties,omitempty"` // of an object
}

// fieldOf returns the type that suits a column; ok is false where the index finds one out itself. It takes the first value that comes for that: 5 of a
// DOUBLE PRECISION would be a whole number, and 5.7 counted as 5 from then on; a text such as 2026-01-01 a date, and all other texts refused.
func fieldOf(c record.Field) (f field, ok bool) {
	switch t := c.Type.Elem(); t {
	case record.BigInt:
		return field{Type: "long"}, true
	case record.Double, record.Numeric:
		return field{Type: "double", Malformed: true}, true
	case record.Boolean:
		return field{Type: "boolean"}, true
	case record.TimestampTZ, record.Timestamp, record.Date:
		return field{Type: "date", Malformed: true}, true
	case record.JSONB:
		return field{}, false
	case record.Row:
		f.Properties = map[string]field{}
		for i, inner := range c.Declared.Fields {
			if p, ok := fieldOf(inner); ok {
				f.Properties[c.Declared.Field(i, inner.Type).Name] = p
			}
		}
		return f, len(f.Properties) > 0
	}
	return field{Type: "text", Fields: map[string]field{"keyword": {Type: "keyword", Above: 256}}}, true // as the index itself does it
}

// mapping is what an index says of its fields.
type mapping struct {
	Dynamic    any                          `json:"dynamic"`
	Templates  []map[string]json.RawMessage `json:"dynamic_templates"`
	Properties map[string]json.RawMessage
	Meta       map[string]json.RawMessage `json:"_meta"`
}

// Names of the templates by which all numbers within JSONB are alike. Left to itself the index refuses each document with [1, 2.5] in it, as a field can't be both.
const wholeNumbers, fractions = "millrace_whole_numbers", "millrace_fractions"

var templates = json.RawMessage(`[{"` + wholeNumbers + `": {"match_mapping_type": "long", "mapping": {"type": "double"}}},` +
	`{"` + fractions + `": {"match_mapping_type": "double", "mapping": {"type": "double"}}}]`)

// additions returns what the index lacks for the columns; nil: nothing, or somebody has said how its fields come to be.
func (m *mapping) additions(columns record.Schema) map[string]any {
	if m.Dynamic != nil && m.Dynamic != "true" && m.Dynamic != true {
		return nil
	}
	for _, t := range m.Templates {
		if t[wholeNumbers] == nil && t[fractions] == nil {
			return nil
		}
	}
	out, fields, anything := map[string]any{}, map[string]field{}, false
	for _, c := range columns {
		f, ok := fieldOf(c)
		if anything = anything || !ok; ok && m.Properties[c.Name] == nil {
			fields[c.Name] = f
		}
	}
	if len(fields) > 0 {
		out["properties"] = fields
	}
	if anything && len(m.Templates) == 0 {
		out["dynamic_templates"] = templates
	}
	return out
}

// prepare creates the index if it does not exist, adds the fields that it lacks, and claims it. If the user may not do that, the index maps the documents
// by its own rules, so only an outage is an error.
func (s *sink) prepare(ctx context.Context) error {
	x, err := s.readIndex(ctx)
	if x == nil && err == nil {
		if err = outage(s.call(ctx, "PUT", s.path, struct{}{}, nil)); err == nil {
			x, err = s.readIndex(ctx)
		}
	}
	if x == nil {
		return err
	}
	if add := x.mapping.additions(s.spec.Columns); len(add) > 0 {
		if err := outage(s.call(ctx, "PUT", s.path+"/_mapping", add, nil)); err != nil {
			return err
		}
	}
	return s.claim(ctx, x)
}

func missing(err error) bool {
	var refusal *web.Refusal
	return errors.As(err, &refusal) && refusal.Status == http.StatusNotFound
}

// outage returns an error that passes by itself, and no other.
func outage(err error) error {
	if connect.IsOutage(err) || errors.Is(err, context.Canceled) {
		return err
	}
	return nil
}
