package protobuf_test

import (
	"encoding/json"
	"fmt"
	"math"
	"strings"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/millrace/millrace/record"
)

// The oracle computes the columns from a message that Google's library has parsed.

func hasValue(m protoreflect.Message, f protoreflect.FieldDescriptor) bool {
	return m.Has(f) || !f.HasPresence() || f.HasDefault() && f.ContainingOneof() == nil
}

func (c compiled) column(m protoreflect.Message, column record.Field) record.Value {
	null := record.Value{Type: column.Type, Null: true}
	if o := m.Descriptor().Oneofs().ByName(protoreflect.Name(column.Name)); o != nil && m.WhichOneof(o) != nil {
		return record.Value{Type: record.Text, Bytes: []byte(m.WhichOneof(o).Name())}
	}
	f := m.Descriptor().Fields().ByName(protoreflect.Name(column.Name))
	switch {
	case f == nil || !hasValue(m, f):
		return null
	case column.Type == record.JSONB:
		text, err := json.Marshal(c.fieldJSON(f, m.Get(f)))
		if err != nil {
			panic(err)
		}
		return parse(record.JSONB, string(text))
	case !f.IsList():
		return c.element(f, m.Get(f), column)
	}
	elements := record.NewColumn(column.Type.Elem(), 0)
	for i := range m.Get(f).List().Len() {
		elements.AppendValue(c.element(f, m.Get(f).List().Get(i), record.Field{Type: elements.Type, Declared: column.Declared}))
	}
	return record.Value{Type: column.Type, Bytes: record.AppendArray(nil, &elements)}
}

func parse(t record.Type, text string) record.Value {
	v, err := record.ParseText(t, text)
	if err != nil {
		panic(err)
	}
	return v
}

func (c compiled) element(f protoreflect.FieldDescriptor, v protoreflect.Value, column record.Field) record.Value {
	out := record.Value{Type: column.Type}
	switch x := v.Interface().(type) {
	case protoreflect.Message:
		fields := x.Descriptor().Fields()
		switch column.Type {
		case record.Row:
			var values []record.Value
			for _, inner := range column.Declared.Fields {
				values = append(values, c.column(x, inner))
			}
			out.Bytes = record.AppendRowValue(nil, values)
		case record.TimestampTZ:
			out.Int = x.Get(fields.Get(0)).Int()*1e6 + x.Get(fields.Get(1)).Int()/1e3
		case record.IntervalT:
			out.Interval.Micros = x.Get(fields.Get(0)).Int()*1e6 + x.Get(fields.Get(1)).Int()/1e3
		default:
			return c.element(fields.Get(0), x.Get(fields.Get(0)), column)
		}
	case []byte:
		out.Bytes = x
	case float32, float64:
		out.Float = v.Float()
	case protoreflect.EnumNumber:
		out.Bytes = fmt.Append(nil, c.valueJSON(f, v))
	default:
		return parse(column.Type, fmt.Sprint(x))
	}
	return out
}

func (c compiled) fieldJSON(f protoreflect.FieldDescriptor, v protoreflect.Value) any {
	switch {
	case f.IsMap():
		out := map[string]any{}
		for key, value := range v.Map().Range {
			out[key.String()] = c.valueJSON(f.MapValue(), value)
		}
		return out
	case f.IsList():
		out := []any{}
		for i := range v.List().Len() {
			out = append(out, c.valueJSON(f, v.List().Get(i)))
		}
		return out
	}
	return c.valueJSON(f, v)
}

func (c compiled) valueJSON(f protoreflect.FieldDescriptor, v protoreflect.Value) any {
	switch x := v.Interface().(type) {
	case protoreflect.Message:
		return c.messageJSON(x)
	case []byte:
		return append([]byte{}, x...)
	case float32, float64:
		if math.IsNaN(v.Float()) || math.IsInf(v.Float(), 0) {
			return strings.NewReplacer("+Inf", "Infinity", "Inf", "Infinity").Replace(fmt.Sprint(x))
		}
	case protoreflect.EnumNumber:
		if f.Enum().Name() == "NullValue" {
			return nil
		}
		if named := f.Enum().Values().ByNumber(x); named != nil {
			return named.Name()
		}
	}
	return v.Interface()
}

func (c compiled) messageJSON(m protoreflect.Message) any {
	desc, out := m.Descriptor(), map[string]any{}
	switch name, fields := string(desc.Name()), desc.Fields(); {
	case name == "Timestamp", name == "Duration", name == "FieldMask":
		text, _ := protojson.Marshal(m.Interface())
		return json.RawMessage(text)
	case name == "Value":
		if f := m.WhichOneof(desc.Oneofs().Get(0)); f != nil {
			return c.fieldJSON(f, m.Get(f))
		}
		return nil
	case name == "Struct", strings.HasSuffix(name, "Value"):
		return c.fieldJSON(fields.Get(0), m.Get(fields.Get(0)))
	case name == "Any":
		url, content := m.Get(fields.Get(0)).String(), m.Get(fields.Get(1)).Bytes()
		out["value"] = content
		if typ, err := c.types.FindMessageByURL(url); err == nil {
			inner := typ.New()
			if err := proto.Unmarshal(content, inner.Interface()); err != nil {
				panic(err)
			}
			out = c.messageJSON(inner).(map[string]any)
		}
		out["@type"] = url
		return out
	}
	for i := range desc.Fields().Len() {
		if f := desc.Fields().Get(i); hasValue(m, f) {
			out[f.TextName()] = c.fieldJSON(f, m.Get(f))
		}
	}
	return out
}
