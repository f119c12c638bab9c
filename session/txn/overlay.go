package txn

import (
	"cmp"
	"context"
	"slices"

	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/sql"
)

// A transaction reads its own changes as if they were an additional partition. Each scan of a changed table omits the stored rows with changed
// keys, and the new versions pass through the same operators on the client's node. Later stages merge all partitions. A scan with AS OF reads the
// past, and is unaffected.

// scanned returns the changes that apply to a scan, or nil.
func (c *changeSet) scanned(scan *plan.Scan) *tableChanges {
	if scan.AsOf != 0 || scan.Kind != plan.ScanView {
		return nil
	}
	return c.of(scan.Object)
}

// Superseded implements reading.Overlay.
func (c *changeSet) Superseded(scan *plan.Scan) *reading.SupersededRows {
	t := c.scanned(scan)
	if t == nil {
		return nil
	}
	return &reading.SupersededRows{Columns: t.table.Stream.PrimaryKey, Has: func(key []byte) bool {
		i, ok := t.at[string(key)]
		return ok && t.rows[i].stored
	}}
}

// LeftOut implements reading.Overlay.
func (c *changeSet) LeftOut(scan *plan.Scan) *internalv1.SupersededRows {
	t := c.scanned(scan)
	if t == nil {
		return nil
	}
	left := &internalv1.SupersededRows{KeyColumns: t.table.Stream.PrimaryKey}
	for _, r := range t.wanted(scan) {
		if r.stored {
			left.Keys = append(left.Keys, []byte(r.key))
		}
	}
	return left
}

// Reader implements reading.Overlay.
func (c *changeSet) Reader(scan *plan.Scan) func(context.Context, *reading.PartitionScan) error {
	switch t, s := c.scanned(scan), c.appendedTo(scan.Object); {
	case t != nil:
		rows := t.wanted(scan)
		if len(rows) == 0 {
			return nil
		}
		return func(ctx context.Context, to *reading.PartitionScan) error { return t.read(ctx, to, scan, rows) }
	case s != nil && scan.Kind == plan.ScanStream && scan.AsOf == 0:
		return func(ctx context.Context, to *reading.PartitionScan) error { return s.read(ctx, to, scan) }
	}
	return nil
}

// writtenBy returns the uncommitted changes that a snapshot includes, or nil.
func writtenBy(snap *reading.Snapshot) *changeSet {
	own, _ := snap.Own.(*changeSet)
	return own
}

// wanted returns the changed rows that a scan may need, in order. For a key lookup, those are the rows with its keys.
func (t *tableChanges) wanted(scan *plan.Scan) []*changedRow {
	keys, some := recordKeys(t.table, scan)
	if !some {
		return t.rows
	}
	var out []*changedRow
	seen := map[*changedRow]bool{}
	for _, k := range keys {
		if r := t.row(k); r != nil && !seen[r] {
			seen[r] = true
			out = append(out, r)
		}
	}
	return out
}

// recordKeys returns the record keys of a scan that looks up rows by primary key.
func recordKeys(table *sql.Object, scan *plan.Scan) (keys []string, some bool) {
	if table == nil || table.Stream == nil {
		return nil, false
	}
	named := reading.WithKeys(scan, 0).Keys
	if len(named) == 0 && len(scan.KeyPrefix) == len(table.Key) && len(table.Key) > 0 {
		named = []plan.KeyRead{{Key: scan.KeyPrefix}}
	}
	if len(named) == 0 || len(named[0].Key) != len(table.Key) {
		return nil, false
	}
	order := make([]int, len(table.Stream.PrimaryKey)) // the position in the row's key of each column of the record's key
	for k, name := range table.Stream.PrimaryKey {
		order[k] = slices.Index(table.Key, table.Columns.Index(name))
	}
	values := make([]record.Value, len(order))
	for _, n := range named {
		for k, at := range order {
			values[k] = n.Key[at]
		}
		keys = append(keys, string(record.AppendKey(nil, values)))
	}
	return keys, true
}

// read feeds the rows that are not deleted into a scan.
func (t *tableChanges) read(ctx context.Context, to *reading.PartitionScan, scan *plan.Scan, rows []*changedRow) error {
	own, err := newOwnReader(t.table.Stream, scan.Columns, to)
	if err != nil {
		return err
	}
	for _, r := range rows {
		if r.value == nil {
			continue
		}
		if err := own.batch.AddRow(t.table.Stream, r.value); err != nil {
			return err
		}
		if err := own.passFull(ctx); err != nil {
			return err
		}
	}
	return own.pass()
}

// read feeds the records into a scan. Their positions are unknown before COMMIT, so they are numbered from 0 in partition 0.
func (c *streamChanges) read(ctx context.Context, to *reading.PartitionScan, scan *plan.Scan) error {
	own, err := newOwnReader(c.stream, scan.Columns, to)
	if err != nil {
		return err
	}
	for _, r := range c.records {
		own.batch.Add(r.Key, r.Key != nil, r.Value)
		if err := own.passFull(ctx); err != nil {
			return err
		}
	}
	return own.pass()
}

// ownReader decodes uncommitted records like stored ones, and feeds them into a scan.
type ownReader struct {
	dec   *formats.Decoder
	meta  formats.Meta
	batch formats.BatchBuilder
	rows  *record.Delta
	to    *reading.PartitionScan
}

func newOwnReader(def *streamv1.Stream, columns []string, to *reading.PartitionScan) (*ownReader, error) {
	dec, err := dataflow.NewDecoder(def, columns)
	if err != nil {
		return nil, err
	}
	return &ownReader{dec: dec, rows: record.NewDelta(dec.Schema(), 0), to: to,
		meta: formats.Meta{Tick: to.Tick, TimeMicros: int64(to.Tick), Schema: def.Schema}}, nil
}

// passFull passes the records on when they fill a batch.
func (r *ownReader) passFull(ctx context.Context) error {
	if r.batch.Count() < reading.ScanRows && r.batch.Bytes() < reading.ScanBytes {
		return nil
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	return r.pass()
}

func (r *ownReader) pass() error {
	var dead error
	err := r.dec.Decode(r.batch.Payload(), r.meta, r.rows, func(_ ids.Offset, _ []byte, _ bool, _ []byte, err error) { dead = err })
	if err = cmp.Or(err, dead); err != nil { // COMMIT would write a record that no query can read
		return fault.Wrap(fault.Internal, err, "cannot decode an uncommitted row")
	}
	r.meta.BaseOffset += ids.Offset(r.batch.Count())
	r.batch.Reset()
	err = r.to.Push(r.rows)
	r.rows.Reset()
	return err
}
