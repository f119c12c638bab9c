package syntax

import (
	"math"
	"slices"
	"strconv"
	"strings"

	pgquery "github.com/pganalyze/pg_query_go/v6"

	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record"
)

// CreateStream is CREATE STREAM [IF NOT EXISTS] name (columns, WATERMARK FOR col AS col - INTERVAL '...') [WITH (...)].
// StreamOf makes the definition.
type CreateStream struct {
	Base
	Name        string
	IfNotExists bool

	NameAt    int
	Columns   []ColumnDef
	Watermark *watermarkDef // nil: none
	Options   []Option
	Made      *millracev1.Source // nil: records are appended

	// Connector is set where the records are read from another system.
	Connector *Connector
	// FromTable says that the statement was CREATE TABLE, as Flink declares what is a stream here.
	FromTable bool
}

// ColumnDef is a column as CREATE and ALTER declare it.
type ColumnDef struct {
	Name    string
	At      int
	Type    record.Type
	Limit   record.Declared // VARCHAR(20), INTEGER
	JSON    bool            // it was written as JSON, not JSONB
	NotNull bool            // of a table
	Def     string          // DEFAULT; empty: none
	DefAt   Span            // where def stands; nowhere for gen_random_uuid()

	Generated   string // GENERATED ALWAYS AS: an expression over the row's other columns; empty: none
	GeneratedAt int

	Of   *typeName // the name of a type that somebody has made; nil: it is one of ours
	User *UserType // that type, once it is found; see sql.UseTypes

	Identity millracev1.Identity
	start    int64            // of identity; 0: 1
	Numbers  *SequenceOptions // of identity, where they don't grow one by one; nil: they do
	// Shadow replaces Of if a user-defined type has its name, which is also that of a built-in type.
	Shadow *typeName
}

type watermarkDef struct {
	Column  string
	At      int
	Again   string // the column's name after AS
	AgainAt int
	Delay   string // an interval's text; empty: none
	DelayAt int
}

var streamOptions = []string{"format", "key", "retention", "retention_bytes", "idle", "descriptor", "message",
	"source", "kind", "events", "rate", "event_rate", "reading", "time_unit", "date_order", OptionMaxAhead, OptionQuietAfter, OptionTopic, OptionPartitions, OptionSubject,
	OptionMaxBehind, OptionLocalRetention, OptionArchive}

func (c *cursor) createStream() (*CreateStream, error) {
	s := &CreateStream{Base: c.base(), IfNotExists: c.ifNotExists()}
	var err error
	if s.Name, s.NameAt, err = c.newStream("the stream's name"); err != nil {
		return nil, err
	}
	if at := c.Pos(); c.accept("as") {
		return nil, c.src.Unsupported(at, "write CREATE MATERIALIZED VIEW name AS SELECT ..., which other views, sinks and Kafka clients can read", "CREATE STREAM AS is not supported")
	}
	if c.word(c.i) != "with" { // whoever makes the records knows the columns
		if err := c.need(tokenOpen, `"(" and the columns`); err != nil {
			return nil, err
		}
		if err := c.streamColumns(s); err != nil {
			return nil, err
		}
	}
	if err := c.streamWith(s, streamOptions); err != nil {
		return nil, err
	}
	if err := s.setSource(); err != nil {
		return nil, err
	}
	if err := s.fillRaw(); err != nil {
		return nil, err
	}
	if s.Watermark == nil && s.Made == nil && slices.ContainsFunc(s.Options, func(o Option) bool { return o.Name == "idle" }) {
		c.src.noEffect(s.From, misleading, "the option idle", "the stream has no WATERMARK")
	}
	return s, c.finish()
}

// streamColumns takes the columns and the watermark, up to ")".
func (c *cursor) streamColumns(s *CreateStream) error {
	for {
		if c.word(c.i) == "watermark" && c.word(c.i+1) == "for" {
			if err := c.watermark(s); err != nil {
				return err
			}
		} else if err := c.column(s); err != nil {
			return err
		}
		if c.acceptToken(tokenClose) {
			return nil
		}
		if err := c.need(tokenComma, `"," or ")"`); err != nil {
			return err
		}
	}
}

