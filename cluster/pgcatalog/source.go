package pgcatalog

import (
	"crypto/tls"

	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
)

// Source is what the tables are made of. It doesn't change during a statement, but for SetSetting.
type Source interface {
	// Relations returns all streams, tables and views: the same slice, which nobody changes, as long as they are the same.
	Relations() []Relation
	// Identity returns the names of the database and the user as the client gave them, and the connection's number.
	Identity() (database, user string, id uint32)
	// Encryption returns how the connection is encrypted; nil: it isn't.
	Encryption() *tls.ConnectionState
	// Setting returns a setting's value.
	Setting(name string) (string, bool)
	// Settings returns the names of all settings.
	Settings() []string
	// SetSetting is set_config().
	SetSetting(name string, value *string, local bool) error // a nil value selects the default
	// Schemas returns those that somebody has made, and that of the session's temporary tables.
	Schemas() []Schema
	// SearchPath returns the schemas in which names without one are looked up, in order. pg_catalog comes first where it isn't among them.
	SearchPath() []string
}

// Relation is a stream, table or view.
type Relation struct {
	ID         uint64
	Name       string
	Schema     *Schema // nil: public
	View       bool
	Plain      bool     // of a view: it isn't materialized
	Options    []string // of a plain view, as reloptions has them
	System     bool     // it is the server's own: lists of what users have made leave it out
	Columns    record.Schema
	Key        []int      // columns that identify a row; nil: none do, or a primary key does that is among Uniques
	KeyName    string     // of a table's Key
	NotNull    []bool     // of a table: by column
	Defaults   []string   // by column, as they were written; empty: none. nil: none at all
	Generated  []string   // by column, the expression that it is computed by; empty: it isn't. nil: none is
	Domains    []uint64   // by column, the id of the domain that it is of; 0: none. nil: none is
	Numbered   []Numbered // by column; nil: INSERT numbers none
	Indexes    []Index    // besides the primary key
	Policies   []*sql.RowPolicy
	Checks     []Check           // of a table
	Uniques    []Unique          // of a table
	References []Reference       // of a table
	Definition func() string     // of a view: its query
	Reads      []uint64          // of a view: the IDs of the relations that it reads
	Bytes      int64             // on disk, of one copy; 0: unknown
	Comments   map[string]string // by column; of the relation itself: ""

	ConstraintComments map[string]string // of a table, by constraint; of the primary key: ""
}

// Numbered says how INSERT numbers the rows in a column.
type Numbered struct {
	Kind  string // "a" (GENERATED ALWAYS AS IDENTITY), "d" (BY DEFAULT), as attidentity has it, or Serial; empty: it doesn't
	Start int64
	Last  int64 // the greatest that a node was given; less than Start: none
	// Sequence is the name of the sequence that the numbers come from; empty: the table has its own.
	Sequence string
}

// Sequences is what a Source may be besides: it has sequences that somebody has made, or that columns have for themselves.
type Sequences interface {
	Sequences() []Sequence
}

// Sequence is one of them.
type Sequence struct {
	ID                         uint64  // from the same numbers as relations
	Schema                     *Schema // nil: public
	Name                       string
	Type                       string // smallint, integer or bigint
	Start, Increment, Min, Max int64
	Cycle                      bool
	Last                       int64 // that a node was given, if Taken
	Taken                      bool
	Table                      uint64 // Relation.ID of the table that it goes with; 0: none
	Column                     string // of that
	Comment                    string
}

// Serial is the kind of a column that was declared as SERIAL or BIGSERIAL.
const Serial = "serial"

// Check is a CHECK constraint.
type Check struct {
	Name, Condition string
	Columns         []int
	Unchecked       bool // a job has yet to validate the existing rows
}

// Index is an index that was made.
type Index struct {
	ID      uint64 // from the same numbers as relations
	Name    string
	Columns []int
	Order   []uint32 // as it was declared: see syntax.IndexOrderText

	Unique     bool // no two rows have the same values
	Primary    bool // it is of the primary key
	NullsEqual bool // not NULLs either

	Where string // the condition of the rows that it is of; empty: all
}

// firstOID is that of user objects in PostgreSQL; an object's is its id above.
const firstOID = 16384

// OID returns the number of a relation's id in the catalog's tables.
func OID(id uint64) int64 { return firstOID + int64(id%(oidRange-firstOID)) }

// OID returns the relation's number as the catalog's tables have it.
func (r *Relation) OID() int64 { return OID(r.ID) }

// Column is one of a result.
type Column struct {
	Name string
	OID  uint32 // of its type
}

// CustomSettings is a Source that can list the application's own settings, which pg_settings omits.
type CustomSettings interface {
	CustomSettings() []string
}
