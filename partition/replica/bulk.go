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

// checkBulk rejects the first batch of a bulk transaction while other transactions use its tables. It rejects a later batch if the locks have
// been lost, because other writers may have changed the tables since.
func (r *Replica) checkBulk(q *Request) error {
	if !q.InClusterTxn() || !logformat.IsBulk(q.Producer) {
		return nil
	}
	x := r.primary.ownOf(q.Producer)
	if x != nil && x.inherited || x == nil && len(q.Locks) == 0 {
		return fault.New(fault.Conflict, "partition %d: the transaction has lost its table locks", r.id).WithReason(ReasonEnded)
	}
	for _, table := range q.Locks {
		for _, other := range r.primary.own {
			if other != x && (slices.Contains(other.streams, table) || r.endsIn(other, table)) {
				return fault.New(fault.Exhausted, "partition %d: another transaction is changing the table; retry", r.id).WithRetryAfter(5 * time.Millisecond)
			}
		}
	}
	return nil
}

// lockTables gives a bulk transaction all keys of some tables until it ends.
func (r *Replica) lockTables(x *ownTransaction, tables []ids.StreamID) {
	for _, table := range tables {
		if !slices.Contains(x.streams, table) {
			x.streams = append(x.streams, table)
			x.keys = append(x.keys, lockedKey{stream: table, all: true})
			r.changesOf(table, r.streams[table]).all = x.id
		}
	}
}

// lockedByBulk reports whether a bulk transaction is open in a table.
func (r *Replica) lockedByBulk(table ids.StreamID) bool {
	return slices.ContainsFunc(r.primary.own, func(x *ownTransaction) bool { return logformat.IsBulk(x.id) && slices.Contains(x.streams, table) })
}
