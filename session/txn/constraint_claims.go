package txn

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
)

// keyClaims deduplicates the claims of a change.
type keyClaims struct {
	set   *commitSet
	since ids.Tick
	known map[uint64]bool
	err   error
}

func (k *keyClaims) rely(claim uint64) {
	if !k.known[claim<<1] {
		k.known[claim<<1] = true
		k.err = cmp.Or(k.err, k.set.relyOn(claim, k.since))
	}
}

func (k *keyClaims) breaks(claim uint64) {
	if !k.known[claim<<1|1] {
		k.known[claim<<1|1] = true
		k.err = cmp.Or(k.err, k.set.breaks(claim))
	}
}

// claim adds the claims that keep the changes valid after they were checked at since: no other writer takes the same unique values, removes a
// referenced row, or refers to a removed one.
func (c *changeSet) claim(set *commitSet, since ids.Tick) error {
	k := &keyClaims{set: set, since: since, known: map[uint64]bool{}}
	for _, t := range c.tables {
		if t.rules == nil {
			continue
		}
		for _, r := range t.rows {
			k.row(&keyEvent{t.rules, r.had, r.has})
		}
	}
	return k.err
}

func (k *keyClaims) row(e *keyEvent) {
	for _, u := range e.rules.uniques {
		if e.gained(u.fact, u.NullsEqual) {
			claim := claimOf(claimValues, u.ID, []byte(e.has[u.fact]))
			k.rely(claim)
			k.breaks(claim)
		}
	}
	for _, c := range e.rules.children {
		if e.gained(c.fact, false) {
			k.rely(claimOf(claimReferred, c.ID, []byte(e.has[c.fact])))
			k.breaks(claimOf(claimReferring, c.ID, []byte(e.has[c.fact])))
		}
	}
	for _, p := range e.rules.parents {
		if e.lost(p.fact) {
			k.breaks(claimOf(claimReferred, p.Id, []byte(e.had[p.fact])))
			k.rely(claimOf(claimReferring, p.Id, []byte(e.had[p.fact])))
		}
	}
}

// evaluateIn evaluates the statement on top of changes, and collects its rows in c.own.
func (c *changeStatement) evaluateIn(ctx context.Context, snap *reading.Snapshot, changes *changeSet) (map[ids.PartitionID]*write, error) {
	c.own = &ownWrites{of: changes.of(c.ch.Table.ID), rules: c.rules}
	return c.evaluate(ctx, snap)
}

// evaluateAutocommit is evaluate outside of a transaction.
func (c *changeStatement) evaluateAutocommit(ctx context.Context, snap *reading.Snapshot) (map[ids.PartitionID]*write, error) {
	if c.rules == nil {
		return c.evaluate(ctx, snap)
	}
	c.keyed = &changeSet{}
	writes, err := c.evaluateIn(ctx, snap, c.keyed)
	if err == nil {
		err = c.keep(ctx, snap, c.keyed)
	}
	return writes, err
}

// keep merges the result of evaluateIn into changes, and enforces the constraints.
func (c *changeStatement) keep(ctx context.Context, snap *reading.Snapshot, changes *changeSet) error {
	if err := c.wr.mergeInto(changes, c.ch.Table, c.own); err != nil || c.rules == nil {
		return err
	}
	k, err := c.wr.newChecker(snap, changes, c.rules)
	if err != nil {
		return err
	}
	k.inTransaction, k.events = c.wr.tc.tx.status == txOpen, c.own.events
	return k.enforce(ctx)
}

// appendKeyed is append for a table with UNIQUE or foreign key constraints. It includes the changes of referential actions.
func (c *changeStatement) appendKeyed(ctx context.Context, writes map[ids.PartitionID]*write, tick ids.Tick) (again bool, err error) {
	set := c.wr.engine.newCommitSet()
	for _, t := range c.keyed.tables {
		for _, r := range t.rows {
			if r.value == nil && !r.stored {
				continue
			}
			if err := set.AddRow(t.table.Stream, tick, []byte(r.key), r.value); err != nil {
				return false, err
			}
		}
	}
	if err := errors.Join(c.keyed.claim(set, tick), set.serialize(c.reads, tick)); err != nil {
		return false, err
	}
	return c.applySet(ctx, set, writes)
}

// hasCurrentRules reports whether the changed tables still have the constraints that the changes were checked against.
func (c *changeSet) hasCurrentRules(now *catalogcache.Snapshot) bool {
	return !slices.ContainsFunc(c.tables, func(t *tableChanges) bool { return !t.rules.isCurrent(now, t.table) })
}

// validateConstraints returns a tick at which a transaction's changes satisfy all constraints. That is the tick of its reads, unless they must be
// checked again.
func (wr *Writer) validateConstraints(ctx context.Context, changes *changeSet, tick ids.Tick) (ids.Tick, error) {
	if !changes.hasCurrentRules(wr.catalog.Snapshot()) {
		return 0, errOtherRules
	}
	if !changes.recheck {
		return tick, nil
	}
	return wr.recheckConstraints(ctx, changes)
}

// recheckConstraints checks all changes of a transaction at a new tick, which it returns.
func (wr *Writer) recheckConstraints(ctx context.Context, changes *changeSet) (ids.Tick, error) {
	k, err := wr.freshChecker(ctx, changes)
	if err != nil || k == nil {
		return 0, err
	}
	k.final = true
	k.addAllChanges()
	return k.snap.Tick, k.check(ctx)
}

// addAllChanges schedules the net change of every row for checking.
func (k *constraintChecker) addAllChanges() {
	for _, t := range k.changes.tables {
		if t.rules == nil {
			continue
		}
		for _, r := range t.rows {
			k.seen = append(k.seen, keyEvent{t.rules, r.had, r.has})
		}
	}
}

// freshChecker returns a checker that reads at a new tick, or nil if no changed table has constraints.
func (wr *Writer) freshChecker(ctx context.Context, changes *changeSet) (k *constraintChecker, err error) {
	for _, t := range changes.tables {
		if t.rules == nil {
			continue
		}
		err = wr.tc.Outside(func() error {
			if err := wr.reader.CatchUp(ctx); err != nil {
				return err
			}
			snap, err := wr.reader.chooseSnapshot(ctx, snapshotRequest{plan: scanOf(t.table), purpose: forCommit})
			if err == nil {
				k, err = wr.newChecker(snap, changes, nil)
			}
			return err
		})
		return k, err
	}
	return nil, nil
}

// errOthersReferred reports that a concurrent transaction has added references to rows that this one has deleted or updated.
var errOthersReferred = fault.SQL(fault.Conflict, "40001", "could not serialize access due to concurrent update: another transaction added references to rows that this one deleted or changed; retry the transaction").
	WithReason("SERIALIZATION_FAILURE")
