package replica

import (
	"slices"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/proto/internalv1"
)

// This file has the primary's part of the locks of SQL. See "Row and table locks" in ../DESIGN.md.

// SharedFact returns the fact that a transaction breaks by locking a row FOR SHARE. key is the hash of the row's key.
func SharedFact(key uint64) uint64 { return key ^ 0x9e3779b97f4a7c15 }

// checkLocks returns an error if the locks of other sessions rule out a batch.
func (ct *conflictTracker) checkLocks(q *Request) error {
	switch bulk := q.InClusterTxn() && logformat.IsBulk(q.Producer); {
	case bulk && q.ReadTick != 0 && ct.definedTicks[q.Stream] > q.ReadTick:
		return fault.New(fault.Conflict, "partition %d: the table was locked or altered while the transaction committed", ct.log.id).WithReason(ReasonEnded)
	case bulk:
	case q.ReadTick != 0 && ct.contended(q):
		return fault.New(fault.Conflict, "partition %d: another transaction may have locked one of the rows after tick %d", ct.log.id, q.ReadTick).WithReason(ReasonContended)
	// A batch with a condition comes from a session, which has checked the lock. Only the session knows whether the lock is its own.
	case ct.log.cat.isLocked(q.Stream) && q.UnchangedSince == 0 && q.Claims == nil && !q.IsCopy && !q.Flags.Has(logformat.FlagControl):
		return fault.New(fault.Exhausted, "partition %d: a session has locked the table; retry", ct.log.id).WithReason(ReasonTableBusy).WithRetryAfter(50 * time.Millisecond)
	}
	return nil
}

// contended reports whether SQL may have written or locked one of a batch's rows after its ReadTick.
func (ct *conflictTracker) contended(q *Request) bool {
	c := ct.changesOf(q.Stream, ct.log.streams[q.Stream])
	return c.forgotten > q.ReadTick ||
		slices.ContainsFunc(q.Keys, func(key uint64) bool { return c.usedAfter(key, q.ReadTick) }) ||
		q.Claims != nil && slices.ContainsFunc(q.Claims.Relies, func(key uint64) bool { return c.changedAfter(key, q.ReadTick) })
}

// isLocked reports whether a session holds a lock that excludes the writers of a table.
func (c *Catalog) isLocked(table ids.StreamID) bool {
	return catalog.TableLockOf(c.tableLocks, uint64(table)).GetHeld()
}

// setTableLocks adopts the table locks of a state. Acquiring or releasing one counts as a change of the table's definition.
func (c *Catalog) setTableLocks(all []*internalv1.TableLock) {
	c.tableLocks = all
	for _, l := range all {
		c.redefinedAt = max(c.redefinedAt, l.Index)
	}
}
