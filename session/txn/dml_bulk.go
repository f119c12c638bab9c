package txn

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/millrace/millrace/cluster/commits"
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/partition/replica"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/dml"
	"github.com/millrace/millrace/views/progress"
)

// A statement whose rows do not fit in memory runs as a bulk transaction. It locks its tables, and appends the changes while it computes
// them. All of them still commit at one tick. See ../DESIGN.md.

const (
	// changeOverhead is the approximate memory that the ordinary path needs for each changed row, besides its columns.
	changeOverhead = 200
	// bulkRowOverhead is what a row counts against Limits.BulkBytes, besides its columns.
	bulkRowOverhead = 32
	// bulkFlushBytes is how many bytes of old and new rows go into one round of batches. Views cannot divide a batch, so it must stay small.
	bulkFlushBytes = 1 << 20
	// bulkAttempts bounds how often a statement starts over after a failover or a stall has aborted it.
	bulkAttempts = 3
	// bulkApplyWait bounds how long the statement waits for the table to apply the committed change.
	bulkApplyWait = 10 * time.Minute
)

var (
	// errNeedsBulk stops the ordinary path when a statement that can run as a bulk transaction has read too many rows.
	errNeedsBulk = errors.New("the statement needs a bulk transaction")
	// errNotBulk stops a bulk transaction at a row whose constraints cannot be checked one batch at a time.
	errNotBulk = errors.New("the statement cannot run as a bulk transaction")
)

// allowsBulk reports whether the statement can be evaluated in independent batches. A join could return a row in several of them.
func (c *changeStatement) allowsBulk() bool {
	tc := c.wr.tc
	if c.notBulk || c.ch.PolicyReads != nil || c.ch.Kind == dml.ChangeInsert || c.ch.Returned != nil || tc.InBlock() || tc.DefaultIsolation == Serializable {
		return false
	}
	for _, stage := range c.ch.Plan.Stages {
		for _, op := range stage.Ops {
			if !slices.Contains([]plan.OpKind{plan.OpScan, plan.OpFilter, plan.OpProject, plan.OpInput}, op.Kind) {
				return false
			}
		}
	}
	return true
}

// runBulk runs an UPDATE or DELETE as a bulk transaction. If a row rules that out, it falls back to the ordinary path.
func (c *changeStatement) runBulk(ctx context.Context) error {
	drawn := c.wr.drawn
	c.wr.drawn = nil // recording the results of nextval() for a retry would take memory for each row
	err := c.wr.changeInBulk(ctx, c)
	if !errors.Is(err, errNotBulk) {
		return err
	}
	c.notBulk, c.own, c.changed, c.wr.drawn = true, nil, 0, drawn
	ctx, cancel := retry.WithinDeadline(ctx, c.wr.tc.Timeout())
	defer cancel()
	return c.run(ctx)
}

// changeInBulk runs statements that update or delete rows as one bulk transaction.
func (wr *Writer) changeInBulk(ctx context.Context, all ...*changeStatement) error {
	return wr.runInBulk(ctx, all, func(bulk *commits.Bulk) error {
		w := &bulkWriter{all: all, bulk: bulk}
		for _, c := range all {
			if err := w.scan(ctx, c); err != nil {
				return err
			}
		}
		return nil
	})
}

// runInBulk commits what write appends to the tables of some statements. It starts over, with new plans, if the transaction was aborted.
func (wr *Writer) runInBulk(ctx context.Context, all []*changeStatement, write func(*commits.Bulk) error) error {
	for failures := 0; ; {
		switch err := wr.tryBulk(ctx, all, write); {
		case fault.HasReason(err, replica.ReasonTableBusy) && ctx.Err() == nil: // another large statement may take any time
		case fault.HasReason(err, commits.ReasonAborted):
			if failures++; failures == bulkAttempts {
				return err
			}
		case errors.Is(err, errOtherRules) || commits.IsStaleWidth(err) || reading.IsReplaced(err):
			if failures++; failures == bulkAttempts {
				return fault.SQL(fault.Conflict, "40001", "table %q was altered or locked while the statement ran; retry", all[0].ch.Table.Name)
			}
		default:
			return err
		}
		for _, c := range all {
			if _, err := wr.awaitTable(ctx, c.ch.Table.Stream.Id); err != nil {
				return err
			}
			if err := c.replan(ctx); err != nil {
				return err
			}
		}
	}
}

