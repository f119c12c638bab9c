package registry

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/avro"
	"github.com/millrace/millrace/record/formats"
)

// Numbers get the widest type of their kind, so that a later version of the schema may promote them. What no other type can hold becomes JSONB.

const (
	maxStructDepth  = 8    // of STRUCT columns; deeper records become JSONB
	maxStructFields = 2000 // in all STRUCT columns of a schema, whose named types may be used many times
)

// Columns returns the columns for the latest schema of a subject of Avro or JSON Schema.
func (s *Subject) Columns() (columns record.Schema, err error) {
	if s.latest.Type == typeAvro {
		columns, err = avroColumns(s.latest)
	} else {
		columns, err = jsonColumns(s.latest)
	}
	if err == nil && len(columns) == 0 {
		err = fault.New(fault.Invalid, "the schema has no fields")
	}
	return columns, err
}

// structs limits the STRUCT types of one schema.
type structs struct{ fields int }

func (b *structs) allow(fields, depth int) bool {
	b.fields += fields
	return fields > 0 && fields <= record.MaxRowFields && depth < min(maxStructDepth, record.MaxRowDepth) && b.fields <= maxStructFields
}

func structOf(fields record.Schema) record.Field {
	return record.Field{Type: record.Row, Declared: record.Declared{Kind: record.DeclaredRow, Fields: fields}}
}

func arrayOf(elem record.Field) record.Field {
	if elem.Type.IsArray() || elem.Type == record.JSONB {
		return record.Field{Type: record.JSONB}
	}
	elem.Type = record.ArrayOf(elem.Type)
	return elem
}

func avroColumns(s *Schema) (out record.Schema, err error) {
	t, err := avro.Parse(s.Text, textsOf(s.uses))
	if err != nil {
		return nil, err
	}
	b := &structs{}
	if !formats.HasAvroFields(t) {
		value := b.avro(t, nil)
		value.Name = formats.AvroValueColumn
		return record.Schema{value}, nil
	}
	// A union of records, as a topic with several kinds of events has, gets the fields of all.
	for _, r := range append([]*avro.Type{t}, t.Branches...) {
		for _, f := range b.avroFields(r, nil) {
			if at := out.Index(f.Name); at < 0 {
				out = append(out, f)
			} else if out[at].TypeName() != f.TypeName() {
				out[at] = record.Field{Name: f.Name, Type: record.JSONB}
			}
		}
	}
	return out, nil
}

func (b *structs) avroFields(t *avro.Type, path []*avro.Type) (out record.Schema) {
	for _, f := range t.Fields {
		field := b.avro(f.Type, append(slices.Clip(path), t))
		field.Name = f.Name
		out = append(out, field)
	}
	return out
}

// avro returns the column type for t. path holds the records that contain it.
func (b *structs) avro(t *avro.Type, path []*avro.Type) record.Field {
	t = t.Optional()
	if typ := formats.AvroScalarType(t); typ != record.Unknown {
		return record.Field{Type: typ}
	}
	switch {
	case t.Kind == avro.Array:
		return arrayOf(b.avro(t.Elem, path))
	case t.Kind == avro.Record && !slices.Contains(path, t) && b.allow(len(t.Fields), len(path)):
		return structOf(b.avroFields(t, path))
	}
	return record.Field{Type: record.JSONB}
}

func jsonColumns(s *Schema) (record.Schema, error) {
	docs := &jsonDocs{docs: map[string]any{}}
	for _, u := range append(slices.Clip(s.uses), named{Schema: s}) {
		v, err := parseOrdered(json.NewDecoder(strings.NewReader(u.Text)))
		if err != nil {
			return nil, err
		}
		docs.root, docs.docs[u.name] = v, v
	}
	return (&structs{}).jsonFields(jsonOptional(jsonAt{docs, docs.root}), 0), nil
}

