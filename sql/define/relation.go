package define

import (
	"slices"

	"google.golang.org/protobuf/proto"

	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/datagen"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/sql/bind"
	"github.com/millrace/millrace/sql/parser/convert"
	"github.com/millrace/millrace/sql/syntax"
)

// keptDefault is the text of a column's DEFAULT as it is kept. A literal of an enum is kept without the type's name, which may change.
func keptDefault(src *syntax.Source, s syntax.Span, col syntax.ColumnDef) string {
	if e, err := convert.Expression(src, s, "a DEFAULT expression"); err == nil && col.Limit.Enum != nil {
		if cast, ok := e.(*syntax.CastTo); ok && (cast.Of != nil || bind.IsCastToEnum(cast, col.Limit)) {
			if l, ok := cast.Arg.(*syntax.Constant); ok && l.Kind == syntax.LitString {
				return syntax.LiteralText(l.Text)
			}
		}
	}
	return convert.StoredExpression(src, s)
}

// StreamOf validates CREATE STREAM, and returns the definition with ID 0. Errors include 42701 (a duplicate column), 42703 and 42804 (an unknown or
// unsuitable key or watermark column), 42939 (a reserved name) and 22023 (an invalid option).
func StreamOf(s *syntax.CreateStream) (*streamv1.Stream, error) { return relationOf(s, false) }

// relationOf is StreamOf for a stream, or for the part that a table has in common with one.
func relationOf(s *syntax.CreateStream, table bool) (*streamv1.Stream, error) {
	src := s.Src
	if err := unresolved(src, s.Columns); err != nil {
		return nil, err
	}
	if len(s.Columns) == 0 {
		return nil, src.Fail(s.NameAt, syntax.StateSyntax, "", "stream %q has no columns", s.Name)
	}
	out := &streamv1.Stream{Name: s.Name, Format: "json", IdleUs: syntax.DefaultIdle, Source: proto.CloneOf(s.Made)}
	if err := syntax.CheckNameWithin(src, s.NameAt, s.Name, syntax.MaxStreamName); err != nil {
		return nil, err
	}
	if err := setTopic(s, out); err != nil {
		return nil, err
	}
	seen := map[string]bool{}
	for i, col := range s.Columns {
		switch {
		case i >= syntax.MaxColumns:
			return nil, src.Fail(col.At, syntax.StateTooManyColumns, "", "stream %q has more than %d columns", s.Name, syntax.MaxColumns)
		case seen[col.Name]:
			return nil, src.Fail(col.At, syntax.StateDuplicate, "", "column %q is specified more than once", col.Name)
		}
		if err := syntax.CheckColumnName(src, col); err != nil {
			return nil, err
		}
		seen[col.Name] = true
		if col.DefAt != (syntax.Span{}) {
			if _, err := bind.Default(src, col.DefAt, col); err != nil {
				return nil, err
			}
			col.Def = keptDefault(src, col.DefAt, col)
		}
		if s.Made != nil {
			col.Limit = record.Declared{} // whoever makes the records has types of its own
		}
		out.Columns = append(out.Columns, declaredColumn(&col))
	}
	if err := setWatermark(s, out); err != nil {
		return nil, err
	}
	for _, o := range s.Options {
		if err := setStreamOption(s, out, o); err != nil {
			return nil, err
		}
	}
	if !table {
		if err := setComputedTime(s, out); err != nil {
			return nil, err
		}
	}
	reading := record.NewestReading()
	subject, hasSubject := s.Option(syntax.OptionSubject)
	if out.Format == formats.Protobuf {
		reading.ProtobufDefaults, reading.ProtobufRegistry = true, hasSubject
	}
	if out.Format == formats.Avro || reading.ProtobufRegistry {
		out.Avro = &millracev1.Avro{Subject: subject.Value}
	}
	if err := setMessage(s, out); err != nil {
		return nil, err
	}
	if out.Source == nil && out.Format != formats.Raw {
		var err error
		if out.Reading, err = s.Src.Reading(reading, s.Options); err != nil {
			return nil, err
		}
	}
	if out.Source != nil {
		if err := datagen.CheckStream(out); err != nil {
			return nil, src.LiteralError(s.NameAt, err)
		}
	}
	if _, err := formats.NewDecoder(out, nil); err != nil {
		return nil, src.LiteralError(s.NameAt, err)
	}
	return out, nil
}

