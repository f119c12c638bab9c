package planner

import (
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// lanesOf returns the streams that hold the records of a scan's stream: itself, and for each cluster's number of partitions beyond the first another
// one. Each has a watermark of its own; the plan's is the least of them.
func lanesOf(r *tree.Rel) []*tree.Rel {
	if r.Kind != tree.RelScan || r.Scan.Kind == plan.ScanView || len(r.Scan.Object.Lanes) == 0 {
		return nil
	}
	out := []*tree.Rel{}
	for _, id := range append([]uint64{r.Scan.Object.ID}, r.Scan.Object.Lanes...) {
		object, scan := *r.Scan.Object, *r.Scan
		object.ID, object.Lanes = id, nil
		scan.Object = &object
		out = append(out, &tree.Rel{Kind: tree.RelScan, Scan: &scan})
	}
	return out
}

// overLanes plans r, a scan or a filter of one, as the union of the same over each lane of its stream. It returns nil if there is
// only one lane, and for an ad hoc query; see repeatForLanes.
func (p *planner) overLanes(r *tree.Rel, need tree.IDSet) *stream {
	scan := r
	if r.Kind == tree.RelFilter {
		scan = r.In[0]
	}
	lanes := lanesOf(scan)
	if lanes == nil {
		return nil
	}
	p.a.Note("%q has %d partitions, more than the cluster: its records are in %d logs, each read by its own stage", scan.Scan.Object.Name, scan.Scan.Object.Partitions, len(lanes))
	if !p.live {
		return nil
	}
	cols := scan.Outs()
	all := &tree.BranchesRel{Kind: syntax.SetUnion, All: true, Cols: cols}
	for i, lane := range lanes {
		if r.Kind == tree.RelFilter {
			lanes[i] = &tree.Rel{Kind: tree.RelFilter, In: []*tree.Rel{lane}, Preds: r.Preds}
		}
		all.From = append(all.From, cols)
	}
	return p.union(&tree.Rel{Kind: tree.RelUnion, In: lanes, Branches: all}, need)
}

// laneStage is the copy of a scan stage for another lane.
type laneStage struct {
	stage, of *stageBuild
	lane      uint64
}

// repeatForLanes adds the other lanes to the rows that an ad hoc query has gathered from a stage. The gateway combines the results of lanes like
// those of partitions, so projections, partial aggregates and limits all stay below the union.
func (p *planner) repeatForLanes(s *stream, from *stageBuild) {
	var inputs []int
	for _, lane := range from.lanes {
		st := p.newStage()
		st.scan, st.exchange = true, from.exchange
		p.repeats = append(p.repeats, laneStage{st, from, lane})
		s.st.reads[len(s.st.ops)], inputs = st, append(inputs, len(s.st.ops))
		s.st.ops = append(s.st.ops, plan.Op{Kind: plan.OpInput, Schema: s.schema(), Input: &plan.Input{}})
	}
	if inputs != nil {
		p.add(s, plan.Op{Kind: plan.OpUnion}, inputs...)
	}
}

// fillLanes copies the operators of the repeated stages. They share their expressions, which plan.Localize must have visited only once.
func (p *planner) fillLanes(stages []plan.Stage) {
	for _, r := range p.repeats {
		ops, scan := slices.Clone(r.of.ops), *r.of.ops[0].Scan
		scan.Object, ops[0].Scan = r.lane, &scan
		stages[r.stage.number].Ops = ops
	}
}
