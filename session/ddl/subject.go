package ddl

import (
	"cmp"
	"context"
	"encoding/base64"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/session/resolve"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/define"
	"github.com/millrace/millrace/sql/syntax"
)

// A stream or table takes from a subject of the schema registry what its statement omits: the format, the columns, a protobuf descriptor, and
// Avro's reader schema. The definition keeps a copy, so that later changes of the subject do not affect it.

// subject reads a subject for the relation with a name. It returns nil if the subject does not exist.
func (sb *subjects) subject(ctx context.Context, name, relation string) (*Subject, error) {
	// The subjects that are named after the relation itself belong to its owner.
	if topic, table := sb.registry.Relations(name); topic != relation {
		on := access.Object{Class: access.Relation, Name: topic, Kind: "topic"}
		all := access.Object{Class: access.Relation, Name: table, Kind: "table"}
		if err := sb.auth.Check(access.Select, on); err != nil && sb.auth.Check(access.Insert, on) != nil && sb.catalog.Policy().Check(sb.auth.Current(), access.Select, all) != nil {
			return nil, fault.Wrap(fault.KindOf(err), err, "subject %q", name)
		}
	}
	return sb.registry.Subject(ctx, name)
}

// fromSubject completes a statement from its subject. The subject is nil where the statement needs none, or declares Avro columns without one.
// key is the primary key of a table.
func (sb *subjects) fromSubject(ctx context.Context, st *syntax.CreateStream, key []string, out result.Output) (*syntax.CreateStream, *Subject, error) {
	named, explicit := st.Option(syntax.OptionSubject)
	_, hasFormat := st.Option("format")
	_, hasDescriptor := st.Option(syntax.OptionDescriptor)
	_, hasProto := st.Option(syntax.OptionProto)
	format := st.Format()
	usable := format == formats.JSON || format == formats.Avro || format == formats.Protobuf
	switch {
	case explicit && (!usable || st.Made != nil):
		return nil, nil, st.Src.Fail(named.At, syntax.StateParameter, "", "option subject requires format avro, json or protobuf, without a source,")
	case !usable || hasDescriptor || hasProto || st.Connector != nil || st.Made != nil || format == formats.JSON && st.Declared() && !explicit:
		return st, nil, nil
	}
	topic := st.Name
	if st.Topic() != "" {
		def := &streamv1.Stream{}
		if _, err := resolve.Plan(ctx, sb.names, func(c sql.Catalog) (*streamv1.Stream, error) { return def, define.ReadTopic(st, def, c) }); err != nil {
			return nil, nil, err
		}
		topic = sb.catalog.Snapshot().NameOf(def.Log)
	}
	name, at := cmp.Or(named.Value, topic+"-value"), cmp.Or(named.ValueAt, st.NameAt)
	subject, err := sb.subject(ctx, name, st.Name)
	switch {
	case err != nil:
		return nil, nil, err
	case subject == nil && st.Declared() && format == formats.Avro:
		notice := fmt.Sprintf("subject %q does not exist in the schema registry, so no reader schema supplies defaults", name)
		return st.WithOption(syntax.OptionSubject, name), nil, out.Notice("00000", notice)
	case subject == nil && st.Declared() && format == formats.Protobuf:
		return nil, nil, st.Src.Fail(at, syntax.StateParameter, "", "format protobuf needs the option proto or descriptor, or subject %q in the schema registry,", name)
	case subject == nil && st.Declared():
		return nil, nil, st.Src.Fail(at, syntax.StateNoObject, "", "subject %q does not exist in the schema registry", name)
	case subject == nil:
		return nil, nil, st.Src.Fail(at, syntax.StateSyntax, "declare the columns, register the schema, or name another subject with subject = '...'",
			"%q has no columns, and subject %q does not exist in the schema registry", st.Name, name)
	case hasFormat && subject.Format != format:
		return nil, nil, st.Src.Fail(at, syntax.StateParameter, "write format = '"+subject.Format+"'", "the latest schema of subject %q is not of format %s", name, format)
	}
	filled, err := withSubject(st.WithFormat(subject.Format).WithOption(syntax.OptionSubject, name), subject, key)
	if err != nil {
		return nil, nil, st.Src.Fail(at, syntax.StateParameter, "", "subject %q: %v", name, err)
	}
	return filled, subject, nil
}

// tableFromSubject is fromSubject for a table.
func (sb *subjects) tableFromSubject(ctx context.Context, st *syntax.CreateTable, out result.Output) (*syntax.CreateTable, *Subject, error) {
	stream, subject, err := sb.fromSubject(ctx, &st.CreateStream, st.PrimaryKey(), out)
	if err != nil || stream == &st.CreateStream {
		return st, nil, err
	}
	filled := *st
	filled.CreateStream = *stream
	return &filled, subject, nil
}

// withSubject fills in the columns and the protobuf descriptor.
func withSubject(st *syntax.CreateStream, subject *Subject, key []string) (*syntax.CreateStream, error) {
	if subject.Format == formats.Protobuf {
		set, err := subject.Schema.Descriptor()
		if err != nil {
			return nil, err
		}
		return define.WithMessage(st.WithOption(syntax.OptionDescriptor, base64.StdEncoding.EncodeToString(set)), key)
	}
	if st.Declared() {
		return st, nil
	}
	columns, err := subject.Schema.Columns()
	return st.WithColumns(columns), err
}