func (c *cursor) watermark(s *CreateStream) error {
	if s.Watermark != nil {
		return c.src.Fail(c.Pos(), StateSyntax, "", "a stream can have only one WATERMARK")
	}
	c.i += 2
	w := &watermarkDef{}
	var err error
	if w.Column, w.At, err = c.name("the watermark's column"); err != nil {
		return err
	}
	if !c.accept("as") {
		return c.expect("AS " + w.Column + " - INTERVAL '...'")
	}
	if w.Again, w.AgainAt, err = c.name("the watermark's column"); err != nil {
		return err
	}
	if c.acceptToken(tokenMinus) {
		if !c.accept("interval") {
			return c.expect("INTERVAL '...'")
		}
		if c.done() || c.tokens[c.i].tok != pgquery.Token_SCONST {
			return c.expect("the delay, '5 seconds'")
		}
		w.DelayAt = c.Pos()
		if w.Delay, err = c.stringValue(c.tokens[c.i]); err != nil {
			return err
		}
		c.i++
		if unit := c.word(c.i); unit != "" && !slices.Contains(timeUnits, unit) {
			return c.expect("a unit of time")
		}
		if w.Delay, err = c.timeUnit(w.DelayAt, w.Delay); err != nil {
			return err
		}
	}
	s.Watermark = w
	return nil
}

// column takes name type.
func (c *cursor) column(s *CreateStream) error {
	switch w := c.word(c.i); w {
	case "primary", "unique", "foreign", "check", "constraint", "like":
		return c.constraint(w)
	}
	if c.excludes() {
		return c.constraint("exclude")
	}
	col, err := c.nameAndType()
	if err != nil {
		return err
	}
	if col.Identity != 0 {
		return c.src.Unsupported(col.At, "use a table, or the column _offset", "SERIAL columns are not supported in streams")
	}
	switch w := c.word(c.i); w {
	case "":
	case "default":
		if err := c.defaultValue(&col); err != nil {
			return err
		}
		if w := c.word(c.i); slices.Contains(constraintWords, w) {
			return c.constraint(w)
		}
	case "generated":
		if err := c.generated(&col); err != nil {
			return err
		}
		if col.Identity != 0 {
			return c.src.Unsupported(col.At, "use a table, or the column _offset", "identity columns are not supported in streams")
		}
		if w := c.word(c.i); slices.Contains(constraintWords, w) {
			return c.constraint(w)
		}
	case "not", "null", "primary", "unique", "check", "references", "collate", "constraint":
		return c.constraint(w)
	default:
		return c.expect(`"," or ")"`)
	}
	s.Columns = append(s.Columns, col)
	return nil
}

// nameAndType takes a column's name and type.
func (c *cursor) nameAndType() (col ColumnDef, err error) {
	name, pos, err := c.name("a column")
	if err != nil {
		return col, err
	}
	return c.declaredType(name, pos)
}

// declaredType takes the type of a column.
func (c *cursor) declaredType(name string, pos int) (col ColumnDef, err error) {
	col.Name, col.At = name, pos
	if at := c.Pos(); c.accept("as") && !c.done() {
		hint := "write name TYPE GENERATED ALWAYS AS (expression) STORED for an event time or in a table, or compute it in a view"
		if c.word(c.i) == "proctime" {
			hint = "omit it; the column _time contains each record's arrival time"
		}
		return col, c.src.Unsupported(at, hint, "a computed column is not supported")
	}
	t, err := c.typeName()
	if err != nil {
		return col, err
	}
	if t.made() {
		col.Of = &t
		return col, nil
	}
	if name := serialTypes[t.Name]; name != "" && !t.Array {
		t.Name, col.Identity, col.NotNull = name, millracev1.Identity_IDENTITY_SERIAL, true
	}
	col.JSON, col.Shadow = t.Name == "json", t.shadow()
	col.Type, col.Limit, err = t.column(c.src)
	return col, err
}

