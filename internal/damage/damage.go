// Package damage tracks the stored data of one node that has failed verification. The component that owns the data reports damage and repairs it.
// This package only keeps the list, from which the node derives problems and metrics. No decision about data may depend on the list, which is bounded.
package damage

import (
	"context"

	"github.com/millrace/millrace/internal/ids"
)

// Kind is a kind of stored data. Its values appear in metrics and in the output of commands, and are stable.
type Kind string

// The kinds of stored data.
const (
	Records    Kind = "records"     // batches of a log
	ColumnFile Kind = "column_file" // a column file or a series file
	ViewState  Kind = "view_state"  // the state of a view, or the rows of a table, in one partition
	Replica    Kind = "replica"     // a partition's log, in a place that cannot be attributed to offsets
	File       Kind = "file"        // a file of a store
)

// Location identifies damaged data. Fields that do not apply to its Kind are zero.
type Location struct {
	Kind      Kind
	Object    ids.StreamID // the log or the view
	Partition ids.PartitionID
	From, To  ids.Offset // To is exclusive
	File      string     // relative to the data directory
}

// Loss is data that salvage has given up, or would give up in a dry run.
type Loss struct {
	Location
	Detail string // what the loss means for the user, as a clause without a full stop
}

// Pace bounds the rate of a scrub. A scrubber calls it after each megabyte or so that it has read, and stops if it returns an error.
// Pace may block for seconds, so the caller must not hold a lock, a snapshot or an iterator.
type Pace func(ctx context.Context, bytes int) error
