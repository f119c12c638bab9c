package reading

import (
	"cmp"
	"slices"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/dataflow/joinfilter"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
)

// EstimateRows returns about how many rows a stream or a view has. It extrapolates from this node's partitions, and returns 0 if they have none.
func (gw *Gateway) EstimateRows(object ids.StreamID) int64 {
	c := gw.catalog()
	def := c.Streams[object]
	parts := partitionsOf(c, Input{Object: uint64(object), View: def == nil})
	var rows, led int64
	for _, part := range c.State.Partitions {
		p := ids.PartitionID(part.Id)
		if _, stores := slices.BinarySearch(parts, p); ids.NodeID(part.Primary) != gw.self || parts != nil && !stores {
			continue
		}
		led++
		if def == nil {
			rows += gw.views.RowsNow(object, p)
		} else if end, err := gw.host.End(p, catalogcache.RecordsOf(def.Stream)); err == nil {
			rows += int64(end.End - end.Start)
		}
	}
	return rows * int64(cmp.Or(len(parts), c.Partitions())) / max(led, 1)
}

// scheduleJoins returns the schedule by which a plan's scans filter each other, or nil if they are to run at once.
func (gw *Gateway) scheduleJoins(p *plan.Plan, snap *Snapshot, memoryLimit int64) *joinfilter.Schedule {
	if snap.InOrder {
		return nil
	}
	return joinfilter.New(p, gw.scannedRows, gw.cfg.JoinFilterRows, joinKeyBytes(memoryLimit))
}

// scannedRows estimates the rows that a scan reads, or returns 0.
func (gw *Gateway) scannedRows(scan *plan.Scan) int64 {
	if !readsAll(scan) {
		return 1
	}
	return gw.EstimateRows(ids.StreamID(scan.Object))
}

// inTurn calls scan for the stages of a schedule, and end for the operators that have received all their rows.
func inTurn(s *joinfilter.Schedule, snap *Snapshot, end func(ops []int) error, scan func(p *plan.Plan, stages []int) error) error {
	for {
		if err := end(s.Complete()); err != nil {
			return err
		}
		stages, filtered := s.Next()
		if len(stages) == 0 {
			return nil
		}
		if snap.Measure != nil {
			snap.Measure.noteFilters(filtered)
		}
		if err := scan(filtered, stages); err != nil {
			return err
		}
	}
}
