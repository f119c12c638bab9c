package protobuf_test

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/millrace/millrace/record/protobuf"
	"github.com/millrace/millrace/record/protobuf/protofile"
)

// compiled is one message type, for this package and for Google's library.
type compiled struct {
	*protobuf.Message
	desc  protoreflect.MessageDescriptor
	types *dynamicpb.Types
	set   []byte // the descriptor set
	parse func([]byte, proto.Message) error
}

// compile returns the first message of a file.
func compile(t testing.TB, text string) compiled {
	t.Helper()
	serialized, err := protofile.CompileText(text)
	if err != nil {
		t.Fatalf("%v\n%s", err, text)
	}
	m, err := protobuf.Load(serialized, "")
	if err != nil {
		t.Fatal(err)
	}
	var set descriptorpb.FileDescriptorSet
	if err := proto.Unmarshal(serialized, &set); err != nil {
		t.Fatal(err)
	}
	files, err := protodesc.NewFiles(&set)
	if err != nil {
		t.Fatal(err)
	}
	desc, _ := files.FindDescriptorByName(protoreflect.FullName(m.Name()))
	return compiled{m, desc.(protoreflect.MessageDescriptor), dynamicpb.NewTypes(files), serialized, proto.Unmarshal}
}

const imports = `import "google/protobuf/any.proto"; import "google/protobuf/duration.proto"; import "google/protobuf/empty.proto";
import "google/protobuf/field_mask.proto"; import "google/protobuf/struct.proto"; import "google/protobuf/timestamp.proto"; import "google/protobuf/wrappers.proto";
`

var (
	keyTypes    = strings.Fields("int32 int64 uint32 uint64 sint32 sint64 fixed32 fixed64 sfixed32 sfixed64 bool string")
	scalarTypes = append(strings.Fields("float double bytes E"), keyTypes...)
	knownTypes  = strings.Fields("Timestamp Duration Any Struct Value ListValue Empty FieldMask Int64Value UInt64Value StringValue BoolValue FloatValue BytesValue")
	defaults    = map[string]string{"float": "1.5", "double": "-inf", "bytes": `"\001"`, "E": "B", "bool": "true", "string": `"none"`}
)

const generatedMessages = 4

// schema is a generated file with the messages M0 to M3, which may refer to each other.
type schema struct {
	*rand.Rand
	syntax   string
	messages [generatedMessages][]field
	reserved [generatedMessages][]string
	symbols  int // of the enum E
	numbers  int
}

type field struct {
	label, typ, name, options string
	number                    int
	inOneof                   bool
}

func pick[T any](r *rand.Rand, from ...T) T { return from[r.IntN(len(from))] }

func newSchema(seed uint64) *schema {
	s := &schema{Rand: rand.New(rand.NewPCG(seed, 0)), symbols: 2}
	s.syntax = pick(s.Rand, `syntax = "proto2";`, `syntax = "proto3";`, `edition = "2023";`)
	for m := range s.messages {
		for range 1 + s.IntN(12) {
			s.addField(m)
		}
	}
	return s
}

func (s *schema) addField(m int) {
	s.numbers += pick(s.Rand, 1, 1, 1, 1, 1, 1, 1, 9, 130)
	f := field{name: fmt.Sprint("f", s.numbers), number: s.numbers, typ: pick(s.Rand, scalarTypes...)}
	if s.IntN(20) == 0 {
		f.number += 1 << 28
	}
	proto2, edition, scalar := strings.Contains(s.syntax, "proto2"), strings.HasPrefix(s.syntax, "edition"), s.IntN(5) < 3
	if !scalar {
		f.typ = pick(s.Rand, fmt.Sprint("M", s.IntN(generatedMessages)), "google.protobuf."+pick(s.Rand, knownTypes...))
		if edition && s.IntN(3) == 0 {
			f.options = "[features.message_encoding = DELIMITED]"
		}
	}
	switch shape := s.IntN(10); {
	case shape < 2:
		f.label = "repeated"
	case shape < 3:
		f.typ, f.options = fmt.Sprintf("map<%s, %s>", pick(s.Rand, keyTypes...), f.typ), ""
	case shape < 5:
		f.inOneof = true
	case shape < 6 && scalar && (proto2 || edition):
		f.options = "[default = 7]"
		if value, ok := defaults[f.typ]; ok {
			f.options = "[default = " + value + "]"
		}
	case shape < 8 && scalar && edition:
		f.options = "[features.field_presence = IMPLICIT]"
	case shape < 7 && !edition:
		f.label = "optional"
	}
	if proto2 && f.label == "" && !f.inOneof && !strings.HasPrefix(f.typ, "map") {
		f.label = "optional"
	}
	s.messages[m] = append(s.messages[m], f)
}

// evolve makes one compatible change.
func (s *schema) evolve() {
	m := s.IntN(generatedMessages)
	at := s.IntN(len(s.messages[m]))
	switch f := &s.messages[m][at]; s.IntN(6) {
	case 0:
		s.symbols++
	case 1:
		if wider, ok := map[string]string{"int32": "int64", "uint32": "int64", "sint32": "sint64"}[f.typ]; ok {
			f.typ = wider
		}
	case 2:
		if len(s.messages[m]) > 1 && !f.inOneof {
			s.reserved[m] = append(s.reserved[m], f.name)
			s.messages[m] = slices.Delete(s.messages[m], at, at+1)
		}
	default:
		s.addField(m)
	}
}

