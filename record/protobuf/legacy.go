package protobuf

import (
	"encoding/json"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
)

// NewLegacyDecoder is NewDecoder for the records of a schema from 0.5.0 or earlier. Column files and views hold their values, so they must
// not change: a declared default is NULL, and JSONB is in protobuf's canonical mapping, which omits defaults.
func NewLegacyDecoder(columns []Column, m *Message, reading *record.Reading) (*Decoder, error) {
	d, err := NewDecoder(columns, m, m, reading)
	if err != nil {
		return nil, err
	}
	for i := range d.root.fields {
		f := &d.root.fields[i]
		desc := m.desc.Fields().ByNumber(f.number)
		if desc != nil && desc.HasPresence() {
			f.absent = record.Value{Type: f.absent.Type, Null: true}
		}
		if f.form == formJSON {
			f.legacy = &legacyField{desc, m.types(), f.absent}
		}
	}
	return d, nil
}

type legacyField struct {
	desc   protoreflect.FieldDescriptor
	types  *dynamicpb.Types
	absent record.Value
}

// read prints a message that has only this field as JSON, and takes the field from that.
func (f *legacyField) read(d *Decoder, all values, v *record.Value) error {
	var only []byte
	for all.next() {
		only = appendField(only, f.desc.Number(), all.wire, all.bits, all.data)
	}
	m := dynamicpb.NewMessage(f.desc.ContainingMessage())
	if err := (proto.UnmarshalOptions{AllowPartial: true, Resolver: f.types}).Unmarshal(only, m); err != nil || all.err != nil {
		return errMalformed
	}
	text, err := protojson.MarshalOptions{UseProtoNames: true, AllowPartial: true, Resolver: f.types}.Marshal(m)
	var members map[string]json.RawMessage
	if err == nil {
		err = json.Unmarshal(text, &members)
	}
	if err != nil {
		return fault.Wrap(fault.Invalid, err, "protobuf field has no JSON form")
	}
	if member := members[f.desc.TextName()]; member != nil && string(member) != "null" {
		return d.text.Text(record.JSONB, member, v)
	}
	*v = f.absent
	return nil
}
