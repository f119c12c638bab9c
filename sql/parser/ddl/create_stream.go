package ddl

import (
	"slices"
	"strings"

	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/sql/parser/clause"
	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/token"
)

// streamParser parses the columns, watermark and options of a stream, or of the log of a table.
type streamParser struct {
	*cursor.Cursor
	stream *syntax.CreateStream
}

var streamOptions = []string{"format", "key", "retention", "retention_bytes", "idle", syntax.OptionProto, syntax.OptionDescriptor, syntax.OptionMessage,
	"source", "kind", "events", "rate", "event_rate", "reading", "time_unit", "date_order", syntax.OptionMaxAhead, syntax.OptionQuietAfter, syntax.OptionTopic, syntax.OptionPartitions, syntax.OptionSubject,
	syntax.OptionMaxBehind, syntax.OptionLocalRetention, syntax.OptionArchive, syntax.OptionSealAfter}

func createStream(c *cursor.Cursor) (*syntax.CreateStream, error) {
	s := &syntax.CreateStream{Base: c.Base(), IfNotExists: acceptIfNotExists(c)}
	var err error
	if s.Name, s.NameAt, err = clause.NewStream(c, "the stream's name"); err != nil {
		return nil, err
	}
	if at := c.Pos(); c.Accept("as") {
		return nil, c.Src.Unsupported(at, "write CREATE MATERIALIZED VIEW name AS SELECT ..., which other views, sinks and Kafka clients can read", "CREATE STREAM AS is not supported")
	}
	p := streamParser{c, s}
	if c.Peek() != "with" { // whoever makes the records knows the columns
		if err := c.Require(token.Open, `"(" and the columns`); err != nil {
			return nil, err
		}
		if err := p.streamColumns(); err != nil {
			return nil, err
		}
	}
	if err := p.streamWith(streamOptions); err != nil {
		return nil, err
	}
	if err := setSource(s); err != nil {
		return nil, err
	}
	if err := fillRaw(s); err != nil {
		return nil, err
	}
	if s.Watermark == nil && s.Made == nil && slices.ContainsFunc(s.Options, func(o syntax.Option) bool { return o.Name == "idle" }) {
		c.Src.NoteIgnored(s.From, syntax.StateWarning, "the option idle", "the stream has no WATERMARK")
	}
	return s, c.Finish()
}

// streamColumns parses the columns and the watermark, up to ")".
func (p streamParser) streamColumns() error {
	for {
		if p.Peek() == "watermark" && p.Word(p.Index+1) == "for" {
			if err := p.watermark(); err != nil {
				return err
			}
		} else if err := p.streamColumn(); err != nil {
			return err
		}
		if p.AcceptToken(token.Close) {
			return nil
		}
		if err := p.Require(token.Comma, `"," or ")"`); err != nil {
			return err
		}
	}
}

func (p streamParser) watermark() error {
	if p.stream.Watermark != nil {
		return p.Src.Fail(p.Pos(), syntax.StateSyntax, "", "a stream can have only one WATERMARK")
	}
	p.Index += 2
	w := &syntax.WatermarkDef{}
	var err error
	if w.Column, w.At, err = p.Name("the watermark's column"); err != nil {
		return err
	}
	if !p.Accept("as") {
		return p.Expected("AS " + w.Column + " - INTERVAL '...'")
	}
	if w.Again, w.AgainAt, err = p.Name("the watermark's column"); err != nil {
		return err
	}
	if p.AcceptToken(token.Minus) {
		if !p.Accept("interval") {
			return p.Expected("INTERVAL '...'")
		}
		if !p.Is(token.String) {
			return p.Expected("the delay, '5 seconds'")
		}
		w.DelayAt = p.Pos()
		if w.Delay, err = clause.StringValue(p.Cursor, p.Tokens[p.Index]); err != nil {
			return err
		}
		p.Index++
		if unit := p.Peek(); unit != "" && !slices.Contains(clause.TimeUnits, unit) {
			return p.Expected("a unit of time")
		}
		if w.Delay, err = clause.TimeUnit(p.Cursor, w.DelayAt, w.Delay); err != nil {
			return err
		}
	}
	p.stream.Watermark = w
	return nil
}

// streamColumn parses name type.
func (p streamParser) streamColumn() error {
	switch w := p.Peek(); w {
	case "primary", "unique", "foreign", "check", "constraint", "like":
		return refuseStreamConstraint(p.Cursor, w)
	}
	if excludes(p.Cursor) {
		return refuseStreamConstraint(p.Cursor, "exclude")
	}
	col, err := nameAndType(p.Cursor)
	if err != nil {
		return err
	}
	if col.Identity != 0 {
		return p.Src.Unsupported(col.At, "use a table, or the column _offset", "SERIAL columns are not supported in streams")
	}
	switch w := p.Peek(); w {
	case "":
	case "default":
		if err := defaultValue(p.Cursor, &col); err != nil {
			return err
		}
		if w := p.Peek(); slices.Contains(constraintWords, w) {
			return refuseStreamConstraint(p.Cursor, w)
		}
	case "generated":
		if err := generated(p.Cursor, &col); err != nil {
			return err
		}
		if col.Identity != 0 {
			return p.Src.Unsupported(col.At, "use a table, or the column _offset", "identity columns are not supported in streams")
		}
		if w := p.Peek(); slices.Contains(constraintWords, w) {
			return refuseStreamConstraint(p.Cursor, w)
		}
	case "not", "null", "primary", "unique", "check", "references", "collate", "constraint":
		return refuseStreamConstraint(p.Cursor, w)
	default:
		return p.Expected(`"," or ")"`)
	}
	p.stream.Columns = append(p.stream.Columns, col)
	return nil
}

// nameAndType parses a column's name and type.
func nameAndType(c *cursor.Cursor) (col syntax.ColumnDef, err error) {
	name, pos, err := c.Name("a column")
	if err != nil {
		return col, err
	}
	return declaredType(c, name, pos)
}

// declaredType parses the type of a column.
func declaredType(c *cursor.Cursor, name string, pos int) (col syntax.ColumnDef, err error) {
	col.Name, col.At = name, pos
	if at := c.Pos(); c.Accept("as") && !c.Done() {
		hint := "write name TYPE GENERATED ALWAYS AS (expression) STORED for an event time or in a table, or compute it in a view"
		if c.Peek() == "proctime" {
			hint = "omit it; the column _time contains each record's arrival time"
		}
		return col, c.Src.Unsupported(at, hint, "a computed column is not supported")
	}
	t, err := clause.TypeName(c)
	if err != nil {
		return col, err
	}
	if t.IsUserDefined() {
		col.Of = &t
		return col, nil
	}
	if name := syntax.SerialTypes[t.Name]; name != "" && !t.Array {
		t.Name, col.Identity, col.NotNull = name, millracev1.Identity_IDENTITY_SERIAL, true
	}
	col.JSON, col.Shadow = t.Name == "json", t.Shadow()
	col.Type, col.Limit, err = t.ResolveColumn(c.Src)
	return col, err
}

// refuseStreamConstraint refuses what a table has and a stream doesn't.
func refuseStreamConstraint(c *cursor.Cursor, word string) error {
	hint := "filter out unwanted records in queries instead"
	switch word {
	case "not":
		word = "not null"
	case "primary", "foreign":
		word, hint = word+" key", "use the option key = 'column' to control how records are partitioned"
	}
	return c.Src.Unsupported(c.Pos(), hint, "%s in CREATE STREAM is not supported", strings.ToUpper(word))
}