func declaredColumn(c *syntax.ColumnDef) *millracev1.Column {
	user := ""
	if c.User != nil {
		user = c.User.Name
	}
	return &millracev1.Column{UserType: user, Name: c.Name, Type: c.Type.String(), Declared: c.Limit.String(), NotNull: c.NotNull, Default: syntax.KeptDefault(c.Def, c.Type, c.NotNull), Identity: c.Identity, Generated: c.Generated, Json: c.JSON}
}

func setWatermark(s *syntax.CreateStream, out *streamv1.Stream) error {
	w := s.Watermark
	if w == nil {
		return nil
	}
	col, err := s.Find(w.Column, w.At)
	if err != nil && (w.Column != formats.TimestampColumn || s.Made != nil) {
		return err
	}
	switch {
	case err == nil && !col.Type.IsInstant():
		return s.Src.Fail(w.At, syntax.StateMismatch, "it must be TIMESTAMPTZ or TIMESTAMP", "WATERMARK column %q is of type %s", w.Column, col.Type)
	case w.Again != w.Column:
		return errWatermarkExpression(s.Src, w)
	}
	out.WatermarkColumn = w.Column
	if s.Made == nil {
		out.MaxAheadUs = syntax.DefaultMaxAhead
	}
	if w.Delay != "" {
		if out.WatermarkDelayUs, err = s.Src.Duration(w.DelayAt, w.Delay); err != nil {
			return err
		}
	}
	return nil
}

func setStreamOption(s *syntax.CreateStream, out *streamv1.Stream, o syntax.Option) (err error) {
	src := s.Src
	switch o.Name {
	case "format":
		out.Format = syntax.LowerASCII(o.Value)
		if s.Connector != nil && (out.Format == "parquet" || out.Format == "avro") {
			out.Format = formats.JSON // as which the connector hands over such rows
		}
		if formats := []string{"json", "csv", formats.Avro, "protobuf", formats.Raw}; !slices.Contains(formats, out.Format) {
			hint := syntax.Suggest(out.Format, formats)
			if hint == "" {
				hint = "use json, csv, avro, protobuf or raw"
			}
			return src.Fail(o.ValueAt, syntax.StateParameter, hint, "unknown format %q", o.Value)
		}
	case "key":
		if err := checkKey(s, o.Value, o.ValueAt); err != nil {
			return err
		}
		out.Key = o.Value
	case "retention":
		if o.Value != "0" {
			out.RetentionUs, err = src.Duration(o.ValueAt, o.Value)
		}
	case syntax.OptionIdle:
		out.IdleUs, err = src.Idle(o)
	case syntax.OptionMaxAhead, syntax.OptionMaxBehind:
		switch {
		case s.Made != nil:
			return src.Fail(o.At, syntax.StateParameter, "", "option %s applies only to records appended by producers, but stream %q has a source", o.Name, s.Name)
		case out.WatermarkColumn == "":
			return src.Fail(o.At, syntax.StateParameter, "add WATERMARK FOR column AS column - INTERVAL '...'", "option %s requires an event time, but stream %q has no WATERMARK", o.Name, s.Name)
		}
		limit := &out.MaxAheadUs
		if o.Name == syntax.OptionMaxBehind {
			limit = &out.MaxBehindUs
		}
		*limit, err = src.MaxAhead(o)
	case syntax.OptionQuietAfter:
		out.QuietAfterUs, err = src.QuietAfter(o)
	case "retention_bytes":
		out.RetentionBytes, err = src.ByteCount(o)
	}
	return err
}

// checkKey checks that a column can be a key.
func checkKey(s *syntax.CreateStream, name string, pos int) error {
	col, err := s.Find(name, pos)
	if err != nil {
		return err
	}
	if col.Type.HasForms() && col.Type != record.Numeric {
		return s.Src.Fail(pos, syntax.StateMismatch, "choose another column", "column %q cannot be the key, because equal values of type %s can have different representations", col.Name, col.Type)
	}
	return nil
}

