package postgres

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/retry"
)

// capturedTable is a Millrace table during one Read. Only the goroutine of Read uses it.
type capturedTable struct {
	connect.CapturedTable
	name   []string // upstream
	to     connect.TableIntake
	active bool // not paused, failed or stopped
	state  state
	stored string // the state that the node has

	upstream *upstream // as last accepted
	checked  time.Time // when upstream was read from the catalog
	encoder  *encoder

	at     lsn  // the position, unless the table has joined; 0 before the first snapshot
	joined bool // the reader is at the table's position, so the table receives its changes
	missed lsn  // the last transaction that changed the table and was not applied to it

	relation *relation // that indexes was computed for
	indexes  []int     // see layout.bind
	pending  records
	written  map[uint64]uint64 // see duplicates
	changed  *keySet           // not nil while an interrupted snapshot collects the keys to read again
}

// wantsLog reports whether the table needs the changes from its position on.
func (t *capturedTable) wantsLog() bool {
	return t.active && (t.state.Snapshot == nil || t.changed != nil)
}

func (t *capturedTable) following() bool { return t.joined && t.state.Snapshot == nil }

// save passes the table's state to the node if it has changed.
func (r *reader) save(t *capturedTable) {
	if text := t.state.String(); text != t.stored {
		t.to.SetState(text)
		t.stored, r.dirty = text, true
	}
}

// pin holds a table at a position.
func (r *reader) pin(t *capturedTable, at lsn) {
	t.at, t.joined, r.dirty = at, false, true
	if t.state.Snapshot != nil {
		t.to.Pin(at.String() + snapshotSuffix)
	} else {
		t.to.Pin(at.String())
	}
}

func (r *reader) deactivate(t *capturedTable) {
	if r.job.includes(t) {
		r.replan = true
	}
	t.active, t.joined, t.changed, r.dirty = false, false, nil, true
	t.pending.reset()
}

// fail suspends a table until the node retries it.
func (r *reader) fail(t *capturedTable, err error) {
	r.deactivate(t)
	t.to.Fail(err)
}

// stop suspends a table that has lost changes until RESYNC. A table without a position has nothing to lose, and is retried.
func (r *reader) stop(t *capturedTable, err error) {
	if t.at == 0 {
		r.fail(t, err)
		return
	}
	r.deactivate(t)
	t.at = 0
	t.to.Stop(err)
}

// refresh schedules a complete snapshot, because the log does not account for the table's rows.
func (r *reader) refresh(t *capturedTable, reason string) {
	if changesOnly(t.CapturedTable) && t.state.Snapshot == nil {
		r.stop(t, t.upstream.wrong("", "needs a snapshot because %s, but the table was created with start = 'latest'", reason))
		return
	}
	r.spec.Log.Info("taking a new snapshot", "table", t.Name, "reason", reason)
	if t.following() {
		t.at = r.at
	}
	t.state.Snapshot, t.changed, r.replan = &progress{}, nil, true
	t.pending.reset()
	if t.at != 0 {
		r.pin(t, t.at)
	}
	r.save(t)
}

// check compares a table with the current catalog.
func (r *reader) check(ctx context.Context, t *capturedTable) error {
	if err := r.connect(ctx); err != nil {
		return err
	}
	now := time.Now()
	found, err := r.conn.inspect(ctx, r.publication, t.name)
	if err != nil {
		return err
	}
	return r.reconcile(ctx, t, found[0], now)
}

// reconcile accepts a definition that was read from the catalog, or suspends the table. It returns only errors that end Read.
func (r *reader) reconcile(ctx context.Context, t *capturedTable, u *upstream, read time.Time) error {
	if !t.active || read.Before(t.checked) {
		return nil
	}
	v, err := r.judge(ctx, t, u)
	if err == nil && v.stop == nil && v.fail == nil {
		v.fail, err = t.alter(ctx, v, u)
	}
	switch {
	case err != nil:
		return err
	case v.stop != nil:
		r.stop(t, v.stop)
		return nil
	case v.fail != nil:
		r.fail(t, v.fail)
		return nil
	}
	t.upstream, t.checked, t.state.Layout, t.state.Server = u, read, &u.layout, r.server.history
	t.encoder = newEncoder(t.Columns, t.Key, &u.layout)
	if to, ok := t.to.(connect.RowSender); ok && to.AcceptsRows() {
		t.encoder.useRows(&u.layout)
	}
	if v.refresh != "" {
		r.refresh(t, v.refresh)
	} else {
		r.save(t)
	}
	return nil
}

