package protobuf

import (
	"encoding/binary"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"
	_ "google.golang.org/protobuf/types/known/anypb" // for addWellKnown
	_ "google.golang.org/protobuf/types/known/durationpb"
	_ "google.golang.org/protobuf/types/known/emptypb"
	_ "google.golang.org/protobuf/types/known/fieldmaskpb"
	_ "google.golang.org/protobuf/types/known/structpb"
	_ "google.golang.org/protobuf/types/known/timestamppb"
	_ "google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/millrace/millrace/internal/fault"
)

// Files is a set of compiled .proto files.
type Files struct {
	registry *protoregistry.Files
	main     protoreflect.FileDescriptor // the last of the set, which is where protoc puts the file that it was asked to compile
}

// Message is a message type, with the files that define it.
type Message struct {
	files *Files
	desc  protoreflect.MessageDescriptor
}

// Parse reads a serialized FileDescriptorSet. It may omit the files of the well-known types. Errors are fault.Invalid.
func Parse(serialized []byte) (*Files, error) {
	const remedy = "generate it with protoc --include_imports --descriptor_set_out"
	set := &descriptorpb.FileDescriptorSet{}
	if err := proto.Unmarshal(serialized, set); err != nil || len(set.File) == 0 {
		return nil, fault.SQL(fault.Invalid, "22023", "the descriptor is not a FileDescriptorSet; %s", remedy)
	}
	main := set.File[len(set.File)-1].GetName()
	addWellKnown(set)
	registry, err := protodesc.NewFiles(set)
	if err != nil {
		return nil, fault.SQL(fault.Invalid, "22023", "the descriptor is invalid (%v); %s", err, remedy)
	}
	f := &Files{registry: registry}
	f.main, err = registry.FindFileByPath(main)
	return f, err
}

// addWellKnown adds the files google/protobuf/*.proto that are imported but missing.
func addWellKnown(set *descriptorpb.FileDescriptorSet) {
	have := make(map[string]bool)
	for _, f := range set.File {
		have[f.GetName()] = true
	}
	for i := 0; i < len(set.File); i++ { // the list grows
		for _, name := range set.File[i].GetDependency() {
			if have[name] {
				continue
			}
			have[name] = true
			if known, err := protoregistry.GlobalFiles.FindFileByPath(name); err == nil && known.Package() == "google.protobuf" {
				set.File = append(set.File, protodesc.ToFileDescriptorProto(known))
			}
		}
	}
}

// Serialize returns the FileDescriptorSet of a file and its imports, in the form that Parse reads.
func Serialize(file protoreflect.FileDescriptor) ([]byte, error) {
	set, done := &descriptorpb.FileDescriptorSet{}, map[string]bool{}
	var add func(protoreflect.FileDescriptor)
	add = func(f protoreflect.FileDescriptor) {
		if done[f.Path()] {
			return
		}
		done[f.Path()] = true
		for i := range f.Imports().Len() {
			add(f.Imports().Get(i).FileDescriptor)
		}
		out := protodesc.ToFileDescriptorProto(f)
		out.SourceCodeInfo = nil
		set.File = append(set.File, out)
	}
	add(file)
	return proto.MarshalOptions{Deterministic: true}.Marshal(set)
}

// Load is Parse followed by Files.Message.
func Load(serialized []byte, name string) (*Message, error) {
	files, err := Parse(serialized)
	if err != nil {
		return nil, err
	}
	return files.Message(name)
}

// Message finds a message by its full name, or by its name within the main file's package. An empty name selects that file's first message.
func (f *Files) Message(name string) (*Message, error) {
	if name == "" && f.main.Messages().Len() == 0 {
		return nil, fault.SQL(fault.Invalid, "42704", "file %s defines no message", f.main.Path())
	}
	if name == "" {
		return &Message{f, f.main.Messages().Get(0)}, nil
	}
	for _, full := range []string{strings.TrimPrefix(name, "."), string(f.main.Package()) + "." + name} {
		if desc := f.find(protoreflect.FullName(full)); desc != nil {
			return &Message{f, desc}, nil
		}
	}
	return nil, fault.SQL(fault.NotFound, "42704", "unknown message %q; the schema defines %s", name, strings.Join(f.names(), ", "))
}

func (f *Files) find(name protoreflect.FullName) protoreflect.MessageDescriptor {
	d, _ := f.registry.FindDescriptorByName(name) // nil if it is not found
	desc, _ := d.(protoreflect.MessageDescriptor)
	return desc
}

// names returns the full names of the main file's top-level messages.
func (f *Files) names() []string {
	var names []string
	for i := range f.main.Messages().Len() {
		names = append(names, string(f.main.Messages().Get(i).FullName()))
	}
	return names
}

