package syntax

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/record"
)

// CheckDef is CHECK (expression) as it was written. It may name any column of the table, also one that comes behind it.
type CheckDef struct {
	Name string // empty: PostgreSQL's, made of the table's and the column's
	At   int
	Expr Span
}

// CreateTable is CREATE TABLE [IF NOT EXISTS] name (columns, PRIMARY KEY (columns)) [WITH (format = ...)]. Expand puts the columns
// of LIKE into it, and TableOf makes the definition of its log.
type CreateTable struct {
	CreateStream
	Key        []ColumnRef // columns of the primary key
	KeyName    string      // what it is called; empty: as PostgreSQL calls it
	KeyAt      int
	CheckDefs  []CheckDef
	Uniques    []UniqueDef
	References []ReferenceDef
	Likes      []LikeDef
	OnCommit   string // of a temporary table: what COMMIT does to it; empty: nothing
}

// FirstNumber is where the table's own numbers begin, those of the first column that takes them one by one; 0: there is none.
func (t *CreateTable) FirstNumber() int64 {
	for _, c := range t.Columns {
		if c.Identity != 0 && c.Numbers == nil {
			return max(c.Start, 1)
		}
	}
	return 0
}

// NumberedApart returns the columns that INSERT numbers and not with the table's own numbers.
func (t *CreateTable) NumberedApart() []ColumnDef {
	var out []ColumnDef
	own := false
	for _, c := range t.Columns {
		switch {
		case c.Identity == 0:
		case c.Numbers == nil && !own:
			own = true
		default:
			if c.Numbers == nil && c.Start > 1 {
				c.Numbers = &SequenceOptions{At: c.At, Start: &c.Start}
			}
			out = append(out, c)
		}
	}
	return out
}

// SetKey makes columns the primary key; there is one at most.
func (t *CreateTable) SetKey(pos int, key ...ColumnRef) error {
	if t.Key != nil {
		return t.Src.Fail(pos, StateBadTable, "", "table %q has more than one primary key", t.Name)
	}
	t.Key, t.KeyAt = key, pos
	return nil
}

// KeyName is what PostgreSQL calls the primary key of a table, its index and constraint, unless somebody names it.
func KeyName(table string) string {
	for len(table)+len("_pkey") > MaxNameBytes {
		table = strings.ToValidUTF8(table[:len(table)-1], "")
	}
	return table + "_pkey"
}

// RowColumn is the key of a table without a PRIMARY KEY of its own: an identity column that INSERT and COPY number. It can be named, but * and
// what lists a table's columns leave it out.
const RowColumn = "_row"

// IsHidden tells whether * leaves a column of a table out.
func IsHidden(column string) bool { return column == RowColumn || record.IsComputed(column) }

// CreateTableAs is CREATE TABLE [IF NOT EXISTS] name [(columns)] [WITH (key = 'column, ...')] AS query [WITH [NO] DATA].
type CreateTableAs struct {
	CreateView
	Key   []string // nil: what the planner knows to identify a row; empty: none
	KeyAt int
	First int64

	OnCommit string // as CreateTable's
}

// FirstNumber is where the numbers of RowColumn begin, once the table is planned; 0: it has another key.
func (t *CreateTableAs) FirstNumber() int64 { return t.First }

// LikeDef is LIKE relation [INCLUDING | EXCLUDING ...] among the columns of CREATE TABLE.
type LikeDef struct {
	At       int
	Text     Span
	Relation string
	With     []string // of likeParts
}

// What COMMIT does to the rows of a temporary table.
const (
	OnCommitDelete = "delete rows"
	OnCommitDrop   = "drop"
)

// RandomUUID is the DEFAULT of a column that can't be NULL for which rows have NULL until the node that inserts them puts a value in its place.
const RandomUUID = "gen_random_uuid()"

// randomOrNull is the same for any other column, whose rows have the value at once. Older versions would leave NULL there for RandomUUID; at this they refuse the
// INSERT.
const randomOrNull = "(" + RandomUUID + ")"

// KeptDefault is a column's DEFAULT as it is kept.
func KeptDefault(text string, t record.Type, notNull bool) string {
	if text == RandomUUID && (t != record.UUID || !notNull) {
		return randomOrNull
	}
	return text
}

// ShownDefault is the DEFAULT that is kept of a column as people and tools read it.
func ShownDefault(text string) string {
	if text == randomOrNull {
		return RandomUUID
	}
	return text
}

// IsRandomUUID tells whether e is gen_random_uuid(), by whichever name.
func IsRandomUUID(e Expr) bool {
	c, ok := e.(*Call)
	return ok && (c.Name == "gen_random_uuid" || c.Name == "uuid_generate_v4") && len(c.Args) == 0 && c.Over == nil
}

// UniqueDef is UNIQUE [NULLS NOT DISTINCT] (columns), what CREATE UNIQUE INDEX says, and a primary key that is added to a table.
type UniqueDef struct {
	Name       string // empty: PostgreSQL's, made of the table's and the columns'
	At         int
	Columns    []ColumnRef
	NullsEqual bool
	Primary    bool
	Where      *Span // the condition of an index; nil: it is of all rows
}

// ReferenceDef is a foreign key: REFERENCES behind a column, or FOREIGN KEY (columns) REFERENCES.
type ReferenceDef struct {
	Name       string // empty: PostgreSQL's, made of the table's and the columns'
	At         int
	Columns    []ColumnRef
	Table      string
	TableAt    int
	Keys       []ColumnRef // nil: the primary key
	OnDelete   string      // of referenceActions
	OnUpdate   string
	Deferrable bool
	Deferred   bool
	Unchecked  bool // NOT VALID: the rows that are there may break it
}

// Actions of foreign keys. That of NO ACTION is empty.
const (
	ActionCascade   = "cascade"
	ActionRestrict  = "restrict"
	ActionSetNull   = "set null"
	ActionToDefault = "set default"
)

// SetConstraints is SET CONSTRAINTS ALL | name, ... DEFERRED | IMMEDIATE.
type SetConstraints struct {
	Base
	Names    []ColumnRef // nil: all
	Deferred bool
}

// SameColumns tells whether a constraint is about just these columns, in any order.
func SameColumns(refs []ColumnRef, names []string) bool {
	return len(refs) == len(names) && !slices.ContainsFunc(refs, func(r ColumnRef) bool { return !slices.Contains(names, r.Name) })
}
