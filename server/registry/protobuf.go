package registry

import (
	"encoding/base64"
	"slices"
	"strings"

	"github.com/bufbuild/protocompile"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/millrace/millrace/record/protobuf"
	"github.com/millrace/millrace/record/protobuf/protofile"
)

type protobufLanguage struct{}

// rootFile is what a schema is called while it is compiled; those that it uses have the names that it imports them by.
const rootFile = "schema of the subject.proto"

// sentDescriptor returns the descriptor that some serializers send for a schema, as base64; nil: it is a text.
func sentDescriptor(s *Schema) *descriptorpb.FileDescriptorProto {
	file := &descriptorpb.FileDescriptorProto{}
	raw, err := base64.StdEncoding.DecodeString(strings.TrimSpace(s.Text))
	if err != nil || proto.Unmarshal(raw, file) != nil || file.Name == nil {
		return nil
	}
	for _, m := range file.MessageType {
		nameInJSON(m)
	}
	return file
}

// nameInJSON fills in what fields are called in JSON, which those of Python and others leave out: the compiler takes that for names that are all empty.
func nameInJSON(m *descriptorpb.DescriptorProto) {
	for _, f := range m.Field {
		if f.JsonName == nil {
			f.JsonName = proto.String(jsonName(f.GetName()))
		}
	}
	for _, inner := range m.NestedType {
		nameInJSON(inner)
	}
}

func source(s *Schema, name string) protocompile.SearchResult {
	if file := sentDescriptor(s); file != nil {
		file.Name = &name
		return protocompile.SearchResult{Proto: file}
	}
	return protofile.Source(s.Text)
}

func compileProtobuf(s *Schema, uses []named) (protoreflect.FileDescriptor, error) {
	files := map[string]*Schema{rootFile: s}
	for _, u := range uses {
		files[u.name] = u.Schema
	}
	file, err := protofile.Compile(rootFile, protocompile.ResolverFunc(func(path string) (protocompile.SearchResult, error) {
		if files[path] == nil {
			return protocompile.SearchResult{}, errorf(badSchema, "it imports %q, which is not among its references", path)
		}
		return source(files[path], path), nil
	}))
	if err != nil {
		return nil, errorf(badSchema, "invalid protobuf schema: %s", strings.ReplaceAll(err.Error(), rootFile, "line"))
	}
	return file, nil
}

// descriptorSet returns the FileDescriptorSet of a protobuf schema.
func descriptorSet(s *Schema) ([]byte, error) {
	file, err := compileProtobuf(s, s.uses)
	if err != nil {
		return nil, err
	}
	return protobuf.Serialize(file)
}

func (protobufLanguage) check(s *Schema, uses []named) error {
	file, err := compileProtobuf(s, uses)
	if err == nil && file.Messages().Len() == 0 && file.Enums().Len() == 0 {
		return errorf(badSchema, "invalid protobuf schema: it defines no message")
	}
	return err
}

func (l protobufLanguage) parse(s *Schema, uses []named) error {
	_, err := compileProtobuf(s, uses)
	return err
}

// normal is the descriptor, with those of the schemas that it uses: comments, white space and the way in which types are named don't count.
func (protobufLanguage) normal(s *Schema, uses []named) (string, error) {
	file, err := compileProtobuf(s, uses)
	if err != nil {
		return "", err
	}
	all := &descriptorpb.FileDescriptorSet{}
	done := map[string]bool{}
	var add func(protoreflect.FileDescriptor)
	add = func(f protoreflect.FileDescriptor) {
		if done[f.Path()] || strings.HasPrefix(f.Path(), "google/protobuf/") {
			return
		}
		done[f.Path()] = true
		out := protodesc.ToFileDescriptorProto(f)
		out.SourceCodeInfo = nil
		for _, m := range out.MessageType {
			plain(m)
		}
		all.File = append(all.File, out)
		for i := range f.Imports().Len() {
			add(f.Imports().Get(i).FileDescriptor)
		}
	}
	add(file)
	text, err := proto.MarshalOptions{Deterministic: true}.Marshal(all)
	return string(text), err
}

// plain leaves out of a message what compilers may write otherwise: names in JSON that fields have anyway, and where the entries of maps stand.
func plain(m *descriptorpb.DescriptorProto) {
	for _, f := range m.Field {
		if f.GetJsonName() == jsonName(f.GetName()) {
			f.JsonName = nil
		}
	}
	slices.SortStableFunc(m.NestedType, func(a, b *descriptorpb.DescriptorProto) int {
		switch x, y := a.GetOptions().GetMapEntry(), b.GetOptions().GetMapEntry(); {
		case x == y:
			return 0
		case y:
			return -1
		}
		return 1
	})
	for _, inner := range m.NestedType {
		plain(inner)
	}
}

// descriptor returns the serialized FileDescriptorProto of a schema.
func descriptor(s *Schema, uses []named) ([]byte, error) {
	file, err := compileProtobuf(s, uses)
	if err != nil {
		return nil, err
	}
	out := protodesc.ToFileDescriptorProto(file)
	out.SourceCodeInfo, out.Name = nil, proto.String("default.proto") // as clients know it
	return proto.MarshalOptions{Deterministic: true}.Marshal(out)
}
