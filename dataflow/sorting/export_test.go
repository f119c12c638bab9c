package sorting

import (
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

const (
	DefaultReserveBytes = maxBeyond
	MaxRuns             = maxRuns
	MaxUnpruned         = maxUnpruned
)

func SetReserveBytes(op operator.Operator, n int) { op.(*topN).limit = n }

func BufferedRows(op operator.Operator) int { return op.(*sorter).merge.Len() }

func CompareRows(keys []plan.SortKey, d *record.Delta, i, j int) int {
	s := sorter{keys: keys, all: d}
	return s.compare(d, i, d, j)
}
