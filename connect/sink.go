package connect

import (
	"context"
	"fmt"
	"iter"
	"log/slog"

	"github.com/millrace/millrace/record"
)

// SinkSpec is what a sink is opened with: at CREATE, to find what is wrong, and whenever a node begins to write.
type SinkSpec struct {
	ID      string // "<cluster id>/<sink id>": unique, the same for ever. For rows of progress, transactional ids, message ids
	Name    string
	Epoch   int64 // rises with each writer: the target refuses an older one where it can
	Options Options
	Columns record.Schema
	// Key are the columns that identify a row, by their numbers: those of the option key, or the view's own. Then there is one Change at most for each key in a
	// Commit. None: rows are only ever added.
	Key     []int
	Stream  bool   // the input is a stream, so no commit is Whole
	Created uint64 // the tick of CREATE SINK; rows with an older tick were written by another sink
	Log     *slog.Logger
	Tell    func(text string) // see Warn; may be nil. It is safe for concurrent use.
}

// Warn shows a text as the sink's last error while the sink continues.
func (s SinkSpec) Warn(format string, args ...any) {
	if s.Tell != nil {
		s.Tell(fmt.Sprintf(format, args...))
	}
}

// WarnOfMergedKey reports a key that the target stores inexactly because the option exact_keys is off. how says what happens to it.
func (s SinkSpec) WarnOfMergedKey(column int, how string) {
	s.Warn("the key column %s %s, so different rows can overwrite each other; recreate the sink with an empty target and exact_keys = true", s.Columns[column].Name, how)
}

// Mirrors reports whether the sink keeps the target equal to its input, which includes deleting the rows that a Whole commit lacks.
func (s SinkSpec) Mirrors() bool { return len(s.Key) > 0 && !s.Stream }

// Sink writes to another system. Its methods are called by one goroutine at a time.
type Sink interface {
	// Check finds the target and refuses by name what is missing, a column or type that doesn't fit, a key that can't be one. Called at CREATE. It
	// creates nothing but what the sink needs for itself.
	Check(ctx context.Context) error
	// Position returns the tick as of which the target is, where the target itself keeps it; kept is false where it doesn't: then the node does.
	// It also keeps older writers out from here on, where the target can.
	Position(ctx context.Context) (tick uint64, kept bool, err error)
	// Write brings the target to a commit's tick, durably when it returns. After an error the same or later changes come again, on a new Sink.
	// Errors: fault.Unavailable for an outage; others are shown to the user, and tried again more seldom. Rows that the target refuses are no error: see Commit.Refuse.
	// Write may take any time while the target makes progress: see Advanced.
	Write(ctx context.Context, c *Commit) error
	Close() error
}

// Gatherer is a Sink that gathers several commits before it writes them to the target, such as one of files that shall not be tiny. Its Write returns when
// it has taken a commit in; Flush says what is durable. The cluster keeps the changes after that tick: they come again on a new Sink, whatever ended the last.
type Gatherer interface {
	Sink
	// Flush writes what is due by now, and returns the tick as of which the target is, durably; 0: nothing was written yet. The node calls it between Writes, about
	// once a second, whether or not there are changes, and goes on from that tick alone.
	Flush(ctx context.Context) (tick uint64, err error)
}

// Noticer is a Sink that tells the user something at CREATE: what is unusual, such as rows that stay where they are deleted elsewhere.
type Noticer interface {
	Sink
	Notice() string // called after Check; empty: nothing
}

// Defaulter is a Sink for which an option has a different default in new sinks than in existing sinks, whose targets must keep their format.
type Defaulter interface {
	Sink
	// NewDefaults returns the options that CREATE SINK stores unless the statement sets them. It is called after Check.
	NewDefaults() map[string]string
}

// Identified is a Sink whose target can be told from another one that was made later under the same name: after somebody has deleted it, or the system came back
// without its data. That one lacks all rows but those that change from then on, so all are written anew.
type Identified interface {
	Sink
	// Identity returns what only this target has; empty: there is no target, or it has nothing of the kind. It is asked before each Write. An error that is no outage
	// says that it can't be told, and stops nothing.
	Identity(ctx context.Context) (string, error)
	// Filled tells whether another target has got the rows of the one before, as a copy that takes its place has. Where they can be written anew without
	// harm it need not be found out.
	Filled(ctx context.Context) (bool, error)
}

// Commit is a step of the target from one tick to a later one.
type Commit struct {
	Tick     uint64 // the target is then as the view at this tick
	Previous uint64 // the tick that it was at; 0: nothing was written yet
	// Whole says that the changes are all rows that there are, each once: rows of an earlier Write that aren't among them have gone. It comes first, and after an
	// outage for which the cluster couldn't keep the changes. Where Previous isn't 0 a sink that can't find the others returns ErrCantReplace.
	Whole bool
	// Resync is set together with Whole by ALTER SINK ... RESYNC, only for a Comparer. The target may have been changed by others: overwrite every row,
	// and delete every other row that Comparer.Keys lists.
	Resync bool
	// Refresh takes the place of Whole for a view whose rows expire, and only for a sink with a key. The changes are all rows that there are, but the
	// target keeps its other rows. A sink that cannot overwrite a row by its key returns ErrCantReplace.
	Refresh bool
	// Changes has the deletions first. It may be ranged over more than once. What a Change points to is valid until the next.
	Changes iter.Seq2[*Change, error]
	// Refuse notes a row that the target doesn't take, with the reason; the others go on. An error says that the sink must not: return it.
	Refuse func(c *Change, reason error) error
	// Ledger, if set, has the progress of earlier attempts. A sink whose target stores changes one by one ranges over Pending instead of Changes, and calls
	// Confirm. After an interruption, it then receives the same commit again, and repeats only what was not confirmed.
	Ledger *Ledger
}

// Replaces reports whether the commit has all rows for a target that already has some. A sink that cannot take rows back returns ErrCantReplace for it.
func (c *Commit) Replaces() bool { return c.HasAllRows() && c.Previous != 0 }

// HasAllRows reports whether the changes are all rows of the input, which may be too many to hold in memory.
func (c *Commit) HasAllRows() bool { return c.Whole || c.Refresh }

// Change is what became of a row.
type Change struct {
	Delete bool           // the row of this key has gone
	Row    []record.Value // by SinkSpec.Columns; of a deletion only the key's are set, others are NULL
	Tick   uint64         // at which it changed last
	Number uint64         // among those of its tick: with the sink's ID it names the change, always the same one

	Confirmed bool // see Commit.Marked
}

// ErrCantReplace is returned by Write for a Commit that would need to delete rows which the sink can't find.
var ErrCantReplace = errorText("the target cannot be brought up to date: the changes that it is missing are no longer retained, and its rows " +
	"cannot be listed; ALTER SINK ... RESUME WITH (start = 'earliest') writes all rows again and keeps any other " +
	"rows, and (start = 'latest') continues with new changes only")

type errorText string

func (e errorText) Error() string { return string(e) }
