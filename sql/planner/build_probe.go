package planner

import (
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/tree"
)

// probing sets plan.Op.Probe for the join that ends s, if that method was chosen and the stages allow it.
func (s *stream) probing(j *joinPlan, right *tree.Rel) *stream {
	op := &s.st.ops[s.op]
	if !j.method.Probe || j.nulls || j.while != [2]*tree.Node{} || op.Join != nil && op.Join.RightExpire != nil || j.right.appendOnly ||
		j.kind == plan.JoinRight || j.kind == plan.JoinFull || s.st.reads[op.Inputs[0]] == nil || !s.st.reads[op.Inputs[1]].onlyFilters() {
		return s
	}
	from, columns := s.st.reads[op.Inputs[1]], probedKey(right)
	scan := probedScan(right)
	switch {
	case scan == nil, !j.method.Indexed && !from.exchange.Local:
		return s
	case j.method.Indexed:
		if columns = probedIndex(right, tree.SetOf(j.keys[1])); columns == nil {
			columns = j.keys[1] // the replaced view's index has been dropped, so the runtime provides one
		}
	}
	var key, scanned []int
	for _, id := range columns {
		at, column := slices.Index(j.keys[1], id), slices.Index(scan.Cols, id)
		if at < 0 || column < 0 {
			return s
		}
		key, scanned = append(key, j.left.at(j.keys[0][at])), append(scanned, slices.Index(from.ops[0].Scan.Columns, scan.Names[column]))
	}
	if op.Probe = key; j.method.Indexed {
		op.ProbeIndex = scanned
	}
	return s
}

// probedScan returns the scan of a relation that only filters a table or view that can be probed, and otherwise nil.
func probedScan(r *tree.Rel) *tree.ScanRel {
	if scan := shown(r); scan != nil && scan.Kind == plan.ScanView && scan.Object.Plan != nil && scan.Object.Plan.CanBeProbed() {
		return scan
	}
	return nil
}

// probedIndex returns the longest run of an index's leading columns that are all in equal, or nil.
func probedIndex(r *tree.Rel, equal tree.IDSet) (longest []int) {
	scan := probedScan(r)
	if scan == nil {
		return nil
	}
	for _, ix := range scan.Object.Indexes {
		var run []int
		for _, c := range ix.Columns {
			if !equal[scan.Cols[c]] || record.IsComputed(scan.Names[c]) || slices.Contains(run, scan.Cols[c]) {
				break
			}
			run = append(run, scan.Cols[c])
		}
		if len(run) > len(longest) {
			longest = run
		}
	}
	return longest
}

// onlyFilters reports whether a stage only filters and projects a scan, and is cheap enough to run again for each lookup.
func (st *stageBuild) onlyFilters() bool {
	if st == nil || !st.scan {
		return false
	}
	alone := plan.Plan{Stages: []plan.Stage{{Ops: st.ops}}}
	return !alone.HasExpr(func(e plan.Expr) bool { return e.Kind == plan.ExprJavaScript }) &&
		!slices.ContainsFunc(st.ops[1:], func(op plan.Op) bool { return op.Kind != plan.OpFilter && op.Kind != plan.OpProject })
}
