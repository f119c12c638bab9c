package sources

import (
	"context"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
)

// readableTable returns the rows of the table with this log, and a layout at which they include the given tick. After ALTER TABLE it waits until
// the rows have their new columns.
func (r *Runner) readableTable(ctx context.Context, log uint64, least ids.Tick) (*sql.Object, *reading.Snapshot, error) {
	var table *sql.Object
	err := r.Applied.Await(ctx, func(c *catalogcache.Snapshot) (bool, error) {
		def := c.Streams[ids.StreamID(log)]
		if def == nil {
			return false, fault.SQL(fault.NotFound, "42P01", "the table was dropped")
		}
		table = c.ByName[def.Stream.Name]
		return c.Newest(table.ID) == table.ID, nil
	})
	if err != nil {
		return nil, nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, clusterPatience)
	defer cancel()
	swapped, err := r.Applied.SwapTick(ctx, table.ID)
	if err != nil {
		return nil, nil, err
	}
	// The gateway offers the local replicas after a stall of one second, which must not fail a statement.
	layout, err := retry.Call(ctx, retry.Promptly, func(int) (*reading.Snapshot, bool, error) {
		l, err := r.Gateway.Readable(ctx, reading.InputsOf(reading.ScanAll(table)), max(least, swapped, r.Applied.CreatedTick(table)), 0, clusterPatience)
		if err == nil && l.Alone {
			return nil, true, fault.New(fault.Unavailable, "the primaries of table %q are not responding", table.Name)
		}
		return l, false, err
	})
	return table, layout, err
}

// scanTable passes the rows of a table to each, with all columns, and returns the tick at which they were read. narrow may restrict the scan; each
// may receive other rows as well.
func (r *Runner) scanTable(ctx context.Context, log uint64, least ids.Tick, narrow func(*plan.Scan), each func(*record.Delta) error) (ids.Tick, error) {
	table, layout, err := r.readableTable(ctx, log, least)
	if err != nil {
		return 0, err
	}
	p := reading.ScanAll(table)
	if narrow != nil {
		narrow(p.Stages[0].Ops[0].Scan)
	}
	return layout.Tick, r.Gateway.Query(ctx, p, layout, each)
}

// keyWriter computes the record keys of decoded rows.
type keyWriter struct {
	columns []int // of the primary key
	values  []record.Value
	key     []byte
}

// of returns the key of row i. It is valid until the next call, and never nil.
func (w *keyWriter) of(rows *record.Delta, i int) []byte {
	w.values = w.values[:0]
	for _, column := range w.columns {
		w.values = append(w.values, rows.Cols[column].Value(i))
	}
	if w.key == nil {
		w.key = []byte{}
	}
	w.key = record.AppendKey(w.key[:0], w.values)
	return w.key
}
