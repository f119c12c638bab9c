package sql

import (
	"cmp"
	"slices"
	"strings"

	"github.com/millrace/millrace/plan"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// Catalog is what the planner knows of streams and views. It doesn't change during a call.
type Catalog interface {
	Lookup(name string) (*Object, bool)
	Names() []string // of all, for did-you-mean
}

// SinkCatalog is a Catalog that has sinks.
type SinkCatalog interface {
	// RefusedBy returns a plain view of the rows that the target of a sink has refused; nil: there is no such sink.
	RefusedBy(sink string) *Object
}

// Object is a stream, a view or a table. The planner changes nothing in it.
type Object struct {
	Kind    syntax.ObjectKind
	ID      uint64 // of a table: its rows', which are scanned like a view
	Name    string
	Schema  string             // the one that Name begins with; empty: public
	Columns record.Schema      // declared or output columns, without hidden ones
	Key     []int              // view: plan.Plan's Key; table: the primary key that it was made with, or what stands for one
	KeyName string             // of a table's Key; empty: as PostgreSQL names it
	Stream  *millracev1.Stream // stream: its definition; table: its log's
	Topic   string             // stream: the one whose records it reads; empty: it has its own
	Plan    *plan.Plan         // view and table: its plan; may be nil
	Width   int                // view: its number of partitions; 0 if unknown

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
	Text string
	From uint64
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

// hiddenColumns of every stream, usable when named.
var hiddenColumns = record.Schema{
	{Name: plan.ColPartition, Type: record.BigInt},
	{Name: plan.ColOffset, Type: record.BigInt},
	{Name: plan.ColTick, Type: record.BigInt},
	{Name: plan.ColTime, Type: record.TimestampTZ},
	{Name: plan.ColKey, Type: record.Text},
	{Name: plan.ColTimestamp, Type: record.TimestampTZ},
	{Name: plan.ColHeaders, Type: record.JSONB},
}

// hiddenBeside returns the hidden columns of a stream with these columns: one of its own hides one of the same name.
func hiddenBeside(columns record.Schema) record.Schema {
	return slices.DeleteFunc(slices.Clone(hiddenColumns), func(f record.Field) bool { return columns.Index(f.Name) >= 0 })
}

// deadColumns of dead_letters('stream').
var deadColumns = record.Schema{
	{Name: plan.DeadPartition, Type: record.BigInt},
	{Name: plan.DeadOffset, Type: record.BigInt},
	{Name: plan.DeadError, Type: record.Text},
	{Name: plan.DeadRaw, Type: record.Text},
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

// laterKey tells whether a table's primary key was added to it, so that its rows have another one besides.
func (o *Object) laterKey() bool {
	return slices.ContainsFunc(o.Uniques, func(u Unique) bool { return u.Primary })
}

// Hides tells whether * leaves out column i.
func (o *Object) Hides(i int) bool {
	return o.Kind == syntax.ObjectTable && syntax.IsHidden(o.Columns[i].Name)
}

// visible returns the positions of the columns that * means.
func (o *Object) visible() []int {
	var out []int
	for i := range o.Columns {
		if !o.Hides(i) {
			out = append(out, i)
		}
	}
	return out
}

// scanned is what planning needs to know of o.
func (o *Object) scanned() *tree.Scanned {
	topic := o.Stream.GetTopic()
	primary, _ := o.PrimaryKey()
	return &tree.Scanned{Primary: primary, ID: o.ID, Name: o.Name, Table: o.Kind == syntax.ObjectTable, Columns: o.Columns, Key: o.Key, Plan: o.Plan, Indexes: o.Indexes,
		Partitions: topic.GetPartitions(), Lanes: topic.GetLanes()}
}

// At returns the object that has o's rows as of a tick. The tick 0 means the present.
func (o *Object) At(tick uint64) *Object {
	for o.Narrower != nil && tick != 0 && tick < o.WidenedAt {
		o = o.Narrower
	}
	return o
}

// UpgradeCatalog is a Catalog that knows about rolling upgrades.
type UpgradeCatalog interface {
	// Upgrading reports whether a plan may have to run on a node of the previous release.
	Upgrading() bool
}
