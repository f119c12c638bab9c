package connect

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/millrace/millrace/record"
)

// CaptureSpec describes a capture: one reader of a database's change log that feeds all tables captured over one connection. The node opens a capture
// again whenever one of its tables is created, dropped, altered, paused or resumed.
type CaptureSpec struct {
	// ID is unique and permanent, so upstream objects such as a replication slot are named after it. At CREATE it ends with "/new". A table that was created by
	// release bf9dab99 is a capture of its own, whose ID is the SourceSpec.ID that it had in that release.
	ID string
	// Options are those of the first table. The connection's options and Connector.CaptureOptions are equal for all tables.
	Options Options
	Tables  []CapturedTable
	Log     *slog.Logger
}

// CapturedTable is a Millrace table that a capture feeds. Several tables may capture the same upstream table.
type CapturedTable struct {
	Name    string
	Options Options       // after RESYNC, start is "earliest"
	Columns record.Schema // at CREATE, empty if the statement declares none
	Key     []string      // likewise

	// Position is the place in the change log up to which the table is complete. It is empty for a table that has to start from scratch: a new table, or one
	// after RESYNC. For a table of release bf9dab99 it is at first the position that that release stored, and State is empty.
	Position string
	// State is what the connector stored with TableIntake.SetState. It remains when Position becomes empty.
	State string
	// Inactive is set for a table that is paused or stopped. The connector must not use its TableIntake. It keeps the table published, and retains the log
	// from the table's Position unless that is empty.
	Inactive bool
}

// Capture reads the changes of a database's tables (CDC). Each value serves one call of Describe, Read, Scan or Drop.
type Capture interface {
	// Describe checks that the only table can be captured and returns its columns. It runs at CREATE, possibly beside other captures, and changes nothing upstream.
	Describe(ctx context.Context) (*Description, error)
	// Read takes the initial snapshots and follows the log, until ctx ends or the whole capture fails. Whatever it returns, the node opens a new Capture later,
	// with the committed positions. An error that concerns one table belongs in TableIntake.Fail or Stop instead.
	Read(ctx context.Context, to CaptureIntake) error
	// Confirm reports the durable positions of all tables, in the order of CaptureSpec.Tables and including inactive tables. The server may discard its log
	// before the oldest position that is not empty. Confirm is called from another goroutine while Read runs, and must not block.
	Confirm(positions []string)
	// Scan passes each current upstream row of the only table to each, encoded exactly as Read would send it, for VERIFY TABLE. The records are valid during the
	// call. Scan must not share the snapshot's paging, whose mistakes it has to reveal.
	// The returned function reports whether a table at the given position has received all transactions that
	// Scan may have seen. It must become true on an idle server too, and must work after Close.
	Scan(ctx context.Context, each func(Record) error) (includes func(position string) bool, err error)
	// Drop removes what the capture keeps upstream for the table with this index, which was dropped. If the capture has no other table, it also removes the
	// shared objects that the connector created.
	Drop(ctx context.Context, table int) error
	Close() error
}

// ErrRestart is returned by Capture.Read to be opened again immediately, without an error being shown to the user.
var ErrRestart = errors.New("the source must be reopened")

// CaptureIntake receives what a capture reads. Calls of its methods and of its tables' methods must not overlap.
//
// All calls between two calls of Reached form one unit, normally one upstream transaction or one chunk of a snapshot. A unit takes effect at one tick in all
// tables, together with the positions and states, or not at all. The node spools a large unit to disk, and discards an unfinished one when Read returns.
type CaptureIntake interface {
	// Table returns the intake for the table with this index in CaptureSpec.Tables.
	Table(i int) TableIntake
	// Reached ends a unit. Unless position is empty, it becomes the position of every table that follows the log. Reached waits while the cluster cannot keep up.
	Reached(ctx context.Context, position string) error
	// Savepoint returns a function that discards the records and truncations that this unit receives from now on.
	Savepoint() (rollback func() error)
	// Behind reports the lag of the log reader. A lag of 0 means that the reader has caught up.
	Behind(lag time.Duration)
}

// TableIntake receives the changes of one table.
//
// When Read starts, every table is pinned at its Position: CaptureIntake.Reached does not move it. Positions may differ, because tables are added, paused and
// resumed separately. The connector reads the log from the oldest position, skips the transactions that a table already has, and calls Follow once the reader
// has reached the table's position.
type TableIntake interface {
	Sender
	// Truncate deletes all rows, including those that this unit has sent so far.
	Truncate(ctx context.Context) error
	// Follow makes the table's position advance with CaptureIntake.Reached, starting with the current unit.
	Follow()
	// Pin sets the table's position and keeps it there until Follow is called.
	Pin(position string)
	// SetState stores the connector's own facts about the table, such as its upstream identity, its columns and the progress of its snapshot. The limit is 1 MiB.
	SetState(state string)

	// BeginSnapshot announces that all upstream rows will be sent, in any number of units. Existing rows stay visible in the meantime. The connector calls it
	// once, and not again when it resumes the snapshot from its State. If the table had rows, the node restarts an interrupted snapshot from scratch instead.
	BeginSnapshot()
	// EndSnapshot deletes the rows that were not sent since BeginSnapshot, so that views see only the net change.
	EndSnapshot()

	// Fail discards everything that the current unit has for this table, pins the table at the end of the previous unit, and shows err as its last error. All
	// further calls for the table are ignored. The node opens the capture again after a minute, or immediately on RESUME or ALTER TABLE. Use Fail when the
	// table can continue from its position once the user has applied the remedy, such as a GRANT.
	Fail(err error)
	// Stop is like Fail, but permanent: the table stays inactive, also across restarts, until ALTER TABLE ... RESYNC. Its position becomes empty, so it no longer
	// retains the server's log. Stop takes effect with the next call of Reached. The node appends the RESYNC remedy to the error.
	Stop(err error)
	// Alter adds the given columns that the table lacks, and widens those that it has, such as integer to bigint or varchar(5) to text. On success it returns
	// ErrRestart, which Read must return: the current unit is then read again with the new columns. Any other error explains why the table cannot be altered,
	// and belongs in Fail. Alter returns nil if the table's columns can already hold the given ones.
	Alter(ctx context.Context, columns record.Schema) error
}
