package reading

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
)

// A Lookup is the only fast path beside the general plan. It runs without fragments, goroutines or buffering, which would cost several times as much
// as the read. Query compiles one for a single run, and a session keeps those of its repeated statements. A lookup never retries: after a failed
// read, Query runs the plan in the general way.

// errNoLookup means that the general path must read the row.
var errNoLookup = errors.New("the row cannot be looked up")

// RunLookup returns the result of a lookup for a key and the values of its parameters, or nil if it has no row. The result is valid until Release.
// After an error, Query must run the plan, and retries or reports whatever has failed.
func (gw *Gateway) RunLookup(ctx context.Context, r *Lookup, key, values []record.Value, snap *Snapshot) (*record.Delta, error) {
	c := gw.catalog()
	// Only Query records the reads of a serializable transaction.
	if r.scan.KeyPrefix = key; c.Objects[ids.StreamID(r.relation.ID)] != r.relation || snap.Reads != nil || !snap.allowsLookup(&r.scan) {
		return nil, errNoLookup
	}
	if found, err := gw.fetchRow(ctx, c, r, snap); !found {
		return nil, err
	}
	return r.evaluate(values)
}

// queryLookup runs p if it is a lookup. If done is false, nothing has been emitted, and err is nil unless a node did not respond in time.
func (gw *Gateway) queryLookup(ctx context.Context, p *plan.Plan, snap *Snapshot, emit func(*record.Delta) error) (done bool, err error) {
	if !isLookup(p) || !snap.allowsLookup(p.Stages[0].Ops[0].Scan) {
		return false, nil
	}
	c := gw.catalog()
	r := compileLookup(c, p, snap.Tick, nil)
	if r == nil {
		return false, nil
	}
	switch found, err := gw.fetchRow(ctx, c, r, snap); {
	case errors.Is(err, errNoLookup):
		return false, nil
	case !found:
		return !Elsewhere(err), err
	}
	row, err := r.evaluate(nil)
	if row == nil {
		return true, err
	}
	return true, emit(row)
}

// allowsLookup reports whether a scan needs nothing but the stored row from its primary.
func (snap *Snapshot) allowsLookup(scan *plan.Scan) bool {
	return !snap.Alone && !snap.followers && snap.Measure == nil && snap.System == nil && !(snap.overlaid() && snap.Own.Reader(scan) != nil)
}

// rowRequest names a row and the snapshot at which it is read.
type rowRequest struct {
	relation      *sql.Object
	key           []record.Value
	partition     ids.PartitionID
	tick, mustSee ids.Tick // as in Snapshot
	wait          bool     // for the tick or a lock; otherwise such a read fails
}

// fetchRow reads the row with r's key into r.scanned.
//
// Errors: ErrRowChanged; errNoLookup; Unavailable if a node did not respond in time.
func (gw *Gateway) fetchRow(ctx context.Context, c *catalogcache.Snapshot, r *Lookup, snap *Snapshot) (found bool, err error) {
	p, placed := partitionOfKey(c, r.relation, r.scan.KeyPrefix)
	node := snap.nodeOf(p)
	if !placed || node == "" || ctx.Err() != nil {
		return false, errNoLookup
	}
	req := rowRequest{relation: r.relation, key: r.scan.KeyPrefix, partition: p, tick: snap.Tick, mustSee: snap.MustSee}
	// Most rows can be read at once. Such a read needs no timer, and can share a message with others.
	if found, err = gw.fetchFrom(ctx, c, node, r, req); !errors.Is(err, errNoLookup) {
		return found, err
	}
	req.wait = true
	if snap.MustSee != 0 && r.relation.Kind != syntax.ObjectTable {
		return gw.awaitViewRow(ctx, c, node, r, req)
	}
	err = gw.firstTry(ctx, snap, func(ctx context.Context) (err error) {
		found, err = gw.fetchFrom(ctx, c, node, r, req)
		return err
	})
	return found, err
}

// awaitViewRow is fetchFrom for a view that has not reached the tick of a confirmed snapshot. It waits only as long as any read does for recent writes.
func (gw *Gateway) awaitViewRow(ctx context.Context, c *catalogcache.Snapshot, node ids.NodeID, r *Lookup, req rowRequest) (found bool, err error) {
	wait, cancel := context.WithTimeout(ctx, recentWritesTimeout)
	defer cancel()
	if found, err = gw.fetchFrom(wait, c, node, r, req); !errors.Is(err, errNoLookup) {
		return found, err
	}
	if wait.Err() != nil {
		slot := gw.shared.slot(r.relation)
		slot.lagged.Store(new(time.Now()))
		slot.ready.Store(nil)
	}
	return false, ErrRowChanged
}

// fetchFrom makes one attempt of fetchRow. It reports all errors but ErrRowChanged as errNoLookup.
func (gw *Gateway) fetchFrom(ctx context.Context, c *catalogcache.Snapshot, node ids.NodeID, r *Lookup, req rowRequest) (found bool, err error) {
	var row *record.Delta
	if node != gw.self {
		if row, err = gw.askForRow(ctx, node, req, r.scan.Columns, r.schema); row != nil {
			r.scanned = append(r.scanned[:0], row.Cols...)
		}
	} else if row, err = gw.local.readRow(ctx, c, req, &r.buffer); row != nil {
		r.scanned = appendColumns(r.scanned[:0], row, r.stored)
	}
	if err != nil && !RowChanged(err) {
		return false, errNoLookup
	}
	return err == nil && row != nil, err
}

// readRow returns all columns of a row of a local partition, or nil if there is no such row. It may use buffer, which may be nil.
func (pr *Partitions) readRow(ctx context.Context, c *catalogcache.Snapshot, req rowRequest, buffer *record.Delta) (*record.Delta, error) {
	o := req.relation
	isTable := o.Kind == syntax.ObjectTable
	// A table's log knows of changes that its rows do not reflect yet.
	if req.mustSee != 0 && isTable && !pr.rowUnchanged(c, req) {
		return nil, ErrRowChanged
	}
	found, ok := pr.views.PeekRow(ids.StreamID(o.ID), req.partition, req.tick, req.key, buffer)
	if !ok && !req.wait {
		return nil, errNoLookup
	} else if !ok {
		var err error
		if found, err = pr.views.ReadRow(ctx, ids.StreamID(o.ID), req.partition, req.tick, req.key); err != nil {
			return nil, err
		}
	}
	switch {
	case req.mustSee != 0 && !isTable && !found.Current:
		return nil, ErrRowChanged
	case found.Values != nil && len(found.Values.Cols) < len(o.Columns):
		return nil, errNoLookup
	}
	return found.Values, nil
}

// appendColumns appends the columns of row at some positions to cols.
func appendColumns(cols []record.Column, row *record.Delta, positions []int) []record.Column {
	cols = slices.Grow(cols, len(positions))
	for _, at := range positions {
		cols = append(cols, row.Cols[at])
	}
	return cols
}