func (wr *Writer) tryBulk(ctx context.Context, all []*changeStatement, write func(*commits.Bulk) error) error {
	var logs []ids.StreamID
	var inputs []reading.Input
	for _, c := range all {
		logs, inputs = append(logs, c.bulkLocks()...), append(inputs, reading.InputsOf(c.tablePlan())...)
	}
	slices.Sort(logs)
	bulk, err := wr.engine.committer.BeginBulk(ctx, slices.Compact(logs))
	if err != nil {
		return err
	}
	defer bulk.End()
	if err := wr.reader.CatchUp(ctx); err != nil {
		return err
	}
	if err := write(bulk); err != nil {
		return err
	}
	tick, err := wr.commitBulk(ctx, all, bulk)
	if err != nil {
		return err
	}
	wr.reader.Acknowledge(tick)
	// The change is committed, so an error here is not the statement's. Waiting spares the client's next read a timeout.
	wait, cancel := retry.WithinDeadline(ctx, bulkApplyWait)
	defer cancel()
	_, _ = wr.engine.gateway.Readable(wait, inputs, tick, 0, bulkApplyWait)
	return nil
}

// bulkLocks returns the logs to lock. They include those at the other end of a foreign key, which must not change after it has been checked.
func (c *changeStatement) bulkLocks() []ids.StreamID {
	logs := []ids.StreamID{ids.StreamID(c.ch.Table.Stream.Id)}
	switch {
	case c.rules == nil:
	case c.ch.Kind == dml.ChangeDelete:
		for _, p := range c.rules.parents {
			logs = append(logs, ids.StreamID(p.child))
		}
	case c.ch.Kind == dml.ChangeInsert:
		for _, child := range c.rules.children {
			logs = append(logs, ids.StreamID(child.Table))
		}
	}
	return logs
}

// commitBulk commits if the tables still have the columns and constraints that the changes were computed for, and no other session has locked them.
func (wr *Writer) commitBulk(ctx context.Context, all []*changeStatement, bulk *commits.Bulk) (ids.Tick, error) {
	// The catalog is then at least as new as Seen, and the primaries detect any later change.
	if err := cmp.Or(wr.reader.CatchUp(ctx), wr.catalog.Sync(ctx)); err != nil {
		return 0, err
	}
	now := wr.catalog.Snapshot()
	defer wr.engine.writers.begin(now)()
	for _, c := range all {
		table, err := now.CurrentTable(c.ch.Table.Stream.Id)
		if err != nil || table.ID != c.ch.Table.ID || table.Stream.Schema != c.ch.Table.Stream.Schema || !c.rules.same(rulesOf(now, table)) ||
			wr.lockedSince(now, table.Stream.Id, wr.reader.Seen) {
			return 0, errOtherRules
		}
	}
	return bulk.Commit(ctx, progress.TickStep, wr.reader.Seen)
}

// writeOwn appends the rows in c.own to a bulk transaction.
func (c *changeStatement) writeOwn(ctx context.Context, bulk *commits.Bulk) error {
	set, size := c.wr.engine.newCommitSet(), 0
	for _, r := range c.own.rows {
		if err := set.AddRow(c.ch.Table.Stream, 0, []byte(r.key), r.value); err != nil {
			return err
		}
		size += len(r.key) + len(r.value)
	}
	c.changed += int64(len(c.own.rows))
	c.wr.engine.quotas.Charge(c.wr.auth.Login.Role, int64(size))
	return bulk.Write(ctx, set.Writes())
}

