package planner

import (
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/tree"
)

// strengthen makes an outer join one of fewer rows where a condition that holds for all rows above is never true for those
// without a match, whose columns of the other side are all NULL.
func (a *rewriter) strengthen(r *tree.Rel, preds []*tree.Node) {
	was := r.Join
	left, right := tree.SetOf(r.In[0].Outs()), tree.SetOf(r.In[1].Outs())
	needsLeft := slices.ContainsFunc(preds, func(p *tree.Node) bool { return a.rejectsNull(p, left) })
	needsRight := slices.ContainsFunc(preds, func(p *tree.Node) bool { return a.rejectsNull(p, right) })
	switch {
	case r.Join == plan.JoinLeft && needsRight, r.Join == plan.JoinRight && needsLeft, r.Join == plan.JoinFull && needsLeft && needsRight:
		r.Join = plan.JoinInner
	case r.Join == plan.JoinFull && needsRight:
		r.Join = plan.JoinRight
	case r.Join == plan.JoinFull && needsLeft:
		r.Join = plan.JoinLeft
	}
	if r.Join != was {
		a.Note("a %s join is reduced to %s: a condition rejects unmatched rows", was, r.Join)
	}
}

// innerJoins is a tree of inner joins taken apart.
type innerJoins struct {
	parts []*tree.Rel
	preds []*tree.Node
}

// flatten takes r apart: inner joins, and outer ones that conditions make inner.
func (a *rewriter) flatten(r *tree.Rel, preds []*tree.Node) *innerJoins {
	j := &innerJoins{preds: slices.Clone(preds)}
	var visit func(r *tree.Rel)
	visit = func(r *tree.Rel) {
		switch {
		case r.Kind == tree.RelJoin && r.Join == plan.JoinInner:
			j.preds = append(j.preds, r.Preds...)
			visit(r.In[0])
			visit(r.In[1])
		case r.Kind == tree.RelFilter:
			j.preds = append(j.preds, r.Preds...)
			visit(r.In[0])
		default:
			j.parts = append(j.parts, r)
		}
	}
	visit(r)
	for i := 0; i < len(j.parts); i++ {
		p := j.parts[i]
		if p.Kind != tree.RelJoin || tree.LeftOnly(p.Join) {
			continue
		}
		if a.strengthen(p, j.preds); p.Join == plan.JoinInner {
			rest := slices.Clone(j.parts[i+1:])
			j.parts = j.parts[:i]
			visit(p)
			j.parts = append(j.parts, rest...)
			i = -1 // its conditions may make others inner, too
		}
	}
	j.preds = uniqueNodes(j.preds)
	return j
}

// pushInner takes a tree of inner joins apart and puts it together again so that each join has a key where that can be:
// in the order of FROM, but a relation with one row at most for each row that is there goes first, and one without an
// equality to those before it waits. What no equality joins is put together at the end. Row counts may override this; see byCosts and byRowCounts.
func (a *rewriter) pushInner(r *tree.Rel, preds []*tree.Node) *tree.Rel {
	j := a.flatten(r, preds)
	if inlined := a.inlineSearchQuery(j); inlined != nil {
		return inlined
	}
	// Conditions on one relation go down first: that they fix a key may be why there is one row at most.
	parts, all := j.parts, append(j.preds, a.implied(j)...)
	for i, p := range parts {
		down, rest := tree.Split(all, tree.SetOf(p.Outs()).Within)
		all, parts[i] = rest, a.push(p, append(down, a.restrictions(rest, p)...))
	}
	if joined := a.byCosts(parts, all); joined != nil {
		return joined
	}
	choose := nextJoin
	if ordered := a.byRowCounts(parts, all); ordered != nil {
		parts, choose = ordered, func(tree.IDSet, []*tree.Rel, []*tree.Node) (int, int) { return 0, 2 }
	}
	var trees []*tree.Rel
	for least := 2; len(parts) > 0; {
		out := parts[0]
		parts = parts[1:]
		for len(parts) > 0 {
			i, score := choose(tree.SetOf(out.Outs()), parts, all)
			if score < least {
				break
			}
			next := parts[i]
			parts = slices.Delete(parts, i, i+1)
			have := tree.SetOf(out.Outs())
			have.AddAll(next.Outs())
			var on []*tree.Node
			on, all = tree.Split(all, have.Within)
			out = tree.Join(plan.JoinInner, out, next, on...)
		}
		if trees = append(trees, out); len(parts) == 0 && len(trees) > 1 {
			parts, trees, least = trees, nil, 0
		}
	}
	return tree.Filter(trees[0], all...)
}

// restrictions returns what the ORs among a join's conditions imply for one of its inputs alone.
func (a *rewriter) restrictions(preds []*tree.Node, in *tree.Rel) (out []*tree.Node) {
	for _, p := range preds {
		if p.Kind != plan.ExprOr {
			continue
		}
		if n := tree.Restriction(p, tree.SetOf(in.Outs())); n != nil {
			out = append(out, n)
			a.Note("an OR implies a condition on one input of a join: %s", a.Text(n))
		}
	}
	return out
}

