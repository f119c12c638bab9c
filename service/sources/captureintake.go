package sources

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
)

// maxStateBytes bounds the state that a connector stores for a table.
const maxStateBytes = 1 << 20

// tableProgress is where a captured table is.
type tableProgress struct {
	position string // unless it follows
	follows  bool
	state    string
	stopped  string // the reason of TableIntake.Stop
	halted   bool   // it is inactive, or has failed in this run
}

// captureProgress tracks the positions of a capture's tables. A unit costs time only for the tables whose progress it changes explicitly.
type captureProgress struct {
	position string          // of the tables that follow the log
	tables   []tableProgress // after the last complete unit
	edits    map[int]*tableEdit
}

// tableEdit is a table's progress within the current unit.
type tableEdit struct {
	tableProgress
	follow bool // it starts to follow at the next position
}

func newCaptureProgress(j *Job, at *checkpoint) captureProgress {
	p := captureProgress{edits: map[int]*tableEdit{}}
	for _, def := range j.Targets {
		stored := at.targets[def.Stream.Id]
		p.tables = append(p.tables, tableProgress{
			position: at.positions[def.Stream.Id], state: string(stored.State), stopped: stored.Stopped, halted: def.Connector.Paused || stored.Stopped != "",
		})
	}
	return p
}

func (p *captureProgress) edit(table int) *tableEdit {
	if p.edits[table] == nil {
		p.edits[table] = &tableEdit{tableProgress: p.tables[table]}
	}
	return p.edits[table]
}

// reach applies the edits of a unit.
func (p *captureProgress) reach(position string) {
	for table, e := range p.edits {
		if e.follow && position != "" {
			e.follows, e.follow = true, false
		}
		if p.tables[table] = e.tableProgress; !e.follow {
			delete(p.edits, table)
		}
	}
	if position != "" {
		p.position = position
	}
}

// completed returns the progress after the last complete unit, with the position of every table filled in.
func (p *captureProgress) completed() []tableProgress {
	tables := slices.Clone(p.tables)
	for i := range tables {
		if tables[i].follows {
			tables[i].position = p.position
		}
	}
	return tables
}

// captureIntake implements connect.CaptureIntake.
type captureIntake struct{ *intake }

// Table implements connect.CaptureIntake.
func (in captureIntake) Table(i int) connect.TableIntake { return tableIntake{in.intake, i} }

// Reached implements connect.CaptureIntake.
func (in captureIntake) Reached(ctx context.Context, position string) error {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.broken || in.finished {
		return errors.Join(in.failure, in.ctx.Err(), ctx.Err(), errIncomplete)
	}
	for table, e := range in.capture.edits {
		if e.tableProgress != in.capture.tables[table] || e.follow && position != "" {
			in.pending.urgent, in.moved = true, true
		}
	}
	in.moved = in.moved || position != "" && position != in.capture.position
	in.capture.reach(position)
	in.end()
	return nil
}

var errIncomplete = fault.New(fault.Unavailable, "the upstream transaction was not stored completely")

// Savepoint implements connect.CaptureIntake.
func (in captureIntake) Savepoint() func() error {
	in.mu.Lock()
	defer in.mu.Unlock()
	// The offset is relative to the unit, because the writer may take the earlier units before this one begins.
	offset := in.pending.entries.size() - in.unitStart
	return func() error {
		in.mu.Lock()
		defer in.mu.Unlock()
		in.rollback(min(in.unitStart+offset, in.pending.entries.size()))
		return nil
	}
}

// Behind implements connect.CaptureIntake.
func (in captureIntake) Behind(by time.Duration) {
	in.running()
	if by > 0 {
		in.status.setLag("", lag{-1, by})
		return
	}
	in.status.setLag("", lag{})
	in.mu.Lock()
	defer in.mu.Unlock()
	in.status.recovered(func(table int) bool { return !in.capture.tables[table].halted })
}

// tableIntake implements connect.TableIntake.
type tableIntake struct {
	*intake
	table int
}

// do runs fn with the lock held, unless the table is inactive or has failed.
func (in tableIntake) do(fn func() error) error {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.capture.tables != nil && in.capture.tables[in.table].halted {
		return nil
	}
	return fn()
}

