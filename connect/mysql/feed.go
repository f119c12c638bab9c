package mysql

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
)

// tableState is stored together with a table's position, and describes the table at that position.
type tableState struct {
	// Definition is nil for a table of release bf9dab99 until it has been read once.
	Definition *definition `json:"definition,omitempty"`
	// Captured names the Millrace columns that have their upstream values.
	Captured []string `json:"captured"`
	// Altered is set while Definition is outdated. Row events cannot be decoded in that time.
	Altered  *alteration    `json:"altered,omitempty"`
	Snapshot *snapshotState `json:"snapshot,omitempty"`
	// Stale is the reason why the table needs a new snapshot, after the current one if there is one.
	Stale string `json:"stale,omitempty"`
	// Prepared holds the changes of prepared XA transactions, by the digest of their ID.
	Prepared map[string]*preparedChanges `json:"prepared,omitempty"`
	Replay   *replay                     `json:"replay,omitempty"`
}

type phase int

const (
	unplaced  phase = iota // the table starts from scratch, and its definition has not been read yet
	waiting                // the reader has not reached the table's position
	following              // the table receives the changes that the reader sees
	skipping               // the table follows, but has already applied the current transaction
	ended                  // the table failed or stopped
)

// feed is the reader's view of one active Millrace table.
type feed struct {
	*connect.CapturedTable
	upstream tableName
	intake   connect.TableIntake
	state    tableState
	dirty    bool // state has changed in this unit
	phase    phase
	from     position // where a waiting table joins

	codec    *codec   // nil while the definition is outdated
	chunks   *chunker // likewise
	tableMap []byte   // the last table map that was found to match the definition

	retryAt      time.Time     // of an operation that found the table locked
	awaited      coordinates   // the last known DDL statement on the table, which the reader must pass before it can use the dictionary
	snapshotWork time.Duration // spent on the current snapshot
	snapshotAt   time.Time     // the earliest start of the next snapshot
}

// newFeed restores a table's state, or derives it from a position of release bf9dab99.
func newFeed(table *connect.CapturedTable, upstream tableName, intake connect.TableIntake) (*feed, error) {
	f := &feed{CapturedTable: table, upstream: upstream, intake: intake}
	if table.State != "" {
		if err := json.Unmarshal([]byte(table.State), &f.state); err != nil && table.Position != "" {
			return f, fault.Wrap(fault.Corrupted, err, "the stored state of the table is invalid")
		}
	}
	if table.Position == "" {
		f.state = tableState{Definition: f.state.Definition, Captured: f.state.Captured}
		return f, nil
	}
	from, err := parsePosition(table.Position)
	if f.phase, f.from = waiting, from; err == nil && table.State == "" {
		err = f.migrateState(table.Position, columnNames(table.Columns))
	}
	return f, err
}

// changesOnly reports whether the user asked for no snapshot.
func (f *feed) changesOnly() bool {
	start := f.Options.Text("start")
	return start == "latest" || start == "never"
}

// fail suspends the table at the end of the previous unit. The node retries it.
func (f *feed) fail(err error) {
	f.phase, f.dirty = ended, false
	f.intake.Fail(err)
}

// stop suspends the table until RESYNC.
func (f *feed) stop(format string, args ...any) {
	f.phase, f.dirty = ended, false
	f.intake.Stop(fault.New(fault.Invalid, "%s", connect.ValidText(fmt.Sprintf(format, args...))))
}

// invalidate schedules a new snapshot, because upstream rows may have changed in a way that the log does not show.
func (f *feed) invalidate(reason string) {
	switch {
	case f.phase != following:
	case f.changesOnly():
		f.stop("table %s needs a snapshot because %s, but it was created with start = 'latest'", f.upstream, reason)
	case f.state.Stale == "":
		f.state.Stale, f.dirty = reason, true
		if earliest := time.Now().Add(snapshotDelay); f.snapshotAt.Before(earliest) {
			f.snapshotAt = earliest
		}
	}
}

// saveState adds a changed state to the current unit.
func (f *feed) saveState() error {
	if !f.dirty || f.phase != following {
		return nil
	}
	text, err := json.Marshal(f.state)
	if err != nil {
		return err
	}
	f.intake.SetState(string(text))
	f.dirty = false
	return nil
}

func (f *feed) send(ctx context.Context, changes []change) error {
	if len(changes) == 0 {
		return nil
	}
	records := make([]connect.Record, len(changes))
	for i, c := range changes {
		records[i] = c.record()
	}
	return f.intake.Send(ctx, records...)
}

// parent returns the entry for a table whose changes can cascade to this one, or nil.
func (f *feed) parent(name tableName) *parent {
	if d := f.state.Definition; d != nil {
		for i := range d.Parents {
			if d.Parents[i].Name == name {
				return &d.Parents[i]
			}
		}
	}
	return nil
}