// memberOrder is the key under which parseOrdered lists an object's names. It is not valid UTF-8, so no document has it.
const memberOrder = "\xff"

// parseOrdered reads a document that parseJSON has accepted.
func parseOrdered(dec *json.Decoder) (any, error) {
	token, err := dec.Token()
	if _, ok := token.(json.Delim); err != nil || !ok {
		return token, err
	}
	var items []any
	for dec.More() {
		item, err := parseOrdered(dec)
		if err != nil {
			return nil, err
		}
		items = append(items, item)
	}
	if _, err := dec.Token(); err != nil || token == json.Delim('[') {
		return items, err
	}
	object, names := map[string]any{}, []string{}
	for pair := range slices.Chunk(items, 2) {
		name := pair[0].(string)
		if _, twice := object[name]; !twice {
			names = append(names, name)
		}
		object[name] = pair[1]
	}
	object[memberOrder] = names
	return object, nil
}

// jsonOptional follows references, and reduces a choice between null and one schema to that schema.
func jsonOptional(a jsonAt) jsonAt {
	for range maxStructDepth {
		var err error
		if a, err = a.follow(); err != nil {
			return a.in(true)
		}
		s, _ := a.v.(map[string]any)
		choices := slices.DeleteFunc(slices.Concat(listOf(s["oneOf"]), listOf(s["anyOf"])), func(v any) bool {
			choice, _ := v.(map[string]any)
			return choice["type"] == "null"
		})
		if len(choices) != 1 || s["type"] != nil || s["properties"] != nil {
			break
		}
		a = a.in(choices[0])
	}
	return a
}

func jsonProperties(a jsonAt) (map[string]any, []string) {
	s, _ := a.v.(map[string]any)
	properties, _ := s["properties"].(map[string]any)
	names, _ := properties[memberOrder].([]string)
	return properties, names
}

func (b *structs) jsonFields(a jsonAt, depth int) (out record.Schema) {
	properties, names := jsonProperties(a)
	for _, name := range names {
		field := b.json(a.in(properties[name]), depth+1)
		field.Name = name
		out = append(out, field)
	}
	// The parts of allOf each contribute properties.
	s, _ := a.v.(map[string]any)
	for _, part := range listOf(s["allOf"]) {
		if !b.allow(1, depth) {
			break
		}
		for _, f := range b.jsonFields(jsonOptional(a.in(part)), depth+1) {
			if out.Index(f.Name) < 0 {
				out = append(out, f)
			}
		}
	}
	return out
}

var (
	jsonScalars = map[string]record.Type{"boolean": record.Boolean, "integer": record.BigInt, "number": record.Double, "string": record.Text}
	jsonFormats = map[string]record.Type{"date-time": record.TimestampTZ, "date": record.Date, "uuid": record.UUID}
)

func (b *structs) json(a jsonAt, depth int) record.Field {
	a = jsonOptional(a)
	s, _ := a.v.(map[string]any)
	format, _ := s["format"].(string)
	types := slices.DeleteFunc(slices.Clone(typesOf(s["type"])), func(t string) bool { return t == "null" })
	switch _, names := jsonProperties(a); {
	case s["type"] == nil || len(types) != 1:
	case types[0] == "string" && jsonFormats[format] != record.Unknown:
		return record.Field{Type: jsonFormats[format]}
	case jsonScalars[types[0]] != record.Unknown:
		return record.Field{Type: jsonScalars[types[0]]}
	case types[0] == "array" && s["prefixItems"] == nil && b.allow(1, depth):
		return arrayOf(b.json(a.in(s["items"]), depth+1))
	case types[0] == "object" && b.allow(len(names), depth):
		return structOf(b.jsonFields(a, depth))
	}
	return record.Field{Type: record.JSONB}
}

// Descriptor returns the serialized FileDescriptorSet of a protobuf subject's latest schema.
func (s *Subject) Descriptor() ([]byte, error) { return descriptorSet(s.latest) }
