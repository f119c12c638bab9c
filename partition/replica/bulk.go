package replica

import (
	"slices"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
)

// A bulk transaction is a cluster transaction that is too large for memory. It locks whole tables before it reads them, and then appends its
// batches over any length of time. Its ID marks it in the log, so that readers can process it in pieces. See ../DESIGN.md.

// lockTables gives a bulk transaction all keys of some tables until it ends.
func (ct *conflictTracker) lockTables(x *clusterTxn, tables []ids.StreamID) {
	for _, table := range tables {
		if !slices.Contains(x.streams, table) {
			x.streams = append(x.streams, table)
			x.keys = append(x.keys, lockedKey{stream: table, all: true})
			ct.changesOf(table, ct.log.streams[table]).all = x.id
		}
	}
}

// checkBulk rejects the first batch of a bulk transaction while other transactions use its tables. It rejects a later batch if the locks have
// been lost, because other writers may have changed the tables since.
func (ts *clusterTxns) checkBulk(q *Request) error {
	if !q.InClusterTxn() || !logformat.IsBulk(q.Producer) {
		return nil
	}
	x := ts.find(q.Producer)
	if x != nil && x.inherited || x == nil && len(q.Locks) == 0 {
		return fault.New(fault.Conflict, "partition %d: the transaction has lost its table locks", ts.log.id).WithReason(ReasonEnded)
	}
	for _, table := range q.Locks {
		for _, other := range ts.open {
			if other != x && (slices.Contains(other.streams, table) || ts.endsIn(other, table)) {
				return fault.New(fault.Exhausted, "partition %d: another transaction is changing the table; retry", ts.log.id).
					WithReason(ReasonTableBusy).WithRetryAfter(5 * time.Millisecond)
			}
		}
	}
	return nil
}

// lockedByBulk reports whether a bulk transaction is open in a table.
func (ts *clusterTxns) lockedByBulk(table ids.StreamID) bool {
	return slices.ContainsFunc(ts.open, func(x *clusterTxn) bool { return logformat.IsBulk(x.id) && slices.Contains(x.streams, table) })
}
