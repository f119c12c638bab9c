package reading

import (
	"context"
	"slices"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
)

// PointRead is a lookup in a table or view that only selects columns. It is analyzed once and run with many keys. It is not safe for concurrent use.
type PointRead struct {
	table   *sql.Object
	scan    plan.Scan
	columns []int // of the table, for each column of the result
	result  record.Delta
}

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
	for _, name := range scan.Columns {
		columns = append(columns, table.Columns.Index(name))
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
	if slices.Contains(columns, -1) {
		return nil
	}
	n := len(p.Output) // further columns are only for ordering
	return &PointRead{table: table, scan: *scan, columns: columns[:n], result: record.Delta{N: 1, Cols: make([]record.Column, n)}}
}

// ReadPoint reads the current row with a key, and calls emit once with its tick and the row, which is nil if there is none. heard is as in AsNow.
// It does not call emit if the row is on another node, has just changed, or cannot be read yet. Query must then run the plan.
func (gw Gateway) ReadPoint(ctx context.Context, r *PointRead, key []record.Value, heard ids.Tick, emit func(ids.Tick, *record.Delta) error) error {
	c, id, scan := gw.n.catalog(), ids.StreamID(r.table.ID), r.scan
	scan.KeyPrefix = key
	if c.Objects[id] != r.table || ctx.Err() != nil {
		return nil
	}
	p, l := gw.pointLayout(ctx, c, r.table, &scan, heard)
	if l == nil {
		return nil
	}
	found, ok := gw.n.runtime.PeekRow(id, p, l.Tick, key)
	row := found.Values
	switch {
	case !ok || !found.Current || row != nil && len(row.Cols) < len(r.table.Columns):
		return nil
	case row == nil:
		return emit(l.Tick, nil)
	}
	for i, col := range r.columns {
		r.result.Cols[i] = row.Cols[col]
	}
	defer clear(r.result.Cols)
	return emit(l.Tick, &r.result)
}

// pointLayout returns the partition of a row, and a shared layout at which to read it. The layout is nil if there is none.
func (gw Gateway) pointLayout(ctx context.Context, c *catalogcache.Snapshot, o *sql.Object, scan *plan.Scan, heard ids.Tick) (ids.PartitionID, *Layout) {
	if o.Kind != syntax.ObjectTable {
		parts, _ := placedIn(c, scan)
		if r := gw.recentViewLayout(o, heard); len(parts) == 1 && r != nil && !r.needsRenewal() {
			return parts[0], r.layout
		}
		return 0, nil
	}
	if p, log, width, hash, ok := rowOf(c, scan); ok {
		if l := gw.sharedLayout(ctx, o); l != nil && gw.n.host.Unchanged(p, log, width, hash, l.Tick, heard) {
			return p, l
		}
	}
	return 0, nil
}
