package reading

import (
	"context"
	"slices"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/views"
)

// PointRead is a lookup in a table or view that only selects columns. It is analyzed once and run with many keys. It is not safe for concurrent use.
type PointRead struct {
	table       *sql.Object
	scan        plan.Scan
	schema      record.Schema // of the scan
	scanned     []int         // for each column of the result, its position in the scan
	stored      []int         // and in the table
	row, result record.Delta
}

const (
	// peekPatience is how long a PointRead waits for a later tick that is being processed.
	peekPatience = 10 * time.Millisecond
	// keptRowBytes bounds the row whose memory a PointRead reuses.
	keptRowBytes = 1 << 10
)

// NewPointRead returns nil unless the plan is such a lookup.
func NewPointRead(c *catalogcache.Snapshot, p *plan.Plan) *PointRead {
	if !isLookup(p) {
		return nil
	}
	scan := p.Stages[0].Ops[0].Scan
	table := c.Objects[ids.StreamID(scan.Object)]
	if table == nil || table.Kind != syntax.ObjectTable && !sharesLayouts(table) || !ofOneRow(scan, table) {
		return nil
	}
	var columns []int
	for i := range scan.Columns {
		columns = append(columns, i)
	}
	for s, stage := range p.Stages {
		for i, op := range stage.Ops {
			switch op.Kind {
			case plan.OpFilter:
				if s != 0 || i != 1 || !impliedByKey(&op.Filter.Pred, scan, table) {
					return nil
				}
			case plan.OpProject:
				var selected []int
				for _, e := range op.Project.Exprs {
					if e.Kind != plan.ExprCol {
						return nil
					}
					selected = append(selected, columns[e.Col])
				}
				columns = selected
			}
		}
	}
	n := len(p.Output) // further columns are only for ordering
	r := &PointRead{table: table, scan: *scan, schema: p.Stages[0].Ops[0].Schema, scanned: columns[:n], result: record.Delta{N: 1, Cols: make([]record.Column, n)}}
	for _, col := range r.scanned {
		r.stored = append(r.stored, table.Columns.Index(scan.Columns[col]))
	}
	if slices.Contains(r.stored, -1) {
		return nil
	}
	return r
}

// Relation returns the ID of the table or view that is read.
func (r *PointRead) Relation() uint64 { return r.table.ID }

// ReadPoint reads the current row with a key, and calls emit once with its tick and the row, which is nil if there is none. heard is as in AsNow.
// It does not call emit if the row has just changed, or cannot be read at once. Query must then run the plan.
func (gw *Gateway) ReadPoint(ctx context.Context, r *PointRead, key []record.Value, heard ids.Tick, emit func(ids.Tick, *record.Delta) error) error {
	c := gw.catalog()
	if c.Objects[ids.StreamID(r.table.ID)] != r.table || ctx.Err() != nil {
		return nil
	}
	p, placed := partitionOfKey(c, r.table, key)
	l := gw.pointLayout(ctx, r.table, heard)
	node, led := c.Primary(p)
	if !placed || l == nil || !led {
		return nil
	}
	r.scan.KeyPrefix = key
	defer r.release()
	var row *record.Delta
	var err error
	columns := r.stored
	if node == gw.self {
		row, err = gw.readLocalPoint(c, r, p, l.Tick, heard)
	} else {
		row, err = gw.askForRow(ctx, c, remoteRow{node, &r.scan, r.schema, p, l.Tick, heard}, false)
		columns = r.scanned
	}
	switch {
	case err != nil: // Query retries or reports it
		return nil
	case row == nil:
		return emit(l.Tick, nil)
	}
	for i, col := range columns {
		r.result.Cols[i] = row.Cols[col]
	}
	return emit(l.Tick, &r.result)
}

// readLocalPoint returns all columns of the row, or nil if there is no such row.
func (gw *Gateway) readLocalPoint(c *catalogcache.Snapshot, r *PointRead, p ids.PartitionID, tick, heard ids.Tick) (*record.Delta, error) {
	if r.table.Kind == syntax.ObjectTable && !gw.local.rowUnchanged(c, &r.scan, p, tick, heard) {
		return nil, ErrNotAsNow
	}
	found, ok := gw.views.PeekRow(ids.StreamID(r.table.ID), p, tick, r.scan.KeyPrefix, views.Peek{Patience: peekPatience, Buffer: &r.row})
	if !ok || !found.Current || found.Values != nil && len(found.Values.Cols) < len(r.table.Columns) {
		return nil, errNoLookup
	}
	return found.Values, nil
}

// release drops the references to the last key and row.
func (r *PointRead) release() {
	clear(r.result.Cols)
	if r.scan.KeyPrefix = nil; r.row.Bytes() > keptRowBytes {
		r.row = record.Delta{}
	}
}

// pointLayout returns a shared layout at which to read a row, or nil.
func (gw *Gateway) pointLayout(ctx context.Context, o *sql.Object, heard ids.Tick) *Layout {
	if o.Kind == syntax.ObjectTable {
		return gw.sharedLayout(ctx, o)
	}
	return gw.sharedViewLayout(o, heard)
}
