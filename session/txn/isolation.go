package txn

import (
	"context"
	"encoding/binary"
	"errors"
	"slices"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	"github.com/millrace/millrace/plan"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/sql/syntax"
)

// Every transaction reads one tick, and changes a row only if no other writer has changed it since. A serializable transaction also relies on
// everything that it has read, and its writes break the claims of others; see claims.go. Serializable transactions are thus equivalent to a serial
// execution in the order of their commit ticks. A read-only one needs no claims, because its tick has a place in that order.

const (
	Serializable   = "serializable"
	RepeatableRead = "repeatable read"
)

// readSet is what a serializable transaction has read.
type readSet struct {
	whole map[uint64]bool // streams and tables that were scanned, by log
	rows  map[rowRead]bool
}

type rowRead struct {
	log uint64
	key uint64 // the logformat.KeyHash of its record
}

// trackedReads returns the set that records the next read, or nil if reads are not tracked.
func (tc *Controller) trackedReads() *readSet {
	switch {
	case tc.tx.status == txIdle && (tc.DefaultIsolation != Serializable || tc.DefaultReadOnly || tc.tx.committing), tc.tx.status != txIdle && (tc.tx.isolation != Serializable || tc.tx.readOnly):
		return nil
	case tc.tx.status == txIdle:
		return newReadSet()
	case tc.tx.reads == nil:
		tc.tx.reads = newReadSet()
	}
	return tc.tx.reads
}

func newReadSet() *readSet { return &readSet{whole: map[uint64]bool{}, rows: map[rowRead]bool{}} }

// readBy returns the read set of a snapshot, or nil.
func readBy(snap *reading.Snapshot) *readSet {
	r, _ := snap.Reads.(*readSet)
	return r
}

// Note records what a plan reads. Reading a materialized view counts as reading all logs that it depends on.
func (r *readSet) Note(c *catalogcache.Snapshot, p *plan.Plan, over reading.Overlay) error {
	if r == nil {
		return nil
	}
	own, _ := over.(*changeSet)
	for i := range p.Stages {
		for j := range p.Stages[i].Ops {
			scan := p.Stages[i].Ops[j].Scan
			if scan == nil || scan.AsOf != 0 || scan.Kind != plan.ScanView && scan.Kind != plan.ScanStream { // past ticks cannot change
				continue
			}
			o := c.Objects[ids.StreamID(scan.Object)]
			table := o != nil && o.Kind == syntax.ObjectTable
			if keys, some := recordKeys(o, scan); table && some {
				for _, k := range keys {
					r.rows[rowRead{o.Stream.Id, logformat.KeyHash([]byte(k))}] = true
				}
				continue
			}
			for log := range c.LogsOf(scan.Kind, scan.Object) {
				if o != nil && !table && own.writes(log) {
					return fault.SQL(fault.Unsupported, "0A000", "materialized view %q does not reflect uncommitted changes, so a serializable transaction cannot read it after its own "+
						"changes; read it first, or query its tables", scan.Name)
				}
				r.whole[log] = true
			}
		}
	}
	return nil
}

// writes reports whether the transaction has written to a log.
func (c *changeSet) writes(log uint64) bool {
	return !c.Empty() && (slices.ContainsFunc(c.tables, func(t *tableChanges) bool { return t.table.Stream.Id == log }) ||
		slices.ContainsFunc(c.streams, func(s *streamChanges) bool { return uint64(catalogcache.RecordsOf(s.stream)) == log }))
}

// serialize adds the claims of a serializable transaction: it relies on its reads and breaks what it writes. It does nothing if r is nil.
func (c *commitSet) serialize(r *readSet, since ids.Tick) error {
	if r == nil {
		return nil
	}
	var errs []error
	for log := range r.whole {
		errs = append(errs, c.relyOn(claimOf(claimTable, log, nil), since))
	}
	for row := range r.rows {
		if !r.whole[row.log] {
			errs = append(errs, c.relyOn(rowClaim(row), since))
		}
	}
	written := map[uint64]bool{}
	for stream, keys := range c.Changes {
		log := uint64(catalogcache.RecordsOf(stream))
		if !written[log] {
			written[log] = true
			errs = append(errs, c.breaks(claimOf(claimTable, log, nil)))
		}
		for _, k := range keys {
			errs = append(errs, c.breaks(rowClaim(rowRead{log, k})))
		}
	}
	return errors.Join(errs...)
}

func rowClaim(r rowRead) uint64 {
	return claimOf(claimRow, r.log, binary.BigEndian.AppendUint64(nil, r.key))
}

// errDependencies is the serialization failure for a conflict between reads and writes.
var errDependencies = fault.SQL(fault.Conflict, "40001", "could not serialize access due to read/write dependencies among transactions; retry the transaction").
	WithReason("SERIALIZATION_FAILURE")

// appendSerialized appends the records of a serializable INSERT that read at the snapshot's tick. again reports a conflict.
func (wr *Writer) appendSerialized(ctx context.Context, stream *streamv1.Stream, records []*millracev1.Record, snap *reading.Snapshot) (again bool, err error) {
	tick, err := wr.applyPlaced(ctx, func(set *commitSet) error {
		return errors.Join(set.AddRecords(stream, records), set.serialize(readBy(snap), snap.Tick))
	})
	if fault.HasReason(err, replica.ReasonChanged) {
		return retry.Pause(ctx, retry.AfterConflict(2)) == nil, err
	}
	if err == nil {
		wr.reader.Acknowledge(tick)
	}
	return false, err
}
