// Package avro converts between Avro's binary encoding and the values that package record works with.
//
// The result of decoding a record is part of a cluster's stored state, because views are recomputed from their logs. It must not change with a
// library's version, and it must exist for every schema that another registry has accepted. The package therefore has its own parser, which
// checks only what decoding needs: it accepts any name, and ignores a default that does not fit its field.
package avro

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
)

// Kind is one of Avro's primitive or complex types.
type Kind string

// The kinds, named as in a schema.
const (
	Null    Kind = "null"
	Boolean Kind = "boolean"
	Int     Kind = "int"
	Long    Kind = "long"
	Float   Kind = "float"
	Double  Kind = "double"
	String  Kind = "string"
	Bytes   Kind = "bytes"
	Fixed   Kind = "fixed"
	Enum    Kind = "enum"
	Array   Kind = "array"
	Map     Kind = "map"
	Union   Kind = "union"
	Record  Kind = "record"
)

// Type is a parsed schema. Records may refer to themselves. A Type does not change after Parse returns it.
type Type struct {
	Kind    Kind
	Logical string   // empty unless the logical type is known and valid for Kind
	Name    string   // of a named type, without its namespace
	Aliases []string // likewise

	Size             int // of a fixed, in bytes
	Precision, Scale int // of a decimal
	Symbols          []string
	DefaultSymbol    string // empty: the enum has none
	Fields           []Field
	Elem             *Type // an array's items, or a map's values
	Branches         []*Type
}

// Field is a field of a record.
type Field struct {
	Name       string
	Aliases    []string
	Type       *Type
	Default    any // as JSON has it, with json.Number for numbers
	HasDefault bool
}

// LogicalJSON marks a string that holds a JSON document. Other implementations ignore a logical type that they do not know.
const LogicalJSON = "json"

const (
	// maxDepth bounds the nesting of schemas and of values.
	maxDepth = 100
	// maxDigits bounds a decimal's scale and its size in bytes.
	maxDigits = 1000
)

// Parse reads a schema. references are the schemas that it refers to, each after its own references.
func Parse(text string, references []string) (*Type, error) {
	p := parser{named: map[string]*Type{}}
	for _, r := range references {
		if _, err := p.document(r); err != nil {
			return nil, fmt.Errorf("referenced schema: %w", err)
		}
	}
	return p.document(text)
}

type parser struct{ named map[string]*Type } // by full name

func (p *parser) document(text string) (*Type, error) {
	dec := json.NewDecoder(strings.NewReader(text))
	dec.UseNumber()
	var v any
	if err := dec.Decode(&v); err != nil {
		return nil, fmt.Errorf("invalid JSON: %w", err)
	}
	if dec.More() {
		return nil, errors.New("invalid JSON: text follows the schema")
	}
	return p.parse(v, "", 0)
}

func (p *parser) parse(v any, space string, depth int) (*Type, error) {
	if depth > maxDepth {
		return nil, fmt.Errorf("nesting exceeds %d levels", maxDepth)
	}
	switch v := v.(type) {
	case string:
		return p.byName(v, space)
	case []any:
		t := &Type{Kind: Union}
		for _, b := range v {
			branch, err := p.parse(b, space, depth+1)
			if err != nil {
				return nil, err
			}
			if branch.Kind == Union {
				return nil, errors.New("a union contains a union")
			}
			t.Branches = append(t.Branches, branch)
		}
		return t, nil
	case map[string]any:
		return p.object(v, space, depth)
	}
	return nil, errors.New("a type must be a name, an object or an array")
}

func (p *parser) byName(name, space string) (*Type, error) {
	switch k := Kind(name); k {
	case Null, Boolean, Int, Long, Float, Double, String, Bytes:
		return &Type{Kind: k}, nil
	}
	if t := p.named[fullName(name, space)]; t != nil {
		return t, nil
	}
	if t := p.named[name]; t != nil {
		return t, nil
	}
	return nil, fmt.Errorf("type %.100q is not defined", name)
}

