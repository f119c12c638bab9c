package syntax

import (
	"math"
	"slices"
	"strconv"
	"strings"

	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
)

// Declared tells whether the statement says the columns itself.
func (s *CreateStream) Declared() bool { return len(s.Columns) > 0 }

// WithColumns returns the statement as if it had declared columns that the other system has.
func (s *CreateStream) WithColumns(columns record.Schema) *CreateStream {
	filled := *s
	filled.Columns = nil
	for _, f := range columns {
		filled.Columns = append(filled.Columns, ColumnDef{Name: f.Name, At: s.NameAt, Type: f.Type, Limit: f.Declared})
	}
	return &filled
}

// PrimaryKey returns the columns of the key that the statement declares; none: it has none.
func (t *CreateTable) PrimaryKey() []string {
	var out []string
	for _, k := range t.Key {
		out = append(out, k.Name)
	}
	return out
}

// WithColumns is as that of a stream, with the columns of the primary key: each unless the statement declares them. Without a key it fails.
func (t *CreateTable) WithColumns(columns record.Schema, key []string) (*CreateTable, error) {
	filled := *t
	filled.Columns = slices.Clone(t.Columns)
	if !t.Declared() {
		filled.CreateStream = *t.CreateStream.WithColumns(columns)
	}
	if len(t.Key) > 0 {
		return &filled, nil
	}
	if len(key) == 0 {
		words := strings.Fields(t.Text())
		return nil, t.Src.Fail(t.NameAt, StateBadTable, "add PRIMARY KEY (column), or create an append-only stream: CREATE STREAM "+strings.Join(words[2:], " "),
			"table %q has a connector, so it requires a primary key", t.Name)
	}
	filled.KeyAt = t.NameAt
	for _, name := range key {
		filled.Key = append(filled.Key, ColumnRef{At: At(t.NameAt), Name: name})
	}
	return &filled, nil
}

// Schema returns those that the statement declares.
func (s *CreateStream) Schema() record.Schema {
	out := make(record.Schema, len(s.Columns))
	for i, c := range s.Columns {
		out[i] = record.Field{Name: c.Name, Type: c.Type, Declared: c.Limit}
	}
	return out
}

// Format returns that of the records, as the statement says it.
func (s *CreateStream) Format() string {
	if o, ok := s.Option("format"); ok {
		return LowerASCII(o.Value)
	}
	return formats.JSON
}

// WithFormat returns the statement with the format that the other system's records are in.
func (s *CreateStream) WithFormat(format string) *CreateStream { return s.WithOption("format", format) }

// WithOption returns the statement as if it had set an option.
func (s *CreateStream) WithOption(name, value string) *CreateStream {
	set := *s
	set.Options = slices.DeleteFunc(slices.Clone(s.Options), func(o Option) bool { return o.Name == name })
	set.Options = append(set.Options, Option{Name: name, Value: value, At: s.NameAt, ValueAt: s.NameAt, ValueEnd: s.NameAt})
	return &set
}

// CreateStream is CREATE STREAM [IF NOT EXISTS] name (columns, WATERMARK FOR col AS col - INTERVAL '...') [WITH (...)].
// StreamOf makes the definition.
type CreateStream struct {
	Base
	Name        string
	IfNotExists bool

	NameAt    int
	Columns   []ColumnDef
	Watermark *WatermarkDef // nil: none
	Options   []Option
	Made      *millracev1.Source // nil: records are appended

	// Connector is set where the records are read from another system.
	Connector *Connector
	// FromTable says that the statement was CREATE TABLE, as Flink declares what is a stream here.
	FromTable bool
	// WatermarkMarkers is not part of the text; see streamv1.Stream.
	WatermarkMarkers bool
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

	Of   *TypeName // the name of a type that somebody has made; nil: it is one of ours
	User *UserType // that type, once it is found; see bind.ResolveTypes

	Identity millracev1.Identity
	Start    int64            // of identity; 0: 1
	Numbers  *SequenceOptions // of identity, where they don't grow one by one; nil: they do
	// Shadow replaces Of if a user-defined type has its name, which is also that of a built-in type.
	Shadow *TypeName
}

// WatermarkDef is WATERMARK FOR column AS column [- INTERVAL '...'].
type WatermarkDef struct {
	Column  string
	At      int
	Again   string // the column's name after AS
	AgainAt int
	Delay   string // an interval's text; empty: none
	DelayAt int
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
		return src.Fail(pos, StateInvalidName, "", "name must not be empty")
	case len(name) > most:
		return src.Fail(pos, stateNameTooLong, "", "name of %d bytes is over the limit of %d bytes", len(name), most)
	}
	for _, r := range name {
		if r < ' ' || r == 0x7f {
			return src.Fail(pos, StateInvalidName, "", "name %q contains a control character", name)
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

// A stream is a topic for Kafka's clients. It may have a number of partitions of its own, and several streams may read the records of one topic, each
// by columns of its own.

const (
	OptionTopic          = "topic"
	OptionPartitions     = "partitions"
	OptionRetention      = "retention"
	OptionRetentionBytes = "retention_bytes"
	OptionSubject        = "subject" // of the schema registry
	OptionProto          = "proto"   // the text of a .proto file
	OptionDescriptor     = "descriptor"
	OptionMessage        = "message"
)

// MaxPartitions bounds the partitions of a stream.
const MaxPartitions = 10_000

// Topic returns the name of the topic whose records s is to read; empty: the stream has records of its own.
func (s *CreateStream) Topic() string {
	o, _ := s.Option(OptionTopic)
	return o.Value
}

// Option returns an option of WITH by its name.
func (s *CreateStream) Option(name string) (Option, bool) {
	i := slices.IndexFunc(s.Options, func(o Option) bool { return o.Name == name })
	if i < 0 {
		return Option{}, false
	}
	return s.Options[i], true
}