// At returns the messages that a path of indexes in the main file may stand for. Serializers for a schema registry name a record's type in that way.
// They disagree on whether the entries of maps count as nested messages, so a path can have two meanings.
func (f *Files) At(path []int) (found []*Message) {
	for _, countsEntries := range []bool{false, true} {
		var desc protoreflect.MessageDescriptor
		within := f.main.Messages()
		for _, index := range path {
			if desc = nth(within, index, countsEntries); desc == nil {
				break
			}
			within = desc.Messages()
		}
		if desc != nil {
			found = append(found, &Message{f, desc})
		}
	}
	return found
}

func nth(messages protoreflect.MessageDescriptors, index int, countsEntries bool) protoreflect.MessageDescriptor {
	for i := range messages.Len() {
		if m := messages.Get(i); countsEntries || !m.IsMapEntry() {
			if index--; index < 0 {
				return m
			}
		}
	}
	return nil
}

// Name returns the message's full name.
func (m *Message) Name() string { return string(m.desc.FullName()) }

// Prefix returns what a serializer for a schema registry writes before the message, if its file has some ID.
func (m *Message) Prefix(id uint32) []byte {
	var path []int
	for d := protoreflect.Descriptor(m.desc); d != m.desc.ParentFile(); d = d.Parent() {
		path = slices.Insert(path, 0, d.Index())
	}
	prefix := binary.BigEndian.AppendUint32([]byte{0}, id)
	if slices.Equal(path, []int{0}) {
		return append(prefix, 0) // the short form for the first message
	}
	for _, n := range slices.Insert(path, 0, len(path)) {
		prefix = binary.AppendVarint(prefix, int64(n))
	}
	return prefix
}

// Files returns the files of the message, with its own as the main file.
func (m *Message) Files() *Files { return &Files{m.files.registry, m.desc.ParentFile()} }

func (m *Message) types() *dynamicpb.Types { return dynamicpb.NewTypes(m.files.registry) }

// fieldsOf returns the fields of a message, in the order of their declaration.
func fieldsOf(m protoreflect.MessageDescriptor) []protoreflect.FieldDescriptor {
	fields := make([]protoreflect.FieldDescriptor, m.Fields().Len())
	for i := range fields {
		fields[i] = m.Fields().Get(i)
	}
	return fields
}

// oneofOf returns the oneof that a field belongs to, or nil. The oneof with which proto3 represents an optional field does not count.
func oneofOf(f protoreflect.FieldDescriptor) protoreflect.OneofDescriptor {
	if o := f.ContainingOneof(); o != nil && !o.IsSynthetic() {
		return o
	}
	return nil
}

// typeName returns a field's type as a .proto file has it.
func typeName(f protoreflect.FieldDescriptor) string {
	name := f.Kind().String()
	switch {
	case f.IsMap():
		return "map<" + typeName(f.MapKey()) + ", " + typeName(f.MapValue()) + ">"
	case f.Message() != nil:
		name = string(f.Message().FullName())
	case f.Enum() != nil:
		name = string(f.Enum().FullName())
	}
	if f.IsList() {
		return "repeated " + name
	}
	return name
}

// wellKnown identifies the messages of package google.protobuf that have their own SQL type or JSON form.
type wellKnown uint8

const (
	ordinary wellKnown = iota
	knownTimestamp
	knownDuration
	knownWrapper // has one scalar field, value
	knownStruct  // Struct and ListValue, which stand for their only field
	knownValue
	knownAny
	knownFieldMask
)

var wrappers = []protoreflect.Name{"DoubleValue", "FloatValue", "Int64Value", "UInt64Value", "Int32Value", "UInt32Value", "BoolValue", "StringValue", "BytesValue"}

var knownByName = map[protoreflect.Name]wellKnown{
	"Timestamp": knownTimestamp, "Duration": knownDuration, "Struct": knownStruct, "ListValue": knownStruct, "Value": knownValue, "Any": knownAny, "FieldMask": knownFieldMask,
}

// wellKnownOf accepts nil. A user's message that has taken a well-known name, but not its fields, is ordinary.
func wellKnownOf(m protoreflect.MessageDescriptor) wellKnown {
	if m == nil || m.FullName().Parent() != "google.protobuf" {
		return ordinary
	}
	genuine, err := protoregistry.GlobalTypes.FindMessageByName(m.FullName())
	same := func(a, b protoreflect.FieldDescriptor) bool {
		return a.Number() == b.Number() && a.Name() == b.Name() && typeName(a) == typeName(b)
	}
	switch {
	case err != nil || !slices.EqualFunc(fieldsOf(m), fieldsOf(genuine.Descriptor()), same):
		return ordinary
	case slices.Contains(wrappers, m.Name()):
		return knownWrapper
	}
	return knownByName[m.Name()]
}
