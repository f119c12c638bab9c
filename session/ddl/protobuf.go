package ddl

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/record/protobuf"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/define"
	"github.com/millrace/millrace/sql/syntax"
)

// The message of a protobuf stream or table changes like its columns: the records that are appended afterwards get a new schema, and the earlier ones keep
// theirs. Producers of an earlier version keep running, so the new message must read their records too.

// messageVersion is a message with the descriptor set that defines it.
type messageVersion struct {
	set []byte
	*protobuf.Message
}

// optionValue returns the value of an option of ALTER ... SET, or "".
func optionValue(st *syntax.AlterColumns, name string) string {
	if at := slices.IndexFunc(st.Options, func(o syntax.Option) bool { return o.Name == name }); at >= 0 {
		return st.Options[at].Value
	}
	return ""
}

// requestedMessage returns the message that a statement sets, or nil.
func (sb *subjects) requestedMessage(ctx context.Context, st *syntax.AlterColumns, def *streamv1.Stream) (*messageVersion, error) {
	set, err := define.DescriptorOf(st.Src, st.Options)
	subject, name := optionValue(st, syntax.OptionSubject), optionValue(st, syntax.OptionMessage)
	switch {
	case err != nil || set != nil:
	case subject != "":
		set, err = sb.latestDescriptor(ctx, subject, def.Name)
	case name != "":
		set = def.DescriptorSet
	default:
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	m, err := protobuf.Load(set, cmp.Or(name, def.Message))
	return &messageVersion{set, m}, err
}

func (sb *subjects) latestDescriptor(ctx context.Context, subject, relation string) ([]byte, error) {
	found, err := sb.subject(ctx, subject, relation)
	if err != nil {
		return nil, err
	}
	if found == nil || found.Format != formats.Protobuf {
		return nil, fault.SQL(fault.NotFound, syntax.StateNoObject, "subject %q does not exist in the schema registry, or its latest schema is not a protobuf schema", subject)
	}
	return found.Schema.Descriptor()
}

// withRenamedFields returns a statement that also renames the columns whose fields the next message has renamed.
func withRenamedFields(st *syntax.AlterColumns, def *streamv1.Stream, next *protobuf.Message) (*syntax.AlterColumns, error) {
	current, err := formats.MessageOf(def)
	if err != nil {
		return nil, err
	}
	out := *st
	for _, c := range def.Columns {
		if to, ok := current.Renamed(c.Name, next); ok && c.Computed == nil {
			out.Actions = append(slices.Clip(out.Actions), syntax.ColumnAction{What: syntax.ActionRename, ColumnDef: syntax.ColumnDef{Name: c.Name, At: st.From}, To: to})
		}
	}
	return &out, nil
}

// planMessage validates the columns of a protobuf stream or table after an alteration, and adds the change of its message to it. next is the message that the
// statement sets, or nil.
func (sb *subjects) planMessage(ctx context.Context, a *alteration, next *messageVersion, subject string) error {
	def, after := a.table.Stream, proto.CloneOf(a.table.Stream)
	if !applyToColumns(after, a.changes()) && next == nil || def.Log != 0 {
		return nil
	}
	// Another node may still be unable to decode the new columns.
	if err := sb.cluster.RequireUpgrade("changing the columns or the message of a protobuf stream or table"); err != nil {
		return err
	}
	current, err := formats.MessageOf(def)
	if err != nil {
		return err
	}
	if next == nil {
		next = &messageVersion{def.DescriptorSet, current}
		// As for Avro, a new column switches to the latest schema of the subject.
		if checkColumns(after, next) != nil && formats.UsesRegistry(def) {
			if next.set, err = sb.latestDescriptor(ctx, def.Avro.Subject, def.Name); err == nil {
				next.Message, err = protobuf.Load(next.set, def.Message)
			}
		}
	}
	if err == nil && (!bytes.Equal(next.set, def.DescriptorSet) || next.Name() != def.Message) {
		a.cmd.DescriptorSet, a.cmd.Message, err = next.set, next.Name(), checkMessageChange(def, next.Message)
	}
	if err = cmp.Or(err, checkColumns(after, next)); err != nil {
		return err
	}
	reading := proto.CloneOf(cmp.Or(a.cmd.Reading, def.Reading, &millracev1.Reading{Version: record.ReadingExact}))
	reading.ProtobufDefaults, reading.ProtobufRegistry = true, reading.ProtobufRegistry || subject != ""
	if a.cmd.Subject = subject; !proto.Equal(reading, def.Reading) || subject != "" && subject != def.Avro.GetSubject() {
		a.cmd.Reading = reading
	}
	fillDefaults(a, next.Message)
	return nil
}

// checkColumns returns an error unless the columns of a definition match a message.
func checkColumns(def *streamv1.Stream, m *messageVersion) error {
	_, err := formats.NewEncoder(&streamv1.Stream{Name: def.Name, Format: formats.Protobuf, Columns: formats.Stored(def).Columns, DescriptorSet: m.set, Message: m.Name()})
	if errors.Is(err, protobuf.ErrNoField) {
		return fault.SQL(fault.Invalid, syntax.StateNoColumn, "%v; set a version of the message that has the field or reserves its name, or drop the column", err)
	}
	return err
}

// checkMessageChange returns an error if a message would misread the records of any version that a definition has had.
func checkMessageChange(def *streamv1.Stream, next *protobuf.Message) error {
	history := slices.DeleteFunc(slices.Clone(def.Schemas), func(s *millracev1.Schema) bool { return s.Message == "" })
	if len(history) == 0 {
		history = []*millracev1.Schema{{DescriptorSet: def.DescriptorSet, Message: def.Message}}
	}
	versions := make([]*protobuf.Message, len(history))
	for i, s := range history {
		var err error
		if versions[i], err = protobuf.Load(s.DescriptorSet, s.Message); err != nil {
			return err
		}
	}
	if err := protobuf.CheckChange(versions, next); err != nil {
		return fault.Wrap(fault.Invalid, err, "the new message would misread records of %q", def.Name)
	}
	return nil
}

// fillDefaults gives the existing rows of a table the default of each new field that cannot be NULL. Otherwise UPDATE could not write them again.
func fillDefaults(a *alteration, m *protobuf.Message) {
	for _, ac := range a.actions {
		if c := ac.Add; c != nil && c.Fill == nil && a.table.Kind == syntax.ObjectTable {
			if v := m.Default(catalogcache.SchemaOf([]*millracev1.Column{c})[0]); !v.Null {
				c.Fill = new(string(record.AppendTextValue(nil, v)))
			}
		}
	}
}

// moveMessageChange makes an earlier command of a job change the message instead of the last one.
func moveMessageChange(last, earlier *internalv1.AlterColumns) {
	if last.Message != "" || last.Reading.GetProtobufDefaults() {
		earlier.DescriptorSet, earlier.Message, earlier.Reading = last.DescriptorSet, last.Message, last.Reading
		last.DescriptorSet, last.Message, last.Reading = nil, "", nil
	}
}

// messageWarnings describes what a change of the message has done to the columns, and how to read its new fields. Either object may be nil.
func messageWarnings(before, after *sql.Object) (warnings []string) {
	if before == nil || after == nil || before.Stream == nil || bytes.Equal(before.Stream.DescriptorSet, after.Stream.GetDescriptorSet()) {
		return nil
	}
	earlier, err := formats.MessageOf(before.Stream)
	current, otherErr := formats.MessageOf(after.Stream)
	if err != nil || otherErr != nil { // another object has taken the name
		return nil
	}
	for _, c := range before.Columns {
		if to, ok := earlier.Renamed(c.Name, current); ok {
			warnings = append(warnings, fmt.Sprintf("column %q is now named %q, like its field", c.Name, to))
		}
	}
	var actions []string
	added, extended := current.Additions(earlier, after.Columns)
	for _, c := range added {
		action := "ADD COLUMN " + syntax.NameText(c.Name) + " " + c.TypeName()
		if value := define.FieldDefault(current, c); value != "" {
			action += " DEFAULT " + value
		}
		actions = append(actions, action)
	}
	for _, c := range extended {
		actions = append(actions, "ALTER COLUMN "+syntax.NameText(c.Name)+" TYPE "+c.TypeName())
	}
	if len(actions) > 0 {
		warnings = append(warnings, fmt.Sprintf("message %s has new fields; to read them, run ALTER %s %s %s",
			current.Name(), strings.ToUpper(string(after.Kind)), syntax.Quoted(after.Name), strings.Join(actions, ", ")))
	}
	return warnings
}
