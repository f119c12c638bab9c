package planner

import (
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/sql/tree"
)

// This file orders the inner joins of an ad hoc query by the row counts of its relations. Everything else is a guess, so the order
// of FROM stays unless another one seems much better. For views, see join_search.go.

const (
	// maxCostedParts bounds the relations of a join whose order is searched.
	maxCostedParts = 24
	// The order changes if that saves at least minSavedRows intermediate rows, and leaves at most a part of them.
	minSavedRows, maxCostRatio = 10_000, 0.5
)

// size is an estimate of a relation's rows.
type size struct {
	rows float64
	all  float64 // of the largest relation that it reads, without conditions
}

func (a *rewriter) sizeOf(r *tree.Rel) (s size) {
	switch r.Kind {
	case tree.RelScan:
		rows := float64(max(a.RowsOf(r.Scan.Object.ID), 1))
		return size{rows, rows}
	case tree.RelValues:
		return size{float64(len(r.Values.Rows)), float64(len(r.Values.Rows))}
	case tree.RelShared:
		return a.sizeOf(r.Shared.Def.Rel)
	}
	s = size{1, 1}
	for i, in := range r.In {
		switch part := a.sizeOf(in); {
		case r.Kind == tree.RelUnion:
			s = size{s.rows + part.rows, s.all + part.all}
		case i == 0 || r.Kind != tree.RelJoin || !tree.LeftOnly(r.Join):
			s = size{max(s.rows, part.rows), max(s.all, part.all)}
		}
	}
	switch {
	case r.AtMostOne(tree.IDSet{}):
		s.rows = 1
	case r.Kind == tree.RelFilter:
		for _, p := range r.Preds {
			s.rows *= selectivity(p)
		}
	case r.Kind == tree.RelAggregate, r.Kind == tree.RelDistinct:
		s = size{s.rows * plan.GroupSelectivity, s.all * plan.GroupSelectivity}
	}
	return size{max(s.rows, 1), max(s.all, 1)}
}

// selectivity is plan.Expr.Selectivity for a bound expression.
func selectivity(n *tree.Node) float64 {
	var shape func(n *tree.Node) plan.Expr
	shape = func(n *tree.Node) plan.Expr {
		e := plan.Expr{Kind: n.Kind, Func: n.Func, Args: make([]plan.Expr, len(n.Args))}
		for i := 0; i < len(n.Args) && (n.Kind == plan.ExprAnd || n.Kind == plan.ExprOr || n.Kind == plan.ExprNot); i++ {
			e.Args[i] = shape(n.Args[i])
		}
		return e
	}
	return new(shape(n)).Selectivity()
}

// joinGraph is the relations of a tree of inner joins, and the equalities between pairs of them.
type joinGraph struct {
	sizes []size
	edges []joinEdge
}

type joinEdge struct {
	parts    [2]int
	columns  [2]int  // 0 for an expression
	distinct float64 // values of the compared columns
}

// newJoinGraph assumes that equal columns have as many values as the smallest relation among them has rows. That holds for a key and
// the columns that refer to it.
func newJoinGraph(parts []*tree.Rel, sizes []size, preds []*tree.Node) *joinGraph {
	g, outs := &joinGraph{sizes: sizes}, make([]tree.IDSet, len(parts))
	for i, p := range parts {
		outs[i] = tree.SetOf(p.Outs())
	}
	for _, p := range preds {
		if p.Kind != plan.ExprCall || p.Func != "eq" {
			continue
		}
		var e joinEdge
		for side, arg := range p.Args {
			if e.parts[side] = slices.IndexFunc(outs, func(o tree.IDSet) bool { return o.Touches(arg) && o.Within(arg) }); arg.Kind == plan.ExprCol {
				e.columns[side] = arg.Col
			}
		}
		if min(e.parts[0], e.parts[1]) >= 0 && e.parts[0] != e.parts[1] {
			e.distinct = min(g.sizes[e.parts[0]].all, g.sizes[e.parts[1]].all)
			g.edges = append(g.edges, e)
		}
	}
	for changed := true; changed; {
		changed = false
		for i := range g.edges {
			for k := range g.edges {
				if shared := slices.ContainsFunc(g.edges[i].columns[:], func(c int) bool { return c != 0 && slices.Contains(g.edges[k].columns[:], c) }); shared && g.edges[k].distinct < g.edges[i].distinct {
					g.edges[i].distinct, changed = g.edges[k].distinct, true
				}
			}
		}
	}
	return g
}

