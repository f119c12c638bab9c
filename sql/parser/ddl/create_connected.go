package ddl

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/sql/parser/clause"
	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/token"
)

// A stream or table with a connector is declared as any other. Its columns may be left out where the other system knows them; WITH has options of its own
// beside the connector's.

// notConnected are options of streams that one with a connector doesn't have: these names are the connector's.
var notConnected = append([]string{"source", syntax.OptionTopic, syntax.OptionSubject}, sourceOptions...)

// streamWith parses WITH (...) of a stream or table, whose own options are given.
func (p streamParser) streamWith(own []string) (err error) {
	if !connects(p.Cursor) {
		p.stream.Options, err = clause.Options(p.Cursor, own)
		return err
	}
	own = slices.DeleteFunc(slices.Clone(own), func(name string) bool { return slices.Contains(notConnected, name) })
	if p.stream.Connector, p.stream.Options, err = connectorOptions(p.Cursor, syntax.OptionConnector, own); err != nil {
		return err
	}
	return formatClause(p.Cursor, p.stream.Connector, p.stream)
}

// createSource parses RisingWave's CREATE SOURCE from behind these words.
func createSource(c *cursor.Cursor) (syntax.Statement, error) {
	if !connects(c) {
		return nil, c.Src.Unsupported(c.Start(), "write CREATE STREAM name (columns) WITH (connector = '...', ...)", "CREATE SOURCE without a connector is not supported")
	}
	return createStream(c)
}

// appendOnly tells whether the statement has RisingWave's APPEND ONLY behind the columns, which makes a stream.
func appendOnly(c *cursor.Cursor) bool {
	for i := 1; i < len(c.Tokens); i++ {
		if c.Tokens[i-1].Kind == token.Close && c.Word(i) == "append" && c.Word(i+1) == "only" {
			return true
		}
	}
	return false
}

// tableAsStream makes a stream of a table that was declared with a watermark and a connector: so Flink declares what only grows.
func (p tableParser) tableAsStream() (syntax.Statement, error) {
	s := &p.table.CreateStream
	const hint = "use CREATE STREAM without a primary key, or CREATE TABLE without WATERMARK and APPEND ONLY"
	if p.table.Key != nil {
		return nil, p.Src.Unsupported(p.table.KeyAt, hint, "a primary key cannot be combined with WATERMARK or APPEND ONLY")
	}
	for _, d := range p.table.CheckDefs {
		return nil, p.Src.Unsupported(d.At, hint, "CHECK cannot be combined with WATERMARK or APPEND ONLY")
	}
	if at, what := rowConstraint(p.table); what != "" {
		return nil, p.Src.Unsupported(at, hint, "%s cannot be combined with WATERMARK or APPEND ONLY", what)
	}
	for _, col := range p.table.Columns {
		if col.NotNull || col.Identity != 0 {
			return nil, p.Src.Unsupported(col.At, hint, "NOT NULL cannot be combined with WATERMARK or APPEND ONLY")
		}
	}
	s.FromTable = true
	if err := (streamParser{p.Cursor, s}).streamWith(streamOptions); err != nil {
		return nil, err
	}
	if err := fillRaw(s); err != nil {
		return nil, err
	}
	return s, p.Finish()
}

// encodings are RisingWave's words for the formats of records.
var encodings = map[string]string{"json": formats.JSON, "bytes": formats.Raw, "csv": "csv", "protobuf": "protobuf", "avro": "avro"}

// formatClause parses RisingWave's FORMAT PLAIN ENCODE JSON [(option = ...)] if it comes next; s is the stream or table, nil: a sink.
func formatClause(c *cursor.Cursor, k *syntax.Connector, s *syntax.CreateStream) error {
	at := c.Pos()
	if !c.Accept("format") {
		return nil
	}
	switch {
	case c.Accept("plain"), c.Accept("upsert"), c.Accept("append_only"):
	case c.Accept("debezium"):
		k.Options["envelope"] = "debezium"
	default:
		return c.Expected("PLAIN, UPSERT or DEBEZIUM")
	}
	if !c.Accept("encode") {
		return c.Expected("ENCODE JSON")
	}
	format := encodings[c.Peek()]
	if format == "" {
		return c.Expected("JSON, AVRO, PROTOBUF, CSV or BYTES")
	}
	c.Index++
	if s != nil {
		if o, twice := s.Option("format"); twice {
			return c.Src.Fail(o.At, syntax.StateSyntax, "remove one of them", "option %q is specified both in WITH and by FORMAT ... ENCODE", o.Name)
		}
		s.Options = append(s.Options, syntax.Option{Name: "format", Value: format, At: at, ValueAt: at, ValueEnd: c.Pos()})
	} else if format != formats.JSON {
		k.Options["format"] = format
	}
	if !c.Is(token.Open) {
		return nil
	}
	c.Index++
	for more := true; more; more = c.AcceptToken(token.Comma) {
		o, secret, err := connectorOption(c)
		if err != nil {
			return err
		}
		k.Set(o, secret)
	}
	return c.Require(token.Close, `"," or ")"`)
}

// rowConstraint returns what is declared that only a table has, and where; empty: nothing.
func rowConstraint(t *syntax.CreateTable) (at int, what string) {
	switch {
	case len(t.Uniques) > 0:
		return t.Uniques[0].At, "UNIQUE"
	case len(t.References) > 0:
		return t.References[0].At, "a foreign key"
	}
	return 0, ""
}

// rawColumn is the one column of a stream whose records are taken as they are.
var rawColumn = syntax.ColumnDef{Name: "value", Type: record.Bytea}

// fillRaw gives a stream that takes records as they are its one column.
func fillRaw(s *syntax.CreateStream) error {
	o, ok := s.Option("format")
	if !ok || syntax.LowerASCII(o.Value) != formats.Raw {
		return nil
	}
	if key, ok := s.Option("key"); ok {
		return s.Src.Fail(key.At, syntax.StateParameter, "producers set the key of each record", "option %q does not apply to a stream with format raw", key.Name)
	}
	if len(s.Columns) == 0 {
		col := rawColumn
		col.At = s.NameAt
		s.Columns = []syntax.ColumnDef{col}
	}
	stored := slices.DeleteFunc(slices.Clone(s.Columns), func(c syntax.ColumnDef) bool { return c.Generated != "" })
	if len(stored) == 0 {
		stored = s.Columns
	}
	if c := stored[0]; len(stored) > 1 || c.Name != rawColumn.Name || c.Type != rawColumn.Type || c.Def != "" {
		return s.Src.Fail(c.At, syntax.StateParameter, "omit the column list", "a stream with format raw must have exactly one column (%s %s)", rawColumn.Name, strings.ToUpper(rawColumn.Type.String()))
	}
	return nil
}
