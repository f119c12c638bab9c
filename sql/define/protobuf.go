package define

import (
	"cmp"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/record/protobuf"
	"github.com/millrace/millrace/record/protobuf/protofile"
	"github.com/millrace/millrace/sql/syntax"
)

// DescriptorOf returns the FileDescriptorSet that the option proto or descriptor gives, or nil if there is neither.
func DescriptorOf(src *syntax.Source, options []syntax.Option) (set []byte, err error) {
	for _, o := range options {
		switch {
		case o.Name != syntax.OptionProto && o.Name != syntax.OptionDescriptor:
			continue
		case set != nil:
			return nil, src.Fail(o.At, syntax.StateParameter, "", "options proto and descriptor cannot be used together")
		}
		if set, err = protofile.FromOption(o.Name, o.Value); err != nil {
			return nil, src.LiteralError(o.ValueAt, err)
		}
	}
	return set, nil
}

// messageOf returns the message that a statement selects in a descriptor set.
func messageOf(s *syntax.CreateStream, set []byte) (*protobuf.Message, error) {
	name, _ := s.Option(syntax.OptionMessage)
	m, err := protobuf.Load(set, name.Value)
	if err != nil {
		return nil, s.Src.LiteralError(cmp.Or(name.ValueAt, s.NameAt), err)
	}
	return m, nil
}

// TopicMessage returns the message that a materialized view's topic has its rows in, or nil if that is JSON.
func TopicMessage(v *syntax.CreateView) (*protobuf.Message, error) {
	var name syntax.Option
	if at := slices.IndexFunc(v.Options, func(o syntax.Option) bool { return o.Name == syntax.OptionMessage }); at >= 0 {
		name = v.Options[at]
	}
	set, err := DescriptorOf(v.Src, v.Options)
	switch {
	case err == nil && set == nil && name.Name != "":
		return nil, fault.SQL(fault.Invalid, syntax.StateParameter, "option message needs the option proto or descriptor")
	case set == nil:
		return nil, err
	}
	return protobuf.Load(set, name.Value)
}

// setMessage gives a definition its protobuf message, and rejects the options for one in other formats.
func setMessage(s *syntax.CreateStream, out *streamv1.Stream) (err error) {
	if out.DescriptorSet, err = DescriptorOf(s.Src, s.Options); err != nil {
		return err
	}
	switch _, named := s.Option(syntax.OptionMessage); {
	case out.Format != formats.Protobuf && (named || out.DescriptorSet != nil):
		return s.Src.Fail(s.Options[0].At, syntax.StateParameter, "add format = 'protobuf'", "options proto, descriptor and message require format protobuf, not %s", out.Format)
	case out.Format != formats.Protobuf:
		return nil
	case out.DescriptorSet == nil:
		return s.Src.Fail(s.Options[0].At, syntax.StateParameter, "", "format protobuf needs the option proto or descriptor")
	}
	m, err := messageOf(s, out.DescriptorSet)
	if err == nil {
		out.Message = m.Name()
	}
	return err
}

// WithMessage completes a statement that has the option proto or descriptor. It adds the format, the columns unless they are declared, and a column for each
// nested field that is a key or the event time. key is the primary key of a table.
func WithMessage(s *syntax.CreateStream, key []string) (*syntax.CreateStream, error) {
	set, err := DescriptorOf(s.Src, s.Options)
	if err != nil || set == nil {
		return s, err
	}
	m, err := messageOf(s, set)
	if err != nil {
		return nil, err
	}
	var derived record.Schema
	if !s.Declared() {
		derived = m.Columns()
	}
	streamKey, _ := s.Option("key")
	paths := append(slices.Clone(key), streamKey.Value)
	if s.Watermark != nil {
		paths = append(paths, s.Watermark.Column)
	}
	for _, path := range paths {
		_, undeclared := s.Find(path, 0)
		if column, ok := m.Column(path); ok && strings.Contains(path, ".") && undeclared != nil && derived.Index(path) < 0 {
			derived = append(derived, column)
		}
	}
	out := new(*s)
	if _, stated := s.Option("format"); !stated { // setMessage rejects another one
		out = s.WithFormat(formats.Protobuf)
	}
	out.Columns = slices.Clone(s.Columns)
	for _, f := range derived {
		out.Columns = append(out.Columns, syntax.ColumnDef{Name: f.Name, At: s.NameAt, Type: f.Type, Limit: f.Declared, Def: FieldDefault(m, f)})
	}
	return out, nil
}

// FieldDefault returns the DEFAULT with which INSERT may omit a column whose field cannot be NULL, or "" if the field can.
func FieldDefault(m *protobuf.Message, column record.Field) string {
	v := m.Default(column)
	switch {
	case v.Null:
		return ""
	case v.Type == record.Boolean && v.Int == 0:
		return "false"
	}
	text := string(record.AppendTextValue(nil, v))
	if text == "0" && v.Type != record.Text {
		return text
	}
	return syntax.LiteralText(text)
}