// side returns the end of the edge that is at next, if the other one is at one of have, and otherwise -1.
func (e *joinEdge) side(have []int, next int) int {
	if side := slices.Index(e.parts[:], next); side >= 0 && slices.Contains(have, e.parts[1-side]) {
		return side
	}
	return -1
}

// join returns the rows of the join of some relations with another one, or false if no equality connects them.
func (g *joinGraph) join(have []int, rows float64, next int) (float64, bool) {
	keys, connected := g.keys(g.edges, have, next)
	return max(rows*g.sizes[next].rows/keys, 1), connected
}

// keys returns how many values the key of that join can have, if it consists of those of some edges that connect its sides.
func (g *joinGraph) keys(edges []joinEdge, have []int, next int) (_ float64, connected bool) {
	product, greatest := 1.0, 1.0
	for i := range edges {
		if e := &edges[i]; e.side(have, next) >= 0 {
			product, greatest, connected = product*e.distinct, max(greatest, e.distinct), true
		}
	}
	// The columns of a composite key are not independent: it has no more values than the relation has rows.
	return min(product, max(greatest, g.sizes[next].all)), connected
}

// cost returns the intermediate rows of an order.
func (g *joinGraph) cost(order []int) (sum float64) {
	rows := g.sizes[order[0]].rows
	for i := 1; i < len(order)-1; i++ {
		rows, _ = g.join(order[:i], rows, order[i])
		sum += rows
	}
	return sum
}

// greedy returns the order that begins with a relation and always continues with the smallest join, or nil if equalities do not connect all.
func (g *joinGraph) greedy(first int) []int {
	order, rows := []int{first}, g.sizes[first].rows
	for len(order) < len(g.sizes) {
		best, least := -1, 0.0
		for next := range g.sizes {
			if joined, ok := g.join(order, rows, next); ok && !slices.Contains(order, next) && (best < 0 || joined < least) {
				best, least = next, joined
			}
		}
		if best < 0 {
			return nil
		}
		order, rows = append(order, best), least
	}
	return order
}

// byRowCounts returns the relations in the order in which to join them, or nil to leave that to the rules of pushInner.
func (a *rewriter) byRowCounts(parts []*tree.Rel, preds []*tree.Node) []*tree.Rel {
	if a.Live || a.RowsOf == nil || len(parts) < 3 || len(parts) > maxCostedParts || len(preds) > maxCostedParts*maxCostedParts {
		return nil
	}
	var sizes []size
	for _, p := range parts {
		sizes = append(sizes, a.sizeOf(p))
	}
	g := newJoinGraph(parts, sizes, preds)
	var best []int
	for first := range parts {
		order := g.greedy(first)
		if order == nil {
			return nil
		}
		if best == nil || g.cost(order) < g.cost(best) {
			best = order
		}
	}
	if usual, least := g.cost(orderOfFrom(parts, preds)), g.cost(best); usual-least < minSavedRows || least > usual*maxCostRatio {
		return nil
	}
	a.Note("inner joins are reordered by the row counts of their relations")
	out := make([]*tree.Rel, len(parts))
	for i, at := range best {
		out[i] = parts[at]
	}
	return out
}

// orderOfFrom returns the order that pushInner gives to connected relations.
func orderOfFrom(parts []*tree.Rel, preds []*tree.Node) []int {
	order, have, rest := []int{0}, tree.SetOf(parts[0].Outs()), slices.Clone(parts[1:])
	for len(rest) > 0 {
		i, _ := nextJoin(have, rest, preds)
		have.AddAll(rest[i].Outs())
		order, rest = append(order, slices.Index(parts, rest[i])), slices.Delete(rest, i, i+1)
	}
	return order
}
