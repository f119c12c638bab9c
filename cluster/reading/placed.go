package reading

import (
	"iter"
	"maps"
	"slices"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
)

// nodesOf returns which nodes a stage is run at, and over which of their partitions: all, or those that can have the rows that it looks for. A row
// that is read by its key, as INSERT does for each, then costs the work of one partition.
func (snap *Snapshot) nodesOf(c *catalogcache.Snapshot, s *plan.Stage) map[ids.NodeID][]ids.PartitionID {
	scan := s.Ops[LeafOf(s)].Scan
	wanted, some := placedIn(c, scan)
	if !some {
		return snap.nodesWith(c, scan.Object)
	}
	out := map[ids.NodeID][]ids.PartitionID{}
	for node, parts := range snap.nodes {
		for _, p := range parts {
			if slices.Contains(wanted, p) {
				out[node] = append(out[node], p)
			}
		}
	}
	return out
}

// onePartition tells whether a single partition is asked.
func onePartition(nodes map[ids.NodeID][]ids.PartitionID) bool {
	n := 0
	for _, parts := range nodes {
		n += len(parts)
	}
	return n == 1
}

// placedIn returns the partitions that can have the rows that a scan looks for by their keys; ok is false where it may be any.
func placedIn(c *catalogcache.Snapshot, scan *plan.Scan) (parts []ids.PartitionID, ok bool) {
	o := c.Objects[ids.StreamID(scan.Object)]
	if scan.Kind != plan.ScanView || o == nil {
		return nil, false
	}
	by, ok := placedBy(o)
	if !ok {
		return nil, false
	}
	keys := scan.Keys
	if len(keys) == 0 && len(scan.KeyAmong) > 0 {
		keys = WithKeys(scan, 0).Keys
	}
	if len(keys) == 0 {
		keys = []plan.KeyRead{{Key: scan.KeyPrefix}}
	}
	for _, k := range keys {
		p, ok := placeOf(c, o, by, k.Key)
		if !ok {
			return nil, false
		}
		if !slices.Contains(parts, p) {
			if parts = append(parts, p); len(parts) == c.ViewWidth(o.ID) {
				break
			}
		}
	}
	return parts, true
}

// partitionOfKey is placedIn for one key of a view or table.
func partitionOfKey(c *catalogcache.Snapshot, o *sql.Object, key []record.Value) (ids.PartitionID, bool) {
	by, ok := placedBy(o)
	if !ok {
		return 0, false
	}
	return placeOf(c, o, by, key)
}

// nodeOf returns the node that is asked for a partition, or "".
func (snap *Snapshot) nodeOf(p ids.PartitionID) ids.NodeID {
	for node, parts := range snap.nodes {
		if slices.Contains(parts, p) {
			return node
		}
	}
	return ""
}

// placedBy returns by which columns an exchange has brought the rows of a view or table where they are; of each, those that are equal in all rows.
func placedBy(o *sql.Object) (by [][]int, ok bool) {
	if o.Plan != nil && o.Plan.Placed != nil {
		return o.Plan.Placed.Cols, true
	}
	for i := range o.Key {
		by = append(by, o.Key[i:i+1])
	}
	return by, o.Kind == syntax.ObjectTable && len(by) > 0
}

// placeOf returns the partition of the rows whose key begins with some values.
func placeOf(c *catalogcache.Snapshot, o *sql.Object, by [][]int, key []record.Value) (ids.PartitionID, bool) {
	if len(by) == 0 {
		def := c.Views[ids.StreamID(o.ID)]
		return catalog.SlotPartition(def, ids.Slot(def.GetKeylessPartition())), true
	}
	values := make([]record.Value, 0, 2)
	for _, same := range by {
		k := slices.IndexFunc(o.Key[:min(len(key), len(o.Key))], func(col int) bool { return slices.Contains(same, col) })
		if k < 0 || key[k].Null || key[k].Type != o.Columns[o.Key[k]].Type {
			return 0, false
		}
		values = append(values, key[k])
	}
	return c.RowPartition(o.ID, record.AppendPartitionValues(make([]byte, 0, 32), values)), true
}

// scanOrder returns each node with its partitions. With InOrder, it returns one partition at a time, in ascending order.
func (snap *Snapshot) scanOrder(nodes map[ids.NodeID][]ids.PartitionID) iter.Seq2[ids.NodeID, []ids.PartitionID] {
	if !snap.InOrder {
		return maps.All(nodes)
	}
	nodeOf := map[ids.PartitionID]ids.NodeID{}
	for node, parts := range nodes {
		for _, p := range parts {
			nodeOf[p] = node
		}
	}
	return func(yield func(ids.NodeID, []ids.PartitionID) bool) {
		for _, p := range slices.Sorted(maps.Keys(nodeOf)) {
			if !yield(nodeOf[p], []ids.PartitionID{p}) {
				return
			}
		}
	}
}