func (s *schema) String() string {
	text := s.syntax + " package gen;\n" + imports
	for m, fields := range s.messages {
		var plain, oneof string
		for _, f := range fields {
			if line := fmt.Sprintf("  %s %s %s = %d %s;\n", f.label, f.typ, f.name, f.number, f.options); f.inOneof {
				oneof += line
			} else {
				plain += line
			}
		}
		if oneof != "" {
			plain += "oneof choice {\n" + oneof + "}\n"
		}
		for _, name := range s.reserved[m] {
			if !strings.HasPrefix(s.syntax, "edition") {
				name = `"` + name + `"`
			}
			plain += "reserved " + name + ";\n"
		}
		text += fmt.Sprintf("message M%d {\n%s}\n", m, plain)
	}
	text += "enum E { NEGATIVE_UNUSED = 0; NEGATIVE = -1;"
	for i := range s.symbols {
		text += fmt.Sprintf(" %c = %d;", 'A'+i, i+1)
	}
	return text + " }\n"
}

// message returns a random message. It is sometimes the concatenation of two, which a parser must merge.
func (s *schema) message(t testing.TB, c compiled) (wire []byte) {
	for range pick(s.Rand, 1, 1, 2) {
		m := dynamicpb.NewMessage(c.desc)
		s.fill(m, c, 0)
		wire, _ = proto.MarshalOptions{Deterministic: true}.MarshalAppend(wire, m)
	}
	return wire
}

func (s *schema) fill(m protoreflect.Message, c compiled, depth int) {
	fields := m.Descriptor().Fields()
	switch m.Descriptor().FullName() {
	case "google.protobuf.Timestamp", "google.protobuf.Duration":
		m.Set(fields.Get(0), protoreflect.ValueOfInt64(pick(s.Rand, 0, 1, 1_700_000_000, s.Int64N(1e11))))
		m.Set(fields.Get(1), protoreflect.ValueOfInt32(pick(s.Rand, 0, 5e8, 1000, s.Int32N(1e9))))
		return
	case "google.protobuf.FieldMask":
		m.Mutable(fields.Get(0)).List().Append(protoreflect.ValueOfString("rider.first_name"))
		return
	case "google.protobuf.Any":
		inner := dynamicpb.NewMessage(c.desc)
		s.fill(inner, c, depth+2)
		content, _ := proto.MarshalOptions{Deterministic: true}.Marshal(inner)
		m.Set(fields.Get(0), protoreflect.ValueOfString(pick(s.Rand, "type.googleapis.com/gen.M0", "example.com/other.Type")))
		m.Set(fields.Get(1), protoreflect.ValueOfBytes(append(content, 0xf8, 0xff, 0x7f, 0))) // with an unknown field, so that it replaces an earlier one
		return
	}
	for i := range fields.Len() {
		f, count := fields.Get(i), s.IntN(4)
		if count == 0 || depth > 3 && f.Message() != nil {
			continue
		}
		for range count {
			switch {
			case f.IsMap():
				entries := m.Mutable(f).Map()
				entries.Set(s.value(f.MapKey(), nil, c, depth).MapKey(), s.value(f.MapValue(), entries.NewValue, c, depth))
			case f.IsList():
				m.Mutable(f).List().Append(s.value(f, m.Mutable(f).List().NewElement, c, depth))
			case !m.Has(f):
				m.Set(f, s.value(f, func() protoreflect.Value { return m.NewField(f) }, c, depth))
			}
		}
	}
}

func (s *schema) value(f protoreflect.FieldDescriptor, empty func() protoreflect.Value, c compiled, depth int) protoreflect.Value {
	bits := pick(s.Rand, 0, 1, 300, math.MaxUint64, 1<<63, 1<<31, s.Uint64())
	real := pick(s.Rand, 0, -1.5, 0.1, 1e30, math.NaN(), math.Inf(1), s.NormFloat64())
	switch f.Kind() {
	case protoreflect.BoolKind:
		return protoreflect.ValueOf(bits&1 == 1)
	case protoreflect.Int32Kind, protoreflect.Sint32Kind, protoreflect.Sfixed32Kind:
		return protoreflect.ValueOf(int32(bits))
	case protoreflect.Uint32Kind, protoreflect.Fixed32Kind:
		return protoreflect.ValueOf(uint32(bits))
	case protoreflect.Int64Kind, protoreflect.Sint64Kind, protoreflect.Sfixed64Kind:
		return protoreflect.ValueOf(int64(bits))
	case protoreflect.Uint64Kind, protoreflect.Fixed64Kind:
		return protoreflect.ValueOf(bits)
	case protoreflect.FloatKind:
		return protoreflect.ValueOf(float32(real))
	case protoreflect.DoubleKind:
		return protoreflect.ValueOf(real)
	case protoreflect.StringKind:
		return protoreflect.ValueOf(pick(s.Rand, "", "a", "Zürich", "\"\\\n{[", strings.Repeat("x", 200)))
	case protoreflect.BytesKind:
		return protoreflect.ValueOf([]byte(pick(s.Rand, "", "\x00\xff", "bytes")))
	case protoreflect.EnumKind:
		if values := f.Enum().Values(); f.Enum().IsClosed() || values.Len() == 1 || s.IntN(5) > 0 {
			return protoreflect.ValueOf(values.Get(s.IntN(values.Len())).Number())
		}
		return protoreflect.ValueOf(protoreflect.EnumNumber(99))
	}
	v := empty()
	s.fill(v.Message(), c, depth+1)
	return v
}