// constraint refuses what a table has and a stream doesn't.
func (c *cursor) constraint(word string) error {
	hint := "filter out unwanted records in queries instead"
	switch word {
	case "not":
		word = "not null"
	case "primary", "foreign":
		word, hint = word+" key", "use the option key = 'column' to control how records are partitioned"
	}
	return c.src.Unsupported(c.Pos(), hint, "%s in CREATE STREAM is not supported", upper(word))
}

// typeName takes the words of a type: DOUBLE PRECISION, NUMERIC (10, 2), TIMESTAMP (3) WITH TIME ZONE, TEXT[].
func (c *cursor) typeName() (typeName, error) { return c.typeNameWithin(record.MaxRowDepth) }

// typeNameWithin is typeName where types of rows may nest depth deep.
func (c *cursor) typeNameWithin(depth int) (typeName, error) {
	t := typeName{At: c.Pos()}
	if c.done() {
		return t, c.expect("a type")
	}
	if c.beginsRowType(c.i) {
		t, err := c.rowTypeName(depth)
		if err != nil || t.Array {
			return t, err
		}
		return t, c.arraySuffix(&t)
	}
	if tok := c.tokens[c.i]; tok.tok == pgquery.Token_IDENT {
		t.Name = identifier(c.text(c.i))
	} else if t.Name = c.word(c.i); t.Name == "" {
		return t, c.expect("a type")
	}
	if c.i++; c.acceptToken(tokenDot) {
		name, _, err := c.part("a type")
		if err != nil {
			return t, err
		}
		if t.Name != systemSchemas[0] {
			name = StoredName(t.Name, name)
		}
		t.schema, t.Name = t.Name, name
	}
	switch {
	case t.Name == "double" && c.accept("precision"):
		t.Name = "double precision"
	case (t.Name == "character" || t.Name == "char") && c.accept("varying"):
		t.Name = "character varying"
	}
	if c.acceptToken(tokenOpen) {
		if err := c.typeModifiers(&t); err != nil {
			return t, err
		}
	}
	if t.Name == "timestamp" || t.Name == "time" {
		switch {
		case c.accept("with", "time", "zone"):
			t.Name += " with time zone"
		case c.accept("without", "time", "zone"):
			t.Name += " without time zone"
		}
	}
	return t, c.arraySuffix(&t)
}

// typeModifiers parses the modifiers of a type, after the opening parenthesis.
func (c *cursor) typeModifiers(t *typeName) error {
	for {
		sign := int64(1)
		if c.acceptToken(tokenMinus) { // of NUMERIC's scale
			sign = -1
		}
		switch {
		case len(t.mods) == 0 && t.takesShape() && !c.done():
			t.shape, t.mods = strings.Trim(c.text(c.i), `'"`), []int32{0}
		case c.done() || c.tokens[c.i].tok != pgquery.Token_ICONST:
			return c.expect("a number")
		default:
			n, _ := strconv.ParseInt(c.text(c.i), 10, 32) // a number that is too large becomes the maximum
			t.mods = append(t.mods, int32(sign*n))
		}
		if c.i++; c.acceptToken(tokenClose) {
			return nil
		}
		if err := c.need(tokenComma, `"," or ")"`); err != nil {
			return err
		}
	}
}

// arraySuffix takes ARRAY or [] behind a type.
func (c *cursor) arraySuffix(t *typeName) error {
	t.Array = t.Array || c.accept("array")
	for c.acceptToken(pgquery.Token_ASCII_91) { // PostgreSQL takes any number of dimensions, and lengths, for an array
		t.Array = true
		if !c.done() && c.tokens[c.i].tok == pgquery.Token_ICONST {
			c.i++
		}
		if err := c.need(pgquery.Token_ASCII_93, `"]"`); err != nil {
			return err
		}
	}
	return nil
}

