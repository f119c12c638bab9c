package inherit

import (
	"github.com/millrace/millrace/dataflow/aggregate"
	"github.com/millrace/millrace/plan"
)

// A split grouping stores its DISTINCT values in phase dedup, and their count or sum in phase final. One is wrong without the other, so only the
// final phase is matched, and phase dedup shares its fate.

// isDedup reports whether the operator is that phase of a split grouping.
func (n *node) isDedup() bool { return n.op.Aggregate != nil && n.op.Aggregate.Phase == plan.AggDedup }

// dedup returns that phase of a grouping, or nil.
func (n *node) dedup() *node {
	if a := n.op.Aggregate; a == nil || a.Phase != plan.AggFinal {
		return nil
	}
	below := n.inputs[0]
	for below.op.Kind == plan.OpInput || below.op.Kind == plan.OpProject {
		below = below.inputs[0]
	}
	if !below.isDedup() {
		return nil
	}
	return below
}

// valuesFit reports whether the stored values of a split grouping can be converted for a match of its final phase. If only one of the groupings
// is split, no split aggregate continues an old one, and no values are needed.
func valuesFit(n *node, found *match) bool {
	was, is := found.old.dedup(), n.dedup()
	if was == nil || is == nil {
		return true
	}
	converted, a := *is.op, *is.op.Aggregate
	converted.Aggregate, a.Aggs, a.Packed = &a, withCohorts(a.Aggs, found.aggregates), was.op.Aggregate.Packed
	_, err := aggregate.NewConversion(was.op, &converted, found.aggs)
	return err == nil && a.Buckets == was.op.Aggregate.Buckets
}

// keepValues adds the step for phase dedup of an operator that is kept, if there is one.
func keepValues(steps Steps, n *node) {
	if was, is := n.old.dedup(), n.dedup(); was != nil && is != nil {
		s := &steps[is.stage]
		s.Kept = append(s.Kept, Kept{Op: is.index, FromStage: was.stage, FromOp: was.index, Aggs: n.aggs, Fill: n.fill, Groups: n.groups})
	}
}
