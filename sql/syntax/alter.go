package syntax

import (
	"fmt"
	"strconv"
	"strings"
)

// Rename is ALTER TABLE|STREAM|VIEW|MATERIALIZED VIEW|ALERT|SINK|INDEX [IF EXISTS] name RENAME TO name, or SET SCHEMA schema.
type Rename struct {
	Base
	Kind     ObjectKind // empty: any, as ALTER TABLE has it
	Name, To string
	Schema   string // of SET SCHEMA
	IfExists bool
}

// AlterColumns is ALTER TABLE|STREAM [IF EXISTS] name ADD|DROP|ALTER [COLUMN] ..., .... or SET (option = value, ...). PlanAlter checks it, and
// ChangedReading what SET does.
type AlterColumns struct {
	// ConvertsOnRead is not part of the text. It says that views read a column whose type changes.
	ConvertsOnRead bool `json:",omitempty"`

	Base
	Kind      ObjectKind // empty: any, as ALTER TABLE has it
	Name      string
	IfExists  bool
	Actions   []ColumnAction
	Options   []Option      // of SET (...)
	Watermark *WatermarkDef // of SET WATERMARK
}

// RenameConstraint is ALTER TABLE [IF EXISTS] table RENAME CONSTRAINT name TO name.
type RenameConstraint struct {
	Base
	Table    string
	Name, To string
	IfExists bool
}

// ColumnAction is one action as it was written.
type ColumnAction struct {
	ColumnDef            // the column; of ADD and TYPE with its type
	What      string     // of columnActions
	Lenient   bool       // IF [NOT] EXISTS
	Cascade   bool       // of DROP
	To        string     // of RENAME
	Checks    []CheckDef // of ADD
	// Uniques and References are of ADD, too.
	Uniques    []UniqueDef
	References []ReferenceDef
	Expr       Span // of DEFAULT, and of USING behind TYPE
	Cast       bool // USING casts the column to its new type, and does nothing else
}

// What ALTER does to a column.
const (
	ActionAdd         = "add"
	ActionDrop        = "drop"
	ActionSetDefault  = "set default"
	ActionDropDefault = "drop default"
	ActionSetNotNull  = "set not null"
	ActionDropNotNull = "drop not null"
	ActionType        = "type"
	ActionRename      = "rename"
	ActionAddCheck    = "add constraint"
	ActionDropCheck   = "drop constraint" // or another one
	ActionAddKey      = "add key"         // PRIMARY KEY, UNIQUE or a foreign key
	ActionValidate    = "validate constraint"
	ActionAddIdentity = "add identity"
	ActionNoIdentity  = "drop identity"
)

// AlterConnector is ALTER SINK|STREAM|TABLE [IF EXISTS] name PAUSE, or RESUME [WITH (start = '...')].
type AlterConnector struct {
	Base
	Kind     ObjectKind // empty: any, as ALTER TABLE has it
	Name     string
	IfExists bool
	Paused   bool
	Start    string // of RESUME: where to go on instead; empty: where it was
	StartAt  int
}

// PlaceStart puts the place of the start to an error about it.
func (s *AlterConnector) PlaceStart(err error) error { return s.Src.LiteralError(s.StartAt, err) }

// AlterPartitions is ALTER STREAM|TABLE|MATERIALIZED VIEW [IF EXISTS] name SET (partitions = n).
type AlterPartitions struct {
	Base
	Kind       ObjectKind // empty: any, as ALTER TABLE has it
	Name       string
	IfExists   bool
	Partitions int
}

// PartitionsStatement returns the statement that sets the number of partitions of a stream, table or materialized view.
func PartitionsStatement(kind ObjectKind, name string, partitions int) string {
	return fmt.Sprintf("ALTER %s %s SET (%s = %d)", strings.ToUpper(string(kind)), Quoted(name), OptionPartitions, partitions)
}

// PartitionCount reads the value of the option partitions.
func (s *Source) PartitionCount(o Option) (int, error) {
	n, err := strconv.ParseUint(o.Value, 10, 32)
	if err != nil || n < 1 || n > MaxPartitions {
		return 0, s.Fail(o.ValueAt, StateParameter, "write a number from 1 to "+strconv.Itoa(MaxPartitions), "malformed %s %q", o.Name, o.Value)
	}
	return int(n), nil
}

// AlterReplacement is ALTER MATERIALIZED VIEW|ALERT [IF EXISTS] name WAIT FOR REPLACEMENT, or CANCEL REPLACEMENT.
type AlterReplacement struct {
	Base
	Kind     ObjectKind // ObjectView or ObjectAlert
	Name     string
	IfExists bool
	Cancel   bool
}

// RebuildView is ALTER MATERIALIZED VIEW [IF EXISTS] name REBUILD.
type RebuildView struct {
	Base
	Name      string
	IfExists  bool
	AllowLoss bool // it ends with WITH (allow_data_loss = true)
}

// ChangeView is ALTER MATERIALIZED VIEW [IF EXISTS] name CONTINUE AS query, RECOMPUTE WHERE condition, REVERT, RENAME COLUMN,
// SET (option = value, ...), or RESET (option, ...).
type ChangeView struct {
	Base
	Name      string
	IfExists  bool
	Query     *CreateView // of CONTINUE AS, without a name and options; nil for the other forms
	Where     Span        // of RECOMPUTE; empty for the other forms
	Revert    bool
	Rename    *ColumnAction
	Options   []Option
	Reset     bool
	AllowLoss bool // it ends with WITH (allow_data_loss = true)
}

// Drop is DROP STREAM|TABLE|[MATERIALIZED] VIEW|INDEX|ALERT|RECEIVER|SINK|CONNECTION|SECRET|DASHBOARD [IF EXISTS] name, ... [CASCADE|RESTRICT], or DROP SILENCE number, ....
type Drop struct {
	Base
	Kind     ObjectKind
	Names    []string
	IfExists bool
	Cascade  bool
}

// SetViewOptions is ALTER VIEW [IF EXISTS] name SET (option [= boolean], ...), or RESET (option, ...).
type SetViewOptions struct {
	Base
	Name     string
	IfExists bool
	Named    ViewOptions // the options that the statement changes
	Values   ViewOptions
}

// Apply returns the options of a view after the statement.
func (s *SetViewOptions) Apply(o ViewOptions) ViewOptions {
	return ViewOptions{Barrier: s.Values.Barrier || o.Barrier && !s.Named.Barrier, Invoker: s.Values.Invoker || o.Invoker && !s.Named.Invoker}
}
