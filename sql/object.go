package sql

import (
	"cmp"
	"slices"
	"strings"

	"github.com/millrace/millrace/plan"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// IsOwnKeyName reports whether a name is that of the primary key with which the table was created.
func (o *Object) IsOwnKeyName(name string) bool {
	return !o.HasAddedKey() && len(o.Key) > 0 && !o.Hides(o.Key[0]) && name == o.OwnKeyName()
}

// Object is a stream, a view or a table. The planner changes nothing in it.
type Object struct {
	Kind    syntax.ObjectKind
	ID      uint64 // of a table: its rows', which are scanned like a view
	Name    string
	Schema  string           // the one that Name begins with; empty: public
	Columns record.Schema    // declared or output columns, without hidden ones
	Key     []int            // view: plan.Plan's Key; table: the primary key that it was made with, or what stands for one
	KeyName string           // of a table's Key; empty: as PostgreSQL names it
	Stream  *streamv1.Stream // stream: its definition; table: its log's
	Topic   string           // stream: the one whose records it reads; empty: it has its own
	Plan    *plan.Plan       // view and table: its plan; may be nil
	Width   int              // view: its number of partitions; 0 if unknown

	// Narrower is the view that this one was widened from, for as long as that has history. It has the ticks before WidenedAt.
	Narrower  *Object
	WidenedAt uint64

	Configs map[string]string // stream: its topic configs

	Connector *syntax.Connected // stream and table: where its records are read; nil: clients write them

	Indexes []tree.Index // of a view and table

	Changelog string // view and table: the stream that records its changes; empty if there is none

	Uniques    []Unique    // of a table
	References []Reference // of a table: to other rows

	// Of a relation of PostgreSQL's catalog: the columns that * leaves out, and whether it never has rows.
	Hidden record.Schema
	Empty  bool
	// Text is the statement that made a view, for late_records and plain views; From is the tick up to which records count for nothing
	// (start = 'now'), 0: all count.
	Text    string
	From    uint64
	Invoker bool // a plain view with security_invoker
	Definer bool // a function with SECURITY DEFINER
	// Alert is set for an alert, whose Kind is ObjectAlert and which is read as a view is.
	Alert *syntax.AlertSettings
	// Reads is what names in Text mean that mean something else by now, as what they named was renamed or got more columns; nil: none.
	Reads map[string]Former
	// Calls has the functions that Text calls and that its names don't mean any more, by these; nil: there are none.
	Calls map[string][]*syntax.Function
	// Functions are those that the expressions of a table or stream may call.
	Functions *syntax.Functions
	// LaterFunctions has the IDs of the functions that those expressions must not call, by the expression's text.
	LaterFunctions map[string][]uint64
	// Unmigrated says that the upgrade has yet to recompute the generated columns of a table.
	Unmigrated bool
	// DependsOn has the IDs of the objects that a view used when it was defined. Text calls no other user-defined functions.
	DependsOn []uint64

	added int // trailing columns of a materialized view that the text being planned cannot see, because they were added later
}

// Bare is the object's name within its schema, which names of constraints begin with.
func (o *Object) Bare() string {
	if o.Schema == "" {
		return o.Name
	}
	return strings.TrimPrefix(o.Name, o.Schema+".")
}

// PrimaryKey returns the columns and the name of a table's primary key; nil: it has none.
func (o *Object) PrimaryKey() (columns []int, name string) {
	for i := range o.Uniques {
		if o.Uniques[i].Primary {
			return o.Uniques[i].Columns, o.Uniques[i].Name
		}
	}
	if o.Kind != syntax.ObjectTable || len(o.Key) == 0 || o.Hides(o.Key[0]) {
		return nil, ""
	}
	return o.Key, o.OwnKeyName()
}

// OwnKeyName is what the key is called that a table was made with.
func (o *Object) OwnKeyName() string { return cmp.Or(o.KeyName, syntax.KeyName(o.Bare())) }

// HasAddedKey reports whether ALTER TABLE added the table's primary key. Its rows are then still stored by Key.
func (o *Object) HasAddedKey() bool {
	return slices.ContainsFunc(o.Uniques, func(u Unique) bool { return u.Primary })
}

// Hides tells whether * leaves out column i.
func (o *Object) Hides(i int) bool {
	return o.Kind == syntax.ObjectTable && syntax.IsHidden(o.Columns[i].Name)
}

// WithoutComputed returns a table without its computed columns, such as those of indexes on expressions. Only the result's Columns and Key
// follow the new positions.
func (o *Object) WithoutComputed() *Object {
	columns, positions := o.Columns.Shown()
	if o.Kind != syntax.ObjectTable || len(columns) == len(o.Columns) {
		return o
	}
	out := *o
	out.Columns, out.Key = columns, nil
	for _, column := range o.Key {
		out.Key = append(out.Key, slices.Index(positions, column))
	}
	return &out
}

// At returns the object that has o's rows as of a tick. The tick 0 means the present.
func (o *Object) At(tick uint64) *Object {
	for o.Narrower != nil && tick != 0 && tick < o.WidenedAt {
		o = o.Narrower
	}
	return o
}

// AddedColumns returns how many trailing columns of a materialized view a stored text cannot see, because they were added later. It is 0 unless the
// object is from a PinnedCatalog.
func (o *Object) AddedColumns() int { return o.added }

// IsGenerated reports whether column i is a generated column.
func (o *Object) IsGenerated(i int) bool {
	return o.Stream != nil && o.Stream.Columns[i].Generated != ""
}

// ColumnText is a column as people know it: one that was made for an index is its expression.
func (o *Object) ColumnText(i int) string {
	if name := o.Columns[i].Name; !record.IsComputed(name) || o.Stream == nil {
		return name
	}
	return o.Stream.Columns[i].Generated
}

// Unique says that no two rows of a table have the same values in some columns.
type Unique struct {
	ID         uint64
	Name       string
	Columns    []int
	Order      []uint32 // of a unique index that is made: see syntax.IndexOrderText
	NullsEqual bool     // else rows with a NULL among them differ from all others
	Index      uint64   // by which rows are found
	Bare       bool     // made by CREATE UNIQUE INDEX: PostgreSQL has it as no constraint
	Primary    bool     // a primary key that was added to the table

	// Where is the condition of a unique index: rows for which it isn't true may have any values. nil: it is of all rows.
	Where *millracev1.Check
}

// Reference says that a table's rows refer to rows of another one, or of the same: a foreign key.
type Reference struct {
	ID         uint64
	Name       string
	Columns    []int
	Table      uint64 // log of the table that is referred to; 0: the one that is being made
	To         string // its name
	Schema     string // that it is in; empty: public
	Keys       []string
	OnDelete   string // cascade, set null, set default, restrict; empty: no action
	OnUpdate   string
	Deferrable bool
	Deferred   bool // checked at COMMIT, unless SET CONSTRAINTS says otherwise
	Unchecked  bool // added as NOT VALID
}

// ColumnNames returns the names of the columns with the given indexes.
func ColumnNames(s record.Schema, columns []int) []string {
	out := make([]string, len(columns))
	for i, c := range columns {
		out[i] = s[c].Name
	}
	return out
}

// ReportedKind returns the declaration that clients see for the i-th column of a stream, table or materialized view, if it is not the stored one.
func (o *Object) ReportedKind(i int) record.DeclaredKind {
	if columns := o.Stream.GetColumns(); i < len(columns) && columns[i].Json {
		return record.DeclaredJSON
	}
	if o.Plan != nil && i < len(o.Plan.Reported) {
		return o.Plan.Reported[i].Kind
	}
	return record.DeclaredNothing
}

// ReportedColumns returns the columns of a stream, table or materialized view with the types that clients see.
func (o *Object) ReportedColumns() record.Schema {
	out := slices.Clone(o.Columns)
	for i := range out {
		if kind := o.ReportedKind(i); kind != record.DeclaredNothing {
			out[i].Declared = record.Declared{Kind: kind}
		}
	}
	return out
}

// VisibleColumns returns the indexes of the columns that * selects.
func (o *Object) VisibleColumns() []int {
	var out []int
	for i := range o.Columns {
		if !o.Hides(i) {
			out = append(out, i)
		}
	}
	return out
}
