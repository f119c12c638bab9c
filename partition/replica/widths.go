package replica

import (
	"cmp"
	"slices"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// A writer places keys by its own copy of the catalog, which may be out of date. Each batch therefore states the width that it was placed by, and the
// primary compares that with the log's. See "Widths" in ../DESIGN.md.

func wasWidened(def *internalv1.StreamDef) bool {
	return len(def.GetStream().GetTopic().GetExtents()) > 0
}

// noteWidenedTick records the first tick that was issued after the widenings that this node knows.
func (r *Replica) noteWidenedTick(t ids.Tick, index uint64) {
	if ps := &r.primary; ps.widenedAt != r.cat.widenedAt && index >= r.cat.widenedAt {
		ps.widenedAt, ps.widenedTick = r.cat.widenedAt, t
	}
}

// precedesWidening reports whether the open tick may have been issued before a log was widened. Other nodes may complete such a tick without reading
// the new partitions, and the old partitions may have records of the same keys in it.
func (r *Replica) precedesWidening(s ids.StreamID) bool {
	ps := &r.primary
	return (ps.widenedAt != r.cat.widenedAt || ps.open < ps.widenedTick) && wasWidened(r.cat.Streams[s])
}

// checkWidth rejects a batch that was placed by another width than the log's, and a batch for a fenced table.
func (r *Replica) checkWidth(q *Request, def *internalv1.StreamDef) error {
	if q.Flags.Has(logformat.FlagControl) {
		return nil
	}
	if len(q.Locks) > 0 {
		return r.checkLockedWidths(q)
	}
	width, table := r.cat.WidthOf(def), len(def.Stream.PrimaryKey) > 0
	switch {
	case q.Width == 0 && table && wasWidened(def), q.Width != 0 && q.Width < width:
		return staleWidth(def, width)
	case q.Width > width, q.Width != 0 && !r.cat.hasPartition(def, r.id):
		return fault.New(fault.Unavailable, "partition %d: this node does not know yet that %q has been widened; retry", r.id, def.Stream.Name).
			WithReason(ReasonNotOpen).WithRetryAfter(10 * time.Millisecond)
	case catalog.IsFenced(def) && !r.continuesIn(q, q.Stream):
		return fenced(def)
	}
	return nil
}

// checkLockedWidths checks the first batch of a bulk transaction, whose width is the number of partitions that the transaction locks.
func (r *Replica) checkLockedWidths(q *Request) error {
	for _, table := range q.Locks {
		switch def := r.cat.Streams[table]; {
		case q.Width != 0 && q.Width < r.cat.WidthOf(def):
			return staleWidth(def, r.cat.WidthOf(def))
		case catalog.IsFenced(def) && !r.continuesIn(q, table):
			return fenced(def)
		}
	}
	return nil
}

// continuesIn reports whether a batch belongs to a transaction that is already open in a log here. The fence lets such a transaction finish.
func (r *Replica) continuesIn(q *Request, s ids.StreamID) bool {
	if q.InClusterTxn() {
		x := r.primary.ownOf(q.Producer)
		return x != nil && slices.Contains(x.streams, s)
	}
	st := r.streams[s]
	return st != nil && q.Flags.Has(logformat.FlagTransactional) && st.openOf(q.Producer) >= 0
}

func staleWidth(def *internalv1.StreamDef, width uint32) error {
	return fault.New(fault.Stale, "%q has %d partitions now, and the records were placed for fewer; send them again", def.GetStream().GetName(), width).
		WithReason(catalog.ReasonStaleWidth)
}

func fenced(def *internalv1.StreamDef) error {
	return fault.New(fault.Unavailable, "table %q is being widened; retry", def.Stream.Name).WithReason(ReasonNotOpen).WithRetryAfter(10 * time.Millisecond)
}

// lastOldTick returns the tick up to which the keys of a widened table may have been changed in other partitions.
func (r *Replica) lastOldTick(table ids.StreamID) ids.Tick {
	return ids.Tick(r.cat.Streams[table].GetWidening().GetLastOldTick())
}

// CheckWidening succeeds if this replica is the established primary, and has completed a phase of a table's widening. It returns the highest tick in the
// log. A fenced log is complete when nothing can be added to it: no transaction is open, and every batch is committed.
func (r *Replica) CheckWidening(table ids.StreamID, attempt uint64, copying bool) (ids.Tick, error) {
	ps, def, st := &r.primary, r.cat.Streams[table], cmp.Or(r.streams[table], &streamLog{})
	inTable := func(x *ownTransaction) bool { return slices.Contains(x.streams, table) }
	switch {
	case r.role != RolePrimary || !ps.established || ps.superseded:
		return 0, fault.New(fault.NotPrimary, "partition %d has no working primary", r.id)
	case def.GetWidening().GetAttempt() != attempt || !catalog.IsWidening(def) || catalog.CopiesRows(def) != copying:
		return 0, fault.New(fault.Unavailable, "the primary of partition %d has not applied the latest catalog", r.id)
	case copying && ps.adopted[table] != attempt:
		return 0, fault.New(fault.Unavailable, "partition %d is copying rows", r.id)
	case copying:
	case len(st.open) > 0 || slices.ContainsFunc(ps.own, inTable):
		return 0, fault.New(fault.Unavailable, "a transaction is open in partition %d", r.id).WithReason(ReasonInUse)
	case st.next != st.committed:
		return 0, fault.New(fault.Unavailable, "partition %d is waiting for its replicas", r.id)
	}
	return st.lastTick, nil
}
