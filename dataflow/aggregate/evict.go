package aggregate

import (
	"slices"

	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// FinalPhase returns the operator that computes the result of an aggregate or DISTINCT from the rows that it has evicted, and the schema of those rows.
func FinalPhase(op *plan.Op) (*plan.Op, record.Schema) {
	p, keys := plan.Aggregate{}, len(op.Schema)
	if op.Kind == plan.OpAggregate {
		p, keys = *op.Aggregate, len(op.Aggregate.Keys)
	}
	p.Phase, p.Keys = plan.AggFinal, batch.AllColumns(keys)
	return &plan.Op{Kind: plan.OpAggregate, Inputs: op.Inputs, Schema: op.Schema, Aggregate: &p}, partialSchema(op.Schema[:keys], p.Aggs)
}

// partialSchema returns the columns that phase partial emits.
func partialSchema(keys record.Schema, aggs []plan.Agg) record.Schema {
	s := slices.Clone(keys)
	for i := range aggs {
		for _, t := range aggs[i].PartialTypes() {
			s = append(s, record.Field{Type: t})
		}
	}
	return append(s, record.Field{Type: record.BigInt})
}

// Buffered implements operator.Evictable. An aggregate reports all of its memory itself.
func (a *Operator) Buffered() int64 { return 0 }

// Evict implements operator.Evictable. It passes the groups on as partial aggregates, whatever the operator's phase; see FinalPhase.
func (a *Operator) Evict(to func(input int, rows *record.Delta) error) error {
	schema := partialSchema(a.out.Schema[:len(a.keys)], a.aggs)
	a.out, a.buf = &operator.Link{Schema: schema}, record.NewDelta(schema, 0)
	a.out.Connect(operator.PortFunc(func(rows *record.Delta) error { return to(0, rows) }))
	if err := a.flushPartials(a.table.Len()); err != nil {
		return err
	}
	return a.out.Emit(a.buf)
}