// nextJoin returns which of parts to join next, and why: 3 for one that has one row at most for each row that is there, 2
// for an equality to what is there, 1 for any condition.
func nextJoin(have tree.IDSet, parts []*tree.Rel, preds []*tree.Node) (best, score int) {
	for i, p := range parts {
		mine := tree.SetOf(p.Outs())
		mark := 0
		equal := tree.IDSet{}
		for _, n := range preds {
			if !mine.Touches(n) || !have.Touches(n) {
				continue
			}
			mark = max(mark, 1)
			if l, other, ok := tree.SplitEquality(n, mine); ok && l != nil {
				mark = 2
				if l.Kind == plan.ExprCol && have.Within(other) {
					equal[l.Col] = true
				}
			}
		}
		if mark == 2 && len(equal) > 0 && p.AtMostOne(equal) {
			mark = 3
		}
		if mark > score {
			best, score = i, mark
		}
	}
	return best, score
}

// equalColumns returns the pairs of columns that preds say are equal. Equal values of these types compare alike with
// anything; jsonb is left out, as it is for keys.
func equalColumns(preds []*tree.Node) [][2]int {
	var out [][2]int
	for _, n := range preds {
		if n.Kind == plan.ExprCall && n.Func == "eq" && n.Args[0].Kind == plan.ExprCol && n.Args[1].Kind == plan.ExprCol && n.Args[0].Type != record.JSONB && n.Args[0].Type == n.Args[1].Type {
			out = append(out, [2]int{n.Args[0].Col, n.Args[1].Col})
		}
	}
	return out
}

// compared returns the column that n compares with constants, if it does nothing else: its truth is the same for all equal
// values then. Other functions may tell 1.0 from 1.00.
func compared(n *tree.Node) (int, bool) {
	col, ok := 0, true
	n.Walk(func(n *tree.Node) bool {
		switch n.Kind {
		case plan.ExprCol:
			ok = ok && (col == 0 || col == n.Col)
			col = n.Col
		case plan.ExprConst, plan.ExprAnd, plan.ExprOr, plan.ExprNot:
		case plan.ExprCall:
			switch n.Func {
			case "eq", "ne", "lt", "le", "gt", "ge":
				for i, arg := range n.Args {
					ok = ok && (arg.Kind == plan.ExprCol && n.Args[1-i].Kind == plan.ExprConst || arg.Kind == plan.ExprConst)
				}
			default:
				ok = false
			}
		default:
			ok = false
		}
		return ok
	})
	return col, ok && col != 0
}

// maxImplied bounds the conditions that follow from others in one join.
const maxImplied = 64

// transfer returns what conditions on a column mean for the columns of side that are equal to it, through any number of
// equalities.
func (a *rewriter) transfer(preds []*tree.Node, equal [][2]int, side func(from, to int) bool) []*tree.Node {
	var out []*tree.Node
	for _, p := range preds {
		col, ok := compared(p)
		if !ok {
			continue
		}
		// Columns may be equal through others: a = b AND b = c.
		reached := []int{col}
		for i := 0; i < len(reached); i++ {
			for _, pair := range equal {
				for k, id := range pair {
					if id != reached[i] || slices.Contains(reached, pair[1-k]) {
						continue
					}
					to := pair[1-k]
					reached = append(reached, to)
					if !side(col, to) || len(out) >= maxImplied {
						continue
					}
					n := tree.Inline(p, []tree.Item{{ID: col, Node: a.ColumnNode(to, p.Pos)}})
					if !slices.ContainsFunc(slices.Concat(preds, out), func(o *tree.Node) bool { return tree.Same(o, n) }) {
						out = append(out, n)
						a.Note("a condition is propagated to equal columns: %s", a.Text(n))
					}
				}
			}
		}
	}
	return out
}

// implied returns the conditions on single columns of one part that follow from equalities and conditions on others.
func (a *rewriter) implied(j *innerJoins) []*tree.Node {
	of := map[int]int{}
	for i, p := range j.parts {
		for _, id := range p.Outs() {
			of[id] = i
		}
	}
	return a.transfer(j.preds, equalColumns(j.preds), func(from, to int) bool { return of[from] != of[to] })
}

// standing returns the conditions that r's filters hold its rows to.
func standing(r *tree.Rel) []*tree.Node {
	var out []*tree.Node
	for ; r.Kind == tree.RelFilter; r = r.In[0] {
		out = append(out, r.Preds...)
	}
	return out
}

// impliedOutside adds to the side of an outer, semi or anti join that only matters where it matches what follows for it from
// conditions on the other side: on its rows, or on what matches.
func (a *rewriter) impliedOutside(r *tree.Rel, downLeft, downRight []*tree.Node) (left, right []*tree.Node) {
	sides := [2]tree.IDSet{tree.SetOf(r.In[0].Outs()), tree.SetOf(r.In[1].Outs())}
	equal := equalColumns(r.Preds)
	// What stands below a side already holds for all its rows, too.
	standing := [2][]*tree.Node{standing(r.In[0]), standing(r.In[1])}
	switch r.Join {
	case plan.JoinLeft, plan.JoinSemi, plan.JoinAnti:
		on, _ := tree.Split(r.Preds, sides[0].Within)
		more := a.transfer(slices.Concat(downLeft, on, standing[0]), equal, func(_, to int) bool { return sides[1][to] })
		downRight = append(downRight, more...)
	case plan.JoinRight:
		on, _ := tree.Split(r.Preds, sides[1].Within)
		more := a.transfer(slices.Concat(downRight, on, standing[1]), equal, func(_, to int) bool { return sides[0][to] })
		downLeft = append(downLeft, more...)
	}
	return downLeft, downRight
}
