package planner

import (
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/sql/tree"
)

// probing sets plan.Op.Probe for the join that ends s, if that method was chosen and the stages allow it.
func (s *stream) probing(j *joinPlan, right *tree.Rel) *stream {
	op := &s.st.ops[s.op]
	if !j.method.Probe || j.nulls || j.while != [2]*tree.Node{} || op.Join != nil && op.Join.RightExpire != nil || j.right.appendOnly ||
		j.kind == plan.JoinRight || j.kind == plan.JoinFull || s.st.reads[op.Inputs[0]] == nil || !s.st.reads[op.Inputs[1]].onlyFilters() {
		return s
	}
	var key []int
	for _, id := range probedKey(right) {
		at := slices.Index(j.keys[1], id)
		if at < 0 {
			return s
		}
		key = append(key, j.left.at(j.keys[0][at]))
	}
	op.Probe = key
	return s
}

// onlyFilters reports whether a stage only filters and projects a scan, in place, and is cheap enough to run again for each lookup.
func (st *stageBuild) onlyFilters() bool {
	if st == nil || !st.scan || !st.exchange.Local {
		return false
	}
	alone := plan.Plan{Stages: []plan.Stage{{Ops: st.ops}}}
	return !alone.HasExpr(func(e plan.Expr) bool { return e.Kind == plan.ExprJavaScript }) &&
		!slices.ContainsFunc(st.ops[1:], func(op plan.Op) bool { return op.Kind != plan.OpFilter && op.Kind != plan.OpProject })
}
