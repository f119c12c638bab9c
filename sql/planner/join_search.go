package planner

import (
	"cmp"
	"maps"
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/tree"
)

// This file orders the inner joins of a view, by a beam search over left-deep orders and their methods.

const (
	// beamWidth is the number of partial orders that the search continues.
	beamWidth = 128
	// writtenOrderSlack is how much more than the best order that of FROM may cost, and still be kept.
	writtenOrderSlack = 1.02
)

// joinOrder is some relations in the order in which they are joined.
type joinOrder struct {
	joinSide
	parts   []int
	methods []plan.JoinMethod // by position
}

// joinSearch is the relations of a tree of inner joins.
type joinSearch struct {
	*viewJoins
	graph *joinGraph
	parts []*tree.Rel
	ids   []plan.JoinedRelation
	sides []joinSide
	equal [][]tree.IDSet // [i][k] has the columns of part i that equal expressions over part k

	implied []joinEdge // see impliedEdges
}

// byCosts joins relations in the cheapest order, or returns nil to leave that to the rules of pushInner.
func (a *rewriter) byCosts(parts []*tree.Rel, preds []*tree.Node) *tree.Rel {
	if a.joins == nil || len(parts) > maxCostedParts || len(preds) > maxCostedParts*maxCostedParts || a.joinsByTime(parts) {
		return nil
	}
	written := orderOfFrom(parts, preds)
	search := a.newJoinSearch(parts, preds)
	best := search.choose(written)
	if best == nil {
		return nil
	}
	if len(parts) > 2 && !slices.Equal(best.parts, written) {
		a.Note("inner joins are reordered by the row counts of their relations")
	}
	out, equal := parts[best.parts[0]], columnClasses{}
	a.joins.record(out, plan.JoinMethod{})
	for i := 1; i < len(parts); i++ {
		next, m := parts[best.parts[i]], best.methods[i]
		if a.joins.record(next, m); m.Swapped {
			out, next = next, out
		}
		var on []*tree.Node
		on, preds = tree.Split(preds, tree.SetOf(slices.Concat(out.Outs(), next.Outs())).Within)
		for _, e := range search.impliedKey(best.parts[:i], best.parts[i]) {
			on = append(on, tree.Call("eq", record.Boolean, 0, a.ColumnNode(e.columns[0], 0), a.ColumnNode(e.columns[1], 0)))
		}
		out = tree.Join(plan.JoinInner, out, next, equal.withoutRedundant(on)...)
		out.Method = m
	}
	a.joins.finish(out, best.joinSide)
	return tree.Filter(out, preds...)
}

func (a *rewriter) newJoinSearch(parts []*tree.Rel, preds []*tree.Node) *joinSearch {
	s := &joinSearch{viewJoins: a.joins, parts: parts, equal: make([][]tree.IDSet, len(parts))}
	var sizes []size
	for i, p := range parts {
		mine := tree.SetOf(p.Outs())
		s.ids, s.sides = append(s.ids, s.identify(p)), append(s.sides, a.sideOf(p, equalTo(mine, nil, preds)))
		sizes = append(sizes, s.sides[i].size)
		for _, other := range parts {
			s.equal[i] = append(s.equal[i], equalTo(mine, tree.SetOf(other.Outs()), preds))
		}
	}
	s.graph = newJoinGraph(parts, sizes, preds)
	s.implied = s.graph.impliedEdges(equalColumns(preds))
	return s
}

// choose returns nil unless equalities connect all relations.
func (s *joinSearch) choose(written []int) *joinOrder {
	if order := s.earlierOrder(s.ids, written); order != nil {
		if same := s.cheapest(order); same != nil {
			return same
		}
	}
	usual := s.cheapest(written)
	if s.AsWritten {
		return usual
	}
	best := s.cheapest(nil)
	if usual != nil && usual.cost <= best.cost*writtenOrderSlack {
		return usual
	}
	return best
}

// cheapest searches the methods for an order, or all orders if that is nil.
func (s *joinSearch) cheapest(order []int) *joinOrder {
	beam := []joinOrder{{}}
	for at := range s.parts {
		var longer []joinOrder
		for i := range beam {
			for next := range s.parts {
				if (order == nil || order[at] == next) && !slices.Contains(beam[i].parts, next) {
					longer = s.appendJoined(longer, &beam[i], next)
				}
			}
		}
		if beam = s.bestOf(longer); len(beam) == 0 {
			return nil
		}
	}
	return &beam[0]
}

// appendJoined appends the ways of continuing an order with a relation.
func (s *joinSearch) appendJoined(out []joinOrder, from *joinOrder, next int) []joinOrder {
	parts := append(slices.Clip(from.parts), next)
	if len(parts) == 1 {
		return append(out, joinOrder{s.sides[next], parts, []plan.JoinMethod{{}}})
	}
	equal, right := tree.IDSet{}, s.sides[next]
	keys, connected := s.graph.keys(s.graph.edges, from.parts, next)
	if !connected {
		implied := s.impliedKey(from.parts, next)
		if keys, connected = s.graph.keys(implied, from.parts, next); !connected {
			return out
		}
		for _, e := range implied {
			equal[e.columns[e.side(from.parts, next)]] = true
		}
	}
	rows := max(from.rows*right.rows/keys, 1)
	for _, have := range from.parts {
		maps.Copy(equal, s.equal[next][have])
	}
	if s.parts[next].AtMostOne(equal) {
		rows = min(rows, max(from.rows*right.rows/right.all, 1))
	}
	step := &joinStep{left: from.joinSide, right: right, rows: rows, keys: keys, kind: plan.JoinInner, keyed: isKeyed(s.parts[next], equal), swaps: len(parts) > 2}
	step.indexed = probedIndex(s.parts[next], equal) != nil
	for _, m := range s.methodsFor(s.ids[next], step) {
		out = append(out, joinOrder{s.joined(step, m), parts, append(slices.Clip(from.methods), m)})
	}
	return out
}

// bestOf sorts orders of one length by their cost, and drops those that a cheaper one can stand for.
func (s *joinSearch) bestOf(orders []joinOrder) []joinOrder {
	type class struct {
		parts           uint64
		root            float64
		hashed, unmoved bool
	}
	slices.SortStableFunc(orders, func(a, b joinOrder) int { return cmp.Compare(s.prospect(&a), s.prospect(&b)) })
	seen := map[class]bool{}
	return slices.DeleteFunc(orders, func(o joinOrder) bool {
		c := class{root: o.root, hashed: o.hashed, unmoved: o.unmoved}
		for _, p := range o.parts {
			c.parts |= 1 << p
		}
		if seen[c] || len(seen) == beamWidth {
			return true
		}
		seen[c] = true
		return false
	})
}

// prospect is the cost of an order beyond storing its relations. Orders that have yet to join the largest ones would otherwise fill the beam.
func (s *joinSearch) prospect(o *joinOrder) float64 {
	cost := o.cost
	if len(o.parts) == len(s.parts) {
		return cost
	}
	for _, p := range o.parts {
		cost -= s.sides[p].rows
	}
	return cost
}
