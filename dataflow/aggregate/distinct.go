package aggregate

import (
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/plan"
)

// NewDistinct builds DISTINCT as a grouping by all columns without aggregates.
func NewDistinct(b *operator.Builder) (operator.Operator, error) {
	if err := b.CheckSchema(0); err != nil {
		return nil, err
	}
	agg := &plan.Aggregate{Phase: plan.AggSingle}
	for i := range b.In.Schema {
		agg.Keys = append(agg.Keys, i)
	}
	if len(agg.Keys) == 0 {
		return nil, operator.Defect("operator %d is a DISTINCT without columns", b.Index)
	}
	op := *b.Op
	op.Aggregate = agg
	grouping := *b
	grouping.Op = &op
	return New(&grouping)
}