// change is do for methods that cannot return an error. The next call of Reached returns it instead.
func (in tableIntake) change(fn func() error) {
	_ = in.do(func() error {
		if err := fn(); err != nil {
			in.broken, in.failure = true, err
		}
		return nil
	})
}

func (in tableIntake) mark(ctx context.Context, kind entryKind) error {
	if err := in.begin(ctx); err != nil {
		return err
	}
	return in.add(&entry{kind: kind, target: in.table})
}

// Send implements connect.Sender.
func (in tableIntake) Send(ctx context.Context, records ...connect.Record) error {
	return in.do(func() error { return in.send(ctx, in.table, records) })
}

// AcceptsRows implements connect.RowSender.
func (in tableIntake) AcceptsRows() bool { return true }

// Truncate implements connect.TableIntake.
func (in tableIntake) Truncate(ctx context.Context) error {
	return in.do(func() error { return in.mark(ctx, entryTruncate) })
}

// BeginSnapshot implements connect.TableIntake.
func (in tableIntake) BeginSnapshot() {
	in.change(func() error { return in.mark(in.ctx, entryBeginSnapshot) })
}

// EndSnapshot implements connect.TableIntake.
func (in tableIntake) EndSnapshot() {
	in.change(func() error { return in.mark(in.ctx, entryEndSnapshot) })
}

// Follow implements connect.TableIntake.
func (in tableIntake) Follow() {
	in.change(func() error {
		e := in.capture.edit(in.table)
		e.follow = !e.follows
		return nil
	})
}

// Pin implements connect.TableIntake.
func (in tableIntake) Pin(position string) {
	in.change(func() error {
		e := in.capture.edit(in.table)
		e.position, e.follows, e.follow = position, false, false
		return nil
	})
}

// SetState implements connect.TableIntake.
func (in tableIntake) SetState(state string) {
	in.change(func() error {
		if len(state) > maxStateBytes {
			return fault.New(fault.TooLarge, "the connector's state of table %q exceeds %d bytes", in.name(), maxStateBytes)
		}
		in.capture.edit(in.table).state = state
		return nil
	})
}

// Fail implements connect.TableIntake.
func (in tableIntake) Fail(err error) {
	in.change(func() error {
		in.status.fail(in.table, in.halt(err))
		return nil
	})
}

// Stop implements connect.TableIntake.
func (in tableIntake) Stop(err error) {
	in.change(func() error {
		reason := in.halt(err)
		t := &in.capture.tables[in.table]
		t.stopped, t.position = reason, ""
		in.pending.urgent, in.moved = true, true
		in.notify()
		return nil
	})
}

// halt removes the table from the current unit and from all later ones, and returns the message for the user.
func (in tableIntake) halt(err error) string {
	in.running()
	t := &in.capture.tables[in.table]
	if t.follows {
		t.position, t.follows = in.capture.position, false
	}
	t.halted = true
	delete(in.capture.edits, in.table)
	in.pending.discarded[in.table] = in.unitStart
	in.pending.resets = slices.DeleteFunc(in.pending.resets, func(r reset) bool { return r.target == in.table && r.offset >= in.unitStart })

	text := shorten(connect.Scrub(err.Error(), in.secrets()), 4*rejectedBytes)
	in.log.Warn("a captured table has stopped", "table", in.name(), "error", text)
	return text
}

func (in tableIntake) name() string { return in.job.Targets[in.table].Stream.Name }

// Alter implements connect.TableIntake.
func (in tableIntake) Alter(ctx context.Context, columns record.Schema) error {
	statement, err := alterStatement(in.job.Targets[in.table].Stream, columns)
	if statement == "" {
		return err
	}
	in.log.Info("applying a change of the upstream table's columns", "statement", statement)
	// The change of the catalog cancels this task, usually before the statement returns.
	if _, err := in.runner.SQL.OwnSQL(ctx, statement, nil); err != nil && ctx.Err() == nil && in.ctx.Err() == nil {
		return fault.Wrap(fault.Invalid, err, "could not apply the upstream column change with %s", statement)
	}
	return connect.ErrRestart
}