// pinSubject gives an Avro definition its reader and writer schema. Without a subject, SQL writes with a schema that is generated from the columns.
func (sb *subjects) pinSubject(ctx context.Context, def *streamv1.Stream, subject *Subject) error {
	if def.Format != formats.Avro {
		return nil
	}
	if subject != nil {
		def.Reading.AvroReader, def.Reading.AvroWriter = subject.ID, subject.ID
		byID := func(a, b *millracev1.AvroSchema) int { return cmp.Compare(a.Id, b.Id) }
		def.Avro.Schemas = slices.CompactFunc(slices.SortedFunc(slices.Values(subject.Avro), byID), func(a, b *millracev1.AvroSchema) bool { return a.Id == b.Id })
		return nil
	}
	text, err := formats.AvroSchemaOf(def)
	if err != nil {
		return err
	}
	generated, err := sb.registry.AddUnlisted(ctx, text)
	def.Reading.AvroReader, def.Reading.AvroWriter, def.Avro.Schemas = 0, generated.Id, []*millracev1.AvroSchema{generated}
	return err
}

// refreshAvro makes cmd, if it changes the columns of an Avro stream or table, also switch to schemas that match them.
// subject is the value of SET (subject = ...), or empty.
func (sb *subjects) refreshAvro(ctx context.Context, cmd *internalv1.AlterColumns, subject string) error {
	o := sb.catalog.Snapshot().ByName[cmd.Name]
	if o == nil || o.Stream.GetFormat() != formats.Avro || o.Stream.Log != 0 {
		return nil
	}
	def := proto.CloneOf(sb.catalog.Snapshot().LogOf(o.Stream))
	if def.Reading = proto.CloneOf(cmp.Or(cmd.Reading, def.Reading)); record.ReadsExactly(def.Reading) {
		return fault.SQL(fault.Invalid, "22023", "format avro needs reading = %d or higher", record.ReadingLenient)
	}
	if !applyToColumns(def, cmd.Changes) && subject == "" {
		return nil
	}
	found, err := sb.registry.Subject(ctx, def.Avro.Subject)
	if subject != "" {
		found, err = sb.subject(ctx, subject, cmd.Name)
	}
	if err != nil {
		return err
	}
	if found != nil && found.Format != formats.Avro {
		found = nil
	}
	switch computed := slices.ContainsFunc(def.Columns, func(c *millracev1.Column) bool { return record.IsComputed(c.Name) }); {
	case found == nil && subject != "":
		return fault.SQL(fault.NotFound, syntax.StateNoObject, "subject %q does not exist in the schema registry, or its latest schema is not an Avro schema", subject)
	case computed && (found != nil || def.Reading.AvroReader != 0):
		return fault.SQL(fault.Unsupported, "0A000", "%q is written with the schema of subject %q, which has no field for an index expression or a converted column", cmd.Name, def.Avro.Subject)
	case found == nil && def.Reading.AvroReader != 0:
		return nil // the subject was deleted, and its pinned schema stays in use
	}
	if err := sb.pinSubject(ctx, def, found); err != nil {
		return err
	}
	res, err := sb.tx.Propose(ctx, &internalv1.Command{Op: &internalv1.Command_PinAvroSchemas{PinAvroSchemas: &internalv1.PinAvroSchemas{
		Stream: def.Id, Schemas: def.Avro.Schemas, Subject: subject,
	}}})
	if err == nil {
		err = sb.catalog.Reached(ctx, res.Index)
	}
	if err == nil && formats.PinnedAvro(sb.catalog.Snapshot().LogOf(def).Avro, def.Reading.AvroWriter) == nil {
		err = fault.SQL(fault.Invalid, "54000", "%q has reached the size limit for its Avro schemas; create another one and copy the rows", cmd.Name)
	}
	cmd.Reading = def.Reading
	return err
}

// applyToColumns gives def the names and types that its columns will have, and reports whether they change. The applier validates the changes.
func applyToColumns(def *streamv1.Stream, changes []*internalv1.ColumnChange) (changed bool) {
	def.Schemas = nil
	index := func(name string) int {
		return slices.IndexFunc(def.Columns, func(c *millracev1.Column) bool { return c.Name == name })
	}
	for _, ch := range changes {
		_, redeclared := ch.What.(*internalv1.ColumnChange_SetDeclared)
		switch at := index(ch.Column); {
		case at < 0 && ch.GetAdd() != nil:
			def.Columns = append(def.Columns, proto.CloneOf(ch.GetAdd()))
		case at < 0:
			continue
		case ch.GetDrop():
			def.Columns = slices.Delete(def.Columns, at, at+1)
		case ch.GetRename() != "" && index(ch.GetRename()) < 0:
			def.Columns[at].Name = ch.GetRename()
		case ch.GetConvert() != nil:
			def.Columns[at].Type, def.Columns[at].Declared = ch.GetConvert().Type, ch.GetConvert().Declared
		case redeclared:
			def.Columns[at].Declared = ch.GetSetDeclared()
		case ch.GetBecome() != "" && index(ch.GetBecome()) >= 0:
			def.Columns[index(ch.GetBecome())].Name = ch.Column
			def.Columns = slices.Delete(def.Columns, at, at+1)
		default:
			continue
		}
		changed = true
	}
	return changed
}
