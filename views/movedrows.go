package views

import (
	"slices"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/record"
)

// dropMovedRows removes from a backfill of a table's rows the records of keys that had left the partition when the rows were created. The new partition
// has a later record of each such key, or has compacted its tombstone away, and a backfill has no order between partitions. Live ticks need no filter,
// because a key's records of one tick are all in one partition.
func (c *chunk) dropMovedRows() {
	s, in := c.source, c.scan.in
	l := s.plan.Log
	if l == nil || !l.Table || c.tick != s.view.Created || in == nil || in.N == 0 {
		return
	}
	moved := catalog.MovedKeys(l.Stream, s.p, s.view.Created)
	if moved == nil {
		return
	}
	columns, values := make([]*record.Column, len(l.Stream.PrimaryKey)), make([]record.Value, len(l.Stream.PrimaryKey))
	for k, name := range l.Stream.PrimaryKey {
		columns[k] = &in.Cols[slices.Index(l.Columns, name)]
	}
	var key []byte
	kept := make([]int32, 0, in.N)
	for i := range in.N {
		for k, col := range columns {
			values[k] = col.Value(i)
		}
		if key = record.AppendKey(key[:0], values); !moved(key) {
			kept = append(kept, int32(i))
		}
	}
	*in = *in.Gathered(kept)
}
