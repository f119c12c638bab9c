package replica

import (
	"cmp"
	"maps"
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

// widthGuard is a primary's check of the widths that batches were placed by, and its progress in widening tables.
type widthGuard struct {
	log  *entryLog
	txns *clusterTxns

	widenedAt   uint64                  // the catalog's, when widenedTick arrived
	widenedTick ids.Tick                // the first tick that was issued at or after that index
	adopted     map[ids.StreamID]uint64 // by table, the widening whose rows this partition has copied completely
}

func wasWidened(def *internalv1.StreamDef) bool {
	return len(def.GetStream().GetTopic().GetExtents()) > 0
}

// noteWidenedTick records the first tick that was issued after the widenings that this node knows.
func (g *widthGuard) noteWidenedTick(t ids.Tick, index uint64) {
	if g.widenedAt != g.log.cat.widenedAt && index >= g.log.cat.widenedAt {
		g.widenedAt, g.widenedTick = g.log.cat.widenedAt, t
	}
}

// precedesWidening reports whether the open tick may have been issued before a log was widened. Other nodes may complete such a tick without reading
// the new partitions, and the old partitions may have records of the same keys in it.
func (g *widthGuard) precedesWidening(s ids.StreamID, open ids.Tick) bool {
	return (g.widenedAt != g.log.cat.widenedAt || open < g.widenedTick) && wasWidened(g.log.cat.Streams[s])
}

// checkWidth rejects a batch that was placed by another width than the log's, and a batch for a fenced table.
func (g *widthGuard) checkWidth(q *Request, def *internalv1.StreamDef) error {
	if q.Flags.Has(logformat.FlagControl) {
		return nil
	}
	if len(q.Locks) > 0 {
		return g.checkLockedWidths(q)
	}
	width, table := g.log.cat.WidthOf(def), len(def.Stream.PrimaryKey) > 0
	switch {
	case q.Width == 0 && table && wasWidened(def), q.Width != 0 && q.Width < width:
		return staleWidth(def, width)
	case q.Width > width, q.Width != 0 && !g.log.cat.hasPartition(def, g.log.id):
		return fault.New(fault.Unavailable, "partition %d: this node does not know yet that %q has been widened; retry", g.log.id, def.Stream.Name).
			WithReason(ReasonNotOpen).WithRetryAfter(10 * time.Millisecond)
	case catalog.IsFenced(def) && !g.txns.continuesIn(q, q.Stream):
		return fenced(def)
	}
	return nil
}

// checkLockedWidths checks the first batch of a bulk transaction, whose width is the catalog.LockedWidth of its tables.
func (g *widthGuard) checkLockedWidths(q *Request) error {
	defs := make([]*internalv1.StreamDef, len(q.Locks))
	for i, table := range q.Locks {
		if defs[i] = g.log.cat.Streams[table]; catalog.IsFenced(defs[i]) && !g.txns.continuesIn(q, table) {
			return fenced(defs[i])
		}
	}
	if q.Width == 0 || q.Width >= catalog.LockedWidth(defs, g.log.cat.originalWidth) {
		return nil
	}
	def := defs[max(0, slices.IndexFunc(defs, wasWidened))]
	return staleWidth(def, g.log.cat.WidthOf(def))
}

func staleWidth(def *internalv1.StreamDef, width uint32) error {
	return fault.New(fault.Stale, "%q has %d partitions now, and the records were placed for fewer; send them again", def.GetStream().GetName(), width).
		WithReason(catalog.ReasonStaleWidth)
}

func fenced(def *internalv1.StreamDef) error {
	return fault.New(fault.Unavailable, "table %q is being widened; retry", def.Stream.Name).WithReason(ReasonNotOpen).WithRetryAfter(10 * time.Millisecond)
}

// CheckWidening succeeds if this replica is the established primary, and has completed a phase of a table's widening. It returns the highest tick in the
// log. A fenced log is complete when nothing can be added to it: no transaction is open, and every batch is committed.
func (sq *Sequencer) CheckWidening(table ids.StreamID, attempt uint64, copying bool) (ids.Tick, error) {
	def, st := sq.log.cat.Streams[table], cmp.Or(sq.log.streams[table], &streamLog{})
	inTable := func(x *clusterTxn) bool { return slices.Contains(x.streams, table) }
	switch {
	case sq.member.role != RolePrimary || !sq.peers.established || sq.peers.superseded:
		return 0, fault.New(fault.NotPrimary, "partition %d has no working primary", sq.log.id)
	case def.GetWidening().GetAttempt() != attempt || !catalog.IsWidening(def) || catalog.CopiesRows(def) != copying:
		return 0, fault.New(fault.Unavailable, "the primary of partition %d has not applied the latest catalog", sq.log.id)
	case copying && sq.widths.adopted[table] != attempt:
		return 0, fault.New(fault.Unavailable, "partition %d is copying rows", sq.log.id)
	case copying:
	case len(st.open) > 0 || slices.ContainsFunc(sq.txns.open, inTable):
		return 0, fault.New(fault.Unavailable, "a transaction is open in partition %d", sq.log.id).WithReason(ReasonInUse)
	case st.next != st.committed:
		return 0, fault.New(fault.Unavailable, "partition %d is waiting for its replicas", sq.log.id)
	}
	return st.lastTick, nil
}

// NoteAdopted records that every row is in the committed log, or has been superseded there. That stays true under any later primary.
func (sq *Sequencer) NoteAdopted(table ids.StreamID, attempt uint64) {
	if sq.widths.adopted == nil {
		sq.widths.adopted = map[ids.StreamID]uint64{}
	}
	maps.DeleteFunc(sq.widths.adopted, func(table ids.StreamID, _ uint64) bool { return !catalog.CopiesRows(sq.log.cat.Streams[table]) })
	sq.widths.adopted[table] = attempt
}

// Adopted reports whether this primary has received NoteAdopted for an attempt to widen a table.
func (sq *Sequencer) Adopted(table ids.StreamID, attempt uint64) bool {
	return sq.widths.adopted[table] == attempt
}
