package syntax

import "math"

// DeclareCursor is DECLARE name CURSOR FOR query.
type DeclareCursor struct {
	Base
	Name     string
	Binary   bool // rows come in the binary format
	Hold     bool // outlives its transaction
	Scroll   bool // goes back, too
	NoScroll bool // doesn't
	Query    Statement
}

// FetchAll is the count of FETCH ALL.
const FetchAll = math.MaxInt64

// FetchFrom is where FETCH counts from.
type FetchFrom int

const (
	FetchNext     FetchFrom = iota // the row where the cursor is: Count rows after it, or before it if negative. 0: that row again
	FetchRelative                  // the same row, but one row is given
	FetchAbsolute                  // the first row is 1, the last one -1; 0 is before the first. One row is given
)

// Fetch is FETCH or MOVE of a cursor.
type Fetch struct {
	Base
	Cursor string
	From   FetchFrom
	Count  int64 // FetchAll: all that are left; -FetchAll: all before
	Move   bool  // skip the rows
}

// CloseCursor is CLOSE name or CLOSE ALL.
type CloseCursor struct {
	Base
	Name string // empty: all
}

// DoBlock is DO with one statement between BEGIN and END, as tools write it who know no IF NOT EXISTS for what they make:
//
//	DO $$ BEGIN CREATE TYPE mood AS ENUM ('sad'); EXCEPTION WHEN duplicate_object THEN null; END $$
type DoBlock struct {
	Base
	Body     Statement
	Forgiven []string // SQLSTATEs of errors that end it as if nothing had been wrong
}

// ExplainStatement is EXPLAIN [ANALYZE] SELECT ..., EXPLAIN CREATE MATERIALIZED VIEW ..., EXPLAIN INSERT|UPDATE|DELETE|MERGE ..., or EXPLAIN
// [ANALYZE] of a view or table by its name.
type ExplainStatement struct {
	Base
	Statement Statement // *Select, *CreateView, *ChangeView, *RebuildView, *CreateAlert, *Insert, *Update, *Delete, *Merge or *ExecutePrepared; nil: see View
	View      string    // the name of a view or table, when Statement is nil
	Analyze   bool      // run the query, or say how the view is doing
	JSON      bool      // FORMAT JSON

	ViewAt int
}

// InsertCall is SELECT ... FROM pg_temp.f() of an insertFunction.
type InsertCall struct {
	Base
	Body        *Insert // with RETURNING *
	Name        string  // of the function
	Row, Detail string  // its columns
	Of          string  // the relation whose row Row is
	Items       string  // what is selected of them
}

// LockTable is LOCK [TABLE] table, ... [IN mode MODE] [NOWAIT].
type LockTable struct {
	Base
	Names  []string
	Mode   LockMode
	NoWait bool
}

// LockMode is what a lock of a table holds back.
type LockMode uint8

const (
	LockNothing LockMode = iota // that anybody may have: ACCESS SHARE, ROW SHARE, ROW EXCLUSIVE
	LockShared                  // all but others that are SHARE
	LockLockers                 // SHARE UPDATE EXCLUSIVE: others that lock the table so, and not who writes to it
	LockAll                     // the other modes
)

// Listen is LISTEN channel.
type Listen struct {
	Base
	Channel string
}

// Unlisten is UNLISTEN channel.
type Unlisten struct {
	Base
	Channel string // empty: *
}

// Notify is NOTIFY channel [, 'payload'].
type Notify struct {
	Base
	Channel, Payload string
}

// PrepareStatement is PREPARE name [(types)] AS statement.
type PrepareStatement struct {
	Base
	Name  string
	Types []string // as they are written, in lower case
	Inner Statement
}

// ExecutePrepared is EXECUTE name [(arguments)].
type ExecutePrepared struct {
	Base
	Name string
	Args []Argument
}

// Argument is an argument of EXECUTE: a constant, or an expression over constants.
type Argument struct {
	Null bool
	Text string
	Expr bool // Text is an expression
}

// Deallocate is DEALLOCATE name or DEALLOCATE ALL.
type Deallocate struct {
	Base
	Name string // empty: all
}

// Discard is DISCARD ALL, PLANS, SEQUENCES or TEMP.
type Discard struct {
	Base
	What string // all, plans, sequences, temp
}

// Set is SET [SESSION | LOCAL] name = values, SET name TO DEFAULT, RESET name or RESET ALL, SET TIME ZONE, SET NAMES,
// SET TRANSACTION and SET SESSION CHARACTERISTICS AS TRANSACTION. Which settings there are, and what they may be, is the
// executor's business.
type Set struct {
	Base
	Name    string // in lower case, as it is written; "all" with RESET ALL
	Value   string // several values are joined by ", "
	Default bool   // back to the default; Value is empty
	Reset   bool   // the statement is RESET, which implies Default
	Local   bool   // until the transaction ends
	// Modes is set instead of Name by SET TRANSACTION, and by SET SESSION CHARACTERISTICS, which has Local false.
	Modes *TransactionModes
}

// Show is SHOW and the name of a list, such as STREAMS; SHOW GROUP, SUBJECT, PARTITIONS or READERS and the name of an object; or SHOW setting.
type Show struct {
	Base
	// Of is what SHOW GRANTS is about: empty, relation, connection, dashboard, schema or role.
	Of   string
	What string // the word after SHOW in lower case, or the name of a setting
	Name string // of the group, subject, relation or role that the statement is about
}

// Describe is DESCRIBE name, or SHOW CREATE [STREAM | TABLE | [MATERIALIZED] VIEW | ALERT | RECEIVER | SINK | CONNECTION | SECRET] name.
type Describe struct {
	Base
	Name   string
	Create bool // tell the statement that makes it
	// Kind is set where a receiver, a sink, a connection or a secret is meant, which aren't relations.
	Kind     ObjectKind
	Function *FunctionName // of SHOW CREATE FUNCTION, instead of Name
}

// Subscribe is SUBSCRIBE TO name | (query) [WITH (options)] [AFTER TICK n | AS OF TICK n | AS OF TIMESTAMP '...'].
type Subscribe struct {
	Base
	View       string  // empty if Query is set
	Query      *Select // nil if View is set
	AfterTick  uint64  // the changes after it; 0: first the rows as of the starting tick
	AsOf       uint64  // the starting tick; 0: the newest
	NoSnapshot bool    // omit the rows as of the starting tick
	Progress   bool    // end the snapshot and each tick with a row of weight 0
}

// TransactionAction is what a Transaction does.
type TransactionAction string

const (
	Begin      TransactionAction = "BEGIN"
	Commit     TransactionAction = "COMMIT"
	Rollback   TransactionAction = "ROLLBACK"
	Savepoint  TransactionAction = "SAVEPOINT"
	Release    TransactionAction = "RELEASE"
	RollbackTo TransactionAction = "ROLLBACK TO"
)

// Transaction is BEGIN, START TRANSACTION, COMMIT, END, ROLLBACK, ABORT, SAVEPOINT, RELEASE or ROLLBACK TO. What a
// transaction means is the executor's business.
type Transaction struct {
	Base
	Action TransactionAction
	Name   string // of the savepoint
	Chain  bool   // AND CHAIN
	Modes  TransactionModes
}

// TransactionModes are the modes of BEGIN or SET TRANSACTION; the zero values stand for the session's defaults.
type TransactionModes struct {
	Isolation string // "read committed" and so on
	ReadOnly  bool
	ReadWrite bool
}