// bulkWriter turns the rows of the statements' queries into batches of a bulk transaction.
type bulkWriter struct {
	all   []*changeStatement
	c     *changeStatement // the running one
	bulk  *commits.Bulk
	snap  *reading.Snapshot
	rows  *record.Delta // not written yet
	held  int64         // their estimated size
	total int64         // the estimated size of all rows so far
}

// scan writes the changes of one statement.
func (w *bulkWriter) scan(ctx context.Context, c *changeStatement) (err error) {
	w.c, w.rows, w.total, c.changed = c, record.NewDelta(c.ch.Plan.Output, 0), 0, 0
	if w.snap, err = c.wr.reader.chooseSnapshot(ctx, snapshotRequest{plan: c.readPlan(), purpose: forCommit}); err != nil {
		return err
	}
	if err := c.wr.engine.gateway.Query(ctx, c.ch.Plan, w.snap, func(d *record.Delta) error { return w.add(ctx, d) }); err != nil {
		return err
	}
	return w.flush(ctx)
}

func (w *bulkWriter) add(ctx context.Context, d *record.Delta) error {
	each := d.Bytes()/int64(max(d.N, 1)) + bulkRowOverhead
	if w.total += each * int64(d.N); w.total > w.c.wr.engine.limits.BulkBytes {
		return fault.SQL(fault.Exhausted, "53200", "the statement changes more than %d MiB of rows, which is the limit with this --memory; divide it with a WHERE clause",
			w.c.wr.engine.limits.BulkBytes>>20)
	}
	for i := range d.N {
		w.rows.AppendRow(d, i, 1)
		if w.held += each; w.held >= bulkFlushBytes {
			if err := w.flush(ctx); err != nil {
				return err
			}
		}
	}
	return nil
}

func (w *bulkWriter) flush(ctx context.Context) error {
	c := w.c
	c.own = &ownWrites{rules: c.rules}
	if err := w.checkKeys(); err != nil {
		return err
	}
	if _, err := c.changes(ctx, w.snap, w.rows); err != nil {
		return err
	}
	if err := w.checkConstraints(ctx); err != nil {
		return err
	}
	w.rows.Reset()
	w.held = 0
	return c.writeOwn(ctx, w.bulk)
}

// checkKeys rejects a change of the primary key, which could collide with a row of another batch.
func (w *bulkWriter) checkKeys() error {
	if w.c.ch.Kind != dml.ChangeUpdate {
		return nil
	}
	n := len(w.c.ch.Table.Columns)
	updated := &record.Delta{N: w.rows.N, Cols: w.rows.Cols[n : 2*n]}
	for i := range w.rows.N {
		if !bytes.Equal(w.c.keyOf(w.rows, i), w.c.keyOf(updated, i)) {
			return errNotBulk
		}
	}
	return nil
}

// checkConstraints accepts updates that leave all UNIQUE and foreign key columns unchanged, and deletions of rows that nothing refers to.
func (w *bulkWriter) checkConstraints(ctx context.Context) error {
	c := w.c
	if c.rules == nil {
		return nil
	}
	if c.ch.Kind == dml.ChangeUpdate {
		if slices.ContainsFunc(c.own.rows, func(r *changedRow) bool { return !slices.Equal(r.had, r.has) }) {
			return errNotBulk
		}
		return nil
	}
	k, err := c.wr.newChecker(w.snap, &changeSet{}, c.rules)
	if err != nil {
		return err
	}
	for _, p := range c.rules.parents {
		if c.ch.Truncate && slices.ContainsFunc(w.all, func(o *changeStatement) bool { return o.ch.Table.Stream.Id == p.child }) {
			continue // the referencing rows are deleted too
		}
		child, err := k.rulesOf(p.child)
		if err != nil {
			return err
		}
		values := map[string]bool{}
		for i := range c.own.events {
			if e := &c.own.events[i]; e.lost(p.fact) {
				values[e.had[p.fact]] = true
			}
		}
		if err := k.holders(ctx, child, child.foreign(p.Id), values, func(string, *record.Delta, int) error { return errNotBulk }); err != nil {
			return err
		}
	}
	return nil
}
