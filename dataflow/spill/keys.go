package spill

import (
	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/plan"
)

// partitionKeys is plan.Op.PartitionKeys for the evicted rows, and also covers the deferred operators. It returns nil if op cannot spill. For NOT IN, see witness.
//
// An operator without key columns has a single partition.
func partitionKeys(op *plan.Op) [][]int {
	switch {
	case op.TemporalJoin != nil:
		return [][]int{op.TemporalJoin.LeftKeys, op.TemporalJoin.RightKeys}
	case op.AsOfJoin != nil:
		return [][]int{op.AsOfJoin.LeftKeys, op.AsOfJoin.RightKeys}
	case op.Match != nil && len(op.Match.Keys) > 0:
		return [][]int{op.Match.Keys}
	}
	keys := op.PartitionKeys()
	if keys != nil && op.Kind == plan.OpAggregate {
		keys[0] = batch.AllColumns(len(keys[0])) // it evicts partial aggregates
	}
	return keys
}