func (p *parser) object(v map[string]any, space string, depth int) (t *Type, err error) {
	kind, ok := v["type"].(string)
	if !ok {
		return p.parse(v["type"], space, depth+1)
	}
	t = &Type{Kind: Kind(kind)}
	switch t.Kind {
	case Array:
		t.Elem, err = p.parse(v["items"], space, depth+1)
	case Map:
		t.Elem, err = p.parse(v["values"], space, depth+1)
	case Record, "error", Enum, Fixed:
		err = p.define(t, v, space, depth)
	default:
		if t, err = p.byName(kind, space); err != nil || t.Name != "" {
			return t, err
		}
	}
	t.setLogical(v)
	return t, err
}

// define reads a named type.
func (p *parser) define(t *Type, v map[string]any, space string, depth int) error {
	name, _ := v["name"].(string)
	if t.Name = shortName(name); t.Name == "" {
		return fmt.Errorf("a %s has no name", t.Kind)
	}
	if own, ok := v["namespace"].(string); ok {
		space = own
	}
	name = fullName(name, space)
	space = name[:max(strings.LastIndexByte(name, '.'), 0)]
	p.named[name] = t // before the fields, which may refer to it
	for _, alias := range texts(v["aliases"]) {
		t.Aliases = append(t.Aliases, shortName(alias))
	}
	switch t.Kind {
	case Fixed:
		if t.Size = number(v["size"], -1); t.Size < 0 {
			return fmt.Errorf("fixed %q has no valid size", name)
		}
		return nil
	case Enum:
		t.Symbols = texts(v["symbols"])
		t.DefaultSymbol, _ = v["default"].(string)
		if all, ok := v["symbols"].([]any); !ok || len(all) != len(t.Symbols) {
			return fmt.Errorf("enum %q has no list of symbols", name)
		}
		return nil
	}
	t.Kind = Record
	fields, ok := v["fields"].([]any)
	if !ok {
		return fmt.Errorf("record %q has no list of fields", name)
	}
	seen := make(map[string]bool, len(fields))
	for _, item := range fields {
		object, _ := item.(map[string]any)
		f := Field{Aliases: texts(object["aliases"])}
		if f.Name, _ = object["name"].(string); f.Name == "" || seen[f.Name] {
			return fmt.Errorf("record %q has a field with a missing or duplicate name %q", name, f.Name)
		}
		seen[f.Name] = true
		f.Default, f.HasDefault = object["default"]
		var err error
		if f.Type, err = p.parse(object["type"], space, depth+1); err != nil {
			return fmt.Errorf("field %q: %w", f.Name, err)
		}
		t.Fields = append(t.Fields, f)
	}
	return nil
}

// setLogical ignores an unknown or invalid logical type, as the specification requires.
func (t *Type) setLogical(v map[string]any) {
	name, _ := v["logicalType"].(string)
	valid := false
	switch name {
	case "decimal":
		t.Precision, t.Scale = number(v["precision"], 0), number(v["scale"], 0)
		valid = (t.Kind == Bytes || t.Kind == Fixed) && t.Precision > 0 && t.Scale >= 0 && t.Scale <= min(t.Precision, maxDigits)
	case "uuid":
		valid = t.Kind == String || t.Kind == Fixed && t.Size == 16
	case "duration":
		valid = t.Kind == Fixed && t.Size == 12
	case LogicalJSON:
		valid = t.Kind == String
	default:
		unit, ok := timeUnits[name]
		valid = ok && unit.kind == t.Kind
	}
	if valid {
		t.Logical = name
	}
}

// Optional returns the other branch of a union of null and one type, the branch of a union of one type, and otherwise t.
func (t *Type) Optional() *Type {
	var found *Type
	for _, b := range t.Branches {
		if b.Kind != Null && found != nil {
			return t
		} else if b.Kind != Null {
			found = b
		}
	}
	if found == nil {
		return t
	}
	return found
}

func fullName(name, space string) string {
	if space == "" || strings.Contains(name, ".") {
		return name
	}
	return space + "." + name
}

func shortName(name string) string { return name[strings.LastIndexByte(name, '.')+1:] }

func texts(v any) (out []string) {
	items, _ := v.([]any)
	for _, item := range items {
		if s, ok := item.(string); ok {
			out = append(out, s)
		}
	}
	return out
}

func number(v any, otherwise int) int {
	text, _ := v.(json.Number)
	n, err := text.Int64()
	if err != nil || n != int64(int32(n)) {
		return otherwise
	}
	return int(n)
}
