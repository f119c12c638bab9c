package reading

import (
	"context"
	"errors"
	"slices"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/views"
)

// A lookup is a plan that reads one row of a table or view by its whole key. It runs without fragments, goroutines or buffering, which would cost
// several times as much as the read. A lookup never retries: after a failed read, Query runs the plan in the general way.

// errNoLookup means that the general path must read the row.
var errNoLookup = errors.New("the row cannot be looked up")

// lookUp runs p if it is a lookup. If done is false, nothing has been emitted, and err is nil unless the node did not respond in time.
func (gw *Gateway) lookUp(ctx context.Context, p *plan.Plan, l *Layout, emit func(*record.Delta) error) (done bool, err error) {
	if !isLookup(p) || p.Stages[0].Ops[0].Lenient {
		return false, nil
	}
	c, leaf := gw.catalog(), &p.Stages[0].Ops[0]
	o := c.Objects[ids.StreamID(leaf.Scan.Object)]
	row, done, err := gw.lookUpRow(ctx, c, o, leaf, l)
	if row == nil {
		return done, err
	}
	if row, err = evaluateRow(p, o, row, l.Tick); err != nil || row == nil {
		return true, err
	}
	return true, emit(row)
}

// lookUpRow returns the row of o that the scan of a lookup reads, or nil. done and err are those of lookUp.
func (gw *Gateway) lookUpRow(ctx context.Context, c *catalogcache.Snapshot, o *sql.Object, leaf *plan.Op, l *Layout) (row *record.Delta, done bool, err error) {
	if l.Alone || l.followers || l.Measure != nil || l.System != nil || ctx.Err() != nil {
		return nil, false, nil
	}
	if o == nil || !ofOneRow(leaf.Scan, o) || l.overlaid() && l.Own.Reader(leaf.Scan) != nil {
		return nil, false, nil
	}
	try := ctx
	if _, here := l.nodes[gw.self]; l.unasked && (!here || len(l.nodes) > 1) { // as in firstTry
		var cancel context.CancelFunc
		try, cancel = context.WithTimeout(ctx, catalogcache.StaleGrace)
		defer cancel()
	}
	switch row, err = gw.fetchRow(try, c, o, leaf, l); {
	case err == nil:
		return row, true, nil
	case NotAsNow(err):
		return nil, true, err
	case try.Err() != nil && ctx.Err() == nil:
		return nil, false, fault.New(fault.Unavailable, "a node is not responding: %v", err)
	}
	return nil, false, nil
}

// fetchRow reads the row that a scan names from its partition's node. It returns nil if there is no such row.
func (gw *Gateway) fetchRow(ctx context.Context, c *catalogcache.Snapshot, o *sql.Object, leaf *plan.Op, l *Layout) (*record.Delta, error) {
	p, ok := partitionOfKey(c, o, leaf.Scan.KeyPrefix)
	if !ok {
		return nil, errNoLookup
	}
	switch node := l.nodeOf(p); node {
	case "":
		return nil, errNoLookup
	case gw.self:
		return gw.local.readRow(gw.local.waiting(ctx), c, o, leaf.Scan, p, l.Tick, l.asNow)
	default:
		return gw.askForRow(ctx, c, remoteRow{node, leaf.Scan, leaf.Schema, p, l.Tick, l.asNow}, true)
	}
}

// rowReader reads a row of a local partition.
type rowReader func(view ids.StreamID, p ids.PartitionID, tick ids.Tick, key []record.Value) (views.Row, error)

// waiting returns a rowReader that waits for the tick until ctx ends.
func (pr *Partitions) waiting(ctx context.Context) rowReader {
	return func(view ids.StreamID, p ids.PartitionID, tick ids.Tick, key []record.Value) (views.Row, error) {
		return pr.views.ReadRow(ctx, view, p, tick, key)
	}
}

// peek is a rowReader that never waits.
func (pr *Partitions) peek(view ids.StreamID, p ids.PartitionID, tick ids.Tick, key []record.Value) (views.Row, error) {
	if row, ok := pr.views.PeekRow(view, p, tick, key, views.Peek{}); ok {
		return row, nil
	}
	return views.Row{}, errNoLookup
}

// readRow reads the row that a scan names from a local partition, with the scan's columns. heard is as in AsNow and ViewAsNow, or 0.
func (pr *Partitions) readRow(read rowReader, c *catalogcache.Snapshot, o *sql.Object, scan *plan.Scan, p ids.PartitionID, tick, heard ids.Tick) (*record.Delta, error) {
	isTable := o.Kind == syntax.ObjectTable
	if heard != 0 && isTable && !pr.rowUnchanged(c, scan, p, tick, heard) {
		return nil, ErrNotAsNow
	}
	found, err := read(ids.StreamID(o.ID), p, tick, scan.KeyPrefix)
	if err == nil && heard != 0 && !isTable && !found.Current {
		return nil, ErrNotAsNow
	}
	row := found.Values
	if row == nil || err != nil {
		return nil, err
	}
	if len(row.Cols) < len(o.Columns) {
		return nil, errNoLookup
	}
	if slices.EqualFunc(scan.Columns, o.Columns, func(name string, f record.Field) bool { return name == f.Name }) {
		row.Cols = row.Cols[:len(o.Columns)]
		return row, nil
	}
	cols := make([]record.Column, len(scan.Columns))
	for i, name := range scan.Columns {
		at := o.Columns.Index(name)
		if at < 0 {
			return nil, errNoLookup
		}
		cols[i] = row.Cols[at]
	}
	row.Cols = cols
	return row, nil
}

// rowUnchanged reports whether the row that a scan names in partition p is known not to have changed since a tick.
func (pr *Partitions) rowUnchanged(c *catalogcache.Snapshot, scan *plan.Scan, p ids.PartitionID, tick, heard ids.Tick) bool {
	at, log, width, key, ok := rowOf(c, scan)
	return ok && at == p && pr.host.Unchanged(at, log, width, key, tick, heard)
}