func (r *reader) judge(ctx context.Context, t *capturedTable, u *upstream) (v verdict, err error) {
	old := t.state.Layout
	// A layout that was stored before this Read says nothing about the rows of a table that starts from scratch.
	continuing := old != nil && (t.at != 0 || t.upstream != nil)
	switch {
	case u == nil && continuing:
		return r.judgeMissing(ctx, t)
	case u == nil:
		v.stop = fault.New(fault.NotFound, "upstream table %s does not exist; create it", quoteAll(t.name, "."))
		return v, nil
	case continuing && old.OID != u.OID:
		v.stop = u.wrong("", "was dropped or renamed, and another table has taken its name")
		return v, nil
	}
	// A renamed key column must not be reported as another replica identity.
	if v.compareColumns(t.CapturedTable, &t.state, u, continuing); v.stop != nil || v.fail != nil {
		return v, nil
	}
	if v.stop = u.checkTable(t.CapturedTable, t.Key, r.version); v.stop == nil {
		v.stop = r.checkPublication(u, t.Columns)
	}
	if v.stop == nil && continuing {
		v.compareStorage(&t.state, u, changesOnly(t.CapturedTable))
	}
	if v.stop == nil && len(v.attached) > 0 {
		v.stop, err = r.checkEmpty(ctx, u, v.attached)
	}
	return v, err
}

// judgeMissing distinguishes a renamed table, whose changes are still published, from a dropped one.
func (r *reader) judgeMissing(ctx context.Context, t *capturedTable) (v verdict, err error) {
	if err := r.connect(ctx); err != nil {
		return v, err
	}
	name := quoteAll(t.name, ".")
	row, err := r.conn.row(ctx, "SELECT oid::regclass FROM pg_class WHERE oid = $1::oid", fmt.Sprint(t.state.Layout.OID))
	if row != nil {
		v.fail = fault.New(fault.NotFound, "upstream table %s was renamed to %s; rename it back, or drop the table in Millrace and capture it under its new name", name, row[0])
	} else {
		v.stop = fault.New(fault.NotFound, "upstream table %s was dropped; create it again", name)
	}
	return v, explain(err, "cannot look up table %s", name)
}

// checkEmpty returns a problem unless newly attached partitions have never contained a row.
func (r *reader) checkEmpty(ctx context.Context, u *upstream, attached []member) (problem, err error) {
	if err := r.connect(ctx); err != nil {
		return nil, err
	}
	for _, m := range attached {
		// pg_relation_size needs a lock. If DDL holds it for long, the partition counts as not empty.
		results, err := r.conn.Exec(ctx, fmt.Sprintf("SET LOCAL lock_timeout = '5s'; SELECT WHERE pg_relation_size(%d) = 0", m.OID)).ReadAll()
		if err != nil && sqlState(err) != lockNotAvailable {
			return nil, explain(err, "cannot read the size of partition %s", m.Name)
		}
		if err != nil || len(results[len(results)-1].Rows) == 0 {
			return u.wrong("", "has the new partition %s, and PostgreSQL does not publish the rows that it had when it was attached", m.Name), nil
		}
	}
	return nil, nil
}

// alter adds and widens the Millrace table's columns. It returns connect.ErrRestart as err if the table was altered.
func (t *capturedTable) alter(ctx context.Context, v verdict, u *upstream) (problem, err error) {
	if len(v.alter) == 0 {
		return nil, nil
	}
	if err = t.to.Alter(ctx, v.alter); err == nil || errors.Is(err, connect.ErrRestart) || ctx.Err() != nil {
		return nil, err
	}
	return fault.Wrap(fault.Invalid, err, "the columns of upstream table %s have changed", u.sql()), nil
}

// checkAfter is like check, but first waits until the current transaction is visible. The server sends a transaction before that while it waits for a
// synchronous standby, and the catalog would then be older than the log.
func (r *reader) checkAfter(ctx context.Context, t *capturedTable) error {
	if err := r.connect(ctx); err != nil {
		return err
	}
	for {
		rows, err := r.conn.query(ctx, "SELECT pg_snapshot_xmax(s) FROM pg_current_snapshot() s UNION ALL SELECT pg_snapshot_xip(pg_current_snapshot())")
		if err != nil {
			return explain(err, "cannot read the server's running transactions")
		}
		xids := make([]uint32, len(rows))
		for i, row := range rows {
			xid, _ := strconv.ParseUint(string(row[0]), 10, 64) // an xid8 is a decimal number
			xids[i] = uint32(xid)
		}
		if len(xids) > 0 && int32(r.xid-xids[0]) < 0 && !slices.Contains(xids[1:], r.xid) {
			return r.check(ctx, t)
		}
		if retry.Pause(ctx, retryPause) != nil {
			return context.Cause(ctx)
		}
	}
}
