package sql

import (
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/planner"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// PlanView plans a materialized view and tells the ids of what it reads. Errors are those of PlanSelect, 42701 (an
// output name twice) and 22023 (an option that does not apply to the query).
func PlanView(v *syntax.CreateView, c Catalog) (p *plan.Plan, dependsOn []uint64, err error) {
	return planView(v, c, nil)
}

// planView is PlanView for a view that must keep the integer types of some existing columns.
func planView(v *syntax.CreateView, c Catalog, kept record.Schema) (p *plan.Plan, dependsOn []uint64, err error) {
	a := newAnalyzer(v.Src, c, nil)
	a.Live, a.View = true, viewOptions(v)
	q, err := a.query(v.Query, &env{})
	if err != nil {
		return nil, nil, err
	}
	if err := nameOutputs(v, q); err != nil {
		return nil, nil, err
	}
	a.ApplyCut(q)
	if err := a.keepWidths(q, kept); err != nil {
		return nil, nil, err
	}
	if a.View.FinalOver = a.finalOver(q); v.EmitFinal && !a.View.FinalOver {
		if err := a.emitFinal(v, q); err != nil {
			return nil, nil, err
		}
	}
	reported := a.reportedWhenStored(q)
	if p, err = planner.View(&a.Analysis, q); err == nil {
		p.Reported = reported
	}
	return p, a.used, err
}

func viewOptions(v *syntax.CreateView) tree.ViewOptions {
	return tree.ViewOptions{
		StateTTL: v.StateTTL, StateTTLAt: v.StateTTLAt, Retention: v.Retention, RetentionAt: v.RetentionAt, Final: v.EmitFinal, FinalAt: v.EmitAt,
	}
}

// finalOver reports whether emit = 'final' is about the query's window functions. If its rows belong to windows, it is about those.
func (a *analyzer) finalOver(q *tree.Query) (found bool) {
	if !a.View.Final || slices.ContainsFunc(q.Rel.Outs(), func(id int) bool { return a.Cols.Of(id).Window != nil }) {
		return false
	}
	a.WalkAll(q.Rel, func(r *tree.Rel) { found = found || r.Kind == tree.RelOver })
	return found
}

// emitFinal holds the rows of a windowed query back until their window is over.
func (a *analyzer) emitFinal(v *syntax.CreateView, q *tree.Query) error {
	outer, in := &q.Rel, q.Rel
	for in.Kind == tree.RelExtend { // below the columns computed last
		outer, in = &in.In[0], in.In[0]
	}
	ends, err := a.finalAt(v, &in)
	if err != nil {
		return err
	}
	ends = distinctEnds(in, ends)
	if len(ends) > 1 { // a row of several windows is final when the last of them is over
		args := make([]*tree.Node, len(ends))
		for i, id := range ends {
			if args[i] = a.ColumnNode(id, 0); args[i].Type != record.TimestampTZ {
				args[i] = tree.New(plan.ExprCast, record.TimestampTZ, 0, args[i])
			}
		}
		last := a.Cols.Add(tree.ColumnInfo{Name: "window_end", Type: record.TimestampTZ, ByTick: a.Cols.Of(ends[0]).ByTick})
		in = tree.Extend(in, tree.Item{ID: last, Node: tree.Call("greatest", record.TimestampTZ, 0, args...)})
		ends = []int{last}
	}
	*outer = &tree.Rel{Kind: tree.RelEmit, In: []*tree.Rel{in}, Cols: ends}
	return nil
}

// distinctEnds drops the window ends that a join or filter of r says are equal to others.
func distinctEnds(r *tree.Rel, ends []int) []int {
	var preds []*tree.Node
	var visit func(r *tree.Rel)
	visit = func(r *tree.Rel) {
		if r.Kind == tree.RelFilter || r.Kind == tree.RelJoin && r.Join == plan.JoinInner {
			preds = append(preds, r.Preds...)
		}
		if r.Kind == tree.RelFilter || r.Kind == tree.RelExtend || r.Kind == tree.RelJoin && r.Join == plan.JoinInner {
			for _, in := range r.In {
				visit(in)
			}
		}
	}
	visit(r)
	var out []int
	for _, id := range ends {
		if !slices.ContainsFunc(preds, func(n *tree.Node) bool {
			if n.Kind != plan.ExprCall || n.Func != "eq" || n.Args[0].Kind != plan.ExprCol || n.Args[1].Kind != plan.ExprCol {
				return false
			}
			c, d := n.Args[0].Col, n.Args[1].Col
			return c == id && slices.Contains(out, d) || d == id && slices.Contains(out, c)
		}) {
			out = append(out, id)
		}
	}
	return out
}

// nameOutputs applies the names given to the view's columns, and checks them.
func nameOutputs(v *syntax.CreateView, q *tree.Query) error {
	if len(v.Columns) > len(q.Outs) {
		return v.Src.Fail(v.Columns[len(q.Outs)].Pos(), syntax.StateSyntax, "", "more column names are specified than the query's %d columns", len(q.Outs))
	}
	for i, c := range v.Columns {
		q.Outs[i].Name, q.Outs[i].Pos = c.Name, c.Pos()
	}
	seen := map[string]bool{}
	for _, o := range q.Outs {
		switch {
		case seen[o.Name]:
			return v.Src.Fail(o.Pos, syntax.StateDuplicate, "give one an alias with AS", "column %q appears more than once in the view", o.Name)
		case slices.Contains(reservedOutputs, o.Name):
			return v.Src.Fail(o.Pos, syntax.StateReservedName, "give it an alias with AS", "column name %q is reserved", o.Name)
		}
		if err := syntax.CheckName(v.Src, o.Pos, o.Name); err != nil {
			return err
		}
		seen[o.Name] = true
	}
	return nil
}

// reservedOutputs stand beside a view's columns in what SUBSCRIBE writes.
var reservedOutputs = []string{"_tick", "_weight", "_progress"}