// TableOf validates CREATE TABLE, and returns the definition of the table's log with ID 0. Errors are those of StreamOf, and 42P16 for a second primary
// key.
func TableOf(t *syntax.CreateTable) (*streamv1.Stream, error) {
	if err := unresolved(t.Src, t.Columns); err != nil {
		return nil, err
	}
	if t.Key == nil {
		if err := addRowNumbers(t); err != nil {
			return nil, err
		}
	}
	var names []string
	for _, k := range t.Key {
		if slices.Contains(names, k.Name) {
			return nil, t.Src.Fail(k.Pos(), syntax.StateDuplicate, "", "column %q appears twice in the primary key", k.Name)
		}
		if err := checkKey(&t.CreateStream, k.Name, k.Pos()); err != nil {
			return nil, err
		}
		names = append(names, k.Name)
		for i := range t.Columns {
			if t.Columns[i].Name == k.Name {
				t.Columns[i].NotNull = true
			}
		}
	}
	if err := checkGenerated(t); err != nil {
		return nil, err
	}
	out, err := relationOf(&t.CreateStream, true)
	if err != nil {
		return nil, err
	}
	out.PrimaryKey = names
	if len(names) == 1 {
		out.Key = names[0]
	}
	return out, tableChecks(t, out)
}

// addRowNumbers gives a table without a primary key one: its identity column if it has one, else RowColumn.
func addRowNumbers(t *syntax.CreateTable) error {
	for _, o := range t.Options {
		if o.Name == "format" && syntax.LowerASCII(o.Value) != formats.JSON {
			return t.Src.Fail(t.NameAt, syntax.StateBadTable, "add PRIMARY KEY after a column", "table %q with format %s requires a primary key", t.Name, o.Value)
		}
	}
	for _, c := range t.Columns {
		if c.Identity != 0 {
			return t.SetKey(t.NameAt, syntax.ColumnRef{At: syntax.At(c.At), Name: c.Name})
		}
	}
	if len(t.Columns) == 0 {
		return nil // which is refused for itself
	}
	t.Columns = append(t.Columns, syntax.ColumnDef{Name: syntax.RowColumn, At: t.NameAt, Type: record.BigInt, NotNull: true, Identity: millracev1.Identity_IDENTITY_ALWAYS})
	return t.SetKey(t.NameAt, syntax.ColumnRef{At: syntax.At(t.NameAt), Name: syntax.RowColumn})
}

// setTopic reads the options that tell where a stream's records are.
func setTopic(s *syntax.CreateStream, out *streamv1.Stream) error {
	if _, ok := s.Option(syntax.OptionTopic); ok {
		for _, o := range s.Options {
			if slices.Contains([]string{syntax.OptionPartitions, "retention", "retention_bytes", "source", syntax.OptionLocalRetention, syntax.OptionArchive, syntax.OptionSealAfter}, o.Name) {
				return s.Src.Fail(o.At, syntax.StateParameter, "set it on the topic", "option %q does not apply to a stream that reads a topic", o.Name)
			}
		}
	}
	o, ok := s.Option(syntax.OptionPartitions)
	if !ok {
		return nil
	}
	if s.Made != nil {
		return s.Src.Fail(o.At, syntax.StateParameter, "", "stream %q has a source that writes to all partitions of the cluster, so option %q does not apply", s.Name, o.Name)
	}
	n, err := s.Src.PartitionCount(o)
	if err != nil {
		return err
	}
	out.Topic = &millracev1.Topic{Partitions: uint32(n)}
	return nil
}

// unresolved returns the error for a column whose type ResolveTypes hasn't found.
func unresolved(src *syntax.Source, columns []syntax.ColumnDef) error {
	for i := range columns {
		if columns[i].Of != nil && columns[i].User == nil {
			return columns[i].Unresolved(src)
		}
	}
	return nil
}

func errWatermarkExpression(src *syntax.Source, w *syntax.WatermarkDef) error {
	return src.Fail(w.AgainAt, syntax.StateUnsupported, "write AS "+w.Column+" - INTERVAL '...'", "the WATERMARK expression must use the watermark column, not %q", w.Again)
}
