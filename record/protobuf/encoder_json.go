package protobuf

import (
	"errors"
	"slices"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protopath"
	"google.golang.org/protobuf/reflect/protorange"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/dynamicpb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/millrace/millrace/internal/fault"
)

// appendFromJSON appends the occurrences of a field for a JSON value, by reading it as the only member of the field's message.
func appendFromJSON(dst []byte, within *Message, b *binding, value []byte) ([]byte, error) {
	if b.list { // one element of a JSONB[]
		value = slices.Concat([]byte("["), value, []byte("]"))
	}
	m, types := dynamicpb.NewMessage(b.field.ContainingMessage()), anyTypes{within.types()}
	err := protojson.UnmarshalOptions{AllowPartial: true, Resolver: types}.Unmarshal(slices.Concat([]byte(`{"`+b.field.TextName()+`":`), value, []byte("}")), m)
	if err == nil {
		err = protorange.Options{Resolver: types.Types}.Range(m, types.unwrap, nil)
	}
	if err == nil {
		dst, err = proto.MarshalOptions{AllowPartial: true, Deterministic: true}.MarshalAppend(dst, m)
	}
	if err != nil {
		return nil, fault.SQL(fault.Invalid, "22P02", "the JSON value does not match type %s: %v", typeName(b.field), err)
	}
	return dst, nil
}

// anyTypes reads an Any of an unknown type as jsonWriter writes it, which is also the JSON form of an Any with a BytesValue.
type anyTypes struct{ *dynamicpb.Types }

func (t anyTypes) FindMessageByURL(url string) (protoreflect.MessageType, error) {
	found, err := t.Types.FindMessageByURL(url)
	if errors.Is(err, protoregistry.NotFound) {
		return (&wrapperspb.BytesValue{}).ProtoReflect().Type(), nil
	}
	return found, err
}

// unwrap replaces the BytesValue in an Any of an unknown type with its bytes.
func (t anyTypes) unwrap(path protopath.Values) error {
	m, ok := path.Index(-1).Value.Interface().(protoreflect.Message)
	if !ok || wellKnownOf(m.Descriptor()) != knownAny {
		return nil
	}
	url, content := m.Descriptor().Fields().Get(0), m.Descriptor().Fields().Get(1)
	if _, err := t.Types.FindMessageByURL(m.Get(url).String()); err == nil {
		return nil
	}
	var wrapped wrapperspb.BytesValue
	err := proto.Unmarshal(m.Get(content).Bytes(), &wrapped)
	m.Set(content, protoreflect.ValueOfBytes(wrapped.Value))
	return err
}
