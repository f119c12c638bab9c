package lineage

import (
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/tree"
)

// explainsAbsence is the reason for the records of cover.
const explainsAbsence = "it has the input of rows that are missing from a subquery or an outer join of %q"

// join traces both sides of a join.
func (d descent) join(p path, r *tree.Rel, s selection) error {
	for side, in := range r.In {
		if side == 0 || !tree.LeftOnly(r.Join) {
			if err := d.visit(p.then(r, side), in, s); err != nil {
				return err
			}
		}
	}
	if r.Join == plan.JoinSemi {
		return d.partners(p, r, s)
	}
	for side, in := range r.In {
		excludes := side == 1 && tree.LeftOnly(r.Join)
		if (excludes || edge{r, side}.optional()) && d.hasInput(in) && !d.monotonic(in) {
			if err := d.absentPartners(p, r, side, s); err != nil {
				return err
			}
		}
	}
	return nil
}

// namedColumns returns the columns of r that some conditions use.
func namedColumns(preds []*tree.Node, r *tree.Rel) []int {
	named := tree.IDSet{}
	for _, n := range preds {
		named.AddNode(n)
	}
	return slices.DeleteFunc(tree.Unique(r.Outs()), func(id int) bool { return !named[id] })
}

// partners traces the right side of a semi join, as an inner join with the values of the selected left rows.
func (d descent) partners(p path, r *tree.Rel, s selection) error {
	if !d.hasInput(r.In[1]) {
		return nil
	}
	// A condition can tell 1.50 from 1.5, and a selection cannot, so such values pass as text.
	named := namedColumns(r.Preds, r.In[0])
	ids := slices.Clone(named)
	var texts []tree.Item
	for i, id := range named {
		if t := d.a.Cols.Of(id).Type; t.HasForms() && t.Elem() != record.Row {
			ids[i] = d.a.NewColumn("text", record.Text)
			texts = append(texts, tree.Item{ID: ids[i], Node: tree.New(plan.ExprCast, record.Text, 0, d.column(id))})
		}
	}
	left, err := d.evaluate(p, tree.Extend(r, texts...), ids, s)
	if err != nil || len(left.rows) == 0 {
		return err
	}
	*d.merges = true
	values, _ := d.values(left)
	var renamed []tree.Item
	for i, id := range named {
		value := d.column(values.Values.Cols[i])
		if ids[i] != id {
			value = tree.New(plan.ExprCast, d.a.Cols.Of(id).Type, 0, value)
		}
		renamed = append(renamed, tree.Item{ID: id, Node: value})
	}
	preds := make([]*tree.Node, len(r.Preds))
	for i, n := range r.Preds {
		preds[i] = tree.Inline(n, renamed)
	}
	right, _ := d.narrowed(r.In[1], d.across(r, left))
	if len(left.cols) == 0 {
		return d.trace(tree.Filter(right, preds...), everything)
	}
	return d.trace(tree.Join(plan.JoinSemi, right, values, preds...), everything)
}

// across returns a selection that includes the partners of the selected rows of one side of a join.
func (v *view) across(r *tree.Rel, s selection) selection {
	out := s.renamed(func(id int) int {
		for _, n := range r.Preds {
			if n.Kind == plan.ExprNot && n.Args[0].Func == "distinct" {
				n = compare("eq", n.Args[0].Args[0], n.Args[0].Args[1])
			}
			if r.Join == plan.JoinNotIn || n.Func != "eq" || n.Args[0].Kind != plan.ExprCol || n.Args[1].Kind != plan.ExprCol || n.Args[0].Type != n.Args[1].Type {
				continue
			}
			for i, arg := range n.Args {
				if other := n.Args[1-i].Col; arg.Col == id && slices.Contains(r.In[0].Outs(), id) != slices.Contains(r.In[0].Outs(), other) {
					return other
				}
			}
		}
		return 0
	})
	out.exact = false
	return out
}

