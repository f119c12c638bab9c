package replica

import (
	"maps"
	"time"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// The condition of an append is checked when the batch arrives, but the records of a Kafka transaction take effect at its commit. A transaction with
// conditional batches therefore reserves their keys until it ends, as an uncommitted INSERT does in PostgreSQL. Only roles with INSERT but without UPDATE
// send such batches, so no other table pays for this.

// pendingKeys are the keys that an open Kafka transaction has written to a table's log.
type pendingKeys struct {
	keys     map[uint64]struct{} // at most MaxKeys
	all      bool                // keys is incomplete, so any key may have been written
	reserved bool                // the transaction has conditional batches
}

// inheritedKeys stands for a transaction that began under an earlier primary. Reservations are in memory only, so it must be assumed to hold every key.
var inheritedKeys = pendingKeys{all: true, reserved: true}

func (p *pendingKeys) has(keys []uint64) bool {
	for _, k := range keys {
		if _, ok := p.keys[k]; ok {
			return true
		}
	}
	return false
}

func (c *changes) hasReservation() bool {
	for _, p := range c.pending {
		if p.reserved {
			return true
		}
	}
	return false
}

// insertOnlyTables returns the logs of the tables that some role may insert into but not update.
func insertOnlyTables(st *internalv1.ClusterState) map[ids.StreamID]bool {
	names := map[string]bool{}
	for _, o := range st.Access.GetObjects() {
		if o.Class == access.Relation && access.HasInsertOnly(o.Grants) {
			names[o.Name] = true
		}
	}
	if len(names) == 0 {
		return nil
	}
	logs := map[ids.StreamID]bool{}
	for _, s := range st.Streams {
		if len(s.Stream.PrimaryKey) > 0 && names[s.Stream.Name] {
			logs[ids.StreamID(s.Stream.Id)] = true
		}
	}
	return logs
}

// SameReservations reports whether the privileges of two states make the same tables record the keys of Kafka transactions.
func SameReservations(a, b *internalv1.ClusterState) bool {
	return a.Access == b.Access || maps.Equal(insertOnlyTables(a), insertOnlyTables(b))
}

func (q *Request) inKafkaTransaction() bool {
	return q.Kafka && q.Flags.Has(logformat.FlagTransactional)
}

// mayReserve reports whether a batch is subject to reservations. The catalog alone cannot decide that: the node that checked the privileges may have
// seen a GRANT before this replica, and a reservation must outlive a change of privileges.
func (ct *conflictTracker) mayReserve(q *Request) bool {
	c := ct.changes[q.Stream]
	return ct.log.cat.insertOnly[q.Stream] || q.UnchangedSince != 0 && q.inKafkaTransaction() || c != nil && c.hasReservation()
}

// checkReservations refuses a batch that writes a reserved key, or that would reserve a key which another open transaction has written.
func (ct *conflictTracker) checkReservations(q *Request) error {
	st := ct.log.streams[q.Stream]
	if st == nil || !ct.mayReserve(q) || q.IsCopy || q.Claims != nil || q.Flags.Has(logformat.FlagControl) {
		return nil
	}
	reserves := q.UnchangedSince != 0 && q.inKafkaTransaction()
	for _, t := range st.open {
		if logformat.IsClusterTxn(t.producer) || t.end != 0 {
			continue
		}
		p := ct.changesOf(q.Stream, st).pending[t.producer]
		if p == nil {
			p = &inheritedKeys
		}
		if q.Kafka && t.producer == q.Producer {
			if reserves && p.has(q.Keys) {
				return fault.New(fault.Conflict, "partition %d: the transaction has already written the same key", ct.log.id).WithReason(ReasonOwnKey)
			}
			continue
		}
		if !p.reserved && !reserves || !p.all && len(q.Keys) > 0 && !p.has(q.Keys) {
			continue
		}
		if q.UnchangedSince != 0 {
			return fault.New(fault.Conflict, "partition %d: an open Kafka transaction writes the same rows", ct.log.id).WithReason(ReasonChanged)
		}
		return fault.New(fault.Exhausted, "partition %d: an open Kafka transaction inserts the same rows; retry", ct.log.id).WithRetryAfter(20 * time.Millisecond)
	}
	return nil
}

// notePending records the keys of an admitted batch of a Kafka transaction, and releases them at the transaction's marker.
func (ct *conflictTracker) notePending(q *Request, e *entry) {
	if !q.inKafkaTransaction() {
		return
	}
	c := ct.changes[q.Stream]
	if q.Flags.Has(logformat.FlagControl) || !ct.mayReserve(q) {
		if c != nil {
			delete(c.pending, q.Producer)
		}
		return
	}
	c = ct.changesOf(q.Stream, ct.log.streams[q.Stream])
	if e.Flags.Has(logformat.FlagBegins) {
		if c.pending == nil {
			c.pending = map[uint64]*pendingKeys{}
		}
		c.pending[q.Producer] = &pendingKeys{keys: map[uint64]struct{}{}}
	}
	p := c.pending[q.Producer]
	if p == nil { // inherited
		return
	}
	p.reserved = p.reserved || q.UnchangedSince != 0
	if p.all = p.all || len(q.Keys) == 0 || len(p.keys)+len(q.Keys) > MaxKeys; p.all {
		return
	}
	for _, k := range q.Keys {
		p.keys[k] = struct{}{}
	}
}
