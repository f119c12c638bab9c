package txn

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/millrace/millrace/cluster/commits"
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/dml"
	"github.com/millrace/millrace/views/progress"
)

// An UPDATE or DELETE whose rows do not fit in memory runs as a bulk transaction. It locks the table, scans it, and appends the changes while
// it reads. All of them still commit at one tick. See ../DESIGN.md.

const (
	// changeOverhead is the approximate memory that the ordinary path needs for each changed row, besides its columns.
	changeOverhead = 200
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

// runBulk runs the statement as a bulk transaction. If a row rules that out, it falls back to the ordinary path.
func (c *changeStatement) runBulk(ctx context.Context) (err error) {
	drawn := c.wr.drawn
	c.wr.drawn = nil // recording the results of nextval() for a retry would take memory for each row
	for attempt := 1; ; attempt++ {
		if err = c.tryBulk(ctx); commits.IsStaleWidth(err) {
			err = errOtherRules
		}
		if attempt == bulkAttempts || !errors.Is(err, errOtherRules) && !fault.HasReason(err, commits.ReasonAborted) {
			break
		}
		if err := c.replan(ctx); err != nil {
			return err
		}
	}
	if errors.Is(err, errOtherRules) {
		return fault.SQL(fault.Conflict, "40001", "table %q was altered while the statement ran; retry", c.ch.Table.Name)
	}
	if !errors.Is(err, errNotBulk) {
		return err
	}
	c.notBulk, c.own, c.changed, c.wr.drawn = true, nil, 0, drawn
	ctx, cancel := retry.WithinDeadline(ctx, c.wr.tc.Timeout())
	defer cancel()
	return c.run(ctx)
}

func (c *changeStatement) tryBulk(ctx context.Context) error {
	en, rd := c.wr.engine, c.wr.reader
	bulk, err := en.committer.BeginBulk(ctx, c.bulkLocks())
	if err != nil {
		return err
	}
	defer bulk.End()
	if err := rd.CatchUp(ctx); err != nil {
		return err
	}
	snap, err := rd.chooseSnapshot(ctx, snapshotRequest{plan: c.readPlan(), purpose: forCommit})
	if err == nil {
		w := &bulkWriter{c: c, bulk: bulk, snap: snap, rows: record.NewDelta(c.ch.Plan.Output, 0)}
		c.changed = 0
		if err = en.gateway.Query(ctx, c.ch.Plan, snap, func(d *record.Delta) error { return w.add(ctx, d) }); err == nil {
			err = w.flush(ctx)
		}
	}
	if reading.IsReplaced(err) {
		return errOtherRules
	}
	if err != nil {
		return err
	}
	tick, err := c.commitBulk(ctx, bulk)
	if err != nil {
		return err
	}
	rd.Acknowledge(tick)
	// The change is committed, so an error here is not the statement's. Waiting spares the client's next read a timeout.
	wait, cancel := retry.WithinDeadline(ctx, bulkApplyWait)
	defer cancel()
	_, _ = en.gateway.Readable(wait, reading.InputsOf(c.tablePlan()), tick, 0, bulkApplyWait)
	return nil
}

// bulkLocks returns the logs to lock. A DELETE also locks the referencing tables, so that no reference is added after it has looked for them.
func (c *changeStatement) bulkLocks() []ids.StreamID {
	logs := []ids.StreamID{ids.StreamID(c.ch.Table.Stream.Id)}
	if c.rules != nil && c.ch.Kind == dml.ChangeDelete {
		for _, p := range c.rules.parents {
			logs = append(logs, ids.StreamID(p.child))
		}
	}
	return logs
}

// commitBulk commits if the table still has the columns and constraints that the changes were computed for.
func (c *changeStatement) commitBulk(ctx context.Context, bulk *commits.Bulk) (ids.Tick, error) {
	if err := c.wr.catalog.Sync(ctx); err != nil { // its batches state no snapshot, so the primaries cannot check the definition
		return 0, err
	}
	now := c.wr.catalog.Snapshot()
	defer c.wr.engine.writers.begin(now)()
	table, err := now.CurrentTable(c.ch.Table.Stream.Id)
	if err != nil || table.ID != c.ch.Table.ID || table.Stream.Schema != c.ch.Table.Stream.Schema || !c.rules.same(rulesOf(now, table)) {
		return 0, errOtherRules
	}
	return bulk.Commit(ctx, progress.TickStep)
}

// bulkWriter turns the rows of a statement's query into batches of a bulk transaction.
type bulkWriter struct {
	c     *changeStatement
	bulk  *commits.Bulk
	snap  *reading.Snapshot
	rows  *record.Delta // not written yet
	held  int64         // their estimated size
	total int64         // the estimated size of all rows so far
}

func (w *bulkWriter) add(ctx context.Context, d *record.Delta) error {
	const rowOverhead = 32
	each := d.Bytes()/int64(max(d.N, 1)) + rowOverhead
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
	set, size := c.wr.engine.newCommitSet(), 0
	for _, r := range c.own.rows {
		if err := set.AddRow(c.ch.Table.Stream, 0, []byte(r.key), r.value); err != nil {
			return err
		}
		size += len(r.key) + len(r.value)
	}
	c.changed += int64(len(c.own.rows))
	c.wr.engine.quotas.Charge(c.wr.auth.Login.Role, int64(size))
	w.rows.Reset()
	w.held = 0
	return w.bulk.Write(ctx, set.Writes())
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
		if c.ch.Truncate && p.child == c.ch.Table.Stream.Id {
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
