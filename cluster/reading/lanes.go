package reading

import (
	"slices"

	"github.com/millrace/millrace/plan"
)

// The last stage forms the UNION ALL of scans, so a limit or a count above it has to be passed down to them.

// aboveUnion returns the only operator that reads the union which a stage's rows enter, or nil if they go elsewhere.
func aboveUnion(p *plan.Plan, stage int) *plan.Op {
	ops := p.Stages[len(p.Stages)-1].Ops
	// only returns the one operator that satisfies a condition, or -1.
	only := func(holds func(plan.Op) bool) int {
		i := slices.IndexFunc(ops, holds)
		if i < 0 || slices.ContainsFunc(ops[i+1:], holds) {
			return -1
		}
		return i
	}
	readerOf := func(op int) int { return only(func(o plan.Op) bool { return slices.Contains(o.Inputs, op) }) }
	union := readerOf(only(func(o plan.Op) bool { return o.Input != nil && o.Input.Stage == stage }))
	if union < 0 || ops[union].Kind != plan.OpUnion {
		return nil
	}
	if above := readerOf(union); above >= 0 {
		return &ops[above]
	}
	return nil
}

// laneStage returns the stage to run for a scan of a stream. It has the ORDER BY and LIMIT from above a union, if there are any.
// counted reports that only the number of its rows matters.
func laneStage(p *plan.Plan, number, leaf int) (stage *plan.Stage, counted bool) {
	stage = &p.Stages[number]
	above, last := aboveUnion(p, number), len(stage.Ops)-1
	if above == nil || stage.Ops[leaf].Scan.Kind != plan.ScanStream || !Linear(stage) {
		return stage, false
	}
	if sort := above.Sort; sort != nil && len(sort.Keys) > 0 && sort.Limit >= 0 && sort.Limit+sort.Offset >= 0 {
		sorted := *stage
		sorted.Ops = append(slices.Clone(stage.Ops), plan.Op{
			Kind: plan.OpSort, Inputs: []int{last}, Schema: stage.Ops[last].Schema, Sort: &plan.Sort{Keys: sort.Keys, Limit: sort.Limit + sort.Offset},
		})
		return &sorted, false
	}
	return stage, last == 0 && len(stage.Ops[0].Scan.Columns) == 0 && onlyCounts(above.Aggregate)
}
