package graph

import (
	"slices"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/plan"
)

// Probe is a join that looks up its right rows; see plan.Op.Probe.
type Probe struct {
	Op    int
	Key   []int // the left columns that equal the relation's key, or Index
	Index []int // the relation's columns that lead an index; nil for a lookup by its key
	Left  *Input
	Right *Source
}

// findProbes sets Probes, once the target has its inputs.
func (t *Target) findProbes() error {
	for i := range t.Ops {
		op := &t.Ops[i]
		if op.Probe == nil {
			continue
		}
		var sides []*Input
		for _, leaf := range op.Inputs {
			if at := slices.IndexFunc(t.Inputs, func(in *Input) bool { return in.Leaf == leaf }); at >= 0 {
				sides = append(sides, t.Inputs[at])
			}
		}
		if len(sides) != 2 || !sides[1].Source.canBeProbed(op) {
			return fault.New(fault.Corrupted, "the stored plan of view %q is invalid: operator %d of stage %d cannot look up its right rows", t.View.Name, i, t.Index)
		}
		p := &Probe{Op: i, Key: op.Probe, Left: sides[0], Right: sides[1].Source}
		for _, c := range op.ProbeIndex {
			p.Index = append(p.Index, p.Right.From.Schema.Index(p.Right.Columns[c]))
		}
		p.Right.Probed, t.Probes = true, append(t.Probes, p)
	}
	return nil
}

func (s *Source) canBeProbed(op *plan.Op) bool {
	if s.InputView == 0 || len(s.Consumers) != 1 || !s.From.View.Plan.CanBeProbed() {
		return false
	}
	if op.ProbeIndex == nil {
		return len(op.Probe) == len(s.From.View.Plan.Key) && s.From.View.Plan.PlacementInKey() != nil
	}
	return len(op.Probe) == len(op.ProbeIndex) && !slices.ContainsFunc(op.ProbeIndex, func(c int) bool { return c < 0 || c >= len(s.Columns) })
}

// readsLeftLast reports whether a backfill must complete an operator's other inputs before its first one. A temporal join would miss later right
// rows, and a probe needs its relation. A few late rows of a small table would emit the matches of all left rows at once.
func readsLeftLast(p *plan.Plan, ops []plan.Op, op *plan.Op) bool {
	if len(op.Inputs) < 2 {
		return false
	}
	if op.Kind == plan.OpJoin && len(p.Joins) > 0 { // the levels order the stored positions, so older plans keep theirs
		right := ops[op.Inputs[1]].Input
		return op.Probe != nil || right != nil && p.Stages[right.Stage].Exchange.Broadcast
	}
	return op.Kind == plan.OpTemporalJoin || op.Kind == plan.OpMultiJoin
}

// levelsOf returns the Input.Level of each leaf of a stage.
func levelsOf(p *plan.Plan, ops []plan.Op) []int {
	levels := make([]int, len(ops))
	under := make([][]int, len(ops)) // leaves
	for i := range ops {
		if len(ops[i].Inputs) == 0 {
			under[i] = []int{i}
		}
		for _, in := range ops[i].Inputs {
			if in >= 0 && in < i {
				under[i] = append(under[i], under[in]...)
			}
		}
	}
	for range ops { // a longest path has no more edges than that
		for i := range ops {
			if !readsLeftLast(p, ops, &ops[i]) {
				continue
			}
			left := under[ops[i].Inputs[0]]
			others, above := under[i][len(left):], 0
			for _, leaf := range others {
				above = max(above, levels[leaf]+1)
			}
			for _, leaf := range left {
				if !slices.Contains(others, leaf) {
					levels[leaf] = max(levels[leaf], above)
				}
			}
		}
	}
	return levels
}
