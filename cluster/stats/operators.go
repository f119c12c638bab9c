package stats

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/millrace/millrace/proto/internalv1"
)

// CPUText formats the CPU time of an operator, or returns "" if none has been measured.
func CPUText(g *internalv1.StageStats, op int) string {
	if op >= len(g.OpNs) || g.OpNs[op] == 0 {
		return ""
	}
	return fmt.Sprintf("CPU %.3f ms", float64(g.OpNs[op])/1e6)
}

// SkewText compares the partition that has received the most rows with the average. It returns "" if there is nothing to compare.
func SkewText(g *internalv1.StageStats) string {
	var all float64
	for _, p := range g.Parts {
		all += float64(p.RowsIn)
	}
	if len(g.Parts) < 2 || all == 0 {
		return ""
	}
	top := slices.MaxFunc(g.Parts, func(a, b *internalv1.StagePartition) int {
		return cmp.Or(cmp.Compare(a.RowsIn, b.RowsIn), cmp.Compare(b.Partition, a.Partition))
	})
	share := float64(top.RowsIn) / all
	return fmt.Sprintf("skew: partition %d has received %.0f %% of the rows, %.1f times the average", top.Partition, 100*share, share*float64(len(g.Parts)))
}