// reservedColumns can't be declared: they are hidden columns, or stand beside the columns in what SUBSCRIBE writes.
var reservedColumns = []string{"_partition", "_offset", "_tick", "_time", "_key", "_watermark", "_deleted", "_weight", "_progress"}

// DefaultIdle is how long a partition without records holds windows back, in microseconds.
const DefaultIdle = 10_000_000

// CheckColumnName refuses a name that no column may have.
func CheckColumnName(src *Source, col ColumnDef) error {
	if slices.Contains(reservedColumns, col.Name) || col.Name == RowColumn && col.Identity == 0 || record.IsComputed(col.Name) {
		return src.Fail(col.At, StateReservedName, "choose another name", "column name %q is reserved", col.Name)
	}
	return CheckName(src, col.At, col.Name)
}

// CheckName holds for names of tables, views and columns.
func CheckName(src *Source, pos int, name string) error {
	return CheckNameWithin(src, pos, name, MaxNameBytes)
}

// CheckNameWithin refuses a name that is longer than most bytes, or can't be an object's.
func CheckNameWithin(src *Source, pos int, name string, most int) error {
	switch {
	case name == "":
		return src.Fail(pos, stateName, "", "name must not be empty")
	case len(name) > most:
		return src.Fail(pos, stateNameTooLong, "", "name of %d bytes is over the limit of %d bytes", len(name), most)
	}
	for _, r := range name {
		if r < ' ' || r == 0x7f {
			return src.Fail(pos, stateName, "", "name %q contains a control character", name)
		}
	}
	return nil
}

// Find returns a column that the statement declares.
func (s *CreateStream) Find(name string, pos int) (ColumnDef, error) {
	names := make([]string, len(s.Columns))
	for i, c := range s.Columns {
		if c.Name == name {
			return c, nil
		}
		names[i] = c.Name
	}
	return ColumnDef{}, s.Src.Fail(pos, StateNoColumn, Suggest(name, names), "unknown column %q", name)
}

// Duration returns an interval's text in microseconds. It must not be negative and have no months; a day is 24 hours.
func (s *Source) Duration(pos int, text string) (int64, error) {
	v, err := ParseLiteral(s, pos, record.IntervalT, text)
	if err != nil {
		return 0, err
	}
	us, ok := Micros(v.Interval)
	switch {
	case v.Interval.Months != 0:
		return 0, s.Fail(pos, StateParameter, "use days", "interval %q must not contain months or years, whose length varies", text)
	case !ok:
		return 0, s.Fail(pos, StateOutOfRange, "", "interval %q is out of range", text)
	case us < 0:
		return 0, s.Fail(pos, StateParameter, "", "interval %q is negative", text)
	}
	return us, nil
}

// Micros returns an interval's days and microseconds as microseconds, and whether they fit.
func Micros(v record.Interval) (int64, bool) {
	const day = 24 * 3600 * 1_000_000
	days := int64(v.Days)
	if days > math.MaxInt64/day/2 || days < math.MinInt64/day/2 || v.Micros > math.MaxInt64/2 || v.Micros < math.MinInt64/2 {
		return 0, false
	}
	return days*day + v.Micros, true
}

// ByteCount reads 1000000, '512 MB', '10GB'; units as PostgreSQL's settings have them (1 kB is 1024 bytes).
func (s *Source) ByteCount(o Option) (int64, error) {
	text, shift := strings.TrimSpace(o.Value), 0
	for i, unit := range []string{"kb", "mb", "gb", "tb"} {
		if n := len(text) - 2; n > 0 && LowerASCII(text[n:]) == unit {
			text, shift = strings.TrimSpace(text[:n]), 10*(i+1)
			break
		}
	}
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil || n < 0 || n > math.MaxInt64>>shift {
		return 0, s.Fail(o.ValueAt, StateParameter, "write a number of bytes, or '512 MB'", "malformed %s %q", o.Name, o.Value)
	}
	return n << shift, nil
}
