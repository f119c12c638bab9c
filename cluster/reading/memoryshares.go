package reading

import (
	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/plan"
)

// A query divides its memory limit as follows. The scans and the operator that is ending its tick never run at the same time. The rest is
// headroom, because an operator notices that it exceeds its share only after a chunk of rows, and a hash table grows by doubling.
//
//	1/4   the operators on the gateway that are receiving rows, together
//	1/4   the operator on the gateway that is ending its tick, or all scans on a node
//	1/4   a sort
//	1/16  the result that has not been passed on
//	1/8   the keys for join filters

// minShareBytes keeps a tiny limit from making a query spill or flush every few rows.
const minShareBytes = 16 << 10

// spillBytes returns Env.SpillAfter for the gateway of a query with a memory limit.
func spillBytes(limit int64) int64 { return max(limit/4, minShareBytes) }

// resultBytes returns Env.PassAfter for the gateway. A small result stays whole, so that firstRows can put it in order.
func resultBytes(limit int64) int64 { return min(max(limit/16, minShareBytes), batch.ChunkBytes) }

// joinKeyBytes returns the memory for the keys from which a query makes join filters.
func joinKeyBytes(limit int64) int64 { return limit / 8 }

// scanMemory is the memory of a stage's scans on one node.
type scanMemory struct {
	*Holding
	share int64 // bytes for each scan
}

// scanBytes returns the share of one scan, if each stage of p scans that many partitions at a time.
func scanBytes(limit int64, p *plan.Plan, workers int) int64 {
	stages := 0
	for i := range len(p.Stages) - 1 {
		if !Linear(&p.Stages[i]) {
			stages++
		}
	}
	return max(limit/4/int64(max(1, stages*workers)), minShareBytes)
}

// combines reports whether a scan stage is linear except for a last operator that only reduces the rows for the gateway. The gateway completes that
// operator over the results of all partitions, so a partition may just as well send several results.
func combines(s *plan.Stage) bool {
	last := len(s.Ops) - 1
	if !Linear(&plan.Stage{Ops: s.Ops[:last]}) {
		return false
	}
	switch op := &s.Ops[last]; op.Kind {
	case plan.OpAggregate:
		return op.Aggregate.Phase == plan.AggPartial
	case plan.OpDistinct:
		return true
	case plan.OpTopN:
		return op.TopN.Offset == 0 && !op.TopN.Place
	case plan.OpSort:
		return op.Sort.Offset == 0
	}
	return false
}