// absentPartners finds the records that explain why selected rows have no partner on one side of a join. Fewer records could produce one there, for
// example under HAVING count(*) < 3.
func (d descent) absentPartners(p path, r *tree.Rel, side int, s selection) error {
	ids, lone := namedColumns(r.Preds, r.In[1-side]), r
	var mark int
	if !tree.LeftOnly(r.Join) {
		var in *tree.Rel
		in, mark = d.marked(r.In[side])
		lone, _ = d.lift(edge{r, side}, in, nil)
		ids = append(ids, mark)
	}
	rows, err := d.evaluate(p, lone, ids, s)
	if mark != 0 {
		rows.rows = slices.DeleteFunc(rows.rows, func(r row) bool { return !r[len(r)-1].Null })
	}
	if err != nil || len(rows.rows) == 0 {
		return err
	}
	return d.because(explainsAbsence).cover(r.In[side], d.across(r, rows))
}

// monotonic reports whether fewer records never give r a row that it does not have now.
func (v *view) monotonic(r *tree.Rel) bool {
	if !v.hasInput(r) {
		return true
	}
	switch r.Kind {
	case tree.RelScan:
		in := v.inputs.Of(r).Object
		return !isView(in) || v.s.views[in.ID].monotonic(v.s.views[in.ID].root)
	case tree.RelShared:
		return v.monotonic(r.Shared.Def.Rel)
	case tree.RelJoin:
		if r.Join != plan.JoinInner && r.Join != plan.JoinSemi {
			return false
		}
	case tree.RelWindow:
		if r.Window.Kind == tree.WindowSession {
			return false
		}
	case tree.RelFilter, tree.RelBarrier, tree.RelExtend, tree.RelExpand, tree.RelUnnest, tree.RelUnion, tree.RelDistinct:
	default:
		return false
	}
	return !slices.ContainsFunc(r.In, func(in *tree.Rel) bool { return !v.monotonic(in) })
}

// cover finds all records on which the selected rows of r could depend, whether or not such rows exist. It runs no query: it follows the selection's
// columns down as far as they divide the input into independent groups.
func (d descent) cover(r *tree.Rel, s selection) error {
	switch {
	case !d.hasInput(r):
		return nil
	case r.Kind == tree.RelShared:
		return d.cover(r.Shared.Def.Rel, s.mapped(r.Shared.Cols, r.Shared.Def.Cols))
	case r.Kind == tree.RelBarrier && d.isPolicy(r):
		return d.visit(nil, r, s) // its conditions must apply
	case r.Kind == tree.RelScan && isView(d.inputs.Of(r).Object):
		below := d.s.views[d.inputs.Of(r).Object.ID]
		d.view = below
		return d.cover(below.root, s.mapped(r.Scan.Cols[:len(below.outs)], below.outs))
	case r.Kind == tree.RelScan, r.Kind == tree.RelFilter && r.In[0].Kind == tree.RelScan && d.monotonic(r):
		return d.visit(nil, r, s)
	}
	for i, in := range r.In {
		below := s.below(r, i)
		switch r.Kind {
		case tree.RelUnion, tree.RelSetOp:
			below = s.mapped(r.Branches.Cols, r.Branches.From[i])
		case tree.RelJoin:
			if other := s.below(r, 1-i); (edge{r, i}).optional() { // a row that is left out could leave its partner without one
				below = everything
				if !(edge{r, 1 - i}).optional() {
					below = d.across(r, other)
				}
			} else if len(below.cols) == 0 && !(edge{r, 1 - i}).optional() {
				below = d.across(r, other)
			}
		case tree.RelAsOf:
			if i == 1 {
				below = s.below(r, 0).mapped(r.AsOf.Keys[0], r.AsOf.Keys[1])
			}
		case tree.RelRecursive, tree.RelTemporal:
			if i > 0 || r.Kind == tree.RelRecursive {
				below = everything
			}
		case tree.RelAggregate, tree.RelTopN, tree.RelOver, tree.RelMatch:
			below = below.only(keysOf(r))
		case tree.RelWindow:
			if r.Window.Kind == tree.WindowSession {
				below = below.only(keysOf(r))
			}
		}
		if err := d.cover(in, below); err != nil {
			return err
		}
	}
	return nil
}

// isPolicy reports whether a barrier has the rows of one input that row-level security admits.
func (v *view) isPolicy(r *tree.Rel) bool {
	var inputs []bool
	v.each(r, func(r *tree.Rel) {
		if in := v.inputs.Of(r); in != nil {
			inputs = append(inputs, in.Limits.FiltersRows())
		}
	})
	return len(inputs) == 1 && inputs[0]
}
