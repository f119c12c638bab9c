package debezium

import (
	"encoding/json"
	"fmt"
)

// schema is a Kafka Connect schema as JsonConverter writes it. A nil schema stands for a record without one.
type schema struct {
	Type       string
	Name       string // of the logical type
	Field      string // the name within the enclosing struct
	Parameters map[string]string
	Items      *schema
	Fields     []*schema

	fields map[string]*schema
}

func (s *schema) field(name string) *schema {
	if s == nil {
		return nil
	}
	return s.fields[name]
}

func (s *schema) items() *schema {
	if s == nil {
		return nil
	}
	return s.Items
}

func (s *schema) index() {
	if s == nil {
		return
	}
	s.Items.index()
	s.fields = make(map[string]*schema, len(s.Fields))
	for _, f := range s.Fields {
		if f != nil {
			f.index()
			s.fields[f.Field] = f
		}
	}
}

func isSchema(raw []byte) bool {
	o, _ := objectOf(raw)
	return o.text("type") == "struct"
}

// schemaCache keeps the two schemas that were parsed last: those of a topic's keys and values, which every record repeats.
type schemaCache [2]struct {
	text   string
	parsed *schema
}

func (c *schemaCache) parse(text []byte) (*schema, error) {
	if string(text) == c[0].text {
		return c[0].parsed, nil
	}
	if c[0], c[1] = c[1], c[0]; string(text) == c[0].text {
		return c[0].parsed, nil
	}
	var s *schema
	if err := json.Unmarshal(text, &s); err != nil {
		return nil, fmt.Errorf("the record's Kafka Connect schema is malformed: %w", err)
	}
	s.index()
	c[0].text, c[0].parsed = string(text), s
	return s, nil
}
