package planner

import (
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/tree"
)

// untilNow reports whether r is a call of generate_series that depends on now(). In a view it gains a row at each step.
func untilNow(r *tree.Rel) bool {
	if r.Kind != tree.RelUnnest {
		return false
	}
	return r.Unnest.Func == "generate_series" && slices.ContainsFunc(r.Unnest.Args, tree.UsesNow)
}

// checkSeries checks such a call. It returns a tree in which the call reads one row without columns.
func (a *rewriter) checkSeries(r *tree.Rel) (*tree.Rel, error) {
	args := r.Unnest.Args
	start, stop, step := args[0], args[1], args[2]
	constant := func(n *tree.Node) bool { return n.Kind == plan.ExprConst && !n.Value.Null }
	switch {
	case stop.Kind != plan.ExprNow:
		return nil, a.Src.Unsupported(stop.Pos, "write generate_series(TIMESTAMPTZ '...', now(), step), and limit the rows in WHERE",
			"generate_series in a materialized view supports now() only as its end, and only by itself")
	case !constant(start) || record.IsInfinite(start.Value.Int):
		return nil, a.Src.Unsupported(start.Pos, "write a fixed time, and limit the rows with WHERE t > now() - INTERVAL '...'",
			"generate_series up to now() in a materialized view requires a constant, finite start")
	case !constant(step) || !advances(step.Value.Interval):
		return nil, a.Src.Unsupported(step.Pos, "", "generate_series up to now() in a materialized view requires a constant, positive step")
	}
	in := r.In[0]
	if in.Kind == tree.RelValues && len(in.Values.Rows) == 1 && len(in.Values.Cols) == 0 && !r.Unnest.Outer {
		return r, nil
	}
	kind := plan.JoinInner
	if r.Unnest.Outer {
		kind, r.Unnest.Outer = plan.JoinLeft, false
	}
	r.In[0] = &tree.Rel{Kind: tree.RelValues, Values: &tree.ValuesRel{Rows: [][]*tree.Node{{}}}}
	return &tree.Rel{Kind: tree.RelJoin, Join: kind, In: []*tree.Rel{in, r}}, nil
}

func advances(step record.Interval) bool {
	return step.Months >= 0 && step.Days >= 0 && step.Micros >= 0 && step != record.Interval{}
}

// series plans a call that has passed checkSeries. It runs where the row without columns would.
func (p *planner) series(r *tree.Rel) *stream {
	u := r.Unnest
	s := p.values(r.In[0])
	op := plan.Op{Kind: plan.OpSeries, Series: &plan.Series{Start: u.Args[0].Value.Int, Step: u.Args[2].Value.Interval, Ordinality: u.Ordinality != 0}}
	for i, id := range r.Outs() {
		s.pos[id] = i
		op.Schema = append(op.Schema, record.Field{Name: p.a.Cols.Of(id).Name, Type: p.a.Cols.Of(id).Type})
	}
	s.st.ops[s.op], s.keys = op, nil
	return s
}
